//! Where a request for Claude gets its cache markers, for each client and each backend.

use bytes::Bytes;
use http::StatusCode;
use serde_json::{Value, json};

use super::pairs_test::{Backend, history_field, message};
use super::without_betas;
use crate::endpoint::Endpoint::{self, ChatCompletions, CohereChat, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;

const ANTHROPIC: Backend = Backend::new(Schema::Anthropic, "claude-sonnet-4-5");
const CONVERSE: Backend = Backend::new(Schema::AwsBedrock, "us.anthropic.claude-sonnet-4-5-20250929-v1:0");
const INVOKE: Backend = Backend { schema: Schema::AwsAnthropic, ..CONVERSE };
const VERTEX: Backend = Backend::new(Schema::GcpAnthropic, "claude-sonnet-4-5@20250929");
const OPENROUTER: Backend = Backend::chat_only("anthropic/claude-sonnet-4.5");

/// A conversation whose messages have these one-letter names. `s` is the system prompt, which is long enough to be
/// cached. Upper case letters are the assistant's messages.
fn conversation(client: Endpoint, names: &str) -> Value {
    let system = format!("s{}", " rules".repeat(400));
    let mut body = json!({});
    let mut history = Vec::new();
    for name in names.chars() {
        match (name, client) {
            ('s', Messages) => body["system"] = json!(system),
            ('s', GenerateContent) => body["systemInstruction"] = json!({"parts": [{"text": system}]}),
            ('s', _) => history.push(message(client, "system", &system)),
            _ => history.push(message(
                client,
                if name.is_uppercase() { "assistant" } else { "user" },
                &name.to_string(),
            )),
        }
    }
    body[history_field(client)] = history.into();
    body
}

/// The first letter of each text that has a marker in an upstream request.
fn marked(sent: &Value) -> String {
    let messages = sent["messages"].as_array().unwrap().iter().map(|message| &message["content"]);
    let mut names = String::new();
    let mut last = ' ';
    for block in [&sent["system"]].into_iter().chain(messages).filter_map(Value::as_array).flatten() {
        let text = block["text"].as_str().or(block["content"][0]["text"].as_str());
        last = text.and_then(|text| text.chars().next()).unwrap_or(last);
        if block.get("cache_control").or(block.get("cachePoint")).is_some() {
            names.push(last);
        }
    }
    names
}

fn dropped(backend: Backend, client: Endpoint, body: &Value) -> Vec<String> {
    backend.prepare(client, body).unwrap().response_context.dropped().names().to_vec()
}

#[test]
fn a_client_whose_api_caches_unasked_gets_markers() {
    for backend in [ANTHROPIC, CONVERSE, INVOKE, VERTEX, OPENROUTER] {
        for client in [ChatCompletions, Responses, GenerateContent, Messages, CohereChat] {
            let body = conversation(client, "saBcDe");
            let caches_unasked = ![Messages, CohereChat].contains(&client);
            let expected = if caches_unasked { "sce" } else { "" };
            assert_eq!(marked(&backend.sent(client, &body)), expected, "{client:?} at {backend:?}");
        }
    }
}

#[test]
fn markers_are_added_only_where_reuse_is_evident() {
    let tools = json!([{"type": "function", "function": {"name": "f"}}]);
    #[rustfmt::skip]
    let rows = [
        // turns  other fields                                           marked why
        ("sa",    json!({}),                                             "",    "a one-off prompt"),
        ("sa",    json!({"tools": tools}),                               "",    "tools alone show no reuse"),
        ("saB",   json!({}),                                             "",    "a prefill is no history"),
        ("aBc",   json!({}),                                             "",    "it is too short to be cached"),
        ("sa",    json!({"prompt_cache_key": "k"}),                      "s",   "the question may differ each time"),
        ("sa",    json!({"prompt_cache_key": "k", "tools": tools}),      "sa",  "an agent begins"),
        ("saBCd", json!({}),                                             "sad", "a response in two messages"),
        ("saBc",  json!({"prompt_cache_options": {"mode": "explicit"}}), "",    "the client has switched it off"),
        ("saBc",  json!({"cache_control": {"type": "ephemeral"}}),       "c",   "the client's own marker"),
    ];
    for (names, fields, expected, why) in rows {
        let mut body = conversation(ChatCompletions, names);
        body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        assert_eq!(marked(&ANTHROPIC.sent(ChatCompletions, &body)), expected, "{why}");
    }
}

#[test]
fn models_without_that_cache_get_no_markers() {
    let backends = [
        Backend::new(Schema::AwsBedrock, "anthropic.claude-3-haiku-20240307-v1:0"),
        Backend::new(Schema::AwsBedrock, "meta.llama3-3-70b-instruct-v1:0"),
        Backend::new(Schema::Anthropic, "deepseek-v4"),
        Backend::chat_only("gpt-5"),
    ];
    for backend in backends {
        assert_eq!(marked(&backend.sent(Responses, &conversation(Responses, "saBc"))), "", "{backend:?}");
    }
}

#[test]
fn a_top_level_marker_reaches_every_backend() {
    let mut body = conversation(Messages, "saBc");
    body["cache_control"] = json!({"type": "ephemeral", "ttl": "1h"});
    let mut with_blocks = body.clone();
    with_blocks["messages"][2]["content"] =
        json!([{"type": "text", "text": "b"}, {"type": "text", "text": "c"}]);
    for body in [body, with_blocks] {
        assert_eq!(ANTHROPIC.sent(Messages, &body)["cache_control"], body["cache_control"]);
        for backend in [CONVERSE, INVOKE, VERTEX, OPENROUTER] {
            let sent = backend.sent(Messages, &body);
            assert_eq!(marked(&sent), "c", "{backend:?}");
            assert!(sent.get("cache_control").is_none() && sent.to_string().contains("1h"), "{sent}");
            assert_eq!(dropped(backend, Messages, &body), [""; 0], "{backend:?}");
        }
    }
}

#[test]
fn block_markers_reach_claude_through_chat_completions() {
    let marker = json!({"type": "ephemeral"});
    let body = json!({"messages": [
        {"role": "user", "content": [{"type": "text", "text": "a", "cache_control": marker}, {"type": "text", "text": "b"}]},
        {"role": "assistant", "content": [{"type": "tool_use", "id": "1", "name": "f", "input": {}}]},
        {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "1", "content": "c", "cache_control": marker}]},
    ]});
    assert_eq!(marked(&OPENROUTER.sent(Messages, &body)), "ac");
    assert_eq!(dropped(Backend::chat_only("gpt-5"), Messages, &body), ["cache_control"]);

    let added = OPENROUTER.prepare(Messages, &body).unwrap().added;
    assert!(added.named_in(StatusCode::BAD_REQUEST, b"unknown field cache_control").cache_markers);
}

#[test]
fn a_marker_moves_from_a_part_that_cannot_carry_it() {
    let marker = json!({"type": "ephemeral"});
    let image = json!({"type": "base64", "media_type": "image/png", "data": "AAAA"});
    let rows = [
        (ANTHROPIC, ChatCompletions, json!({"type": "text", "text": "", "cache_control": marker})),
        (CONVERSE, Messages, json!({"type": "text", "text": " ", "cache_control": marker})),
        (OPENROUTER, Messages, json!({"type": "image", "source": image, "cache_control": marker})),
    ];
    for (backend, client, part) in rows {
        let body = json!({"messages": [{"role": "user", "content": [{"type": "text", "text": "a"}, part]}]});
        assert_eq!(marked(&backend.sent(client, &body)), "a", "{part}");
    }
}

#[test]
fn the_last_breakpoints_become_markers() {
    let part =
        |text| json!({"type": "input_text", "text": text, "prompt_cache_breakpoint": {"mode": "explicit"}});
    for (mode, expected) in [("explicit", "bcde"), ("implicit", "cdeg")] {
        let mut body = conversation(Responses, "saFg");
        body["input"][1]["content"] = json!(["a", "b", "c", "d", "e"].map(part));
        body["prompt_cache_options"] = json!({"mode": mode});
        for backend in [ANTHROPIC, CONVERSE, OPENROUTER] {
            assert_eq!(marked(&backend.sent(Responses, &body)), expected, "{mode} at {backend:?}");
            assert_eq!(dropped(backend, Responses, &body), ["prompt_cache_options"]);
        }
        let elsewhere = dropped(Backend::chat_only("gpt-5"), Responses, &body);
        assert!(elsewhere.contains(&"input[].content[].prompt_cache_breakpoint".to_owned()), "{elsewhere:?}");
    }
}

#[test]
fn a_scope_goes_with_its_beta() {
    let body = |marker: Value| {
        let block = json!({"type": "text", "text": "scope", "cache_control": marker});
        json!({"system": [block], "tools": [{"name": "f", "cache_control": marker}], "messages": [{"content": [block]}]})
    };
    let scoped = Bytes::from(body(json!({"scope": "global", "type": "ephemeral"})).to_string());
    let sent = without_betas(&scoped, ["prompt-caching-scope-2026-01-05"].into_iter());
    assert_eq!(serde_json::from_slice::<Value>(&sent).unwrap(), body(json!({"type": "ephemeral"})));
}

#[test]
fn nova_gets_no_cache_point_among_its_tools() {
    let body = json!({"tools": [{"name": "f", "cache_control": {"type": "ephemeral"}}]});
    let tools =
        |backend: Backend| backend.sent(Messages, &body)["toolConfig"]["tools"].as_array().unwrap().len();
    assert_eq!(tools(CONVERSE), 2);
    assert_eq!(tools(Backend::new(Schema::AwsBedrock, "us.amazon.nova-pro-v1:0")), 1);
}
