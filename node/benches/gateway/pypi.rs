//! Installs the proxies that are compared with Tollgate from PyPI, each into its own virtual environment.

use std::path::PathBuf;
use std::process::Command;

/// Installs `requirements` into a virtual environment in the user's cache directory. Returns its `site-packages`.
pub(crate) fn install(requirements: &[&str]) -> Result<PathBuf, String> {
    let requirement = requirements.join(" ");
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or_else(home);
    let name = requirement.replace(|char: char| !char.is_ascii_alphanumeric(), "-");
    let venv = cache.ok_or("neither XDG_CACHE_HOME nor HOME is set")?.join("tollgate/bench").join(name);
    // An interrupted installation has no marker, and is repeated.
    let marker = venv.join("installed");
    if !marker.exists() {
        println!("installing {requirement} from PyPI into {} …", venv.display());
        run(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
        let arguments = ["install", "--quiet", "--disable-pip-version-check"];
        run(Command::new(venv.join("bin/pip")).args(arguments).args(requirements))?;
        std::fs::write(&marker, "").map_err(|error| format!("{}: {error}", marker.display()))?;
    }
    let script = "import sysconfig; print(sysconfig.get_path('purelib'))";
    run(Command::new(venv.join("bin/python")).args(["-c", script])).map(PathBuf::from)
}

/// The program that an environment variable names, if it is set.
pub(crate) fn given(variable: &str) -> Option<Result<PathBuf, String>> {
    let path = PathBuf::from(std::env::var_os(variable)?);
    Some(if path.is_file() { Ok(path) } else { Err(format!("{variable}: {} is not a file", path.display())) })
}

/// Returns what the command printed.
pub(crate) fn run(command: &mut Command) -> Result<String, String> {
    let command_line = format!("{command:?}");
    let output = command.output().map_err(|error| format!("{command_line}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let last_line = errors.lines().last().unwrap_or_default();
    Err(format!("{command_line} exited with {}: {last_line}", output.status))
}
