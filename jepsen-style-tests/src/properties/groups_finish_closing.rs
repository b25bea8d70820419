//! A property of the quota simulator: once the faults have ended, no regional group that has a quorum is still closing.

use tollgate_ratelimit::quota_state::regions::Phase;

use super::Violation;
use crate::world::World;

pub(super) fn check(world: &World) -> Result<(), Violation> {
    for (id, group) in world.global().groups() {
        let has_leader = world.leader_time(*id).is_some();
        if group.phase == Phase::Closing && has_leader {
            return Err(Violation::new("groups finish closing", format!("{id:?} is still closing")));
        }
    }
    Ok(())
}
