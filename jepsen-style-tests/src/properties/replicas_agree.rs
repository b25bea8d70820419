//! A property of the quota simulator: two replicas that applied the same log have byte-identical state, even if one was
//! restored from a snapshot. Every quota state also restores from its own snapshot to the same state.

use super::Violation;
use crate::fixtures::snapshot;
use crate::world::World;
use crate::world::log::restore;

pub(super) fn check(world: &mut World) -> Result<(), Violation> {
    for log in world.logs.values_mut() {
        let leader = snapshot(&log.quota_state);
        compare(&leader, &snapshot(&restore(&leader)?))?;
        if let Some(follower) = log.follower_snapshot() {
            compare(&leader, &follower)?;
        }
    }
    Ok(())
}

fn compare(one: &[u8], other: &[u8]) -> Result<(), Violation> {
    if one == other {
        return Ok(());
    }
    let offset = one.iter().zip(other).position(|(one, other)| one != other);
    let detail =
        format!("states of {} and {} bytes first differ at offset {offset:?}", one.len(), other.len());
    Err(Violation::new("replicas agree", detail))
}
