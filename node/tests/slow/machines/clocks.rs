//! One boot with a wrong date leaves no damage.

use tollgate_harness::cluster::Cluster;
use tollgate_harness::skip::skip;
use tollgate_harness::{Gateway, Process};

use super::{budget, request, run, serve, serve_one, shifted_clock, start, stop, wait_for_budget};
use crate::releases::faketime;

const RATE_LIMIT: &str = "---
kind: Budget
metadata: {name: rate}
spec: {unit: requests, limit: 2, window: {rolling: 1s}}
";

async fn doctor(node: &Gateway) -> String {
    let (_code, output) = Process::run(&["doctor", "--admin", &node.admin.address.to_string()], &[]).await;
    output
}

#[tokio::test]
async fn time_that_ran_ahead_freezes_nothing_and_is_repaired_without_reopening_a_window() {
    let Some(faketime) = faketime() else { return skip("a clock must be set ahead", "libfaketime") };
    let data = tempfile::tempdir().unwrap();
    let manifest = budget(12).replace("lifetime: true", "every: month") + RATE_LIMIT;
    let node = start(data.path(), &manifest, &[]).await;
    serve(&node, 4).await;
    assert!(!doctor(&node).await.contains("repair-time"));
    stop(node).await;

    // The node's certificate has expired by this date.
    let node = start(data.path(), &manifest, &shifted_clock(&faketime, "+800d")).await;
    serve_one(&node).await;
    stop(node).await;

    let node = start(data.path(), &manifest, &[]).await;
    // This is more than the rate limit holds, so it has to refill.
    serve(&node, 5).await;
    assert!(doctor(&node).await.contains("tollgate node repair-time"));
    assert!(run(&node, "node repair-time", 1).await.contains("nothing was changed"));
    assert!(run(&node, "node repair-time --confirm", 0).await.contains("was set back"));
    assert!(!doctor(&node).await.contains("repair-time"));

    wait_for_budget(&node, "all ten requests in this month", |all| all["spent"] == 10).await;
    serve(&node, 2).await;
    wait_for_budget(&node, "a spent month", |all| all["spent"] == 12 && all["left"] == 0).await;
    assert_ne!(node.send(&request()).await.status, 200);
}

#[tokio::test]
async fn a_cluster_founded_with_a_wrong_date_admits_nodes() {
    let Some(faketime) = faketime() else { return skip("a clock must be set ahead", "libfaketime") };
    for shift in ["+800d", "-800d"] {
        let data = tempfile::tempdir().unwrap();
        stop(start(data.path(), &budget(10), &shifted_clock(&faketime, shift)).await).await;

        let mut founder = start(data.path(), &budget(10), &[]).await;
        let joiner = super::founding::join(&mut founder, data.path(), &[]).await;
        serve_one(&joiner).await;
    }
}

#[tokio::test]
async fn a_node_with_a_wrong_clock_books_and_reports_by_the_clusters_date() {
    let Some(faketime) = faketime() else { return skip("a clock must be shifted", "libfaketime") };
    for shift in ["-400d", "+200d"] {
        let mut cluster = Cluster::with_voters(1, 1, &budget(10)).await;
        cluster.variables =
            shifted_clock(&faketime, shift).map(|(name, value)| (name.into(), value.into())).into();
        cluster.add_learner().await;
        serve_one(super::node(&cluster, 1)).await;

        for node in cluster.running() {
            node.ledger_row("tollgate-demo", 1).await;
            let report = node.admin_json("/v1/ledger?since=yesterday").await;
            assert_eq!(report["rows"][0]["requests"], 1, "{shift}: {report}");
        }
    }
}
