//! Budgets and the ledger, compared with the provider's own bill.
//!
//! Each row of a table has its own consumer and budget, so that one gateway serves the whole table.

mod access;
mod connections;
mod input;
mod output;
mod usage;

use serde_json::Value;

use tollgate_harness::client::StreamingResponse;
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

const AMPLE: &str = "unit: totalTokens, limit: 1G";
const FULL: &str = "unit: totalTokens, limit: 1G, reservation: Full";
const OVERRUN: &str = "tollgate_budget_overrun_total";

/// A consumer, and a lifetime budget of the same name that covers it. `spec` holds the budget's other fields.
fn account(name: &str, spec: &str) -> String {
    consumer(name, "", "") + &budget(name, spec)
}

/// `fields` and `key_fields` are empty, or end with a comma.
fn consumer(name: &str, fields: &str, key_fields: &str) -> String {
    format!(
        "---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{{fields} apiKeys: [{{{key_fields} key: sk-{name}}}]}}\n"
    )
}

fn budget(name: &str, spec: &str) -> String {
    format!(
        "---\nkind: Budget\nmetadata: {{name: {name}}}\nspec: {{match: {{consumer: {name}}}, window: {{lifetime: true}}, {spec}}}\n"
    )
}

fn authenticated(consumer: &str, request: &TestRequest) -> TestRequest {
    request.clone().header("authorization", &format!("Bearer sk-{consumer}"))
}

/// Retries while the gateway returns 503, which it does until the cluster has loaded the budgets.
async fn open(gateway: &Gateway, consumer: &str, request: &TestRequest) -> StreamingResponse {
    let request = authenticated(consumer, request);
    until("budgets to be enforced", async || {
        let response = gateway.client.open(&request).await;
        (response.head.status != 503).then_some(response)
    })
    .await
}

async fn send(gateway: &Gateway, consumer: &str, request: &TestRequest) -> TestResponse {
    open(gateway, consumer, request).await.rest().await
}

/// The tokens that the mock provider has billed since its last reset, once all of its streams have ended.
async fn bill(mock_provider: &MockProvider) -> u64 {
    until("the provider's streams to end", async || {
        let total = mock_provider.total().await;
        (total["open_streams"] == 0).then(|| number(&total["input_tokens"]) + number(&total["output_tokens"]))
    })
    .await
}

/// Waits until the consumer's ledger row has at least `requests` requests, and returns the row.
async fn ledger(gateway: &Gateway, consumer: &str, requests: u64) -> Value {
    let path = format!("/v1/ledger?group_by=consumer&consumer=default/{consumer}");
    until(&format!("{requests} of {consumer} in the ledger"), async || {
        let row = gateway.admin_json(&path).await["rows"].get(0)?.clone();
        (number(&row["requests"]) >= requests).then_some(row)
    })
    .await
}

/// Waits until a field of the budget's status has this value.
async fn wait_for_budget(gateway: &Gateway, name: &str, field: &str, value: i64) {
    let full_name = format!("default/{name}");
    until(&format!("`{field}` of {name} to be {value}"), async || {
        let all = gateway.admin_json("/v1/budgets").await;
        let is_it = |budget: &&Value| budget["name"].as_str().is_some_and(|own| own.ends_with(&full_name));
        (all["budgets"].as_array()?.iter().find(is_it)?[field] == value).then_some(())
    })
    .await;
}

/// The sum of the counter's series that have all of these labels.
async fn counter(gateway: &Gateway, name: &str, labels: &[&str]) -> u64 {
    let metrics = gateway.metrics().await;
    let series = metrics
        .lines()
        .filter(|line| line.starts_with(name) && labels.iter().all(|label| line.contains(label)));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}
