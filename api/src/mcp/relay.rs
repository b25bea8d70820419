//! Relays MCP streams: server-sent events that each contain a message, an ID for resumption, or both.
//!
//! The node creates a [`Relay`] for each stream from a server. It rewrites names and IDs for the client, and records
//! how the request went. A *stateless* client uses MCP 2026-07-28, which has no sessions. A *task* is a long-running
//! request whose result the client fetches later by its ID.

use std::io::Write as _;

use memchr::memmem;

use super::error::is_rejection;
use super::event_cursor::EventCursor;
use super::message::{Kind, Message};
use super::naming::Naming;
use super::tasks::rewrite_task_ids;
use crate::error::Malformed;
use crate::framing::sse::{self, Splitter};
use serde_json::value::RawValue;

/// The method with which a stateless client subscribes to server notifications.
pub const LISTEN: &str = "subscriptions/listen";
/// The first notification of a subscription.
pub const ACKNOWLEDGED: &str = "notifications/subscriptions/acknowledged";

/// The `_meta` key that identifies the subscription to which a notification belongs.
pub const SUBSCRIPTION_META: &str = "io.modelcontextprotocol/subscriptionId";

/// One server-sent event, with the fields that MCP uses. Unlike `sse::Block`, it is parsed and owns its data.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Block {
    /// The event ID from which the stream can be resumed.
    pub id: Option<String>,
    /// The reconnection delay in milliseconds.
    pub retry: Option<u64>,
    /// The message. Empty if the event has none.
    pub data: Vec<u8>,
}

impl Block {
    /// Appends the encoded event to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        let Self { id, retry, data } = self;
        if let Some(id) = id {
            writeln!(out, "id: {id}").expect("writing to memory cannot fail");
        }
        if let Some(retry) = retry {
            writeln!(out, "retry: {retry}").expect("writing to memory cannot fail");
        }
        if !data.is_empty() {
            out.extend_from_slice(b"event: message\n");
        }
        for line in data.split(|byte| *byte == b'\n') {
            out.extend_from_slice(b"data: ");
            out.extend_from_slice(line);
            out.push(b'\n');
        }
        out.push(b'\n');
    }
}

/// Splits a stream into events.
#[derive(Debug)]
pub struct Reader(Splitter);

impl Default for Reader {
    fn default() -> Self {
        Self(Splitter::new())
    }
}

impl Reader {
    /// Processes a chunk and returns its complete events, without comments and empty events.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<Vec<Block>, Malformed> {
        let mut blocks = Vec::new();
        let mut at = 0;
        while let Some(block) = self.0.next_block(chunk, &mut at)? {
            let data = block.event().data.into_owned();
            let mut id = None;
            let mut retry = None;
            for line in block.raw.split(|byte| matches!(byte, b'\n' | b'\r')) {
                let (name, value) = sse::field(line);
                let value = || std::str::from_utf8(value).ok();
                match name {
                    b"id" => id = value().map(str::to_owned),
                    b"retry" => retry = value().and_then(|value| value.parse().ok()),
                    _ => {}
                }
            }
            if id.is_some() || retry.is_some() || !data.is_empty() {
                blocks.push(Block { id, retry, data });
            }
        }
        Ok(blocks)
    }
}

/// How far a server has got with a request, according to its messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The server has sent no message.
    #[default]
    Pending,
    /// The server has sent a message other than the response.
    Running,
    /// The server ran the request, successfully or not.
    Completed,
    /// The server rejected the request without running it.
    Rejected,
    /// The client must repeat the request with more input and this `requestState`.
    InputRequired(Option<String>),
}

/// Converts a server's task ID to the client's.
pub type TaskIdMapper = Box<dyn Fn(&str) -> String + Send + Sync>;

/// Rewrites one MCP server's stream for a client. The caller may set `subscription`, `is_private` and `has_unique_ids`
/// at the start. The other public fields report what the stream has carried so far.
pub struct Relay {
    reader: Reader,
    naming: Naming,
    /// The method of the request that the stream responds to. Empty if there is none, or if it is unknown.
    method: String,
    /// Converts a task ID before `naming` adds the server's name to it. The node uses this to sign the ID.
    task_ids: TaskIdMapper,
    /// The ID of a stateless client's subscription, which is added to every notification.
    pub subscription: Option<Box<RawValue>>,
    /// Results may differ between clients, so they must not be marked `public`.
    pub is_private: bool,
    /// The IDs of the requests that the server sends to the client are already unique among the route's servers, so
    /// they are not rewritten.
    pub has_unique_ids: bool,
    /// The server has sent a `list_changed` notification.
    pub list_changed: bool,
    /// The number of progress notifications received.
    pub progress: u64,
    /// The state of the request.
    pub outcome: Outcome,
    /// A description of the error, if the response is one. It never quotes a tool's result, which may hold user data.
    pub error: Option<String>,
}

/// Whether a message has a result with `isError` set.
fn is_tool_error(message: &Message) -> bool {
    let Some(result) = message.result_fields() else { return false };
    result.get("isError").is_some_and(|flag| flag.get() == "true")
}

impl Relay {
    /// Creates a relay for one stream.
    pub fn new(naming: Naming, method: &str, task_ids: TaskIdMapper) -> Self {
        Self {
            reader: Reader::default(),
            naming,
            method: method.to_owned(),
            task_ids,
            subscription: None,
            is_private: false,
            has_unique_ids: false,
            list_changed: false,
            progress: 0,
            outcome: Outcome::Pending,
            error: None,
        }
    }

    /// Processes a chunk and appends the output for the client to `out`.
    pub fn feed(
        &mut self,
        chunk: &[u8],
        cursor: &mut EventCursor,
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        for block in self.reader.feed(chunk)? {
            self.block(block, cursor, out);
        }
        Ok(())
    }

    /// Processes an event and appends the output for the client to `out`.
    pub fn block(&mut self, Block { id, retry, data }: Block, cursor: &mut EventCursor, out: &mut Vec<u8>) {
        // The client's event ID encodes the last event ID of every server, so that all streams can be resumed.
        let id = id.map(|id| {
            cursor.last_ids.insert(self.naming.index, id.clone());
            if self.naming.is_passthrough { id } else { cursor.encode() }
        });
        // An event without a message is still forwarded, for its ID or reconnection delay.
        let data = if data.is_empty() { Some(data) } else { self.message(data) };
        if let Some(data) = data {
            Block { id, retry, data }.write(out);
        }
    }

    /// Rewrites one message for the client, or returns `None` to drop it. An unparsable message is forwarded unchanged.
    pub fn message(&mut self, data: Vec<u8>) -> Option<Vec<u8>> {
        let Ok(mut message) = Message::read(&data) else { return Some(data) };
        self.observe(&message);
        let is_response = *message.kind() == Kind::Response;
        if self.subscription.is_some() && (is_response || message.method() == ACKNOWLEDGED) {
            // The subscription spans several servers. The gateway has already acknowledged it, and it outlives this
            // stream.
            return None;
        }

        let contains = |member: &str| memmem::find(&data, member.as_bytes()).is_some();
        // The pattern has no closing quote, so it also finds longer names such as `taskIds`.
        let has_tasks = contains("\"taskId");
        // A result that may differ between clients has its `cacheScope` changed to `private`.
        let hides_scope = self.is_private && contains("\"cacheScope\"");
        // If nothing has to be rewritten, the original bytes are forwarded.
        if self.naming.is_passthrough && self.subscription.is_none() && !has_tasks && !hides_scope {
            return Some(data);
        }

        // These two kinds of message carry the ID of a request from the server to the client. `rewrite_for_client`
        // changes only their IDs and progress tokens, so it is skipped if those are already unique.
        let names_request =
            matches!(message.kind(), Kind::Request { .. }) || message.method() == "notifications/cancelled";
        let keeps_request_id = names_request && self.has_unique_ids;
        if !keeps_request_id {
            self.naming.rewrite_for_client(&mut message, &self.method);
        }
        if has_tasks {
            rewrite_task_ids(&mut message, &|id| self.naming.client_task_id(&(self.task_ids)(id)));
        }
        if hides_scope {
            message.edit_result(|result| result.edit_text("cacheScope", |_| "private".to_owned()));
        }
        if let Some(id) = &self.subscription {
            message.edit_meta(|meta| meta.set(SUBSCRIPTION_META, id));
        }
        Some(message.to_json())
    }

    /// Records what a message says about the request and the server.
    fn observe(&mut self, message: &Message) {
        self.list_changed |= message.method().ends_with("/list_changed");
        self.progress += u64::from(message.method() == "notifications/progress");
        if let Some(error) = message.error() {
            let code = message.error_code().unwrap_or_default();
            self.error = Some(format!("{} ({code})", error.text("message").unwrap_or_default()));
        } else if is_tool_error(message) {
            self.error = Some("the tool's result has `isError`".to_owned());
        }

        if *message.kind() != Kind::Response {
            if self.outcome == Outcome::Pending {
                self.outcome = Outcome::Running;
            }
        } else if let Some(result) = message.input_required() {
            self.outcome = Outcome::InputRequired(result.text("requestState"));
        } else if is_rejection(message) {
            self.outcome = Outcome::Rejected;
        } else {
            self.outcome = Outcome::Completed;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relay_rewrites_ids_at_any_chunk_size() {
        let stream = concat!(
            ": hello\n\n",
            "id: p1\nretry: 100\ndata: \n\n",
            "id: 2\r\nevent: message\r\ndata: {\"jsonrpc\":\"2.0\",\"id\":3,\"method\":\"ping\"}\r\n\r\n",
            "data: {\"jsonrpc\":\"2.0\",\"id\":\"a\",\ndata: \"result\":{}}\n\n",
        );
        let want = concat!(
            "id: a2.p1\nretry: 100\ndata: \n\n",
            "id: a2.2\nevent: message\ndata: {\"jsonrpc\":\"2.0\",\"id\":\"2:3\",\"method\":\"ping\"}\n\n",
            "event: message\ndata: {\"jsonrpc\":\"2.0\",\"id\":\"a\",\"result\":{}}\n\n",
        );
        let naming = Naming { server: "x".to_owned(), index: 2, is_prefixed: true, is_passthrough: false };
        for size in [1, 2, 7, stream.len()] {
            let mut relay = Relay::new(naming.clone(), "tools/call", Box::new(str::to_owned));
            let mut out = Vec::new();
            let mut cursor = EventCursor { is_response: true, ..EventCursor::default() };
            for chunk in stream.as_bytes().chunks(size) {
                relay.feed(chunk, &mut cursor, &mut out).unwrap();
            }
            assert_eq!(String::from_utf8(out).unwrap(), want, "in pieces of {size}");
        }
    }

    #[test]
    fn the_outcome_tells_whether_the_request_ran() {
        #[rustfmt::skip]
        let rows = [
            (r#""method":"notifications/progress""#,                                  Outcome::Running),
            (r#""id":1,"result":{"isError":true}"#,                                   Outcome::Completed),
            (r#""id":1,"error":{"code":-32603}"#,                                     Outcome::Completed),
            (r#""id":1,"error":{"code":-32602}"#,                                     Outcome::Rejected),
            (r#""id":1,"result":{"isError":true,"content":[{"text":"Unknown tool: a"}]}"#, Outcome::Rejected),
            (r#""id":1,"result":{"isError":true,"content":[{"text":"MCP error -32602: Tool a not found"}]}"#, Outcome::Rejected),
            (r#""id":1,"result":{"content":[{"text":"Unknown tool: a"}]}"#,           Outcome::Completed),
            (r#""id":1,"error":{"code":-32020}"#,                                     Outcome::Rejected),
            (r#""id":1,"result":{"resultType":"input_required","requestState":"s"}"#, Outcome::InputRequired(Some("s".to_owned()))),
        ];
        for (members, want) in rows {
            let naming =
                Naming { server: "x".to_owned(), index: 0, is_prefixed: false, is_passthrough: true };
            let mut relay = Relay::new(naming, "tools/call", Box::new(str::to_owned));
            let message = format!(r#"{{"jsonrpc":"2.0", {members}}}"#).into_bytes();
            assert_eq!(relay.message(message.clone()), Some(message), "it passes unchanged");
            assert_eq!(relay.outcome, want, "{members}");
        }
    }
}
