//! Provider capacity on real nodes. `jepsen-style-tests` measures the shares under load.

mod mistakes;
mod order;
mod providers;
mod rate_limits;
mod spilling;
mod waiting;

use std::collections::BTreeMap;

use serde_json::Value;
use tokio::task::JoinHandle;
use tollgate_harness::client::StreamingResponse;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule, stoppable};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

const TEAMS: [&str; 3] = ["chat", "batch", "other"];
/// One request at a time, and the team `chat` first.
const ONE_SLOT: &str =
    "limits: {concurrency: 1}, classes: [{name: interactive, match: {team: chat}, priority: 10}]";

/// A Capacity of the backend `main`.
pub(crate) fn capacity(fields: &str) -> String {
    format!(
        "---\nkind: Capacity\nmetadata: {{name: main}}\nspec: {{match: {{backends: [main]}}, {fields}}}\n"
    )
}

fn consumers() -> String {
    let consumer = |team| {
        format!(
            "---\nkind: Consumer\nmetadata: {{name: {team}}}\nspec: {{team: {team}, apiKeys: [{{key: sk-{team}}}]}}\n"
        )
    };
    TEAMS.map(consumer).concat()
}

/// The model `m` at the backend `main`, without a Capacity.
fn manifest(mock_provider: &MockProvider) -> String {
    let routes = route("all", "", &rule("m", "{name: main}", ""));
    [GATEWAY, &openai("main", &mock_provider.address()), &routes, &stoppable("*"), &consumers()].concat()
}

async fn start(fields: &str) -> (Gateway, MockProvider) {
    let mock_provider = MockProvider::start(&[]).await;
    (Gateway::start(&(manifest(&mock_provider) + &capacity(fields))).await, mock_provider)
}

fn of(team: &str, request: TestRequest) -> TestRequest {
    request.header("authorization", &format!("Bearer sk-{team}"))
}

fn chat(team: &str) -> TestRequest {
    of(team, TestRequest::chat("m").with("user", team))
}

/// Takes a slot until the result is dropped.
async fn hold(gateway: &Gateway) -> StreamingResponse {
    let mut response = gateway.client.open(&chat("other").streamed().simulate("stall@2")).await;
    assert!(response.next_chunk().await.is_some_and(|chunk| chunk.unwrap().starts_with(b"data: {\"id")));
    response
}

pub(crate) fn spawn(gateway: &Gateway, request: TestRequest) -> JoinHandle<TestResponse> {
    let client = gateway.client;
    tokio::spawn(async move { client.send(&request).await })
}

/// The sum of the samples of a metric whose labels contain `labels`.
async fn metric(gateway: &Gateway, name: &str, labels: &str) -> u64 {
    let text = gateway.metrics().await;
    let name = format!("tollgate_capacity_{name}{{");
    let samples = text.lines().filter(|line| line.starts_with(&name) && line.contains(labels));
    samples.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

pub(crate) async fn until_waiting(gateway: &Gateway, count: u64) {
    until("the queue's length", async || (metric(gateway, "waiting", "").await == count).then_some(())).await;
}

/// Sends a request, and returns when it waits.
pub(crate) async fn enqueue(gateway: &Gateway, request: TestRequest) -> JoinHandle<TestResponse> {
    let before = metric(gateway, "waiting", "").await;
    let sent = spawn(gateway, request);
    until_waiting(gateway, before + 1).await;
    sent
}

/// The `user` of each request that the provider has received, except those that held a slot.
async fn served(mock_provider: &MockProvider) -> Vec<String> {
    let requests = mock_provider.requests().await;
    let bodies = requests
        .iter()
        .map(|request| serde_json::from_str::<Value>(request["body"].as_str().unwrap()).unwrap());
    bodies.map(|body| body["user"].as_str().unwrap().to_owned()).filter(|user| user != "other").collect()
}

fn counts<T: Ord>(items: impl IntoIterator<Item = T>) -> BTreeMap<T, usize> {
    let mut counts = BTreeMap::new();
    for item in items {
        *counts.entry(item).or_default() += 1;
    }
    counts
}
