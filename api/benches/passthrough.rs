//! The work on the bodies of a chat request under a budget that passes through, for counting instructions. The bodies
//! are those of the comparison with other gateways.
//!
//! ```text
//! cargo bench -p tollgate-api --bench passthrough --no-run
//! valgrind --tool=callgrind target/release/build/…/passthrough-… 64   # the request's size in KB
//! callgrind_annotate --inclusive=yes callgrind.out.… | grep passthrough::step_
//! ```
//!
//! Each step runs 1,000 times.

use std::hint::black_box;

use bytes::Bytes;
use http::HeaderMap;
use tollgate_api::bound::{self, ImageRule};
use tollgate_api::edit::BodyEdits;
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::exchange::{self, Additions, ApiSupport, ResponseContext, Target};
use tollgate_api::peek::{Peek, peek};

const RUNS: usize = 1_000;
const CHAT: Endpoint = Endpoint::ChatCompletions;
const RESPONSE: &str = r#"{"id": "c", "object": "chat.completion", "created": 1, "model": "gpt-4o-mini", "choices": [{"index": 0, "message": {"role": "assistant", "content": "hello over HTTP/1.1"}, "finish_reason": "stop"}], "usage": {"prompt_tokens": 10, "completion_tokens": 20, "total_tokens": 30}}"#;

fn main() {
    let kb = std::env::args().find_map(|argument| argument.parse().ok()).unwrap_or(1);
    let turn = format!(r#"{{"role": "user", "content": "{}"}}"#, "some words ".repeat(90));
    let turns = vec![turn; kb].join(", ");
    let body =
        format!(r#"{{"model": "gpt-4o-mini", "max_tokens": 100, "stream": false, "messages": [{turns}]}}"#);
    let body = Bytes::from(body);
    let edits = BodyEdits::default();
    let target = Target {
        schema: Schema::OpenAi,
        version: None,
        prefix: None,
        project: None,
        model: "gpt-4o-mini",
        edits: &edits,
        output_cap: None,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::Responses,
        rejected_fields: Additions::default(),
        gathers: false,
    };
    for _ in 0..RUNS {
        let peeked = step_peek(black_box(&body));
        step_bound(&peeked, &body);
        step_response(&step_prepare(&peeked, &body, &target));
    }
}

#[inline(never)]
fn step_peek(body: &[u8]) -> Peek {
    peek(CHAT, body).expect("the request is valid")
}

#[inline(never)]
fn step_bound(peeked: &Peek, body: &[u8]) {
    black_box(bound::bound_peeked(CHAT, peeked, body, ImageRule::UNKNOWN));
}

#[inline(never)]
fn step_prepare(peeked: &Peek, body: &Bytes, target: &Target<'_>) -> ResponseContext {
    let request = exchange::prepare(CHAT, &HeaderMap::new(), body, peeked, target);
    black_box(request).expect("the request passes through").response_context
}

#[inline(never)]
fn step_response(context: &ResponseContext) {
    let mut processor = context.begin(false);
    let mut out = Vec::new();
    processor.feed(Bytes::from_static(RESPONSE.as_bytes()), &mut out).expect("any body is buffered");
    processor.finish(&mut out).expect("the response is complete");
    assert!(black_box(processor.stats()).usage.is_some());
}
