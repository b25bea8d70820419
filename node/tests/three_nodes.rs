//! Three nodes, 64 clients and one strict budget. Under any node fault, the budget is used up but never exceeded, and
//! the ledger matches what the provider produced.
//!
//! The model gets output caps, so the limit holds however slow the nodes are. A reservation that grows can be exceeded
//! if its node stalls; `fast_providers` and `traffic` test those.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::Value;
use tokio::task::JoinSet;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::process::Signal;
use tollgate_harness::{Client, MockProvider, TestRequest, TestResponse, until};

const LIMIT: u64 = 100_000;
/// The minimum that must be spent by the time all clients are permanently refused.
const MIN_SPENT: u64 = 99_000;
const CLIENTS: u64 = 64;
const PAUSE: Duration = Duration::from_millis(20);
/// Number of requests served before the fault is injected.
const REQUESTS_BEFORE_FAULT: u64 = 100;

fn manifest(mock_provider: &MockProvider) -> String {
    let budget = format!(
        "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: all}}\nspec: {{unit: totalTokens, \
         limit: {LIMIT}, window: {{lifetime: true}}, enforcement: strict}}\n"
    );
    GATEWAY.to_owned()
        + &openai("provider", &mock_provider.address())
        + &route("all", "", &rule("sim", "{name: provider}", ""))
        + &budget
}

/// Builds a request whose size and streaming mode depend on `number`.
fn build_request(number: u64) -> TestRequest {
    let tokens = 20 + number * 7919 % 380;
    let chat = TestRequest::chat("sim").with("max_tokens", tokens).simulate(&format!("tokens={tokens}"));
    if number.is_multiple_of(2) { chat.streamed().include_usage() } else { chat }
}

/// Sends requests round-robin until a node reports that the budget is exhausted. Counts successes in `served`.
async fn client(number: u64, nodes: Arc<[Client]>, served: Arc<AtomicU64>) {
    for request in 0.. {
        let chat = build_request(number * 1_000 + request);
        let node = nodes[usize::try_from(number + request).unwrap() % nodes.len()];
        // If a node is down or drops the connection, the client tries the next one.
        let response = node.try_send(&chat).await;
        match response {
            Some(response) if response.status == 200 => _ = served.fetch_add(1, Ordering::Relaxed),
            Some(response) if is_final(&response) => return,
            Some(_) | None => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Returns whether the refusal is permanent because the budget is exhausted.
fn is_final(response: &TestResponse) -> bool {
    response.status == 429 && response.json()["error"]["code"] == "insufficient_quota"
}

/// The fault injected during the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    LeaderKilled,
    FollowerKilledAndBack,
    Paused,
}

async fn run(fault: Fault) {
    let _turn = crate::heavy::turn().await;
    let mock_provider = MockProvider::start(&["--rate", "2000"]).await;
    let mut cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    for node in cluster.running() {
        until("the node to know the budget", async || {
            let response = node.send(&build_request(1)).await;
            (response.status == 200).then_some(())
        })
        .await;
    }
    let nodes: Arc<[Client]> = cluster.running().map(|node| node.client).collect();
    let served = Arc::new(AtomicU64::new(0));
    let mut clients = JoinSet::new();
    for number in 1..=CLIENTS {
        clients.spawn(client(number, Arc::clone(&nodes), Arc::clone(&served)));
    }
    until("some requests", async || (served.load(Ordering::Relaxed) > REQUESTS_BEFORE_FAULT).then_some(()))
        .await;
    let leader = cluster.leader().await;
    match fault {
        Fault::None => {}
        Fault::LeaderKilled => {
            cluster.kill(leader);
            let seen = served.load(Ordering::Relaxed);
            let more = || served.load(Ordering::Relaxed) > seen + REQUESTS_BEFORE_FAULT;
            until("more requests under another leader", async || more().then_some(())).await;
            cluster.leader().await;
            cluster.restart(leader).await; // Its leases are recovered on restart.
        }
        Fault::FollowerKilledAndBack => {
            let follower = (leader + 1) % 3;
            cluster.kill(follower);
            cluster.restart(follower).await;
        }
        Fault::Paused => {
            let follower = &cluster.nodes[(leader + 1) % 3].as_ref().unwrap().process;
            follower.signal(Signal::STOP);
            tokio::time::sleep(Duration::from_secs(3)).await;
            follower.signal(Signal::CONT);
        }
    }
    clients.join_all().await;

    let produced = mock_provider.total().await;
    let produced = number(&produced["input_tokens"]) + number(&produced["output_tokens"]);
    assert!(produced <= LIMIT, "{fault:?}: {produced} of {LIMIT}");
    // A request with unknown usage is charged in full, so one node's rows may already exceed the provider's total.
    let totals = until("the ledger to be complete and to match the budget", async || {
        let totals = read_totals(&cluster).await;
        (totals.total >= produced && totals.total == totals.spent).then_some(totals)
    })
    .await;
    assert!(totals.total <= LIMIT, "{fault:?}: {totals:?}");
    assert!(totals.total >= MIN_SPENT, "{fault:?}: {totals:?}");
    // Requests in flight on a killed node are charged in full.
    assert!(
        totals.total - totals.unknown <= produced,
        "{fault:?}: {totals:?}, the provider counted {produced}"
    );
    if totals.unknown == 0 {
        assert_eq!(totals.total, produced, "{fault:?}");
    } else {
        assert!(matches!(fault, Fault::LeaderKilled | Fault::FollowerKilledAndBack), "{fault:?}: {totals:?}");
    }
}

#[derive(Debug)]
struct Totals {
    /// Sum of the ledger rows.
    total: u64,
    unknown: u64,
    /// The budget's own count.
    spent: u64,
}

async fn read_totals(cluster: &Cluster) -> Totals {
    let node = cluster.running().next().unwrap();
    let rows = node.admin_json("/v1/ledger").await["rows"].take();
    let rows = rows.as_array().unwrap();
    let sum = |field: &str| rows.iter().map(|row| number(&row[field]["total"])).sum();
    let budgets = node.admin_json("/v1/budgets").await;
    let spent = number(&budgets["budgets"][0]["buckets"][0]["spent"]);
    Totals { total: sum("usage"), unknown: sum("unknown_usage"), spent }
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

#[tokio::test]
async fn a_budget_over_three_nodes() {
    run(Fault::None).await;
}

#[tokio::test]
async fn the_leader_is_killed() {
    run(Fault::LeaderKilled).await;
}

#[tokio::test]
async fn a_follower_is_killed_and_comes_back() {
    run(Fault::FollowerKilledAndBack).await;
}

#[tokio::test]
async fn a_node_is_paused() {
    run(Fault::Paused).await;
}
