//! Two replicas that applied the same log have byte-identical state, even if one was restored from a snapshot.

use super::Violation;
use crate::sim::world::World;

pub(super) fn check(world: &mut World) -> Result<(), Violation> {
    let (one, other) = world.cluster.states();
    if one == other {
        return Ok(());
    }
    let offset = one.iter().zip(&other).position(|(one, other)| one != other);
    let detail =
        format!("states of {} and {} bytes first differ at offset {offset:?}", one.len(), other.len());
    Err(Violation::new("replicas agree", detail))
}
