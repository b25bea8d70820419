//! Two requests settle while the reporter polls, in every order that threads can take, and the node is killed after every step.

use crate::journal::world::{Seen, Who, World, check, key};
use tollgate_ratelimit::RowKey;

/// Four steps per batch: poll, append `Sent`, deliver, handle the response.
const MAX_REPORTER_STEPS: usize = 8;

/// Explores every interleaving that starts with `steps`.
fn explore(keys: &[RowKey; 2], steps: &mut Vec<Who>, seen: &mut Seen) -> usize {
    let mut world = World::new(keys.clone());
    for who in &*steps {
        world.step(*who);
    }
    check(&world, steps, seen);
    let taken = |who| steps.iter().filter(|taken| **taken == who).count();
    let left = [(Who::Request(0), 2), (Who::Request(1), 2), (Who::Reporter, MAX_REPORTER_STEPS)]
        .map(|(who, most)| (who, taken(who) < most));
    let mut orders = 1;
    for (who, _) in left.into_iter().filter(|(_, left)| *left) {
        steps.push(who);
        orders += explore(keys, steps, seen);
        steps.pop();
    }
    orders
}

#[test]
fn killed_in_any_order_of_steps_each_request_is_booked_once() {
    for keys in [[key("a"), key("a")], [key("a"), key("b")]] {
        let orders = explore(&keys, &mut Vec::new(), &mut Seen::new());
        assert!(orders > 10_000, "{orders}");
    }
}

#[cfg(feature = "planted-faults")]
#[test]
fn a_planted_fault_is_seen() {
    use tollgate_ratelimit::fault::{PlantedFault, plant};
    for fault in [PlantedFault::JournalForgotten, PlantedFault::RowsSentTwice] {
        plant(Some(fault));
        let tried =
            std::panic::catch_unwind(|| explore(&[key("a"), key("b")], &mut Vec::new(), &mut Seen::new()));
        plant(None);
        assert!(tried.is_err(), "{fault:?} is not seen");
    }
}
