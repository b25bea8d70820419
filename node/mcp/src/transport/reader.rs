//! Reads an MCP server's response, which is either one JSON message or a stream of events.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Response, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body as _;
use serde_json::value::RawValue;
use tollgate_api::mcp::{Block, Kind, Message, Reader, is_same_id};

use super::{Failure, header_str};
use tollgate_pipeline::call::response::PermitBody;

/// The max size of one message from a server.
pub(crate) const MAX_RESPONSE_BYTES: usize = 64 * 1024 * 1024;
/// How long the end of a stream is awaited after its response, so that the connection can be reused.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Reads the events of an SSE body.
pub(crate) struct EventReader {
    body: PermitBody,
    reader: Reader,
    blocks: VecDeque<Block>,
}

impl EventReader {
    pub(crate) fn new(body: PermitBody) -> Self {
        Self { body, reader: Reader::default(), blocks: VecDeque::new() }
    }

    /// Returns `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Result<Option<Block>, Failure> {
        while self.blocks.is_empty() {
            let Some(frame) = self.body.frame().await else { break };
            let chunk = frame.map_err(|_| interrupted())?.into_data().unwrap_or_default();
            self.blocks = self.reader.feed(&chunk).map_err(|error| Failure::Invalid(error.message))?.into();
        }
        Ok(self.blocks.pop_front())
    }

    /// Discards the rest of the stream in the background.
    pub(crate) fn drain(mut self) {
        if !self.body.is_end_stream() {
            let rest = async move { while let Some(Ok(_)) = self.body.frame().await {} };
            tokio::spawn(tokio::time::timeout(DRAIN_TIMEOUT, rest));
        }
    }
}

/// Whether a response is an SSE stream.
pub(crate) fn is_event_stream(headers: &HeaderMap) -> bool {
    let content_type = header_str(headers, header::CONTENT_TYPE).unwrap_or_default();
    content_type.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("text/event-stream")
}

/// Reads a complete body.
pub(crate) async fn read_body(body: PermitBody) -> Result<Bytes, Failure> {
    match Limited::new(body, MAX_RESPONSE_BYTES).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => {
            Err(Failure::Invalid(format!("the response is larger than {MAX_RESPONSE_BYTES} bytes")))
        }
        Err(_) => Err(interrupted()),
    }
}

/// Reads the response to the request with this `id`, and skips all other messages.
pub(crate) async fn read_response(response: Response<PermitBody>, id: &RawValue) -> Result<Message, Failure> {
    let (head, body) = response.into_parts();
    if !is_event_stream(&head.headers) {
        return match Message::read(&read_body(body).await?) {
            Ok(mut message) if *message.kind() == Kind::Response => {
                message.set_id(id); // An error from the HTTP layer has a null ID.
                Ok(message)
            }
            _ if !head.status.is_success() => Err(Failure::Status(head.status.as_u16())),
            Ok(_) => Err(Failure::Invalid("expected a JSON-RPC response".to_owned())),
            Err(error) => Err(Failure::Invalid(error.message)),
        };
    }
    let mut events = EventReader::new(body);
    while let Some(block) = events.next().await? {
        if let Ok(message) = Message::read(&block.data)
            && *message.kind() == Kind::Response
            && is_same_id(message.id_or_null(), id)
        {
            events.drain();
            return Ok(message);
        }
    }
    Err(interrupted())
}

fn interrupted() -> Failure {
    Failure::Interrupted("the connection closed before a response".to_owned())
}
