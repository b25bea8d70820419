//! A quota state on a simplified model of Raft. The model has only what the quota state can observe: a log that all
//! replicas apply in the same order, and at most one leader. When a leader is replaced, a prefix of its pending
//! proposals commits and the rest is lost.

use std::collections::{BTreeMap, VecDeque};

use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::quota_state::Behavior;
use tollgate_ratelimit::quota_state::command::{Batch, Command, NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::Applied;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::wire::snapshot::Reader;

use super::account::AccountRun;
use super::config::{Config, Detail};
use super::groups::RelayProgress;
use super::pairs::PairState;
use super::rng::Rng;
use crate::fixtures::snapshot;
use crate::properties::Violation;

/// Identifies a log. A regional group's log has the id of the group's session with the global quota state.
pub type LogId = SessionId;

/// The id of the global log. No session has it.
pub const GLOBAL: LogId = SessionId(0);

/// The global log or a regional group's, with its replicas.
pub struct Log {
    /// The replica that produces responses.
    pub quota_state: QuotaState,
    /// The leader's region.
    pub region: usize,
    /// The nodes that vote in a regional group. The voters of the global log are not simulated.
    pub voters: Vec<usize>,
    /// The number of commands applied.
    pub applied: u64,

    follower: Option<Follower>,
    /// Each node's region. Snapshots do not store this, so a restored replica has to be told again.
    node_regions: BTreeMap<NodeId, String>,
    /// Snapshots do not store this setting either.
    behavior: Behavior,
    /// Whether the last leader has failed and the next one is not elected yet.
    pub(super) is_electing: bool,
    /// The offset of the leader's clock.
    pub(super) skew_ms: i64,
    /// The batches for the next proposal, each with its sender.
    pub(super) inbox: Vec<(AccountRun, Batch)>,
    /// Uncommitted proposals, in order.
    pending: VecDeque<Proposal>,
    last_proposal: u64,
    /// The index of the account that holds each session.
    pub(super) holders: BTreeMap<SessionId, usize>,
    /// What a regional group's leader has forwarded.
    pub(super) relay: RelayProgress,
    /// The state of a group with two voters.
    pub(super) pair: PairState,
}

/// A second replica, which lags behind.
struct Follower {
    quota_state: QuotaState,
    /// The commands that it has not applied yet.
    backlog: VecDeque<(Command, Timestamp)>,
}

/// The commands of one log entry. They are committed together, or not at all.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// A command that is applied first, and gets no response.
    pub(super) preceding: Option<Command>,
    pub(super) command: Command,
}

/// An entry that is proposed but not committed yet.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) number: u64,
    pub(super) entry: Entry,
    /// The leader's clock when it was proposed.
    pub(super) timestamp: Timestamp,
    /// The accounts that await a response, one per batch.
    pub(super) senders: Vec<AccountRun>,
    /// The simulated time at which it commits.
    pub(super) commits_at_ms: u64,
}

impl Log {
    /// An empty log that has a leader.
    pub(super) fn new(region: usize, voters: Vec<usize>, config: &Config) -> Self {
        // The argument of `QuotaState::new` only seeds a hash index. The replicas must agree although it differs.
        let replica = |seed| {
            let mut quota_state = QuotaState::new(seed);
            quota_state.set_behavior(config.old_rules());
            quota_state
        };
        let follower = match config.detail {
            Detail::Full => Some(Follower { quota_state: replica(2), backlog: VecDeque::new() }),
            Detail::Light => None,
        };
        Self {
            quota_state: replica(1),
            region,
            voters,
            applied: 0,
            follower,
            node_regions: BTreeMap::new(),
            behavior: config.old_rules(),
            is_electing: false,
            skew_ms: 0,
            inbox: Vec::new(),
            pending: VecDeque::new(),
            last_proposal: 0,
            holders: BTreeMap::new(),
            relay: RelayProgress::default(),
            pair: PairState::default(),
        }
    }

    /// The ids of a regional group's voters.
    pub(super) fn voter_ids(&self) -> Vec<NodeId> {
        self.voters.iter().map(|voter| NodeId(*voter as u64)).collect()
    }

    /// Appends a proposal. It commits at `earliest_ms`, but never before an earlier proposal.
    pub(super) fn propose(
        &mut self,
        entry: Entry,
        senders: Vec<AccountRun>,
        timestamp: Timestamp,
        earliest_ms: u64,
    ) -> &Proposal {
        self.last_proposal += 1;
        let previous_ms = self.pending.back().map_or(0, |previous| previous.commits_at_ms);
        let commits_at_ms = earliest_ms.max(previous_ms);
        self.pending.push_back(Proposal {
            number: self.last_proposal,
            entry,
            timestamp,
            senders,
            commits_at_ms,
        });
        &self.pending[self.pending.len() - 1]
    }

    /// Takes the proposal with this number, unless its leader has been replaced.
    pub(super) fn take_committed(&mut self, number: u64) -> Option<Proposal> {
        if self.pending.front()?.number == number { self.pending.pop_front() } else { None }
    }

    /// Removes the leader. Returns the pending proposals that survive in the next leader's log.
    pub(super) fn depose(&mut self, rng: &mut Rng) -> Vec<Proposal> {
        self.is_electing = true;
        self.inbox.clear();
        let kept = rng.index(self.pending.len() + 1);
        self.pending.drain(..).take(kept).collect()
    }

    /// Applies a command to the leader's replica, and queues it for the follower.
    pub(super) fn apply(&mut self, command: &Command, timestamp: Timestamp) -> Applied {
        self.applied += 1;
        if let Some(follower) = &mut self.follower {
            follower.backlog.push_back((command.clone(), timestamp));
        }
        self.quota_state.apply(command, timestamp)
    }

    /// Tells both replicas each node's region, at the same position in the log.
    pub(super) fn set_node_regions(&mut self, node_regions: BTreeMap<NodeId, String>) {
        if node_regions == self.node_regions {
            return;
        }
        self.catch_up(usize::MAX);
        if let Some(follower) = &mut self.follower {
            follower.quota_state.set_node_regions(node_regions.clone());
        }
        self.quota_state.set_node_regions(node_regions.clone());
        self.node_regions = node_regions;
    }

    /// Applies up to `max` queued commands to the follower.
    pub(super) fn catch_up(&mut self, max: usize) {
        let Some(follower) = &mut self.follower else { return };
        let count = max.min(follower.backlog.len());
        for (command, timestamp) in follower.backlog.drain(..count) {
            follower.quota_state.apply(&command, timestamp);
        }
    }

    /// Restores the follower from its own snapshot.
    pub(super) fn restore_follower(&mut self) -> Result<(), Violation> {
        let Some(follower) = &mut self.follower else { return Ok(()) };
        follower.quota_state = restore(&snapshot(&follower.quota_state))?;
        follower.quota_state.set_node_regions(self.node_regions.clone());
        follower.quota_state.set_behavior(self.behavior);
        Ok(())
    }

    /// Lets the follower catch up, and swaps the roles of the two replicas.
    pub(super) fn swap_replicas(&mut self) {
        self.catch_up(usize::MAX);
        if let Some(follower) = &mut self.follower {
            std::mem::swap(&mut self.quota_state, &mut follower.quota_state);
        }
    }

    /// Lets the follower catch up, and serializes it. `None` if the log has no follower.
    pub(crate) fn follower_snapshot(&mut self) -> Option<Vec<u8>> {
        self.catch_up(usize::MAX);
        Some(snapshot(&self.follower.as_ref()?.quota_state))
    }
}

/// Reads a quota state from a snapshot that was just written.
pub(crate) fn restore(bytes: &[u8]) -> Result<QuotaState, Violation> {
    let mut reader = Reader::begin(bytes).expect("the header was just written");
    // 3 seeds the hash index, differently from both original replicas.
    QuotaState::read(&mut reader, 3)
        .map_err(|error| Violation::new("snapshots restore", format!("{error:?}")))
}
