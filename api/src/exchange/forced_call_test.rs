//! Tests forced tool calls at a model that cannot be forced.

use serde_json::{Value, json};

use super::forces_call;
use super::pairs_test::{Backend, received, stream_of};
use crate::endpoint::Endpoint::{self, ChatCompletions, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;

const UNFORCEABLE: Backend = Backend::new(Schema::Anthropic, "claude-opus-5-5");

/// A request of each API that forces the tool `extract`.
fn requests() -> [(Endpoint, Value); 4] {
    let schema = json!({"type": "object"});
    let config = json!({"functionCallingConfig": {"mode": "ANY", "allowedFunctionNames": ["extract"]}});
    #[rustfmt::skip]
    let requests = [
        (ChatCompletions, json!({"tools": [{"type": "function", "function": {"name": "extract"}}], "tool_choice": {"type": "function", "function": {"name": "extract"}}})),
        (Responses, json!({"tools": [{"type": "function", "name": "extract"}], "tool_choice": "required"})),
        (Messages, json!({"max_tokens": 99, "tools": [{"name": "extract", "input_schema": schema}], "tool_choice": {"type": "tool", "name": "extract"}})),
        (GenerateContent, json!({"tools": [{"functionDeclarations": [{"name": "extract"}]}], "toolConfig": config})),
    ];
    requests
}

#[test]
fn only_a_model_that_cannot_be_forced_gets_an_instruction() {
    for (client, body) in requests() {
        assert!(forces_call(client, body.to_string().as_bytes()), "{client:?}");
        assert!(!forces_call(client, br#"{"tool_choice": "auto"}"#));
        let sent = UNFORCEABLE.sent(client, &body);
        assert_eq!(sent["tool_choice"]["type"], "auto", "{client:?}");
        assert!(sent["messages"].to_string().contains("Respond by calling"), "{sent}");

        let sent = Backend::new(Schema::Anthropic, "claude-opus-5").sent(client, &body);
        assert!(sent["tool_choice"]["type"] != "auto" && !sent.to_string().contains("Respond by"), "{sent}");
    }
}

#[test]
fn a_response_without_the_call_is_a_failure_whose_usage_is_known() {
    let call = json!({"type": "tool_use", "id": "t", "name": "extract", "input": {}});
    let text = json!({"type": "text", "text": "No."});
    let rows = [(&call, "tool_use", false), (&text, "end_turn", true), (&text, "max_tokens", false)];
    for (client, mut body) in requests() {
        for (block, stop, fails) in rows {
            let usage = json!({"input_tokens": 7, "output_tokens": 3});
            let whole = json!({"id": "m", "type": "message", "role": "assistant", "model": "m", "content": [block], "stop_reason": stop, "usage": usage});
            let stream = stream_of(&[
                json!({"type": "message_start", "message": {"id": "m", "model": "m", "usage": {"input_tokens": 7}}}),
                json!({"type": "content_block_start", "index": 0, "content_block": block}),
                json!({"type": "content_block_stop", "index": 0}),
                json!({"type": "message_delta", "delta": {"stop_reason": stop}, "usage": usage}),
                json!({"type": "message_stop"}),
            ]);
            body["stream"] = json!(false);
            let request = UNFORCEABLE.prepare(client, &body).unwrap();
            let (_, whole_stats, _) = super::streams_test::pass(
                request.response_context.begin(false),
                &[whole.to_string().as_bytes()],
            );
            body["stream"] = json!(true);
            let (events, stream_stats) = received(&UNFORCEABLE.prepare(client, &body).unwrap(), &stream);
            assert_eq!(
                json!(events).to_string().contains("required tool call"),
                fails,
                "{client:?} {events:?}"
            );
            for stats in [whole_stats, stream_stats] {
                assert_eq!(
                    (stats.failed, stats.usage.map(|usage| usage.output)),
                    (fails, Some(3)),
                    "{client:?} {stop}"
                );
            }
        }
    }
}
