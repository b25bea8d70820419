//! Tests Cohere chat: passthrough, translation in both directions, and streams that the gateway ends.

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use super::streams_test::{CHAT, CHAT_TOKENS, CHAT_USAGE, DONE, ended, events, pass_at_every_split};
use super::{
    Additions, ApiSupport, Project, ResponseContext, ResponseProcessor, ResponseStats, Target, prepare,
};
use crate::canonical::Usage;
use crate::edit::BodyEdits;
use crate::endpoint::Endpoint::{self, ChatCompletions, CohereChat, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;
use crate::error::{ApiError, ErrorKind};
use crate::peek::{PathParams, peek, peek_gemini};
use crate::wire::Wire;

/// As in Cohere's guide to streams of tool use.
const CALL: &str = r#"event: message-start
data: {"type":"message-start","id":"fba98ad3","delta":{"message":{"role":"assistant","content":[],"tool_plan":"","tool_calls":[],"citations":[]}}}

event: tool-plan-delta
data: {"type":"tool-plan-delta","delta":{"message":{"tool_plan":"I will search."}}}

event: tool-call-start
data: {"type":"tool-call-start","index":0,"delta":{"message":{"tool_calls":{"id":"get_weather_p1t9","type":"function","function":{"name":"get_weather","arguments":""}}}}}

event: tool-call-delta
data: {"type":"tool-call-delta","index":0,"delta":{"message":{"tool_calls":{"function":{"arguments":"{\"location\": \"Madrid\"}"}}}}}

"#;
const CALL_END: &str = r#"event: tool-call-end
data: {"type":"tool-call-end","index":0}

event: message-end
data: {"type":"message-end","delta":{"finish_reason":"TOOL_CALL","usage":{"billed_units":{"input_tokens":37.0,"output_tokens":28.0},"tokens":{"input_tokens":913.0,"output_tokens":83.0},"cached_tokens":20.0}}}

"#;

/// The billed units, which exclude the tokens of Cohere's own prompt.
const BILLED: Usage = Usage {
    input: 37,
    cached_input: 20,
    cache_creation_input: 0,
    hour_cache_input: 0,
    output: 28,
    reasoning: 0,
    total: 65,
};

fn begin() -> ResponseProcessor {
    ResponseContext::new(Wire::CohereChat, Wire::CohereChat, false).begin(true)
}

#[test]
fn streams_pass_through_and_report_billed_usage() {
    let stats = ResponseStats {
        usage: Some(BILLED),
        output_bytes: 14 + 22,
        output_events: 2,
        stopped: true,
        complete: true,
        ..ResponseStats::default()
    };
    for end in ["", DONE] {
        let stream = [CALL, CALL_END, end].concat();
        assert_eq!(pass_at_every_split(begin, &stream), (stream, stats.clone(), Ok(())));
    }
}

#[test]
fn how_streams_end() {
    let end = |delta: Value| {
        format!("event: message-end\ndata: {}\n\n", json!({"type": "message-end", "delta": delta}))
    };
    #[rustfmt::skip]
    let rows = [
        // the last event                                                  complete  failure                                     ended well
        (String::new(),                                                    false,    None,                                       false), // cut off
        (end(json!({"finish_reason": "MAX_TOKENS"})),                      true,     None,                                       true),
        (end(json!({"finish_reason": "ERROR", "error": "no more room"})),  false,    Some((ErrorKind::Upstream, "no more room")), true),
        (end(json!({"finish_reason": "TIMEOUT"})),                         false,    Some((ErrorKind::Timeout, "the model timed out")), true),
    ];
    for (last, complete, failure, ends_ok) in rows {
        let stream = [CALL, &last].concat();
        for client in [Wire::CohereChat, Wire::ChatCompletions] {
            let begin = || ResponseContext::new(client, Wire::CohereChat, false).begin(true);
            let (out, stats, ended) = pass_at_every_split(begin, &stream);
            let reported = stats.failure.as_ref().map(|error| (error.kind, &*error.message));
            assert_eq!((stats.complete, reported, ended.is_ok()), (complete, failure, ends_ok), "{last}");
            assert_eq!(out.contains("[DONE]"), complete && client == Wire::ChatCompletions, "{out}");
        }
    }
}

#[test]
fn gateway_ends_streams_with_cohere_events() {
    let error = ApiError {
        status: StatusCode::BAD_GATEWAY,
        kind: ErrorKind::Upstream,
        message: "gone".to_owned(),
        code: None,
        param: None,
        details: None,
    };
    let end = |delta: Value| ("message-end".to_owned(), json!({"type": "message-end", "delta": delta}));
    let failed = ended(Wire::CohereChat, CALL, |reply, out| reply.fail(&error, "req-1", out));
    assert_eq!(failed, [end(json!({"error": "gone", "finish_reason": "ERROR"}))]);

    let tokens = json!({"input_tokens": 9, "output_tokens": 4});
    let usage = json!({"billed_units": tokens, "tokens": tokens, "cached_tokens": 3});
    let truncated = ended(Wire::CohereChat, CALL, |reply, out| reply.truncate(&CHAT_TOKENS, out));
    let close = ("tool-call-end".to_owned(), json!({"type": "tool-call-end", "index": 0}));
    assert_eq!(truncated, [close, end(json!({"finish_reason": "MAX_TOKENS", "usage": usage}))]);
}

#[test]
fn tool_calls_reach_a_chat_client() {
    let begin = || {
        ResponseContext::new(Wire::ChatCompletions, Wire::CohereChat, true)
            .with_model("command-a")
            .begin(true)
    };
    let (out, stats, ended) = pass_at_every_split(begin, &[CALL, CALL_END].concat());
    assert_eq!((ended, stats.usage, stats.complete), (Ok(()), Some(BILLED), true));
    let chunks = events(&[Bytes::from(out)]);
    let text_at = |pointer: &str| {
        let texts = chunks.iter().filter_map(|(_, chunk)| chunk.pointer(pointer)?.as_str());
        texts.collect::<String>()
    };
    assert_eq!(text_at("/choices/0/delta/reasoning_content"), "I will search.");
    assert_eq!(text_at("/choices/0/delta/tool_calls/0/function/name"), "get_weather");
    assert_eq!(text_at("/choices/0/delta/tool_calls/0/function/arguments"), r#"{"location": "Madrid"}"#);
    assert_eq!(text_at("/choices/0/finish_reason"), "tool_calls");
    assert_eq!(chunks[0].1["model"], "command-a", "Cohere names none");
}

#[test]
fn chat_stream_becomes_cohere_events() {
    let begin = || ResponseContext::new(Wire::CohereChat, Wire::ChatCompletions, false).begin(true);
    let (out, stats, ended) = pass_at_every_split(begin, &[CHAT, CHAT_USAGE, DONE].concat());
    assert_eq!((ended, stats.usage), (Ok(()), Some(CHAT_TOKENS)));
    let events = events(&[Bytes::from(out)]);
    let names: Vec<&str> = events.iter().map(|(name, _)| name.as_str()).collect();
    let block = ["content-start", "content-delta", "content-end"];
    let call = ["tool-call-start", "tool-call-delta", "tool-call-end"];
    assert_eq!(names, [&["message-start"][..], &block, &block, &call, &["message-end"]].concat());
    assert!(events.iter().all(|(name, event)| event["type"] == **name), "`type` matches the event name");
    assert_eq!(events.last().unwrap().1["delta"]["finish_reason"], "TOOL_CALL");
}

#[test]
fn full_responses_are_metered() {
    let response = json!({"id": "c", "finish_reason": "TOOL_CALL", "message": {"role": "assistant", "tool_plan": "ab",
        "content": [{"type": "thinking", "thinking": "cd"}, {"type": "text", "text": "ef"}],
        "tool_calls": [{"id": "i", "type": "function", "function": {"name": "f", "arguments": "{}"}}]},
        "usage": {"tokens": {"input_tokens": 9, "output_tokens": 4}}});
    let read = |response: &Value, client: Wire| {
        let mut reply = ResponseContext::new(client, Wire::CohereChat, false).begin(false);
        let mut out = Vec::new();
        reply.feed(Bytes::from(response.to_string()), &mut out).unwrap();
        reply.finish(&mut out).map(|()| (reply.stats().clone(), out.concat()))
    };
    for client in [Wire::CohereChat, Wire::Messages] {
        let (stats, _) = read(&response, client).unwrap();
        let usage = stats.usage.map(|usage| (usage.input, usage.output));
        assert_eq!(
            (usage, stats.output_bytes),
            (Some((9, 4)), 8),
            "falls back to `tokens` without `billed_units`"
        );
    }
    let mut failed = response;
    failed["finish_reason"] = json!("ERROR");
    assert!(read(&failed, Wire::Messages).unwrap().0.failed, "so that another backend is tried");
}

/// Returns the upstream path and body for a request from `endpoint` to `schema`.
fn sent(endpoint: Endpoint, schema: Schema, output_cap: Option<u64>) -> (String, Value) {
    let mut body = json!({"model": "m", "messages": [{"role": "user", "content": "Hi"}], "max_tokens": 90});
    if endpoint == Responses {
        body = json!({"model": "m", "input": "Hi"});
    } else if endpoint == GenerateContent {
        body = json!({"contents": [{"role": "user", "parts": [{"text": "Hi"}]}]});
    }
    let body = Bytes::from(body.to_string());
    let named = PathParams { model: "m".to_owned(), stream: false };
    let peek = if endpoint == GenerateContent { peek_gemini(&named, &body) } else { peek(endpoint, &body) };
    let target = Target {
        schema,
        version: Some("v"),
        prefix: None,
        project: Some(Project { name: "p", region: "global" }),
        model: "up",
        edits: &BodyEdits::default(),
        output_cap,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::Responses,
        rejected_fields: Additions::default(),
        gathers: false,
    };
    let request = prepare(endpoint, &HeaderMap::new(), &body, &peek.unwrap(), &target).unwrap();
    (request.path, serde_json::from_slice(&request.body.concat()).unwrap())
}

#[test]
fn cohere_translates_to_and_from_every_dialect() {
    for client in [ChatCompletions, Responses, Messages, GenerateContent, CohereChat] {
        let (path, body) = sent(client, Schema::Cohere, Some(50));
        assert_eq!((&*path, &body["model"], &body["max_tokens"]), ("/v2/chat", &json!("up"), &json!(50)));
        assert_eq!(body["messages"], json!([{"role": "user", "content": "Hi"}]), "{client:?}");
    }
    #[rustfmt::skip]
    let rows = [
        (Schema::OpenAi,      "/v1/chat/completions",                                        "/messages/0/content"),
        (Schema::AzureOpenAi, "/openai/deployments/up/chat/completions?api-version=v",       "/messages/0/content"),
        (Schema::AwsOpenAi,   "/openai/v1/chat/completions",                                 "/messages/0/content"),
        (Schema::Anthropic,   "/v1/messages",                                                "/messages/0/content/0/text"),
        (Schema::GcpVertexAi, "/v1/projects/p/locations/global/publishers/google/models/up:generateContent", "/contents/0/parts/0/text"),
        (Schema::AwsBedrock,  "/model/up/converse",                                          "/messages/0/content/0/text"),
    ];
    for (schema, path, text) in rows {
        let (to, body) = sent(CohereChat, schema, None);
        assert_eq!((&*to, body.pointer(text)), (path, Some(&json!("Hi"))), "{schema:?}");
    }
}
