//! What the mock provider bills and reports for hidden work, over a real socket.

use serde_json::{Value, json};

use crate::options::Behaviour;
use crate::test_client::{ANTHROPIC, MockProvider, OPENAI};

const CHAT: &str = "/v1/chat/completions";
const MESSAGES: &str = "/v1/messages";
const RESPONSES: &str = "/v1/responses";

async fn start(script: &str) -> MockProvider {
    MockProvider::start(Behaviour { script: script.parse().unwrap(), ..Behaviour::default() }).await
}

/// A request of 8 input tokens that all three endpoints accept, with `fields` added or replaced.
fn request(fields: &Value) -> Value {
    let mut body = json!({"model": "m", "max_tokens": 100, "input": "hi", "messages": [{"role": "user", "content": "hi"}]});
    for (name, value) in fields.as_object().unwrap() {
        body[name] = value.clone();
    }
    body
}

#[tokio::test]
async fn silent_reasoning_is_billed_within_the_cap() {
    let mock_provider = start("reasoning=50,tokens=20").await;
    let mut billed = 0;
    let mut reasoned = 0;
    #[rustfmt::skip]
    let rows = [
        // cap  reasoning  shown
        (100,   50,        20),
        (60,    50,        10),
        (30,    30,        0),
    ];
    for (cap, reasoning, shown) in rows {
        let fields = json!({"max_tokens": cap, "stream": true});
        let events = mock_provider.post(MESSAGES, ANTHROPIC, &request(&fields)).await.events();
        let deltas = events.iter().filter(|event| event["type"] == "content_block_delta").count();
        assert_eq!(deltas as u64, shown, "{cap}");
        let usage = &events[events.len() - 2]["usage"];
        assert_eq!(usage["output_tokens"], reasoning + shown, "{cap}");
        assert_eq!(usage["output_tokens_details"]["thinking_tokens"], reasoning, "{cap}");
        billed = billed + reasoning + shown;
        reasoned += reasoning;
        assert_eq!(mock_provider.total("output_tokens").await, billed, "{cap}");
        assert_eq!(mock_provider.total("reasoning_tokens").await, reasoned, "{cap}");
    }
}

#[tokio::test]
async fn an_ignored_disconnect_bills_the_whole_response_once() {
    let mock_provider = start("ignore-disconnect,stall@5,ok").await;
    let body = request(&json!({"stream": true}));
    let stream = mock_provider.begin("POST", CHAT, OPENAI, &body.to_string()).await;
    mock_provider.wait_for_counter("open_streams", 1).await;
    drop(stream);
    mock_provider.wait_for_counter("cancelled", 1).await;
    assert_eq!(mock_provider.total("output_tokens").await, 20);
    mock_provider.post(CHAT, OPENAI, &body).await;
    assert_eq!(mock_provider.total("output_tokens").await, 40);
}

#[tokio::test]
async fn hosted_tools_are_billed_within_the_limits_of_the_request() {
    let tool =
        |kind: &str, limit: &str, max: u64| json!({"tools": [{"type": kind, "name": "web", limit: max}]});
    #[rustfmt::skip]
    let rows = [
        // path     fields                                                        added searches reported at
        (MESSAGES,  json!({}),                                                    0,    0, None),
        (MESSAGES,  tool("web_search_20250305", "max_uses", 2),                   2000, 2, Some("/usage/server_tool_use/web_search_requests")),
        (MESSAGES,  tool("web_fetch_20250910", "max_content_tokens", 200),        600,  0, None),
        (RESPONSES, json!({"tools": [{"type": "web_search"}]}),                   3000, 3, Some("/tool_usage/web_search/num_requests")),
        (RESPONSES, json!({"tools": [{"type": "web_search"}], "max_tool_calls": 0}), 0, 0, None),
        (CHAT,      json!({"web_search_options": {}}),                            1000, 1, None),
    ];
    for (path, fields, added, searches, pointer) in rows {
        let plain = start("").await;
        let busy = start("tool-uses=3,tool-tokens=1000").await;
        let headers = if path == MESSAGES { ANTHROPIC } else { OPENAI };
        plain.post(path, headers, &request(&fields)).await;
        let response = busy.post(path, headers, &request(&fields)).await.json();
        assert_eq!(busy.total("input_tokens").await, plain.total("input_tokens").await + added, "{fields}");
        assert_eq!(busy.total("searches").await, searches, "{fields}");
        if let Some(pointer) = pointer {
            assert_eq!(response.pointer(pointer), Some(&json!(searches)), "{response}");
        }
    }
}

#[tokio::test]
async fn media_is_counted_as_it_is_billed() {
    let mock_provider = start("media=1000").await;
    let body = request(&json!({
        "messages": [{"role": "user", "content": [{"type": "image"}]}],
        "input": [{"type": "item_reference", "id": "msg_1"}],
    }));
    for (path, counting, headers) in
        [(MESSAGES, "count_tokens", ANTHROPIC), (RESPONSES, "input_tokens", OPENAI)]
    {
        let counted = mock_provider.post(&format!("{path}/{counting}"), headers, &body).await.json();
        let billed = mock_provider.post(path, headers, &body).await.json();
        assert_eq!(
            [&counted["input_tokens"], &billed["usage"]["input_tokens"]],
            [7 + 85 + 1000; 2],
            "{path}"
        );
    }
}

#[tokio::test]
async fn an_unknown_conversation_cannot_be_counted() {
    let mock_provider = start("").await;
    let issued = mock_provider.post(RESPONSES, OPENAI, &request(&json!({}))).await.json()["id"].take();
    for (id, status) in [(issued, 200), (json!("resp_of_somebody"), 404)] {
        let body = request(&json!({"previous_response_id": id}));
        assert_eq!(
            mock_provider.post("/v1/responses/input_tokens", OPENAI, &body).await.status,
            status,
            "{id}"
        );
    }
}
