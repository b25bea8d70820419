//! Google's Interactions API. The provider's responses follow the types in `google.genai.interactions`.

use std::sync::atomic::{AtomicUsize, Ordering};

use http::Method;
use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, KeyKind, backend, key, price_list, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest};

const PATH: &str = "/v1beta/interactions";
const PROVIDER_ID: &str = "v1_ChdfabcDEF";
/// 600 fresh, 400 cached and 50 tool tokens of input, 20 + 30 of output, and two searches.
const COST_NANO_USD: u64 = 650 * 1_000 + 400 * 100 + 50 * 10_000 + 2 * 14_000_000;
const PRICES: &str = r#"{models: ["gemini-3*"], perMillionTokens: {input: "1", cachedInput: "0.1", output: "10"},
    perThousandCalls: {webSearch: "14"}}"#;
const CALLERS: &str = "---
kind: Consumer
metadata: {name: alice}
spec: {apiKeys: [{key: key-of-alice}]}
---
kind: Consumer
metadata: {name: bob}
spec: {apiKeys: [{key: key-of-bob}]}
---
kind: Budget
metadata: {name: all}
spec: {limit: 100 USD, window: {every: month}}
";

fn finished() -> Value {
    let usage = json!({
        "total_input_tokens": 1_000, "total_cached_tokens": 400, "total_tool_use_tokens": 50, "total_output_tokens": 20,
        "total_thought_tokens": 30, "total_tokens": 1_100, "grounding_tool_count": [{"type": "google_search", "count": 2}],
        "input_tokens_by_modality": [{"modality": "text", "tokens": 1_000}],
    });
    let step =
        json!({"type": "model_output", "content": [{"type": "text", "text": "Write to ann@example.com."}]});
    json!({"id": PROVIDER_ID, "model": "gemini-3.5-flash", "status": "completed", "steps": [step], "usage": usage})
}

fn events() -> Vec<String> {
    let delta =
        |text| json!({"event_type": "step.delta", "index": 0, "delta": {"type": "text", "text": text}});
    let mut last = finished();
    last.as_object_mut().unwrap().remove("steps");
    let events = [
        json!({"event_type": "interaction.created", "interaction": {"id": PROVIDER_ID, "status": "in_progress"}}),
        json!({"event_type": "interaction.status_update", "interaction_id": PROVIDER_ID, "status": "in_progress"}),
        json!({"event_type": "step.start", "index": 0, "step": {"type": "model_output"}}),
        delta("Write to ann@exa"),
        delta("mple.com."),
        json!({"event_type": "step.stop", "index": 0}),
        json!({"event_type": "interaction.completed", "interaction": last}),
    ];
    let events = events
        .iter()
        .map(|event| format!("event: {}\ndata: {event}\n\n", event["event_type"].as_str().unwrap()));
    events.chain(["event: done\ndata: [DONE]\n\n".to_owned()]).collect()
}

/// A gateway in front of Google. A background interaction ends at the second poll.
pub(crate) async fn start(more: &str) -> (Mock, Gateway) {
    let polls = AtomicUsize::new(0);
    let mock = Mock::start(move |request| {
        let body: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        let is_known = |id: Option<&str>| id.is_none_or(|id| id.trim_end_matches("/cancel") == PROVIDER_ID);
        let in_path = request.uri().path().strip_prefix(PATH).unwrap().strip_prefix('/');
        if !is_known(in_path) || !is_known(body["previous_interaction_id"].as_str()) {
            Script::json(
                404,
                json!({"error": {"code": "not_found", "message": "no such interaction"}}).to_string(),
            )
        } else if body["background"] == true {
            polls.store(1, Ordering::SeqCst);
            Script::json(200, json!({"id": PROVIDER_ID, "status": "in_progress"}).to_string())
        } else if request.method() == Method::GET && polls.swap(0, Ordering::SeqCst) == 1 {
            Script::json(200, json!({"id": PROVIDER_ID, "status": "in_progress"}).to_string())
        } else if body["stream"] == true
            || request.uri().query().is_some_and(|query| query.contains("stream=true"))
        {
            Script::stream(events())
        } else {
            Script::json(200, finished().to_string())
        }
    })
    .await;
    let manifest = [
        GATEWAY,
        &backend("google", "{name: GCPVertexAI, prefix: v1beta}", &mock.address.to_string()),
        &key("google", KeyKind::OpenAi, "key-of-the-backend"),
        &route(
            "all",
            "",
            &(rule("gemini-3.5-flash", "{name: google}", "") + &rule("deep-research", "{name: google}", "")),
        ),
        &price_list("prices", PRICES),
        CALLERS,
        more,
    ];
    let gateway = Gateway::start(&manifest.concat()).await;
    (mock, gateway)
}

fn of(user: &str, request: TestRequest) -> TestRequest {
    request.header("x-goog-api-key", &format!("key-of-{user}"))
}

fn ask(user: &str) -> TestRequest {
    of(user, TestRequest::post(PATH, json!({"model": "gemini-3.5-flash", "input": "Who?"}).to_string()))
}

#[tokio::test]
async fn an_interaction_is_charged_once_however_it_is_delivered() {
    let (_mock, gateway) = start("").await;
    let id = gateway.send(&ask("alice")).await.expect(200).json()["id"].take();
    let streamed = gateway.send(&ask("alice").streamed()).await.expect(200);
    assert!(!streamed.text().contains(PROVIDER_ID) && streamed.text().contains("[DONE]"), "{streamed:?}");
    gateway
        .send(&of("alice", TestRequest::get(&format!("{PATH}/{}", id.as_str().unwrap()))))
        .await
        .expect(200);
    gateway.send(&ask("alice").with("background", true)).await.expect(200);

    let row = gateway.ledger_row("gemini-3.5-flash", 3).await;
    assert_eq!(
        (&row["cost_nano_usd"], &row["unknown_requests"]),
        (&json!(3 * COST_NANO_USD), &json!(0)),
        "{row}"
    );
    assert!(!gateway.metrics().await.contains("tollgate_usage_unknown_total{"));
}

#[tokio::test]
async fn only_the_owner_continues_reads_cancels_or_deletes_an_interaction() {
    let (_mock, gateway) = start("").await;
    let id = gateway.send(&ask("alice")).await.expect(200).json()["id"].take();
    let path = format!("{PATH}/{}", id.as_str().unwrap());
    for (user, status) in [("bob", 404), ("alice", 200)] {
        gateway.send(&ask(user).with("previous_interaction_id", id.clone())).await.expect(status);
        for (method, verb) in [(Method::GET, ""), (Method::POST, "/cancel"), (Method::DELETE, "")] {
            let request = TestRequest { method, ..TestRequest::get(&format!("{path}{verb}")) };
            assert!(!gateway.send(&of(user, request)).await.expect(status).text().contains(PROVIDER_ID));
        }
    }
}

#[tokio::test]
async fn guardrails_read_the_input_and_text_that_spans_events() {
    let guardrail = "---\nkind: Guardrail\nmetadata: {name: mail}\nspec: {rules: [{name: mail, detect: [email], action: Mask, applyTo: Both}]}\n";
    let (mock, gateway) = start(guardrail).await;
    let result = json!([{"type": "function_result", "call_id": "c", "result": {"id": "bob@example.com"}}]);
    let whole = gateway.send(&ask("alice").with("input", result)).await.expect(200);
    assert!(!String::from_utf8_lossy(mock.take_requests()[0].body()).contains("bob@"));

    let resumed = TestRequest::get(&format!("{PATH}/{}?stream=true", whole.json()["id"].as_str().unwrap()));
    let resumed = gateway.send(&of("alice", resumed)).await.expect(200);
    for response in [whole, resumed, gateway.send(&ask("alice").streamed()).await.expect(200)] {
        assert!(response.text().contains("Write to") && !response.text().contains("ann@"), "{response:?}");
    }
}

#[tokio::test]
async fn what_would_escape_the_budget_is_refused() {
    let (mock, gateway) = start("").await;
    let agent =
        of("alice", TestRequest::post(PATH, json!({"agent": "deep-research", "input": "Who?"}).to_string()));
    for (request, reason) in [
        (ask("alice").with("webhook_config", json!({"uris": ["https://example.com"]})), "webhook"),
        (ask("alice").with("agent", "deep-research"), "not both"),
        (agent, "price"),
    ] {
        let response = gateway.send(&request).await;
        assert!(response.status != 200 && response.text().contains(reason), "{response:?}");
    }
    assert!(mock.take_requests().is_empty());
}
