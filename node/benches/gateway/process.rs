//! Child processes of the benchmark. They are always stopped, even after a panic or an interrupt.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::time::sleep;

/// The time allowed for a process to start accepting connections.
const START_TIMEOUT: Duration = Duration::from_secs(90);

/// The time between SIGTERM and SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

const POLL: Duration = Duration::from_millis(20);

/// A running process, which is stopped when dropped.
pub(crate) struct Process {
    child: Child,
    name: String,
    log: std::path::PathBuf,
}

impl Process {
    /// Starts the command, with its output redirected to `<folder>/<name>.log`.
    pub(crate) fn start(name: &str, command: &mut Command, directory: &Path) -> Result<Self, String> {
        let log = directory.join(format!("{name}.log"));
        let file = |error: std::io::Error| format!("{}: {error}", log.display());
        let out = File::create(&log).map_err(file)?;
        let errors = out.try_clone().map_err(file)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(errors)
            .spawn()
            .map_err(|error| format!("starting {name} ({}): {error}", command.get_program().display()))?;
        Ok(Self { child, name: name.to_owned(), log })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The process and its descendants.
    pub(crate) fn pids(&self) -> Vec<u32> {
        let mut pids = vec![self.pid()];
        let mut visited = 0;
        while let Some(pid) = pids.get(visited) {
            let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
            for children in
                threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok())
            {
                pids.extend(children.split_ascii_whitespace().filter_map(|child| child.parse::<u32>().ok()));
            }
            visited += 1;
        }
        pids
    }

    /// Waits until the process accepts connections.
    pub(crate) async fn wait_until_listening(&mut self, address: SocketAddr) -> Result<(), String> {
        let start = Instant::now();
        while TcpStream::connect(address).await.is_err() {
            let exit = self.child.try_wait().map_err(|error| format!("{}: {error}", self.name))?;
            if let Some(status) = exit {
                return Err(format!("{} exited with {status}; {}", self.name, self.output_tail()));
            }
            if start.elapsed() > START_TIMEOUT {
                let limit = START_TIMEOUT.as_secs();
                return Err(format!(
                    "{} does not accept connections on {address} after {limit} s; {}",
                    self.name,
                    self.output_tail()
                ));
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// The last lines of the process's output.
    pub(crate) fn output_tail(&self) -> String {
        let text = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        format!("output: {}", lines[lines.len().saturating_sub(8)..].join("\n    "))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // SIGTERM comes first, so that logs are flushed.
        if matches!(self.child.try_wait(), Ok(None)) {
            signal("TERM", &[self.pid()]);
        }
        let start = Instant::now();
        while start.elapsed() < STOP_TIMEOUT {
            if matches!(self.child.try_wait(), Ok(Some(_))) {
                return;
            }
            std::thread::sleep(POLL);
        }
        signal("KILL", &self.pids());
        let _reaped = self.child.wait();
    }
}

/// The standard library can only send SIGKILL, and only to a child.
fn signal(name: &str, pids: &[u32]) {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("kill -{name} \"$@\""), "sh"]).args(pids.iter().map(u32::to_string));
    let _signalled = command.stderr(Stdio::null()).status();
}

/// Returns a loopback address that was just free, for a process that cannot report which port it bound.
pub(crate) fn free_address() -> Result<SocketAddr, String> {
    let listener =
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(|error| format!("no free port: {error}"))?;
    listener.local_addr().map_err(|error| format!("no free port: {error}"))
}
