//! Splits a chunked body into events.
//!
//! The rest of the crate reads only server-sent events. Other framings are converted to them first.

pub(crate) mod aws_event_stream;
pub(crate) mod bedrock_events;
pub(crate) mod json_list;
pub mod sse;

/// The framing of a streamed response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    ServerSentEvents,
    /// Amazon's binary event stream, as used by Bedrock.
    AwsEventStream,
}

impl Framing {
    /// The framing for a content type, or `None` if the content type is not a stream.
    pub(crate) fn of(content_type: &str) -> Option<Self> {
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        match media_type {
            "text/event-stream" => Some(Self::ServerSentEvents),
            "application/vnd.amazon.eventstream" => Some(Self::AwsEventStream),
            _ => None,
        }
    }
}
