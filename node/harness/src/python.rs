//! Installs Python packages for tests. Each set gets its own virtual environment outside the repository.
//!
//! ```text
//! <cache>/tollgate/test-venvs/uv-<hash>/             python3 -m venv, pip install uv: once
//! <cache>/tollgate/test-venvs/<name>-<hash>/         python3 -m venv, uv pip install -r
//! ```

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use super::install::{cache_path, ensure_installed, newest, run, run_with_timeout};

/// The package installer for all other environments.
const UV: &str = "uv==0.13.9";
const VENVS: &str = "test-venvs";
/// Part of each environment's cache key, so that another version gets new ones.
const VERSION: &str = include_str!("../../../.python-version");

/// A prepared virtual environment.
pub struct Venv {
    python: PathBuf,
    bytecode: PathBuf,
}

/// A script and the settings to run it with.
pub struct Script<'a> {
    /// File name under `tests/python`.
    pub name: &'a str,
    pub environment: &'a [(&'a str, &'a str)],
    pub timeout: Duration,
}

impl Venv {
    /// Returns the environment for `tests/python/requirements/<name>.txt`, creating it if needed. An error is a reason
    /// to skip the test.
    pub fn prepare(name: &str) -> Result<Self, String> {
        Self::prepare_with(name, Path::new("python3"))
    }

    /// Like `prepare`, for packages that need Python 3.12. If that is not installed, micromamba gets it from conda-forge.
    pub fn prepare_with_python_3_12(name: &str) -> Result<Self, String> {
        if run(Command::new("python3.12").arg("--version")).is_ok() {
            return Self::prepare_with(name, Path::new("python3.12"));
        }
        let prefix = ensure_installed(&cache_path(VENVS, "python", "3.12")?, |directory| {
            run(Command::new("micromamba")
                .args(["create", "-y", "-c", "conda-forge", "python=3.12", "-p"])
                .arg(directory.join("env")))
        })?;
        Self::prepare_with(name, &python(&prefix.join("env")))
    }

    fn prepare_with(name: &str, interpreter: &Path) -> Result<Self, String> {
        let file = scripts().join("requirements").join(format!("{name}.txt"));
        let mut requirements =
            fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))?;
        // Without pinned versions, the cache key includes `newest()`, so that a new value installs them again.
        if !requirements.contains("==") {
            requirements.extend(newest());
        }
        requirements.push_str(VERSION);
        let uv = ensure_installed(&cache_path(VENVS, "uv", UV)?, |directory| {
            run(Command::new("python3").args(["-m", "venv"]).arg(directory))?;
            run(Command::new(python(directory)).args(["-m", "pip", "install", UV]))
        })?;
        let venv = ensure_installed(&cache_path(VENVS, name, &requirements)?, |directory| {
            run(Command::new(interpreter).args(["-m", "venv", "--without-pip"]).arg(directory))?;
            let mut install = Command::new(uv.join("bin/uv"));
            install.args(["pip", "install", "--python"]).arg(python(directory)).arg("-r").arg(&file);
            run(&mut install)
        })?;
        Ok(Self { python: python(&venv), bytecode: venv.with_file_name("bytecode") })
    }

    /// The directory that holds the environment.
    pub fn directory(&self) -> &Path {
        self.python.ancestors().nth(2).expect("the interpreter is in bin")
    }

    /// The path of a program that one of the packages has installed.
    pub fn program(&self, name: &str) -> PathBuf {
        self.python.with_file_name(name)
    }

    /// Returns the command that runs a script in `tests/python`.
    pub fn command(&self, script: &str) -> Command {
        let mut command = Command::new(&self.python);
        command.arg(scripts().join(script)).env("PYTHONUNBUFFERED", "1").env("PYTHONPATH", scripts());
        // Bytecode is cached outside the repository: compiling a client library takes seconds.
        command.env_remove("PYTHONDONTWRITEBYTECODE").env("PYTHONPYCACHEPREFIX", &self.bytecode);
        // The user's own client and proxy settings would affect the test.
        for (name, _) in env::vars_os() {
            let text = name.to_string_lossy();
            if ["OPENAI_", "ANTHROPIC_"].iter().any(|prefix| text.starts_with(prefix))
                || text.to_lowercase().ends_with("_proxy")
            {
                command.env_remove(&name);
            }
        }
        command
    }

    /// Runs a script to completion. Both `Ok` and `Err` contain its output.
    pub fn run(&self, script: &Script<'_>) -> Result<String, String> {
        let mut command = self.command(script.name);
        command.envs(script.environment.iter().copied());
        let output = run_with_timeout(&mut command, script.timeout)
            .map_err(|error| format!("{}: {error}", script.name))?;
        let text =
            format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        if output.status.success() {
            Ok(text)
        } else {
            Err(format!("{}: {}\n{text}", script.name, output.status))
        }
    }
}

fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("tests/python")
}

fn python(venv: &Path) -> PathBuf {
    venv.join("bin/python")
}
