//! Sends 100 concurrent requests against a strict budget that covers exactly 20, on one node and on three. Clients
//! retry as the official SDKs do. The budget must never be exceeded and at least 19 responses must complete, regardless
//! of `max_tokens` and provider latency.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::Value;
use tokio::task::JoinSet;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, stoppable};
use tollgate_harness::{MockProvider, TestRequest, until};

/// Input plus output tokens of one `TestRequest::chat` at the mock provider.
const TOKENS_PER_REQUEST: u64 = 13 + 20;
const LIMIT: u64 = 20 * TOKENS_PER_REQUEST;

/// The model, `max_tokens`, whether to stream, and the simulated provider delay.
type Case = (&'static str, Option<u64>, bool, &'static str);

#[rustfmt::skip]
const CASES: [Case; 10] = [
    ("short",           Some(20),    false, ""),
    ("short-streamed",  Some(20),    true,  ""),
    ("long",            Some(1_000), false, ""),
    ("long-streamed",   Some(1_000), true,  ""),
    ("any",             None,        false, ""),
    ("any-streamed",    None,        true,  ""),
    ("any-slow",        None,        false, "latency=100ms"),
    ("any-slower",      None,        false, "latency=400ms"),
    ("any-slowest",     None,        true,  "latency=2s"),
    ("long-slow",       Some(1_000), true,  "slow=5ms"),
];

fn manifest(mock_provider: &MockProvider) -> String {
    let rule = "  - {matches: [{headers: [{name: x-ai-eg-model, type: RegularExpression, value: \".*\"}]}], backendRefs: [{name: openai}]}\n";
    let budget = |(model, ..): &Case| {
        format!(
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: {model}}}\nspec: {{match: {{models: [{model}]}}, \
             unit: totalTokens, limit: {LIMIT}, window: {{lifetime: true}}, enforcement: strict}}\n"
        )
    };
    let budgets: String = CASES.iter().map(budget).collect();
    GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", rule)
        + &budgets
        + &stoppable("*")
}

#[tokio::test]
async fn on_one_node() {
    bursts(1).await;
}

#[tokio::test]
async fn on_three_nodes() {
    bursts(3).await;
}

async fn bursts(nodes: usize) {
    let mock_provider = MockProvider::start(&[]).await;
    let cluster = Cluster::start(nodes, &manifest(&mock_provider)).await;
    for case in CASES {
        burst(&cluster, &mock_provider, case).await;
    }
}

async fn burst(cluster: &Cluster, mock_provider: &MockProvider, case: Case) {
    let (model, max_tokens, streamed, delay) = case;
    let nodes: Vec<_> = cluster.running().collect();
    // This input exceeds the budget, so once the budget has propagated it is refused at no cost.
    let large = TestRequest::chat(model).with("user_said", "word ".repeat(1_000));
    for node in &nodes {
        until("the budget to be enforced", async || (node.send(&large).await.status == 429).then_some(()))
            .await;
    }
    let mut request = TestRequest::chat(model).with("stream", streamed).simulate(delay);
    if let Some(max_tokens) = max_tokens {
        request = request.with("max_tokens", max_tokens);
    }
    let mut tasks = JoinSet::new();
    let started = Instant::now();
    for number in 0..100 {
        let client = nodes[number % nodes.len()].client;
        let request = request.clone();
        tasks.spawn(async move { client.send_with_retries(&request).await });
    }
    let responses = tasks.join_all().await;
    println!("{case:?}: all requests ended after {:.1?}", started.elapsed());
    let mut statuses: BTreeMap<u16, u64> = BTreeMap::new();
    let mut refused: BTreeMap<String, u64> = BTreeMap::new();
    for response in &responses {
        assert!([200, 429].contains(&response.status), "{case:?}: {response:?}");
        *statuses.entry(response.status).or_default() += 1;
        if response.status == 429 {
            *refused.entry(response.text().to_owned()).or_default() += 1;
        }
    }
    let served = statuses.get(&200).copied().unwrap_or(0);
    let produced = mock_provider.model(model).await;
    let spent = number(&produced["input_tokens"]) + number(&produced["output_tokens"]);
    assert!(spent <= LIMIT, "{case:?}: {spent} of {LIMIT}");
    assert!(served >= 19, "{case:?}: {served} served for {spent} of {LIMIT}: {statuses:?}, {refused:#?}");
    assert_eq!(spent, served * TOKENS_PER_REQUEST, "{case:?}: responses are complete");
    // Any node reports the whole cluster's usage.
    let row = nodes[nodes.len() - 1].ledger_row(model, served).await;
    assert_eq!(
        (number(&row["requests"]), number(&row["usage"]["total"])),
        (served, spent),
        "{case:?}: {row}"
    );
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}
