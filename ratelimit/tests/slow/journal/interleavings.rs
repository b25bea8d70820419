//! Two requests settle while the reporter polls, in every order that threads can take, and the node is killed after
//! every step.

use crate::journal::world::{Actor, VisitedStates, World, check, key};
use tollgate_ratelimit::RowKey;

/// Four steps per batch: poll, append `Sent`, deliver, handle the response.
const MAX_REPORTER_STEPS: usize = 8;

/// Explores every interleaving that starts with `steps`.
fn explore(keys: &[RowKey; 2], steps: &mut Vec<Actor>, seen: &mut VisitedStates) -> usize {
    let mut world = World::new(keys.clone());
    for actor in &*steps {
        world.step(*actor);
    }
    check(&world, steps, seen);
    let taken = |actor| steps.iter().filter(|taken| **taken == actor).count();
    let left = [(Actor::Request(0), 2), (Actor::Request(1), 2), (Actor::Reporter, MAX_REPORTER_STEPS)]
        .map(|(actor, max)| (actor, taken(actor) < max));
    let mut orders = 1;
    for (actor, _) in left.into_iter().filter(|(_, left)| *left) {
        steps.push(actor);
        orders += explore(keys, steps, seen);
        steps.pop();
    }
    orders
}

#[test]
fn crash_in_any_interleaving_records_each_request_once() {
    for keys in [[key("a"), key("a")], [key("a"), key("b")]] {
        let orders = explore(&keys, &mut Vec::new(), &mut VisitedStates::new());
        assert!(orders > 10_000, "{orders}");
    }
}

#[cfg(feature = "planted-faults")]
#[test]
fn a_planted_fault_is_seen() {
    use tollgate_ratelimit::fault::{PlantedFault, plant};
    for fault in [PlantedFault::JournalForgotten, PlantedFault::RowsSentTwice] {
        plant(Some(fault));
        let tried = std::panic::catch_unwind(|| {
            explore(&[key("a"), key("b")], &mut Vec::new(), &mut VisitedStates::new())
        });
        plant(None);
        assert!(tried.is_err(), "{fault:?} is not seen");
    }
}
