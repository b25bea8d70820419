//! The stdio transport: a child process that exchanges one JSON-RPC message per line.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{sleep, timeout};
use tollgate_api::mcp::Message;
use tollgate_config::mcp_servers::Program;

use super::{Closed, Connection};
use crate::transport::{Failure, MAX_RESPONSE_BYTES};

/// How long a process gets to exit after its stdin is closed, and again after SIGTERM.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The max time that stopping a process takes.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long stdout is still read after the process has exited. Its children may keep the pipe open.
const LAST_OUTPUT: Duration = Duration::from_millis(200);
/// The max number of messages queued for stdin.
const STDIN_CAPACITY: usize = 64;
/// Longer lines on stderr are logged in parts.
const MAX_LOG_BYTES: usize = 8 * 1024;

/// The environment variables that a server inherits: those that the official SDK passes on
/// (`DEFAULT_INHERITED_ENV_VARS` in the Python package `mcp`), the locale, the time zone and the temporary directory.
/// The rest of the node's environment is withheld, because it holds the admin token and provider keys.
const INHERITED_VARIABLES: [&str; 10] =
    ["HOME", "LOGNAME", "PATH", "SHELL", "TERM", "USER", "LANG", "LC_ALL", "TZ", "TMPDIR"];

/// A running stdio server, which leads its own process group.
pub(super) struct Process {
    child: Child,
    name: String,
    messages: mpsc::Receiver<Vec<u8>>,
    /// Counts this process against the server's process limit until it is dropped.
    _permit: OwnedSemaphorePermit,
}

/// Starts a process, and returns it with the queue for its stdin.
pub(super) fn spawn(
    program: &Program,
    permit: OwnedSemaphorePermit,
) -> Result<(mpsc::Sender<Vec<u8>>, Process), Failure> {
    let mut command = Command::new(&program.command);
    let inherited = INHERITED_VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
    command.args(&program.args).env_clear().envs(inherited).envs(&program.env);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
    if let Some(directory) = &program.cwd {
        command.current_dir(directory);
    }

    let child = command.spawn().map_err(|error| {
        tracing::warn!(
            server = %program.name,
            command = %program.command,
            cwd = program.cwd.as_ref().map(tracing::field::debug),
            %error,
            "stdio MCP server failed to start"
        );
        Failure::NotSent(format!("its command cannot be started (check `command` and `cwd`): {error}"))
    })?;
    tracing::info!(server = %program.name, pid = child.id(), "stdio MCP server started");
    let (stdin, messages) = mpsc::channel(STDIN_CAPACITY);
    Ok((stdin, Process { child, name: program.name.clone(), messages, _permit: permit }))
}

impl Process {
    /// Exchanges messages until the process or the connection ends, then stops the process and its children. Holding
    /// `_running` makes the pool's shutdown wait for this task.
    pub(super) async fn supervise(mut self, connection: Arc<Connection>, _running: Arc<()>) {
        let group = self.child.id().and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
        let (Some(stdin), Some(stdout), Some(stderr)) =
            (self.child.stdin.take(), self.child.stdout.take(), self.child.stderr.take())
        else {
            return connection.close(Closed::Failed("it has no pipes".to_owned()));
        };
        let mut logging = tokio::spawn(log_stderr(self.name.clone(), stderr));
        let mut stdout = BufReader::new(stdout);

        let ended = async {
            tokio::select! {
                _ = self.child.wait() => {}
                () = write_stdin(stdin, &mut self.messages) => {}
            }
            sleep(LAST_OUTPUT).await;
        };
        // `problem` is set only if the server's output was invalid.
        let problem = tokio::select! {
            problem = read_stdout(&mut stdout, &connection) => problem,
            () = ended => None,
            _ = connection.closed() => None,
        };

        self.messages.close();
        // The gateway has not closed the connection, so the server has failed.
        if connection.closed.borrow().is_none() {
            let status = timeout(LAST_OUTPUT, self.child.wait()).await.ok().and_then(Result::ok);
            let status = status.map_or_default(|status| format!(" ({status})"));
            let reason =
                problem.unwrap_or_else(|| format!("the MCP server exited before responding{status}"));
            tracing::warn!(server = %self.name, reason, "stdio MCP server ended");
            connection.close(Closed::Failed(reason));
        }
        drop(connection);

        // Stdout is still read, so that the process does not block on a full pipe while it shuts down.
        let discard = async {
            let _end_or_error = tokio::io::copy(&mut stdout, &mut tokio::io::sink()).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = self.stop(group) => {}
            () = discard => {}
        }
        if timeout(LAST_OUTPUT, &mut logging).await.is_err() {
            logging.abort();
        }
    }

    /// Stops the process group, whose stdin is closed by now. MCP, "Lifecycle", "Shutdown": wait, then SIGTERM, then
    /// SIGKILL.
    async fn stop(&mut self, group: Option<Pid>) {
        let _exited_or_timed_out = timeout(EXIT_TIMEOUT, self.child.wait()).await;
        // If SIGTERM cannot be sent, no process of the group is left to stop.
        let Some(group) = group.filter(|group| kill_process_group(*group, Signal::TERM).is_ok()) else {
            return;
        };
        let all_exited = async {
            let _exited = self.child.wait().await;
            while test_kill_process_group(group).is_ok() {
                sleep(Duration::from_millis(20)).await;
            }
        };
        if timeout(EXIT_TIMEOUT, all_exited).await.is_err() {
            let _group_may_be_gone = kill_process_group(group, Signal::KILL);
        }
    }
}

async fn write_stdin(mut stdin: ChildStdin, messages: &mut mpsc::Receiver<Vec<u8>>) {
    while let Some(mut line) = messages.recv().await {
        // Remove line breaks: the server would read the rest as a second, unauthorized message. In valid JSON a line
        // break is only whitespace.
        line.retain(|byte| !matches!(byte, b'\n' | b'\r'));
        line.push(b'\n');
        if stdin.write_all(&line).await.is_err() {
            return;
        }
    }
}

/// Dispatches messages until the end of stdout, or until a problem. Other output, such as a banner, is skipped.
async fn read_stdout(stdout: &mut BufReader<ChildStdout>, connection: &Arc<Connection>) -> Option<String> {
    while let Some(line) = read_line(stdout, MAX_RESPONSE_BYTES).await {
        if line.len() == MAX_RESPONSE_BYTES {
            return Some(format!("it sent a message of more than {MAX_RESPONSE_BYTES} bytes"));
        }
        // A server may cut its text in the middle of a character. A leading byte order mark is ignored.
        if let Ok(message) =
            Message::read(String::from_utf8_lossy(&line).trim_start_matches('\u{feff}').as_bytes())
        {
            connection.dispatch(message, None);
        }
        // Yield now and then, so that a server that writes without pause does not starve other tasks.
        tokio::task::coop::consume_budget().await;
    }
    None
}

async fn log_stderr(name: String, stderr: ChildStderr) {
    let mut stderr = BufReader::new(stderr);
    while let Some(line) = read_line(&mut stderr, MAX_LOG_BYTES).await {
        let line = String::from_utf8_lossy(&line).trim_end().replace(char::is_control, " ");
        tracing::info!(server = %name, "{line}");
    }
}

/// Reads a line, or its first `max_bytes`. Returns `None` at the end.
async fn read_line(reader: &mut BufReader<impl AsyncRead + Unpin>, max_bytes: usize) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    let length = reader.take(max_bytes as u64).read_until(b'\n', &mut line).await.ok()?;
    (length > 0).then_some(line)
}
