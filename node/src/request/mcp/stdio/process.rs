//! The child process of a stdio MCP server, which exchanges one JSON-RPC message per line. All clients share the
//! process, so their request IDs are replaced by unique numbers.

use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hashbrown::HashMap;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::sync::{broadcast, mpsc};
use tollgate_api::mcp::{Fault, Fields, Kind, Message, UNKNOWN_METHOD, WITH_SESSIONS};

use crate::config::mcp_servers::Program;

/// Generous, because the first start may have to download a package.
const GREETING: Duration = Duration::from_mins(2);
/// Max notifications that a slow subscriber can lag behind.
const NOTICES: usize = 256;
/// Capacity of the stdin queue and of each request's response channel.
const WAITING: usize = 64;

/// The node's environment holds the admin token and provider keys. A server inherits only what the official SDK passes on
/// (`DEFAULT_INHERITED_ENV_VARS` in the Python package `mcp`), the locale, the time zone and the temporary directory.
const INHERITED_VARIABLES: [&str; 10] =
    ["HOME", "LOGNAME", "PATH", "SHELL", "TERM", "USER", "LANG", "LC_ALL", "TZ", "TMPDIR"];

/// A running stdio server.
pub(super) struct Process {
    to: mpsc::Sender<Vec<u8>>,
    asked: Mutex<HashMap<u64, Asked>>,
    next: AtomicU64,
    /// Notifications that do not belong to a request.
    pub(super) notices: broadcast::Sender<Vec<u8>>,
    /// The server's `initialize` result.
    pub(super) greeting: Fields,
    ended: tokio::sync::watch::Sender<bool>,
}

struct Asked {
    id: Box<RawValue>,
    progress: Option<Box<RawValue>>,
    to: mpsc::Sender<Vec<u8>>,
}

impl Process {
    /// Spawns and initializes the server. Dropping the returned `Child` kills it.
    pub(super) async fn start(program: &Program) -> Result<(Arc<Self>, Child), String> {
        let mut command = Command::new(&program.command);
        let inherited = INHERITED_VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
        command.args(&program.args).env_clear().envs(inherited).envs(&program.env);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        if let Some(folder) = &program.cwd {
            command.current_dir(folder);
        }
        let mut child = command.spawn().map_err(|error| format!("{}: {error}", program.command))?;
        let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(mut stdin), Some(stdout), Some(stderr)) = (stdin, stdout, stderr) else {
            return Err("cannot open the MCP server's standard streams".to_owned());
        };
        let (to, mut from) = mpsc::channel::<Vec<u8>>(WAITING);
        tokio::spawn(async move {
            while let Some(mut line) = from.recv().await {
                // A line break would start a second message, which nobody authorized. In valid JSON it is only whitespace.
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
            to,
            asked: Mutex::default(),
            next: AtomicU64::new(1),
            notices: broadcast::Sender::new(NOTICES),
            greeting: Fields::default(),
            ended: tokio::sync::watch::Sender::new(false),
        };
        let mut lines = BufReader::new(stdout);
        let greeted = tokio::time::timeout(GREETING, process.greet(&mut lines)).await;
        greeted.map_err(|_| "timed out waiting for the `initialize` response".to_owned())??;
        let process = Arc::new(process);
        tokio::spawn(Arc::clone(&process).listen(lines));
        Ok((process, child))
    }

    async fn greet(&mut self, lines: &mut BufReader<ChildStdout>) -> Result<(), String> {
        let params = json!({
            "protocolVersion": WITH_SESSIONS[0],
            "capabilities": {},
            "clientInfo": {"name": "tollgate", "version": env!("CARGO_PKG_VERSION")},
        });
        self.say(Message::request(0, "initialize", &params).to_vec()).await?;
        loop {
            let mut line = String::new();
            match lines.read_line(&mut line).await {
                Ok(0) | Err(_) => {
                    return Err("the MCP server exited before responding to `initialize`".to_owned());
                }
                Ok(_) => {}
            }
            let Ok(message) = Message::read(line.as_bytes()) else { continue };
            if *message.kind() == Kind::Answer {
                self.greeting = message.outcome().ok_or("the MCP server rejected `initialize`")?;
                return self.say(br#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#.to_vec()).await;
            }
        }
    }

    async fn say(&self, message: Vec<u8>) -> Result<(), String> {
        self.to.send(message).await.map_err(|_| "the MCP server has exited".to_owned())
    }

    async fn listen(self: Arc<Self>, mut lines: BufReader<ChildStdout>) {
        loop {
            let mut line = String::new();
            match lines.read_line(&mut line).await {
                Ok(0) | Err(_) => break,
                Ok(_) => {}
            }
            if let Ok(message) = Message::read(line.as_bytes()) {
                self.hear(message).await;
            }
        }
        self.ended.send_replace(true);
        self.all_asked().clear(); // Closes the channels of all waiting requests.
    }

    async fn hear(&self, mut message: Message) {
        match message.kind() {
            Kind::Answer => {
                let number = message.id().and_then(|id| id.get().parse().ok());
                let Some(asked) = number.and_then(|number: u64| self.all_asked().remove(&number)) else {
                    return;
                };
                message.set_id(&asked.id);
                let _the_client_may_be_gone = asked.to.send(message.to_json()).await;
            }
            Kind::Request { method } => {
                let Some(id) = message.id() else { return };
                let answer = if method == "ping" {
                    Message::result(id, &json!({}))
                } else {
                    Fault::new(
                        http::StatusCode::OK,
                        UNKNOWN_METHOD,
                        "requests to the client are not supported",
                    )
                    .to_json(Some(id))
                };
                let _it_may_have_ended = self.say(answer).await;
            }
            Kind::Notification { method } if method == "notifications/progress" => {
                let number = message.params().number("progressToken");
                let to = number.and_then(|number| {
                    let all = self.all_asked();
                    let asked = all.get(&number)?;
                    Some((asked.progress.clone()?, asked.to.clone()))
                });
                if let Some((token, to)) = to {
                    message.edit_params(|params| params.set("progressToken", &token));
                    let _a_slow_client_misses_some = to.try_send(message.to_json());
                }
            }
            Kind::Notification { .. } => {
                let _nobody_may_listen = self.notices.send(message.to_json());
            }
        }
    }

    /// Sends a request. The channel yields progress notifications, then the response. It closes without a response if
    /// the server exits.
    pub(super) async fn ask(&self, mut message: Message) -> Result<mpsc::Receiver<Vec<u8>>, String> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let id = message.id().ok_or("expected a request with an `id`")?.to_owned();
        let progress =
            message.params().object("_meta").and_then(|meta| Some(meta.get("progressToken")?.to_owned()));
        if progress.is_some() {
            message.edit_params(|params| params.edit("_meta", |meta| meta.set("progressToken", &number)));
        }
        message.set_id(&RawValue::from_string(number.to_string()).map_err(|error| error.to_string())?);
        let (to, answers) = mpsc::channel(WAITING);
        self.all_asked().insert(number, Asked { id, progress, to });
        if *self.ended.borrow() {
            self.all_asked().remove(&number); // The reader task has stopped.
            return Err("the MCP server has exited".to_owned());
        }
        self.say(message.to_json()).await?;
        Ok(answers)
    }

    /// Completes when the server has exited.
    pub(super) async fn ended(&self) {
        let mut ended = self.ended.subscribe();
        let _the_sender_is_ours = ended.wait_for(|ended| *ended).await;
    }

    fn all_asked(&self) -> MutexGuard<'_, HashMap<u64, Asked>> {
        self.asked.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
