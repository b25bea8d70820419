//! Loads the *wrapping key*, which encrypts the keys in a node's data directory. It comes from a file, a shell command
//! or an environment variable. The previous wrapping key is needed only while it is being replaced.

use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use clap::Args;
use tollgate_cluster::identity::wrapping::{KeyTooShort, WrappingKey};

const VARIABLE: &str = "TOLLGATE_WRAPPING_KEY";
const PREVIOUS_VARIABLE: &str = "TOLLGATE_PREVIOUS_WRAPPING_KEY";
const MAX_KEY_BYTES: u64 = 64 << 10;
const COMMAND_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Where the wrapping key comes from. The key itself is not an argument, because other users can see those.
#[derive(Debug, Args)]
pub(crate) struct WrappingArgs {
    /// File with a key that encrypts the keys in the data directory [default: the value of TOLLGATE_WRAPPING_KEY].
    #[arg(long, env = "TOLLGATE_WRAPPING_KEY_FILE", value_name = "FILE")]
    wrapping_key_file: Option<PathBuf>,

    /// Shell command that prints that key, for example with a cloud's KMS. It runs once at each start.
    #[arg(long, env = "TOLLGATE_WRAPPING_KEY_COMMAND", hide_env_values = true, value_name = "COMMAND")]
    wrapping_key_command: Option<String>,
}

/// Where the wrapping key comes from that is being replaced.
#[derive(Debug, Args)]
pub(crate) struct PreviousWrappingArgs {
    /// File with the wrapping key that is being replaced [default: the value of TOLLGATE_PREVIOUS_WRAPPING_KEY].
    ///
    /// The node encrypts its keys with the new wrapping key when it starts. Without a new one, it decrypts them.
    #[arg(long, env = "TOLLGATE_PREVIOUS_WRAPPING_KEY_FILE", value_name = "FILE")]
    previous_wrapping_key_file: Option<PathBuf>,
}

/// Why there is no usable wrapping key.
#[derive(Debug, thiserror::Error)]
#[error("{origin}: {cause}")]
pub(crate) struct WrappingKeyError {
    /// The flag or the variable.
    origin: String,
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    TooShort(#[from] KeyTooShort),
    #[error("expected a key of at most {MAX_KEY_BYTES} bytes")]
    TooLong,
    #[error("the key must not be in the data directory, where it would be stolen with the disk")]
    InDataDirectory,
    #[error("the command has failed ({0})")]
    Failed(std::process::ExitStatus),
    #[error("the command has not ended within {} s", COMMAND_TIMEOUT.as_secs())]
    TimedOut,
    #[error("set either --wrapping-key-file or --wrapping-key-command")]
    Ambiguous,
}

impl WrappingArgs {
    /// Reads the key, if there is a source for it. `data` is the data directory.
    pub(crate) fn load(&self, data: &Path) -> Result<Option<WrappingKey>, WrappingKeyError> {
        match (&self.wrapping_key_file, &self.wrapping_key_command) {
            (Some(path), None) => {
                let content =
                    if is_within(path, data) { Err(Cause::InDataDirectory) } else { read_file(path) };
                to_key(format!("--wrapping-key-file {}", path.display()), content)
            }
            (None, Some(command)) => to_key("--wrapping-key-command".to_owned(), run(command)),
            (None, None) => from_variable(VARIABLE),
            (Some(_), Some(_)) => to_key("the wrapping key".to_owned(), Err(Cause::Ambiguous)),
        }
    }
}

impl PreviousWrappingArgs {
    /// Reads the key, if there is a source for it.
    pub(crate) fn load(&self) -> Result<Option<WrappingKey>, WrappingKeyError> {
        match &self.previous_wrapping_key_file {
            Some(path) => to_key(format!("--previous-wrapping-key-file {}", path.display()), read_file(path)),
            None => from_variable(PREVIOUS_VARIABLE),
        }
    }
}

/// An empty variable is an error: the command that was to fill it has probably failed.
fn from_variable(name: &str) -> Result<Option<WrappingKey>, WrappingKeyError> {
    let Some(value) = std::env::var_os(name) else { return Ok(None) };
    to_key(name.to_owned(), Ok(value.into_vec()))
}

fn to_key(origin: String, content: Result<Vec<u8>, Cause>) -> Result<Option<WrappingKey>, WrappingKeyError> {
    let key = content.and_then(|content| Ok(WrappingKey::new(&content)?));
    key.map(Some).map_err(|cause| WrappingKeyError { origin, cause })
}

fn is_within(file: &Path, directory: &Path) -> bool {
    let (Ok(file), Ok(directory)) = (file.canonicalize(), directory.canonicalize()) else { return false };
    file.starts_with(directory)
}

fn read_file(path: &Path) -> Result<Vec<u8>, Cause> {
    read_bounded(std::fs::File::open(path)?)
}

fn read_bounded(input: impl Read) -> Result<Vec<u8>, Cause> {
    let mut content = Vec::new();
    input.take(MAX_KEY_BYTES + 1).read_to_end(&mut content)?;
    if content.len() as u64 > MAX_KEY_BYTES { Err(Cause::TooLong) } else { Ok(content) }
}

/// Returns the standard output of a shell command. Its standard error goes to the node's.
fn run(command: &str) -> Result<Vec<u8>, Cause> {
    let deadline = Instant::now() + COMMAND_TIMEOUT;
    let mut shell = Command::new("/bin/sh");
    let mut child = shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let stdout = child.stdout.take().expect("the output is piped");
    let (sender, output) = mpsc::channel();
    std::thread::Builder::new()
        .name("wrapping-key".to_owned())
        .spawn(move || sender.send(read_bounded(stdout)))?;

    // Wait for the output, and then for the exit status. After a read error or a timeout, the command is killed.
    let output = output.recv_timeout(COMMAND_TIMEOUT).unwrap_or(Err(Cause::TimedOut));
    while output.is_ok() && Instant::now() < deadline {
        match child.try_wait()? {
            Some(status) if status.success() => return output,
            Some(status) => return Err(Cause::Failed(status)),
            None => std::thread::sleep(POLL_INTERVAL),
        }
    }
    let _may_have_ended = child.kill();
    child.wait()?;
    output.and(Err(Cause::TimedOut))
}
