//! Runs the membership controller against real Raft instances in one process. It promotes voters, replaces a lost
//! voter, and removes forgotten nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use openraft::{Config, OptionalSend, Raft, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use tempfile::TempDir;
use tollgate_cluster::engine::memory::MemoryDisk;
use tollgate_cluster::engine::writer::{self, WriterThread};
use tollgate_cluster::gossip::view::{NodeId, NodeInfo, NodeStatus, Peer, View};
use tollgate_cluster::members::history::{History, Observation, Thresholds};
use tollgate_cluster::members::plan::{PlanInput, plan};
use tollgate_cluster::members::{Change, Revision, Step};
use tollgate_cluster::raft::log_store::LogStore;
use tollgate_cluster::raft::membership::{ChangeError, apply_change, leader_status};
use tollgate_cluster::raft::state_machine::{Offload, Setup, StateMachine};
use tollgate_cluster::raft::types::{Member, Types};
use tollgate_cluster::snapshots::directory::Disk;
use tollgate_cluster::snapshots::{SnapshotFile, SnapshotStore};

type Node = Raft<Types, StateMachine>;

/// Keeps a failing test from hanging.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The running nodes. Any other node is unreachable.
#[derive(Clone, Default)]
struct Nodes(Arc<Mutex<BTreeMap<NodeId, Node>>>);

struct LocalClient {
    nodes: Nodes,
    to: NodeId,
}

impl Nodes {
    fn find(&self, id: NodeId) -> Option<Node> {
        self.0.lock().get(&id).cloned()
    }

    fn ids(&self) -> Vec<NodeId> {
        self.0.lock().keys().copied().collect()
    }

    fn put(&self, id: NodeId, node: Node) {
        self.0.lock().insert(id, node);
    }

    fn take(&self, id: NodeId) -> Option<Node> {
        self.0.lock().remove(&id)
    }

    /// Returns the view that gossip would report.
    fn view(&self) -> View {
        let peer = |_| Peer {
            info: NodeInfo::default(),
            status: NodeStatus::default(),
            applied: 0,
            generation: 1,
            gossip: ([127, 0, 0, 1], 1).into(),
        };
        self.ids().into_iter().map(|id| (id, peer(id))).collect()
    }
}

impl RaftNetworkFactory<Types> for Nodes {
    type Network = LocalClient;

    async fn new_client(&mut self, target: NodeId, _member: &Member) -> LocalClient {
        LocalClient { nodes: self.clone(), to: target }
    }
}

fn unreachable() -> Unreachable<Types> {
    Unreachable::from_string("it does not run")
}

impl LocalClient {
    fn node(&self) -> Result<Node, RPCError<Types>> {
        self.nodes.find(self.to).ok_or_else(|| unreachable().into())
    }
}

impl RaftNetworkV2<Types> for LocalClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        self.node()?.append_entries(rpc).await.map_err(|_error| unreachable().into())
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.node()?.vote(rpc).await.map_err(|_error| unreachable().into())
    }

    async fn full_snapshot(
        &mut self,
        _vote: VoteOf<Types>,
        _snapshot: SnapshotOf<Types, SnapshotFile>,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Err(unreachable().into())
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<openraft::raft::TransferLeaderResponse<Types>, RPCError<Types>> {
        self.node()?.handle_transfer_leader(rpc).await.map_err(|_error| unreachable().into())
    }
}

/// Resources that must live as long as a node's Raft instance.
struct NodeResources {
    _writer: WriterThread,
    _directory: TempDir,
}

async fn start(id: NodeId, nodes: &Nodes) -> io::Result<NodeResources> {
    let (log, writer) = writer::start(MemoryDisk::default().open())?;
    let directory = tempfile::tempdir()?;
    let snapshots = SnapshotStore::open(Arc::new(Disk::open(directory.path().to_owned())?))?;
    let setup = Setup { seed: id, listener: Arc::new(|_event| {}), offload: Offload::Threads };
    let (machine, _damaged) = StateMachine::open(snapshots, setup)?;
    let config = Config {
        heartbeat_interval: 50,
        election_timeout_min: 300,
        election_timeout_max: 600,
        enable_pre_vote: Some(true),
        ..Config::default()
    };
    let config = Arc::new(config.validate().expect("a valid configuration"));
    let raft = Raft::new(id, config, nodes.clone(), LogStore::open(log).await?, machine).await;
    nodes.put(id, raft.expect("it starts"));
    Ok(NodeResources { _writer: writer, _directory: directory })
}

fn member(region: &str) -> Member {
    Member { region: region.to_owned(), ..Member::default() }
}

/// The controllers of all nodes. Only the leader's controller acts.
struct Controllers {
    nodes: Nodes,
    histories: BTreeMap<NodeId, History>,
    leaving: BTreeSet<NodeId>,
    since: Instant,
    done: Vec<Step>,
}

impl Controllers {
    fn new(nodes: &Nodes) -> Self {
        let since = Instant::now();
        Self {
            nodes: nodes.clone(),
            histories: BTreeMap::new(),
            leaving: BTreeSet::new(),
            since,
            done: vec![],
        }
    }

    /// Runs each controller once.
    async fn step(&mut self) {
        let thresholds = Thresholds {
            ready: Duration::from_millis(100),
            lost: Duration::from_millis(500),
            response: Duration::from_millis(400),
            ..Thresholds::default()
        };
        for id in self.nodes.ids() {
            let Some(raft) = self.nodes.find(id) else { continue };
            let Some((membership, replication)) = leader_status(&raft) else {
                self.histories.remove(&id);
                continue;
            };
            let view = self.nodes.view();
            let observation = Observation {
                view: &view,
                membership: &membership,
                replication: &replication,
                leaving: &self.leaving,
            };
            let history = self.histories.entry(id).or_insert_with(|| History::new(thresholds));
            let statuses = history.observe(observation, self.since.elapsed());
            let membership = &membership;
            let statuses = &statuses;
            let input = PlanInput { leader: id, membership, statuses, voter_count: 3, preferred: &[] };
            let Some(change) = plan(input) else { continue };
            if apply_change(&raft, &change).await.is_ok() {
                self.done.push(change.step);
            }
        }
    }

    /// Runs the controllers until a leader has this membership.
    async fn until(&mut self, voters: &[NodeId], all: &[NodeId]) {
        let end = Instant::now() + TIMEOUT;
        while !self.has(voters, all) {
            assert!(Instant::now() < end, "{voters:?} of {all:?} were expected after {:?}", self.done);
            self.step().await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn has(&self, voters: &[NodeId], all: &[NodeId]) -> bool {
        self.nodes.ids().into_iter().filter_map(|id| self.nodes.find(id)).any(|raft| {
            leader_status(&raft).is_some_and(|(membership, _)| {
                membership.voters == [voters.iter().copied().collect()] && membership.nodes.keys().eq(all)
            })
        })
    }

    fn leader(&self) -> NodeId {
        let leads = |id: &NodeId| self.nodes.find(*id).is_some_and(|raft| leader_status(&raft).is_some());
        self.nodes.ids().into_iter().find(leads).expect("one leads")
    }
}

#[tokio::test]
async fn voters_are_promoted_replaced_and_removed() {
    let nodes = Nodes::default();
    let mut resources = vec![];
    for id in 1..=4 {
        resources.push(start(id, &nodes).await.unwrap());
    }
    let first = nodes.find(1).unwrap();
    first.initialize(BTreeMap::from([(1, member("eu"))])).await.unwrap();
    first.wait(Some(TIMEOUT)).current_leader(1, "alone, it leads").await.unwrap();
    for (id, region) in [(2, "eu"), (3, "us"), (4, "ap")] {
        // A leader whose lease has briefly expired refuses the change, and accepts it shortly after.
        while first.add_learner(id, member(region), false).await.is_err() {
            tokio::task::yield_now().await;
        }
    }

    let mut controllers = Controllers::new(&nodes);
    controllers.until(&[1, 3, 4], &[1, 2, 3, 4]).await;
    let odd = |step: &Step| matches!(step, Step::SetVoters(voters) if voters.len() == 3);
    assert!(controllers.done.iter().all(odd), "a region each, and never two voters: {:?}", controllers.done);

    // A change that is based on an outdated membership.
    let stale = Change { based_on: Revision { term: 1, index: 1 }, step: Step::Remove(2) };
    assert!(matches!(apply_change(&first, &stale).await, Err(ChangeError::Superseded(_))));
    assert!(controllers.has(&[1, 3, 4], &[1, 2, 3, 4]), "it changed nothing");

    // A voter is lost, and then forgotten.
    nodes.take(4).unwrap().shutdown().await.unwrap();
    controllers.until(&[1, 2, 3], &[1, 2, 3, 4]).await;
    controllers.leaving.insert(4);
    controllers.until(&[1, 2, 3], &[1, 2, 3]).await;

    // The leader is asked to leave: it transfers leadership, and the new leader removes it.
    controllers.leaving.insert(1);
    controllers.until(&[2, 3], &[2, 3]).await;
    assert_ne!(controllers.leader(), 1);
    let handed_over = controllers.done.iter().any(|step| matches!(step, Step::TransferLeader(_)));
    assert!(handed_over, "{:?}", controllers.done);
}

#[tokio::test]
async fn non_leader_has_no_status_and_applies_no_changes() {
    let nodes = Nodes::default();
    let _resources = start(1, &nodes).await.unwrap();
    let raft = nodes.find(1).unwrap();
    assert!(leader_status(&raft).is_none());
    let change = Change { based_on: Revision::default(), step: Step::SetVoters([1].into()) };
    assert!(matches!(apply_change(&raft, &change).await, Err(ChangeError::Superseded(_))));
    raft.shutdown().await.unwrap();
    assert!(matches!(apply_change(&raft, &change).await, Err(ChangeError::Stopped(_))));
}
