//! Searches every state of small scopes for property violations. The large scopes take minutes each:
//! `cargo test --profile slow -p tollgate-jepsen --test slow model:: -- --ignored --nocapture`.

use tollgate_jepsen::model::search::{DiscoveryKind, SearchResult, exhaust, exhaust_group};
use tollgate_jepsen::model::{Scope, groups, scopes};

fn assert_holds(name: &str, scope: Scope) {
    assert_only_examples(name, &exhaust(scope));
}

/// Asserts that a search found no violation, and an example of each reachability property.
fn assert_only_examples(name: &str, search: &SearchResult) {
    println!("{name}: {} states in {:.1?}", search.states, search.elapsed);
    for discovery in &search.discoveries {
        assert_eq!(
            discovery.kind,
            DiscoveryKind::Example,
            "{name}: violated: {}\n{:#?}",
            discovery.property,
            discovery.steps
        );
    }
    assert_eq!(search.discoveries.len(), search.examples, "{name}: an expected state is unreachable");
}

#[test]
fn sharing() {
    assert_holds("sharing", scopes::SHARING);
}

#[test]
fn sharing_in_larger_parts() {
    assert_holds("sharing in larger parts", scopes::LARGER_LEASES);
}

#[test]
fn recall() {
    assert_holds("recall", scopes::RECALL);
}

#[test]
fn roll_over() {
    assert_holds("roll-over", scopes::ROLL_OVER);
}

#[test]
fn prefetch() {
    assert_holds("prefetch", scopes::PREFETCH);
}

#[test]
fn follow_up() {
    assert_holds("follow-up", scopes::FOLLOW_UP);
}

#[test]
fn crash() {
    assert_holds("crash", scopes::CRASH);
}

#[test]
fn amnesia() {
    assert_holds("amnesia", scopes::LOST_JOURNAL);
}

#[test]
fn fence() {
    assert_holds("fence", scopes::FENCE);
}

#[test]
fn limits() {
    assert_holds("limits", scopes::LIMITS);
}

#[test]
fn forgotten() {
    assert_holds("forgotten", scopes::FORGOTTEN);
}

#[test]
fn overrun() {
    assert_holds("overrun", scopes::OVERRUN);
}

#[test]
fn growing() {
    assert_holds("growing", scopes::GROWING);
}

#[test]
fn crash_while_growing() {
    assert_holds("crash while growing", scopes::GROWING_CRASH);
}

#[test]
fn regional_group() {
    for (name, scope) in groups::scopes::small() {
        assert_only_examples(name, &exhaust_group(scope));
    }
}

#[test]
#[ignore = "long campaign: takes minutes"]
fn large_regional_group() {
    for (name, scope) in groups::scopes::large() {
        assert_only_examples(name, &exhaust_group(scope));
    }
}

#[test]
#[ignore = "long campaign: takes minutes"]
fn large_growing() {
    assert_holds("large: growing", scopes::LARGE_GROWING);
}

#[test]
#[ignore = "long campaign: takes minutes"]
fn large_sharing() {
    assert_holds("large: sharing", scopes::LARGE_SHARING);
}

#[test]
#[ignore = "long campaign: takes minutes"]
fn large_crash() {
    assert_holds("large: crash", scopes::LARGE_CRASH);
}
