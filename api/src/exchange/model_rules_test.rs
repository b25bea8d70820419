//! Each model is called through an API that serves it, with an effort level that it accepts.

use serde_json::{Value, json};

use super::pairs_test::{Backend, CLIENTS};
use crate::endpoint::Endpoint::{ChatCompletions, Messages};
use crate::endpoint::Schema::{AwsBedrock, AwsOpenAi, AzureOpenAi, GcpVertexAi, OpenAi};

#[test]
fn responses_only_models_serve_every_client() {
    #[rustfmt::skip]
    let models = [
        "gpt-5.5-pro", "gpt-5-pro-2025-10-06", "o1-pro", "o3-pro-2025-06-10", "gpt-5.3-codex", "gpt-5.1-codex-max",
        "codex-mini-latest", "o4-mini-deep-research", "computer-use-preview-2025-03-11", "gpt-5.6-cyber",
        "gpt-daybreak-red-latest", "gpt-rosalind-research", "gpt-6.2-astra-law", "gpt-6-luna-healthcare",
    ];
    for backend in
        models.iter().flat_map(|model| [OpenAi, AzureOpenAi].map(|schema| Backend::new(schema, model)))
    {
        for (client, stream) in CLIENTS.into_iter().flat_map(|client| [(client, false), (client, true)]) {
            let request = backend.prepare(client, &json!({"stream": stream})).unwrap();
            assert!(
                request.path.contains("/responses") && request.may_fall_back_to_chat,
                "{client:?} {backend:?}"
            );
            assert_eq!(request.response_context.wants_stream(), stream);
        }
    }
}

#[test]
fn chat_requests_are_translated_only_where_needed() {
    let tools = json!({"tools": [{"type": "function", "function": {"name": "f"}}]});
    #[rustfmt::skip]
    let rows = [
        (OpenAi,      "gpt-6-astra",        tools.clone(),          true,  "no effort allows tools in chat"),
        (OpenAi,      "gpt-6-astra",        json!({}),              false, "no tools"),
        (OpenAi,      "gpt-6-sol",          tools.clone(),          false, "the client may turn reasoning off"),
        (AzureOpenAi, "EU-GPT-5-Codex",     json!({}),              true,  "the deployment names its model"),
        (AzureOpenAi, "gpt-5-prod",         json!({}),              false, "not `-pro`"),
        (AzureOpenAi, "gpt-4o-law",         json!({}),              false, "older than these variants"),
        (AzureOpenAi, "gpt-35-turbo",       tools,                  false, "3.5, not 35"),
        (OpenAi,      "deepseek-v4-pro",    json!({}),              false, "another vendor"),
        (OpenAi,      "openai/gpt-5-pro",   json!({}),              false, "another gateway translates"),
        (OpenAi,      "gpt-5-pro",          json!({"n": 2}),        false, "a proxy may serve it"),
        (OpenAi,      "gpt-5-pro",          json!({"stop": ["x"]}), true,  "the gateway applies it"),
    ];
    for (schema, model, body, translated, why) in rows {
        let request = Backend::new(schema, model).prepare(ChatCompletions, &body).unwrap();
        assert_eq!(request.translated, translated, "{model}: {why}");
    }
}

#[test]
fn responses_requests_have_the_fields_their_model_requires() {
    let body = json!({"max_tokens": 1, "temperature": 0.2, "prompt_cache_key": "k"});
    #[rustfmt::skip]
    let rows = [
        ("gpt-5.3-codex",        "max_output_tokens", json!(16)),
        ("gpt-5.3-codex",        "temperature",       Value::Null),
        ("gpt-5.3-codex",        "prompt_cache_key",  json!("k")),
        ("o3-deep-research",     "tools",             json!([{"type": "web_search_preview"}])),
        ("computer-use-preview", "truncation",        json!("auto")),
        ("computer-use-preview", "include",           json!([])),
    ];
    for (model, field, expected) in rows {
        assert_eq!(
            Backend::new(OpenAi, model).sent(ChatCompletions, &body)[field],
            expected,
            "{model} {field}"
        );
    }
}

#[test]
fn effort_levels_match_the_model() {
    const CHAT: &str = "/reasoning_effort";
    const RESPONSES: &str = "/reasoning/effort";
    const CONVERSE: &str = "/outputConfig/effort";
    const LEVEL: &str = "/generationConfig/thinkingConfig/thinkingLevel";
    #[rustfmt::skip]
    let rows = [
        (OpenAi,      "gpt-6-astra",                     "none",   CHAT,      Some("low")),
        (OpenAi,      "gpt-6.2-sol-2026-11-01",          "none",   CHAT,      Some("low")),
        (AwsOpenAi,   "us.openai.gpt-6.1-sol",           "none",   CHAT,      Some("low")),
        (OpenAi,      "gpt-6-luna",                      "none",   CHAT,      Some("none")),
        (OpenAi,      "gpt-6.1-terra",                   "none",   CHAT,      Some("none")),
        (OpenAi,      "gpt-6-astra",                     "max",    RESPONSES, Some("max")),
        (OpenAi,      "gpt-5.6-sol",                     "max",    RESPONSES, Some("max")),
        (OpenAi,      "gpt-5.5",                         "max",    CHAT,      Some("xhigh")),
        (OpenAi,      "o3-deep-research",                "high",   RESPONSES, Some("medium")),
        (OpenAi,      "ft:gpt-4.1:acme::a1",             "high",   CHAT,      None),
        (OpenAi,      "openai/gpt-oss-120b",             "max",    CHAT,      Some("high")),
        (OpenAi,      "grok-4.20-0309-reasoning",        "high",   CHAT,      None),
        (OpenAi,      "grok-4.3",                        "max",    CHAT,      Some("high")),
        (OpenAi,      "gemini-3.1-pro-preview",          "none",   CHAT,      Some("low")),
        (AwsBedrock,  "anthropic.claude-opus-4-5",       "max",    CONVERSE,  Some("high")),
        (AwsBedrock,  "anthropic.claude-haiku-4-5",      "high",   CONVERSE,  None),
        (AwsBedrock,  "anthropic.claude-mythos-preview", "xhigh",  CONVERSE,  Some("high")),
        (GcpVertexAi, "gemini-3.1-flash-image",          "low",    LEVEL,     Some("MINIMAL")),
        (GcpVertexAi, "gemini-3.1-flash-image",          "medium", LEVEL,     Some("HIGH")),
        (GcpVertexAi, "gemini-3-pro-image",              "low",    LEVEL,     None),
        (GcpVertexAi, "gemini-2.5-flash-image",          "low",    "/generationConfig/thinkingConfig", None),
    ];
    for (schema, model, effort, pointer, expected) in rows {
        let body = match effort {
            "none" => json!({"thinking": {"type": "disabled"}}),
            _ => {
                json!({"thinking": {"type": "enabled", "budget_tokens": 2000}, "output_config": {"effort": effort}})
            }
        };
        let sent = Backend::new(schema, model).sent(Messages, &body);
        assert_eq!(sent.pointer(pointer), expected.map(Value::from).as_ref(), "{model} {effort}: {sent}");
    }
    let body = json!({"thinking": {"type": "disabled"}, "tools": [{"name": "f"}]});
    assert_eq!(Backend::new(OpenAi, "gpt-6-astra").sent(Messages, &body)["reasoning"]["effort"], "low");
    assert_eq!(Backend::chat_only("gpt-6-astra").sent(Messages, &body)["reasoning_effort"], "low");
}
