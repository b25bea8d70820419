//! What nodes serve without a quorum. The first node is the only voter, so killing it loses the quorum.

use tollgate_harness::cluster::Cluster;
use tollgate_harness::{TestRequest, until};

use super::{
    budget, node, request, run, serve, wait_for_budget, wait_for_status, wait_until_not_ready,
    wait_until_ready,
};

#[tokio::test]
async fn a_node_that_restarts_without_a_quorum_serves_and_reports_later() {
    let shadow = budget(1_000).replace("unit:", "enforcement: shadow, unit:");
    let mut cluster = Cluster::with_voters(2, 1, &shadow).await;
    serve(node(&cluster, 1), 1).await;
    cluster.kill(0);
    for _ in 0..2 {
        cluster.kill(1);
        cluster.restart(1).await;
        wait_until_ready(node(&cluster, 1)).await;
        node(&cluster, 1).send(&request()).await.expect(200);
    }

    cluster.restart(0).await;
    assert_eq!(node(&cluster, 0).ledger_row("tollgate-demo", 3).await["requests"], 3);
    wait_for_budget(node(&cluster, 0), "three requests", |all| all["spent"] == 3).await;
}

#[tokio::test]
async fn strict_budgets_are_served_only_on_an_order_which_is_audited_and_charged() {
    let mut cluster = Cluster::with_voters(3, 1, &budget(1_000)).await;
    cluster.kill(0);
    wait_for_status(node(&cluster, 2), 503).await;
    wait_until_not_ready(node(&cluster, 2), "").await;

    let output = run(node(&cluster, 1), "budget fail-open --for 1h", 0).await;
    assert!(output.contains("node-1, node-2") && output.contains("Not reached: node-0"), "{output}");
    wait_until_ready(node(&cluster, 2)).await;
    serve(node(&cluster, 1), 20).await;
    // The order survives a restart.
    cluster.kill(2);
    cluster.restart(2).await;
    serve(node(&cluster, 2), 20).await;

    run(node(&cluster, 2), "budget fail-open --stop", 0).await;
    node(&cluster, 1).send(&request()).await.expect(503);
    node(&cluster, 2).send(&request()).await.expect(503);

    cluster.restart(0).await;
    let leader = node(&cluster, 0);
    assert_eq!(leader.ledger_row("tollgate-demo", 40).await["requests"], 40);
    wait_for_budget(leader, "all requests", |all| all["spent"] == 40).await;
    until("two orders from two nodes in the audit log", async || {
        (run(leader, "audit", 0).await.matches("fail-open").count() == 4).then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_order_ends_by_itself_and_does_not_lift_the_limit_also_after_a_restart() {
    let mut cluster = Cluster::with_voters(2, 1, &budget(5)).await;
    cluster.kill(0);
    let survivor = node(&cluster, 1);
    wait_for_status(survivor, 503).await;

    run(survivor, "budget fail-open --for 1h", 0).await;
    serve(survivor, 3).await;
    cluster.kill(1);
    cluster.restart(1).await;
    let survivor = node(&cluster, 1);
    serve(survivor, 2).await;
    assert_ne!(survivor.send(&request()).await.status, 200);

    run(survivor, "budget fail-open --for 1s", 0).await;
    wait_until_not_ready(survivor, "").await;
}

#[tokio::test]
async fn a_node_without_a_configuration_asks_clients_to_try_again() {
    let mut cluster = Cluster::with_voters(2, 1, "").await;
    cluster.kill(0);
    cluster.kill(1);
    cluster.restart(1).await;
    let response = node(&cluster, 1).send(&request()).await.expect(503);
    assert!(response.text().contains("no configuration yet"), "{response:?}");
    node(&cluster, 1).send(&TestRequest::get("/readyz")).await.expect(503);

    cluster.restart(0).await;
    serve(node(&cluster, 1), 1).await;
}
