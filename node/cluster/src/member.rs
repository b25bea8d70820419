//! This node's membership in the cluster: health checks, leaving and shutdown. Cluster tasks have their own runtime, so
//! that client requests do not delay consensus.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::disk_probe::DiskProbe;
use crate::formats;
use crate::gossip::view::ServingState;
use crate::identity::directory::REMOVED_MARKER;
use crate::run::{Node, Reference, Wallets};
use crate::state::nodes::NodeRemoval;
use crate::state::presence::PresenceChange;
use crate::state::{Applied, Proposal};
use crate::transport::{CallError, Refusal};
use crate::wallet::clock;

/// The cluster node, its wallet and the runtime that runs them.
pub struct Member {
    /// The running node.
    pub node: Node,
    /// The node's leases, which admit requests.
    pub wallet: Arc<Wallets>,
    runtime: Runtime,
    data: PathBuf,
    disk: DiskProbe,
    /// Set when the node is asked to leave the cluster permanently.
    leave_requested: watch::Sender<bool>,
    /// Set if the node leaves because of `--leave-on-stop`, and not because an operator asked it to.
    leaves_on_stop: AtomicBool,
    /// Set if the data directory has the only copy of some log files, because no other node has taken them over.
    has_last_logs: AtomicBool,
}

/// The node cannot leave, because the cluster would have no voter.
#[derive(Debug, thiserror::Error)]
#[error("this node is the only voter: add a node without --learner before it leaves")]
pub struct OnlyVoter;

impl AsRef<Node> for Member {
    fn as_ref(&self) -> &Node {
        &self.node
    }
}

impl Member {
    /// Wraps a started node. `runtime` runs its tasks, and `data` is its data directory.
    pub fn new(node: Node, wallet: Arc<Wallets>, runtime: Runtime, data: PathBuf) -> Self {
        Self {
            node,
            wallet,
            runtime,
            disk: DiskProbe::new(data.clone()),
            data,
            leave_requested: watch::Sender::new(false),
            leaves_on_stop: AtomicBool::new(false),
            has_last_logs: AtomicBool::new(false),
        }
    }

    /// The runtime for cluster tasks.
    pub fn runtime(&self) -> &Handle {
        self.runtime.handle()
    }

    /// The number of live nodes known through gossip, including this one.
    pub fn node_count(&self) -> u64 {
        let others = self.node.gossip().peers().borrow().keys().filter(|id| **id != self.node.id()).count();
        others as u64 + 1
    }

    /// The failure that prevents this node from admitting requests, if any.
    pub fn failure(&self) -> Option<String> {
        let failure = self.wallet.failure().or_else(|| self.node.failure());
        failure.or_else(|| self.node.claim.lost()).or_else(|| self.node.probation().reason())
    }

    /// Returns a message if this node's replica has stopped applying entries that other nodes have applied. Its
    /// configuration may then be out of date.
    pub fn stuck_replica(&self) -> Option<String> {
        self.node.stuck_replica(if self.wallet.is_regional() {
            Reference::Region
        } else {
            Reference::Cluster
        })
    }

    /// The reason why this node cannot reach consensus with the others, if any.
    pub fn partition_reason(&self) -> Option<String> {
        self.partition_reason_before(Duration::ZERO)
    }

    /// Like `partition_reason`, but subtracts `elapsed` from the time for which the leader has been silent. A request
    /// passes the time that it has waited, to learn whether the leader was already unreachable when it arrived.
    pub fn partition_reason_before(&self, elapsed: Duration) -> Option<String> {
        // Voters that respond need not have a leader that this node can call, so also check the leader's responses.
        self.node.quorum_problem().or_else(|| self.silent_leader_reason(elapsed))
    }

    /// Returns a message if the wallet has waited too long for the leader, not counting the last `elapsed`.
    fn silent_leader_reason(&self, elapsed: Duration) -> Option<String> {
        let silence = self.wallet.leader_silence().saturating_sub(elapsed);
        // Allow for distance and for slow disks: several round trips to the farthest voter, or the time that the
        // wallet's recent exchanges with the leader took, whichever is longer.
        let latency = (LEADER_TIMEOUT_ROUND_TRIPS * self.node.round_trip()).max(self.wallet.latency());
        if silence <= LEADER_TIMEOUT + latency {
            return None;
        }

        // If this node's own journal flush accounts for most of the wait, the disk is the cause.
        let flush = self.wallet.current().flushing_for();
        if flush > silence / 2 {
            Some(format!("the disk is too slow: a flush has taken {} s", flush.as_secs()))
        } else {
            Some(format!("the leader has not responded for {} s", silence.as_secs()))
        }
    }

    /// Whether this node may give clients the gateway's own IDs for objects that a provider stores. All nodes must be
    /// able to read those IDs, which they are from the cluster's data format 5.
    pub fn issues_object_ids(&self) -> bool {
        self.has_format(formats::OBJECT_IDS)
    }

    /// Whether the cluster's data format is `format` or a newer one.
    pub fn has_format(&self, format: u32) -> bool {
        self.node
            .replica()
            .with_state(|state| state.cluster().is_some_and(|cluster| cluster.format >= format))
    }

    /// Asks the node to stop and leave the cluster permanently. Fails if it is the only voter, and no other node can
    /// take its vote.
    pub fn request_leave(&self) -> Result<(), OnlyVoter> {
        let metrics = self.node.metrics();
        let voters: Vec<u64> = metrics.membership_config.membership().voter_ids().collect();
        if voters == [self.node.id()] && self.node.possible_voters(None).is_empty() {
            return Err(OnlyVoter);
        }
        self.leave_requested.send_replace(true); // A node that is still starting reads this later.
        Ok(())
    }

    /// Like `request_leave`, but the node stays a member without a vote if it keeps logs that no other node has.
    pub fn request_leave_on_stop(&self) -> Result<(), OnlyVoter> {
        self.leaves_on_stop.store(true, Ordering::Relaxed);
        self.request_leave()
    }

    /// Records that no other node has taken this node's logs.
    pub fn keep_last_logs(&self) {
        self.has_last_logs.store(true, Ordering::Relaxed);
    }

    /// Waits until the node is asked to leave.
    pub async fn wait_for_leave(&self) {
        let mut leaves = self.leave_requested.subscribe();
        let _never_closed = leaves.wait_for(|leaves| *leaves).await;
    }

    /// Returns a failure that only a restart can repair. Returns `None` while the disk is full, because a restart would
    /// fail and the node is more useful running.
    pub fn restart_reason(&self) -> Option<String> {
        let failure = self.node.failure()?;
        self.disk.has_room().then_some(failure)
    }

    /// Waits until `restart_reason` returns a failure.
    pub async fn wait_for_restart(&self) -> String {
        // Each check comes after a pause, so that a node that fails at startup does not restart in a tight loop.
        loop {
            sleep(FAILURE_POLL_INTERVAL).await;
            if self.node.failure().is_some() {
                break;
            }
        }
        loop {
            if let Some(failure) = self.restart_reason() {
                sleep(self.restart_delay()).await;
                return failure;
            }
            sleep(RESTART_POLL_INTERVAL).await;
        }
    }

    /// Makes voters restart one after another when their disks get room at the same time. A starting node asks the
    /// voters for their clocks and answers nobody meanwhile, so voters that start together wait for a timeout.
    fn restart_delay(&self) -> Duration {
        let members = self.node.metrics().membership_config;
        let rank = members.voter_ids().position(|voter| voter == self.node.id()).unwrap_or(0);
        RESTART_SPACING * u32::try_from(rank).unwrap_or(0)
    }

    /// Waits until this node has failed and the other voters have no quorum. They then depend on its restart.
    pub async fn wait_until_vote_is_missed(&self) {
        while !self.node.is_vote_missed() {
            sleep(RESTART_POLL_INTERVAL).await;
        }
    }

    /// Waits until another process has started with a copy of this node's data directory. This process must then stop.
    /// Returns the message for the operator.
    pub async fn wait_for_duplicate(&self) -> String {
        self.node.claim.wait_until_lost().await
    }

    /// Whether the node has been asked to leave the cluster permanently.
    pub fn is_leaving(&self) -> bool {
        *self.leave_requested.borrow()
    }

    /// Announces through gossip that this node accepts no more requests.
    pub fn announce_draining(&self) {
        let state = if self.is_leaving() { ServingState::Leaving } else { ServingState::Draining };
        self.node.gossip().announce_serving_state(state);
    }

    /// Reports outstanding usage, transfers leadership and stops the node. Other references to this `Member` remain
    /// valid, but their cluster calls are no longer served.
    pub fn stop(&self, timeout: Duration) {
        self.runtime.block_on(async {
            if self.node.claim.lost().is_some() {
                // Another process now runs as this node, and the cluster would attribute any report to that process.
                self.wallet.abandon().await;
            } else if self.node.failure().is_some() {
                self.wallet.abandon().await; // A failed node reports its usage at the next start.
                // A failed node leaves only at an operator's request. `--leave-on-stop` is not enough, because the
                // autoscaler that stops the node does not know that it has failed.
                let is_requested = self.is_leaving() && !self.leaves_on_stop.load(Ordering::Relaxed);
                if is_requested && self.give_up_votes().await {
                    self.remove_from_cluster().await;
                }
            } else {
                self.stop_cleanly(timeout).await;
            }
            self.node.stop().await;
        });
    }

    /// Reports the remaining usage, and then leaves the cluster or gives up this node's votes.
    async fn stop_cleanly(&self, timeout: Duration) {
        // A node that leaves is not expected to start again, so it waits longer, for example for a new leader.
        let timeout = if self.is_leaving() { timeout.max(LEAVE_TIMEOUT) } else { timeout };
        let is_reported = self.wallet.drain(timeout).await;
        if !is_reported {
            tracing::warn!(
                "some usage was not reported to the cluster; it will be reported when this node restarts"
            );
        }
        if self.is_leaving() {
            return self.leave(is_reported).await;
        }
        if is_reported {
            self.record_stop().await;
        }
        self.node.hand_over_votes().await;
    }

    /// Tells the cluster that this node stops with nothing left to report, so that its absence raises no alert.
    async fn record_stop(&self) {
        let Some(run) = self.node.claim.run() else { return };
        let has_format = self.node.replica().with_state(|state| state.has_format(formats::NODE_EXPIRY));
        if !has_format || !self.node.has_presumed_quorum() {
            return;
        }
        let proposal = Proposal::Presence(PresenceChange::Stopped(run));
        if let Err(error) = self.node.forward().write_idempotent(proposal, RECORD_STOP_TIMEOUT).await {
            tracing::info!("cannot tell the cluster that this node stops: {error}");
        }
    }

    /// Whether the cluster can still take this node's vote away. That needs a quorum, and another node to vote.
    fn can_lose_vote(&self) -> bool {
        let is_only_voter = self.node.metrics().membership_config.voter_ids().eq([self.node.id()]);
        let has_other_voter = || !is_only_voter || !self.node.possible_voters(None).is_empty();
        self.node.has_presumed_quorum() && has_other_voter()
    }

    /// Gives up this node's votes, and removes it from the cluster. It stays a member if its data directory has usage
    /// or logs that only a restart can deliver.
    async fn leave(&self, is_usage_reported: bool) {
        if !self.give_up_votes().await {
            return;
        }
        if !is_usage_reported {
            tracing::error!(
                "stopping without leaving the cluster, so that a restart can report the usage in the data folder"
            );
            return;
        }
        if self.has_last_logs.load(Ordering::Relaxed) && self.leaves_on_stop.load(Ordering::Relaxed) {
            tracing::warn!(
                "stopping without leaving the cluster, so that the logs in the data folder can be read after a restart"
            );
            return self.record_stop().await;
        }
        self.remove_from_cluster().await;
    }

    /// Announces through gossip that this node is leaving, which makes the leader take it out of the voters. Waits for
    /// that, and returns whether it has happened.
    async fn give_up_votes(&self) -> bool {
        self.node.gossip().announce_serving_state(ServingState::Leaving);
        self.node.transfer_leadership().await;
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        while self.node.is_voter() && self.can_lose_vote() && Instant::now() < deadline {
            sleep(VOTER_POLL_INTERVAL).await;
        }
        if self.node.is_voter() {
            tracing::error!(
                "this node is still a voter, so it has not left the cluster. Keep the data folder, or run `tollgate node remove` when another node can replace it"
            );
            return false;
        }
        true
    }

    /// Removes this node from the cluster for good, and then erases its keys.
    async fn remove_from_cluster(&self) {
        let removal = NodeRemoval { node: self.node.id(), at: clock::stamp() };
        let written = self.node.forward().write_idempotent(Proposal::Forget(removal), LEAVE_TIMEOUT).await;
        match written.map(|written| written.applied) {
            // `Refusal::Forgotten` means that this was a retry, and that the first attempt has removed the node.
            Ok(Applied::Forgotten) | Err(CallError::Refused(Refusal::Forgotten { .. })) => {}
            Ok(other) => return tracing::error!("cannot remove this node from the cluster: {other:?}"),
            Err(error) => return tracing::error!("cannot remove this node from the cluster: {error}"),
        }

        let _also_detected_at_start = std::fs::write(self.data.join(REMOVED_MARKER), "");
        if let Err(error) = self.node.identity().erase() {
            tracing::error!("cannot erase this node's keys, so delete its data folder: {error}");
        }
        let has_last_logs = self.has_last_logs.load(Ordering::Relaxed);
        let data = if has_last_logs { "has the only copy of some logs" } else { "is no longer needed" };
        tracing::info!("left the cluster permanently; the data folder {data}");
    }
}

/// How long the leader may be silent before this node reports a partition: a fixed time plus a number of round trips.
/// The sum is longer than most leader elections.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const LEADER_TIMEOUT_ROUND_TRIPS: u32 = 5;
const FAILURE_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often a failed node checks whether it can restart, and whether it must do so at once.
const RESTART_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time between the restarts of two voters. A node normally needs less to reach its clock check.
const RESTART_SPACING: Duration = Duration::from_millis(500);

/// Covers a leader election, but does not hold up the stop of a whole cluster for long.
const RECORD_STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for each step of leaving: reporting usage, losing the vote, and being removed.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a leaving node checks whether it is still a voter.
const VOTER_POLL_INTERVAL: Duration = Duration::from_millis(100);
