//! Machines that come and go, stop, lose their quorum or have a wrong clock.

mod alerts;
mod backups;
mod churn;
mod clocks;
mod drain;
mod failed_voters;
mod firewalls;
mod forfeits;
mod founding;
mod logs;
mod lost_logs;
mod no_quorum;
mod readiness;
mod slots;
mod votes;

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::process::Signal;
use tollgate_harness::{Gateway, Process, TestRequest, until};

/// A lifetime budget named `all`.
fn budget(requests: u64) -> String {
    format!(
        "kind: Budget\nmetadata: {{name: all}}\nspec: {{unit: requests, limit: {requests}, window: {{lifetime: true}}}}\n"
    )
}

fn request() -> TestRequest {
    TestRequest::chat("tollgate-demo").with("max_tokens", 1)
}

async fn wait_for_status(node: &Gateway, status: u16) {
    until(&format!("status {status}"), async || (node.send(&request()).await.status == status).then_some(()))
        .await;
}

async fn serve_one(node: &Gateway) {
    wait_for_status(node, 200).await;
}

async fn serve(node: &Gateway, count: u64) {
    for _ in 0..count {
        serve_one(node).await;
    }
}

fn node(cluster: &Cluster, index: usize) -> &Gateway {
    cluster.nodes[index].as_ref().unwrap()
}

/// Starts a single node on this data directory.
async fn start(data: &Path, manifest: &str, variables: &[(&str, &str)]) -> Gateway {
    Gateway::with(Settings { manifest, arguments: &["--data", data.to_str().unwrap()], variables }).await
}

async fn stop(mut gateway: Gateway) {
    gateway.process.terminate();
    gateway.process.exited().await;
}

/// Runs a command, checks its exit code and returns its output.
async fn run(node: &Gateway, command: &str, code: i32) -> String {
    let line = format!("{command} --admin {}", node.admin.address);
    let (exited, output) = Process::run(&line.split(' ').collect::<Vec<_>>(), &[]).await;
    assert_eq!(exited, code, "{command}: {output}");
    output
}

/// Waits until the budget `all` meets a condition, and returns its status.
async fn wait_for_budget(node: &Gateway, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    until(what, async || {
        let list = node.admin_json("/v1/budgets").await;
        let mut budgets = list["budgets"].as_array()?.iter();
        budgets.find(|budget| budget["name"] == "default/all" && condition(budget)).cloned()
    })
    .await
}

/// Waits until `/readyz` fails with these words.
async fn wait_until_not_ready(node: &Gateway, words: &str) {
    until(words, async || {
        let response = node.admin.send(&TestRequest::get("/readyz")).await;
        (response.status == 503 && response.text().contains(words)).then_some(())
    })
    .await;
}

async fn wait_until_ready(node: &Gateway) {
    until("readiness", async || {
        (node.admin.send(&TestRequest::get("/readyz")).await.status == 200).then_some(())
    })
    .await;
}

/// The `field` of each member, in the order of their IDs.
async fn members(node: &Gateway, field: &str) -> Vec<Value> {
    let nodes = node.admin_json("/v1/nodes").await;
    nodes.as_array().unwrap().iter().map(|member| member[field].clone()).collect()
}

/// Pauses the node at `index` until gossip no longer shows it to `observer`, as if it had only just started.
async fn hide_from_gossip(cluster: &Cluster, index: usize, observer: usize) {
    let is_seen = async || members(node(cluster, observer), "seen").await.get(index)?.as_bool();
    until("the node in gossip", async || is_seen().await?.then_some(())).await;
    node(cluster, index).process.signal(Signal::STOP);
    until("the node's absence", async || (!is_seen().await?).then_some(())).await;
}

/// Resumes a node from `hide_from_gossip`, after a time in which a node that does not wait for it would have stopped.
async fn show_late(gateway: &Gateway) {
    tokio::time::sleep(Duration::from_secs(1)).await;
    gateway.process.signal(Signal::CONT);
}

/// The variables that shift a process's clock, for example by `+1d`.
fn shifted_clock<'a>(faketime: &'a Path, shift: &'a str) -> [(&'a str, &'a str); 3] {
    [("LD_PRELOAD", faketime.to_str().unwrap()), ("FAKETIME", shift), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")]
}
