//! Requests without an output cap, at backends whose API requires one.

use serde_json::{Value, json};
use tollgate_harness::formats::Format;
use tollgate_harness::manifest::{GATEWAY, anthropic, route};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest};

const PRICES: &str = "---
kind: PriceList
metadata: {name: own}
spec: {prices: [{models: [listed], maxOutputTokens: 7000}]}
";
const BUDGET: &str = "---
kind: Budget
metadata: {name: small}
spec: {unit: outputTokens, limit: 9000, window: {lifetime: true}}
";

/// The model `small` accepts a cap of up to 10,000 tokens.
async fn start(resources: &str) -> (Gateway, Mock) {
    let mock = Mock::start(|request| {
        let body: Value = serde_json::from_slice(request.body()).unwrap();
        if body["model"] == "small" && body["max_tokens"].as_u64() > Some(10_000) {
            Script::json(400, r#"{"error":{"message":"max_tokens is too large"}}"#)
        } else if body["stream"] == true {
            Script::stream(Format::Messages.stream(&["ok"]))
        } else {
            Script::json(200, Format::Messages.response("ok"))
        }
    })
    .await;
    let rules = route("all", "", "  - {models: ['*'], backendRefs: [{name: claude}]}\n");
    let manifest = GATEWAY.to_owned() + &anthropic("claude", &mock.address.to_string()) + &rules + resources;
    (Gateway::start(&manifest).await, mock)
}

fn uncapped(model: &str) -> [TestRequest; 5] {
    let messages = json!([{"role": "user", "content": "hi"}]);
    [
        ("/v1/chat/completions", json!({"model": model, "messages": messages})),
        ("/cohere/v2/chat", json!({"model": model, "messages": messages})),
        ("/v1/responses", json!({"model": model, "input": "hi"})),
        (
            &format!("/v1beta/models/{model}:generateContent"),
            json!({"contents": [{"parts": [{"text": "hi"}]}]}),
        ),
        (
            &format!("/model/{model}/converse"),
            json!({"messages": [{"role": "user", "content": [{"text": "hi"}]}]}),
        ),
    ]
    .map(|(path, body)| TestRequest::post(path, body.to_string()))
}

fn caps_sent(mock: &Mock) -> Vec<u64> {
    let cap = |body: &[u8]| serde_json::from_slice::<Value>(body).unwrap()["max_tokens"].as_u64().unwrap();
    mock.take_requests().iter().map(|request| cap(request.body())).collect()
}

#[tokio::test]
async fn no_cap_means_the_models_maximum() {
    let (gateway, mock) = start(PRICES).await;
    #[rustfmt::skip]
    let rows: [(&str, &[u64]); 5] = [
        ("claude-sonnet-4-5",       &[64_000]),
        ("claude-opus-4-6",         &[128_000]),
        ("claude-3-haiku-20240307", &[4_096]),
        ("listed",                  &[7_000]),
        ("small",                   &[32_000, 16_000, 8_000]),
    ];
    for (model, caps) in rows {
        for request in uncapped(model) {
            gateway.send(&request).await.expect(200);
            assert_eq!(caps_sent(&mock), caps, "{model}");
        }
    }
}

#[tokio::test]
async fn a_budget_below_the_models_maximum_still_serves() {
    let (gateway, mock) = start(BUDGET).await;
    for request in uncapped("claude-sonnet-4-5") {
        gateway.send(&request).await.expect(200);
        let caps = caps_sent(&mock);
        assert!(matches!(caps[..], [8_000..=9_000]), "{caps:?}");
    }
}
