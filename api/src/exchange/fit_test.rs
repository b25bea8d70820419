//! A request in the backend's own dialect is fitted to a model that the gateway chose.

use serde_json::{Value, json};

use super::pairs_test::{Backend, history_field};
use crate::endpoint::Endpoint::{self, ChatCompletions, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;

/// A row has the model, the client's settings, the settings that are sent, and the names reported as dropped.
fn check(client: Endpoint, schema: Schema, rows: &[(&'static str, Value, Value, &str)]) {
    for (model, settings, expected, dropped) in rows {
        let request = Backend::new(schema, model).prepare(client, settings).unwrap();
        assert!(!request.translated, "{model} {settings}");
        assert_eq!(request.response_context.dropped().names().join(" "), *dropped, "{model} {settings}");
        let mut sent: Value = serde_json::from_slice(&request.body.concat()).unwrap();
        sent.as_object_mut().unwrap().retain(|name, _| name != "model" && name != history_field(client));
        assert_eq!(sent, *expected, "{model} {settings}");
    }
}

#[test]
fn chat_requests() {
    #[rustfmt::skip]
    let rows = [
        ("gpt-5",         json!({"max_tokens": 9, "temperature": 0.2, "novel": 1}), json!({"max_completion_tokens": 9, "novel": 1}), "temperature"),
        ("gpt-5",         json!({"max_tokens": 9, "max_completion_tokens": 7}),     json!({"max_completion_tokens": 7}), ""),
        ("o3",            json!({"top_p": 0.5, "presence_penalty": 1, "seed": 1}),  json!({"seed": 1}), "top_p presence_penalty"),
        ("gpt-5",         json!({"reasoning_effort": "none"}),                      json!({"reasoning_effort": "minimal"}), ""),
        ("gpt-5",         json!({"reasoning_effort": "novel"}),                     json!({"reasoning_effort": "novel"}), ""),
        ("gpt-5.1",       json!({"temperature": 0.2, "stop": []}),                  json!({"temperature": 0.2, "stop": []}), ""),
        ("gpt-4o",        json!({"max_tokens": 9, "reasoning_effort": "low"}),      json!({"max_tokens": 9}), "reasoning_effort"),
        ("mistral-large", json!({"max_completion_tokens": 9, "top_p": 0.5}),        json!({"max_tokens": 9, "top_p": 0.5}), ""),
        ("ft:o4-mini:a",  json!({"max_completion_tokens": 9}),                      json!({"max_completion_tokens": 9}), ""),
    ];
    check(ChatCompletions, Schema::OpenAi, &rows);
}

#[test]
fn responses_requests() {
    #[rustfmt::skip]
    let rows = [
        ("gpt-5",  json!({"temperature": 0.2, "top_p": 0.5}),                   json!({}), "temperature top_p"),
        ("gpt-5",  json!({"reasoning": {"effort": "max", "summary": "auto"}}),  json!({"reasoning": {"effort": "high", "summary": "auto"}}), ""),
        ("gpt-4o", json!({"reasoning": {"effort": "low"}, "temperature": 0.2}), json!({"temperature": 0.2}), "reasoning_effort"),
    ];
    check(Responses, Schema::OpenAi, &rows);
}

#[test]
fn messages_requests() {
    let both = json!({"temperature": 0.2, "top_p": 0.5});
    let budget = json!({"max_tokens": 9_000, "thinking": {"type": "enabled", "budget_tokens": 4_096}});
    let adaptive =
        json!({"max_tokens": 9_000, "thinking": {"type": "adaptive"}, "output_config": {"effort": "low"}});
    #[rustfmt::skip]
    let rows = [
        ("claude-sonnet-4-5", both.clone(),     json!({"temperature": 0.2}), "top_p"),
        ("claude-opus-5",     both.clone(),     json!({}),                   "temperature top_p"),
        ("kimi-k2",           both.clone(),     both,                        ""),
        ("claude-sonnet-4-5", adaptive.clone(), budget.clone(),              "reasoning_effort"),
        ("claude-opus-5",     budget.clone(),   adaptive,                    ""),
        ("claude-sonnet-4.5", budget.clone(),   budget,                      ""),
    ];
    check(Messages, Schema::Anthropic, &rows);
}

#[test]
fn gemini_requests() {
    let penalty = json!({"generationConfig": {"presencePenalty": 1, "topK": 3}});
    #[rustfmt::skip]
    let rows = [
        ("gemini-2.5-flash", penalty.clone(), json!({"generationConfig": {"topK": 3}}), "presence_penalty"),
        ("gemini-2.0-flash", penalty.clone(), penalty,                                  ""),
    ];
    check(GenerateContent, Schema::GcpVertexAi, &rows);
}
