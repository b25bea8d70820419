//! Checks the prerequisites of the test machine, and handles termination signals.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::schedule::{KINDS, Kind};

/// The exit code that shells report for an interrupted process.
pub(super) const INTERRUPTED: u8 = 130;
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// The signals that end a run early.
pub(super) struct Signals([Signal; 3]);

impl Signals {
    /// Installs handlers, which replace the signals' default action.
    pub(super) fn new() -> Result<Self, String> {
        let heard = |kind| signal(kind).map_err(|error| error.to_string());
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let [interrupt, terminate, hangup] = kinds.map(heard);
        Ok(Self([interrupt?, terminate?, hangup?]))
    }

    /// Waits for any of the signals and returns the exit code.
    pub(super) async fn any(&mut self) -> u8 {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
        INTERRUPTED
    }
}

/// Checks the prerequisites that every run has.
pub(super) fn can_run() -> Result<(), String> {
    if said("ip", "-V").is_none() {
        return Err("the `ip` command (iproute2) is required to create network namespaces".to_owned());
    }
    if said("id", "-u").as_deref() != Some("0") {
        return Err("root is required to create network namespaces".to_owned());
    }
    Ok(())
}

/// The fault kinds that this machine supports. An unsupported kind is an error if it was requested. If no kinds were
/// requested, it is skipped with a notice.
pub(super) fn possible(asked: Option<&[Kind]>, has_older: bool) -> Result<Vec<Kind>, String> {
    let mut possible = Vec::new();
    for (name, kind) in KINDS {
        let Some(missing) = missing(kind, has_older) else {
            possible.push(kind);
            continue;
        };
        match asked {
            Some(asked) if asked.contains(&kind) => {
                return Err(format!("`{name}` faults require {missing}"));
            }
            Some(_) => {}
            None => println!("skipping `{name}` faults, which require {missing}"),
        }
    }
    Ok(possible)
}

fn missing(kind: Kind, has_older: bool) -> Option<&'static str> {
    match kind {
        Kind::Clock => clocks().is_none().then_some("libfaketime (the Debian package)"),
        Kind::Disk => said("mkfs.ext4", "-V").is_none().then_some("mkfs.ext4 (e2fsprogs)"),
        Kind::Upgrade => (!has_older).then_some("--older with another version's binary"),
        Kind::Partition
        | Kind::Kill
        | Kind::Pause
        | Kind::Restart
        | Kind::Link
        | Kind::Torn
        | Kind::Members => None,
    }
}

/// Finds libfaketime.
pub(super) fn clocks() -> Option<PathBuf> {
    let mut places = fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path().join(LIBRARY));
    places.find(|path| path.exists())
}

fn said(program: &str, word: &str) -> Option<String> {
    let ended = Command::new(program).arg(word).stderr(Stdio::null()).output().ok()?;
    ended.status.success().then(|| String::from_utf8_lossy(&ended.stdout).trim().to_owned())
}

/// Resolves the binary's path. The default is the `tollgate` next to this program.
pub(super) fn binary(asked: Option<&Path>) -> Result<PathBuf, String> {
    let beside = || Some(std::env::current_exe().ok()?.with_file_name("tollgate"));
    let path = asked.map(Path::to_owned).or_else(beside).unwrap_or_default();
    let found = fs::canonicalize(&path);
    found.map_err(|error| format!("{}: {error}; build it with `cargo build -p tollgate`", path.display()))
}

/// Rejects `--planted` for a binary that would ignore it.
pub(super) fn require_planted_faults(binary: &Path) -> Result<(), String> {
    let version = said(&binary.to_string_lossy(), "--version").unwrap_or_default();
    if version.contains("planted faults") {
        return Ok(());
    }
    Err(format!("{}: {}", binary.display(), crate::planted::NOT_BUILT))
}

/// Creates the output directory. It must be empty, because nodes would load the data of an earlier run.
pub(super) fn folder(asked: Option<PathBuf>, process: &str) -> Result<PathBuf, String> {
    let path = asked.unwrap_or_else(|| std::env::temp_dir().join(format!("tollgate-real-{process}")));
    let problem = |error: std::io::Error| format!("{}: {error}", path.display());
    fs::create_dir_all(&path).map_err(problem)?;
    if fs::read_dir(&path).map_err(problem)?.next().is_some() {
        return Err(format!("{}: expected an empty directory", path.display()));
    }
    fs::canonicalize(&path).map_err(problem)
}
