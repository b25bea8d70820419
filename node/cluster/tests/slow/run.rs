//! Tests of complete nodes as the program starts them, with disks, gossip and the membership controller.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::run::{ClusterListener, Node, Settings, StartError};
use tollgate_cluster::state::cluster::FORMAT;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::time::Timestamp;

const TIMEOUT: Duration = Duration::from_secs(40);

fn settings(data: &Path, name: &str, seed: Option<&Node>) -> Settings {
    Settings {
        data: data.to_owned(),
        wrapping: tollgate_cluster::identity::wrapping::Wrapping::default(),
        listener: ClusterListener::bind("127.0.0.1:0".parse().unwrap(), None).unwrap(),
        join: seed.iter().map(|node| node.member().address.clone()).collect(),
        token: None,
        voters: None,
        join_timeout: Settings::JOIN_TIMEOUT,
        stays_learner: false,
        wants_no_group: false,
        keep_format: false,
        name: name.to_owned(),
        region: String::new(),
        zone: String::new(),
        admin: String::new(),
        version: "test".to_owned(),
    }
}

async fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(Instant::now() < deadline, "not within {TIMEOUT:?}: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn voters(node: &Node) -> Vec<u64> {
    node.metrics().membership_config.membership().voter_ids().collect()
}

async fn joined(directory: &Path, name: &str, seed: &Node) -> Node {
    let token: JoinToken = seed.identity().token().unwrap().unwrap();
    let mut settings = settings(directory, name, Some(seed));
    settings.token = Some(token);
    Node::start(settings).await.unwrap()
}

async fn write(node: &Node) {
    let proposal = Proposal::Quota { at: Timestamp(1), commands: vec![Command::Tick] };
    let written = node.forward().write_idempotent(proposal, TIMEOUT).await.unwrap();
    assert!(matches!(written.applied, Applied::Quota(_)), "{written:?}");
}

/// Stops the node and releases its data directory.
async fn stop(node: Node) {
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_survives_restarts_and_address_changes() {
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let first = Node::start(settings(directories[0].path(), "first", None)).await.unwrap();
    assert_eq!((first.id(), voters(&first)), (1, vec![1]));
    let second = joined(directories[1].path(), "second", &first).await;
    // Join through the second node, which must first catch up with the cluster.
    let third = joined(directories[2].path(), "third", second_with_token(&second, &first)).await;
    let ids = [second.id(), third.id()];
    until("three voters", || (voters(&first).len() == 3).then_some(())).await;
    until("the third node to know both new voters", || {
        ids.iter().all(|id| voters(&third).contains(id)).then_some(())
    })
    .await;
    write(&third).await;

    // A graceful stop transfers leadership, so another node becomes the leader immediately.
    until("the first one leads", || first.is_leader().then_some(())).await;
    stop(first).await;
    let leader =
        until("another leader", || [&second, &third].into_iter().find(|node| node.is_leader()).map(Node::id));
    assert_ne!(leader.await, 1);
    write(&second).await;

    // All nodes stop and restart at new addresses, which they can learn only through gossip.
    let seed = second.member().address.clone();
    stop(second).await;
    stop(third).await;
    let mut moved = settings(directories[1].path(), "second", None);
    moved.join = vec![seed.clone()];
    let second = Node::start(moved).await.unwrap();
    assert_ne!(second.member().address, seed);
    let third = Node::start(settings(directories[2].path(), "third", Some(&second))).await.unwrap();
    let first = Node::start(settings(directories[0].path(), "first", Some(&second))).await.unwrap();
    write(&first).await;
    let known = |node: &Node, id: u64| {
        node.replica().with_state(|state| state.nodes().node(id).map(|node| node.member.address.clone()))
    };
    for (node, id) in [(&first, second.id()), (&second, third.id()), (&third, 1)] {
        let moved_to = [&first, &second, &third].into_iter().find(|node| node.id() == id).unwrap();
        let address = moved_to.member().address.clone();
        until("the new address is in the store", || (known(node, id)? == address).then_some(())).await;
    }
    for node in [first, second, third] {
        stop(node).await;
    }
}

/// Copies the join token to `second`. The token is valid at any node of the cluster.
fn second_with_token<'n>(second: &'n Node, first: &Node) -> &'n Node {
    let token = first.identity().token().unwrap().unwrap();
    second.identity().save_token(&token).unwrap();
    second
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_without_a_valid_token_fails() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let first = Node::start(settings(directories[0].path(), "first", None)).await.unwrap();
    let error = Node::start(settings(directories[1].path(), "second", Some(&first))).await.err().unwrap();
    assert!(matches!(error, StartError::NoToken), "{error}");
    let other = tempfile::tempdir().unwrap();
    let stranger = Node::start(settings(other.path(), "stranger", None)).await.unwrap();
    let mut wrong = settings(directories[1].path(), "second", Some(&first));
    wrong.token = Some(stranger.identity().token().unwrap().unwrap());
    let error = Node::start(wrong).await.err().unwrap();
    assert!(matches!(error, StartError::Join(_)), "{error}");
    stop(first).await;
    stop(stranger).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_writes_apply_only_in_their_term() {
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let first = Node::start(settings(directories[0].path(), "first", None)).await.unwrap();
    let second = joined(directories[1].path(), "second", &first).await;
    let third = joined(directories[2].path(), "third", &first).await;
    let nodes = [&first, &second, &third];
    until("three voters", || (voters(&first).len() == 3).then_some(())).await;
    let old = until("the first one leads", || first.leader_term()).await;
    let tick = || Proposal::Quota { at: Timestamp(1), commands: vec![Command::Tick] };
    first.forward().write_as_leader(tick(), old, TIMEOUT).await.unwrap();

    first.transfer_leadership().await;
    let next =
        until("another one leads", || nodes[1..].iter().find(|node| node.leader_term().is_some())).await;
    let error = first.forward().write_as_leader(tick(), old, TIMEOUT).await.unwrap_err();
    assert!(error.is_definite_failure(), "the write is not forwarded: {error}");
    // The first node becomes the leader again, but writes for its earlier term still fail.
    next.raft().trigger().transfer_leader(first.id()).await.unwrap();
    // Another election may follow immediately.
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let new = until("the first one leads again", || first.leader_term()).await;
        let error = first.forward().write_as_leader(tick(), old, TIMEOUT).await.unwrap_err();
        assert!(new > old && error.is_definite_failure(), "a term of its own that is over: {error}");
        match first.forward().write_as_leader(tick(), new, TIMEOUT).await {
            Ok(_) => break,
            Err(error) => assert!(Instant::now() < deadline, "in its term {new}: {error}"),
        }
        next.raft().trigger().transfer_leader(first.id()).await.unwrap();
    }
    for node in [first, second, third] {
        stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_its_data_format_once_it_is_ready() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let first = Node::start(settings(directories[0].path(), "first", None)).await.unwrap();
    let token = first.identity().token().unwrap();
    let keeping =
        Settings { token, keep_format: true, ..settings(directories[1].path(), "second", Some(&first)) };
    let second = Node::start(keeping).await.unwrap();
    until("the second node knows the first", || {
        second.replica().with_state(|state| state.nodes().node(first.id()).map(drop))
    })
    .await;
    // The query is spelled out because released versions send it.
    let ask_peer = async |node: &Node| {
        node.peer_query().clone().query_all(r#"ledger:"Format""#.into(), TIMEOUT).await.remove(0).response
    };

    assert!(ask_peer(&second).await.is_err(), "a node that is still starting accepts no upgrade");
    for node in [&first, &second] {
        node.peer_query().set_handler(Arc::new(|_| Vec::new()));
    }
    assert_eq!(ask_peer(&second).await.unwrap(), FORMAT.to_string());
    assert_eq!(ask_peer(&first).await.unwrap(), "0", "--keep-format");
    stop(second).await;
    stop(first).await;
}
