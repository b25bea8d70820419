//! Python packages for the tests, each set in a virtual environment of its own outside the repository.
//!
//! ```text
//! <cache>/tollgate/test-venvs/uv-<hash>/             python3 -m venv, pip install uv: once
//! <cache>/tollgate/test-venvs/<name>-<hash>/         python3 -m venv, uv pip install -r
//! ```

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use super::install::{finish, made, place, run};

/// The installer that prepares the others.
const UV: &str = "uv==0.13.9";
const VENVS: &str = "test-venvs";
/// An environment that is ready.
pub struct Venv {
    python: PathBuf,
    bytecode: PathBuf,
}

/// What a script needs to run.
pub struct Script<'a> {
    /// File name under `tests/python`.
    pub name: &'a str,
    pub environment: &'a [(&'a str, &'a str)],
    pub timeout: Duration,
}

impl Venv {
    /// The environment for `tests/python/requirements/<name>.txt`, made if it is not there yet. An error says why it
    /// can't be had: a reason to skip.
    pub fn prepare(name: &str) -> Result<Self, String> {
        let file = scripts().join("requirements").join(format!("{name}.txt"));
        let requirements =
            fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))?;
        let uv = made(&place(VENVS, "uv", UV)?, |folder| {
            run(Command::new("python3").args(["-m", "venv"]).arg(folder))?;
            run(Command::new(python(folder)).args(["-m", "pip", "install", UV]))
        })?;
        let venv = made(&place(VENVS, name, &requirements)?, |folder| {
            run(Command::new("python3").args(["-m", "venv", "--without-pip"]).arg(folder))?;
            let mut install = Command::new(uv.join("bin/uv"));
            install.args(["pip", "install", "--python"]).arg(python(folder)).arg("-r").arg(&file);
            run(&mut install)
        })?;
        Ok(Self { python: python(&venv), bytecode: venv.with_file_name("bytecode") })
    }

    /// The interpreter with a script of `tests/python`, not started yet.
    pub fn command(&self, script: &str) -> Command {
        let mut command = Command::new(&self.python);
        command.arg(scripts().join(script)).env("PYTHONUNBUFFERED", "1");
        // Bytecode is cached outside the repository: compiling a client library takes seconds.
        command.env_remove("PYTHONDONTWRITEBYTECODE").env("PYTHONPYCACHEPREFIX", &self.bytecode);
        // Settings of the user's own for these clients would change what is tested.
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

    /// Runs a script to its end. An error is what it wrote.
    pub fn run(&self, script: &Script<'_>) -> Result<String, String> {
        let mut command = self.command(script.name);
        command.envs(script.environment.iter().copied());
        let output =
            finish(&mut command, script.timeout).map_err(|error| format!("{}: {error}", script.name))?;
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
