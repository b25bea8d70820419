//! A citation stays on its passage if a Guardrail changes the text before it.

use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, anthropic, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest};

const GUARDRAIL: &str = "---
kind: Guardrail
metadata: {name: mail}
spec: {rules: [{name: mail, detect: [email], action: Mask, applyTo: Responses}]}
";

/// Claude's stream of an address in two pieces, and then of a cited passage.
fn stream() -> Vec<String> {
    let start = |index| json!({"type": "content_block_start", "index": index, "content_block": {"type": "text", "text": ""}});
    let delta = |index, delta: Value| json!({"type": "content_block_delta", "index": index, "delta": delta});
    let text = |index, text| delta(index, json!({"type": "text_delta", "text": text}));
    let stop = |index| json!({"type": "content_block_stop", "index": index});
    let citation = json!({"type": "web_search_result_location", "url": "https://example.com", "title": "t"});
    let events = [
        json!({"type": "message_start", "message": {"id": "m", "model": "m", "content": [], "usage": {"input_tokens": 1}}}),
        start(0),
        text(0, "Søk for a@exa"),
        text(0, "mple.com: "),
        stop(0),
        start(1),
        delta(1, json!({"type": "citations_delta", "citation": citation})),
        text(1, "CITED"),
        stop(1),
        json!({"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": 9}}),
        json!({"type": "message_stop"}),
    ];
    events
        .iter()
        .map(|event| format!("event: {}\ndata: {event}\n\n", event["type"].as_str().unwrap()))
        .collect()
}

#[tokio::test]
async fn streamed_citations_follow_a_masked_value() {
    let mock = Mock::start(|_| Script::stream(stream())).await;
    let routes = route("all", "", &rule("claude", "{name: claude}", ""));
    let gateway = Gateway::start(
        &[GATEWAY, &anthropic("claude", &mock.address.to_string()), &routes, GUARDRAIL].concat(),
    )
    .await;
    let responses = TestRequest::responses("claude").with("tools", json!([{"type": "web_search"}]));
    let chat = TestRequest::chat("claude").with("web_search_options", json!({}));
    for (request, delta, citations) in [
        (responses, "/delta", &["/annotation", "/response/output/0/content/0/annotations/0"][..]),
        (chat, "/choices/0/delta/content", &["/choices/0/delta/annotations/0/url_citation"]),
    ] {
        let events = gateway.send(&request.streamed()).await.expect(200).events();
        let events: Vec<Value> =
            events.iter().filter_map(|event| serde_json::from_str(&event.data).ok()).collect();
        let text: String = events.iter().filter_map(|event| event.pointer(delta)?.as_str()).collect();
        assert!(text.contains("[EMAIL_"), "{text}");
        for path in citations {
            let citation = events.iter().find_map(|event| event.pointer(path)).unwrap();
            let [start, end] = ["start_index", "end_index"]
                .map(|name| usize::try_from(citation[name].as_u64().unwrap()).unwrap());
            assert_eq!(text.chars().take(end).skip(start).collect::<String>(), "CITED", "{path}");
        }
    }
}
