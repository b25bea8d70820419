//! Groups of two voters. A pair has no leader once a member is lost, until the global quota state lets the other member
//! seal the log and finish the group alone.

use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::{Group, PAIR_VOTERS, RegionCommand};

use super::World;
use super::log::{GLOBAL, LogId};
use super::network::Endpoint;
use crate::properties::Violation;

/// A member asks to seal the log once the pair has had no leader for this long.
const LOST_AFTER_MS: u64 = 3_000;

/// What the members of a pair know of each other.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PairState {
    /// Whether both reach the global leader, but not each other.
    pub(super) is_split: bool,
    /// Whether one member continues alone.
    pub(super) is_sealed: bool,
    leaderless_since_ms: Option<u64>,
    /// The member that the global quota state has let seal the log.
    sealed_by: Option<NodeId>,
}

impl World {
    /// The periodic work of the members of a pair.
    pub(super) fn tick_pair(&mut self, id: LogId) {
        let group = self.global().groups().get(&id).filter(|group| group.is_pair());
        let sealed_by = group.and_then(Group::sealed_by);
        let voters = self.logs[&id].voters.clone();
        if group.is_none() || voters.len() != PAIR_VOTERS || self.leader_time(id).is_some() {
            self.log_mut(id).pair.leaderless_since_ms = None;
            return;
        }

        let now_ms = self.now_ms;
        let since_ms = *self.log_mut(id).pair.leaderless_since_ms.get_or_insert(now_ms);
        for voter in voters {
            let by = self.nodes[voter].id;
            if !self.is_available(voter) || !self.reaches_global(voter) {
                continue;
            }
            if sealed_by == Some(by) {
                let log = self.log_mut(id);
                log.voters = vec![voter];
                log.pair.is_sealed = true;
                self.stats.sealed_pairs += 1;
            } else if sealed_by.is_none() && now_ms >= since_ms + LOST_AFTER_MS {
                self.send_command(
                    Endpoint::Node(voter),
                    GLOBAL,
                    RegionCommand::Seal { group: id, by }.into(),
                );
            }
        }
    }

    /// Records an accepted seal. The simulator has one log per group, so it cannot let two members continue.
    pub(super) fn observe_seal(&mut self, id: LogId, by: NodeId) -> Result<(), Violation> {
        let Some(log) = self.logs.get_mut(&id) else { return Ok(()) };
        let first = *log.pair.sealed_by.get_or_insert(by);
        if first == by {
            return Ok(());
        }
        Err(Violation::new("one member finishes a pair", format!("{first:?} and {by:?} may finish {id:?}")))
    }
}
