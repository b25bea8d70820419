//! Converts the gateway's response into the one that a cloud SDK expects.
//!
//! Bedrock's SDKs need their own error format, and a binary event stream instead of server-sent events. Titan and
//! Gemini embeddings have their own bodies. The responses for Azure and Vertex AI need no change.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde_json::{Value, json};

use super::embeddings::Reply;
use super::{Adapter, Client};
use crate::endpoint::Dialect;
use crate::error::{ApiError, ErrorKind, Malformed};
use crate::exchange::{ResponseContext, ResponseProcessor};
use crate::framing::Framing;
use crate::framing::aws_event_stream::frame;
use crate::framing::sse::{Event, Splitter};
use crate::wire::Wire;

const THROTTLING: &str = "ThrottlingException";
const SERVICE_UNAVAILABLE: &str = "ServiceUnavailableException";

/// Converts one response body.
pub struct ResponseAdapter {
    client: Client,
    status: StatusCode,
    /// Translates from the format of the gateway's endpoint to Converse. Set only for a successful Converse request.
    processor: Option<ResponseProcessor>,
    /// Splits the response into server-sent events. Set only for a stream.
    events: Option<Splitter>,
}

impl Adapter {
    /// The dialect of the gateway's own errors, if it is not that of `endpoint`.
    pub fn error_dialect(&self) -> Option<Dialect> {
        matches!(self.client, Client::GeminiEmbedding | Client::GeminiEmbeddings).then_some(Dialect::Gemini)
    }

    /// Adapts the response headers for the client, and returns the converter for the body, or `None` if the body needs
    /// no change.
    pub fn response(&self, status: StatusCode, headers: &mut HeaderMap) -> Option<ResponseAdapter> {
        let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let is_stream = content_type.and_then(Framing::of).is_some();
        let is_bedrock = matches!(self.client, Client::Invoke | Client::Titan | Client::Converse);
        if is_bedrock && !status.is_success() {
            let name = error_type(status, headers);
            headers.insert("x-amzn-errortype", HeaderValue::from_static(name));
        } else if is_bedrock && is_stream {
            headers
                .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/vnd.amazon.eventstream"));
        } else if matches!(self.client, Client::Azure | Client::Vertex | Client::Invoke) {
            return None;
        }
        // The `true` is `wants_usage`, because a Converse stream always ends with the usage.
        let processor = (self.client == Client::Converse && status.is_success())
            .then(|| ResponseContext::new(Wire::Converse, Wire::of(self.endpoint), true).begin(is_stream));
        Some(ResponseAdapter {
            client: self.client,
            status,
            processor,
            events: is_stream.then(Splitter::new),
        })
    }
}

impl ResponseAdapter {
    /// Converts a part of a stream, or a whole body.
    pub fn convert(&mut self, body: Bytes) -> Result<Bytes, Malformed> {
        if !self.status.is_success() {
            return Ok(self.error(&body));
        }
        let body = match &mut self.processor {
            Some(processor) => {
                let mut chunks = Vec::new();
                processor.feed(body, &mut chunks)?;
                if self.events.is_none() {
                    processor.finish(&mut chunks)?;
                }
                chunks.concat().into()
            }
            None => body,
        };
        // A stream continues below, where each server-sent event becomes a frame of Bedrock's binary stream.
        let Some(events) = &mut self.events else { return self.convert_complete_body(body) };
        let mut frames = Vec::new();
        let mut at = 0;
        while let Some(event) = events.next(&body, &mut at)? {
            frames.extend(to_frame(self.client, &event));
        }
        Ok(frames.into())
    }

    /// Converts the body of a successful response that is not streamed.
    fn convert_complete_body(&self, body: Bytes) -> Result<Bytes, Malformed> {
        let reply = || serde_json::from_slice::<Reply<'_>>(&body).ok();
        let converted = match self.client {
            Client::Titan => reply().and_then(|reply| reply.to_titan()),
            Client::GeminiEmbedding => reply().and_then(|reply| reply.to_gemini()),
            Client::GeminiEmbeddings => reply().map(|reply| reply.to_gemini_batch()),
            Client::Azure | Client::Vertex | Client::Invoke | Client::Converse => return Ok(body),
        };
        converted.map(Bytes::from).ok_or_else(|| Malformed::new("the response has no embedding"))
    }

    /// Converts an error body to Google's or Bedrock's format.
    fn error(&self, body: &[u8]) -> Bytes {
        let error = ApiError {
            status: self.status,
            kind: ErrorKind::from_status(self.status),
            ..ApiError::from_event(body)
        };
        if matches!(self.client, Client::GeminiEmbedding | Client::GeminiEmbeddings) {
            let is_google =
                serde_json::from_slice::<Value>(body).is_ok_and(|body| body["error"]["status"].is_string());
            // The empty argument is the request ID, which Gemini's errors do not have.
            return if is_google { Bytes::copy_from_slice(body) } else { error.render(Dialect::Gemini, "") };
        }
        json!({"message": error.message}).to_string().into()
    }
}

/// Encodes a server-sent event as a frame of Bedrock's binary stream. Returns no bytes for a comment or a ping, which
/// that stream does not have.
fn to_frame(client: Client, event: &Event<'_>) -> Vec<u8> {
    let content_type = (":content-type", "application/json");
    let event_frame = |name, payload: &[u8]| {
        frame(&[(":event-type", name), content_type, (":message-type", "event")], payload)
    };
    match event.name {
        None | Some("ping") => Vec::new(),
        Some("error") => {
            let error = ApiError::from_event(&event.data);
            let name = stream_exception(error.status);
            let payload = json!({"message": error.message}).to_string();
            frame(
                &[(":exception-type", name), content_type, (":message-type", "exception")],
                payload.as_bytes(),
            )
        }
        Some(name) if client == Client::Converse => event_frame(name, &event.data),
        Some(_) => {
            event_frame("chunk", json!({"bytes": BASE64_STANDARD.encode(&event.data)}).to_string().as_bytes())
        }
    }
}

/// The value of `x-amzn-errortype` for an error response.
fn error_type(status: StatusCode, headers: &HeaderMap) -> &'static str {
    // AWS's SDKs retry `ThrottlingException`, but not `ServiceQuotaExceededException`.
    let is_final = headers.get("x-should-retry").is_some_and(|value| value == "false");
    let is_quota =
        status == StatusCode::PAYMENT_REQUIRED || (status == StatusCode::TOO_MANY_REQUESTS && is_final);
    if is_quota { "ServiceQuotaExceededException" } else { exception(status) }
}

/// A stream has only four of the exceptions, and starts their names in lower case.
fn stream_exception(status: StatusCode) -> &'static str {
    match exception(status) {
        THROTTLING => "throttlingException",
        SERVICE_UNAVAILABLE => "serviceUnavailableException",
        _ if (400..429).contains(&status.as_u16()) => "validationException",
        _ => "internalServerException",
    }
}

/// The exceptions of `bedrock-runtime` in botocore.
const fn exception(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 | 403 => "AccessDeniedException",
        404 => "ResourceNotFoundException",
        408 | 504 => "ModelTimeoutException",
        429 => THROTTLING,
        400..=499 => "ValidationException",
        503 | 529 => SERVICE_UNAVAILABLE,
        _ => "InternalServerException",
    }
}
