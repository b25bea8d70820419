//! The child process of a stdio MCP server, which exchanges one JSON-RPC message per line. All clients share the
//! process, so their request IDs are replaced by unique numbers.

use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hashbrown::HashMap;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::sync::{broadcast, mpsc};
use tollgate_api::mcp::{Fields, JsonRpcError, Kind, Message, SESSION_VERSIONS, UNKNOWN_METHOD};

use crate::config::mcp_servers::Program;

/// The timeout for the server's `initialize` response. It is long because the first start may download a package.
const INITIALIZE_TIMEOUT: Duration = Duration::from_mins(2);
/// Max notifications that a slow subscriber can lag behind.
const NOTIFICATION_CAPACITY: usize = 256;
/// Capacity of the stdin queue and of each request's response channel.
const CHANNEL_CAPACITY: usize = 64;

/// The environment variables that a server inherits: those that the official SDK passes on
/// (`DEFAULT_INHERITED_ENV_VARS` in the Python package `mcp`), the locale, the time zone and the temporary directory.
/// The rest of the node's environment is withheld, because it holds the admin token and provider keys.
const INHERITED_VARIABLES: [&str; 10] =
    ["HOME", "LOGNAME", "PATH", "SHELL", "TERM", "USER", "LANG", "LC_ALL", "TZ", "TMPDIR"];

/// A running stdio server.
pub(super) struct Process {
    stdin: mpsc::Sender<Vec<u8>>,
    pending: Mutex<HashMap<u64, PendingRequest>>,
    next_id: AtomicU64,
    /// Notifications that do not belong to a request.
    pub(super) notifications: broadcast::Sender<Vec<u8>>,
    /// The server's `initialize` result.
    pub(super) initialize_result: Fields,
    exited: tokio::sync::watch::Sender<bool>,
}

/// A request that awaits the server's response, with the client's original ID and progress token.
struct PendingRequest {
    id: Box<RawValue>,
    progress_token: Option<Box<RawValue>>,
    reply: mpsc::Sender<Vec<u8>>,
}

impl Process {
    /// Spawns and initializes the server. Dropping the returned `Child` kills it.
    pub(super) async fn start(program: &Program) -> Result<(Arc<Self>, Child), String> {
        let mut command = Command::new(&program.command);
        let inherited = INHERITED_VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
        command.args(&program.args).env_clear().envs(inherited).envs(&program.env);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        if let Some(directory) = &program.cwd {
            command.current_dir(directory);
        }
        let mut child = command.spawn().map_err(|error| format!("{}: {error}", program.command))?;
        let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(mut stdin), Some(stdout), Some(stderr)) = (stdin, stdout, stderr) else {
            return Err("cannot open the MCP server's stdin, stdout or stderr".to_owned());
        };
        let (sender, mut receiver) = mpsc::channel::<Vec<u8>>(CHANNEL_CAPACITY);
        tokio::spawn(async move {
            while let Some(mut line) = receiver.recv().await {
                // Remove line breaks: the server would read the rest as a second, unauthorized message. In valid JSON a
                // line break is only whitespace.
                line.retain(|byte| !matches!(byte, b'\n' | b'\r'));
                line.push(b'\n');
                if stdin.write_all(&line).await.is_err() || stdin.flush().await.is_err() {
                    return;
                }
            }
        });
        let name = program.name.clone();
        tokio::spawn(async move {
            let mut lines = BufReader::new(stderr).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                tracing::info!(server = %name, "{line}");
            }
        });
        let mut process = Self {
            stdin: sender,
            pending: Mutex::default(),
            next_id: AtomicU64::new(1),
            notifications: broadcast::Sender::new(NOTIFICATION_CAPACITY),
            initialize_result: Fields::default(),
            exited: tokio::sync::watch::Sender::new(false),
        };
        let mut lines = BufReader::new(stdout).lines();
        let initialized = tokio::time::timeout(INITIALIZE_TIMEOUT, process.initialize(&mut lines)).await;
        initialized.map_err(|_| "timed out waiting for the `initialize` response".to_owned())??;
        let process = Arc::new(process);
        tokio::spawn(Arc::clone(&process).read_stdout(lines));
        Ok((process, child))
    }

    async fn initialize(&mut self, lines: &mut Lines<BufReader<ChildStdout>>) -> Result<(), String> {
        let params = json!({
            "protocolVersion": SESSION_VERSIONS[0],
            "capabilities": {},
            "clientInfo": {"name": "tollgate", "version": env!("CARGO_PKG_VERSION")},
        });
        self.send(Message::request(0, "initialize", &params).to_vec()).await?;
        while let Ok(Some(line)) = lines.next_line().await {
            let Ok(message) = Message::read(line.as_bytes()) else { continue };
            if *message.kind() == Kind::Response {
                self.initialize_result =
                    message.result_fields().ok_or("the MCP server rejected `initialize`")?;
                let initialized = br#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#;
                return self.send(initialized.to_vec()).await;
            }
        }
        Err("the MCP server exited before responding to `initialize`".to_owned())
    }

    async fn send(&self, message: Vec<u8>) -> Result<(), String> {
        self.stdin.send(message).await.map_err(|_| "the MCP server has exited".to_owned())
    }

    async fn read_stdout(self: Arc<Self>, mut lines: Lines<BufReader<ChildStdout>>) {
        while let Ok(Some(line)) = lines.next_line().await {
            if let Ok(message) = Message::read(line.as_bytes()) {
                self.dispatch(message).await;
            }
        }
        self.exited.send_replace(true);
        self.lock_pending().clear(); // Closes the channels of all waiting requests.
    }

    async fn dispatch(&self, mut message: Message) {
        match message.kind() {
            Kind::Response => {
                let number = message.id().and_then(|id| id.get().parse().ok());
                let Some(pending) = number.and_then(|number: u64| self.lock_pending().remove(&number)) else {
                    return;
                };
                message.set_id(&pending.id);
                let _ = pending.reply.send(message.to_json()).await; // The client may be gone.
            }
            Kind::Request { method } => {
                let Some(id) = message.id() else { return };
                let response = if method == "ping" {
                    Message::result(id, &json!({}))
                } else {
                    let reason = "requests to the client are not supported";
                    JsonRpcError::new(http::StatusCode::OK, UNKNOWN_METHOD, reason).to_json(Some(id))
                };
                let _ = self.send(response).await; // The server may have exited.
            }
            Kind::Notification { method } if method == "notifications/progress" => {
                let number = message.params().number("progressToken");
                let reply = number.and_then(|number| {
                    let all = self.lock_pending();
                    let pending = all.get(&number)?;
                    Some((pending.progress_token.clone()?, pending.reply.clone()))
                });
                if let Some((token, reply)) = reply {
                    message.edit_params(|params| params.set("progressToken", &token));
                    let _ = reply.try_send(message.to_json()); // Dropped if the client is too slow.
                }
            }
            Kind::Notification { .. } => {
                let _ = self.notifications.send(message.to_json()); // There may be no subscribers.
            }
        }
    }

    /// Sends a request. The channel yields progress notifications, then the response. It closes without a response if
    /// the server exits.
    pub(super) async fn request(&self, mut message: Message) -> Result<mpsc::Receiver<Vec<u8>>, String> {
        let number = self.next_id.fetch_add(1, Ordering::Relaxed);
        let id = message.id().ok_or("expected a request with an `id`")?.to_owned();
        let progress_token =
            message.params().object("_meta").and_then(|meta| Some(meta.get("progressToken")?.to_owned()));
        if progress_token.is_some() {
            message.edit_params(|params| params.edit("_meta", |meta| meta.set("progressToken", &number)));
        }
        message.set_id(&RawValue::from_string(number.to_string()).map_err(|error| error.to_string())?);
        let (reply, responses) = mpsc::channel(CHANNEL_CAPACITY);
        self.lock_pending().insert(number, PendingRequest { id, progress_token, reply });
        if *self.exited.borrow() {
            self.lock_pending().remove(&number); // The reader task has stopped.
            return Err("the MCP server has exited".to_owned());
        }
        self.send(message.to_json()).await?;
        Ok(responses)
    }

    /// Completes when the server has exited.
    pub(super) async fn exited(&self) {
        let mut exited = self.exited.subscribe();
        let _ = exited.wait_for(|exited| *exited).await; // Cannot fail: `self` holds the sender.
    }

    fn lock_pending(&self) -> MutexGuard<'_, HashMap<u64, PendingRequest>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
