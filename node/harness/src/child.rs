//! Servers as child processes. Each starts on a free port, is ready when it prints its URL, and is killed when the test
//! ends.

use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The time allowed for a server to print its URLs.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// The number of output lines that are shown when a test fails.
const SHOWN_LINES: usize = 60;

/// A running server, which is killed when dropped.
pub struct Server {
    child: Child,
    output: Arc<Mutex<Vec<String>>>,
    urls: Vec<String>,
    /// The node's data directory, which is deleted on drop.
    _data: tempfile::TempDir,
}

impl Server {
    /// Starts `command`, and waits until it has printed each of `announcements` followed by a URL.
    pub fn start(command: &mut Command, announcements: &[&str]) -> Self {
        let data = tempfile::tempdir().expect("a temporary directory");
        let mut child = command
            .env("TOLLGATE_DATA", data.path())
            .env_remove("KUBERNETES_SERVICE_HOST") // These tests may run in a pod.
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .env("NO_COLOR", "1") // Escape sequences would break matching on the output.
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let (sender, lines) = mpsc::channel();
        let output = Arc::new(Mutex::new(Vec::new()));
        let streams: [Box<dyn Read + Send>; 2] = [
            Box::new(child.stdout.take().expect("stdout is piped")),
            Box::new(child.stderr.take().expect("stderr is piped")),
        ];
        for stream in streams {
            let sender = sender.clone();
            let output = Arc::clone(&output);
            thread::spawn(move || {
                for line in BufReader::new(stream).lines().map_while(Result::ok) {
                    output.lock().push(line.clone());
                    let _receiver_may_be_dropped = sender.send(line);
                }
            });
        }
        drop(sender); // The channel then disconnects when the process exits.
        let mut server = Self { child, output, urls: Vec::new(), _data: data };
        server.urls = server.wait_for(announcements, &lines);
        server
    }

    /// The `index`th announced URL.
    pub fn url(&self, index: usize) -> &str {
        &self.urls[index]
    }

    /// The last lines of output, to show when a test fails.
    pub fn output_tail(&self) -> String {
        let output = self.output.lock();
        output[output.len().saturating_sub(SHOWN_LINES)..].join("\n")
    }

    fn wait_for(&self, announcements: &[&str], lines: &mpsc::Receiver<String>) -> Vec<String> {
        let deadline = Instant::now() + START_TIMEOUT;
        let mut found = vec![None; announcements.len()];
        while found.iter().any(Option::is_none) {
            let line = match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) => line,
                Err(RecvTimeoutError::Timeout) => {
                    panic!("the server was not ready within {START_TIMEOUT:?}:\n{}", self.output_tail())
                }
                Err(RecvTimeoutError::Disconnected) => {
                    panic!("the server exited during startup:\n{}", self.output_tail())
                }
            };
            for (announcement, found) in announcements.iter().zip(&mut found) {
                if let Some((_, url)) = line.split_once(announcement) {
                    *found = url.split_whitespace().next().map(str::to_owned);
                }
            }
        }
        found.into_iter().flatten().collect()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _already_ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// Starts `tollgate run` on free ports with the manifests in `file`. URL 0 is the client listener and URL 1 the admin
/// API.
pub fn gateway(file: &Path) -> Server {
    let mut command = Command::new(crate::binary());
    command
        .args(["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"])
        .args(["--cluster", "127.0.0.1:0", "--access-log", "off", "-f"])
        .arg(file);
    Server::start(&mut command, &["clients on ", "admin on "])
}
