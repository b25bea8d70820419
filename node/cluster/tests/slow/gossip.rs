//! Gossip between real nodes over loopback UDP: discovery, propagation time, and rejection of unauthenticated senders.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatId, FailureDetectorConfig, ProtocolVersion, spawn_chitchat};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::time::timeout;
use tollgate_cluster::gossip::decrypt::DropReason;
use tollgate_cluster::gossip::encrypt::{Key, Keyring};
use tollgate_cluster::gossip::view::{NodeId, NodeInfo, ServingState, View};
use tollgate_cluster::gossip::{Config, Gossip, StartError, start};
use tollgate_cluster::raft::types::Member;

const CLUSTER: &str = "5f0c";
/// Much longer than any step takes. It only keeps a failing test from hanging.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Poll interval for counters that have no change notification.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How often the runtime polls its sockets before a round counts as complete. A round's exchanges need a few dozen.
const POLLS_PER_ROUND: usize = 200;

fn key(number: u8) -> Key {
    Key::derive(&[number; 32], CLUSTER).expect("32 bytes are long enough")
}

fn config(node: NodeId, seeds: &[SocketAddr]) -> Config {
    let member = Member {
        name: format!("n{node}"),
        address: format!("n{node}:1061"),
        region: "eu".into(),
        zone: String::new(),
    };
    Config {
        cluster: CLUSTER.into(),
        node,
        listen: ([127, 0, 0, 1], 0).into(),
        advertise: None,
        seeds: seeds.iter().map(ToString::to_string).collect(),
        keys: Keyring::single(key(1)),
        info: NodeInfo {
            member,
            admin: String::new(),
            version: "0.1.0".into(),
            stays_learner: false,
            wants_no_group: false,
        },
        interval: Config::INTERVAL,
    }
}

/// Starts `count` nodes, with the first one as the seed.
async fn nodes(count: NodeId) -> Vec<Gossip> {
    let first = start(config(1, &[])).await.expect("the first one starts");
    let seeds = [first.address()];
    let mut nodes = vec![first];
    for node in 2..=count {
        nodes.push(start(config(node, &seeds)).await.expect("the others start"));
    }
    nodes
}

async fn with_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("not within {TIMEOUT:?}: {what}"))
}

/// Runs `future`, and also returns the number of gossip rounds that were completed meanwhile.
///
/// The nodes run on the test's only thread, so whatever delays them delays the count too. A slow machine therefore
/// counts fewer rounds than the clock suggests, and a test can limit the rounds without limiting real time.
async fn count_rounds<T>(future: impl Future<Output = T>) -> (T, u32) {
    let mut future = pin!(future);
    let mut rounds = 0;
    loop {
        tokio::select! {
            biased;
            output = &mut future => return (output, rounds),
            () = complete_round() => rounds += 1,
        }
    }
}

/// Waits until every node has started a round, and its exchanges have had their turns on the thread.
async fn complete_round() {
    tokio::time::sleep(Config::INTERVAL).await;
    for _ in 0..POLLS_PER_ROUND {
        tokio::task::yield_now().await;
    }
}

/// The number of rounds that an idle machine completes in `duration`.
fn rounds_in(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis() / Config::INTERVAL.as_millis()).expect("tests are short")
}

/// Starts `count` nodes, and waits until each sees all of them.
async fn connected_nodes(count: NodeId) -> Vec<Gossip> {
    let nodes = nodes(count).await;
    let all: Vec<NodeId> = (1..=count).collect();
    until_all_see(&nodes, &all).await;
    nodes
}

async fn until<T>(what: &str, watched: &mut watch::Receiver<T>, condition: impl FnMut(&T) -> bool) {
    with_timeout(what, watched.wait_for(condition)).await.expect("gossip runs");
}

async fn until_all_see(nodes: &[Gossip], expected: &[NodeId]) {
    for node in nodes {
        let what = format!("a view of {expected:?}");
        until(&what, &mut node.peers(), |view| view.keys().eq(expected.iter())).await;
    }
}

fn count(node: &Gossip, why: DropReason) -> u64 {
    node.dropped().into_iter().find(|(reason, _)| *reason == why).expect("every reason is counted").1
}

/// Polls until the node has dropped `at_least` datagrams for this reason.
async fn until_dropped(node: &Gossip, why: DropReason, at_least: u64) {
    let reached = async {
        while count(node, why) < at_least {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    with_timeout(&format!("{at_least} datagrams dropped as {}", why.name()), reached).await;
}

#[tokio::test]
async fn three_nodes_discover_each_other_quickly() {
    let (nodes, rounds) = count_rounds(connected_nodes(3)).await;

    let view: View = nodes[0].peers().borrow().clone();
    assert_eq!(view[&3].info, config(3, &[]).info);
    assert_eq!(view[&3].gossip, nodes[2].address());
    assert!(rounds < rounds_in(Duration::from_secs(2)), "it took {rounds} rounds");
}

#[tokio::test]
async fn failure_and_restart_are_detected() {
    let started = Instant::now();
    let (mut nodes, discovery_rounds) = count_rounds(connected_nodes(3)).await;
    let first_start = nodes[0].peers().borrow()[&3].generation;

    drop(nodes.pop());
    let ((), rounds) = count_rounds(until_all_see(&nodes, &[1, 2])).await;

    // The failure detector adapts to late heartbeats. Its timeout grows by less than the time that the machine stalled.
    let stalled_rounds = rounds_in(started.elapsed()).saturating_sub(discovery_rounds + rounds);
    let max_rounds = rounds_in(Duration::from_secs(3)) + stalled_rounds;
    assert!(rounds < max_rounds, "it took {rounds} rounds, and the machine stalled for {stalled_rounds}");

    // A node that restarts before it is forgotten reappears immediately, with a new generation.
    let again = start(config(3, &[nodes[0].address()])).await.unwrap();
    until_all_see(&nodes, &[1, 2, 3]).await;
    assert!(nodes[0].peers().borrow()[&3].generation > first_start);
    assert_eq!(nodes[0].peers().borrow()[&3].gossip, again.address());
}

#[tokio::test]
async fn updates_reach_all_nodes_within_two_rounds() {
    let nodes = connected_nodes(5).await;

    nodes[1].announce_findings("eu/openai");
    let all_have_report = async {
        for node in [0, 2, 3, 4] {
            until("the report", &mut nodes[node].peers(), |view| view[&2].status.findings == "eu/openai")
                .await;
        }
    };
    let ((), rounds) = count_rounds(all_have_report).await;
    assert!(rounds < 2, "it took {rounds} rounds");

    nodes[1].announce_serving_state(ServingState::Draining);
    nodes[1].set_applied_index(42);
    for node in &nodes {
        let has_update =
            |view: &View| view[&2].status.serving_state == ServingState::Draining && view[&2].applied == 42;
        until("serving state and applied index", &mut node.peers(), has_update).await;
    }
    nodes[1].announce_findings("");
    until("the withdrawal of the report", &mut nodes[0].peers(), |view| view[&2].status.findings.is_empty())
        .await;
}

#[tokio::test]
async fn node_without_the_key_is_excluded() {
    let nodes = nodes(2).await;
    until_all_see(&nodes, &[1, 2]).await;
    let before = nodes[0].peers().borrow().clone();

    // The rogue node knows the cluster's name and all addresses, and claims to be a newer generation of node 2.
    let listen: SocketAddr = ([127, 0, 0, 1], 0).into();
    let address = UdpSocket::bind(listen).await.unwrap().local_addr().unwrap();
    let plain = ChitchatConfig {
        chitchat_id: ChitchatId::new("2", u64::MAX, address),
        cluster_id: CLUSTER.into(),
        gossip_interval: Duration::from_millis(20),
        listen_addr: address,
        seed_nodes: nodes.iter().map(|node| node.address().to_string()).collect(),
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_mins(1),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V0,
    };
    let key_values =
        ["name", "rpc", "admin", "region", "zone", "version"].map(|key| (key.into(), "rogue".into()));
    let rogue = spawn_chitchat(plain, key_values.into(), &UdpTransport).await.unwrap();
    // A Tollgate node with a different key: another cluster, or a guessed key.
    let mut other = config(2, &[nodes[0].address(), nodes[1].address()]);
    other.keys = Keyring::single(key(2));
    let other = start(other).await.unwrap();

    for node in &nodes {
        until_dropped(node, DropReason::Truncated, 20).await;
        until_dropped(node, DropReason::UnknownKey, 5).await;
    }
    let live = rogue.with_chitchat(|chitchat| chitchat.live_nodes().count()).await;
    assert_eq!(live, 1, "the rogue sees nobody but itself");
    until("the other's view", &mut other.peers(), |view| view.keys().eq(&[2])).await;
    for node in &nodes {
        assert_eq!(*node.peers().borrow(), before, "and nobody sees it");
    }
}

#[tokio::test]
async fn key_rotation_loses_no_updates() {
    let nodes = nodes(3).await;
    until_all_see(&nodes, &[1, 2, 3]).await;
    let old = key(1);
    let new = key(2);
    let steps = [
        Keyring { send: old.clone(), also: Some(new.clone()) },
        Keyring { send: new.clone(), also: Some(old) },
        Keyring::single(new),
    ];
    let mut applied = 0;
    for (step, ring) in steps.into_iter().enumerate() {
        for rotated in &nodes {
            rotated.rotate(ring.clone());
            // With this mix of keys, every node still receives every other node's updates.
            applied += 1;
            for (node, id) in nodes.iter().zip(1_u64..) {
                node.set_applied_index(applied * 10 + id);
            }
            for node in &nodes {
                let has_updates = |view: &View| {
                    assert!(view.keys().eq(&[1, 2, 3]), "nobody goes missing: step {step}, {view:?}");
                    view.iter().all(|(id, peer)| peer.applied == applied * 10 + id)
                };
                until("updates during the rotation", &mut node.peers(), has_updates).await;
            }
        }
    }
    for node in &nodes {
        assert_eq!(count(node, DropReason::UnknownKey), 0, "no datagram was lost on the way");
    }
    // A new node is accepted with the new key, but not with the old one.
    let mut late = config(4, &[nodes[0].address()]);
    late.keys = Keyring::single(key(1));
    let late = start(late).await.unwrap();
    until_dropped(&nodes[0], DropReason::UnknownKey, 3).await;
    assert!(nodes[0].peers().borrow().keys().eq(&[1, 2, 3]));
    late.rotate(Keyring::single(key(2)));
    until_all_see(&nodes, &[1, 2, 3, 4]).await;
}

#[tokio::test]
async fn junk_datagrams_do_not_disrupt_gossip() {
    const JUNK: usize = 10_000;
    let nodes = nodes(3).await;
    until_all_see(&nodes, &[1, 2, 3]).await;
    let stranger = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let fewest = Arc::new(AtomicUsize::new(3));
    let mut views = nodes[1].peers();
    let seen = Arc::clone(&fewest);
    tokio::spawn(async move {
        while views.changed().await.is_ok() {
            seen.fetch_min(views.borrow_and_update().len(), Ordering::Relaxed);
        }
    });
    for number in 0..JUNK {
        let mut junk = vec![0; number % 1_400];
        rand::fill(&mut junk[..]);
        stranger.send_to(&junk, nodes[0].address()).await.unwrap();
    }
    let dropped = || nodes[0].dropped().iter().map(|(_, count)| count).sum::<u64>();
    let enough_dropped = async {
        while dropped() < JUNK as u64 / 10 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    with_timeout("junk is dropped", enough_dropped).await;
    nodes[0].announce_findings("eu/openai");
    for node in &nodes[1..] {
        until("a report after junk", &mut node.peers(), |view| view[&1].status.findings == "eu/openai").await;
    }
    nodes[2].set_applied_index(7);
    until("updates from other nodes", &mut nodes[0].peers(), |view| view[&3].applied == 7).await;
    assert_eq!(fewest.load(Ordering::Relaxed), 3, "no node was considered dead");
}

#[tokio::test]
async fn invalid_config_is_rejected_at_startup() {
    let mut everywhere = config(1, &[]);
    everywhere.listen = ([0, 0, 0, 0], 0).into();
    assert!(matches!(start(everywhere.clone()).await, Err(StartError::WildcardAddress(_))));
    everywhere.advertise = Some(([127, 0, 0, 1], 9).into());
    let node = start(everywhere).await.unwrap();
    assert_eq!(node.address().port(), 9);
    node.stop().await;

    let mut long = config(1, &[]);
    long.info.member.name = "n".repeat(1_000);
    assert!(matches!(start(long).await, Err(StartError::InfoTooLarge(_))));

    let node = start(config(1, &[])).await.unwrap();
    let mut taken = config(2, &[]);
    taken.listen = node.address();
    let refused = start(taken).await.expect_err("the port is taken");
    assert!(refused.to_string().contains(&node.address().to_string()), "{refused}");
}

#[tokio::test]
async fn names_of_seeds_are_resolved() {
    let first = start(config(1, &[])).await.unwrap();
    let mut second = config(2, &[]);
    second.seeds = vec![format!("localhost:{}", first.address().port()), "no.such.host.invalid:1".into()];
    let second = start(second).await.unwrap();
    until_all_see(&[first, second], &[1, 2]).await;
}
