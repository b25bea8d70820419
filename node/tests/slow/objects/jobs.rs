//! Batches and background responses outlive the nodes that admitted them.

use serde_json::json;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::batches::{budget, check_ledger, line, prepare, wait_for_spent};
use super::{create, json, manifest, send};

#[tokio::test]
async fn jobs_are_charged_once_after_their_node_and_the_leader_are_killed() {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let route = route("slow", "", &rule("slow", "{name: one}", ""));
    let resources = [manifest(&mock_provider, ""), route, budget(100_000_000, "{lifetime: true}")];
    let mut cluster = Cluster::start(3, &resources.concat()).await;
    cluster.voters(3).await;
    let first = cluster.leader().await;
    let node = cluster.nodes[first].as_ref().unwrap();
    let has_route = async || send(node, "ann", TestRequest::get("/v1/models/gpt")).await.status == 200;
    until("the route", async || has_route().await.then_some(())).await;
    let background = TestRequest::responses("slow")
        .with("background", true)
        .with("max_output_tokens", 1_000)
        .with("metadata", json!({"takes_s": 600}));
    let response = create(node, "ann", background).await;
    wait_for_spent(node, |spent| spent > 1_000).await;
    let request = prepare(node, "ann", &line("gpt").repeat(3)).await.header("x-batch-seconds", "600");
    let batch = create(node, "ann", request).await;
    // The node that made the reservations restarts, and the next leader is killed while the jobs end.
    cluster.stop(first).await;
    cluster.restart(first).await;
    let second = cluster.leader().await;
    for path in [format!("/v1/batches/{batch}/cancel"), format!("/v1/responses/{response}/cancel")] {
        json(cluster.nodes[second].as_ref().unwrap(), "ann", TestRequest::post(&path, "")).await;
    }
    cluster.kill(second);

    let survivor = cluster.running().next().unwrap();
    let check = async |node: &Gateway| {
        let mut tokens = 0;
        for (model, requests) in [("gpt", 3), ("slow", 1)] {
            tokens += check_ledger(node, &mock_provider, (model, model), requests).await["usage"]["total"]
                .as_u64()
                .unwrap();
        }
        wait_for_spent(node, |spent| spent == tokens).await;
    };
    check(survivor).await;
    cluster.restart(second).await;
    check(cluster.nodes[second].as_ref().unwrap()).await;
}

#[tokio::test]
async fn a_background_response_that_a_stopping_node_polls_is_charged_its_reservation() {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let file = tempfile::Builder::new().suffix(".yaml").tempfile().unwrap();
    std::fs::write(&file, manifest(&mock_provider, "") + &budget(1_000_000, "{rolling: 1m}")).unwrap();
    let path = file.path().display().to_string().leak();
    let mut cluster = Cluster::with_arguments(vec!["--drain-timeout", "1s", "-f", path]).await;
    let node = cluster.nodes[0].as_ref().unwrap();
    let background = TestRequest::responses("gpt")
        .with("background", true)
        .with("max_output_tokens", 30_000)
        .with("metadata", json!({"takes_s": 600}));
    until("the route", async || (send(node, "ann", background.clone()).await.status == 200).then_some(()))
        .await;
    cluster.stop(0).await;
    cluster.restart(0).await;
    let row = cluster.nodes[0].as_ref().unwrap().ledger_row("gpt", 1).await;
    assert_eq!([&row["unknown_requests"], &row["usage"]["output"]], [1, 30_000]);
}
