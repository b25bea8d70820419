//! Two replicas that applied the same log have byte-identical state, even if one was restored from a snapshot.

use super::Violated;
use crate::sim::world::World;

pub(super) fn check(world: &mut World) -> Result<(), Violated> {
    let (one, other) = world.cluster.states();
    if one == other {
        return Ok(());
    }
    let at = one.iter().zip(&other).position(|(one, other)| one != other);
    let what = format!("states of {} and {} bytes first differ at offset {at:?}", one.len(), other.len());
    Err(Violated::new("replicas agree", what))
}
