//! Prebuilt responses for load tests. The regular handlers build them once from a sample request, so their format is
//! exactly that of generated responses.
//!
//! The model is always [`MODEL`] and the usage is that of the sample, regardless of the request.

use memchr::memmem;
use parking_lot::Mutex;
use serde_json::json;

use super::error::ApiError;
use super::generate::GenerationOptions;
use super::reply::{HandlerContext, Reply, ResponseMeta};
use super::route::Endpoint;
use super::tokens::PrefixCache;
use super::{anthropic, openai};

pub(crate) const MODEL: &str = "canned";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    NonStreamed,
    Streamed,
    /// Streamed, with `include_usage` set.
    StreamedWithUsage,
}

type Handler = fn(&HandlerContext<'_>) -> Result<Reply, ApiError>;

/// A response for each chat endpoint and shape.
pub(crate) struct Canned(Vec<CannedReply>);

struct CannedReply {
    endpoint: Endpoint,
    shape: Shape,
    reply: Reply,
}

impl Canned {
    pub(crate) fn new(generation: &GenerationOptions) -> Result<Self, ApiError> {
        let handlers: [(Endpoint, Handler); 3] = [
            (Endpoint::Chat, openai::chat::reply),
            (Endpoint::Responses, openai::responses::reply),
            (Endpoint::Messages, anthropic::reply),
        ];
        let mut all = Vec::new();
        for (endpoint, handler) in handlers {
            for shape in [Shape::NonStreamed, Shape::Streamed, Shape::StreamedWithUsage] {
                let reply = build(handler, shape, generation)?;
                all.push(CannedReply { endpoint: endpoint.clone(), shape, reply });
            }
        }
        Ok(Self(all))
    }

    /// Returns `None` if the endpoint has no prebuilt response.
    pub(crate) fn find(&self, endpoint: &Endpoint, body: &[u8]) -> Option<&Reply> {
        let shape = match (is_key_true(body, b"\"stream\""), is_key_true(body, b"\"include_usage\"")) {
            (true, true) => Shape::StreamedWithUsage,
            (true, false) => Shape::Streamed,
            (false, _) => Shape::NonStreamed,
        };
        let found = self.0.iter().find(|canned| canned.endpoint == *endpoint && canned.shape == shape)?;
        Some(&found.reply)
    }
}

fn build(handler: Handler, shape: Shape, generation: &GenerationOptions) -> Result<Reply, ApiError> {
    let body = json!({
        "messages": [{"role": "user", "content": "hello"}],
        "input": "hello",
        "max_tokens": generation.tokens.max(1),
        "stream": shape != Shape::NonStreamed,
        "stream_options": {"include_usage": shape == Shape::StreamedWithUsage},
    });
    handler(&HandlerContext {
        body: &body,
        model: MODEL,
        fingerprint: 0,
        generation,
        meta: ResponseMeta { number: 0, created_s: 0 },
        cache: &Mutex::new(PrefixCache::default()),
    })
}

/// Returns whether `key` has the value `true` in the body, without parsing the JSON.
fn is_key_true(body: &[u8], key: &[u8]) -> bool {
    memmem::find_iter(body, key).any(|at| {
        let rest = body[at + key.len()..].trim_ascii_start();
        let value = rest.strip_prefix(b":").map(<[u8]>::trim_ascii_start);
        value.is_some_and(|value| value.starts_with(b"true"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sees_a_flag_without_parsing() {
        #[rustfmt::skip]
        let cases = [
            (r#"{"stream":true}"#,                      true),
            ("{\"stream\" :\n true}",                   true),  // white space
            (r#"{"stream":false}"#,                     false),
            (r#"{"stream_options":{"a":true}}"#,        false), // another key
            (r#"{"a":"stream"}"#,                       false), // a value
            (r#"{"a":"stream","stream":true}"#,         true),  // the second one
            ("",                                        false),
        ];
        for (body, expected) in cases {
            assert_eq!(is_key_true(body.as_bytes(), b"\"stream\""), expected, "{body}");
        }
    }
}
