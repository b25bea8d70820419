//! SIGTERM is enough to replace a machine, also a voter.

use tollgate_harness::cluster::Cluster;
use tollgate_harness::process::Signal;
use tollgate_harness::{Process, TestRequest, WAIT_TIMEOUT, until, until_within};

use super::{budget, hide_from_gossip, members, node, serve, serve_one, show_late, wait_for_budget};

#[tokio::test]
async fn two_voters_are_replaced_by_sigterm() {
    let mut cluster = Cluster::start(3, &budget(1_000)).await;
    for old in 0..2 {
        cluster.add().await;
        // Later nodes join through a node that stays.
        cluster.join_through(2).await;
        cluster.stop(old).await;
    }

    for gateway in cluster.running() {
        serve_one(gateway).await;
    }
    let survivor = node(&cluster, 2);
    assert_eq!(members(survivor, "role").await, ["learner", "learner", "voter", "voter", "voter"]);
    assert_eq!(members(survivor, "stopped").await, [true, true, false, false, false]);
}

#[tokio::test]
async fn a_voter_waits_for_a_successor_that_gossip_does_not_show_yet() {
    let mut cluster = Cluster::start(4, &budget(1_000)).await;
    let roles = members(node(&cluster, 0), "role").await;
    let learner = roles.iter().position(|role| role == "learner").unwrap();
    hide_from_gossip(&cluster, learner, 0).await;

    let mut stopping = cluster.nodes[0].take().unwrap();
    stopping.process.terminate();
    show_late(node(&cluster, learner)).await;
    stopping.process.exited().await;
    assert!(!stopping.process.output().contains("stopping as a voter"));
    let voter = if learner == 1 { 2 } else { 1 };
    assert_eq!(members(node(&cluster, voter), "role").await, ["learner", "voter", "voter", "voter"]);
}

#[tokio::test]
async fn a_voter_without_a_successor_keeps_its_vote() {
    let mut cluster = Cluster::start(3, &budget(1_000)).await;
    cluster.add_learner().await;
    cluster.stop(1).await;
    assert_eq!(members(node(&cluster, 0), "role").await, ["voter", "voter", "voter", "learner"]);

    cluster.restart(1).await;
    serve_one(node(&cluster, 1)).await;
}

#[tokio::test]
async fn a_node_that_leaves_on_stop_costs_nothing_and_can_start_again() {
    let mut cluster = Cluster::with_voters(1, 1, &budget(1_000)).await;
    cluster.arguments.push("--leave-on-stop");
    cluster.add_learner().await;
    serve(node(&cluster, 1), 3).await;
    cluster.stop(1).await;
    assert_eq!(members(node(&cluster, 0), "name").await, ["node-0"]);
    let status = wait_for_budget(node(&cluster, 0), "three requests", |all| all["spent"] == 3).await;
    assert_eq!([&status["held"], &status["forfeited"]], [0, 0]);

    cluster.restart(1).await;
    serve_one(node(&cluster, 1)).await;
    until("a new member", async || (members(node(&cluster, 0), "id").await.len() == 2).then_some(())).await;
}

#[tokio::test]
async fn a_node_whose_logs_nobody_takes_stays_a_member_with_them() {
    let mut cluster = Cluster::in_regions(&["us"], &budget(1_000)).await;
    cluster.regions.push("eu");
    cluster.arguments.push("--leave-on-stop");
    cluster.add_learner().await;
    serve_one(node(&cluster, 1)).await;
    cluster.stop(1).await;
    assert_eq!(members(node(&cluster, 0), "stopped").await, [false, true]);

    cluster.restart(1).await;
    until("the request in the log", async || {
        let found = node(&cluster, 0).admin_json("/v1/requests").await;
        (found["requests"].as_array()?.len() == 1).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_node_that_cannot_report_its_usage_stays_a_member_with_it() {
    let mut cluster = Cluster::with_voters(1, 1, "").await;
    cluster.arguments.push("--leave-on-stop");
    cluster.add_learner().await;
    // This node takes the logs, so that those are no reason to stay.
    cluster.add_learner().await;
    serve_one(node(&cluster, 1)).await;

    node(&cluster, 0).process.signal(Signal::STOP);
    serve(node(&cluster, 1), 3).await;
    let mut leaving = cluster.nodes[1].take().unwrap();
    leaving.process.terminate();
    let has_given_up = async || leaving.process.output().contains("usage was not reported").then_some(());
    until_within(2 * WAIT_TIMEOUT, "the node to give up reporting", has_given_up).await;
    node(&cluster, 0).process.signal(Signal::CONT);
    leaving.process.exited().await;
    assert_eq!(members(node(&cluster, 0), "name").await, ["node-0", "node-1", "node-2"]);

    cluster.restart(1).await;
    assert_eq!(node(&cluster, 0).ledger_row("tollgate-demo", 4).await["requests"], 4);
}

#[tokio::test]
async fn only_a_node_without_a_quorum_warns_that_it_cannot_leave() {
    let mut cluster = Cluster::with_voters(1, 1, "").await;
    cluster.add_learner().await;
    cluster.add_learner().await;
    let leave = async |cluster: &Cluster, index| {
        let admin = node(cluster, index).admin.address.to_string();
        let (code, output) = Process::run(&["node", "leave", "--admin", &admin], &[]).await;
        assert_eq!(code, 0, "{output}");
        output.contains("cannot leave the cluster without a quorum")
    };
    assert!(!leave(&cluster, 1).await);

    cluster.kill(0);
    let readiness = async || node(&cluster, 2).admin.send(&TestRequest::get("/readyz")).await;
    until("the lost quorum", async || readiness().await.text().contains("voters").then_some(())).await;
    assert!(leave(&cluster, 2).await);
}
