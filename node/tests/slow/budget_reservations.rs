//! Budget reservations and charges. A budget affects a request only when it is nearly exhausted.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tokio::task::JoinSet;

use tollgate_harness::manifest::{GATEWAY, openai, route, rule, stoppable};
use tollgate_harness::strict_upstream::StrictUpstream;
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

fn budget(name: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: {name}}}\nspec: {{{spec}, window: {{lifetime: true}}}}\n"
    )
}

const ALL: &str = "  - {matches: [{headers: [{name: x-ai-eg-model, type: RegularExpression, value: \".*\"}]}], backendRefs: [{name: one}]}\n";

async fn setup(address: &str, more: &str) -> Gateway {
    let gateway =
        Gateway::start(&(GATEWAY.to_owned() + &openai("one", address) + &route("all", "", ALL) + more)).await;
    // The gateway returns 503 until the cluster has loaded the budgets.
    until("budgets to be enforced", async || {
        (gateway.send(&TestRequest::chat("warm")).await.status != 503).then_some(())
    })
    .await;
    gateway
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

/// The amount spent in the first budget, over all of its buckets.
async fn spent(gateway: &Gateway) -> u64 {
    let budgets = gateway.admin_json("/v1/budgets").await;
    budgets["budgets"][0]["buckets"].as_array().unwrap().iter().map(|bucket| number(&bucket["spent"])).sum()
}

#[tokio::test]
async fn requests_with_large_caps_share_a_budget() {
    let mock_provider = MockProvider::start(&["--latency", "500ms", "--tokens", "2000"]).await;
    let shared = budget("all", "unit: totalTokens, limit: 1M, match: {models: [agent]}");
    let gateway = setup(&mock_provider.address(), &(shared + &stoppable("agent"))).await;
    for streamed in [false, true] {
        let mut tasks = JoinSet::new();
        for _ in 0..30 {
            let client = gateway.client;
            let request = TestRequest::chat("agent").with("max_tokens", 64_000).with("stream", streamed);
            tasks.spawn(async move { client.send(&request).await });
        }
        let mut ends: BTreeMap<String, u64> = BTreeMap::new();
        for response in tasks.join_all().await {
            let response = response.expect(200);
            let text = response.text();
            let is_complete = text.contains(r#""finish_reason":"stop""#) && !text.contains("\"length\"");
            *ends.entry(if is_complete { "whole".to_owned() } else { text.to_owned() }).or_default() += 1;
        }
        assert_eq!(ends.get("whole"), Some(&30), "streamed: {streamed}");
    }
}

/// Text has fewer tokens than bytes, and responses usually end well before their cap.
#[tokio::test]
async fn a_request_that_fits_is_served_despite_its_upper_bound() {
    let mock_provider = MockProvider::start(&["--tokens", "300"]).await;
    let prompt = json!([{"role": "user", "content": "word ".repeat(4_700)}]);
    let small = budget("small", "unit: totalTokens, limit: 10k, match: {models: [\"small*\"]}");
    let gateway = setup(&mock_provider.address(), &small).await;
    for (request, why) in [
        (TestRequest::chat("small").with("messages", prompt.clone()), "half of the budget"),
        (TestRequest::chat("small").with("max_tokens", 64_000), "it may ask for more than there is"),
        (TestRequest::chat("small").streamed(), "no cap at all"),
    ] {
        let response = gateway.send(&request).await.expect(200);
        assert!(!response.text().contains("\"length\""), "{why}: {response:?}");
    }
    let response = gateway.send(&TestRequest::chat("small").with("messages", prompt)).await.expect(429);
    assert!(response.text().contains("Budget default/small"), "{response:?}");
    assert_eq!(gateway.logged(&response).await["budget"], "Budget default/small");
}

#[tokio::test]
async fn fields_that_an_upstream_rejects_are_not_added_again() {
    let tight = budget("tight", "unit: totalTokens, limit: 50k, match: {models: [\"*\"]}");
    #[rustfmt::skip]
    let rows: [(&[&str], TestRequest, usize, &str); 4] = [
        (&["max_completion_tokens", "stream_options"], TestRequest::chat("mistral-large").streamed(),  2, "usage is not asked for any more"),
        (&["max_completion_tokens"],                   TestRequest::chat("mistral-large"),             1, "others know the older cap"),
        (&["max_completion_tokens"],                   TestRequest::messages("mistral-large"),         1, "translated or not"),
        (&["max_tokens"],                              TestRequest::chat("house"),                     2, "one that knows the newer cap alone"),
    ];
    for (unknown, request, tries, why) in rows {
        let picky = StrictUpstream::start(unknown).await;
        let gateway = setup(&picky.address, &tight).await;
        let before = picky.bodies().len();
        gateway.send(&request).await.expect(200);
        let tried = picky.bodies().len() - before;
        assert!(tried <= tries, "{why}: {:?}", picky.bodies());
        let before = picky.bodies().len();
        gateway.send(&request).await.expect(200);
        assert_eq!(picky.bodies().len() - before, 1, "{why}: it is remembered");
    }
}

#[tokio::test]
async fn a_timed_out_request_is_charged_once() {
    let mock_provider = MockProvider::start(&[]).await;
    let slow = route("a-first", "", &rule("slow", "{name: one}", "timeouts: {request: 500ms}"));
    let gateway = setup(
        &mock_provider.address(),
        &(slow + &budget("all", "unit: totalTokens, limit: 5000, match: {models: [slow, refused]}")),
    )
    .await;
    gateway
        .send(&TestRequest::chat("slow").with("max_tokens", 1_000).simulate("latency=20s"))
        .await
        .expect(504);
    let row = gateway.ledger_row("slow", 1).await;
    let total = number(&row["usage"]["total"]);
    assert_eq!(row["estimated_usage"], row["usage"], "no usage was reported: {row}");
    assert!((10..500).contains(&total), "half a second of output, not the full reservation: {row}");
    until("the budget to be charged", async || (spent(&gateway).await == total).then_some(())).await;
}

#[tokio::test]
async fn a_limit_on_requests_counts_those_that_the_provider_refuses() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway =
        setup(&mock_provider.address(), &budget("few", "unit: requests, limit: 3, match: {models: [gpt]}"))
            .await;
    let mut got = Vec::new();
    for _ in 0..6 {
        got.push(gateway.send(&TestRequest::chat("gpt").simulate("400")).await.status);
    }
    assert_eq!((got, mock_provider.request_count("gpt").await), (vec![400, 400, 400, 429, 429, 429], 3));
}

#[tokio::test]
async fn a_free_model_is_served_under_a_zero_budget() {
    let mock_provider = MockProvider::start(&[]).await;
    let prices = "---
apiVersion: tollgate.dev/v1alpha1
kind: PriceList
metadata: {name: house}
spec: {prices: [{models: [free], perMillionTokens: {input: \"0\", output: \"0\"}}, {models: [dear], perMillionTokens: {input: \"1\", output: \"2\"}}]}
";
    let money = budget("money", "unit: cost, limit: \"0 USD\", match: {models: [free, dear]}");
    let gateway = setup(&mock_provider.address(), &(money + prices)).await;
    let response = gateway.send(&TestRequest::chat("free")).await.expect(200);
    assert_eq!(response.header("x-tollgate-cost-usd"), Some("0.00"));
    gateway.send(&TestRequest::chat("dear")).await.expect(429);
}

/// A stored conversation adds input that is not in the request body.
#[tokio::test]
async fn a_stored_conversation_counts_towards_the_reservation() {
    let mock_provider = MockProvider::start(&["--tokens", "200"]).await;
    let gateway = setup(
        &mock_provider.address(),
        &budget("day", "unit: totalTokens, limit: 20k, match: {models: [gpt-5]}"),
    )
    .await;
    let stranger = TestRequest::responses("gpt-5").with("previous_response_id", "resp_of_somebody");
    let refused = gateway.send(&stranger).await.expect(429);
    assert!(refused.text().contains("Budget default/day"), "it may fill the context window: {refused:?}");
    let first = gateway.send(&TestRequest::responses("gpt-5")).await.expect(200);
    let id = first.json()["id"].as_str().unwrap().to_owned();
    gateway.send(&TestRequest::responses("gpt-5").with("previous_response_id", id)).await.expect(200);
}

#[tokio::test]
async fn a_truncated_response_names_the_budget() {
    let mock_provider = MockProvider::start(&["--tokens", "2000"]).await;
    let small = budget("small", "unit: outputTokens, limit: 1000, match: {models: [gpt]}");
    let gateway = setup(&mock_provider.address(), &(small + &stoppable("gpt"))).await;
    let is_truncated = |response: &TestResponse| {
        response.text().contains("\"length\"")
            && number(&response.json()["usage"]["completion_tokens"]) <= 1_000
    };
    // The first response shows that the upstream can stream, so a non-streaming response can then be truncated too.
    let streamed = gateway.send(&TestRequest::chat("gpt").streamed()).await.expect(200);
    assert!(
        streamed.text().contains(": response truncated: Budget default/small cannot pay for more output"),
        "{streamed:?}"
    );
    let line = gateway.logged(&streamed).await;
    assert_eq!((&line["end"], &line["budget"]), (&"landed".into(), &"Budget default/small".into()));
    let response = gateway.send(&TestRequest::chat("gpt")).await;
    assert!(response.status == 429 || is_truncated(&response), "{response:?}");
}
