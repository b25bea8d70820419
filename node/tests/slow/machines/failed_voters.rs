//! A voter whose disk was full restarts. It finishes its requests first, unless the cluster has no quorum without it.

use std::time::Duration;

use tokio::time::timeout;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{MockProvider, TestRequest, WAIT_TIMEOUT, until};

use super::{node, wait_until_ready};

/// Longer than a failed node needs to find that a quorum is missing.
const OBSERVATION_TIME: Duration = Duration::from_secs(6);

#[tokio::test]
async fn a_failed_voter_drains_only_while_the_others_have_a_quorum() {
    let mock_provider = MockProvider::start(&[]).await;
    let rules = rule("sim", "{name: provider}", "");
    let manifest =
        [GATEWAY, &openai("provider", &mock_provider.address()), &route("all", "", &rules)].concat();
    let mut cluster = Cluster::start(3, &manifest).await;
    let failing = 1;
    let other = 2;
    cluster.arguments = vec!["--drain-timeout", "3600"];
    cluster.kill(failing);
    cluster.restart(failing).await;
    cluster.voters(3).await;
    wait_until_ready(node(&cluster, failing)).await;
    let endless = TestRequest::chat("sim").streamed().simulate("stall@2");
    let stream = node(&cluster, failing).client.open(&endless).await;
    let mut rest_of_stream = Box::pin(stream.rest());

    node(&cluster, failing).process.limit_file_size("1");
    until("the Raft log to fail", async || {
        // The request's usage becomes a log entry.
        node(&cluster, other).send(&TestRequest::chat("sim")).await;
        node(&cluster, failing).process.output().contains("the Raft log failed").then_some(())
    })
    .await;
    node(&cluster, failing).process.limit_file_size("unlimited");
    until("the drain", async || node(&cluster, failing).process.output().contains("draining").then_some(()))
        .await;
    let early_end = timeout(OBSERVATION_TIME, &mut rest_of_stream).await;
    assert!(early_end.is_err(), "the others have a quorum, so the stream may go on: {early_end:?}");

    cluster.kill(other);
    let ended = timeout(WAIT_TIMEOUT, rest_of_stream).await;
    let response = ended.expect("the node stops draining").expect(200);
    assert!(response.text().contains("this node is draining"), "{response:?}");
    until("a linearizable read, which needs the restarted voter", async || {
        let ledger = node(&cluster, 0).admin.send(&TestRequest::get("/v1/ledger")).await;
        (ledger.status == 200).then_some(())
    })
    .await;
}
