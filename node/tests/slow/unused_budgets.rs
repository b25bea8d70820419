//! A budget with room is visible to operators, and is not felt by its users.

use tollgate_harness::manifest::{GATEWAY, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

const BUDGET: &str = "---
kind: Budget
metadata: {name: monthly}
spec: {unit: totalTokens, limit: 100M, window: {every: month}}
";

#[tokio::test]
async fn a_budget_has_its_gauges_before_its_first_request() {
    let gateway = Gateway::start(BUDGET).await;
    let is_full = |line: &str| {
        line.starts_with(r#"tollgate_budget_left{budget="default/monthly""#) && line.ends_with(" 100000000")
    };
    until("the gauge", async || gateway.metrics().await.lines().any(is_full).then_some(())).await;
}

#[tokio::test]
async fn a_cancelled_stream_stops_a_server_that_is_known_to_stop() {
    let mock_provider = MockProvider::start(&[]).await;
    let resources = format!(
        "---\nkind: AIServiceBackend\nmetadata: {{name: house}}\n\
         spec: {{provider: ollama, url: 'http://{}/v1', apiKey: key}}\n\
         ---\nkind: Consumer\nmetadata: {{name: bob}}\n\
         spec: {{limitedTo: {{requestsAtOnce: 1}}, apiKeys: [{{key: sk-bob}}]}}\n",
        mock_provider.address()
    );
    let routes = route("all", "", &rule("house", "{name: house}", ""));
    let gateway = Gateway::start(&[GATEWAY, &resources, &routes, BUDGET].concat()).await;
    let request = TestRequest::chat("house").header("authorization", "Bearer sk-bob");

    let mut stream =
        gateway.client.open(&request.clone().streamed().simulate("tokens=1000,slow=200ms")).await;
    stream.next_chunk().await.unwrap().unwrap();
    drop(stream);
    until("the slot", async || (gateway.send(&request).await.status == 200).then_some(())).await;
}
