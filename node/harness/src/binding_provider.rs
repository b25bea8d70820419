//! A provider account that binds the state in its responses as real providers do, and rejects it anywhere else.
//!
//! It speaks the APIs of OpenAI, Anthropic and Google. It reasons before each response, and calls a tool until the
//! conversation has one result for each [`STEP`] in it.

mod anthropic;
mod google;
mod openai;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::stub::{StubRequest, StubServer};

/// The word by which a prompt asks for one tool call.
pub const STEP: &str = "#step";
/// The text of each final answer.
pub const ANSWER: &str = "The task is done.";

/// A running account, which stops when dropped.
pub struct BindingProvider {
    server: StubServer,
    state: Arc<Mutex<State>>,
}

/// A request that the account has received while it was up.
#[derive(Clone, Debug)]
pub struct Received {
    /// The turns, without cache markers.
    pub turns: Vec<Value>,
    /// The number of valid pieces of reasoning, or `None` if the request was rejected.
    pub reasoning: Option<usize>,
    /// The number of tool results.
    pub results: usize,
}

struct State {
    /// Given the number of tool results in a request, whether it fails.
    is_down: Box<dyn Fn(usize) -> bool + Send>,
    received: Vec<Received>,
    responses: usize,
}

/// A request, with what all three APIs need to respond to it.
struct Turn<'a> {
    account: &'a str,
    model: &'a str,
    body: &'a Value,
    is_streamed: bool,
    /// Unique among the responses of all accounts.
    id: String,
    /// The name and the arguments of the tool to call.
    call: Option<(&'static str, Value)>,
}

/// The number of valid pieces of reasoning and the response, or the body of a rejection.
type Outcome = Result<(usize, String), Value>;

impl BindingProvider {
    pub async fn start(account: &'static str) -> Self {
        let state = State { is_down: Box::new(|_| false), received: Vec::new(), responses: 0 };
        let state = Arc::new(Mutex::new(state));
        let shared = Arc::clone(&state);
        let server = StubServer::start(move |request| shared.lock().respond(account, request)).await;
        Self { server, state }
    }

    pub fn address(&self) -> String {
        self.server.address.to_string()
    }

    /// Fails the requests for whose number of tool results `is_down` holds.
    pub fn fail_when(&self, is_down: impl Fn(usize) -> bool + Send + 'static) {
        self.state.lock().is_down = Box::new(is_down);
    }

    /// The requests since the last call.
    pub fn take_received(&self) -> Vec<Received> {
        std::mem::take(&mut self.state.lock().received)
    }
}

impl State {
    fn respond(&mut self, account: &str, request: &StubRequest) -> (u16, String) {
        let Ok(body) = serde_json::from_str::<Value>(&request.body) else { return (404, "{}".to_owned()) };
        let path = &request.method_and_path;
        let signs =
            [r#""function_call_output""#, r#""tool_result""#, r#""functionResponse""#, r#""role":"tool""#];
        let turns = ["input", "messages", "contents"].iter().flat_map(|field| list(&body[field]));
        let turns: Vec<Value> = turns.map(without_markers).collect();
        let history = json!(turns).to_string();
        let results = signs.iter().map(|sign| history.matches(sign).count()).sum();
        if (self.is_down)(results) {
            return (
                503,
                json!({"error": {"type": "api_error", "message": "The service is down."}}).to_string(),
            );
        }

        self.responses += 1;
        let model_in_path = path.split(['/', ':']).find(|part| part.starts_with("gemini"));
        let turn = Turn {
            account,
            model: body["model"].as_str().or(model_in_path).unwrap_or_default(),
            body: &body,
            is_streamed: body["stream"] == true || path.contains(":stream"),
            id: format!("{account}{}", self.responses),
            call: tool_call(&body).filter(|_| results < history.matches(STEP).count()),
        };
        let outcome = if path.contains("/messages") {
            anthropic::respond(&turn)
        } else if model_in_path.is_some() {
            google::respond(&turn)
        } else if path.contains("/chat/") {
            Ok((0, crate::stub::chat()))
        } else {
            openai::respond(&turn, path.ends_with("/compact"))
        };
        let reasoning = outcome.as_ref().ok().map(|(reasoning, _)| *reasoning);
        self.received.push(Received { turns, reasoning, results });
        outcome.map_or_else(|error| (400, error.to_string()), |(_, response)| (200, response))
    }
}

impl Turn<'_> {
    /// An opaque value in base64's alphabet that only this account and model write for `content`.
    fn sign(&self, content: &Value) -> String {
        let mut hasher = DefaultHasher::new();
        (self.account, self.model, content.to_string()).hash(&mut hasher);
        format!("{:016x}", hasher.finish())
    }
}

/// A call of the tests' own tool, or of the shell of Claude Code or Codex.
fn tool_call(body: &Value) -> Option<(&'static str, Value)> {
    let tools = body["tools"].to_string();
    let calls = [
        ("read", json!({})),
        ("Bash", json!({"command": "echo ran"})),
        ("exec_command", json!({"cmd": "echo ran"})),
    ];
    calls.into_iter().find(|(name, _)| tools.contains(&format!(r#""name":"{name}""#)))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Cache markers are no part of a prefix. A plain text and a list with one text block are the same content.
fn without_markers(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(without_markers).collect(),
        Value::Object(members) => {
            let member = |(name, value): (&String, &Value)| match value.as_str() {
                Some(text) if name == "content" => (name.clone(), json!([{"type": "text", "text": text}])),
                _ => (name.clone(), without_markers(value)),
            };
            Value::Object(members.iter().filter(|(name, _)| *name != "cache_control").map(member).collect())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

/// A stream of events that are named after their type.
fn named_events(events: &[Value]) -> String {
    let event = |event: &Value| format!("event: {}\ndata: {event}\n\n", event["type"].as_str().unwrap());
    events.iter().map(event).collect::<Vec<_>>().concat()
}
