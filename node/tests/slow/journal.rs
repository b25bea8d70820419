//! A node's journal survives a crash, and a node that cannot write its journal spends nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::Value;
use tokio::task::JoinSet;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

const LIMIT: u64 = 20_000_000;
/// How often a node is killed.
const KILLS: u64 = 6;
/// The number of responses between two kills.
const RESPONSES_PER_KILL: u64 = 60;
const CLIENTS: u64 = 16;

fn manifest(mock_provider: &MockProvider) -> String {
    GATEWAY.to_owned()
        + &openai("provider", &mock_provider.address())
        + &route("all", "", &rule("sim", "{name: provider}", ""))
        + &format!(
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: all}}\nspec: {{unit: totalTokens, limit: \
             {LIMIT}, window: {{lifetime: true}}, enforcement: strict}}\n"
        )
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

/// Totals of the complete responses that clients received.
#[derive(Default)]
struct Received {
    responses: AtomicU64,
    tokens: AtomicU64,
}

/// Sends requests to the running nodes until there are none.
async fn client(
    nodes: Arc<parking_lot::Mutex<Vec<tollgate_harness::Client>>>,
    first: u64,
    received: Arc<Received>,
) {
    for turn in first.. {
        let node = {
            let nodes = nodes.lock();
            if nodes.is_empty() {
                return;
            }
            nodes[usize::try_from(turn).expect("few") % nodes.len()]
        };
        let tokens = 20 + turn * 7_919 % 180;
        let request =
            TestRequest::chat("sim").with("max_tokens", tokens).simulate(&format!("tokens={tokens}"));
        match node.try_send(&request).await {
            Some(response) if response.status == 200 && !response.truncated => {
                received
                    .tokens
                    .fetch_add(number(&response.json()["usage"]["total_tokens"]), Ordering::Relaxed);
                received.responses.fetch_add(1, Ordering::Relaxed);
            }
            Some(_) | None => tokio::time::sleep(std::time::Duration::from_millis(20)).await,
        }
    }
}

#[tokio::test]
async fn repeatedly_killed_nodes_report_all_usage() {
    let mock_provider = MockProvider::start(&["--rate", "2000"]).await;
    let mut cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    for node in cluster.running() {
        until("the budget", async || {
            (node.send(&TestRequest::chat("sim")).await.status == 200).then_some(())
        })
        .await;
    }
    let clients_of = |cluster: &Cluster| cluster.running().map(|node| node.client).collect::<Vec<_>>();
    let nodes = Arc::new(parking_lot::Mutex::new(clients_of(&cluster)));
    let received = Arc::new(Received::default());
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        clients.spawn(client(Arc::clone(&nodes), number, Arc::clone(&received)));
    }
    for kill in 0..KILLS {
        let enough = received.responses.load(Ordering::Relaxed) + RESPONSES_PER_KILL;
        until("answers", async || (received.responses.load(Ordering::Relaxed) >= enough).then_some(())).await;
        let index = usize::try_from(kill).expect("few") % 3;
        cluster.kill(index);
        *nodes.lock() = clients_of(&cluster);
        cluster.restart(index).await;
        *nodes.lock() = clients_of(&cluster);
    }
    // Aborted clients would be charged estimates, which can exceed what the provider has produced.
    nodes.lock().clear();
    clients.join_all().await;

    let produced = mock_provider.total().await;
    let produced = number(&produced["input_tokens"]) + number(&produced["output_tokens"]);
    let answered = received.tokens.load(Ordering::Relaxed);
    let any = cluster.running().next().expect("all run");
    // Requests in flight on a killed node are charged in full, so the total alone does not prove completeness.
    let (total, unknown) = until("the ledger to have all", async || {
        let rows = any.admin_json("/v1/ledger").await["rows"].take();
        let sum = |field: &str| {
            rows.as_array().into_iter().flatten().map(|row| number(&row[field]["total"])).sum::<u64>()
        };
        let total = sum("usage");
        let unknown = sum("unknown_usage");
        (total >= produced && total - unknown >= answered).then_some((total, unknown))
    })
    .await;
    assert!(total <= LIMIT, "{total} of {LIMIT}");
    assert!(total - unknown <= produced, "{total} less {unknown} is more than {produced}");
}

#[tokio::test]
async fn a_crash_charges_the_cost_of_an_extended_reservation() {
    const OUTPUT_NANO_USD: u64 = 8_000;
    let mock_provider = MockProvider::start(&["--rate", "100", "--tokens", "20000"]).await;
    let model = "{models: [sim], perMillionTokens: {input: '0', output: '8'}, hiddenReasoning: false, onDisconnect: Stops}";
    let manifest = manifest(&mock_provider).replace(&LIMIT.to_string(), "20000") + &price_list("own", model);
    let data = tempfile::tempdir().unwrap();
    let arguments = ["--data", data.path().to_str().unwrap()];
    let settings = Settings { manifest: &manifest, arguments: &arguments, ..Settings::default() };
    let gateway = Gateway::with(settings).await;
    let mut stream = gateway.client.open(&TestRequest::chat("sim").streamed()).await;
    // Each chunk has a token or more, and the first reservation has fewer than 100.
    for _ in 0..120 {
        stream.next_chunk().await.unwrap().unwrap();
    }
    drop(gateway);

    let row = Gateway::with(settings).await.ledger_row("sim", 1).await;
    let output = number(&row["unknown_usage"]["output"]);
    assert!((100..10_000).contains(&output), "the reservation did not grow: {row}");
    assert_eq!(row["cost_nano_usd"], output * OUTPUT_NANO_USD, "{row}");
}

/// The status and body of `/readyz`.
async fn ready(node: &Gateway) -> (u16, String) {
    let response = node.admin.send(&TestRequest::get("/readyz")).await;
    (response.status, response.text().to_owned())
}

#[tokio::test]
async fn a_node_whose_disk_is_full_admits_nothing_and_others_go_on() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    for node in cluster.running() {
        until("the budget", async || {
            (node.send(&TestRequest::chat("sim")).await.status == 200).then_some(())
        })
        .await;
    }
    let full = (cluster.leader().await + 1) % 3;
    {
        let node = cluster.nodes[full].as_ref().expect("it runs");
        node.process.limit_file_size("1");
        let refused = until("it to notice", async || {
            let response = node.send(&TestRequest::chat("sim")).await;
            (response.status != 200).then_some(response)
        })
        .await;
        assert_eq!(refused.status, 503, "{refused:?}");
        let (status, why) = ready(node).await;
        assert!(status == 503 && why.contains("the journal failed"), "{status} {why}");
        for other in cluster.nodes.iter().enumerate().filter(|(index, _)| *index != full) {
            let other = other.1.as_ref().expect("it runs");
            for _ in 0..5 {
                other.send(&TestRequest::chat("sim")).await.expect(200);
            }
        }
        let error = node.send(&TestRequest::chat("sim")).await.expect(503).json();
        assert!(
            error.to_string().contains("cannot write to its journal"),
            "it stays so, and says why: {error}"
        );
    }
    // After a restart with free disk space, the node recovers.
    cluster.kill(full);
    cluster.restart(full).await;
    let node = cluster.nodes[full].as_ref().expect("it runs");
    until("it to be ready", async || (ready(node).await.0 == 200).then_some(())).await;
    node.send(&TestRequest::chat("sim")).await.expect(200);
    let produced = mock_provider.total().await;
    let requests = number(&produced["requests"]);
    let row = node.ledger_row("sim", requests).await;
    let tokens = number(&produced["input_tokens"]) + number(&produced["output_tokens"]);
    let total = number(&row["usage"]["total"]);
    let unknown = number(&row["unknown_usage"]["total"]);
    assert!(total - unknown <= tokens && tokens <= total, "{row}, {produced}");
}
