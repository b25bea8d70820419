//! Third-party programs: found on `PATH`, or installed from conda-forge into the test cache.

use std::env;
use std::path::PathBuf;
use std::process::Command;

use super::install::{cache_path, ensure_installed, run};

/// Finds `program` on `PATH`. An error is a reason to skip the test.
pub fn on_path(program: &str) -> Result<PathBuf, String> {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path).map(|directory| directory.join(program)).find(|file| file.is_file());
    found.ok_or_else(|| format!("{program} is not on PATH"))
}

/// Installs `packages` once, and returns the directory with their programs. An error is a reason to skip the test.
pub fn from_conda_forge(name: &str, packages: &[&str]) -> Result<PathBuf, String> {
    Ok(conda_prefix(name, packages)?.join("bin"))
}

/// Like [`from_conda_forge`], but returns the prefix. `packages` may have options, such as `--no-deps`.
pub fn conda_prefix(name: &str, packages: &[&str]) -> Result<PathBuf, String> {
    let directory =
        ensure_installed(&cache_path("test-programs", name, &packages.join(" "))?, |directory| {
            let mut create = Command::new(on_path("micromamba")?);
            create.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]);
            // Each installation has its own package cache, because installations run in parallel.
            create.env("CONDA_PKGS_DIRS", directory.join("packages"));
            run(create.arg("--prefix").arg(directory.join("env")).args(packages))
        })?;
    Ok(directory.join("env"))
}
