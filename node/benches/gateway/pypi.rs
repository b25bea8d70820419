//! Installs the proxies that are compared with Tollgate from PyPI, each into its own virtual environment.

use std::path::PathBuf;
use std::process::Command;

/// Returns a virtual environment in the user's cache directory that has `requirement` installed.
pub(crate) fn install(requirement: &str) -> Result<PathBuf, String> {
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(home);
    let name = requirement.replace(|char: char| !char.is_ascii_alphanumeric(), "-");
    let venv = cache.ok_or("neither XDG_CACHE_HOME nor HOME is set")?.join("tollgate/bench").join(name);
    // An interrupted installation has no marker, and is repeated.
    let marker = venv.join("installed");
    if !marker.exists() {
        println!("installing {requirement} from PyPI into {} …", venv.display());
        run(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
        let arguments = ["install", "--quiet", "--disable-pip-version-check", requirement];
        run(Command::new(venv.join("bin/pip")).args(arguments))?;
        std::fs::write(&marker, "").map_err(|error| format!("{}: {error}", marker.display()))?;
    }
    Ok(venv)
}

/// The program that an environment variable names, if it is set.
pub(crate) fn given(variable: &str) -> Option<Result<PathBuf, String>> {
    let path = PathBuf::from(std::env::var_os(variable)?);
    Some(if path.is_file() { Ok(path) } else { Err(format!("{variable}: {} is not a file", path.display())) })
}

fn run(command: &mut Command) -> Result<(), String> {
    let command_line = format!("{command:?}");
    let output = command.output().map_err(|error| format!("{command_line}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let last_line = errors.lines().last().unwrap_or_default();
    Err(format!("{command_line} exited with {}: {last_line}", output.status))
}
