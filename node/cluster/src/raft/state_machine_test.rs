//! Tests of the state machine without Raft: applying entries, and writing, restoring, installing and rejecting
//! snapshots.

use std::collections::BTreeMap;
use std::path::Path;

use openraft::storage::RaftSnapshotBuilder;
use openraft::{EntryPayload, Membership};
use parking_lot::Mutex;

use super::super::types::{LogEntry, Member, Types};
use super::*;
use crate::snapshots::directory::Disk;
use crate::state::Proposal;
use crate::state::cluster::{Bootstrap, FORMAT, Secrets};
use crate::state::nodes::Registration;

type Committed = openraft::alias::CommittedLeaderIdOf<Types>;

struct Node {
    machine: StateMachine,
    damaged: Vec<CorruptSnapshot>,
    events: Arc<Mutex<Vec<Event>>>,
}

fn open(directory: &Path) -> io::Result<Node> {
    let store = SnapshotStore::open(Arc::new(Disk::open(directory.to_owned())?))?;
    let recorded = Arc::new(Mutex::new(Vec::new()));
    let events = Arc::clone(&recorded);
    let listener = Arc::new(move |event| events.lock().push(event));
    let setup = Setup { seed: 1, listener, offload: Offload::Threads };
    let (machine, damaged) = StateMachine::open(store, setup)?;
    Ok(Node { machine, damaged, events: recorded })
}

fn member(name: &str) -> Member {
    Member { name: name.to_owned(), address: name.to_owned(), ..Member::default() }
}

fn position(index: u64) -> LogPosition {
    LogPosition::new(Committed { term: 3 }, index)
}

fn bootstrap_entry(cluster: u8) -> EntryPayload<Proposal, Membership<u64, Member>> {
    let first = member("n1");
    let secrets = Secrets::default();
    let founding = Bootstrap { cluster: [cluster; 16], format: FORMAT, first, voters: 1, secrets };
    EntryPayload::Normal(Proposal::Bootstrap(Box::new(founding)))
}

fn registration(request: u8) -> EntryPayload<Proposal, Membership<u64, Member>> {
    let registration = Registration { request: [request; 16], member: member("n2") };
    EntryPayload::Normal(Proposal::Register(Box::new(registration)))
}

impl Node {
    async fn apply(&mut self, index: u64, payload: EntryPayload<Proposal, Membership<u64, Member>>) {
        let entry = LogEntry { log_id: position(index), payload };
        let entries = futures_util::stream::iter([Ok((entry, None))]);
        RaftStateMachine::<Types>::apply(&mut self.machine, entries).await.expect("known");
    }

    async fn snapshot(&mut self) -> StateSnapshot {
        let mut builder = RaftStateMachine::<Types>::get_snapshot_builder(&mut self.machine).await;
        RaftSnapshotBuilder::<Types>::build_snapshot(&mut builder).await.expect("room")
    }

    async fn install(&mut self, meta: &SnapshotMetadata, file: SnapshotFile) -> io::Result<()> {
        RaftStateMachine::<Types>::install_snapshot(&mut self.machine, meta, file).await
    }

    async fn current(&mut self) -> Option<StateSnapshot> {
        RaftStateMachine::<Types>::get_current_snapshot(&mut self.machine).await.expect("readable")
    }

    fn bytes(&self) -> Vec<u8> {
        self.machine.replica().with_state(|state| state.write(Vec::new(), Vec::new()).expect("memory"))
    }

    /// A copy of a snapshot, as if it had come over the network.
    fn received(&self, mut file: SnapshotFile, change: impl FnOnce(&mut Vec<u8>)) -> SnapshotFile {
        let mut bytes = Vec::new();
        io::Read::read_to_end(&mut file, &mut bytes).expect("readable");
        change(&mut bytes);
        let mut part = self.machine.snapshots().begin().expect("room");
        io::Write::write_all(&mut part, &bytes).expect("room");
        part.finish().expect("room")
    }
}

/// Returns the only node of a newly bootstrapped cluster.
async fn bootstrapped(directory: &Path, cluster: u8) -> Node {
    let mut node = open(directory).expect("a new one");
    let members = Membership::new(vec![[1].into()], BTreeMap::from([(1, member("n1"))])).expect("one of one");
    node.apply(0, EntryPayload::Membership(members)).await;
    node.apply(1, EntryPayload::Blank).await;
    node.apply(2, bootstrap_entry(cluster)).await;
    node
}

#[tokio::test]
async fn starts_from_the_newest_intact_snapshot() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut node = bootstrapped(directory.path(), 7).await;
    assert!(node.current().await.is_none());
    let old = node.bytes();
    node.snapshot().await;
    node.apply(3, registration(2)).await;
    let new = node.bytes();
    node.snapshot().await;
    node.apply(4, registration(3)).await; // In the log alone.
    drop(node);

    let mut node = open(directory.path()).expect("as it was left");
    assert_eq!(node.bytes(), new);
    let (last, members) = RaftStateMachine::<Types>::applied_state(&mut node.machine).await.expect("known");
    assert_eq!((last, members.voter_ids().collect::<Vec<_>>()), (Some(position(3)), vec![1]));
    assert_eq!(node.current().await.expect("there").meta.last_log_id, Some(position(3)));
    drop(node);

    let newest = directory.path().join("snapshot-3-3");
    let mut bytes = std::fs::read(&newest).expect("there");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&newest, bytes).expect("room");
    let node = open(directory.path()).expect("there is an older one");
    assert_eq!(node.bytes(), old);
    assert_eq!(node.damaged.iter().map(|one| one.position.index).collect::<Vec<_>>(), [3]);
    assert!(directory.path().join("snapshot-3-3.damaged").exists(), "kept for inspection");
}

#[tokio::test]
async fn newer_snapshot_format_fails_without_fallback() {
    let directory = tempfile::tempdir().expect("a directory");
    bootstrapped(directory.path(), 7).await.snapshot().await;
    let path = directory.path().join("snapshot-2-3");
    let mut bytes = std::fs::read(&path).expect("there");
    bytes[8] = 9; // The version of the stream.
    std::fs::write(directory.path().join("snapshot-5-3"), bytes).expect("room");
    let error = open(directory.path()).map(|_| ()).expect_err("newer");
    assert_eq!(error.to_string(), "snapshot-5-3: snapshot, byte 0: unsupported version 9, expected 1");
    assert!(path.exists() && directory.path().join("snapshot-5-3").exists(), "nothing was moved");
}

#[tokio::test]
async fn snapshot_installation_is_atomic() {
    let directories = [0; 3].map(|_| tempfile::tempdir().expect("a directory"));
    let mut leader = bootstrapped(directories[0].path(), 7).await;
    leader.apply(3, registration(2)).await;
    let mut other = bootstrapped(directories[1].path(), 8).await;
    let mut node = bootstrapped(directories[2].path(), 7).await;
    let before = node.bytes();
    node.events.lock().clear();

    let snapshot = leader.snapshot().await;
    let meta = snapshot.meta;
    let file = node.received(snapshot.snapshot, |bytes| bytes[100] ^= 1);
    let error = node.install(&meta, file).await.expect_err("a bit was flipped");
    assert!(error.to_string().contains("checksum"), "{error}");
    let file = leader.current().await.expect("there").snapshot;
    let file = node.received(file, |_| ());
    let wrong = SnapshotMetadata { last_log_id: Some(position(9)), ..meta.clone() };
    let error = node.install(&wrong, file).await.expect_err("the metadata does not match");
    assert!(error.to_string().starts_with("expected a snapshot of"), "{error}");
    let foreign = other.snapshot().await;
    let file = node.received(foreign.snapshot, |_| ());
    let error = node.install(&foreign.meta, file).await.expect_err("another cluster's");
    assert!(error.to_string().contains("expected a snapshot of cluster 0707"), "{error}");
    assert_eq!(node.bytes(), before);
    assert_eq!(
        std::fs::read_dir(directories[2].path()).expect("a directory").count(),
        0,
        "and nothing is left of them"
    );
    assert_eq!(*node.events.lock(), []);

    let file = leader.current().await.expect("there").snapshot;
    let file = node.received(file, |_| ());
    node.install(&meta, file).await.expect("whole");
    assert_eq!(node.bytes(), leader.bytes());
    assert_eq!(*node.events.lock(), [Event::Replaced]);
    assert_eq!(node.current().await.expect("stored").meta, meta);
    drop(node);
    assert_eq!(open(directories[2].path()).expect("as it was left").bytes(), leader.bytes());
}

#[tokio::test]
async fn snapshot_captures_the_state_at_request_time() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut node = bootstrapped(directory.path(), 7).await;
    let mut builder = RaftStateMachine::<Types>::get_snapshot_builder(&mut node.machine).await;
    node.apply(3, registration(2)).await;
    let snapshot = RaftSnapshotBuilder::<Types>::build_snapshot(&mut builder).await.expect("room");
    assert_eq!(snapshot.meta.last_log_id, Some(position(2)));
    drop(node);
    let node = open(directory.path()).expect("as it was left");
    assert_eq!(node.machine.replica().with_state(|state| state.nodes().all().count()), 1);
}
