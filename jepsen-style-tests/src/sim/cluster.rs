//! The ledger behind an abstract Raft. It models only what the ledger can observe: a log that all replicas apply in the
//! same order, and at most one leader. When a leader is replaced, a prefix of its pending proposals commits and the
//! rest is lost.

use std::collections::VecDeque;

use tollgate_ratelimit::Ledger;
use tollgate_ratelimit::ledger::command::{Batch, Command};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::wire::snapshot::{Reader, Writer};

use super::rng::Rng;
use crate::properties::Violation;

const CLUSTER_ID: [u8; 16] = *b"simulated-cluste";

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

/// Two ledger replicas and the state of the abstract Raft.
pub struct Cluster {
    /// Cluster time at the start of the run.
    start: Timestamp,
    /// The replica that produces responses.
    pub ledger: Ledger,
    /// A second replica, and the commands that it has not applied yet.
    follower: Ledger,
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
            ledger: Ledger::new(1),
            follower: Ledger::new(2),
            backlog: VecDeque::new(),
            has_leader: true,
            skew_ms: 0,
            inbox: Vec::new(),
            pending: VecDeque::new(),
            next_proposal: 0,
            last_commit_at: 0,
            applied: 0,
        }
    }

    /// Proposes a command. Returns its number and its commit time, which is never before that of an earlier proposal.
    pub fn propose(
        &mut self,
        command: Command,
        senders: Vec<ProcessId>,
        timing: ProposalTiming,
    ) -> (u64, u64) {
        self.next_proposal += 1;
        let wall = self.start.0.saturating_add(timing.now_ms).saturating_add_signed(self.skew_ms);
        let number = self.next_proposal;
        self.pending.push_back(Proposal { number, command, timestamp: Timestamp(wall), senders });
        self.last_commit_at = self.last_commit_at.max(timing.now_ms + timing.latency_ms);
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
        let all: Vec<Proposal> = self.pending.drain(..).collect();
        all.into_iter().take(kept).collect()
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
    pub fn restore_follower(&mut self) -> Result<(), Violation> {
        let bytes = serialize(&self.follower);
        self.follower = restore(&bytes)?;
        Ok(())
    }

    /// Lets the follower catch up, and swaps the roles of the two replicas.
    pub fn swap_replicas(&mut self) {
        self.catch_up(usize::MAX);
        std::mem::swap(&mut self.ledger, &mut self.follower);
    }

    /// Lets the follower catch up, and serializes both replicas.
    pub fn states(&mut self) -> (Vec<u8>, Vec<u8>) {
        self.catch_up(usize::MAX);
        (serialize(&self.ledger), serialize(&self.follower))
    }
}

/// The timing of a proposal.
#[derive(Clone, Copy, Debug)]
pub struct ProposalTiming {
    /// The time of the proposal.
    pub now_ms: u64,
    /// The time from the proposal to its commit.
    pub latency_ms: u64,
}

fn serialize(ledger: &Ledger) -> Vec<u8> {
    let mut writer = Writer::begin(CLUSTER_ID, Vec::new()).expect("writing to a Vec cannot fail");
    ledger.write(&mut writer).expect("writing to a Vec cannot fail");
    writer.finish().expect("writing to a Vec cannot fail")
}

fn restore(bytes: &[u8]) -> Result<Ledger, Violation> {
    let mut reader = Reader::begin(bytes).expect("the header was just written");
    Ledger::read(&mut reader, 3).map_err(|error| Violation::new("snapshots restore", format!("{error:?}")))
}
