//! Keep-alives and errors that the gateway inserts into a client's stream, before or between events.

use bytes::Bytes;
use serde_json::json;

use super::reply::ResponseContext;
use crate::endpoint::Endpoint;
use crate::error::ApiError;
use crate::peek::Peek;
use crate::wire::Wire;

/// The format of the stream that a client reads.
#[derive(Clone, Copy, Debug)]
pub struct ClientStream {
    pub(super) wire: Wire,
    /// Whether the stream is one JSON array instead of server-sent events.
    pub(super) as_list: bool,
}

impl ClientStream {
    /// The format that a streamed request asks for.
    pub fn new(endpoint: Endpoint, peek: &Peek) -> Self {
        Self { wire: Wire::of(endpoint), as_list: peek.as_list }
    }

    /// The response's `Content-Type`.
    pub const fn content_type(self) -> &'static str {
        if self.as_list { "application/json" } else { "text/event-stream" }
    }

    /// Bytes that keep the connection active and that the dialect's SDKs skip.
    pub fn keep_alive(self) -> Bytes {
        Bytes::from_static(if self.wire == Wire::Messages {
            b"event: ping\ndata: {\"type\": \"ping\"}\n\n"
        } else if self.allows_comments() {
            // No blank line: some versions of OpenAI's SDKs would parse it as an empty event
            // (openai/openai-python#2722).
            b": keep-alive\n"
        } else {
            b"\n\n"
        })
    }

    /// Whether the stream may contain SSE comments. A Gemini stream may not, because Google's SDK parses every line
    /// that is neither empty nor `data:` as JSON (`_iter_response_stream` in `google-genai`).
    pub fn allows_comments(self) -> bool {
        self.wire != Wire::GenerateContent
    }

    /// A complete stream that contains only this error.
    pub fn error(self, error: &ApiError, request_id: &str) -> Vec<Bytes> {
        let peek = Peek { as_list: self.as_list, stream: true, ..Peek::default() };
        let mut events = Vec::new();
        let mut processor = ResponseContext::new(self.wire, self.wire, false).with_framing(&peek).begin(true);
        if self.wire == Wire::Responses {
            // Without this event, `responses.stream()` in OpenAI's SDK raises an error of its own instead.
            let response = json!({"id": format!("resp_{request_id}"), "object": "response", "status": "in_progress", "output": []});
            let created = json!({"type": "response.created", "sequence_number": 0, "response": response});
            let event = format!("event: response.created\ndata: {created}\n\n");
            let _ = processor.feed(event.into(), &mut events); // A valid event cannot fail.
        }
        processor.fail(error, request_id, &mut events);
        events
    }
}
