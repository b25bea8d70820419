//! Tests that a response keeps all of its content, and says truthfully how it has ended and what it has used.

use http::StatusCode;
use serde_json::{Value, json};

use super::effective_status;
use super::pairs_test::{Backend, received, stream_of};
use crate::endpoint::Endpoint::{ChatCompletions, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;

const VLLM: Backend = Backend::chat_only("qwen3");
const GEMINI: Backend = Backend::new(Schema::GcpVertexAi, "gemini-3.5-flash");

fn completion(choice: &Value, usage: &Value) -> String {
    json!({"id": "c", "model": "m", "choices": [choice], "usage": usage}).to_string()
}

/// What a Messages client gets for a chat completion with this choice.
fn as_message(choice: &Value) -> Value {
    let request = VLLM.prepare(Messages, &json!({"max_tokens": 9, "stop_sequences": ["END"]})).unwrap();
    received(&request, &completion(choice, &Value::Null)).0.remove(0)
}

#[test]
fn a_stop_sequence_edits_only_the_text() {
    let gpt = Backend::chat_only("gpt-5");
    let request = gpt.prepare(ChatCompletions, &json!({"stop": ["END"]})).unwrap();
    let citation = |end| json!({"type": "url_citation", "url_citation": {"end_index": end}});
    let untouched = json!({"message": {"content": "a", "function_call": {"name": "f"}}, "finish_reason": "function_call"});
    assert_eq!(received(&request, &completion(&untouched, &Value::Null)).0[0]["choices"][0], untouched);
    let long = json!({"message": {"content": "abc END def", "annotations": [citation(3), citation(11)], "own": 1}, "finish_reason": "length"});
    let cut = json!({"message": {"content": "abc ", "annotations": [citation(3)], "own": 1}, "finish_reason": "stop"});
    assert_eq!(received(&request, &completion(&long, &Value::Null)).0[0]["choices"][0], cut);

    let request = gpt.prepare(ChatCompletions, &json!({"stop": ["END"], "stream": true})).unwrap();
    for (pieces, expected) in [(["a E", "N", "D b"], "a "), (["a E", "N", " b E"], "a EN b E")] {
        let mut chunks = pieces
            .map(|text| json!({"own": 1, "choices": [{"index": 0, "delta": {"content": text}}]}))
            .to_vec();
        chunks.push(json!({"own": 1, "choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]}));
        let (events, _) = received(&request, &(stream_of(&chunks) + "data: [DONE]\n\n"));
        let text: String =
            events.iter().filter_map(|event| event["choices"][0]["delta"]["content"].as_str()).collect();
        assert_eq!(text, expected);
        assert!(events.iter().all(|event| event["own"] == 1), "{events:?}");
    }
}

#[test]
fn a_call_after_a_stop_sequence_is_kept_with_its_finish_reason() {
    let calls = json!([{"index": 0, "id": "c", "function": {"name": "f", "arguments": "{}"}}]);
    let whole =
        json!({"message": {"content": "a END b", "tool_calls": calls}, "finish_reason": "tool_calls"});
    let choices = [
        json!({"delta": {"content": "a END b"}}),
        json!({"delta": {"tool_calls": calls}}),
        json!({"delta": {}, "finish_reason": "tool_calls"}),
    ];
    let stream = stream_of(&choices.map(|choice| json!({"choices": [choice]}))) + "data: [DONE]\n\n";
    let clients = [
        (ChatCompletions, "stop", r#"reason":"tool_calls""#),
        (Messages, "stop_sequences", r#"reason":"tool_use""#),
    ];
    for (client, field, reason) in clients {
        for response in [&completion(&whole, &Value::Null), &stream] {
            let body = json!({field: ["END"], "max_tokens": 99, "stream": *response == stream});
            let got =
                json!(received(&Backend::chat_only("gpt-5").prepare(client, &body).unwrap(), response).0)
                    .to_string();
            assert!(got.contains(reason) && got.contains(r#""name":"f""#) && !got.contains("END"), "{got}");
        }
    }
}

#[test]
fn the_end_of_a_response_is_reported_as_it_was() {
    let matched =
        as_message(&json!({"message": {"content": "a"}, "finish_reason": "stop", "stop_reason": "END"}));
    assert_eq!(
        (&matched["stop_reason"], &matched["stop_sequence"]),
        (&json!("stop_sequence"), &json!("END"))
    );
    let token =
        as_message(&json!({"message": {"content": "a"}, "finish_reason": "stop", "stop_reason": 151_645}));
    assert_eq!(token["stop_reason"], "end_turn");
    assert_eq!(as_message(&json!({"finish_reason": "content_filter"}))["stop_reason"], "refusal");

    let paused =
        json!({"id": "m", "content": [{"type": "text", "text": "Searching."}], "stop_reason": "pause_turn"});
    let claude = Backend::new(Schema::Anthropic, "claude-opus-5");
    let ends = [
        (ChatCompletions, "/choices/0/finish_reason", "length"),
        (Responses, "/status", "incomplete"),
        (GenerateContent, "/candidates/0/finishReason", "MAX_TOKENS"),
    ];
    for (client, pointer, expected) in ends {
        let (bodies, _) = received(&claude.prepare(client, &json!({})).unwrap(), &paused.to_string());
        assert_eq!(bodies[0].pointer(pointer), Some(&json!(expected)));
    }
}

#[test]
fn null_arguments_are_no_arguments() {
    let call = |arguments| json!({"tool_calls": [{"index": 0, "id": "c", "function": {"name": "f", "arguments": arguments}}]});
    assert_eq!(
        as_message(&json!({"message": call("null"), "finish_reason": "tool_calls"}))["content"][0]["input"],
        json!({})
    );

    let request = VLLM.prepare(Messages, &json!({"max_tokens": 9, "stream": true})).unwrap();
    let choices = [json!({"delta": call("nu")}), json!({"delta": call("ll"), "finish_reason": "tool_calls"})];
    let (events, _) = received(
        &request,
        &(stream_of(&choices.map(|choice| json!({"choices": [choice]}))) + "data: [DONE]\n\n"),
    );
    let arguments: String =
        events.iter().filter_map(|event| event["delta"]["partial_json"].as_str()).collect();
    assert!(["", "{}"].contains(&&*arguments), "{arguments}");
}

#[test]
fn each_token_is_billed_once_and_as_what_it_is() {
    let audio = json!({"prompt_tokens": 10, "completion_tokens": 5, "total_tokens": 45, "prompt_tokens_details": {"audio_tokens": 30}});
    let response = completion(&json!({"message": {"content": "a"}, "finish_reason": "stop"}), &audio);
    let usage =
        received(&VLLM.prepare(ChatCompletions, &json!({})).unwrap(), &response).1.billed_usage().unwrap();
    assert_eq!((usage.input, usage.output), (40, 5));

    let searched = json!({"webSearchQueries": ["tolls"]});
    let tool_use = json!({"promptTokenCount": 10, "toolUsePromptTokenCount": 900, "candidatesTokenCount": 5, "totalTokenCount": 915});
    let thinking = |total| json!({"promptTokenCount": 10, "candidatesTokenCount": 50, "thoughtsTokenCount": 40, "totalTokenCount": total});
    let rows = [
        (json!({"groundingMetadata": searched}), &tool_use, (10, 5)),
        (json!({"groundingMetadata": searched, "urlContextMetadata": {}}), &tool_use, (910, 5)),
        (json!({}), &tool_use, (910, 5)),
        (json!({}), &thinking(60), (10, 50)),
        (json!({}), &thinking(100), (10, 90)),
    ];
    for (mut candidate, usage, expected) in rows {
        candidate["finishReason"] = json!("STOP");
        let response = json!({"candidates": [candidate], "usageMetadata": usage}).to_string();
        let usage = received(&GEMINI.prepare(GenerateContent, &json!({})).unwrap(), &response)
            .1
            .billed_usage()
            .unwrap();
        assert_eq!((usage.input, usage.output), expected, "{response}");
    }
}

#[test]
fn usage_beside_an_error_is_final() {
    let text = json!({"choices": [{"delta": {"content": "a"}}]});
    let error = json!({"error": {"message": "lost"}, "choices": [], "usage": {"prompt_tokens": 7, "completion_tokens": 3}});
    for (client, cap) in
        [(ChatCompletions, "max_tokens"), (Messages, "max_tokens"), (Responses, "max_output_tokens")]
    {
        let request = VLLM.prepare(client, &json!({cap: 99, "stream": true})).unwrap();
        let (_, stats) = received(&request, &stream_of(&[text.clone(), error.clone()]));
        assert!(stats.failed && stats.has_final_usage(), "{client:?}");
        assert_eq!(stats.usage.map(|usage| (usage.input, usage.output)), Some((7, 3)));
    }
}

#[test]
fn a_rejected_key_and_an_unknown_model_are_recognized_whatever_their_status() {
    let rows = [
        ("Incorrect API key provided: xa***. You can obtain one from the console.", 401),
        ("The provided model identifier is invalid.", 404),
        ("The model `x` has been retired.", 404),
        ("Invalid value for 'name': 'incorrect api key'", 400),
    ];
    for (message, expected) in rows {
        let body = json!({"error": {"message": message}}).to_string();
        assert_eq!(effective_status(StatusCode::BAD_REQUEST, body.as_bytes()), expected, "{message}");
    }
}

#[test]
fn a_request_fits_the_rules_of_bedrock() {
    let schema = json!({"type": "object", "properties": {"a": {"type": "string"}}, "required": ["a"], "additionalProperties": false});
    let tools =
        json!([{"type": "function", "function": {"name": "f", "strict": true, "parameters": schema}}]);
    for (model, is_strict) in
        [("us.anthropic.claude-sonnet-4-6", true), ("us.anthropic.claude-opus-5", false)]
    {
        let sent = Backend::new(Schema::AwsBedrock, model).sent(ChatCompletions, &json!({"tools": tools}));
        assert_eq!(sent.to_string().contains("strict"), is_strict, "{model}");
    }
    let turns = [("assistant", "Hi"), ("user", "a"), ("assistant", " "), ("user", "b")];
    let messages = turns.map(|(role, text)| json!({"role": role, "content": text}));
    let sent =
        Backend::new(Schema::AwsBedrock, "meta.llama4").sent(ChatCompletions, &json!({"messages": messages}));
    let roles: Vec<&Value> =
        sent["messages"].as_array().unwrap().iter().map(|message| &message["role"]).collect();
    assert_eq!(roles, ["user", "assistant", "user"]);
}

#[test]
fn a_system_message_changes_the_effort_and_the_tools_and_may_expire() {
    let tool = |name| json!({"name": name, "input_schema": {"type": "object"}});
    let changes = json!([
        {"type": "tool_removal", "tool": {"type": "tool_reference", "name": "old"}},
        {"type": "tool_addition", "tool": {"type": "tool_definition", "definition": tool("new")}},
    ]);
    let body = json!({"max_tokens": 99, "output_config": {"effort": "low"}, "tools": [tool("old"), tool("kept")], "messages": [
        {"role": "user", "content": "a"},
        {"role": "system", "content": "expired", "clear_at": "next_user_message"},
        {"role": "system", "content": changes, "output_config": {"effort": "high"}},
        {"role": "user", "content": "b"},
        {"role": "system", "content": "current", "clear_at": "next_user_message"},
    ]});
    let sent = Backend::chat_only("gpt-5").sent(Messages, &body);
    let all = |list: &str, pointer| -> Value {
        sent[list].as_array().unwrap().iter().map(|item| item.pointer(pointer).cloned()).collect()
    };
    assert_eq!(sent["reasoning_effort"], "high");
    assert_eq!(all("tools", "/function/name"), json!(["kept", "new"]));
    assert_eq!(all("messages", "/content"), json!(["a", "b", "current"]));
}

#[test]
fn claude_behind_a_proxy_gets_cache_markers_and_other_models_do_not() {
    let turns = [("user", "a ".repeat(4_000)), ("assistant", "b".to_owned()), ("user", "c".to_owned())];
    let body = json!({"messages": turns.map(|(role, text)| json!({"role": role, "content": text}))});
    let sent = Backend::chat_only("anthropic/claude-opus-5").sent(ChatCompletions, &body);
    let marked = json!([{"type": "text", "text": "c", "cache_control": {"type": "ephemeral"}}]);
    assert_eq!(sent["messages"][2]["content"], marked);
    assert_eq!(VLLM.sent(ChatCompletions, &body)["messages"], body["messages"]);
}
