//! Runs regional groups on a node. A regional group is a second Raft group of two or three nodes, which leases quota
//! from the global quota state and grants leases within its region. Its quota logic is in
//! [`tollgate_ratelimit::quota_state::regions`]. This module provides the Raft log, the voters and the link to the
//! global quota state.
//!
//! ```text
//!  global leader   lifecycle: decides which regions have a group
//!  every node      a LocalGroup in <data>/groups/<number>: a wallet, and a log that is empty on non-members
//!                  recovery: submits the rows that an ended group never reported
//!  pair member     seal: finishes the group alone if the other member is lost
//!  group leader    voters: selects up to three nodes of the region · relay: forwards notices and reports
//! ```
//!
//! A group goes through the phases `Forming`, `Open` and `Closing`, or is `Lost` if the global leader abandons it.
//! *Notices* tell the group about changes in the global quota state, such as new budgets. *Reports* go the other way,
//! and carry the group's usage as ledger rows.
//!
//! The global quota state treats a group like a node session, so a group's ID is a `SessionId`.

pub(crate) mod lifecycle;
mod recovery;
mod relay;
mod seal;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::quota_state::VALIDITY_MS;
use tollgate_ratelimit::quota_state::command::{NodeId, SessionId};
use tollgate_ratelimit::quota_state::regions::{Borrower, Group, PAIR_VOTERS, Phase, RegionCommand, VOTERS};
use tollgate_runtime::ticks::next_tick;

use crate::claim::Claim;
use crate::clock::{self, stamp};
use crate::consensus::{Consensus, ConsensusError, contacts};
use crate::critical::watched;
use crate::formats;
use crate::gossip::Gossip;
use crate::gossip::view::{Peer, View};
use crate::identity::node_identity::NodeIdentity;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::raft::types::Member;
use crate::state::Proposal;
use crate::transport::handlers::GroupHandlers;
use crate::transport::refusal::Leader;
use crate::transport::{Handlers, Peers};
use crate::wallet::{NodeWallet, Renewal, ServedRevision, pending_session, salvage};

const DIRECTORY: &str = "groups";
/// Time between two checks of the group's state.
/// Larger: a node joins and leaves it later. Smaller: idle nodes wake more often.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay before retrying a failed start.
/// Larger: the group lacks this node longer. Smaller: a broken disk floods the log.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// How long a stopping leader waits for the global quota state to confirm its usage rows.
/// Larger: a partitioned node stops slowly. Smaller: the rows reach the ledger only with the next leader.
const ROWS_CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for each call with which a stopping voter closes its group.
/// Larger: a partitioned node stops slowly. Smaller: a distant region stays open, and strands its quota.
const CLOSE_CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stopping voter waits for its group to end after closing it.
/// Larger: a partitioned node stops slowly. Smaller: the group loses its quorum before it has returned its quota.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(8);

/// The parts of the node that regional groups use.
pub(crate) struct Setup {
    /// The node's data directory.
    pub(crate) data: PathBuf,
    pub(crate) identity: Arc<Mutex<NodeIdentity>>,
    pub(crate) claim: Claim,
    pub(crate) served: ServedRevision,
    pub(crate) member: Member,
    /// Whether this node runs with `--no-region-quota`.
    pub(crate) wants_no_group: bool,
    pub(crate) peers: Peers,
    /// The RPC handlers of the running groups, by group number.
    pub(crate) handlers: GroupHandlers,
    pub(crate) gossip: Arc<Gossip>,
    /// This node's replica of the global state.
    pub(crate) global: Replica,
    /// Sends writes to the global leader.
    pub(crate) global_forward: Forward,
}

/// The groups that this node takes part in: that of its region, and that of a previous region if the node has moved.
pub(crate) struct Groups {
    pub(crate) setup: Arc<Setup>,
    running: Mutex<BTreeMap<SessionId, Running>>,
}

struct Running {
    group: Arc<LocalGroup>,
    tasks: JoinSet<()>,
}

/// This node's instance of one regional group.
pub(crate) struct LocalGroup {
    id: SessionId,
    setup: Arc<Setup>,
    consensus: Consensus,
    /// Set once the group has opened a session for this node.
    pub(crate) wallet: OnceLock<NodeWallet>,
}

impl Groups {
    pub(crate) fn new(setup: Setup) -> Arc<Self> {
        Arc::new(Self { setup: Arc::new(setup), running: Mutex::default() })
    }

    /// Starts and removes local groups according to the global state, for as long as the node runs.
    pub(crate) async fn run(this: Weak<Self>) {
        // The groups to run, including forming and closing ones. Groups from an earlier run of this node are included,
        // so that their usage is recovered if they have ended since.
        let mut to_run = this.upgrade().map_or_default(|this| stored_groups(&this.setup.data));
        // When each group's start was last attempted.
        let mut tried_at: BTreeMap<SessionId, Instant> = BTreeMap::new();
        let mut recoveries = JoinSet::new();
        while let Some(this) = this.upgrade() {
            // Drop the results of finished recoveries.
            while recoveries.try_join_next().is_some() {}

            let Setup { global, member, .. } = &*this.setup;
            let is_ours = |group: &Group| group.region == member.region && group.phase != Phase::Lost;
            global.with_state(|state| {
                let ours = state.quota().groups().iter().filter(|(_, record)| is_ours(record));
                to_run.extend(ours.map(|(id, _)| *id));
            });

            for id in to_run.clone() {
                if global.with_state(|state| state.quota().is_group_ended(id)) {
                    let stopped = this.stop_group(id).await;
                    recoveries.spawn(recovery::run(Arc::clone(&this.setup), id, stopped));
                    to_run.remove(&id);
                    tried_at.remove(&id);
                    continue;
                }

                let is_running = this.running.lock().contains_key(&id);
                let may_retry = tried_at.get(&id).is_none_or(|at| at.elapsed() >= RETRY_DELAY);
                if !is_running && may_retry {
                    tried_at.insert(id, Instant::now());
                    if let Err(error) = Box::pin(this.start(id)).await {
                        this.setup.report_failed_start(id, error).await;
                    }
                }
            }
            this.sync_gossip();
            for local_group in this.local_groups() {
                if let Some(wallet) = local_group.wallet.get() {
                    local_group.renew(wallet);
                }
            }
            // Do not keep the groups alive during the sleep.
            drop(this);
            next_tick(POLL_INTERVAL).await;
        }
    }

    pub(crate) fn local_groups(&self) -> Vec<Arc<LocalGroup>> {
        self.running.lock().values().map(|running| Arc::clone(&running.group)).collect()
    }

    pub(crate) fn failure(&self) -> Option<String> {
        let error = self.local_groups().iter().find_map(|local_group| local_group.consensus.failure())?;
        Some(format!("regional group: {error}"))
    }

    /// Whether one of the groups has stopped on this voter, and has no quorum without it.
    pub(crate) fn is_vote_missed(&self) -> bool {
        self.local_groups().iter().any(|local_group| *local_group.consensus.is_vote_missed.borrow())
    }

    /// Before a graceful shutdown, closes each group that would lose its quorum. For the others, waits for usage rows
    /// to be confirmed and transfers leadership.
    pub(crate) async fn hand_over(&self) {
        for local_group in self.local_groups() {
            local_group.close_if_needed().await;
        }
        let deadline = Instant::now() + ROWS_CONFIRM_TIMEOUT;
        for local_group in self.local_groups() {
            while local_group.consensus.is_leader()
                && local_group.with_borrower(Borrower::unconfirmed_rows).is_some_and(|rows| rows > 0)
                && Instant::now() < deadline
            {
                sleep(POLL_INTERVAL).await;
            }
            local_group.consensus.transfer_leadership().await;
        }
    }

    pub(crate) async fn stop(&self) {
        for local_group in self.local_groups() {
            self.stop_group(local_group.id).await;
        }
    }

    async fn start(&self, id: SessionId) -> Result<(), ConsensusError> {
        let setup = Arc::clone(&self.setup);
        let directory = self.setup.directory(id);
        create_group_directory(&directory)
            .map_err(|error| ConsensusError::Disk("the group's folder", error))?;

        let name = setup.identity.lock().name();
        let mut handlers = Handlers::default();
        let peers = setup.peers.for_group(id.0);
        let consensus = Consensus::open(&directory, (name, &setup.member), peers, &mut handlers).await?;
        setup.handlers.lock().insert(id.0, handlers);

        let local_group = Arc::new(LocalGroup { id, setup, consensus, wallet: OnceLock::new() });
        let mut tasks = JoinSet::new();
        tasks.spawn(watched("regional membership", voters::run(Arc::clone(&local_group))));
        tasks.spawn(watched("regional relay", relay::run(Arc::clone(&local_group))));
        tasks.spawn(watched("regional seal", seal::run(Arc::clone(&local_group))));
        tasks.spawn(Arc::clone(&local_group).open_wallet());
        self.running.lock().insert(id, Running { group: local_group, tasks });
        Ok(())
    }

    /// Stops a group and returns it, or `None` if it was not running.
    async fn stop_group(&self, id: SessionId) -> Option<Arc<LocalGroup>> {
        self.setup.handlers.lock().remove(&id.0);
        let Running { group: local_group, mut tasks } = self.running.lock().remove(&id)?;
        tasks.shutdown().await;
        if let Some(wallet) = local_group.wallet.get() {
            // Refuse the waiting requests, then stop without reporting. Unreported usage stays in the journal.
            wallet.start_drain();
            wallet.abandon().await;
        }
        local_group.consensus.stop().await;
        Some(local_group)
    }

    /// Publishes this node's leader term in each group (0 if it is not the leader), and learns each group's leader from
    /// gossip.
    fn sync_gossip(&self) {
        let view = self.setup.gossip.peers();
        let mut terms = BTreeMap::new();
        for local_group in self.local_groups() {
            let LocalGroup { id, consensus, .. } = &*local_group;
            terms.insert(id.0, consensus.raft.as_leader().map_or(0, |leader| leader.term()));
            consensus.forward.set_gossiped_leader(group_leader(&view.borrow(), *id));
        }
        self.setup.gossip.announce_groups(&terms);
    }
}

/// Creates `<data>/groups/<number>`, and flushes all three directories so that it survives a power loss.
fn create_group_directory(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    for path in directory.ancestors().take(3) {
        File::open(path)?.sync_all()?;
    }
    Ok(())
}

/// The newest term in which a node claims to lead a group, and that node.
pub fn group_leader(view: &View, group: SessionId) -> Option<(u64, Leader)> {
    // Each node of the group gossips the term in which it leads, or 0 if it is not the leader.
    let claims = view.iter().filter_map(|(node, peer)| Some((*peer.status.groups.get(&group.0)?, *node)));
    let (term, node) = claims.max()?;
    if term == 0 {
        return None;
    }
    Some((term, Leader { node, member: view[&node].info.member.clone() }))
}

impl Setup {
    fn directory(&self, id: SessionId) -> PathBuf {
        directory(&self.data, id)
    }

    /// Logs why a group did not start. If its log is lost, first reports its journal, because the message asks the
    /// operator to remove the data directory.
    async fn report_failed_start(&self, id: SessionId, error: ConsensusError) {
        if error.is_data_loss() {
            let directory = self.directory(id);
            let known = contacts::load(&directory).into_iter().collect();
            let next = pending_session(&self.identity.lock());
            if let Err(cause) = salvage(&directory, &self.peers.for_group(id.0), known, next).await {
                return tracing::error!(
                    group = id.0,
                    "the regional group's log is unusable on this node, and its journal is not reported yet ({cause}): keep the data folder"
                );
            }
        }
        tracing::error!(group = id.0, "cannot start the regional group on this node: {error}");
    }
}

/// The directory of a group, within the node's data directory.
pub(crate) fn directory(data: &Path, id: SessionId) -> PathBuf {
    data.join(DIRECTORY).join(id.0.to_string())
}

/// Returns the groups that have a directory from an earlier run.
pub(crate) fn stored_groups(data: &Path) -> BTreeSet<SessionId> {
    let Ok(entries) = fs::read_dir(data.join(DIRECTORY)) else { return BTreeSet::new() };
    let names = entries.filter_map(Result::ok).map(|entry| entry.file_name());
    names.filter_map(|name| name.to_str()?.parse().ok()).map(SessionId).collect()
}

impl LocalGroup {
    /// Whether this group should pay for this node's requests: it is open, and belongs to this node's region. Once the
    /// group has formed and its wallet exists, this can change only from `true` to `false`.
    pub(crate) fn is_wanted(&self) -> bool {
        let region = &self.setup.member.region;
        self.with_global_record(|group| group.phase == Phase::Open && group.region == *region) == Some(true)
    }

    /// See [`Group::is_pair`].
    pub(crate) fn is_pair(&self) -> bool {
        self.with_global_record(Group::is_pair) == Some(true)
    }

    /// Whether the group may have only two voters, because its region has no third node that could be one.
    fn may_be_pair(&self) -> bool {
        let view = self.setup.gossip.peers().borrow().clone();
        let region = &self.setup.member.region;
        let serves_here = |peer: &&Peer| peer.info.member.region == *region && voters::may_vote(peer);
        self.setup.global.with_state(|state| state.has_format(formats::REGIONAL_STOCK))
            && view.values().filter(serves_here).count() == PAIR_VOTERS
    }

    /// Waits until the group has formed, and then opens this node's wallet for it. It does so even if the group is
    /// closing, because an earlier run may have left unreported usage.
    async fn open_wallet(self: Arc<Self>) {
        while self.with_global_record(|group| group.phase).is_none_or(|phase| phase == Phase::Forming) {
            sleep(POLL_INTERVAL).await;
        }
        let directory = self.setup.directory(self.id);
        loop {
            let Setup { identity, claim, served, .. } = &*self.setup;
            let handles = self.consensus.wallet_handles(Arc::clone(identity), claim.clone(), served.clone());
            match NodeWallet::open(handles, &directory).await {
                Ok(wallet) => {
                    self.renew(&wallet);
                    let _set_only_here = self.wallet.set(wallet);
                    return;
                }
                Err(error) => tracing::warn!(group = self.id.0, "cannot open a regional session: {error}"),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Lets `wallet` pay under strict budgets until the last leases of the group's grant permit run out. The permit and
    /// the revision come from this node's own replica, so a node that receives no log entries gets no later permit.
    fn renew(&self, wallet: &NodeWallet) {
        let permit = self.setup.global.with_state(|state| {
            // The wallet of a pair is renewed like the global one.
            let expires_at =
                state.quota().groups().get(&self.id).filter(|group| !group.is_pair())?.expires_at();
            Some(Renewal {
                revision: state.resources().revision(),
                until: clock::now().plus(expires_at.plus(VALIDITY_MS).since(stamp())),
                permit_ms: expires_at.since(state.quota().now()),
            })
        });
        if let Some(permit) = permit {
            wallet.renew(permit);
        }
    }

    /// Whether the group's grant permit, its time-limited right to grant leases, is still valid according to this
    /// node's replica of the global state.
    pub(crate) fn has_grant_permit(&self) -> bool {
        self.with_global_record(|group| stamp() < group.expires_at()) == Some(true)
    }

    /// Closes the group if it would lose its quorum when this node stops, so that a stopped region holds no quota.
    async fn close_if_needed(&self) {
        let Self { id, setup, consensus, .. } = self;
        let voters = self.voters();
        let own = NodeId(setup.peers.local_id());
        // Only a voter affects the quorum. It needs an up-to-date replica to see which other voters are stopping.
        if !voters.contains(&own) || consensus.forward.catch_up(CLOSE_CALL_TIMEOUT).await.is_err() {
            return;
        }

        let view = setup.gossip.peers().borrow().clone();
        let is_reachable = |voter: NodeId| voter != own && view.contains_key(&voter.0);
        if consensus.replica.with_state(|state| state.quota().keeps_quorum(&voters, is_reachable)) {
            return;
        }

        let close =
            Proposal::Quota { at: stamp(), commands: vec![RegionCommand::Close { group: *id }.into()] };
        if let Err(error) = setup.global_forward.write_idempotent(close, CLOSE_CALL_TIMEOUT).await {
            return tracing::warn!(
                group = id.0,
                "the regional group keeps its quota, because it cannot close: {error}"
            );
        }
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        while !setup.global.with_state(|state| state.quota().is_group_ended(*id)) && Instant::now() < deadline
        {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The group's voters, according to this node's replica.
    fn voters(&self) -> Vec<NodeId> {
        let (_applied, members) = self.consensus.replica.position();
        members.voter_ids().map(NodeId).collect()
    }

    /// Whether the global leader chose this node to start the group, and the group has not reported yet. `voters::run`
    /// initializes the group's Raft on that node.
    fn is_bootstrap_node(&self) -> bool {
        let local_id = NodeId(self.setup.peers.local_id());
        self.with_global_record(|group| group.reports == 0 && group.voters == [local_id]) == Some(true)
    }

    /// Reads the global quota state's record of this group, if it has one.
    fn with_global_record<T>(&self, read: impl FnOnce(&Group) -> T) -> Option<T> {
        self.setup.global.with_state(|state| state.quota().groups().get(&self.id).map(read))
    }

    /// Reads the group's own state, once its log has any.
    fn with_borrower<T>(&self, read: impl FnOnce(&Borrower) -> T) -> Option<T> {
        self.consensus.replica.with_state(|state| state.quota().borrower().map(read))
    }
}
