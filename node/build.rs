//! Sets `TOLLGATE_COMMIT` to the commit that is being built, unless the environment has it.

use std::path::Path;
use std::process::Command;

fn git(arguments: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn main() {
    println!("cargo::rerun-if-env-changed=TOLLGATE_COMMIT");
    // A source archive may have been unpacked inside another repository.
    let is_tracked = git(&["ls-files", "--error-unmatch", "build.rs"]).is_some();
    // Every commit and checkout appends to the reflog, so watching it keeps the value current.
    let reflog = git(&["rev-parse", "--git-path", "logs/HEAD"]);
    if let Some(reflog) = reflog.filter(|path| is_tracked && Path::new(path).exists()) {
        println!("cargo::rerun-if-changed={reflog}");
    }
    let from_git = || git(&["rev-parse", "--short=8", "HEAD"]).filter(|_| is_tracked);
    let commit = std::env::var("TOLLGATE_COMMIT").ok().or_else(from_git);
    println!("cargo::rustc-env=TOLLGATE_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
}
