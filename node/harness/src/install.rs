//! Installs third-party packages for tests, once, outside the repository.
//!
//! ```text
//! <cache>/tollgate/<kind>/<name>-<hash>/         the installed files
//!                         <name>-<hash>.lock     locked by the test that is installing
//!                         …/complete             written last; if it is missing, the installation is repeated
//! ```
//!
//! `<cache>` is `TOLLGATE_TEST_CACHE` or the user's cache directory. The hash covers the requirements, so a changed
//! version pin gets a new directory.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};
use std::{env, io, thread};

/// Long enough for an installation over a slow network.
const INSTALL_TIMEOUT: Duration = Duration::from_mins(15);
/// How often to check whether a child process has exited.
const POLL: Duration = Duration::from_millis(20);

/// The value of `TOLLGATE_TEST_NEWEST`, which makes the tests of clients use their newest versions. They are installed
/// again when the value changes.
pub fn newest() -> Option<String> {
    env::var("TOLLGATE_TEST_NEWEST").ok()
}

/// Returns the cache directory for a set of requirements.
pub fn cache_path(kind: &str, name: &str, requirements: &str) -> Result<PathBuf, String> {
    let mut hasher = DefaultHasher::new();
    requirements.hash(&mut hasher);
    let directory = cache()?.join("tollgate").join(kind);
    fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    Ok(directory.join(format!("{name}-{:016x}", hasher.finish())))
}

fn cache() -> Result<PathBuf, String> {
    let directory = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    directory("TOLLGATE_TEST_CACHE")
        .or_else(|| directory("XDG_CACHE_HOME"))
        .or_else(|| Some(directory("HOME")?.join(".cache")))
        .ok_or_else(|| "no cache folder: none of TOLLGATE_TEST_CACHE, XDG_CACHE_HOME, HOME is set".to_owned())
}

/// Runs `install` in `directory` unless it is already complete. A file lock serializes installers.
pub fn ensure_installed(
    directory: &Path,
    install: impl Fn(&Path) -> Result<(), String>,
) -> Result<PathBuf, String> {
    let failed = |error: io::Error| format!("{}: {error}", directory.display());
    let lock = File::create(directory.with_extension("lock")).map_err(failed)?;
    lock.lock().map_err(failed)?; // Held until `lock` is dropped or the process exits.
    let complete = directory.join("complete");
    if !complete.exists() {
        match fs::remove_dir_all(directory) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed(error)),
        }
        fs::create_dir_all(directory).map_err(failed)?;
        install(directory)?;
        File::create(&complete).map_err(failed)?;
    }
    Ok(directory.to_owned())
}

/// Runs an installation command. An error contains its output.
pub fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = run_with_timeout(command, INSTALL_TIMEOUT).map_err(|error| format!("{name}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let text =
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    Err(format!("{command:?} failed: {}", text.trim()))
}

/// Runs a command to completion and returns its output. Kills it after `timeout`.
pub fn run_with_timeout(command: &mut Command, timeout: Duration) -> io::Result<Output> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let readers = [
        reader(child.stdout.take().expect("stdout is piped")),
        reader(child.stderr.take().expect("stderr is piped")),
    ];
    let deadline = Instant::now() + timeout;
    let mut timed_out = false;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if Instant::now() >= deadline && !timed_out {
            timed_out = true;
            child.kill()?;
        }
        thread::sleep(POLL);
    };
    let [stdout, mut stderr] = readers.map(|reader| reader.join().expect("reading does not panic"));
    if timed_out {
        stderr.extend_from_slice(format!("\nkilled: timed out after {timeout:?}\n").as_bytes());
    }
    Ok(Output { status, stdout, stderr })
}

fn reader(mut stream: impl io::Read + Send + 'static) -> thread::JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let _partial_output_is_kept = stream.read_to_end(&mut bytes);
        bytes
    })
}
