//! Bootstrap, join, elections, commits and node failures, over real connections.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::nodes::{Node, TIMEOUT, bootstrap, join_at};
use openraft::async_runtime::WatchReceiver;
use tollgate_cluster::raft::types::Member;
use tollgate_cluster::state::nodes::{NodeRemoval, Registration};
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::transport::{CallError, Refusal};
use tollgate_ratelimit::time::Timestamp;

/// Starts three voters. The second and the third node join through different nodes.
async fn three() -> [Node; 3] {
    let (one, token) = bootstrap().await;
    let two = join_at(&one, &token).await;
    one.raft.add_learner(two.id, two.member.clone(), true).await.unwrap();
    // A follower admits the third node: it has the CA from the log, and gets the id from the leader.
    two.forward.catch_up(TIMEOUT).await.unwrap();
    let three = join_at(&two, &token).await;
    one.raft.add_learner(three.id, three.member.clone(), true).await.unwrap();
    let voters: BTreeSet<u64> = [one.id, two.id, three.id].into();
    assert_eq!(voters.len(), 3, "an id was given twice");
    one.raft.change_membership(voters, false).await.unwrap();
    [one, two, three]
}

/// Returns a proposal that registers one more node.
fn registration(request: u8) -> Proposal {
    let address = format!("127.0.0.1:{request}");
    let member = Member { name: address.clone(), address, ..Member::default() };
    Proposal::Register(Box::new(Registration { request: [request; 16], member }))
}

async fn leader_among<'a>(
    nodes: impl IntoIterator<Item = &'a Node>,
    is_one: impl Fn(u64) -> bool + Sync,
) -> u64 {
    let node = nodes.into_iter().next().expect("a node");
    let wait = node.raft.wait(Some(TIMEOUT));
    let known = wait.metrics(|metrics| metrics.current_leader.is_some_and(&is_one), "a leader").await;
    known.unwrap().current_leader.expect("as waited for")
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_are_visible_on_all_nodes() {
    let nodes = three().await;
    for (request, node) in (100..).zip(&nodes) {
        let before = nodes[0].replica.with_state(|state| state.nodes().all().count());
        let written = node.forward.write(registration(request), TIMEOUT).await.unwrap();
        assert_eq!(written.applied, Applied::Registered { node: written.index });
        for reader in &nodes {
            reader.forward.catch_up(TIMEOUT).await.unwrap();
            assert_eq!(reader.registered_nodes(), before + 1, "node {} read an old state", reader.id);
        }
    }
    // A repeated request gets the same node id.
    let again = nodes[2].forward.write(registration(100), TIMEOUT).await.unwrap();
    assert!(matches!(again.applied, Applied::Registered { node } if node < again.index));
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_serves_after_a_leader_failure() {
    let mut nodes = three().await;
    let lost = leader_among(&nodes, |_| true).await;
    let at = nodes.iter().position(|node| node.id == lost).unwrap();
    nodes[at].kill().await;
    let began = Instant::now();
    let left: Vec<_> = nodes.iter().filter(|node| node.id != lost).collect();
    // Each node finds the new leader or becomes it. After a broken connection the outcome is unknown, but a
    // registration is idempotent and can be retried.
    for (request, node) in (120..).zip(&left) {
        let written = node.forward.write_idempotent(registration(request), TIMEOUT).await.unwrap();
        assert!(matches!(written.applied, Applied::Registered { .. }), "{written:?}");
    }
    println!("served again after {:?}", began.elapsed());
    for node in left {
        node.forward.catch_up(TIMEOUT).await.unwrap();
        assert_eq!(node.registered_nodes(), 5);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_writes_fail_promptly_without_a_quorum() {
    let mut nodes = three().await;
    let leader = leader_among(&nodes, |_| true).await;
    let (mut leading, mut others): (Vec<_>, Vec<_>) = nodes.iter_mut().partition(|node| node.id == leader);
    // Only the leader remains.
    for node in &mut others {
        node.kill().await;
    }
    let left = leading.pop().unwrap();
    let within = Duration::from_secs(1);
    for attempt in 0..3 {
        let write = left.forward.write(registration(attempt), within);
        let written = tokio::time::timeout(TIMEOUT, write).await.expect("the write gives up");
        let read =
            tokio::time::timeout(TIMEOUT, left.forward.catch_up(within)).await.expect("the read gives up");
        assert!(written.is_err() && read.is_err(), "{written:?} {read:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_over() {
    let nodes = three().await;
    let before = leader_among(&nodes, |_| true).await;
    let leader = nodes.iter().find(|node| node.id == before).unwrap();
    let next = nodes.iter().find(|node| node.id != before).unwrap().id;
    leader.raft.trigger().transfer_leader(next).await.unwrap();
    assert_eq!(leader_among(&nodes, |leader| leader == next).await, next);
    nodes[0].forward.write(registration(140), TIMEOUT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn late_node_receives_a_snapshot() {
    let (one, token) = bootstrap().await;
    for request in 0..50 {
        one.forward.write(registration(request), TIMEOUT).await.unwrap();
    }
    let last = one.raft.metrics().borrow_watched().last_applied.expect("entries").index;
    one.raft.trigger().snapshot().await.unwrap();
    let built = one.raft.wait(Some(TIMEOUT));
    built
        .metrics(|metrics| metrics.snapshot.is_some_and(|snapshot| snapshot.index >= last), "snapshot")
        .await
        .unwrap();
    one.raft.trigger().purge_log(last).await.unwrap();
    one.raft.wait(Some(TIMEOUT)).metrics(|metrics| metrics.purged.is_some(), "purged").await.unwrap();

    let late = join_at(&one, &token).await;
    one.raft.add_learner(late.id, late.member.clone(), true).await.unwrap();
    late.forward.catch_up(TIMEOUT).await.unwrap();
    assert_eq!(late.registered_nodes(), one.registered_nodes());
    let installed = late.raft.metrics().borrow_watched().snapshot;
    assert!(
        installed.is_some_and(|snapshot| snapshot.index >= last),
        "no snapshot was installed: {installed:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn forgotten_node_is_refused() {
    let nodes = three().await;
    let [one, two, three] = &nodes;
    one.raft.change_membership(BTreeSet::from([one.id, two.id]), false).await.unwrap();
    let removal = Proposal::Forget(NodeRemoval { node: three.id, at: Timestamp(0) });
    assert_eq!(one.forward.write(removal, TIMEOUT).await.unwrap().applied, Applied::Forgotten);
    let refused = three.forward.write(registration(160), TIMEOUT).await.unwrap_err();
    assert_eq!(refused, CallError::Refused(Refusal::Forgotten { node: three.id }));
}

#[tokio::test(flavor = "multi_thread")]
async fn query_all_returns_each_peers_response_or_error() {
    let mut nodes = three().await;
    let ask = async |node: &Node| {
        node.forward.catch_up(TIMEOUT).await.unwrap();
        let results = node.peer_query.clone().query_all("you?".into(), Duration::from_secs(2)).await;
        let responses =
            results.into_iter().map(|one| (one.node, one.response.map(|response| response.to_vec())));
        responses.collect::<std::collections::BTreeMap<_, _>>()
    };
    let [one, two, three] = [nodes[0].id, nodes[1].id, nodes[2].id];
    nodes[1].peer_query.set_handler(std::sync::Arc::new(|query| [query, b" two"].concat()));
    let responses = ask(&nodes[0]).await;
    assert_eq!(responses.keys().copied().collect::<BTreeSet<_>>(), [two, three].into(), "all but node {one}");
    assert_eq!(responses[&two], Ok(b"you? two".to_vec()));
    let busy = Refusal::Busy { what: "this node is starting".to_owned() };
    assert_eq!(responses[&three], Err(CallError::Refused(busy)));

    nodes[1].kill().await;
    let responses = ask(&nodes[2]).await;
    assert!(responses[&two].is_err() && responses.contains_key(&one), "{responses:?}");
}
