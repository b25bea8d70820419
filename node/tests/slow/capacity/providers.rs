//! Limits against a provider that enforces them.

use futures_util::future::join_all;
use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::{capacity, chat, consumers, counts, manifest, start};

pub(super) async fn limits(gateway: &Gateway) -> Value {
    let asked = TestRequest::post("/v1/explain", json!({"model": "m", "key": "sk-batch"}).to_string());
    let explained = gateway.admin.send(&asked.header("content-type", "application/json")).await;
    explained.expect(200).json()["backends"][0]["capacities"][0]["limits"].take()
}

#[tokio::test]
async fn requests_are_paced_within_the_minute() {
    // Azure allows a sixth of the limit in ten seconds.
    for (fields, is_paced) in [(Some("limits: {requestsPerMinute: 120}, maxWait: 50s"), true), (None, false)]
    {
        let mock_provider = MockProvider::start(&["--rate-limit", "azure:rpm=150"]).await;
        let gateway = Gateway::start(&(manifest(&mock_provider) + &fields.map_or_default(capacity))).await;
        let request = chat("batch");
        let responses = join_all((0..if is_paced { 30 } else { 60 }).map(|_| gateway.send(&request))).await;
        let statuses = counts(responses.iter().map(|response| response.status));
        let stats = mock_provider.client.send(&TestRequest::get("/simulate/stats")).await.json();
        assert_eq!(stats["rate_limit"]["refused"] == 0, is_paced, "{statuses:?}");
        assert_eq!(statuses.len() == 1, is_paced, "{statuses:?}");
    }
}

#[tokio::test]
async fn the_output_cap_counts_where_the_provider_counts_it() {
    for (backend, second_status) in [(openai as fn(&str, &str) -> String, 429), (anthropic, 200)] {
        let mock_provider = MockProvider::start(&[]).await;
        let routes =
            backend("main", &mock_provider.address()) + &route("all", "", &rule("m", "{name: main}", ""));
        let limited = capacity("limits: {tokensPerMinute: 30k}, burst: 1s, maxWait: 1s");
        let gateway = Gateway::start(&[GATEWAY, &routes, &consumers(), &limited].concat()).await;
        let request = chat("batch").with("max_tokens", 30_000);
        gateway.send(&request).await.expect(200);
        gateway.send(&request).await.expect(second_status);
    }
}

#[tokio::test]
async fn limits_are_learned_from_headers() {
    let rows = [
        ("openai:rpm=600,tpm=90000", json!({"requestsPerMinute": 600, "tokensPerMinute": 90_000})),
        (
            "anthropic:rpm=500,tpm=80000,otpm=7000",
            json!({"requestsPerMinute": 500, "inputTokensPerMinute": 80_000, "outputTokensPerMinute": 7_000}),
        ),
    ];
    for (rate_limit, learned) in rows {
        let mock_provider = MockProvider::start(&["--rate-limit", rate_limit]).await;
        let gateway = Gateway::start(&(manifest(&mock_provider) + &capacity(""))).await;
        assert_eq!(limits(&gateway).await, json!({}));
        gateway.send(&chat("batch").streamed()).await.expect(200);
        until("the limits", async || (limits(&gateway).await == learned).then_some(())).await;
    }
}

#[tokio::test]
async fn a_request_that_exceeds_the_limit_fails_alone() {
    for fields in ["limits: {tokensPerMinute: 60k}, maxWait: 2s", "maxWait: 2s"] {
        let mock_provider = MockProvider::start(&["--rate-limit", "openai:rpm=600,tpm=60000"]).await;
        let gateway = Gateway::start(&(manifest(&mock_provider) + &capacity(fields))).await;
        gateway.send(&chat("batch").with("max_completion_tokens", 100_000)).await.expect(429);
        gateway.send(&chat("chat").with("max_completion_tokens", 20)).await.expect(200);
    }
}

#[tokio::test]
async fn after_a_429_the_request_waits_for_the_stated_time() {
    let (gateway, mock_provider) = start("maxWait: 10s").await;
    mock_provider.play("429:retry-after=2*1,ok").await;
    let line = gateway.logged(&gateway.send(&chat("batch")).await.expect(200)).await;
    assert_eq!(line["capacity_limit"], "provider429");
    assert!(line["capacity_wait_ms"].as_f64().unwrap() > 1_500.0, "{line}");
    assert_eq!(gateway.ledger_row("m", 1).await["requests"], 1);

    mock_provider.play("429:retry-after=50").await;
    for _ in 0..8 {
        let refused = gateway.send(&chat("batch")).await.expect(429);
        assert!((20..=50).contains(&refused.header("retry-after").unwrap().parse::<u64>().unwrap()));
    }
    assert_eq!(mock_provider.requests().await.len(), 5, "after five refusals, no request is sent");
}
