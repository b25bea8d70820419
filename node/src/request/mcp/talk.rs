//! Bridges a server's requests for client input (such as elicitation) when only one of client and server is stateless.
//!
//! ```text
//! session-based client            gateway            stateless server
//!       ◀── JSON-RPC request ────────┼◀── `input_required` ────
//!       ─── JSON-RPC response ──────▶┼─── the call + input ───▶
//!
//! stateless client                gateway            session-based server
//!       ◀── `input_required` ────────┼◀── JSON-RPC request ────   the gateway cancels the call
//!       ─── the call + input ───────▶┼─── the call again ─────▶   the gateway replays the inputs on request
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::request::forward::send::{self, PermitBody};
use http::Response;
use http_body_util::BodyExt;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tollgate_api::mcp::{Block, Fault, Fields, Kind, Message, REFUSED, Reader, Relay};
use tollgate_upstream::Endpoint;

use super::call::{self, Letter, is_stream};
use super::questions::Questions;
use super::response::id_of;

/// How long to wait for the client's input, which may come from a person.
const THINKING: Duration = Duration::from_mins(10);
/// The max number of input rounds in one call.
const MOST_ROUNDS: usize = 32;

/// A call in which the server may request input from the client. It runs as its own task.
pub(super) struct Talk {
    /// The call as it is sent to the server.
    pub(super) letter: Letter,
    pub(super) endpoint: Endpoint,
    pub(super) message: Message,
    /// Rewrites messages for the client.
    pub(super) relay: Relay,
    pub(super) to: mpsc::Sender<Vec<u8>>,
}

/// The inputs that a stateless client has provided so far, restored from `requestState`.
pub(super) struct Given {
    pub(super) answers: Vec<Box<RawValue>>,
    pub(super) seal: Seal,
}

/// Encodes the inputs as the `requestState` of the next `input_required` result.
type Seal = Box<dyn Fn(&[Box<RawValue>]) -> String + Send + Sync>;

/// Reads JSON-RPC messages from a JSON or SSE response body.
struct Heard {
    body: PermitBody,
    reader: Option<Reader>,
    messages: VecDeque<Message>,
}

impl Heard {
    fn new(response: Response<PermitBody>) -> Self {
        let (head, body) = response.into_parts();
        let reader = is_stream(&head.headers).then(Reader::default);
        Self { body, reader, messages: VecDeque::new() }
    }

    async fn next(&mut self) -> Option<Message> {
        loop {
            if let Some(message) = self.messages.pop_front() {
                return Some(message);
            }
            if let Some(reader) = &mut self.reader {
                let chunk = self.body.frame().await?.ok()?.into_data().unwrap_or_default();
                let blocks = reader.feed(&chunk).ok()?;
                self.messages.extend(blocks.iter().filter_map(|block| Message::read(&block.data).ok()));
            } else {
                let whole = call::whole(&mut self.body).await.ok()?;
                let message = Message::read(&whole).ok()?;
                self.messages.push_back(message);
                self.reader = Some(Reader::default()); // The next read finds the end of the body.
            }
        }
    }
}

impl Talk {
    /// Runs the call for a session-based client. The client's responses arrive as separate HTTP requests.
    pub(super) async fn with_session(mut self, first: Response<PermitBody>, questions: Questions) {
        let mut response = first;
        for _ in 0..MOST_ROUNDS {
            let Some(answer) = self.hear_out(response).await else { return };
            let needs = answer
                .outcome()
                .filter(|result| result.text("resultType").as_deref() == Some("input_required"));
            let Some(needs) = needs else { return self.pass_on(answer).await };
            let wanted = needs.object("inputRequests").unwrap_or_default();
            let Some(given) = self.ask_client(&wanted, &questions).await else {
                return self.give_up("the client did not provide the requested input").await;
            };
            let mut params = self.message.params();
            params.set("inputResponses", &given);
            match needs.get("requestState") {
                Some(state) => params.set("requestState", state),
                None => params.remove("requestState"),
            }
            self.message.set_params(&params);
            self.letter.body = self.message.to_json().into();
            match self.send(&self.letter).await {
                Some(next) => response = next,
                None => return self.give_up("the MCP server is unreachable").await,
            }
        }
        self.give_up("the MCP server requested input too many times").await;
    }

    /// Relays messages to the client until the server's response arrives, and returns that response.
    async fn hear_out(&mut self, response: Response<PermitBody>) -> Option<Message> {
        let mut heard = Heard::new(response);
        while let Some(message) = heard.next().await {
            if *message.kind() == Kind::Answer {
                return Some(message);
            }
            self.pass_on(message).await;
        }
        self.give_up("the MCP server's response is incomplete").await;
        None
    }

    async fn ask_client(
        &mut self,
        wanted: &Fields,
        questions: &Questions,
    ) -> Option<BTreeMap<String, Box<RawValue>>> {
        let wanted: Vec<(String, Fields)> = wanted.objects().collect();
        let mut waiting = questions.wait(wanted.len());
        for (number, (_, request)) in wanted.iter().enumerate() {
            let mut question = request.clone();
            question.set("jsonrpc", "2.0");
            question.set("id", &waiting.id(number));
            self.tell(serde_json::to_vec(&question).ok()?).await;
        }
        let mut given = BTreeMap::new();
        while given.len() < wanted.len() {
            let answered = tokio::select! {
                answered = tokio::time::timeout(THINKING, waiting.next()) => answered.ok()??,
                () = self.to.closed() => return None,
            };
            let (number, answer) = answered;
            let result = answer.outcome()?;
            let (name, _) = wanted.get(number)?;
            given.insert(name.clone(), serde_json::value::to_raw_value(&result).ok()?);
        }
        Some(given)
    }

    /// Runs the call for a stateless client. Requests that the client has already responded to are served from
    /// `inputs`.
    pub(super) async fn without_session(mut self, first: Response<PermitBody>, given: Given) {
        let mut heard = Heard::new(first);
        let mut asked = 0;
        while let Some(message) = heard.next().await {
            match message.kind() {
                Kind::Answer => return self.pass_on(message).await,
                Kind::Notification { .. } => self.pass_on(message).await,
                Kind::Request { method } => {
                    let id = id_of(&message);
                    let answer = if method == "ping" {
                        Message::result(&id, &json!({}))
                    } else if let Some(answer) = given.answers.get(asked) {
                        asked += 1;
                        Message::result(&id, answer)
                    } else {
                        return self.need(&message, &given).await;
                    };
                    let letter = Letter { body: answer.into(), ..self.letter.clone() };
                    let _errors_surface_in_the_call = self.send(&letter).await;
                }
            }
        }
        self.give_up("the MCP server's response is incomplete").await;
    }

    /// Returns `input_required` to the client and cancels the call. The client then repeats the call with the input.
    async fn need(&mut self, question: &Message, Given { answers, seal }: &Given) {
        let mut request = Fields::default();
        request.set("method", question.method());
        request.set("params", &question.params());
        let mut requests = Fields::default();
        requests.set(&answers.len().to_string(), &request);
        let result =
            json!({"resultType": "input_required", "inputRequests": requests, "requestState": seal(answers)});
        let id = id_of(&self.message);
        self.tell(Message::result(&id, &result)).await;
        let cancelled =
            json!({"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": id}});
        let letter = Letter { body: cancelled.to_string().into(), ..self.letter.clone() };
        let _best_effort = self.send(&letter).await;
    }

    async fn send(&self, letter: &Letter) -> Option<Response<PermitBody>> {
        let request = letter.request(&self.endpoint).ok()?;
        let asked = send::start(&self.endpoint, request);
        tokio::time::timeout(call::FOR_ONE, asked).await.ok()?.ok()
    }

    async fn pass_on(&mut self, message: Message) {
        if let Some(message) = self.relay.message(message.to_json()) {
            self.tell(message).await;
        }
    }

    async fn give_up(&mut self, why: &str) {
        let fault = Fault::new(http::StatusCode::OK, REFUSED, why);
        self.tell(fault.to_json(self.message.id())).await;
    }

    async fn tell(&self, data: Vec<u8>) {
        let mut event = Vec::new();
        Block { data, ..Block::default() }.write(&mut event);
        let _the_client_may_be_gone = self.to.send(event).await;
    }
}
