//! Bridges a server's requests for client input (such as elicitation) when only one of client and server is stateless.
//!
//! ```text
//! session-based client            gateway            stateless server
//!       ◀── JSON-RPC request ────────┼◀── `input_required` ────
//!       ─── JSON-RPC response ──────▶┼─── the call + input ───▶
//!
//! stateless client                gateway            session-based server
//!       ◀── `input_required` ────────┼◀── JSON-RPC request ────   the gateway cancels the call
//!       ─── the call + input ───────▶┼─── the call again ─────▶   the gateway replays the saved inputs
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use http::Response;
use http_body_util::BodyExt;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tollgate_api::mcp::{Fields, JsonRpcError, Kind, Message, REFUSED, Reader, Relay};
use tollgate_upstream::Endpoint;

use super::pending_calls::PendingCalls;
use super::response::{id_of, sse_event};
use super::server_request::{self, ServerRequest, is_event_stream};
use crate::request::forward::send::{self, PermitBody};

/// How long to wait for the client's input, which may come from a person.
const INPUT_TIMEOUT: Duration = Duration::from_mins(10);
/// The max number of input rounds in one call.
const MAX_ROUNDS: usize = 32;

/// A call in which the server may request input from the client. It runs as its own task.
pub(super) struct InteractiveCall {
    /// The call as it is sent to the server.
    pub(super) outgoing: ServerRequest,
    pub(super) endpoint: Endpoint,
    pub(super) message: Message,
    /// Rewrites messages for the client.
    pub(super) relay: Relay,
    pub(super) sender: mpsc::Sender<Vec<u8>>,
}

/// The inputs that a stateless client has provided so far, restored from `requestState`.
pub(super) struct PreviousInputs {
    pub(super) responses: Vec<Box<RawValue>>,
    pub(super) encode_state: EncodeState,
}

/// Encodes the inputs as the `requestState` of the next `input_required` result.
type EncodeState = Box<dyn Fn(&[Box<RawValue>]) -> String + Send + Sync>;

/// Reads JSON-RPC messages from a JSON or SSE response body.
struct MessageReader {
    body: PermitBody,
    reader: Option<Reader>,
    messages: VecDeque<Message>,
}

impl MessageReader {
    fn new(response: Response<PermitBody>) -> Self {
        let (head, body) = response.into_parts();
        let reader = is_event_stream(&head.headers).then(Reader::default);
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
                let bytes = server_request::read_body(&mut self.body).await.ok()?;
                let message = Message::read(&bytes).ok()?;
                self.messages.push_back(message);
                self.reader = Some(Reader::default()); // The next read finds the end of the body.
            }
        }
    }
}

impl InteractiveCall {
    /// Runs the call for a session-based client. The client's responses arrive as separate HTTP requests.
    pub(super) async fn run_with_session(mut self, mut response: Response<PermitBody>, calls: PendingCalls) {
        for _ in 0..MAX_ROUNDS {
            let Some(message) = self.relay_until_response(response).await else { return };
            let input_required = message
                .result_fields()
                .filter(|result| result.text("resultType").as_deref() == Some("input_required"));
            let Some(input_required) = input_required else { return self.relay_message(message).await };
            let requests = input_required.object("inputRequests").unwrap_or_default();
            let Some(inputs) = self.request_input(&requests, &calls).await else {
                return self.fail("the client did not provide the requested input").await;
            };
            let mut params = self.message.params();
            params.set("inputResponses", &inputs);
            match input_required.get("requestState") {
                Some(state) => params.set("requestState", state),
                None => params.remove("requestState"),
            }
            self.message.set_params(&params);
            self.outgoing.body = self.message.to_json().into();
            match self.send(&self.outgoing).await {
                Some(next) => response = next,
                None => return self.fail("the MCP server is unreachable").await,
            }
        }
        self.fail("the MCP server requested input too many times").await;
    }

    /// Relays messages to the client until the server's response arrives, and returns that response.
    async fn relay_until_response(&mut self, response: Response<PermitBody>) -> Option<Message> {
        let mut reader = MessageReader::new(response);
        while let Some(message) = reader.next().await {
            if *message.kind() == Kind::Response {
                return Some(message);
            }
            self.relay_message(message).await;
        }
        self.fail("the MCP server's response is incomplete").await;
        None
    }

    async fn request_input(
        &mut self,
        requests: &Fields,
        calls: &PendingCalls,
    ) -> Option<BTreeMap<String, Box<RawValue>>> {
        let requests: Vec<(String, Fields)> = requests.objects().collect();
        let mut waiting = calls.register(requests.len());
        for (index, (_, request)) in requests.iter().enumerate() {
            let mut message = request.clone();
            message.set("jsonrpc", "2.0");
            message.set("id", &waiting.id(index));
            self.send_event(serde_json::to_vec(&message).ok()?).await;
        }
        let mut inputs = BTreeMap::new();
        while inputs.len() < requests.len() {
            let (index, response) = tokio::select! {
                received = tokio::time::timeout(INPUT_TIMEOUT, waiting.next()) => received.ok()??,
                () = self.sender.closed() => return None,
            };
            let result = response.result_fields()?;
            let (name, _) = requests.get(index)?;
            inputs.insert(name.clone(), serde_json::value::to_raw_value(&result).ok()?);
        }
        Some(inputs)
    }

    /// Runs the call for a stateless client. If the server repeats a request that the client has already responded to,
    /// the response is taken from `inputs`.
    pub(super) async fn run_stateless(mut self, first: Response<PermitBody>, inputs: PreviousInputs) {
        let mut reader = MessageReader::new(first);
        let mut next_input = 0;
        while let Some(message) = reader.next().await {
            match message.kind() {
                Kind::Response => return self.relay_message(message).await,
                Kind::Notification { .. } => self.relay_message(message).await,
                Kind::Request { method } => {
                    let id = id_of(&message);
                    let response = if method == "ping" {
                        Message::result(&id, &json!({}))
                    } else if let Some(response) = inputs.responses.get(next_input) {
                        next_input += 1;
                        Message::result(&id, response)
                    } else {
                        return self.return_input_required(&message, &inputs).await;
                    };
                    let outgoing = ServerRequest { body: response.into(), ..self.outgoing.clone() };
                    let _ = self.send(&outgoing).await; // A failure surfaces in the call itself.
                }
            }
        }
        self.fail("the MCP server's response is incomplete").await;
    }

    /// Returns `input_required` to the client and cancels the call. The client then repeats the call with the input.
    async fn return_input_required(
        &mut self,
        input_request: &Message,
        PreviousInputs { responses, encode_state }: &PreviousInputs,
    ) {
        let mut request = Fields::default();
        request.set("method", input_request.method());
        request.set("params", &input_request.params());
        let mut requests = Fields::default();
        requests.set(&responses.len().to_string(), &request);
        let result = json!({"resultType": "input_required", "inputRequests": requests, "requestState": encode_state(responses)});
        let id = id_of(&self.message);
        self.send_event(Message::result(&id, &result)).await;
        let cancelled =
            json!({"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": id}});
        let outgoing = ServerRequest { body: cancelled.to_string().into(), ..self.outgoing.clone() };
        let _best_effort = self.send(&outgoing).await;
    }

    async fn send(&self, outgoing: &ServerRequest) -> Option<Response<PermitBody>> {
        let request = outgoing.to_http(&self.endpoint).ok()?;
        let response = send::start(&self.endpoint, request);
        tokio::time::timeout(server_request::CALL_TIMEOUT, response).await.ok()?.ok()
    }

    async fn relay_message(&mut self, message: Message) {
        if let Some(message) = self.relay.message(message.to_json()) {
            self.send_event(message).await;
        }
    }

    async fn fail(&mut self, reason: &str) {
        let error = JsonRpcError::new(http::StatusCode::OK, REFUSED, reason);
        self.send_event(error.to_json(self.message.id())).await;
    }

    async fn send_event(&self, data: Vec<u8>) {
        let _ = self.sender.send(sse_event(data)).await; // The client may be gone.
    }
}
