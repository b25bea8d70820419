//! A rolling upgrade under load. Each of three nodes is stopped as Kubernetes stops a pod, then restarted. No request
//! may fail, and the ledger must match what the provider produced.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use serde_json::Value;
use tokio::sync::RwLock;
use tokio::task::JoinSet;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Client, MockProvider, TestRequest, binary, until};

const CLIENTS: u64 = 16;
/// Requests to serve in each phase: while a node is down, and after it is back.
const REQUESTS_PER_PHASE: u64 = 60;

fn manifest(mock_provider: &MockProvider) -> String {
    GATEWAY.to_owned()
        + &openai("provider", &mock_provider.address())
        + &route("all", "", &rule("sim", "{name: provider}", ""))
        + "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {name: all}\nspec: {unit: totalTokens, limit: 10M, \
           window: {lifetime: true}, enforcement: strict}\n"
}

/// Models a Kubernetes Service: the set of ready nodes. Removing a node waits until no request is on its way to it,
/// like the chart's `endpointGraceSeconds`.
struct Service {
    ready: RwLock<Vec<Client>>,
    served: AtomicU64,
    over: AtomicBool,
}

impl Service {
    async fn remove(&self, node: Client) {
        self.ready.write().await.retain(|one| one.address != node.address);
    }

    async fn add(&self, node: Client) {
        self.ready.write().await.push(node);
    }

    /// Waits until `REQUESTS_PER_PHASE` more requests have been served.
    async fn wait_for_progress(&self, what: &str) {
        let before = self.served.load(Ordering::Relaxed);
        until(what, async || {
            (self.served.load(Ordering::Relaxed) >= before + REQUESTS_PER_PHASE).then_some(())
        })
        .await;
    }
}

/// Sends streamed and unstreamed requests. Some are still in flight when their node is stopped.
async fn client(number: u64, service: Arc<Service>) {
    for request in 0.. {
        if service.over.load(Ordering::Relaxed) {
            return;
        }
        let tokens = 10 + (number * 31 + request) * 7919 % 190;
        let chat = TestRequest::chat("sim").with("max_tokens", tokens).simulate(&format!("tokens={tokens}"));
        let chat = if (number + request).is_multiple_of(2) { chat.streamed().include_usage() } else { chat };
        let in_flight = {
            let ready = service.ready.read().await;
            let node = ready[usize::try_from(number + request).unwrap() % ready.len()];
            node.open(&chat).await
        };
        let response = in_flight.rest().await;
        assert!(response.status == 200 && !response.truncated, "{response:?}");
        service.served.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn nodes_are_replaced_one_by_one_and_no_request_fails() {
    let mock_provider = MockProvider::start(&["--rate", "400"]).await;
    // `deploy/test upgrade` names the last release. Otherwise this is a rolling restart.
    let older = std::env::var_os("TOLLGATE_TEST_OLDER").map_or_else(binary, Into::into);
    let mut cluster = Cluster::with_binary(older, &manifest(&mock_provider)).await;
    cluster.binary = binary();
    for node in cluster.running() {
        wait_until_serving(node.client).await;
    }
    let service = Arc::new(Service {
        ready: RwLock::new(cluster.running().map(|node| node.client).collect()),
        served: AtomicU64::new(0),
        over: AtomicBool::new(false),
    });
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        clients.spawn(client(number, Arc::clone(&service)));
    }
    for index in 0..3 {
        service.wait_for_progress("requests over three nodes").await;
        service.remove(cluster.nodes[index].as_ref().unwrap().client).await;
        cluster.stop(index).await;
        service.wait_for_progress("requests over two nodes").await;
        cluster.restart(index).await;
        let back = cluster.nodes[index].as_ref().unwrap().client;
        wait_until_serving(back).await;
        service.add(back).await;
        cluster.voters(3).await;
        let report = cluster.nodes[index].as_ref().unwrap().admin_json("/v1/doctor").await;
        assert!(
            report["passed"].as_array().unwrap().contains(&"voters".into()),
            "older nodes vote: {report}"
        );
    }
    service.wait_for_progress("requests over three new nodes").await;
    service.over.store(true, Ordering::Relaxed);
    while let Some(client) = clients.join_next().await {
        client.expect("every request got a complete response");
    }

    let produced = mock_provider.total().await;
    let produced = number(&produced["input_tokens"]) + number(&produced["output_tokens"]);
    let recorded = until("the ledger to be complete", async || {
        let recorded = recorded_tokens(&cluster).await;
        (recorded >= produced).then_some(recorded)
    })
    .await;
    assert_eq!(recorded, produced, "to the token");
}

async fn wait_until_serving(node: Client) {
    let chat = TestRequest::chat("sim").with("max_tokens", 5);
    until("the node to serve", async || (node.try_send(&chat).await?.status == 200).then_some(())).await;
}

async fn recorded_tokens(cluster: &Cluster) -> u64 {
    let node = cluster.running().next().unwrap();
    let rows = node.admin_json("/v1/ledger").await["rows"].take();
    let rows = rows.as_array().unwrap();
    rows.iter().map(|row| number(&row["usage"]["total"])).sum()
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}
