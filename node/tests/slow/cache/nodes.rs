//! The cache on several nodes: where entries live, requests that arrive together, and lost nodes.

use futures_util::future::join_all;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::process::Signal;
use tollgate_harness::{Gateway, Process, until};

use super::{Provider, ask, chat, metric, status};
use crate::every_route::consumer;
use crate::kept_turns::until_serving;

/// Enough prompts that each of three nodes is the home of one, in all but one of 60,000 runs.
const PROMPTS: usize = 30;
const BYTES: &str = "tollgate_cache_bytes";

async fn three_nodes(manifest: &str) -> Cluster {
    let cluster = Cluster::start(3, manifest).await;
    until_serving(&cluster, 3).await;
    cluster
}

/// Waits until the nodes have `count` requests in flight, which includes those that wait for an identical one.
async fn until_in_flight(nodes: &[&Gateway], count: u8) {
    until("requests in flight", async || {
        let counts = join_all(nodes.iter().map(|node| metric(node, "tollgate_requests_in_flight"))).await;
        (counts.iter().sum::<f64>() >= count.into()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_repeat_hits_on_every_node_of_its_region() {
    let provider = Provider::start().await;
    let cluster = Cluster::in_regions(&["eu", "eu", "eu", "us"], &provider.manifest("")).await;
    until_serving(&cluster, 4).await;
    let nodes: Vec<_> = cluster.running().collect();
    for number in 1..=PROMPTS {
        let request = chat("alice", &number.to_string()).with("stream", number % 2 == 0);
        assert_eq!(ask(nodes[number % 3], &request).await, format!("{number} fwd=miss"));
        for node in &nodes[..3] {
            assert_eq!(ask(node, &request).await, format!("{number} hit"));
        }
    }
    let sizes = join_all(nodes.iter().map(|node| metric(node, BYTES))).await;
    assert_eq!(sizes.iter().map(|bytes| *bytes > 0.0).collect::<Vec<_>>(), [true, true, true, false]);
    assert_eq!(ask(nodes[3], &chat("alice", "1").with("stream", false)).await, "31 fwd=miss");
}

#[tokio::test]
async fn identical_requests_make_one_call_and_survive_the_first_caller() {
    let provider = Provider::start().await;
    let cluster = three_nodes(&provider.manifest("maxWait: 55s")).await;
    let nodes: Vec<_> = cluster.running().collect();
    let [stays, leaves] = ["HOLD 1", "HOLD 2"].map(|prompt| chat("alice", prompt).streamed());
    let staying = nodes[0].client.open(&stays).await;
    let leaving = nodes[1].client.open(&leaves).await;

    let repeats = [&stays, &leaves]
        .map(|request| join_all(nodes.iter().cycle().take(9).map(|node| ask(node, request))));
    let events = async {
        until_in_flight(&nodes, 20).await;
        assert_eq!(provider.calls(), 2);
        drop(leaving);
        provider.wait_for_calls(3).await;
        provider.gate.set(()).unwrap();
        staying.rest().await
    };
    let (mut answers, _) = tokio::join!(join_all(repeats), events);
    answers[1].sort();
    assert_eq!(answers[0], ["1 hit"; 9]);
    assert_eq!(answers[1], [&["3 fwd=miss"][..], &["3 hit"; 8]].concat());
    assert_eq!(provider.calls(), 3);
}

#[tokio::test]
async fn a_failed_or_slow_call_sends_those_who_wait_to_the_provider() {
    for (policy, prompt) in [("maxWait: 55s", "HOLD CUT"), ("maxWait: 100ms", "HOLD")] {
        let provider = Provider::start().await;
        let gateway = Gateway::start(&provider.manifest(policy)).await;
        let request = chat("alice", prompt).streamed();
        let events = async {
            until_in_flight(&[&gateway], 5).await;
            provider.wait_for_calls(if prompt == "HOLD" { 5 } else { 1 }).await;
            provider.gate.set(()).unwrap();
        };
        let (responses, ()) = tokio::join!(join_all([&request; 5].map(|one| gateway.send(one))), events);
        assert!(responses.iter().all(|response| status(response) == "fwd=miss"), "{policy}: {responses:?}");
        assert_eq!(provider.calls(), 5);
    }
}

#[tokio::test]
async fn a_client_that_stops_reading_is_replaced_but_one_that_waits_for_the_provider_is_not() {
    let provider = Provider::start().await;
    let gateway = Gateway::start(&provider.manifest("sharing: Team, maxWait: 1h, maxSize: 32Mi")).await;
    let waiting = gateway.client.open(&chat("alice", "HOLD").streamed()).await;
    let _unread = gateway.client.open(&chat("alice", "HUGE").streamed()).await;
    let replacing = gateway.send(&chat("bob", "HUGE").streamed()).await;
    assert_eq!((status(&replacing), provider.calls()), ("fwd=miss", 3));

    provider.gate.set(()).unwrap();
    waiting.rest().await;
    assert_eq!(ask(&gateway, &chat("bob", "HOLD").streamed()).await, "1 hit");
}

#[tokio::test]
async fn a_refresh_reaches_a_node_that_has_just_come_back() {
    let provider = Provider::start().await;
    let cluster = three_nodes(&provider.manifest("").replace("timeout: 55s", "timeout: 2s")).await;
    let leader = cluster.leader().await;
    let nodes: Vec<_> = cluster.running().collect();
    let [serving, paused] = [1, 2].map(|offset| nodes[(leader + offset) % 3]);
    let numbers = async |node: &Gateway, control: &str| {
        let request = |prompt: usize| chat("alice", &prompt.to_string()).header("cache-control", control);
        let answers = join_all((0..PROMPTS).map(|prompt| async move { ask(node, &request(prompt)).await }));
        answers.await.iter().map(|answer| answer.split(' ').next().unwrap().parse().unwrap()).collect()
    };
    let _: Vec<usize> = numbers(serving, "").await;
    paused.process.signal(Signal::STOP);
    numbers(serving, "").await;
    paused.process.signal(Signal::CONT);

    let last_old = provider.calls();
    numbers(serving, "no-cache").await;
    until("the old entries to be gone", async || {
        numbers(paused, "").await.iter().all(|number| *number > last_old).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_hung_or_lost_node_costs_only_its_own_entries() {
    let provider = Provider::start().await;
    let mut cluster = three_nodes(&provider.manifest("").replace("timeout: 55s", "timeout: 10s")).await;
    let requests: Vec<_> = (0..PROMPTS).map(|number| chat("alice", &number.to_string())).collect();
    let hits = async |node: &Gateway| {
        let answers = join_all(requests.iter().map(|request| ask(node, request))).await;
        answers.iter().filter(|answer| answer.ends_with("hit")).count()
    };
    let leader = cluster.leader().await;
    let (serving, lost) = ((leader + 1) % 3, (leader + 2) % 3);
    let nodes: Vec<_> = cluster.running().collect();
    assert_eq!([hits(nodes[serving]).await, hits(nodes[serving]).await], [0, PROMPTS]);

    nodes[lost].process.signal(Signal::STOP);
    let kept = hits(nodes[serving]).await;
    assert!(0 < kept && kept < PROMPTS, "{kept}");
    cluster.kill(lost);
    let nodes = [leader, serving].map(|index| cluster.nodes[index].as_ref().unwrap());
    assert!(hits(nodes[0]).await >= kept);
    assert_eq!(hits(nodes[1]).await, PROMPTS, "the other nodes have taken its keys");
}

#[tokio::test]
async fn one_consumer_cannot_evict_the_others() {
    let provider = Provider::start().await;
    let manifest = provider.manifest("");
    let arguments = &["--response-cache-size", "256Ki"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "1 fwd=miss");
    for number in (0..40).chain([39]) {
        gateway.send(&chat("bob", &format!("LONG {number}"))).await.expect(200);
    }
    assert_eq!(provider.calls(), 41);
    assert_eq!(status(&gateway.send(&chat("bob", "LONG 0")).await), "fwd=miss");
    assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "1 hit");
    assert!((200_000.0..=262_144.0).contains(&metric(&gateway, BYTES).await));
}

#[tokio::test]
async fn entries_obey_residency_and_erasure() {
    let provider = Provider::start().await;
    let clinic = consumer("clinic", "limitedTo: {backendLabels: {region: eu}}");
    let mut cluster = Cluster::with_voters(1, 1, &(provider.manifest("sharing: Team") + &clinic)).await;
    for arguments in [["--content-labels", "region=us"], ["--response-cache-size", "0"]] {
        cluster.arguments = arguments.into();
        cluster.add().await;
    }
    until_serving(&cluster, 3).await;
    let nodes: Vec<_> = cluster.running().collect();
    let statuses = async |node: &Gateway, name: &str, topic: &str| {
        let mut all = Vec::new();
        for number in 0..PROMPTS {
            all.push(
                status(&node.send(&chat(name, &format!("{topic} {number}"))).await.expect(200)).to_owned(),
            );
        }
        all.dedup();
        all
    };
    assert_eq!(statuses(nodes[1], "clinic", "x-ray").await, ["fwd=miss"]);
    assert_eq!(statuses(nodes[2], "clinic", "x-ray").await, ["hit"]);
    let sizes = join_all(nodes.iter().map(|node| metric(node, BYTES))).await;
    assert_eq!(sizes.iter().map(|bytes| *bytes > 0.0).collect::<Vec<_>>(), [true, false, false]);

    assert_eq!(statuses(nodes[0], "alice", "of Alice").await, ["fwd=miss"]);
    assert_eq!(statuses(nodes[0], "bob", "of Bob").await, ["fwd=miss"]);
    assert_eq!(statuses(nodes[1], "bob", "of Alice").await, ["hit"]);
    let admin = format!("http://{}", nodes[2].admin.address);
    let (code, output) =
        Process::run(&["pseudonymize", "alice@example.com", "--confirm", "--admin", &admin], &[]).await;
    assert_eq!(code, 0, "{output}");
    assert_eq!(statuses(nodes[1], "bob", "of Alice").await, ["fwd=miss"]);
    assert_eq!(statuses(nodes[1], "bob", "of Bob").await, ["hit"]);
}
