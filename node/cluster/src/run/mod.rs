//! Assembles a cluster node from a data directory and a port. The node votes, replicates, gossips and admits joining
//! nodes.
//!
//! ```text
//!  settings ─▶ start: data directory, identity, log, Raft ─▶ Node ─▶ stop: transfer leadership, then shut down
//!                                                          ├─ maintenance  membership and peer addresses
//!                                                          ├─ credentials  the node's certificate and keys
//!                                                          └─ events       state changes, for the rest of the program
//! ```
//!
//! The *global* group is the Raft group of all nodes. A node may also take part in regional groups.

mod credentials;
mod discovery;
mod expiry;
mod fail_open;
mod format_upgrade;
mod gossip_setup;
mod handover;
pub mod homes;
mod join_hooks;
mod links;
mod liveness;
mod maintenance;
mod peer_query;
mod probation;
mod progress;
mod recovery;
mod refusals;
mod rotation;
mod salvage;
mod settings;
mod start;
mod tasks;
mod time_repair;
mod wallets;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::{Group, Phase, Rules};

pub use self::fail_open::{FailOpen, FailOpenOrder, FailOpenReceipt, MAX_FAIL_OPEN};
pub use self::links::BrokenLink;
pub use self::peer_query::{CacheHandler, PeerQuery, PeerQueryHandler, PeerQueryResult, RelayHandler};
pub use self::probation::Probation;
pub(crate) use self::progress::Reference;
pub use self::refusals::Refusing;
pub use self::rotation::{Rotated, RotationError, RotationOrder};
pub use self::settings::{ClusterListener, MissingAdvertiseAddress, Settings};
pub use self::start::StartError;
pub use self::wallets::Wallets;
pub use crate::consensus::{Changes, ConsensusError, Events, Metrics};
pub use crate::regional::group_leader;

use self::gossip_setup::start_gossip;
use self::homes::CountService;
use self::start::Started;
use crate::claim::Claim;
use crate::consensus::Consensus;
use crate::critical;
use crate::gossip::Gossip;
use crate::gossip::view::ServingState;
use crate::identity::NodeName;
use crate::identity::node_identity::NodeIdentity;
use crate::identity::secret::Purpose;
use crate::keyring::Keyring;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Member, Types};
use crate::regional::{self, Groups};
use crate::transport::{Peers, Server};
use crate::wallet::{Batcher, ClusterHandles, NodeWallet, ServedRevision};

/// Timeout of one attempt to write a startup proposal.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between two such attempts.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A running node.
pub struct Node {
    identity: Arc<Mutex<NodeIdentity>>,
    keyring: Keyring,
    /// Makes sure that only this process runs as this node.
    pub(crate) claim: Claim,
    served: ServedRevision,
    member: Member,
    /// Sends queries to other nodes, and serves theirs.
    peer_query: PeerQuery,
    count_service: CountService,
    gossip: Arc<Gossip>,
    /// Each node's start counter as it was a few seconds ago. It distinguishes a node that has just started, and that
    /// gossip has not seen yet, from one that is down.
    past_incarnations: liveness::PastIncarnations,
    /// Shows whether this node's replica keeps up with the others.
    progress: Arc<Mutex<progress::Progress>>,
    /// Stops a cluster that was founded by accident from serving.
    probation: Arc<Probation>,
    /// An operator's order to serve strict budgets without a quorum.
    fail_open: Arc<FailOpen>,
    /// The server for RPCs from other nodes. `None` after `stop`.
    server: Mutex<Option<Server>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    /// The regional groups.
    groups: Arc<Groups>,
    global: Consensus,
}

impl Node {
    /// Starts the node stored in the data directory, or a new node if the directory is empty. Runs on the current
    /// runtime.
    ///
    /// This is not an `async fn`, because the body of one is compiled again in each crate that polls it. With a boxed
    /// future, Raft, gossip and the transport are compiled only once, with this crate's optimization level.
    pub fn start(settings: Settings) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::assemble(settings))
    }

    async fn assemble(mut settings: Settings) -> Result<Self, StartError> {
        let listener = settings.listener.tcp.try_clone().and_then(TcpListener::from_std);
        let listener = listener.map_err(|error| StartError::Failed(error.to_string()))?;
        let started = start::start(&mut settings, listener).await?;
        let gossip = Arc::new(start_gossip(&settings, &started)?);
        let Started {
            identity,
            keyring,
            member,
            keys,
            global,
            peer_query,
            count_service,
            tunnels: _,
            fail_open,
            group_handlers,
            server,
        } = started;
        let Consensus { peers, forward, replica, .. } = &global;

        let claim = Claim::new(
            forward.clone(),
            peers.clone(),
            replica.clone(),
            Arc::clone(&identity),
            member.clone(),
        );
        let served = ServedRevision::default();
        let groups = Groups::new(regional::Setup {
            claim: claim.clone(),
            served: served.clone(),
            data: settings.data.clone(),
            identity: Arc::clone(&identity),
            member: member.clone(),
            peers: peers.clone(),
            handlers: group_handlers,
            gossip: Arc::clone(&gossip),
            global: replica.clone(),
            global_forward: forward.clone(),
            wants_no_group: settings.wants_no_group,
        });
        let foreign_calls = server.foreign_calls();
        let node = Self {
            identity,
            keyring,
            claim,
            served,
            member,
            peer_query,
            count_service,
            gossip,
            past_incarnations: Arc::default(),
            progress: Arc::default(),
            probation: Arc::new(Probation::load(&settings.data)),
            fail_open,
            server: Mutex::new(Some(server)),
            tasks: Mutex::default(),
            groups,
            global,
        };
        *node.tasks.lock() = tasks::spawn(&node, &settings, keys, foreign_calls);
        Ok(node)
    }

    /// Opens a wallet that leases from the cluster's quota state, with its journal in `data`.
    pub async fn open_wallet(&self, data: &Path) -> io::Result<NodeWallet> {
        NodeWallet::open(self.wallet_handles(), data).await
    }

    fn wallet_handles(&self) -> ClusterHandles {
        self.global.wallet_handles(Arc::clone(&self.identity), self.claim.clone(), self.served.clone())
    }

    /// The revision of the active configuration. Whoever compiles the configuration must keep it current.
    pub const fn served_revision(&self) -> &ServedRevision {
        &self.served
    }

    /// Sets the rules of regional quota for the whole cluster, in the background.
    pub fn set_region_rules(&self, rules: Rules) {
        let set_rules = regional::lifecycle::set_rules(Arc::clone(&self.groups.setup), rules);
        self.tasks.lock().push(tokio::spawn(set_rules));
    }

    /// Waits until the applied state would survive a crash, even if the node then cannot reach a leader.
    pub async fn sync_log(&self) -> io::Result<()> {
        self.global.sync_log().await
    }

    /// Returns this node's id.
    pub fn id(&self) -> u64 {
        self.global.peers.local_id()
    }

    /// Returns the node id together with the cluster id.
    pub fn name(&self) -> NodeName {
        self.identity().name()
    }

    /// Returns this node's name, address, region and zone.
    pub const fn member(&self) -> &Member {
        &self.member
    }

    /// Locks and returns the identity stored in the data directory.
    pub fn identity(&self) -> parking_lot::MutexGuard<'_, NodeIdentity> {
        self.identity.lock()
    }

    /// Returns the cluster secret.
    pub const fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Returns the cluster's secret key for object IDs, masks and pseudonyms. No rotation changes it, because clients
    /// and stored records have the values that it has produced.
    pub fn object_key(&self) -> [u8; 32] {
        let secret = self.keyring.secret();
        self.replica().with_state(|state| crate::backup::object_key(state, self.keyring.cluster(), &secret))
    }

    /// Returns the key for stored prompts and responses that belongs to `version` of the cluster key, or `None` if this
    /// node does not have that version. Version 0 uses the object key.
    pub fn content_key(&self, version: u32) -> Option<[u8; 32]> {
        if version == 0 {
            return Some(self.object_key());
        }
        self.keyring.secret().key(version, self.keyring.cluster(), Purpose::Content)
    }

    /// Returns the connections to other nodes.
    pub const fn peers(&self) -> &Peers {
        &self.global.peers
    }

    /// Returns the Raft instance of the global group.
    pub const fn raft(&self) -> &Raft<Types, StateMachine> {
        &self.global.raft
    }

    /// Returns the handle for writes and linearizable reads through the leader.
    pub const fn forward(&self) -> &Forward {
        &self.global.forward
    }

    /// Returns this node's copy of the replicated state.
    pub const fn replica(&self) -> &Replica {
        &self.global.replica
    }

    /// Returns the publisher of state changes.
    pub const fn events(&self) -> &Events {
        &self.global.events
    }

    /// Returns the batcher, which serves wallets while this node is the leader.
    pub const fn batcher(&self) -> &Batcher {
        &self.global.batcher
    }

    /// Returns the handle for sending and serving queries between nodes.
    pub const fn peer_query(&self) -> &PeerQuery {
        &self.peer_query
    }

    /// Returns the guard against a cluster that was founded by accident.
    pub fn probation(&self) -> &Probation {
        &self.probation
    }

    /// Returns the gossip handle.
    pub const fn gossip(&self) -> &Arc<Gossip> {
        &self.gossip
    }

    /// Returns the Raft metrics of the global group.
    pub fn metrics(&self) -> Metrics {
        self.global.metrics()
    }

    /// Returns the fatal error that stopped a Raft group or a background task, if any. Only a restart clears it.
    pub fn failure(&self) -> Option<String> {
        self.global.failure().or_else(|| self.groups.failure()).or_else(critical::failure)
    }

    /// Whether a Raft group has stopped on this voter, and has no quorum without it.
    pub fn is_vote_missed(&self) -> bool {
        *self.global.is_vote_missed.borrow() || self.groups.is_vote_missed()
    }

    /// Returns why this node cannot take part in a quorum, if it cannot. Uses local information only.
    pub fn quorum_problem(&self) -> Option<String> {
        let (reachable, voters) = self.reachable_voters();
        if voters == 0 {
            // The first log entry names a voter.
            return Some(self.why_log_is_empty());
        }
        if 2 * reachable <= voters {
            return Some(format!("no majority: {reachable} of {voters} voters are reachable"));
        }
        // A node whose log has lost entries does not vote until it has them again.
        let missing = self.global.abstention.missing_entries(&self.global.raft)?;
        Some(format!(
            "the Raft log has lost its last {missing} entries; if no other node has them, see `tollgate node recover`"
        ))
    }

    /// Whether this node is known to have been removed for good.
    pub fn is_forgotten(&self) -> bool {
        self.claim.is_forgotten()
    }

    /// Returns the round-trip time to the farthest voter.
    pub fn round_trip(&self) -> Duration {
        self.global.peers.round_trips().farthest()
    }

    /// Returns the number of voters that answer pings or gossip, including this node, and the total number of voters.
    fn reachable_voters(&self) -> (usize, usize) {
        let members = Arc::clone(&self.global.raft.metrics().borrow_watched().membership_config);
        let voters: Vec<u64> = members.voter_ids().collect();
        let view = self.gossip.peers();
        let view = view.borrow();
        let pings = self.global.pings.links().reachability;
        let is_reachable =
            |voter: u64| voter == self.id() || pings.responds(voter) || view.contains_key(&voter);
        (voters.iter().filter(|voter| is_reachable(**voter)).count(), voters.len())
    }

    /// Whether this node is a voter in the global group or, according to the global state, in a regional group.
    pub fn is_voter(&self) -> bool {
        let in_group =
            |group: &Group| group.phase != Phase::Lost && group.voters.contains(&NodeId(self.id()));
        self.metrics().membership_config.voter_ids().any(|voter| voter == self.id())
            || self.replica().with_state(|state| state.quota().groups().values().any(in_group))
    }

    /// Whether this node is the global leader.
    pub fn is_leader(&self) -> bool {
        self.global.is_leader()
    }

    /// Returns the current term if this node is the global leader.
    pub fn leader_term(&self) -> Option<u64> {
        self.global.raft.as_leader().ok().map(|leader| leader.term())
    }

    /// Shuts down gracefully. First transfers leadership if another voter is available.
    pub async fn stop(&self) {
        self.gossip.announce_serving_state(ServingState::Draining);
        self.groups.hand_over().await;
        self.transfer_leadership().await;
        let tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.iter().for_each(JoinHandle::abort);
        for task in tasks {
            let _aborted = task.await;
        }
        self.groups.stop().await;
        self.global.stop().await;
        let server = self.server.lock().take();
        if let Some(server) = server {
            server.stop().await;
        }
    }

    /// If this node is the leader, transfers leadership to the voter that is best suited.
    pub async fn transfer_leadership(&self) {
        self.global.transfer_leadership().await;
    }
}
