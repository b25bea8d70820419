//! Searches every state of small scopes for property violations. The large scopes take minutes each:
//! `cargo test -p tollgate-jepsen --test integration model:: -- --ignored --nocapture`.

use tollgate_jepsen::model::search::{Kind, exhaust};
use tollgate_jepsen::model::{Scope, scopes};

/// Asserts that the scope has no violation, and an example of each reachability property.
fn holds(name: &str, scope: Scope) {
    let search = exhaust(scope);
    println!("{name}: {} states in {:.1?}", search.states, search.took);
    for one in &search.found {
        assert_eq!(one.kind, Kind::Example, "{name}: violated: {}\n{:#?}", one.promise, one.steps);
    }
    assert_eq!(search.found.len(), search.examples, "{name}: an expected state is unreachable");
}

#[test]
fn sharing() {
    holds("sharing", scopes::SHARING);
}

#[test]
fn sharing_in_larger_parts() {
    holds("sharing in larger parts", scopes::SIXES);
}

#[test]
fn recall() {
    holds("recall", scopes::RECALL);
}

#[test]
fn roll_over() {
    holds("roll-over", scopes::ROLL_OVER);
}

#[test]
fn prefetch() {
    holds("prefetch", scopes::PREFETCH);
}

#[test]
fn crash() {
    holds("crash", scopes::CRASH);
}

#[test]
fn amnesia() {
    holds("amnesia", scopes::AMNESIA);
}

#[test]
fn fence() {
    holds("fence", scopes::FENCE);
}

#[test]
fn limits() {
    holds("limits", scopes::LIMITS);
}

#[test]
fn forgotten() {
    holds("forgotten", scopes::FORGOTTEN);
}

#[test]
fn overrun() {
    holds("overrun", scopes::OVERRUN);
}

#[test]
fn growing() {
    holds("growing", scopes::GROWING);
}

#[test]
fn crash_while_growing() {
    holds("crash while growing", scopes::GROWING_CRASH);
}

#[test]
#[ignore = "long campaign: takes minutes"]
fn large_growing() {
    holds("large: growing", scopes::LARGE_GROWING);
}

#[test]
#[ignore = "long campaign: takes minutes"]
fn large_sharing() {
    holds("large: sharing", scopes::LARGE_SHARING);
}

#[test]
#[ignore = "long campaign: takes minutes"]
fn large_crash() {
    holds("large: crash", scopes::LARGE_CRASH);
}
