//! What a lost machine costs, and how a budget gets it back.

use std::time::Duration;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::loop_disk::LoopDisk;
use tollgate_harness::process::Signal;
use tollgate_harness::skip::skip;
use tollgate_harness::{until, until_within};

use super::{budget, members, node, run, serve, serve_one, start, stop, wait_for_budget};

/// The shortest partition timeout and its margin are 70 s. No node is removed before that.
const EXPIRY_TIMEOUT: Duration = Duration::from_mins(3);

#[tokio::test]
async fn a_lost_machine_forfeits_little_and_one_command_returns_it() {
    let mut cluster = Cluster::with_voters(1, 1, &budget(1_000_000)).await;
    cluster.add_learner().await;
    serve_one(node(&cluster, 1)).await;
    wait_for_budget(node(&cluster, 0), "one request", |all| all["spent"] == 1).await;
    cluster.kill(1);
    let survivor = node(&cluster, 0);
    until("the node to be missed", async || (members(survivor, "seen").await == [true, false]).then_some(()))
        .await;
    run(survivor, "node remove node-1", 0).await;

    let status = wait_for_budget(survivor, "a forfeit", |all| all["forfeited"] != 0).await;
    let forfeited = status["forfeited"].as_u64().unwrap();
    assert!(forfeited <= 100, "{status}");
    let table = run(survivor, "budget list", 0).await;
    let row: Vec<&str> = table.lines().nth(1).unwrap().split_whitespace().collect();
    assert!(row.windows(2).any(|cells| cells == ["1", &forfeited.to_string()]), "{table}");
    let metric =
        format!("tollgate_budget_forfeited{{budget=\"default/all\",unit=\"requests\"}} {forfeited}\n");
    until("the metric", async || survivor.metrics().await.contains(&metric).then_some(())).await;

    assert!(run(survivor, "budget return-forfeits all", 0).await.contains(&forfeited.to_string()));
    let status = wait_for_budget(survivor, "no forfeit", |all| all["forfeited"] == 0).await;
    assert_eq!([&status["spent"], &status["left"]], [1, 999_999]);
    assert!(run(survivor, "budget return-forfeits", 0).await.contains("Nothing is forfeited"));
    assert!(run(survivor, "audit", 0).await.contains("return-forfeits"));
}

#[tokio::test]
async fn a_killed_node_forfeits_only_if_its_disk_was_mounted_again() {
    let disk = match LoopDisk::create() {
        Ok(disk) => disk,
        Err(reason) => return skip(&reason, "root on Linux and e2fsprogs, to mount a disk"),
    };
    let data = disk.path().join("data");
    let manifest = budget(1_000_000);
    for is_remounted in [false, true] {
        let mut killed = start(&data, &manifest, &[]).await;
        serve_one(&killed).await;
        killed.process.signal(Signal::KILL);
        killed.process.exited().await;
        if is_remounted {
            disk.remount();
        }
        let restarted = start(&data, &manifest, &[]).await;
        let status = wait_for_budget(&restarted, "the recovery", |all| all["held"] == 0).await;
        assert_eq!(status["forfeited"] != 0, is_remounted, "{status}");
        stop(restarted).await;
    }
}

#[tokio::test]
async fn absent_nodes_are_removed_and_return_with_their_usage() {
    let mut cluster = Cluster::with_voters(1, 1, &budget(1_000_000)).await;
    cluster.arguments.extend(["--remove-after", "1s", "--partition-timeout", "1m"]);
    for _ in 0..3 {
        cluster.add_learner().await;
    }
    let [killed, frozen, stopped] = [1, 2, 3];
    serve_one(node(&cluster, stopped)).await;
    cluster.stop(stopped).await;
    serve_one(node(&cluster, killed)).await;
    serve_one(node(&cluster, frozen)).await;
    // The leader gets no report of the next requests.
    cluster.kill(0);
    serve(node(&cluster, killed), 2).await;
    serve(node(&cluster, frozen), 2).await;
    cluster.kill(killed);
    node(&cluster, frozen).process.signal(Signal::STOP);
    // The next test waits for the real time.
    cluster.variables.push(("TOLLGATE_PLANTED_FAULT".to_owned(), "FastAbsences".to_owned()));
    cluster.restart(0).await;

    let is_alone = async || (members(node(&cluster, 0), "name").await == ["node-0"]).then_some(());
    until_within(EXPIRY_TIMEOUT, "the removal of three nodes", is_alone).await;
    wait_for_budget(node(&cluster, 0), "forfeits", |all| all["forfeited"] != 0 && all["held"] == 0).await;

    node(&cluster, frozen).process.signal(Signal::CONT);
    cluster.restart(killed).await;
    cluster.restart(stopped).await;
    for index in [killed, frozen, stopped] {
        serve_one(node(&cluster, index)).await;
    }
    let leader = node(&cluster, 0);
    assert_eq!(leader.ledger_row("tollgate-demo", 10).await["requests"], 10);
    wait_for_budget(leader, "the real usage", |all| all["spent"] == 10 && all["forfeited"] == 0).await;
    assert_eq!(members(leader, "name").await, ["node-0", "node-1", "node-2", "node-3"]);
}

#[tokio::test]
async fn a_voter_of_a_regional_group_without_a_successor_stays_and_forfeits_nothing() {
    let mut cluster = Cluster::in_regions(&["eu", "us", "us", "us"], &budget(1_000_000)).await;
    cluster.regions.push("eu");
    cluster.arguments.extend(["--remove-after", "1s", "--partition-timeout", "1m"]);
    cluster.add_learner().await;
    let [voter, learner] = [3, 4];
    until("a group of three that grants leases", async || {
        let status = node(&cluster, voter).admin_json("/v1/status").await;
        let regions = node(&cluster, 0).admin_json("/v1/regions").await;
        let has_three_voters = regions[1]["quota_voters"].as_array()?.len() == 3;
        (has_three_voters && status["cluster"]["wallet"]["from"] == "region").then_some(())
    })
    .await;
    serve(node(&cluster, voter), 3).await;

    // Overdue nodes are removed in the order of their IDs, so the learner's removal shows that the voter is spared.
    cluster.kill(voter);
    let leader = node(&cluster, 0);
    until("the voter to be missed", async || (members(leader, "seen").await[voter] == false).then_some(()))
        .await;
    cluster.kill(learner);
    let leader = node(&cluster, 0);
    let lacks_learner = async || (!members(leader, "name").await.contains(&"node-4".into())).then_some(());
    until_within(EXPIRY_TIMEOUT, "the removal of the learner", lacks_learner).await;
    assert_eq!(members(leader, "name").await, ["node-0", "node-1", "node-2", "node-3"]);

    cluster.restart(voter).await;
    let leader = node(&cluster, 0);
    wait_for_budget(leader, "the real usage", |all| all["spent"] == 3 && all["forfeited"] == 0).await;
}
