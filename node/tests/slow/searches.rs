//! Searches that providers bill in addition to tokens: in the ledger, the cost header and budget reservations.

use serde_json::json;

use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, backend, key, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

/// 1,000 input tokens cost 0.1 cents, a web search 1 cent and a file search 0.25 cents.
const PRICES: &str = "---
apiVersion: tollgate.dev/v1alpha1
kind: PriceList
metadata: {name: house}
spec:
  prices:
  - models: [\"*\"]
    perMillionTokens: {input: \"1\", output: \"0\"}
    perThousandCalls: {webSearch: \"10\", fileSearch: \"2.50\"}
";

/// Builds a provider's raw HTTP response, as JSON or as an event stream.
fn canned(parts: &[serde_json::Value], streamed: bool) -> &'static str {
    let (kind, body) = if streamed {
        let event = |part: &serde_json::Value| {
            let name = part["type"].as_str().map_or(String::new(), |name| format!("event: {name}\n"));
            format!("{name}data: {part}\n\n")
        };
        ("text/event-stream", parts.iter().map(event).collect::<String>())
    } else {
        ("application/json", parts[0].to_string())
    };
    let length = body.len();
    let reply = format!("HTTP/1.1 200 OK\r\ncontent-type: {kind}\r\ncontent-length: {length}\r\n\r\n{body}");
    Box::leak(reply.into_boxed_str()) // Must live until the test ends.
}

fn message(searches: u64) -> [serde_json::Value; 4] {
    let usage = |searches: u64| json!({"input_tokens": 1_000, "output_tokens": 5, "server_tool_use": {"web_search_requests": searches}});
    let complete = |searches| json!({"id": "m", "type": "message", "role": "assistant", "model": "claude", "content": [{"type": "text", "text": "Found."}], "stop_reason": "end_turn", "stop_sequence": null, "usage": usage(searches)});
    let mut initial = complete(0);
    initial["content"] = json!([]);
    [
        complete(searches),
        json!({"type": "message_start", "message": initial}),
        json!({"type": "message_delta", "delta": {"stop_reason": "end_turn", "stop_sequence": null}, "usage": usage(searches)}),
        json!({"type": "message_stop"}),
    ]
}

fn response() -> [serde_json::Value; 4] {
    let search = json!({"id": "w", "type": "web_search_call", "status": "completed", "action": {"type": "search", "queries": ["a"]}});
    let opened = json!({"id": "o", "type": "web_search_call", "status": "completed", "action": {"type": "open_page", "url": "https://a/b"}});
    let files = json!({"id": "f", "type": "file_search_call", "status": "completed", "queries": ["a"]});
    let usage = json!({"input_tokens": 1_000, "output_tokens": 5, "total_tokens": 1_005});
    let complete = json!({"id": "resp_1", "object": "response", "status": "completed", "model": "gpt", "output": [search, opened, files], "usage": usage});
    let initial =
        json!({"id": "resp_1", "object": "response", "status": "in_progress", "model": "gpt", "output": []});
    [
        complete.clone(),
        json!({"type": "response.created", "sequence_number": 0, "response": initial}),
        json!({"type": "response.output_item.done", "sequence_number": 1, "output_index": 0, "item": search}),
        json!({"type": "response.completed", "sequence_number": 2, "response": complete}),
    ]
}

fn generated() -> serde_json::Value {
    let content = json!({"role": "model", "parts": [{"text": "Found."}]});
    let grounding = json!({"webSearchQueries": ["a", "b", "a", ""]});
    json!({
        "candidates": [{"index": 0, "content": content, "finishReason": "STOP", "groundingMetadata": grounding}],
        "usageMetadata": {"promptTokenCount": 1_000, "candidatesTokenCount": 5, "totalTokenCount": 1_005},
        "modelVersion": "gemini-3.8-flash",
    })
}

#[tokio::test]
async fn searches_are_billed() {
    let claude = message(3);
    let gpt = response();
    let gemini = [generated()];
    let generate = |model: &str, method: &str| {
        let contents = json!({"contents": [{"role": "user", "parts": [{"text": "Look it up."}]}]});
        TestRequest::post(&format!("/v1beta/models/{model}:{method}"), contents.to_string())
    };
    #[rustfmt::skip]
    let cases = [
        // model,       the provider response,                 request,                                         cost in nano-dollars
        ("claude",      canned(&claude, false),                TestRequest::messages("claude"),                         31_000_000),
        ("claude-live", canned(&claude[1..], true),            TestRequest::messages("claude-live").streamed(),         31_000_000),
        ("claude-chat", canned(&claude, false),                TestRequest::chat("claude-chat"),                        31_000_000),
        ("claude-chat-live", canned(&claude[1..], true),       TestRequest::chat("claude-chat-live").streamed(),        31_000_000),
        ("gpt",         canned(&gpt, false),                   TestRequest::responses("gpt"),                           13_500_000),
        ("gpt-live",    canned(&gpt[1..], true),               TestRequest::responses("gpt-live").streamed(),           13_500_000),
        ("gemini",      canned(&gemini, false),                generate("gemini", "generateContent"),           21_000_000),
        ("gemini-live", canned(&gemini, true),                 generate("gemini-live", "streamGenerateContent?alt=sse"), 21_000_000),
    ];
    let mut manifest = GATEWAY.to_owned() + PRICES;
    let mut rules = String::new();
    let mut upstreams = Vec::new();
    for (model, reply, ..) in &cases {
        let upstream = Canned::start(reply, Then::Stall).await;
        manifest += &match model.split('-').next().unwrap() {
            "claude" => anthropic(model, &upstream.address),
            "gpt" => openai(model, &upstream.address),
            _ => {
                backend(model, "{name: GCPVertexAI, prefix: v1beta}", &upstream.address)
                    + &key(model, KeyKind::OpenAi, "key-of-the-backend")
            }
        };
        rules += &rule(model, &format!("{{name: {model}}}"), "");
        upstreams.push(upstream);
    }
    let gateway = Gateway::start(&(manifest + &route("all", "", &rules))).await;
    for (model, _, request, cost) in &cases {
        let reply = gateway.send(request).await.expect(200);
        if !model.ends_with("-live") {
            let reported: f64 = reply.header("x-tollgate-cost-usd").unwrap().parse().unwrap();
            assert!((reported * 1e9 - f64::from(*cost)).abs() < 1.0, "{model}: {reply:?}");
        }
        let row = gateway.ledger_row(model, 1).await;
        assert_eq!((&row["cost_nano_usd"], &row["estimated_requests"]), (&json!(cost), &json!(0)), "{row}");
        assert_eq!(row["usage"]["total"], 1_005, "searches are not tokens: {row}");
    }
}

#[tokio::test]
async fn a_cost_budget_reserves_for_possible_searches() {
    let mock_provider = MockProvider::start(&["--tokens", "5"]).await;
    let budget = "---
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata: {name: cent}
spec: {unit: cost, limit: \"0.01 USD\", window: {lifetime: true}, match: {models: [gpt]}}
";
    let rules = ["gpt", "warm"].map(|model| rule(model, "{name: one}", "")).concat();
    let manifest = GATEWAY.to_owned()
        + PRICES
        + budget
        + &openai("one", &mock_provider.address())
        + &route("all", "", &rules);
    let gateway = Gateway::start(&manifest).await;
    until("the budget to be enforced", async || {
        (gateway.send(&TestRequest::responses("gpt")).await.status == 200).then_some(())
    })
    .await;
    let searching = TestRequest::responses("gpt").with("tools", json!([{"type": "web_search"}]));
    let refused = gateway.send(&searching).await.expect(429);
    assert!(
        refused.text().contains("Budget default/cent"),
        "a search costs a cent plus its results: {refused:?}"
    );
    gateway.send(&searching.with("max_tool_calls", 0)).await.expect(200);
    gateway.send(&TestRequest::responses("gpt")).await.expect(200);
}
