//! Checks the prerequisites of the test machine, and handles termination signals.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::schedule::{FaultKind, KINDS};

/// The exit code that shells report for an interrupted process.
pub(super) const EXIT_INTERRUPTED: u8 = 130;
const FAKETIME_LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// The signals that end a run early.
pub(super) struct Signals([Signal; 3]);

impl Signals {
    /// Installs handlers, which replace the signals' default action.
    pub(super) fn new() -> Result<Self, String> {
        let listen = |kind| signal(kind).map_err(|error| error.to_string());
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let [interrupt, terminate, hangup] = kinds.map(listen);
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
        EXIT_INTERRUPTED
    }
}

/// Checks the prerequisites of every run: root and the `ip` command.
pub(super) fn check_prerequisites() -> Result<(), String> {
    if command_output("ip", "-V").is_none() {
        return Err("the `ip` command (iproute2) is required to create network namespaces".to_owned());
    }
    if command_output("id", "-u").as_deref() != Some("0") {
        return Err("root is required to create network namespaces".to_owned());
    }
    Ok(())
}

/// The fault kinds that this machine supports. An unsupported kind is an error if it was requested. If no kinds were
/// requested, unsupported kinds are skipped with a notice. `has_older` says whether `--older` gave a binary to upgrade
/// from.
pub(super) fn available_faults(
    requested: Option<&[FaultKind]>,
    has_older: bool,
) -> Result<Vec<FaultKind>, String> {
    let mut available = Vec::new();
    for (name, kind) in KINDS {
        let Some(missing) = missing_requirement(kind, has_older) else {
            available.push(kind);
            continue;
        };
        match requested {
            Some(requested) if requested.contains(&kind) => {
                return Err(format!("`{name}` faults require {missing}"));
            }
            // The user chose other kinds, so this one is not needed.
            Some(_) => {}
            None => println!("skipping `{name}` faults, which require {missing}"),
        }
    }
    Ok(available)
}

/// What this machine lacks for a kind of fault, or `None` if it supports the kind.
fn missing_requirement(kind: FaultKind, has_older: bool) -> Option<&'static str> {
    match kind {
        FaultKind::Clock | FaultKind::Boot => {
            find_faketime().is_none().then_some("libfaketime (the Debian package)")
        }
        FaultKind::Disk => command_output("mkfs.ext4", "-V").is_none().then_some("mkfs.ext4 (e2fsprogs)"),
        // The library that delays flushes is compiled at the start of a run.
        FaultKind::Slow => command_output("cc", "--version").is_none().then_some("a C compiler"),
        FaultKind::Upgrade => (!has_older).then_some("--older with another version's binary"),
        FaultKind::Partition
        | FaultKind::Firewall
        | FaultKind::Kill
        | FaultKind::Pause
        | FaultKind::Restart
        | FaultKind::Link
        | FaultKind::Torn
        | FaultKind::Members => None,
    }
}

/// Finds libfaketime, which shifts a process's clock. `deploy/test` sets `TOLLGATE_TEST_FAKETIME` if it has installed
/// the library. Otherwise it is in an architecture's directory, such as `/usr/lib/x86_64-linux-gnu`.
pub(super) fn find_faketime() -> Option<PathBuf> {
    if let Some(library) = std::env::var_os("TOLLGATE_TEST_FAKETIME") {
        let library = PathBuf::from(library);
        return library.exists().then_some(library);
    }
    let mut candidates =
        fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path().join(FAKETIME_LIBRARY));
    candidates.find(|path| path.exists())
}

/// Runs a program and returns its output, or `None` if it is missing or fails.
fn command_output(program: &str, arg: &str) -> Option<String> {
    let output = Command::new(program).arg(arg).stderr(Stdio::null()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Resolves the binary's path. The default is the `tollgate` next to this program.
pub(super) fn binary(requested: Option<&Path>) -> Result<PathBuf, String> {
    let path = match requested {
        Some(path) => path.to_owned(),
        None => std::env::current_exe().map_or_default(|this| this.with_file_name("tollgate")),
    };
    let found = fs::canonicalize(&path);
    found.map_err(|error| format!("{}: {error}; build it with `cargo build -p tollgate`", path.display()))
}

/// Fails if `binary` was built without planted faults (deliberate bugs), because it would ignore `--planted`.
pub(super) fn require_planted_faults(binary: &Path) -> Result<(), String> {
    let version = command_output(&binary.to_string_lossy(), "--version").unwrap_or_default();
    if version.contains("planted faults") {
        return Ok(());
    }
    Err(format!("{}: {}", binary.display(), crate::planted::NOT_BUILT))
}

/// Creates the output directory. It must be empty, because nodes would load the data of an earlier run.
pub(super) fn output_dir(requested: Option<PathBuf>, pid: &str) -> Result<PathBuf, String> {
    let path = requested.unwrap_or_else(|| std::env::temp_dir().join(format!("tollgate-real-{pid}")));
    let describe = |error: std::io::Error| format!("{}: {error}", path.display());
    fs::create_dir_all(&path).map_err(describe)?;
    if fs::read_dir(&path).map_err(describe)?.next().is_some() {
        return Err(format!("{}: expected an empty directory", path.display()));
    }
    fs::canonicalize(&path).map_err(describe)
}
