//! The ledger behind an abstract Raft. It models only what the ledger can observe: a log that all replicas apply in the
//! same order, and at most one leader. When a leader is replaced, a prefix of its pending proposals commits and the
//! rest is lost.

use std::collections::VecDeque;

use tollgate_ratelimit::Ledger;
use tollgate_ratelimit::ledger::command::{Batch, Command};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::wire::snapshot::{Reader, Writer};

use super::dice::Dice;
use crate::properties::Violated;

const NAME: [u8; 16] = *b"simulated-cluste";

/// Identifies a process: the node's index and its run number.
pub type Asker = (usize, u64);

/// A command that is proposed but not committed yet.
#[derive(Debug)]
pub struct Proposal {
    /// The proposal's sequence number.
    pub number: u64,
    /// The proposed command.
    pub command: Command,
    /// The leader's clock when it was proposed.
    pub stamp: Timestamp,
    /// The processes that await a response, one per batch.
    pub askers: Vec<Asker>,
}

/// Two ledger replicas and the state of the abstract Raft.
pub struct Cluster {
    /// Cluster time at the start of the run.
    start: Timestamp,
    /// The replica that produces responses.
    pub ledger: Ledger,
    /// A second replica, and the commands that it has not applied yet.
    follower: Ledger,
    behind: VecDeque<(Command, Timestamp)>,
    /// Whether there is a leader.
    pub has_leader: bool,
    /// The offset of the leader's clock.
    pub skew_ms: i64,
    /// Batches for the next proposal.
    pub inbox: Vec<(Asker, Batch)>,
    /// Uncommitted proposals, in order.
    pub under_way: VecDeque<Proposal>,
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
            behind: VecDeque::new(),
            has_leader: true,
            skew_ms: 0,
            inbox: Vec::new(),
            under_way: VecDeque::new(),
            next_proposal: 0,
            last_commit_at: 0,
            applied: 0,
        }
    }

    /// Proposes a command. Returns its number and its commit time, which is never before that of an earlier proposal.
    pub fn propose(&mut self, command: Command, askers: Vec<Asker>, time: Time) -> (u64, u64) {
        self.next_proposal += 1;
        let wall = self.start.0.saturating_add(time.now_ms).saturating_add_signed(self.skew_ms);
        let number = self.next_proposal;
        self.under_way.push_back(Proposal { number, command, stamp: Timestamp(wall), askers });
        self.last_commit_at = self.last_commit_at.max(time.now_ms + time.takes_ms);
        (number, self.last_commit_at)
    }

    /// Takes the proposal with this number, unless its leader has been replaced.
    pub fn committed(&mut self, number: u64) -> Option<Proposal> {
        if self.under_way.front()?.number == number { self.under_way.pop_front() } else { None }
    }

    /// Removes the leader. Returns the pending proposals that survive in the next leader's log.
    pub fn depose(&mut self, dice: &mut Dice) -> Vec<Proposal> {
        self.has_leader = false;
        self.inbox.clear();
        let kept = dice.index(self.under_way.len() + 1);
        let all: Vec<Proposal> = self.under_way.drain(..).collect();
        all.into_iter().take(kept).collect()
    }

    /// Queues an applied command for the follower.
    pub fn follow(&mut self, command: Command, stamp: Timestamp) {
        self.applied += 1;
        self.behind.push_back((command, stamp));
    }

    /// Applies up to `max` queued commands to the follower.
    pub fn catch_up(&mut self, most: usize) {
        for _ in 0..most {
            let Some((command, stamp)) = self.behind.pop_front() else { return };
            self.follower.apply(&command, stamp);
        }
    }

    /// Restores the follower from its own snapshot.
    pub fn restore_follower(&mut self) -> Result<(), Violated> {
        let bytes = bytes(&self.follower);
        self.follower = restored(&bytes)?;
        Ok(())
    }

    /// Lets the follower catch up, and swaps the roles of the two replicas.
    pub fn change_places(&mut self) {
        self.catch_up(usize::MAX);
        std::mem::swap(&mut self.ledger, &mut self.follower);
    }

    /// Lets the follower catch up, and serializes both replicas.
    pub fn states(&mut self) -> (Vec<u8>, Vec<u8>) {
        self.catch_up(usize::MAX);
        (bytes(&self.ledger), bytes(&self.follower))
    }
}

/// The timing of a proposal.
#[derive(Clone, Copy, Debug)]
pub struct Time {
    /// The time of the proposal.
    pub now_ms: u64,
    /// The time from the proposal to its commit.
    pub takes_ms: u64,
}

fn bytes(ledger: &Ledger) -> Vec<u8> {
    let mut writer = Writer::begin(NAME, Vec::new()).expect("writing to a Vec cannot fail");
    ledger.write(&mut writer).expect("writing to a Vec cannot fail");
    writer.finish().expect("writing to a Vec cannot fail")
}

fn restored(bytes: &[u8]) -> Result<Ledger, Violated> {
    let mut reader = Reader::begin(bytes).expect("the header was just written");
    Ledger::read(&mut reader, 3).map_err(|why| Violated::new("snapshots restore", format!("{why:?}")))
}
