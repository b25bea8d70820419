//! A Consumer's `modelAliases` apply wherever a request names a model, and only to that consumer.

use serde_json::json;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest};

use crate::every_route::upstream::Upstream;
use crate::every_route::{consumer, resource, routes, signed};

const CONSUMERS: &str = "---
kind: Consumer
metadata: {name: ann}
spec:
  apiKeys: [{key: key-of-ann}]
  modelAliases: {fast: small, granted: large, barred: large, other: small}
  limitedTo: {models: [small, granted]}
---
kind: Consumer
metadata: {name: bob}
spec: {apiKeys: [{key: key-of-bob}]}
";

#[tokio::test]
async fn an_alias_stands_for_its_model() {
    let mock_provider = MockProvider::start(&[]).await;
    let rules = ["small", "large", "other"].map(|model| rule(model, "{name: one}", "")).concat();
    let manifest =
        GATEWAY.to_owned() + &openai("one", &mock_provider.address()) + &route("all", "", &rules) + CONSUMERS;
    let gateway = Gateway::start(&manifest).await;
    let send = async |name: &str, request: TestRequest| {
        gateway.send(&request.header("authorization", &format!("Bearer key-of-{name}"))).await
    };
    #[rustfmt::skip]
    let rows = [
        ("ann", TestRequest::chat("fast"),     Ok("small")),
        ("ann", TestRequest::messages("fast"), Ok("small")),
        ("ann", TestRequest::chat("other"),    Ok("small")), // It hides a model of that name.
        ("ann", TestRequest::chat("granted"),  Ok("large")),
        ("ann", TestRequest::chat("large"),    Err(403)),
        ("ann", TestRequest::chat("barred"),   Err(403)),
        ("bob", TestRequest::chat("other"),    Ok("other")),
        ("bob", TestRequest::chat("fast"),     Err(404)),
    ];
    for (name, request, expected) in rows {
        send(name, request).await.expect(expected.err().unwrap_or(200));
        if let Ok(model) = expected {
            let body = mock_provider.last_request().await["body"].take();
            assert!(body.as_str().unwrap().contains(&format!(r#""model":"{model}""#)), "{body}");
        }
    }
    gateway.ledger_row("small", 3).await;
    let explain =
        ["explain", "--model", "fast", "--consumer", "ann", "--admin", &gateway.admin.address.to_string()]
            .map(str::to_owned);
    let explained = std::process::Command::new(tollgate_harness::binary()).args(explain).output().unwrap();
    assert!(String::from_utf8_lossy(&explained.stdout).contains("small at default/one"), "{explained:?}");
    let listed = send("ann", TestRequest::get("/v1/models")).await.json()["data"].take();
    let mut names: Vec<_> =
        listed.as_array().unwrap().iter().map(|model| model["id"].as_str().unwrap()).collect();
    names.sort_unstable();
    assert_eq!(names, ["fast", "granted", "other", "small"]);
    send("ann", TestRequest::get("/v1/models/fast")).await.expect(200);
    send("bob", TestRequest::get("/v1/models/fast")).await.expect(404);
}

#[tokio::test]
async fn an_alias_does_not_allow_its_name_inside_a_request() {
    let upstream = Upstream::start().await;
    let limits = "modelAliases: {claude-large: claude-small}, limitedTo: {models: ['claude-*']}";
    let gateway = Gateway::start(&(routes(&upstream) + &consumer("ann", limits))).await;
    for (fallback, status) in [("claude-large", 403), ("claude-other", 200)] {
        let request = TestRequest::messages("claude-large").with("fallbacks", json!([{"model": fallback}]));
        gateway.send(&signed("ann", request)).await.expect(status);
    }
    assert!(!upstream.has_received("claude-large"));
}

#[tokio::test]
async fn the_provider_counts_a_prompt_for_the_real_model() {
    let upstream = Upstream::start().await;
    let budget = resource("Budget", "small", "unit: totalTokens, limit: 5000, window: {every: day}");
    let ann = consumer("ann", "modelAliases: {claude-large: claude-small}");
    let gateway = Gateway::start(&(routes(&upstream) + &ann + &budget)).await;
    let document = json!({"type": "document", "source": {"type": "url", "url": "https://example.com/a.pdf"}});
    let request = TestRequest::messages("claude-large")
        .with("messages", json!([{"role": "user", "content": [document]}]));
    gateway.send(&signed("ann", request)).await.expect(200);
    assert!(upstream.has_received("count_tokens") && !upstream.has_received("claude-large"));
}
