//! Nodes with default settings whose disks are slow or stall.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::slow_disk::SlowDisks;
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

use crate::every_route::resource;

/// It has no hidden reasoning and stops on disconnect, so its reservations grow.
const MODEL: &str = "gpt-4.1";
const OTHER_MODEL: &str = "gpt-4.1-mini";
const STALLED: Duration = Duration::from_hours(1);

/// Three nodes with one budget of output tokens for each value of `x-user`.
async fn start(mock_provider: &MockProvider, limit: u64) -> (Cluster, SlowDisks) {
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &(rule(MODEL, "{name: openai}", "") + &rule(OTHER_MODEL, "{name: openai}", "")))
        + &format!(
            "---\nkind: Budget\nmetadata: {{name: each}}\n\
             spec: {{per: ['header:x-user'], unit: outputTokens, limit: {limit}, window: {{lifetime: true}}}}\n"
        );
    let disks = SlowDisks::build();
    let cluster = Cluster::with(&manifest, &disks.variables()).await;
    for node in cluster.running() {
        let request = chat("first").streamed().simulate("tokens=1");
        until("the budget", async || (node.send(&request).await.status == 200).then_some(())).await;
    }
    (cluster, disks)
}

fn chat(user: &str) -> TestRequest {
    TestRequest::chat(MODEL).header("x-user", user)
}

/// Sends the first requests of 30 users, ten a second. Each needs a lease.
async fn first_requests(nodes: &[&Gateway]) -> Vec<TestResponse> {
    let send = async |(number, node): (u32, &&Gateway)| {
        sleep(Duration::from_millis(100) * number).await;
        node.send(&chat(&format!("user-{number}")).simulate("tokens=1")).await
    };
    join_all((0..30).zip(nodes.iter().cycle()).map(send)).await
}

async fn output_tokens(mock_provider: &MockProvider) -> u64 {
    mock_provider.total().await["output_tokens"].as_u64().unwrap()
}

#[tokio::test]
async fn new_users_are_served_when_all_disks_are_slow() {
    let mock_provider = MockProvider::start(&[]).await;
    let (cluster, disks) = start(&mock_provider, 10_000_000).await;
    cluster.running().for_each(|node| disks.delay(node, Duration::from_millis(600)));
    for response in first_requests(&cluster.running().collect::<Vec<_>>()).await {
        response.expect(200);
    }
}

#[tokio::test]
async fn a_follower_with_a_slow_disk_serves_its_clients() {
    let mock_provider = MockProvider::start(&[]).await;
    let (cluster, disks) = start(&mock_provider, 10_000_000).await;
    let follower = cluster.nodes[(cluster.leader().await + 1) % 3].as_ref().unwrap();
    disks.delay(follower, Duration::from_secs(1));
    for response in first_requests(&[follower]).await {
        response.expect(200);
    }
}

#[tokio::test]
async fn a_request_waits_for_a_new_budget_as_long_as_for_a_lease() {
    let mock_provider = MockProvider::start(&[]).await;
    let disks = SlowDisks::build();
    let routes = |model| {
        GATEWAY.to_owned()
            + &openai("openai", &mock_provider.address())
            + &route("all", "", &rule(model, "{name: openai}", ""))
    };
    let settings =
        Settings { manifest: &routes("other"), variables: &disks.variables(), ..Settings::default() };
    let gateway = Gateway::with(settings).await;
    disks.delay(&gateway, Duration::from_millis(1_500));
    let next = gateway.directory.path().join("next.txt");
    let budget = "unit: requests, limit: 9, window: {lifetime: true}";
    std::fs::write(&next, routes(MODEL) + &resource("Budget", "new", budget)).unwrap();
    std::fs::rename(next, gateway.file()).unwrap();
    let served = async || {
        let response = gateway.send(&chat("first")).await;
        (response.status != 404).then_some(response)
    };
    until("the new route", served).await.expect(200);
}

#[tokio::test]
async fn a_node_whose_disk_stalls_spends_its_leases_and_is_not_ready() {
    let mock_provider = MockProvider::start(&[]).await;
    let (mut cluster, disks) = start(&mock_provider, 10_000_000).await;
    let index = (cluster.leader().await + 1) % 3;
    let node = cluster.nodes[index].as_ref().unwrap();
    let request = chat("busy").simulate("tokens=1");
    node.send(&request).await.expect(200);
    disks.delay(node, STALLED);
    let mut served = 4;
    let probe = until("the readiness probe to fail", async || {
        node.send(&request).await.expect(200);
        served += 1;
        let probe = node.admin.send(&TestRequest::get("/readyz")).await;
        (probe.status == 503).then_some(probe)
    })
    .await;
    assert!(probe.text().contains("the disk is too slow"), "{probe:?}");

    // Nothing was flushed, but every record was written before its response ended.
    cluster.kill(index);
    cluster.restart(index).await;
    let row = cluster.nodes[index].as_ref().unwrap().ledger_row(MODEL, served).await;
    assert_eq!((row["requests"].as_u64(), row["usage"]["output"].as_u64()), (Some(served), Some(served)));
}

#[tokio::test]
async fn a_late_lease_does_not_cap_a_response() {
    let mock_provider = MockProvider::start(&[]).await;
    let (cluster, disks) = start(&mock_provider, 10_000_000).await;
    let node = cluster.running().next().unwrap();
    // With an unknown field, the reservation cannot grow. Short responses make a short cap look safe.
    let request = chat("a").with("unknown_field", true);
    for _ in 0..10 {
        node.send(&request.clone().with("max_tokens", 50).simulate("tokens=1")).await.expect(200);
    }
    cluster.running().for_each(|node| disks.delay(node, STALLED));
    let recovery = async {
        sleep(Duration::from_millis(1_500)).await;
        cluster.running().for_each(|node| disks.delay(node, Duration::ZERO));
    };
    let long = request.simulate("tokens=3000");
    let (response, ()) = tokio::join!(node.send(&long), recovery);
    assert_eq!(response.expect(200).json()["usage"]["completion_tokens"], 3_000);
}

/// Streams at 1,000 tokens a second, and stalls all disks at its start. Returns the response and the provider's total.
async fn stream_through_a_stall(limit: u64, tokens: u64, stall: Duration) -> (TestResponse, u64) {
    let mock_provider = MockProvider::start(&["--rate", "1000", "--chunk-tokens", "4"]).await;
    let (cluster, disks) = start(&mock_provider, limit).await;
    let node = cluster.running().next().unwrap();
    // The node learns the model's output rate.
    for _ in 0..3 {
        node.send(&chat("other").streamed().simulate("tokens=300")).await.expect(200);
    }
    let before = mock_provider.total().await["requests"].clone();
    let earlier = output_tokens(&mock_provider).await;
    let request = chat("a").streamed().simulate(&format!("tokens={tokens}"));
    let stall = async {
        until("the request to arrive", async || {
            (mock_provider.total().await["requests"] != before).then_some(())
        })
        .await;
        cluster.running().for_each(|node| disks.delay(node, STALLED));
        sleep(stall).await;
        cluster.running().for_each(|node| disks.delay(node, Duration::ZERO));
    };
    let (response, ()) = tokio::join!(node.send(&request), stall);
    (response.expect(200), output_tokens(&mock_provider).await - earlier)
}

#[tokio::test]
async fn a_stream_with_budget_left_outlasts_a_stall() {
    let (response, generated) = stream_through_a_stall(200_000, 12_000, Duration::from_millis(2_500)).await;
    assert!(response.text().contains(r#""finish_reason":"stop""#));
    assert_eq!(generated, 12_000);
}

#[tokio::test]
async fn a_stream_outlasts_a_stall_that_is_longer_than_its_reservation() {
    let (response, generated) = stream_through_a_stall(100_000, 10_000, Duration::from_secs(11)).await;
    assert!(response.text().contains(r#""finish_reason":"stop""#), "cut after {generated} tokens");
}

#[tokio::test]
async fn a_stream_that_a_long_stall_truncates_names_the_cluster() {
    let (response, generated) = stream_through_a_stall(20_000, 15_000, Duration::from_secs(6)).await;
    assert!(
        response.text().contains("the cluster did not renew the lease for Budget default/each"),
        "{generated}"
    );
}

#[tokio::test]
async fn a_slow_cluster_keeps_a_fast_provider_within_the_limit() {
    const LIMIT: u64 = 2_000;
    let mock_provider =
        MockProvider::start(&["--rate", "1000", "--chunk-tokens", "4", "--tokens", "20000"]).await;
    let (cluster, disks) = start(&mock_provider, LIMIT).await;
    let node = cluster.running().next().unwrap();
    for _ in 0..3 {
        node.send(&chat("other").streamed().simulate("tokens=300")).await.expect(200);
    }
    cluster.running().for_each(|node| disks.delay(node, Duration::from_millis(300)));
    first_requests(&[node]).await;
    let earlier = output_tokens(&mock_provider).await;
    let request = chat("a").streamed();
    until("the budget to be used up", async || (node.send(&request).await.status == 429).then_some(())).await;
    let generated = output_tokens(&mock_provider).await - earlier;
    assert!((LIMIT * 9 / 10..=LIMIT).contains(&generated), "{generated} of {LIMIT}");
}

/// Delays every flush by `delay`, and sends requests until each node has measured that its leases are slow.
async fn slow_down(cluster: &Cluster, disks: &SlowDisks, delay: Duration) {
    cluster.running().for_each(|node| disks.delay(node, delay));
    for round in 0..3 {
        // The responses are of another model, so the nodes learn nothing about the lengths of `MODEL`.
        let request = TestRequest::chat(OTHER_MODEL).header("x-user", &format!("round-{round}"));
        let request = request.simulate("tokens=1");
        for response in join_all(cluster.running().map(|node| node.send(&request))).await {
            response.expect(200);
        }
    }
}

#[tokio::test]
async fn a_slow_cluster_serves_a_burst_that_its_budget_can_pay() {
    // Together they take less than a third of the budget.
    const REQUESTS: usize = 30;
    for flush in [Duration::from_millis(300), Duration::from_secs(1)] {
        let mock_provider =
            MockProvider::start(&["--rate", "100", "--chunk-tokens", "4", "--tokens", "600"]).await;
        let (cluster, disks) = start(&mock_provider, 60_000).await;
        slow_down(&cluster, &disks, flush).await;
        let nodes: Vec<_> = cluster.running().collect();
        let request = chat("a").streamed();
        let responses = join_all(nodes.iter().cycle().take(REQUESTS).map(|node| node.send(&request))).await;
        for response in responses {
            let response = response.expect(200);
            let text = response.text();
            assert!(text.contains(r#""finish_reason":"stop""#), "with flushes of {flush:?}: {text}");
        }
    }
}

#[tokio::test]
async fn a_slow_cluster_keeps_growing_streams_within_the_limit() {
    const LIMIT: u64 = 48_000;
    let mock_provider =
        MockProvider::start(&["--rate", "1000", "--chunk-tokens", "4", "--tokens", "30000"]).await;
    let (cluster, disks) = start(&mock_provider, LIMIT).await;
    let nodes: Vec<_> = cluster.running().collect();
    // The nodes learn the model's output rate.
    let short = chat("other").streamed().simulate("tokens=300");
    for _ in 0..3 {
        join_all(nodes.iter().map(|node| node.send(&short))).await;
    }
    slow_down(&cluster, &disks, Duration::from_millis(300)).await;
    let earlier = output_tokens(&mock_provider).await;
    let request = chat("a").streamed();
    for response in join_all(nodes.iter().cycle().take(6).map(|node| node.send(&request))).await {
        response.expect(200);
    }
    let generated = output_tokens(&mock_provider).await - earlier;
    assert!((LIMIT * 3 / 4..=LIMIT).contains(&generated), "{generated} of {LIMIT}");
}
