//! Regional quotas on real nodes. The first node is in another region and is the cluster's only voter, so stopping it
//! isolates the region under test.

mod small_limits;

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::Value;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::skip::skip;
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

use crate::releases::faketime;

const LIMIT: u64 = 24;
/// Half of the limit, divided between two regions.
const ADVANCE: u64 = 6;

async fn start(regions: &[&'static str], more: &str) -> (MockProvider, Cluster) {
    start_with(regions, &format!("window: {{lifetime: true}}{more}")).await
}

async fn start_with(regions: &[&'static str], fields: &str) -> (MockProvider, Cluster) {
    let mock_provider = MockProvider::start(&[]).await;
    let spec = format!("{{unit: requests, limit: {LIMIT}, per: ['header:x-user'], {fields}}}");
    let budget = format!("---\nkind: Budget\nmetadata: {{name: each}}\nspec: {spec}\n");
    let routes = route("all", "", &rule("sim", "{name: openai}", ""));
    let cluster = Cluster::in_regions(
        regions,
        &[GATEWAY, &openai("openai", &mock_provider.address()), &routes, &budget].concat(),
    )
    .await;
    (mock_provider, cluster)
}

fn node(cluster: &Cluster, index: usize) -> &Gateway {
    cluster.nodes[index].as_ref().expect("it runs")
}

async fn wait_for_lease_source(cluster: &Cluster, indexes: &[usize], source: &str) {
    for index in indexes {
        let from =
            async || node(cluster, *index).admin_json("/v1/status").await["cluster"]["wallet"]["from"].take();
        until(source, async || (from().await == source).then_some(())).await;
    }
}

/// Waits until the `us` region satisfies the predicate. Some changes happen only after 30 seconds without contact.
async fn wait_for_us_region(cluster: &Cluster, predicate: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + Duration::from_mins(2);
    loop {
        let region = node(cluster, 0).admin_json("/v1/regions").await[1].clone();
        if predicate(&region) {
            return region;
        }
        assert!(Instant::now() < deadline, "{region}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn is_open_pair(region: &Value) -> bool {
    region["quota"] == "open" && region["quota_voters"].as_array().is_some_and(|voters| voters.len() == 2)
}

async fn readiness(cluster: &Cluster, index: usize) -> u16 {
    node(cluster, index).admin.send(&TestRequest::get("/readyz")).await.status
}

async fn wait_for_readiness(cluster: &Cluster, index: usize, status: u16) {
    until("readiness", async || (readiness(cluster, index).await == status).then_some(())).await;
}

async fn wait_for_partition(cluster: &Cluster, index: usize, cause: &str) {
    until("the partition to be noticed", async || {
        let response = node(cluster, index).admin.send(&TestRequest::get("/readyz")).await;
        (response.status == 200 && response.text().contains(cause)).then_some(())
    })
    .await;
}

fn chat(user: &str) -> TestRequest {
    TestRequest::chat("sim").header("x-user", user)
}

/// Gets `count` successful responses from these nodes in round-robin order.
async fn spend(cluster: &Cluster, indexes: &[usize], user: &str, count: u64) {
    for (_, index) in (0..count).zip(indexes.iter().cycle()) {
        until("a response", async || {
            (node(cluster, *index).send(&chat(user)).await.status == 200).then_some(())
        })
        .await;
    }
}

/// Waits for a refusal with `status`, and checks that no request succeeds meanwhile.
async fn assert_refused(cluster: &Cluster, index: usize, user: &str, status: u16) {
    until("a refusal", async || {
        let response = node(cluster, index).send(&chat(user)).await;
        assert_ne!(response.status, 200, "{user} has no budget left");
        (response.status == status).then_some(())
    })
    .await;
}

async fn command(cluster: &Cluster, index: usize, arguments: &[&str]) -> (i32, String) {
    Process::run(&[arguments, &["--admin", &node(cluster, index).admin.address.to_string()]].concat(), &[])
        .await
}

#[tokio::test]
async fn a_region_serves_while_isolated_and_becomes_a_pair_when_it_shrinks() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    spend(&cluster, &[1, 0, 2, 3], "alice", LIMIT).await;
    assert_refused(&cluster, 2, "alice", 429).await;
    let (_, shown) = command(&cluster, 0, &["status"]).await;
    assert!(
        shown.contains("open") && shown.contains("6 of default/each") && shown.contains(" min"),
        "{shown}"
    );

    cluster.kill(0);
    spend(&cluster, &[1, 2, 3], "bob", ADVANCE).await;
    wait_for_readiness(&cluster, 2, 200).await;
    until("a node that refuses most requests is not ready", async || {
        assert_refused(&cluster, 2, "bob", 503).await;
        (readiness(&cluster, 2).await == 503).then_some(())
    })
    .await;
    wait_for_readiness(&cluster, 2, 200).await; // Other users still have an advance.
    cluster.kill(1); // It founded the group, and leads it.
    spend(&cluster, &[2, 3], "carol", ADVANCE).await;

    cluster.restart(0).await;
    cluster.restart(1).await;
    spend(&cluster, &[0], "bob", LIMIT - ADVANCE).await;
    assert_refused(&cluster, 3, "bob", 429).await;

    assert_eq!(command(&cluster, 3, &["node", "leave"]).await.0, 0);
    // If the node does not leave, its log has the reason.
    cluster.nodes[3].as_mut().unwrap().process.announced("left the cluster permanently; ").await;
    wait_for_us_region(&cluster, |region| is_open_pair(region) && region["nodes"] == 2).await;
    spend(&cluster, &[1, 2], "carol", LIMIT - ADVANCE).await;
    assert_refused(&cluster, 0, "carol", 429).await;
    assert_eq!(node(&cluster, 0).ledger_row("sim", 3 * LIMIT).await["requests"], 3 * LIMIT);
}

#[tokio::test]
async fn a_regional_group_replaces_a_voter_and_its_nodes_survive_its_loss() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
    let first = wait_for_us_region(&cluster, |region| region["quota"] == "open").await["quota_voters"].take();
    cluster.regions.push("us");
    cluster.add().await;
    wait_for_lease_source(&cluster, &[4], "region").await;
    spend(&cluster, &[4], "alice", 1).await;
    cluster.kill(1);
    spend(&cluster, &[4], "alice", LIMIT - 1).await; // It is no member, and finds the new leader.
    wait_for_us_region(&cluster, |region| region["quota_voters"][0] == first[1]).await;

    cluster.kill(2);
    cluster.kill(3);
    spend(&cluster, &[4], "bob", LIMIT - ADVANCE).await;
    wait_for_lease_source(&cluster, &[4], "cluster").await;
    let (code, output) = command(&cluster, 0, &["region", "release", "us"]).await;
    assert!(code == 1 && output.contains("nothing is withheld"), "{output}");
    for name in ["node-1", "node-2", "node-3"] {
        until("forgotten", async || {
            (command(&cluster, 0, &["node", "forget", name]).await.0 == 0).then_some(())
        })
        .await;
    }
    assert_eq!(
        wait_for_us_region(&cluster, |region| region["quota"] == "lost").await["withheld"][0]["amount"],
        ADVANCE
    );
    assert_refused(&cluster, 4, "bob", 429).await;
    assert_eq!(command(&cluster, 0, &["region", "release", "us"]).await.0, 0);
    spend(&cluster, &[4], "bob", ADVANCE).await;
    assert_refused(&cluster, 0, "bob", 429).await;
}

#[tokio::test]
async fn the_survivor_of_a_pair_returns_its_quota() {
    for (lost, survivor) in [(1, 2), (2, 1)] {
        let (_mock_provider, mut cluster) = start(&["eu", "us", "us"], "").await;
        wait_for_lease_source(&cluster, &[1, 2], "region").await;
        spend(&cluster, &[survivor], "alice", 3).await;

        cluster.kill(lost);
        spend(&cluster, &[survivor], "bob", 1).await;
        wait_for_us_region(&cluster, |region| region["quota"].is_null()).await;
        spend(&cluster, &[0], "alice", LIMIT - 3).await;
        assert_refused(&cluster, survivor, "alice", 429).await;
        assert_eq!(node(&cluster, 0).ledger_row("sim", LIMIT + 1).await["requests"], LIMIT + 1);

        cluster.restart(lost).await;
        wait_for_us_region(&cluster, is_open_pair).await;
        assert_refused(&cluster, lost, "alice", 429).await;
    }
}

#[tokio::test]
async fn a_pair_serves_for_thirty_seconds_of_a_partition_and_no_longer() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us"], "").await;
    wait_for_lease_source(&cluster, &[1, 2], "region").await;
    cluster.kill(0);
    let validity = tokio::time::sleep(Duration::from_secs(30));
    spend(&cluster, &[1, 2], "alice", 2).await;

    validity.await;
    for index in [1, 2] {
        assert_eq!(node(&cluster, index).send(&chat("alice")).await.status, 503);
    }
    cluster.restart(0).await;
    spend(&cluster, &[1, 2], "alice", 2).await;
}

#[tokio::test]
async fn no_request_fails_when_a_group_becomes_a_pair() {
    let (_mock_provider, cluster) = start(&["eu", "us", "us", "us"], "").await;
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    // The nodes of a group of three send the leader no heartbeats, so its last response to them expires.
    tokio::time::sleep(Duration::from_secs(31)).await;

    let shrink = async {
        assert_eq!(command(&cluster, 3, &["node", "leave"]).await.0, 0);
        wait_for_us_region(&cluster, is_open_pair).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    };
    let requests = async {
        for number in 0..u32::MAX {
            node(&cluster, 2).send(&chat(&format!("user-{}", number / 3))).await.expect(200);
        }
    };
    tokio::select! {
        () = shrink => {}
        () = requests => {}
    }
}

#[tokio::test]
async fn a_pair_gets_a_third_voter_when_its_region_grows() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us"], "").await;
    wait_for_us_region(&cluster, is_open_pair).await;
    cluster.regions.push("us");
    cluster.add().await;
    let is_complete = |region: &Value| !region["quota_voters"][2].is_null();
    let region = wait_for_us_region(&cluster, is_complete).await;
    assert_eq!(region["quota"], "open");
    wait_for_us_region(&cluster, |region| region["alone_s"].as_u64() > Some(3_600)).await;
}

#[tokio::test]
async fn a_regional_reserve_needs_no_raft_group() {
    let (_mock_provider, cluster) = start(&["eu", "us"], ", reserved: {us: 10}").await;
    spend(&cluster, &[0], "alice", LIMIT - 10).await;
    assert_refused(&cluster, 0, "alice", 429).await;
    spend(&cluster, &[1], "alice", 10).await;
    assert_refused(&cluster, 1, "alice", 429).await;
    assert_eq!(node(&cluster, 1).admin_json("/v1/budgets").await["budgets"][0]["reserved"]["us"], 10);
    node(&cluster, 0).ledger_row("sim", LIMIT).await;
    assert_eq!(
        node(&cluster, 0).admin_json("/v1/ledger?region=us&group_by=region").await["rows"][0]["requests"],
        10
    );
}

#[tokio::test]
async fn a_region_that_stops_cleanly_returns_its_advance_and_gets_it_back() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    spend(&cluster, &[1, 2, 3], "alice", 3).await;
    for index in [3, 2, 1] {
        cluster.stop(index).await;
    }
    spend(&cluster, &[0], "bob", LIMIT).await;
    for index in [1, 2, 3] {
        cluster.restart(index).await;
    }
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    assert_refused(&cluster, 1, "bob", 429).await;
    spend(&cluster, &[1, 2, 3], "alice", LIMIT - 3).await;
    assert_refused(&cluster, 0, "alice", 429).await;
}

#[tokio::test]
async fn a_node_that_restarts_in_a_partition_serves_from_its_group() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    // With later log entries, the node also has on disk that the group is open.
    spend(&cluster, &[2], "bob", 1).await;
    node(&cluster, 2).ledger_row("sim", 1).await;
    cluster.kill(0);
    spend(&cluster, &[2], "alice", 2).await;
    cluster.kill(2);
    cluster.restart(2).await;
    spend(&cluster, &[2], "alice", ADVANCE - 2).await;
    assert_refused(&cluster, 2, "alice", 503).await;
    cluster.restart(0).await;
    assert_eq!(node(&cluster, 0).ledger_row("sim", 1 + ADVANCE).await["requests"], 1 + ADVANCE);
}

/// A leader that cannot write its log still gossips, like one behind a firewall that blocks only TCP.
#[tokio::test]
async fn a_region_notices_a_partition_that_gossip_does_not_see() {
    let (_mock_provider, cluster) = start(&["eu", "us", "us", "us"], "").await;
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    node(&cluster, 0).process.limit_file_size("1");
    wait_for_partition(&cluster, 2, "the leader has not responded").await;

    // These requests find the advance leased to other nodes, and then spent.
    let request = chat("bob").simulate("latency=500ms");
    let sends = [1, 2, 3].into_iter().cycle().take(18).map(|index| node(&cluster, index).send(&request));
    let statuses: Vec<u16> = join_all(sends).await.iter().map(|response| response.status).collect();
    assert!(statuses.iter().all(|status| [200, 503].contains(status)), "{statuses:?}");
    until("a node that refuses most requests is not ready", async || {
        node(&cluster, 2).send(&request).await;
        (readiness(&cluster, 2).await == 503).then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_survivor_of_a_lost_group_reports_what_the_region_served() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    cluster.kill(0);
    spend(&cluster, &[3], "alice", ADVANCE).await;
    cluster.kill(1);
    cluster.kill(2);
    cluster.restart(0).await;
    for name in ["node-1", "node-2"] {
        until("forgotten", async || {
            (command(&cluster, 0, &["node", "forget", name]).await.0 == 0).then_some(())
        })
        .await;
    }
    wait_for_us_region(&cluster, |region| region["quota"] == "lost").await;
    assert_eq!(node(&cluster, 0).ledger_row("sim", ADVANCE).await["requests"], ADVANCE);
}

#[tokio::test]
async fn the_partition_timeout_applies_to_the_whole_cluster() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
    cluster.arguments = vec!["--partition-timeout", "3h"];
    cluster.stop(3).await;
    cluster.restart(3).await;
    let hours = |region: &Value| region["alone_s"].as_u64().map(|seconds| seconds.div_ceil(3_600));
    wait_for_us_region(&cluster, |region| hours(region) == Some(3)).await;
    let (code, output) = Process::run(&["run", "--partition-timeout", "10s"], &[]).await;
    assert!(code == 2 && output.contains("from 1m to 7d"), "{output}");
}

#[tokio::test]
async fn nodes_that_boot_a_day_ahead_do_not_start_the_next_window() {
    let Some(faketime) = faketime() else {
        return skip("a clock must be set ahead", "libfaketime");
    };
    let hour = (jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).hour() + 12) % 24;
    let window = format!("window: {{every: day, hour: {hour}}}");
    let (_mock_provider, mut cluster) = start_with(&["eu", "us", "us", "us"], &window).await;
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    spend(&cluster, &[1], "alice", LIMIT).await;
    let ahead = [
        ("LD_PRELOAD", faketime.to_str().unwrap()),
        ("FAKETIME", "+1d"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    cluster.variables = ahead.map(|(name, value)| (name.into(), value.into())).into();
    // Whichever node leads the group afterwards, its clock is wrong.
    for index in [1, 2, 3] {
        cluster.kill(index);
        cluster.restart(index).await;
        let status = node(&cluster, index).admin_json("/v1/status").await;
        let correction_ms = status["cluster"]["clock_correction_ms"].as_i64().unwrap();
        assert_eq!((correction_ms.abs() + 60_000) / 3_600_000, 24, "{status}");
    }
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    spend(&cluster, &[1, 2, 3], "bob", 3).await;
    assert_refused(&cluster, 2, "alice", 429).await;
}

#[tokio::test]
async fn all_nodes_of_a_region_can_leave_at_once() {
    let (_mock_provider, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
    wait_for_lease_source(&cluster, &[1, 2, 3], "region").await;
    spend(&cluster, &[1, 2, 3], "alice", 3).await;
    let leave = async |index| assert_eq!(command(&cluster, index, &["node", "leave"]).await.0, 0);
    tokio::join!(leave(1), leave(2), leave(3));
    for leaving in cluster.nodes[1..].iter_mut().flatten() {
        leaving.process.exited().await;
        let output = leaving.process.output();
        assert!(output.contains("left the cluster permanently"), "{output}");
    }
    wait_for_us_region(&cluster, Value::is_null).await;
    spend(&cluster, &[0], "alice", LIMIT - 3).await;
    // A node that is removed from the log too early cannot learn that its group has closed.
    let output = node(&cluster, 0).process.output();
    assert!(output.matches("membership: remove node").count() <= 3, "{output}");
}
