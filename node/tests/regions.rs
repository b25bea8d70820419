//! Regional quotas on real nodes. The first node is in another region and is the cluster's only voter, so stopping it
//! isolates the region under test.

use std::time::{Duration, Instant};

use serde_json::Value;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, Process, Simulator, TestRequest, until};

const LIMIT: u64 = 24;
/// Half of the limit, divided between two regions.
const ADVANCE: u64 = 6;

async fn start(regions: &[&'static str], more: &str) -> (Simulator, Cluster) {
    let simulator = Simulator::start(&[]).await;
    let spec = format!(
        "{{unit: requests, limit: {LIMIT}, per: ['header:x-user'], window: {{lifetime: true}}{more}}}"
    );
    let budget = format!("---\nkind: Budget\nmetadata: {{name: each}}\nspec: {spec}\n");
    let routes = route("all", "", &rule("sim", "{name: openai}", ""));
    let cluster = Cluster::in_regions(
        regions,
        &[GATEWAY, &openai("openai", &simulator.address()), &routes, &budget].concat(),
    )
    .await;
    (simulator, cluster)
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
        let region = node(cluster, 0).admin_json("/v1/regions").await[1].take();
        if predicate(&region) {
            return region;
        }
        assert!(Instant::now() < deadline, "{region}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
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
async fn a_region_serves_while_isolated_and_returns_its_quota_when_it_shrinks() {
    let (_simulator, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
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
    assert_refused(&cluster, 2, "bob", 503).await;
    node(&cluster, 2).admin.send(&TestRequest::get("/readyz")).await.expect(200);
    cluster.kill(1); // It founded the group, and leads it.
    spend(&cluster, &[2, 3], "carol", ADVANCE).await;

    cluster.restart(0).await;
    cluster.restart(1).await;
    spend(&cluster, &[0], "bob", LIMIT - ADVANCE).await;
    assert_refused(&cluster, 3, "bob", 429).await;

    assert_eq!(command(&cluster, 3, &["node", "leave"]).await.0, 0);
    wait_for_us_region(&cluster, |region| region["quota"].is_null() && region["nodes"] == 2).await;
    spend(&cluster, &[1, 2], "carol", LIMIT - ADVANCE).await;
    assert_refused(&cluster, 0, "carol", 429).await;
    assert_eq!(node(&cluster, 0).ledger_row("sim", 3 * LIMIT).await["requests"], 3 * LIMIT);
}

#[tokio::test]
async fn a_regional_group_replaces_a_voter_and_its_nodes_survive_its_loss() {
    let (_simulator, mut cluster) = start(&["eu", "us", "us", "us"], "").await;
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
async fn a_regional_reserve_needs_no_raft_group() {
    let (_simulator, cluster) = start(&["eu", "us"], ", reserved: {us: 10}").await;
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
