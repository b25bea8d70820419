//! What translation costs beside passing through: `cargo bench -p tollgate-api`. One line a pair: a request of 4 KB
//! with a conversation and tools, from the client's bytes to the upstream's, and a chunk of a streamed answer on its
//! way back.
//!
//! Each figure is the best of many runs: what else runs on the machine only adds. The first line is a yardstick for the
//! machine: the same request through `serde_json`'s own tree and back. `-- ':generateContent to Anthropic'` measures
//! that line alone.
#![expect(clippy::disallowed_methods, reason = "a benchmark reads the clock")]
#![expect(clippy::wildcard_enum_match_arm, reason = "endpoints and schemas that are not measured")]

use std::hint::black_box;
use std::time::Instant;

use bytes::Bytes;
use http::HeaderMap;
use serde_json::{Value, json};
use tollgate_api::edit::BodyEdits;
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::exchange::{Additions, ApiSupport, Project, ResponseContext, Target, prepare};
use tollgate_api::peek::{PathParams, peek, peek_gemini};

const ROUNDS: usize = 20;
const RUNS: usize = 20;
const REQUESTS: u32 = 50;
const CHUNKS: u32 = 500;
const YARDSTICK: &str = "serde_json::Value and back";
const MAX_A_REQUEST_US: f64 = 30.0;
const MAX_A_CHUNK_US: f64 = 2.0;

const ENDPOINTS: [Endpoint; 4] =
    [Endpoint::ChatCompletions, Endpoint::Messages, Endpoint::GenerateContent, Endpoint::Responses];
/// One for each format that upstreams speak.
const SCHEMAS: [Schema; 4] = [Schema::OpenAi, Schema::Anthropic, Schema::GcpVertexAi, Schema::AwsBedrock];

/// One line of the table.
struct Pair {
    endpoint: Endpoint,
    schema: Schema,
    request_us: f64,
    chunk_us: f64,
}

fn main() {
    let only = std::env::args().skip(1).find(|argument| !argument.starts_with('-')).unwrap_or_default();
    let mut plain_us = f64::INFINITY;
    let mut pairs = Vec::new();
    for endpoint in ENDPOINTS {
        let body = request(endpoint);
        let known = SCHEMAS.into_iter().filter(|schema| sent(endpoint, *schema, &body).is_some());
        pairs.extend(known.map(|schema| Pair {
            endpoint,
            schema,
            request_us: f64::INFINITY,
            chunk_us: f64::INFINITY,
        }));
    }
    pairs.retain(|pair: &Pair| format!("{} to {}", pair.endpoint.path(), pair.schema.name()).contains(&only));
    // All in turn, again and again: a machine that is slow for a while is so for all of them.
    for _ in 0..ROUNDS {
        plain_us = plain_us.min(through_a_tree());
        pairs.iter_mut().for_each(measure);
    }

    println!("{:<36}     request  above passing       chunk", "");
    println!("{YARDSTICK:<36} {plain_us:8.1} µs");
    for Pair { endpoint, schema, request_us, chunk_us } in &pairs {
        let passes = |pair: &&Pair| pair.endpoint == *endpoint && pair.schema == own(*endpoint);
        let passing_us = pairs.iter().find(passes).map_or(0.0, |pair| pair.request_us);
        let above_us = request_us - passing_us;
        let missed = if above_us > MAX_A_REQUEST_US || *chunk_us > MAX_A_CHUNK_US { "   MISSED" } else { "" };
        let from = endpoint.path();
        let to = schema.name();
        println!("{from:<18} to {to:<14} {request_us:8.1} µs {above_us:11.1} µs {chunk_us:8.2} µs{missed}");
    }
    println!(
        "goals: a translated request costs less than {MAX_A_REQUEST_US} µs above one that passes, a chunk less than {MAX_A_CHUNK_US} µs"
    );
}

/// What speaks as the endpoint's clients do.
const fn own(endpoint: Endpoint) -> Schema {
    match endpoint {
        Endpoint::Messages => Schema::Anthropic,
        Endpoint::GenerateContent => Schema::GcpVertexAi,
        _ => Schema::OpenAi,
    }
}

fn through_a_tree() -> f64 {
    let body = request(Endpoint::ChatCompletions);
    best(REQUESTS, || {
        let read: Value = serde_json::from_slice(black_box(&body)).expect("it is JSON");
        black_box(read.to_string());
    })
}

fn measure(Pair { endpoint, schema, request_us, chunk_us }: &mut Pair) {
    let body = request(*endpoint);
    let replies = sent(*endpoint, *schema, &body).expect("it was sent before");
    let request = best(REQUESTS, || {
        black_box(sent(*endpoint, *schema, black_box(&body)));
    });
    let mut reply = replies.begin(true);
    let mut out = Vec::new();
    let (begin, chunk) = stream(*endpoint, *schema);
    reply.feed(begin, &mut out).expect("a stream begins so");
    let chunk = best(CHUNKS, || {
        out.clear();
        reply.feed(black_box(&chunk).clone(), &mut out).expect("and goes on so");
        assert!(!out.is_empty(), "a chunk leaves when it came");
    });
    *request_us = request_us.min(request);
    *chunk_us = chunk_us.min(chunk);
}

/// Microseconds for one of `count`, in the best of some runs.
fn best(count: u32, mut work: impl FnMut()) -> f64 {
    let runs = (0..RUNS).map(|_| {
        let begun = Instant::now();
        (0..count).for_each(|_| work());
        begun.elapsed().as_secs_f64() * 1e6 / f64::from(count)
    });
    runs.fold(f64::INFINITY, f64::min)
}

/// All that the gateway does with a request's body: it is read, and written for the upstream.
fn sent(endpoint: Endpoint, schema: Schema, body: &Bytes) -> Option<ResponseContext> {
    let peeked = if endpoint == Endpoint::GenerateContent {
        peek_gemini(&PathParams { model: "gemini-2.5-flash".to_owned(), stream: true }, body)
    } else {
        peek(endpoint, body)
    };
    let peeked = peeked.expect("the body is whole");
    let edits = BodyEdits::default();
    let target = Target {
        schema,
        version: None,
        prefix: None,
        project: Some(Project { name: "a-project", region: "us-central1" }),
        model: "a-model",
        edits: &edits,
        output_cap: None,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::Responses,
        rejected_fields: Additions::default(),
        gathers: false,
    };
    let request = prepare(endpoint, &HeaderMap::new(), body, &peeked, &target).ok()?;
    black_box(request.body);
    Some(request.response_context)
}

const TEXT: &str = "The river begins as a spring below the pass, gathers what the meadows give, and after a day's walk it is \
                    too wide to jump; the mills stood there, one behind the other, and their wheels turned \"day and night\".\n";

/// A conversation of 4 KB with tools, as this endpoint's clients write it.
fn request(endpoint: Endpoint) -> Bytes {
    let parameters = json!({
        "type": "object",
        "properties": {"city": {"type": "string", "description": "Its name in English"}, "days": {"type": "integer", "minimum": 1}},
        "required": ["city"],
    });
    let about = "The weather of the coming days in a city";
    let turns = 15;
    let user = |turn: usize| turn.is_multiple_of(2);
    let body = if endpoint == Endpoint::GenerateContent {
        let turn =
            |turn| json!({"role": if user(turn) { "user" } else { "model" }, "parts": [{"text": TEXT}]});
        json!({
            "systemInstruction": {"parts": [{"text": TEXT}]},
            "contents": (0..turns).map(turn).collect::<Vec<Value>>(),
            "tools": [{"functionDeclarations": [{"name": "weather", "description": about, "parameters": parameters}]}],
            "generationConfig": {"maxOutputTokens": 500, "temperature": 0.5},
        })
    } else {
        let turn = |turn| json!({"role": if user(turn) { "user" } else { "assistant" }, "content": TEXT});
        let turns: Vec<Value> = (0..turns).map(turn).collect();
        let function = json!({"name": "weather", "description": about, "parameters": parameters});
        let flat = json!({"type": "function", "name": "weather", "description": about, "parameters": parameters, "strict": false});
        match endpoint {
            Endpoint::Responses => json!({
                "model": "m", "stream": true, "max_output_tokens": 500, "instructions": TEXT, "input": turns, "tools": [flat],
            }),
            Endpoint::Messages => json!({
                "model": "m", "stream": true, "max_tokens": 500, "system": TEXT, "messages": turns,
                "tools": [{"name": "weather", "description": about, "input_schema": parameters}],
            }),
            _ => json!({
                "model": "m", "stream": true, "max_tokens": 500, "messages": turns,
                "tools": [{"type": "function", "function": function}],
            }),
        }
    };
    let body = Bytes::from(body.to_string());
    assert!((3_800..4_700).contains(&body.len()), "{} bytes", body.len());
    body
}

/// How an upstream's answer begins, and a chunk in the midst of it.
fn stream(endpoint: Endpoint, schema: Schema) -> (Bytes, Bytes) {
    let said = "the mills";
    let event = |name: &str, data: Value| format!("event: {name}\ndata: {data}\n\n");
    let (begin, chunk) = match schema {
        Schema::OpenAi if endpoint == Endpoint::Responses => (
            event(
                "response.created",
                json!({"type": "response.created", "sequence_number": 0, "response": {"id": "resp_1", "model": "m"}}),
            ),
            event(
                "response.output_text.delta",
                json!({
                    "type": "response.output_text.delta", "sequence_number": 4, "item_id": "msg_1", "output_index": 0, "content_index": 0, "delta": said,
                }),
            ),
        ),
        Schema::Anthropic => (
            event(
                "message_start",
                json!({"type": "message_start", "message": {"id": "msg_1", "model": "m", "usage": {"input_tokens": 9, "output_tokens": 1}}}),
            ) + &event(
                "content_block_start",
                json!({"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}}),
            ),
            event(
                "content_block_delta",
                json!({"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": said}}),
            ),
        ),
        Schema::GcpVertexAi => {
            let chunk = json!({
                "candidates": [{"content": {"role": "model", "parts": [{"text": said}]}}],
                "usageMetadata": {"promptTokenCount": 9, "candidatesTokenCount": 4, "totalTokenCount": 13},
                "modelVersion": "m", "responseId": "r",
            });
            (format!("data: {chunk}\n\n"), format!("data: {chunk}\n\n"))
        }
        Schema::AwsBedrock => (
            event("messageStart", json!({"role": "assistant"})),
            event(
                "contentBlockDelta",
                json!({"contentBlockIndex": 0, "delta": {"text": said}, "p": "abcdefgh"}),
            ),
        ),
        _ => {
            let chunk = |delta: Value| {
                json!({
                    "id": "chatcmpl-1", "object": "chat.completion.chunk", "created": 1, "model": "m", "system_fingerprint": "fp_1",
                    "choices": [{"index": 0, "delta": delta, "finish_reason": null}], "usage": null,
                })
            };
            let begin = chunk(json!({"role": "assistant", "content": ""}));
            (format!("data: {begin}\n\n"), format!("data: {}\n\n", chunk(json!({"content": said}))))
        }
    };
    (begin.into(), chunk.into())
}
