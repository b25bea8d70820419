//! Schedules heartbeats and elections based on the measured round-trip times.
//!
//! A follower has at most one heartbeat in flight, so a distant follower receives fewer heartbeats. When the leader
//! goes silent, the voters wait for the leader lease to expire and then start elections one after another. Each voter
//! has a time slot that is long enough to win an election. Purely random timeouts would split the vote on high-latency
//! links.
//!
//! ```text
//!  last heartbeat ── lease ──┬─ first voter ── slot ──┬─ second ── slot ──┬─ … then the first again
//! ```
//!
//! A leader hands over if more voters can call another voter. A node that no majority can call also lets the others try
//! first in an election. It still runs as the last resort, because it can at least serve its own clients.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::{Instant as _, WatchReceiver as _};
use openraft::storage::RaftStateMachine;
use openraft::type_config::TypeConfigExt;
use openraft::vote::RaftVote;
use openraft::{AsyncRuntime, Raft, RaftState, ServerState};
use rand::RngExt as _;

use super::abstention::Abstention;
use super::reachability::Reachability;
use super::settings::LEASE_MS;
use super::types::RaftTypes;

/// Minimum time between two heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// Raft's leader lease: for this long after a heartbeat, a follower grants no vote. It is unrelated to quota leases.
const LEASE: Duration = Duration::from_millis(LEASE_MS);
/// The time allowed for the candidate and a voter to persist a vote.
const VOTE_PERSIST_TIME: Duration = Duration::from_millis(150);
/// The time that a successor has to take over, before the old leader runs for election itself.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(2 * LEASE_MS);

/// What a node's pings have shown about the network.
pub struct Links {
    /// The round-trip time to the farthest voter.
    pub round_trip: Duration,
    /// Which voters can call which.
    pub reachability: Reachability,
}

/// Triggers heartbeats, handovers and elections until Raft stops. `abstention` keeps a voter that has lost log entries
/// from starting elections until it has them again.
pub async fn run<C: RaftTypes, M: RaftStateMachine<C>>(
    raft: Raft<C, M>,
    local_id: u64,
    abstention: Abstention,
    links: impl Fn() -> Links,
) {
    let random_jitter = || C::AsyncRuntime::thread_rng().random_range(0..100);
    let mut election_at = None;
    // The term and the time of this node's last handover.
    let mut handover = None;
    let mut jitter = random_jitter();
    let elapsed = |since: Option<_>| since.map(|at| C::now().saturating_duration_since(at));
    while let Ok(role) = raft.with_raft_state(move |state| Role::of(state, local_id)).await {
        let mut pause = HEARTBEAT_INTERVAL;
        if !matches!(role, Role::Leader) && handover.take().is_some() {
            raft.runtime_config().elect(false);
        }
        match role {
            Role::Leader => {
                _ = raft.trigger().heartbeat().await;
                let term = raft.metrics().borrow_watched().current_term;
                let handover_at = handover.filter(|(in_term, _)| *in_term == term).map(|(_, at)| at);
                match elapsed(handover_at) {
                    None if hand_over_if_needed(&raft, &links().reachability).await => {
                        handover = Some((term, C::now()));
                    }
                    // A node that cannot be called does not hear of its successor, and sends nothing during a
                    // handover. openraft ends that state with an election, in which the node learns the new term.
                    Some(time) if time >= HANDOVER_TIMEOUT => {
                        raft.runtime_config().elect(true);
                        _ = raft.trigger().tick().await;
                    }
                    None | Some(_) => {}
                }
            }
            Role::Voter(mut voter) if abstention.missing_entries(&raft).is_none() => {
                let Links { round_trip, reachability } = links();
                if reachability.is_uncallable(&voters(&raft)) {
                    // Every other voter gets two attempts first.
                    voter.rank += 2 * voter.voters;
                }
                let wait = voter.election_delay(elapsed(election_at), round_trip, jitter);
                if wait.is_zero() {
                    // Pre-vote keeps a rejoining node from disrupting a healthy cluster.
                    let use_pre_vote = voter.voters > 1;
                    _ = raft.trigger().elect(use_pre_vote).await;
                    election_at = Some(C::now());
                    jitter = random_jitter();
                } else {
                    pause = pause.min(wait);
                }
            }
            Role::Voter(_) | Role::Learner => {}
        }
        C::sleep(pause).await;
    }
}

/// Starts a handover if more voters can call another voter than can call this leader. Returns whether it did.
async fn hand_over_if_needed<C: RaftTypes, M: RaftStateMachine<C>>(
    raft: &Raft<C, M>,
    reachability: &Reachability,
) -> bool {
    let voters = voters(raft);
    let successor = reachability.successor(&raft.metrics().borrow_watched());
    let Some(successor) = successor.filter(|voter| reachability.is_better_leader(*voter, &voters)) else {
        return false;
    };
    tracing::warn!(successor, "other voters cannot call this node over TCP: handing over its leadership");
    raft.trigger().transfer_leader(successor).await.is_ok()
}

fn voters<C: RaftTypes, M: RaftStateMachine<C>>(raft: &Raft<C, M>) -> BTreeSet<u64> {
    raft.metrics().borrow_watched().membership_config.voter_ids().collect()
}

enum Role {
    Leader,
    Voter(Voter),
    Learner,
}

/// The election state of a voter that is not the leader.
#[derive(Clone, Copy, Debug)]
struct Voter {
    /// The time since this node last received a message from a leader or voted.
    silence: Duration,
    /// The number of voters whose slots come before this node's.
    rank: u32,
    /// The number of voters, including this node.
    voters: u32,
}

impl Role {
    fn of<C: RaftTypes>(state: &RaftState<C>, local_id: u64) -> Self {
        if state.server_state == ServerState::Leader {
            return Self::Leader;
        }
        let effective = state.membership_state.effective();
        let committed = state.membership_state.committed();
        // A voter that is being removed still counts: it may be the only node with the entry that removes it.
        if !effective.voter_ids().chain(committed.voter_ids()).any(|voter| voter == local_id) {
            return Self::Learner;
        }
        let vote = state.vote_ref();
        // In openraft, a committed vote names an elected leader, and any other vote only a candidate.
        let silent_leader = vote.is_committed().then(|| vote.leader_id().voted_for);

        // The slots are in the order of node ids. The leader that went silent does not count for the rank.
        let mut rank = 0;
        let mut voters = 1;
        for other in effective.voter_ids().filter(|voter| *voter != local_id) {
            voters += 1;
            if other < local_id && Some(other) != silent_leader {
                rank += 1;
            }
        }
        Self::Voter(Voter {
            silence: state.vote_last_modified().map_or(Duration::MAX, |at| at.elapsed()),
            rank,
            voters,
        })
    }
}

impl Voter {
    /// Returns the delay until this node starts an election. `since_election` is the time since its last attempt.
    /// `jitter` is a random number from 0 to 99. It separates voters that computed the same rank.
    fn election_delay(self, since_election: Option<Duration>, round_trip: Duration, jitter: u32) -> Duration {
        // A single voter has nobody to wait for.
        if self.voters == 1 && since_election.is_none() {
            return Duration::ZERO;
        }
        // A slot covers a pre-vote and a vote.
        let slot = 2 * round_trip + VOTE_PERSIST_TIME;
        // The first attempt starts between 5% (25/500) and 25% (124/500) into this node's slot.
        let offset_in_slot = slot * (25 + jitter) / 500;
        // Other voters may have received the last heartbeat one round trip later, and the vote request takes half a
        // round trip to reach them.
        let first = LEASE + round_trip / 2 + slot * self.rank + offset_in_slot;
        // A retry waits until every voter has had its slot.
        let retry = slot * self.voters + slot * jitter / 100;

        let until_first = first.saturating_sub(self.silence);
        let until_retry = since_election.map_or(Duration::ZERO, |since| retry.saturating_sub(since));
        until_first.max(until_retry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_start_elections_in_rank_order() {
        #[rustfmt::skip]
        let rows = [
            // voters rank silence asked   trip  wait
            (3,       0,   0,      None,      0,  1_315, "the lease first"),
            (3,       0,   1_315,  None,      0,      0, "it is over"),
            (3,       1,   1_315,  None,      0,    150, "the second lets the first try"),
            (3,       0,   1_300,  None,    400,    295, "far away the others' leases end later"),
            (3,       1,   1_300,  None,    400,  1_245, "and a turn is longer"),
            (3,       0,   9_000,  Some(0),   0,    487, "a retry waits for all other voters"),
            (1,       0,   0,      None,      0,      0, "a single voter does not wait"),
            (1,       0,   100,    Some(100), 0,  1_215, "but its retry waits for a slow disk"),
        ];
        let ms = Duration::from_millis;
        for (voters, rank, silence, asked, trip, wait, why) in rows {
            let voter = Voter { silence: ms(silence), rank, voters };
            assert_eq!(voter.election_delay(asked.map(ms), ms(trip), 25).as_millis(), wait, "{why}");
        }
    }
}
