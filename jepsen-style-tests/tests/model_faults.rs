//! Checks that the model check can fail: for each planted fault, it finds a shortest path to a violation.

use tollgate_jepsen::model::search::{break_promise, break_with};
use tollgate_jepsen::model::{LIMITS_HOLD, Scope, scopes};
use tollgate_ratelimit::fault::{ALL, Fault};

/// The scope in which a fault causes a violation.
const fn scope_of(fault: Fault) -> Scope {
    match fault {
        Fault::SequenceUnchecked | Fault::ReturnedTwice | Fault::ReturnStillSpendable => scopes::RECALL,
        Fault::ReclaimedByTimeout => scopes::FENCE,
        Fault::JournalForgotten | Fault::RowsSentTwice => scopes::CRASH,
        Fault::WindowOffByOne | Fault::TimeRunsBack => scopes::ROLL_OVER,
        Fault::GrantUncounted | Fault::LimitByHearsay => scopes::SHARING,
        Fault::ForfeitFreed => scopes::FORGOTTEN,
        Fault::OverrunForgotten => scopes::OVERRUN,
        Fault::RaiseGivesAll => scopes::LIMITS,
        Fault::GrowthUntaken | Fault::EndedTooLate => scopes::GROWING,
        Fault::GrowthForgotten => scopes::GROWING_CRASH,
    }
}

/// Longer than the shortest path to any fault's violation.
const MOST_STEPS: usize = 12;

/// Suppresses panic messages from the ledger's assertions, which the model reports as violations.
fn hush() {
    std::panic::set_hook(Box::new(|panic| {
        let from_ledger = panic.location().is_some_and(|place| place.file().contains("ratelimit"));
        if !from_ledger {
            eprintln!("{panic}");
        }
    }));
}

#[test]
fn every_planted_fault_violates_a_property() {
    if !crate::has_planted_faults("model_faults") {
        return;
    }
    hush();
    // These two faults need streaming rates or real wallets, which only the simulator has.
    for fault in ALL.into_iter().filter(|fault| ![Fault::EndedTooLate, Fault::LimitByHearsay].contains(fault))
    {
        let search = break_with(fault, scope_of(fault), MOST_STEPS);
        let search = search.unwrap_or_else(|| panic!("{fault:?} causes no violation in {MOST_STEPS} steps"));
        let broken = &search.found[0];
        println!("{fault:?}: {} states: violated: {}: {:?}", search.states, broken.promise, broken.steps);
        println!("{fault:?}: {} steps, the last search took {:.1?}", broken.steps.len(), search.took);
    }
}

/// Stricter properties detect most faults before any overspending. The limit property must detect these faults too.
#[test]
fn faults_that_overspend_violate_the_limit_property() {
    if !crate::has_planted_faults("model_faults") {
        return;
    }
    hush();
    for fault in [
        Fault::ReturnedTwice,
        Fault::ReclaimedByTimeout,
        Fault::JournalForgotten,
        Fault::ReturnStillSpendable,
        Fault::ForfeitFreed,
        Fault::RaiseGivesAll,
        Fault::GrowthUntaken,
        Fault::GrowthForgotten,
    ] {
        let search = break_promise(fault, scope_of(fault), LIMITS_HOLD);
        let Some(broken) = search.found.first() else { panic!("{fault:?} does not overspend") };
        println!("{fault:?}: {} states in {:.1?}: {:?}", search.states, search.took, broken.steps);
        println!("{fault:?}: overspends in {} steps", broken.steps.len());
    }
}
