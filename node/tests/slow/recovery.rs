//! Recovery after permanently losing the end of a log or the majority of voters.

use std::path::Path;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

fn manifest(mock_provider: &MockProvider) -> String {
    GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("sim", "{name: openai}", ""))
        + "---\nkind: Budget\nmetadata: {name: all}\nspec: {unit: requests, limit: 1000, window: {lifetime: true}}\n"
}

async fn wait_until_serving(node: &Gateway) {
    until("a response", async || (node.send(&TestRequest::chat("sim")).await.status == 200).then_some(()))
        .await;
}

async fn recover(admin: &str, more: &[&str]) -> (i32, String) {
    Process::run(&[&["node", "recover", "--admin", admin], more].concat(), &[]).await
}

fn copy(from: &Path, to: &Path) {
    assert!(
        std::process::Command::new("cp").arg("-r").args([from, to]).status().expect("cp starts").success()
    );
}

#[tokio::test]
async fn survivors_recover_without_a_majority_after_confirmation() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    cluster.add_learner().await;
    for node in cluster.running() {
        wait_until_serving(node).await;
    }
    for index in [3, 2] {
        cluster.nodes[index].as_ref().unwrap().ledger_row("sim", 4).await;
    }
    let admin = cluster.nodes[2].as_ref().unwrap().admin.address.to_string();
    let (code, output) = recover(&admin, &["--confirm"]).await;
    assert!(code == 1 && output.contains("has a majority"), "{output}");

    cluster.stop(3).await; // It can't be ahead of the survivor, and is lost too.
    cluster.kill(0);
    cluster.kill(1);
    let (code, output) = recover(&admin, &[]).await;
    assert!(code == 1 && output.contains("node-1") && output.contains("nothing was changed"), "{output}");
    assert_eq!(cluster.voter_ids().await.len(), 3);
    let (code, output) = recover(&admin, &["--confirm"]).await;
    assert!(code == 0 && output.contains("counted as spent"), "{output}");

    let survivor = cluster.nodes[2].as_ref().unwrap();
    wait_until_serving(survivor).await;
    assert_eq!(survivor.ledger_row("sim", 5).await["requests"], 5, "the ledger is complete");
    assert_eq!(survivor.admin_json("/v1/nodes").await.as_array().unwrap().len(), 1);
    assert_eq!(survivor.admin_json("/v1/regions").await[0]["voters"], 1);
}

#[tokio::test]
async fn a_node_started_without_a_majority_is_unready_and_recoverable() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    wait_until_serving(cluster.nodes[1].as_ref().unwrap()).await;
    let (mut admin, mut client) = cluster.nodes[1].as_ref().map(|node| (node.admin, node.client)).unwrap();
    (0..3).for_each(|index| cluster.kill(index));
    // No other test binds ports on this address.
    admin.address.set_ip([127, 0, 0, 77].into());
    client.address.set_ip([127, 0, 0, 77].into());
    let at = admin.address.to_string();
    let listen = client.address.to_string();
    let data = cluster.data(1).to_str().unwrap();
    let arguments = ["run", "--data", data, "--cluster", "127.0.0.1:0", "--admin", &at, "--listen", &listen];
    let mut node = Process::start(&arguments, &[]);
    node.announced("cluster on ").await;
    admin.send(&TestRequest::get("/healthz")).await.expect(200);
    // The temporary server gives way to the regular one meanwhile, and the reason must not change with that.
    until("the end of the start", async || {
        let response = admin.send(&TestRequest::get("/readyz")).await.expect(503);
        assert!(response.text().contains("no majority"), "{}", response.text());
        response.text().contains("cannot renew leases").then_some(())
    })
    .await;
    client.send(&TestRequest::chat("sim")).await.expect(503);

    let (code, output) = recover(&at, &["--confirm"]).await;
    assert_eq!(code, 0, "{output}");
    until("a response", async || (client.send(&TestRequest::chat("sim")).await.status == 200).then_some(()))
        .await;
}

#[tokio::test]
async fn a_node_with_a_truncated_log_reports_it_and_catches_up() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::start(1, &manifest(&mock_provider)).await;
    cluster.add().await;
    wait_until_serving(cluster.nodes[1].as_ref().unwrap()).await;
    cluster.stop(1).await;
    let store = cluster.data(1).join("log/sled");
    let earlier = cluster.data(1).join("earlier");
    copy(&store, &earlier);
    cluster.restart(1).await;
    wait_until_serving(cluster.nodes[1].as_ref().unwrap()).await;
    cluster.nodes[1].as_ref().unwrap().ledger_row("sim", 2).await;
    cluster.kill(1);
    std::fs::remove_dir_all(&store).unwrap();
    copy(&earlier, &store);

    cluster.restart(1).await;
    let node = cluster.nodes[1].as_ref().unwrap();
    assert!(
        node.process.output().contains("the Raft log lost its last entries"),
        "{}",
        node.process.output()
    );
    wait_until_serving(node).await;
    assert_eq!(node.ledger_row("sim", 3).await["requests"], 3);
}
