//! The quota state on a simplified model of Raft. The model has only what the quota state can observe: a log that all replicas
//! apply in the same order, and at most one leader. When a leader is replaced, a prefix of its pending proposals
//! commits and the rest is lost.

use std::collections::VecDeque;

use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::quota_state::command::{Batch, Command};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::wire::snapshot::Reader;

use super::rng::Rng;
use crate::fixtures::snapshot;
use crate::properties::Violation;

/// Identifies a process: the node's index and its run number.
pub type ProcessId = (usize, u64);

/// A command that is proposed but not committed yet.
#[derive(Debug)]
pub struct Proposal {
    /// The proposal's sequence number.
    pub number: u64,
    /// The proposed command.
    pub command: Command,
    /// The leader's clock when it was proposed.
    pub timestamp: Timestamp,
    /// The processes that await a response, one per batch.
    pub senders: Vec<ProcessId>,
}

/// Two quota state replicas and the state of the abstract Raft.
#[derive(Default)]
pub struct Cluster {
    /// Cluster time at the start of the run.
    start: Timestamp,
    /// The replica that produces responses.
    pub quota_state: QuotaState,
    /// A second replica, and the commands that it has not applied yet.
    follower: QuotaState,
    backlog: VecDeque<(Command, Timestamp)>,
    /// Whether there is a leader.
    pub has_leader: bool,
    /// The offset of the leader's clock.
    pub skew_ms: i64,
    /// Batches for the next proposal.
    pub inbox: Vec<(ProcessId, Batch)>,
    /// Uncommitted proposals, in order.
    pub pending: VecDeque<Proposal>,
    next_proposal: u64,
    last_commit_at: u64,
    /// The number of commands applied.
    pub applied: u64,
}

impl Cluster {
    /// A cluster with a leader and an empty log.
    pub fn new(start: Timestamp) -> Self {
        Self {
            start,
            quota_state: QuotaState::new(1),
            follower: QuotaState::new(2),
            has_leader: true,
            ..Self::default()
        }
    }

    /// Proposes a command. Returns its number and its commit time, which is never before that of an earlier proposal.
    pub fn propose(
        &mut self,
        command: Command,
        senders: Vec<ProcessId>,
        now_ms: u64,
        latency_ms: u64,
    ) -> (u64, u64) {
        self.next_proposal += 1;
        let wall = self.start.0.saturating_add(now_ms).saturating_add_signed(self.skew_ms);
        let number = self.next_proposal;
        self.pending.push_back(Proposal { number, command, timestamp: Timestamp(wall), senders });
        self.last_commit_at = self.last_commit_at.max(now_ms + latency_ms);
        (number, self.last_commit_at)
    }

    /// Takes the proposal with this number, unless its leader has been replaced.
    pub fn committed(&mut self, number: u64) -> Option<Proposal> {
        if self.pending.front()?.number == number { self.pending.pop_front() } else { None }
    }

    /// Removes the leader. Returns the pending proposals that survive in the next leader's log.
    pub fn depose(&mut self, rng: &mut Rng) -> Vec<Proposal> {
        self.has_leader = false;
        self.inbox.clear();
        let kept = rng.index(self.pending.len() + 1);
        self.pending.drain(..).take(kept).collect()
    }

    /// Queues an applied command for the follower.
    pub fn replicate(&mut self, command: Command, timestamp: Timestamp) {
        self.applied += 1;
        self.backlog.push_back((command, timestamp));
    }

    /// Applies up to `max` queued commands to the follower.
    pub fn catch_up(&mut self, max: usize) {
        for _ in 0..max {
            let Some((command, timestamp)) = self.backlog.pop_front() else { return };
            self.follower.apply(&command, timestamp);
        }
    }

    /// Restores the follower from its own snapshot.
    pub(super) fn restore_follower(&mut self) -> Result<(), Violation> {
        let bytes = snapshot(&self.follower);
        let mut reader = Reader::begin(bytes.as_slice()).expect("the header was just written");
        let restored = QuotaState::read(&mut reader, 3);
        self.follower =
            restored.map_err(|error| Violation::new("snapshots restore", format!("{error:?}")))?;
        Ok(())
    }

    /// Lets the follower catch up, and swaps the roles of the two replicas.
    pub fn swap_replicas(&mut self) {
        self.catch_up(usize::MAX);
        std::mem::swap(&mut self.quota_state, &mut self.follower);
    }

    /// Lets the follower catch up, and serializes both replicas.
    pub fn states(&mut self) -> (Vec<u8>, Vec<u8>) {
        self.catch_up(usize::MAX);
        (snapshot(&self.quota_state), snapshot(&self.follower))
    }
}
