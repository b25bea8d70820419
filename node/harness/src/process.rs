//! Runs `tollgate` as a child process, captures its output, and kills it when the test ends.

use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

use super::until;

/// A variable that sets the hard limit on open files before `tollgate` starts. A node derives its limit of
/// connections from it.
pub const MAX_OPEN_FILES: &str = "TOLLGATE_TEST_MAX_OPEN_FILES";

/// Inherited variables that start with one of these would configure `tollgate`.
const REMOVED_PREFIXES: &[&str] = &[
    "OPENAI_",
    "AZURE_",
    "ANTHROPIC_",
    "TOLLGATE_",
    "RUST_LOG",
    "KUBE",
    "OTEL_",
    "AWS_",
    "GOOGLE_",
    "GCE_",
    "CLOUDSDK_",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "http_proxy",
    "https_proxy",
    "ALL_PROXY",
    "all_proxy",
    "NO_PROXY",
    "no_proxy",
];

/// A running `tollgate`, which is killed when dropped.
pub struct Process {
    child: Child,
    lines: Arc<Mutex<Vec<String>>>,
    /// The node's data directory, unless `--data` overrides it.
    _data: tempfile::TempDir,
}

impl Process {
    /// Starts `tollgate` with these arguments and environment variables. Inherited variables that would configure
    /// `tollgate` are removed first.
    pub fn start(arguments: &[&str], variables: &[(&str, &str)]) -> Self {
        Self::start_binary(&crate::binary(), arguments, variables)
    }

    /// Like `start`, using another `tollgate` binary.
    pub fn start_binary(binary: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Self {
        let mut command = command(binary, variables);
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if REMOVED_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) {
                command.env_remove(&name);
            }
        }
        command.args(with_reserved_cluster_port(arguments));
        let data = tempfile::tempdir().unwrap();
        let mut child = command
            .env("TOLLGATE_DATA", data.path())
            .envs(variables.iter().copied())
            .env("NO_COLOR", "1") // Escape sequences would break matching on the output.
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = Arc::default();
        capture_lines(child.stdout.take().unwrap(), &lines);
        capture_lines(child.stderr.take().unwrap(), &lines);
        Self { child, lines, _data: data }
    }

    /// Runs a command to completion, and returns its exit code and output.
    pub async fn run(arguments: &[&str], variables: &[(&str, &str)]) -> (i32, String) {
        let mut process = Self::start(arguments, variables);
        let status = process.exited().await;
        (status.code().expect("the process was not killed by a signal"), process.output())
    }

    /// Waits for an output line that contains `words`, and returns the word that follows them.
    pub async fn announced(&mut self, words: &str) -> String {
        until(words, async || {
            let found = self.find(words);
            if found.is_none() && self.child.try_wait().unwrap().is_some() {
                self.drained().await;
                let found = self.find(words);
                assert!(found.is_some(), "exited without printing `{words}`:\n{}", self.output());
                return found;
            }
            found
        })
        .await
    }

    /// All output so far.
    pub fn output(&self) -> String {
        self.lines.lock().join("\n")
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Sets the process's limit on open files. The trailing colon tells `prlimit` to change only the soft limit.
    pub fn limit_files(&self, max: u32) {
        let id = self.child.id().to_string();
        let limit = format!("--nofile={max}:");
        let set = Command::new("prlimit").args(["--pid", &id, &limit]).status();
        assert!(set.unwrap().success());
    }

    /// Sets the process's file size limit. Writes beyond it fail, as on a full disk.
    pub fn limit_file_size(&self, max: &str) {
        let id = self.child.id().to_string();
        let limit = format!("--fsize={max}:");
        let set = Command::new("prlimit").args(["--pid", &id, &limit]).status();
        assert!(set.unwrap().success());
    }

    /// Whether the process has exited.
    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits until the process has exited and all of its output has been read.
    pub async fn exited(&mut self) -> ExitStatus {
        let status = until("the process to exit", async || self.child.try_wait().unwrap()).await;
        self.drained().await;
        status
    }

    /// Waits until both reader threads have ended, which drops their references to `lines`.
    async fn drained(&self) {
        until("the process's output to end", async || (Arc::strong_count(&self.lines) == 1).then_some(()))
            .await;
    }

    fn find(&self, words: &str) -> Option<String> {
        let lines = self.lines.lock();
        let rest = lines.iter().find_map(|line| line.split_once(words))?.1;
        rest.split_whitespace().next().map(str::to_owned)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _already_ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// Gives `tollgate run` a cluster port that no other test has used. The nodes of another test may still call a port
/// that the kernel hands out again, and a new cluster stops serving when that happens. A node must not take the default
/// port either, because the tests that run the manual's examples need it.
fn with_reserved_cluster_port(arguments: &[&str]) -> Vec<String> {
    let mut arguments: Vec<String> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
    if arguments.first().is_none_or(|command| command != "run") {
        return arguments;
    }
    let reserved = || format!("127.0.0.1:{}", crate::ports::reserve());
    match arguments.iter().position(|argument| argument == "--cluster") {
        Some(flag) if arguments.get(flag + 1).is_some_and(|address| address == "127.0.0.1:0") => {
            arguments[flag + 1] = reserved();
        }
        Some(_) => {}
        None => arguments.extend(["--cluster".to_owned(), reserved()]),
    }
    arguments
}

/// The command for `binary`. It runs under `prlimit` if `variables` has [`MAX_OPEN_FILES`].
fn command(binary: &Path, variables: &[(&str, &str)]) -> Command {
    let Some((_, max)) = variables.iter().find(|(name, _)| *name == MAX_OPEN_FILES) else {
        return Command::new(binary);
    };
    let mut limited = Command::new("prlimit");
    limited.arg(format!("--nofile={max}")).arg(binary);
    limited
}

fn capture_lines(stream: impl Read + Send + 'static, lines: &Arc<Mutex<Vec<String>>>) {
    let lines = Arc::clone(lines);
    thread::spawn(move || {
        for line in BufReader::new(stream).lines().map_while(Result::ok) {
            lines.lock().push(line);
        }
    });
}
