//! A request from each endpoint to each schema, and the processing of its response. The coverage-guided targets in
//! `jepsen-style-tests/fuzz` include this file too.

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use tollgate_api::edit::BodyEdits;
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_api::exchange::{Additions, ApiSupport, ResponseContext, ResponseStats, Target, prepare};
use tollgate_api::peek::{Peek, peek};

/// Returns a response context for each supported pair of endpoint and schema.
pub(crate) fn all() -> Vec<(Endpoint, Schema, ResponseContext)> {
    let messages = json!([{"role": "user", "content": "Hello?"}]);
    let bodies = [
        json!({"model": "m", "stream": true, "max_tokens": 9, "messages": messages}),
        json!({"contents": [{"role": "user", "parts": [{"text": "Hello?"}]}]}),
        json!({"model": "m", "stream": true, "input": "Hello?"}),
        json!({"model": "m", "prompt": "Hello?"}),
        json!({"model": "m", "query": "Hello?", "documents": ["Hello."]}),
    ];
    let pairs = Endpoint::ALL.into_iter().flat_map(|endpoint| Schema::ALL.map(|schema| (endpoint, schema)));
    let found = pairs.filter_map(|(endpoint, schema)| {
        let replies = bodies.iter().find_map(|body| replies(endpoint, schema, body))?;
        Some((endpoint, schema, replies))
    });
    let found: Vec<_> = found.collect();
    assert!(found.len() > 20, "{}", found.len());
    found
}

fn replies(endpoint: Endpoint, schema: Schema, body: &Value) -> Option<ResponseContext> {
    let body = Bytes::from(body.to_string());
    let named = Peek { written_model: "m".to_owned(), stream: true, ..Peek::default() };
    let peeked = peek(endpoint, &body).unwrap_or(named);
    let edits = BodyEdits::default();
    let target = target(schema, &edits, None);
    prepare(endpoint, &HeaderMap::new(), &body, &peeked, &target).ok().map(|request| request.response_context)
}

pub(crate) fn target(schema: Schema, edits: &BodyEdits, output_cap: Option<u64>) -> Target<'_> {
    let project = tollgate_api::exchange::Project { name: "p", region: "r" };
    Target {
        schema,
        version: Some("v1"),
        prefix: None,
        project: Some(project),
        model: "other",
        edits,
        output_cap,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::Responses,
        rejected_fields: Additions::default(),
        gathers: false,
    }
}

/// Wraps server-sent events in AWS event stream frames.
pub(crate) fn frames(stream: &str) -> Vec<u8> {
    let mut out = Vec::new();
    for block in stream.split_terminator("\n\n") {
        let name = block.lines().find_map(|line| line.strip_prefix("event: ")).unwrap_or("chunk");
        let data = block.lines().find_map(|line| line.strip_prefix("data: ")).unwrap_or_default();
        let mut headers = Vec::new();
        for (header, value) in [(":event-type", name), (":message-type", "event")] {
            headers.push(u8::try_from(header.len()).unwrap());
            headers.extend(header.as_bytes());
            headers.push(7); // The string type.
            headers.extend(u16::try_from(value.len()).unwrap().to_be_bytes());
            headers.extend(value.as_bytes());
        }
        let total = u32::try_from(12 + headers.len() + data.len() + 4).unwrap();
        let mut frame = total.to_be_bytes().to_vec();
        frame.extend(u32::try_from(headers.len()).unwrap().to_be_bytes());
        frame.extend(crc32fast::hash(&frame).to_be_bytes());
        frame.extend(headers);
        frame.extend(data.as_bytes());
        frame.extend(crc32fast::hash(&frame).to_be_bytes());
        out.extend(frame);
    }
    out
}

/// The result of processing a response.
#[derive(Debug, PartialEq)]
pub(crate) struct Outcome {
    pub(crate) text: String,
    pub(crate) stats: ResponseStats,
    pub(crate) error: Option<String>,
}

/// Processes a response as a server does: a parse error ends it with an error in the client's dialect.
pub(crate) fn read(
    replies: &ResponseContext,
    content_type: &str,
    chunks: impl IntoIterator<Item = Bytes>,
) -> Outcome {
    let mut reply = replies.begin_as(content_type);
    let mut out = Vec::new();
    let fed = chunks.into_iter().try_for_each(|chunk| reply.feed(chunk, &mut out));
    let fault = fed.and_then(|()| reply.finish(&mut out)).err().map(|malformed| malformed.message);
    if let Some(message) = &fault {
        let error = ApiError {
            status: StatusCode::BAD_GATEWAY,
            kind: ErrorKind::Upstream,
            message: message.clone(),
            code: None,
            param: None,
            details: None,
        };
        reply.fail(&error, "id", &mut out);
    }
    Outcome {
        text: String::from_utf8_lossy(&out.concat()).into_owned(),
        stats: reply.stats().clone(),
        error: fault,
    }
}
