//! What sets a pair apart from a group of three: a short grant permit, and the seal with which one member finishes the
//! group after it has lost the other. Since data format 10.

use super::Group;
use crate::fault::{self, PlantedFault};
use crate::quota_state::QuotaState;
use crate::quota_state::command::{NodeId, SessionId};
use crate::quota_state::outcome::Rejected;
use crate::quota_state::regions::{PAIR_VOTERS, Rules};

impl Group {
    /// Whether the group has lost a member or never had three.
    pub fn is_pair(&self) -> bool {
        self.extension.stock.is_some() && (1..=PAIR_VOTERS).contains(&self.voters.len())
    }

    /// The member that may finish the group from its own log.
    pub const fn sealed_by(&self) -> Option<NodeId> {
        self.extension.sealed_by
    }
}

impl QuotaState {
    /// The rules that a group follows. `None` in data format 3.
    pub(super) fn rules_of(&self, id: SessionId) -> Option<Rules> {
        if self.groups()[&id].is_pair() { Some(Rules::PAIR) } else { self.rules }
    }

    /// Closes a pair, and names the member that finishes it. If both did, they could grant the same amount twice.
    pub(in crate::quota_state::regions) fn seal_pair(
        &mut self,
        id: SessionId,
        by: NodeId,
    ) -> Result<(), Rejected> {
        let group = self.live_group(id)?;
        let is_taken = group.sealed_by().is_some_and(|first| first != by);
        if !group.voters.contains(&by) || (is_taken && !fault::planted(PlantedFault::SealedTwice)) {
            return Err(Rejected::invalid("by", "a voter of a group that no other has sealed"));
        }
        self.group_mut(id).extension.sealed_by = Some(by);
        self.close_group(id)
    }
}
