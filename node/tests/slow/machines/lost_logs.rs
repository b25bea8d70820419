//! A node whose Raft log is unusable reports its journal before it asks to be wiped.

use std::fs;
use std::path::Path;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::process::Signal;
use tollgate_harness::{Process, until};

use super::{budget, node, serve, wait_for_budget};

/// Starts a node on this data, which must fail. Returns its output.
async fn fail_to_start(data: &Path) -> String {
    let flags = "run --listen 127.0.0.1:0 --admin 127.0.0.1:0 --cluster 127.0.0.1:0 --data";
    let (code, output) = Process::run(&flags.split(' ').chain(data.to_str()).collect::<Vec<_>>(), &[]).await;
    assert_eq!(code, 1, "{output}");
    output
}

/// Has the last node serve one request, and three more while the nodes `paused` do not respond. Then kills it, removes
/// its global Raft log, and leaves those nodes paused.
async fn lose_log_with_unreported_usage(cluster: &mut Cluster, paused: &[usize]) -> usize {
    let last = cluster.nodes.len() - 1;
    serve(node(cluster, last), 1).await;
    wait_for_budget(node(cluster, 0), "the first request", |all| all["spent"] == 1).await;
    for index in paused {
        node(cluster, *index).process.signal(Signal::STOP);
    }
    serve(node(cluster, last), 3).await;
    cluster.kill(last);
    fs::remove_dir_all(cluster.data(last).join("log")).unwrap();
    last
}

async fn wait_for_all_usage(cluster: &Cluster) {
    wait_for_budget(node(cluster, 0), "all usage", |all| all["spent"] == 4 && all["forfeited"] == 0).await;
    node(cluster, 0).ledger_row("tollgate-demo", 4).await;
}

#[tokio::test]
async fn the_journal_is_kept_until_a_leader_has_it() {
    let mut cluster = Cluster::start(2, &budget(1_000_000)).await;
    let lost = lose_log_with_unreported_usage(&mut cluster, &[0]).await;
    let output = fail_to_start(cluster.data(lost)).await;
    assert!(output.contains("Keep the data folder"), "{output}");

    node(&cluster, 0).process.signal(Signal::CONT);
    for _ in 0..2 {
        let output = fail_to_start(cluster.data(lost)).await;
        assert!(output.contains("remove its data folder") && !output.contains("Keep the data"), "{output}");
        wait_for_all_usage(&cluster).await;
    }
}

#[tokio::test]
async fn a_regional_journal_is_reported_too() {
    let mut cluster = Cluster::in_regions(&["eu", "us", "us", "us"], &budget(1_000_000)).await;
    until("leases from the region", async || {
        let status = node(&cluster, 3).admin_json("/v1/status").await;
        (status["cluster"]["wallet"]["from"] == "region").then_some(())
    })
    .await;
    let lost = lose_log_with_unreported_usage(&mut cluster, &[1, 2]).await;
    for index in [1, 2] {
        node(&cluster, index).process.signal(Signal::CONT);
    }
    let output = fail_to_start(cluster.data(lost)).await;
    assert!(!output.contains("Keep the data"), "{output}");
    wait_for_all_usage(&cluster).await;
}

#[tokio::test]
async fn a_copy_without_the_log_leaves_the_running_node_alone() {
    let cluster = Cluster::start(2, &budget(1_000_000)).await;
    serve(node(&cluster, 1), 1).await;
    wait_for_budget(node(&cluster, 0), "the first request", |all| all["spent"] == 1).await;
    let copy = tempfile::tempdir().unwrap();
    let copied =
        std::process::Command::new("cp").arg("-a").arg(cluster.data(1).join(".")).arg(copy.path()).status();
    assert!(copied.unwrap().success());
    fs::remove_dir_all(copy.path().join("log")).unwrap();

    let output = fail_to_start(copy.path()).await;
    assert!(output.contains("a copy cannot run as a second node"), "{output}");
    serve(node(&cluster, 1), 3).await;
    wait_for_all_usage(&cluster).await;
}
