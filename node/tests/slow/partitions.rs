//! What operators can do and see during a partition. The first node is in another region and is the cluster's only
//! voter, so stopping it isolates the other nodes.

use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::process::Signal;
use tollgate_harness::{Client, Gateway, Process, TestRequest, until};

const FROM_FILE: &str = "---
kind: Consumer
metadata: {name: filed}
spec: {apiKeys: [{name: k, key: sk-filed}]}
---
kind: Budget
metadata: {name: all}
spec: {unit: requests, limit: 1000, window: {lifetime: true}}
";

async fn start(regions: &[&'static str]) -> Cluster {
    Cluster::in_regions(regions, &[GATEWAY, FROM_FILE].concat()).await
}

fn node(cluster: &Cluster, index: usize) -> &Gateway {
    cluster.nodes[index].as_ref().expect("it runs")
}

/// Runs a command, checks its exit code and returns its output.
async fn run(node: &Gateway, command: &str, code: i32) -> String {
    let line = format!("{command} --admin {}", node.admin.address);
    let (exited, output) = Process::run(&line.split(' ').collect::<Vec<_>>(), &[]).await;
    assert_eq!(exited, code, "{command}: {output}");
    output
}

/// Creates a key, and waits until all running nodes accept it.
async fn create_key(cluster: &Cluster, arguments: &str) -> String {
    let output = run(node(cluster, 0), &format!("key create {arguments}"), 0).await;
    let key = output.lines().find(|line| line.starts_with("sk-")).unwrap();
    wait_for_status(cluster, key, 200).await;
    key.to_owned()
}

async fn status(node: &Gateway, key: &str) -> u16 {
    node.send(&TestRequest::get("/v1/models").header("authorization", &format!("Bearer {key}"))).await.status
}

async fn wait_for_status(cluster: &Cluster, key: &str, expected: u16) {
    for node in cluster.running() {
        until("the key's status", async || (status(node, key).await == expected).then_some(())).await;
    }
}

async fn wait_for_group(cluster: &Cluster) {
    for index in 1..=3 {
        until("leases from the region", async || {
            let status = node(cluster, index).admin_json("/v1/status").await;
            (status["cluster"]["wallet"]["from"] == "region").then_some(())
        })
        .await;
    }
}

/// The number of revocations in a node's data directory.
fn stored_revocations(cluster: &Cluster, index: usize) -> usize {
    let bytes = std::fs::read(cluster.data(index).join("revocations.json"));
    bytes.map_or(0, |bytes| serde_json::from_slice::<Vec<Value>>(&bytes).unwrap().len())
}

#[tokio::test]
async fn keys_are_revoked_without_the_leader_and_deleted_when_it_returns() {
    let mut cluster = start(&["eu", "us", "us"]).await;
    let revoked = create_key(&cluster, "bob").await;
    let kept = create_key(&cluster, "carol").await;
    cluster.kill(0);

    let output = run(node(&cluster, 1), "key delete bob/key-1", 3).await;
    assert!(output.contains("only partly revoked") && output.contains("region eu: node-0"), "{output}");
    let output = run(node(&cluster, 1), "key delete bob/mistyped", 1).await;
    assert!(output.contains("has no key default/bob/mistyped"), "{output}");
    let request = TestRequest::post("/v1/keys", json!({"consumer": "filed", "remove": "k"}).to_string());
    let error = node(&cluster, 2).admin.send(&request).await.expect(503).json()["error"].take();
    assert_eq!(error["revocation"]["committed"], false);
    assert!(error["message"].as_str().unwrap().contains("committed automatically"), "{error}");
    for (key, expected) in [(revoked.as_str(), 401), ("sk-filed", 401), (kept.as_str(), 200)] {
        wait_for_status(&cluster, key, expected).await;
    }
    assert_eq!(run(node(&cluster, 2), "key list", 0).await.matches("revoked").count(), 2);

    cluster.restart(0).await;
    assert_eq!(status(node(&cluster, 0), "sk-filed").await, 401, "a node fetches revocations at startup");
    until("both revocations are committed and audited", async || {
        let audit = node(&cluster, 0).admin_json("/v1/audit?by=partition").await;
        let is_settled = (0..3).all(|index| stored_revocations(&cluster, index) == 0);
        (is_settled && audit["changes"].as_array()?.len() == 2).then_some(())
    })
    .await;
    create_key(&cluster, "bob --name key-1").await;
    wait_for_status(&cluster, &revoked, 401).await;
    wait_for_status(&cluster, "sk-filed", 401).await;
}

#[tokio::test]
async fn a_node_that_starts_inside_a_partition_rejects_revoked_keys() {
    let mut cluster = start(&["eu", "us", "us", "us"]).await;
    wait_for_group(&cluster).await;
    let revoked = create_key(&cluster, "bob").await;
    let kept = create_key(&cluster, "carol").await;
    cluster.kill(0);
    cluster.kill(3);
    run(node(&cluster, 1), "key delete bob/key-1", 3).await;

    cluster.restart(3).await;
    assert_eq!(status(node(&cluster, 3), &revoked).await, 401);
    assert_eq!(status(node(&cluster, 3), &kept).await, 200);
    for command in ["budget list", "ledger --replica"] {
        until(command, async || {
            let output = run(node(&cluster, 1), command, 0).await;
            (output.contains("region eu") && output.contains("cannot reach the cluster leader")).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn commands_name_the_regions_that_do_not_respond() {
    let mut cluster = start(&["eu", "us", "us", "us", "ap"]).await;
    wait_for_group(&cluster).await;
    create_key(&cluster, "bob").await;
    until("no missing region", async || {
        node(&cluster, 0).admin_json("/v1/budgets").await["missing_regions"].is_null().then_some(())
    })
    .await;
    for index in 1..=4 {
        cluster.kill(index);
    }
    let leader = node(&cluster, 0);

    let output = run(leader, "key delete bob/key-1", 0).await;
    for words in ["region us: node-1, node-2, node-3", "region ap: node-4", "may accept the key until"] {
        assert!(output.contains(words), "{words}: {output}");
    }
    until("a silent group and a silent node", async || {
        let missing = leader.admin_json("/v1/ledger").await["missing_regions"].take();
        (missing.as_array()?.len() == 2).then_some(())
    })
    .await;
    for command in ["ledger", "ledger --csv", "budget list", "budget show all"] {
        let output = run(leader, command, 0).await;
        for words in ["usage in region us", "regional group has not reported", "usage in region ap", "node-4"]
        {
            assert!(output.contains(words), "{command}: {words}: {output}");
        }
    }
    let store = tempfile::tempdir().unwrap();
    let admin = leader.admin.address.to_string();
    let passphrase = [("TOLLGATE_BACKUP_PASSPHRASE", "correct horse battery staple")];
    let (code, output) =
        Process::run(&["backup", store.path().to_str().unwrap(), "--admin", &admin], &passphrase).await;
    assert!(code == 0 && output.contains("usage in region us"), "{output}");
}

/// A starting node asks its peers for revocations before it accepts clients, and a paused peer delays that.
#[tokio::test]
async fn a_starting_node_is_not_ready_before_it_accepts_clients() {
    let mut cluster = start(&["eu", "us", "us"]).await;
    cluster.kill(2);
    node(&cluster, 1).process.signal(Signal::STOP);

    let flags = "run --listen 127.0.0.1:0 --admin 127.0.0.1:0 --node node-2 --region us --voters 1 --data";
    let arguments: Vec<_> = flags.split(' ').chain(cluster.data(2).to_str()).collect();
    let mut process = Process::start(&arguments, &[]);
    let admin = Client::new(&process.announced("admin on ").await);
    let ready_at = until("readiness", async || {
        (admin.send(&TestRequest::get("/readyz")).await.status == 200).then(jiff::Timestamp::now)
    })
    .await;

    process.announced("clients on ").await;
    let output = process.output();
    let line = output.lines().find(|line| line.contains("clients on ")).unwrap();
    let serving_at: jiff::Timestamp = line.split(' ').next().unwrap().parse().unwrap();
    assert!(serving_at <= ready_at, "ready at {ready_at}:\n{output}");
}
