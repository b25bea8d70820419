//! One Raft group on this node: its log, snapshots, replica and RPC handlers. Every node runs the global group, and
//! also its regional group if there is one.

pub(crate) mod clock_check;
pub(crate) mod contacts;
mod events;
mod missed_vote;
mod pings;
pub(crate) mod seed;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::{Raft, RaftMetrics, StorageHelper};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::time::NodeTime;

pub use self::events::{Changes, Events};
use self::pings::Pings;
use crate::claim::Claim;
use crate::clock;
use crate::critical::watched;
use crate::duplicate;
use crate::engine::log::Log;
use crate::engine::sled::{OpenError, Owner, SledEngine};
use crate::engine::writer::{self, WriterThread};
use crate::identity::NodeName;
use crate::identity::node_identity::NodeIdentity;
use crate::raft::abstention::Abstention;
use crate::raft::forward::{self, Forward};
use crate::raft::log_store::LogStore;
use crate::raft::network::{self, HandlerContext, Network};
use crate::raft::replica::Replica;
use crate::raft::settings::config;
use crate::raft::state_machine::{Offload, Setup as MachineSetup, StateMachine};
use crate::raft::types::{Member, Types};
use crate::raft::{compaction, timing};
use crate::snapshots::SnapshotStore;
use crate::snapshots::directory::Disk;
use crate::state::State;
use crate::transport::{Handlers, Peers};
use crate::wallet::{Batcher, ClusterHandles, ServedRevision};

const LOG: &str = "log";
const SNAPSHOTS: &str = "snapshots";
/// How long a graceful shutdown waits for another node to become the leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// Time between two checks whether the leadership transfer has completed.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The metrics that openraft reports for this node.
pub type Metrics = RaftMetrics<Types>;

/// Why a Raft group did not start on this node.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    /// The log could not be opened.
    #[error("{0}")]
    Log(OpenError),
    /// The log's oldest entries were purged, and no intact snapshot has them.
    #[error(
        "{}: no intact snapshot has the Raft log's entries up to {purged}. This node must rejoin under a new ID: \
         remove its data folder, start it with --join, and remove the old node (tollgate node remove)",
        path.display()
    )]
    SnapshotLost {
        /// The directory of the snapshots.
        path: PathBuf,
        /// The index of the last purged entry.
        purged: u64,
    },
    /// An I/O error, with the part of the data directory in which it occurred.
    #[error("{0} in the data folder: {1}")]
    Disk(&'static str, io::Error),
    /// The data directory is a copy: the node still runs somewhere else.
    #[error("{}", duplicate::explain(*node, address))]
    DuplicateNode {
        /// The node's id.
        node: u64,
        /// The address of the running node.
        address: String,
    },
    /// Any other failure, with its message.
    #[error("{0}")]
    Failed(String),
}

impl ConsensusError {
    /// Whether the group's data on this node is lost for good, so that no restart can help.
    pub(crate) const fn is_data_loss(&self) -> bool {
        matches!(
            self,
            Self::Log(OpenError::Lost { .. } | OpenError::Corrupt { .. }) | Self::SnapshotLost { .. }
        )
    }
}

/// A running Raft group and its background tasks.
pub(crate) struct Consensus {
    pub(crate) peers: Peers,
    pub(crate) raft: Raft<Types, StateMachine>,
    /// Sends writes and linearizable reads to the group's leader.
    pub(crate) forward: Forward,
    /// This node's copy of the replicated state.
    pub(crate) replica: Replica,
    pub(crate) events: Events,
    /// Proposes the wallets' lease requests and usage while this node is the leader.
    pub(crate) batcher: Batcher,
    /// Keeps this node from voting while its log lacks entries that it once had.
    pub(crate) abstention: Abstention,
    pub(crate) pings: Pings,
    /// When a leader's heartbeat last arrived, or else when the group started.
    pub(crate) heartbeat_at: Arc<Mutex<NodeTime>>,
    pub(crate) log: Log,
    /// True while Raft has stopped on this voter, and the other voters have no quorum.
    pub(crate) is_vote_missed: watch::Receiver<bool>,
    /// Dropping the set aborts the background tasks.
    _tasks: JoinSet<()>,
    /// Must be dropped last, because Raft writes to the log until it has stopped.
    _log_thread: WriterThread,
}

impl Consensus {
    /// Starts the group from the data in `directory`, and registers its RPCs in `handlers`.
    pub(crate) async fn open(
        directory: &Path,
        (name, member): (NodeName, &Member),
        peers: Peers,
        handlers: &mut Handlers,
    ) -> Result<Self, ConsensusError> {
        let failed = |error: &dyn fmt::Display| ConsensusError::Failed(error.to_string());
        let log_error = |error| ConsensusError::Disk("the log", error);
        let engine = open_log(directory, name).map_err(ConsensusError::Log)?;
        let mut abstention = Abstention::default();
        if let Some(index) = engine.lost_up_to() {
            tracing::error!(
                index,
                "the Raft log lost its last entries: this node will not vote until they are replicated again"
            );
            abstention = Abstention::until(index);
        }
        let (log, log_thread) = writer::start(engine).map_err(log_error)?;
        let snapshots = Disk::open(directory.join(SNAPSHOTS))
            .and_then(|disk| SnapshotStore::open(Arc::new(disk)))
            .map_err(|error| ConsensusError::Disk("snapshots", error))?;

        let events = Events::default();
        let mut machine = open_machine(&snapshots, &events)?;
        let replica = machine.replica();
        let mut store = LogStore::open(log.clone()).await.map_err(log_error)?;
        require_snapshot(directory, &mut store, &replica).await?;
        // Check that this node is not already running elsewhere, and that its clock is right. Both checks concern the
        // node as a whole, so only the global group makes them. `peers.group()` is `None` for that group.
        if peers.group().is_none() {
            let members = StorageHelper::new(&mut store, &mut machine).get_membership().await;
            let members = members.map_err(|error| failed(&error))?;
            let members = members.effective().membership();
            // Both must be done before this node can become a leader.
            let (running_at, ()) = tokio::join!(
                duplicate::find_running(&peers, member, members),
                clock_check::before_start(&peers, members)
            );
            if let Some(address) = running_at {
                return Err(ConsensusError::DuplicateNode { node: name.node, address });
            }
        }
        let config = Arc::new(config().map_err(|error| failed(&error))?);
        let raft = Raft::new(name.node, config, Network::new(peers.clone()), store, machine)
            .await
            .map_err(|error| failed(&error))?;
        let forward = Forward::new(raft.clone(), peers.clone());

        let context = HandlerContext {
            raft: raft.clone(),
            snapshots,
            peers: peers.clone(),
            region: member.region.clone(),
            abstention,
            heartbeat_at: Arc::new(Mutex::new(clock::now())),
        };
        network::serve(handlers, &context);
        let pings = Pings::new(peers.clone());
        pings.serve(handlers);
        forward::serve(handlers, &raft);
        let batcher =
            Batcher::start(raft.clone(), replica.clone(), forward.clone(), name.node, events.notifications());
        batcher.serve(handlers);

        // The handlers have cloned what they need from `context`. The background tasks take over the rest.
        let HandlerContext { snapshots, abstention, heartbeat_at, .. } = context;
        let mut tasks = JoinSet::new();
        let links = pings.clone();
        let elections = timing::run(raft.clone(), name.node, abstention.clone(), move || links.links());
        tasks.spawn(watched("election", elections));
        tasks.spawn(watched("round-trip time", pings.clone().run(raft.clone())));
        let contacts = contacts::keep_current(directory.to_owned(), raft.clone(), forward.clone());
        tasks.spawn(watched("contacts", contacts));
        tasks.spawn(watched("compaction", compaction::run(raft.clone(), log.clone(), snapshots)));
        let (report, is_vote_missed) = watch::channel(false);
        let missed_vote = missed_vote::watch(raft.clone(), forward.clone(), peers.clone(), report);
        tasks.spawn(watched("missed vote", missed_vote));
        Ok(Self {
            peers,
            raft,
            forward,
            replica,
            events,
            batcher,
            abstention,
            pings,
            heartbeat_at,
            log,
            is_vote_missed,
            _tasks: tasks,
            _log_thread: log_thread,
        })
    }

    /// The handles with which a wallet leases from this group's quota state.
    pub(crate) fn wallet_handles(
        &self,
        identity: Arc<Mutex<NodeIdentity>>,
        claim: Claim,
        served: ServedRevision,
    ) -> ClusterHandles {
        let forward = self.forward.clone();
        let peers = self.peers.clone();
        let batcher = self.batcher.clone();
        ClusterHandles { forward, peers, replica: self.replica.clone(), batcher, identity, claim, served }
    }

    pub(crate) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raft.metrics().borrow_watched().current_leader == Some(self.peers.local_id())
    }

    pub(crate) async fn sync_log(&self) -> std::io::Result<()> {
        self.log.sync().await
    }

    /// Returns the error that stopped the group, if any.
    pub(crate) fn failure(&self) -> Option<String> {
        let log_error = self.log.failure().map(|error| format!("the Raft log failed: {error}"));
        let raft_error = || self.raft.metrics().borrow_watched().running_state.clone().err();
        log_error.or_else(|| raft_error().map(|error| format!("Raft has stopped: {error}")))
    }

    pub(crate) async fn stop(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::error!("cannot shut down Raft: {error}");
        }
    }

    /// Returns the state after all entries in this node's log, including those that it does not know to be committed.
    /// This is the best remaining record of a group that has lost its quorum for good. The group must be stopped.
    pub(crate) async fn final_state(&self) -> io::Result<State> {
        let (last_applied, _members) = self.replica.position();
        let next = last_applied.map_or(0, |applied| applied.index + 1);
        let entries = LogStore::<Types>::open(self.log.clone()).await?.try_get_log_entries(next..).await?;
        self.replica.state_after(entries)
    }

    /// If this node is the leader, transfers leadership to the voter that is best suited.
    pub(crate) async fn transfer_leadership(&self) {
        let metrics = self.metrics();
        if metrics.current_leader != Some(self.peers.local_id()) {
            return;
        }
        let Some(successor) = self.pings.links().reachability.successor(&metrics) else { return };
        if let Err(error) = self.raft.trigger().transfer_leader(successor).await {
            tracing::warn!("cannot transfer leadership: {error}");
            return;
        }
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        while self.is_leader() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Fails if the restored snapshot ends before the log begins, as after the newest one was found to be corrupt.
async fn require_snapshot(
    directory: &Path,
    store: &mut LogStore<Types>,
    replica: &Replica,
) -> Result<(), ConsensusError> {
    let log = store.get_log_state().await.map_err(|error| ConsensusError::Disk("the log", error))?;
    let (restored, _members) = replica.position();
    match log.last_purged_log_id {
        Some(purged) if restored.is_none_or(|restored| restored.index < purged.index) => {
            Err(ConsensusError::SnapshotLost { path: directory.join(SNAPSHOTS), purged: purged.index })
        }
        Some(_) | None => Ok(()),
    }
}

/// Opens the log, or creates it on the first start. The log is created before the snapshot directory, so a missing log
/// is an error if that directory exists. `open_for_repair` also accepts a log that has lost only its newest entries.
fn open_log(data: &Path, name: NodeName) -> Result<SledEngine, OpenError> {
    let owner = Owner { cluster: u128::from_be_bytes(name.cluster.bytes()), node: name.node };
    if data.join(SNAPSHOTS).exists() || data.join(LOG).exists() {
        SledEngine::open_for_repair(&data.join(LOG), owner)
    } else {
        SledEngine::create(&data.join(LOG), owner)
    }
}

/// Restores the state machine from the newest intact snapshot, and logs the corrupt ones.
fn open_machine(snapshots: &SnapshotStore, events: &Events) -> Result<StateMachine, ConsensusError> {
    let publisher = events.clone();
    let setup = MachineSetup {
        // The seed is for the hashes of an in-memory index, so it may differ between nodes.
        seed: rand::random(),
        listener: Arc::new(move |event| publisher.publish(event)),
        offload: Offload::Threads,
    };
    let (machine, damaged) = StateMachine::open(snapshots.clone(), setup)
        .map_err(|error| ConsensusError::Disk("snapshots", error))?;
    for snapshot in damaged {
        let index = snapshot.position.index;
        let error = snapshot.error;
        tracing::error!("the snapshot at log index {index} is corrupt ({error}); using an older one");
    }
    Ok(machine)
}
