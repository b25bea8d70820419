//! Who goes first.

use futures_util::future::join_all;
use serde_json::json;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::{MockProvider, Process, TestRequest, until};

use super::{
    ONE_SLOT, capacity, chat, counts, enqueue, hold, manifest, metric, served, spawn, start, until_waiting,
};

#[tokio::test]
async fn priority_decides_and_a_header_only_lowers_it() {
    let (gateway, mock_provider) = start(ONE_SLOT).await;
    let slot = hold(&gateway).await;
    let with = |team, priority, name| chat(team).header("x-tollgate-priority", priority).with("user", name);
    let mut waiting = Vec::new();
    for request in [with("chat", "-1", "lowered"), chat("batch"), with("batch", "99", "raised"), chat("chat")]
    {
        waiting.push(enqueue(&gateway, request).await);
    }
    let invalid = gateway.send(&with("chat", "low", "invalid")).await.expect(400);
    assert!(invalid.text().contains("x-tollgate-priority must be an integer"), "{invalid:?}");
    drop(slot);
    for response in join_all(waiting).await {
        response.unwrap().expect(200);
    }
    assert_eq!(served(&mock_provider).await, ["chat", "batch", "raised", "lowered"]);
}

#[tokio::test]
async fn the_log_the_metrics_and_explain_show_a_wait() {
    let (gateway, _mock_provider) = start(ONE_SLOT).await;
    let slot = hold(&gateway).await;
    let first = enqueue(&gateway, chat("chat")).await;
    let second = enqueue(&gateway, chat("batch")).await;
    let asked = TestRequest::post("/v1/explain", json!({"model": "m", "key": "sk-batch"}).to_string());
    let explained =
        gateway.admin.send(&asked.header("content-type", "application/json")).await.expect(200).json();
    let place = &explained["backends"][0]["capacities"][0];
    assert_eq!(
        [&place["class"], &place["waiting"], &place["waits_for"]],
        [&json!("default"), &json!(2), &json!("concurrency")]
    );
    tokio::time::sleep(std::time::Duration::from_millis(1_100)).await; // A shorter wait is no incident.
    drop(slot);
    first.await.unwrap().expect(200);

    let line = gateway.logged(&second.await.unwrap().expect(200)).await;
    let names = ["capacity", "capacity_class", "capacity_limit", "capacity_behind_class", "capacity_behind"];
    assert_eq!(
        names.map(|name| &line[name]),
        ["default/main", "default", "concurrency", "interactive", "default/chat"]
    );
    assert!(line["capacity_wait_ms"].as_f64().unwrap() >= 1_100.0, "{line}");
    let waited = "class=\"default\",outcome=\"waited\",limit=\"concurrency\"";
    assert!(metric(&gateway, "requests_total", waited).await >= 1);
    assert_eq!(metric(&gateway, "wait_duration_count", "").await, 3);
    let admin = gateway.admin.address.to_string();
    until("the incident", async || {
        let (_, text) = Process::run(&["explain", "--consumer", "default/batch", "--admin", &admin], &[]).await;
        text.contains("for Capacity default/main (concurrency) in class default with priority 0, behind class interactive").then_some(())
    })
    .await;
}

#[tokio::test]
async fn teams_share_tokens_by_weight() {
    let fields = "limits: {concurrency: 1}, sharedBy: team, classes: [{match: {team: batch}, weight: 3}]";
    let (gateway, mock_provider) = start(fields).await;
    let slot = hold(&gateway).await;
    let sized =
        |team, words| chat(team).with("messages", json!([{"role": "user", "content": "abc ".repeat(words)}]));
    let requests = (0..30).flat_map(|_| [sized("batch", 3_000), sized("chat", 1_000)]);
    let waiting: Vec<_> = requests.map(|request| spawn(&gateway, request)).collect();
    until_waiting(&gateway, 60).await;
    drop(slot);
    join_all(waiting).await;
    let first = counts(served(&mock_provider).await.into_iter().take(40));
    assert!(
        (18..=22).contains(&first["batch"]),
        "three times the weight, and three times the size: {first:?}"
    );
}

#[tokio::test]
async fn nodes_share_one_limit_and_one_order() {
    let mock_provider = MockProvider::start(&[]).await;
    let cluster = Cluster::start(3, &(manifest(&mock_provider) + &capacity(ONE_SLOT))).await;
    let nodes: Vec<_> = cluster.running().collect();
    let slot = hold(nodes[0]).await;
    let mut waiting = Vec::new();
    for (node, team) in [(1, "batch"), (0, "batch"), (2, "chat"), (2, "chat")] {
        waiting.push(enqueue(nodes[node], chat(team)).await);
    }
    let asked = TestRequest::post("/v1/explain", json!({"model": "m", "key": "sk-batch"}).to_string());
    let asked = asked.header("content-type", "application/json");
    for node in &nodes {
        let seen = async || node.admin.send(&asked).await.json()["backends"][0]["capacities"][0].take();
        until("the other nodes' reports", async || (seen().await["waiting"] == 4).then_some(())).await;
    }
    assert_eq!(served(&mock_provider).await, [""; 0]);
    drop(slot);
    join_all(waiting).await;
    assert_eq!(served(&mock_provider).await, ["chat", "chat", "batch", "batch"]);
}
