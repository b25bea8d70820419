//! Translated responses have the members that the published schemas require.

use serde_json::{Value, json};
use tollgate_harness::client::Event;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route};
use tollgate_harness::{Gateway, MockProvider, TestRequest};

/// `ResponseResource` of Open Responses: the members that may be `null`, and those that may not.
const NULLABLE: &str = "completed_at incomplete_details previous_response_id instructions error reasoning usage \
    max_output_tokens max_tool_calls safety_identifier prompt_cache_key";
const NOT_NULLABLE: &str = "id object created_at status model output tools tool_choice truncation parallel_tool_calls \
    text top_p presence_penalty frequency_penalty top_logprobs temperature store background service_tier metadata";
/// `Message`, `Usage` and `MessageDeltaUsage` in Anthropic's TypeScript SDK.
const MESSAGE: &str =
    "id container content diagnostics model role stop_details stop_reason stop_sequence type usage";
const DELTA_USAGE: &str = "cache_creation_input_tokens cache_read_input_tokens input_tokens output_tokens \
    output_tokens_details server_tool_use";
const USAGE: &str = "cache_creation inference_geo service_tier speed";

async fn start(mock_provider: &MockProvider) -> Gateway {
    let rules = "  - {models: ['claude*'], backendRefs: [{name: claude}]}\n  - {models: ['*'], backendRefs: [{name: chat}]}\n";
    let backends = anthropic("claude", &mock_provider.address()) + &openai("chat", &mock_provider.address());
    Gateway::start(&(GATEWAY.to_owned() + &backends + &route("all", "", rules))).await
}

#[track_caller]
fn assert_has(object: &Value, members: &str) {
    for member in members.split_whitespace() {
        assert!(object.get(member).is_some(), "no {member} in {object}");
    }
}

#[tokio::test]
async fn open_responses() {
    let mock_provider = MockProvider::start(&["--no-auth"]).await;
    let gateway = start(&mock_provider).await;
    let plain = TestRequest::responses("claude-sonnet-4-5");
    let partial = (plain.clone().with("tools", json!([{"type": "function", "name": "f"}])))
        .with("text", json!({"verbosity": "low"}))
        .with("reasoning", json!({"summary": "auto"}));
    for request in [plain, partial] {
        let mut responses = vec![gateway.send(&request).await.expect(200).json()];
        let events = gateway.send(&request.streamed()).await.expect(200).events();
        responses.extend(events.iter().filter_map(|event| event.json().get("response").cloned()));
        assert_eq!(responses.len(), 4);
        for response in responses {
            assert_has(&response, NULLABLE);
            assert!(NOT_NULLABLE.split_whitespace().all(|member| !response[member].is_null()), "{response}");
            assert_eq!(response["completed_at"].is_u64(), response["status"] == "completed");
            assert_has(&response["reasoning"], "effort summary");
            assert_has(&response["text"], "format");
            for tool in response["tools"].as_array().unwrap() {
                assert_has(tool, "description parameters strict");
            }
        }
    }
}

#[tokio::test]
async fn anthropic_messages() {
    let mock_provider = MockProvider::start(&["--no-auth"]).await;
    let gateway = start(&mock_provider).await;
    let text = TestRequest::messages("llama");
    let call =
        (text.clone().with("tools", json!([{"name": "get_weather", "input_schema": {"type": "object"}}])))
            .with("messages", json!([{"role": "user", "content": r#"get_weather {"city":"Oslo"}"#}]));
    for (request, block) in [(text, "text citations"), (call, "input caller")] {
        let whole = gateway.send(&request).await.expect(200).json();
        let events = gateway.send(&request.streamed()).await.expect(200).events();
        let event = |kind: &str| events.iter().map(Event::json).rfind(|event| event["type"] == kind).unwrap();
        for message in [&whole, &event("message_start")["message"]] {
            assert_has(message, MESSAGE);
            assert_has(&message["usage"], &format!("{USAGE} {DELTA_USAGE}"));
        }
        assert_has(whole["content"].as_array().unwrap().last().unwrap(), block);
        assert_has(&event("content_block_start")["content_block"], block);
        assert_has(&event("message_delta")["delta"], "container stop_details stop_reason stop_sequence");
        assert_has(&event("message_delta")["usage"], DELTA_USAGE);
    }
}
