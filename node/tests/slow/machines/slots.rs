//! The `requestsAtOnce` slots of a node that is killed.

use std::time::Duration;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{MockProvider, TestRequest, until_within};

use super::node;

#[tokio::test]
async fn the_slots_of_a_killed_node_return_with_its_absence() {
    let mock_provider = MockProvider::start(&[]).await;
    let routes = openai("main", &mock_provider.address()) + &route("all", "", &rule("m", "{name: main}", ""));
    let bob = "---\nkind: Consumer\nmetadata: {name: bob}\n\
        spec: {limitedTo: {requestsAtOnce: 1}, apiKeys: [{key: sk-bob}]}\n";
    let mut cluster = Cluster::start(3, &[GATEWAY, &routes, bob].concat()).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let request = TestRequest::chat("m").header("authorization", "Bearer sk-bob");

    let stalled = request.clone().streamed().simulate("stall@2");
    let mut running = node(&cluster, follower).client.open(&stalled).await;
    running.next_chunk().await.unwrap().unwrap();
    node(&cluster, leader).send(&request).await.expect(429);

    cluster.kill(follower);
    // A forfeited slot would take more than a minute to refill.
    let is_served = async || (node(&cluster, leader).send(&request).await.status == 200).then_some(());
    until_within(Duration::from_secs(40), "the slot", is_served).await;
}
