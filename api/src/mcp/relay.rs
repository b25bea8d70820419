//! Relays MCP streams: server-sent events that each contain a message, an ID for resumption, or both.

use std::io::Write as _;

use super::event_cursor::EventCursor;
use super::merge::add_stateless_fields;
use super::message::{Kind, Message};
use super::naming::Naming;
use crate::error::Malformed;
use crate::framing::sse::{self, Splitter};
use serde_json::value::RawValue;

/// The method with which a stateless client subscribes to server notifications.
pub const LISTEN: &str = "subscriptions/listen";
/// The first notification of a subscription.
pub const ACKNOWLEDGED: &str = "notifications/subscriptions/acknowledged";

/// One event.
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
        let (mut blocks, mut at) = (Vec::new(), 0);
        while let Some((lines, is_first)) = self.0.next_block(chunk, &mut at)? {
            let data = sse::block(lines, is_first).data.into_owned();
            let (mut id, mut retry) = (None, None);
            for line in lines.split(|byte| matches!(byte, b'\n' | b'\r')) {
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

/// Rewrites one MCP server's stream for a client.
#[derive(Debug)]
pub struct Relay {
    reader: Reader,
    naming: Naming,
    /// The method and ID of the request that the stream responds to, or `None` for a server-initiated stream.
    request: Option<(String, Box<RawValue>)>,
    /// Whether the client is stateless while the server uses sessions, so that results must be converted.
    becomes_stateless: bool,
    /// The client wants the server's log notifications.
    wants_logs: bool,
    /// The ID of a stateless client's subscription.
    subscription: Option<Box<RawValue>>,
    /// The server has sent a `list_changed` notification.
    pub list_changed: bool,
    /// The number of progress notifications received.
    pub progress: u64,
}

impl Relay {
    /// Creates a relay for one stream.
    pub fn new(naming: Naming, request: Option<(String, Box<RawValue>)>) -> Self {
        Self {
            reader: Reader::default(),
            naming,
            request,
            becomes_stateless: false,
            wants_logs: false,
            subscription: None,
            progress: 0,
            list_changed: false,
        }
    }

    /// Configures conversion from a server with sessions to a stateless client.
    #[must_use]
    pub fn with_stateless_client(self, becomes_stateless: bool, wants_logs: bool) -> Self {
        Self { becomes_stateless, wants_logs, ..self }
    }

    /// Sets the subscription ID, which is the ID of a stateless client's listen request to a server with sessions.
    #[must_use]
    pub fn with_subscription(self, id: Box<RawValue>) -> Self {
        Self { subscription: Some(id), ..self }
    }

    /// Whether all messages are forwarded unchanged.
    pub fn is_passthrough(&self) -> bool {
        self.naming.is_passthrough && !self.becomes_stateless && self.subscription.is_none()
    }

    /// Processes a chunk and appends the output for the client to `out`.
    pub fn feed(
        &mut self,
        chunk: &[u8],
        cursor: &mut EventCursor,
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        for Block { id, retry, data } in self.reader.feed(chunk)? {
            let id = id.map(|id| {
                if self.naming.is_passthrough {
                    return id;
                }
                cursor.last_ids.insert(self.naming.index, id);
                cursor.encode()
            });
            let data = if data.is_empty() { Some(data) } else { self.message(data) };
            if let Some(data) = data {
                Block { id, retry, data }.write(out);
            }
        }
        Ok(())
    }

    /// Rewrites one message for the client, or returns `None` to drop it. An unparsable message is forwarded unchanged.
    pub fn message(&mut self, data: Vec<u8>) -> Option<Vec<u8>> {
        let Ok(mut message) = Message::read(&data) else { return Some(data) };
        let request_method = self.request.as_ref().map_or("", |(method, _)| method);
        self.list_changed |= message.method().ends_with("/list_changed");
        self.progress += u64::from(message.method() == "notifications/progress");
        if self.is_passthrough() {
            return Some(data);
        }
        if request_method == LISTEN && (*message.kind() == Kind::Response || message.method() == ACKNOWLEDGED)
        {
            // The subscription spans several servers. The gateway has already acknowledged it, and it outlives this
            // stream.
            return None;
        }
        if self.becomes_stateless && !self.wants_logs && message.method() == "notifications/message" {
            return None;
        }
        self.naming.rewrite_for_client(&mut message, request_method);
        if let Some(id) = &self.subscription {
            let mut params = message.params();
            let mut meta = params.object("_meta").unwrap_or_default();
            meta.set("io.modelcontextprotocol/subscriptionId", id);
            params.set("_meta", &meta);
            message.set_params(&params);
        }
        if self.becomes_stateless {
            message.edit_result(|result| add_stateless_fields(request_method, result));
        }
        Some(message.to_json())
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
            let id = RawValue::from_string("\"a\"".to_owned()).unwrap();
            let mut relay = Relay::new(naming.clone(), Some(("tools/call".to_owned(), id)));
            let (mut out, mut cursor) =
                (Vec::new(), EventCursor { is_response: true, ..EventCursor::default() });
            for chunk in stream.as_bytes().chunks(size) {
                relay.feed(chunk, &mut cursor, &mut out).unwrap();
            }
            assert_eq!(String::from_utf8(out).unwrap(), want, "in pieces of {size}");
        }
    }
}
