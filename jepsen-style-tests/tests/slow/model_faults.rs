//! Checks that the model check can fail: for each planted fault, it finds a shortest path to a violation.

use tollgate_jepsen::model::groups::{self, Bug};
use tollgate_jepsen::model::search::{find_group_violation, find_violation, shortest_violation};
use tollgate_jepsen::model::{LIMITS_HOLD, Scope, scopes};
use tollgate_ratelimit::fault::{ALL, PlantedFault};

/// The scope in which a fault causes a violation.
const fn scope_of(fault: PlantedFault) -> Scope {
    match fault {
        PlantedFault::SequenceUnchecked
        | PlantedFault::ReturnedTwice
        | PlantedFault::ReturnStillSpendable => scopes::RECALL,
        PlantedFault::ReclaimedByTimeout => scopes::FENCE,
        PlantedFault::JournalForgotten | PlantedFault::RowsSentTwice => scopes::CRASH,
        PlantedFault::WindowOffByOne | PlantedFault::TimeRunsBack => scopes::ROLL_OVER,
        PlantedFault::GrantUncounted | PlantedFault::LimitByHearsay | PlantedFault::LeaseSizedByLimit => {
            scopes::SHARING
        }
        PlantedFault::ForfeitFreed => scopes::FORGOTTEN,
        PlantedFault::OverrunForgotten => scopes::OVERRUN,
        PlantedFault::RaiseGivesAll => scopes::LIMITS,
        PlantedFault::GrowthUntaken | PlantedFault::EndedTooLate => scopes::GROWING,
        PlantedFault::GrowthForgotten => scopes::GROWING_CRASH,
        PlantedFault::GapIgnored => scopes::FOLLOW_UP,
        PlantedFault::StockNeverExpires | PlantedFault::SealedTwice => {
            panic!("the fault needs a group")
        }
    }
}

/// Longer than the shortest path to any fault's violation.
const MAX_STEPS: usize = 12;

/// Suppresses panic messages from the quota state's assertions, which the model reports as violations.
fn silence_quota_state_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let from_quota_state = panic.location().is_some_and(|location| location.file().contains("ratelimit"));
        if !from_quota_state {
            eprintln!("{panic}");
        }
    }));
}

#[test]
fn every_planted_fault_violates_a_property() {
    if !crate::has_planted_faults() {
        return;
    }
    silence_quota_state_panics();
    // These faults need streaming rates or real wallets, which only the simulator has.
    let excluded =
        [PlantedFault::EndedTooLate, PlantedFault::LimitByHearsay, PlantedFault::LeaseSizedByLimit];
    for fault in ALL.into_iter().filter(|fault| !excluded.contains(fault)).chain([PlantedFault::GapIgnored]) {
        let search = shortest_violation(fault, scope_of(fault), MAX_STEPS);
        let search = search.unwrap_or_else(|| panic!("{fault:?} causes no violation in {MAX_STEPS} steps"));
        let violation = &search.discoveries[0];
        println!(
            "{fault:?}: {} states: violated: {}: {:?}",
            search.states, violation.property, violation.steps
        );
        println!("{fault:?}: {} steps, the last search took {:.1?}", violation.steps.len(), search.elapsed);
    }
}

/// Stricter properties detect most faults before any overspending. The limit property must detect these faults too.
#[test]
fn faults_that_overspend_violate_the_limit_property() {
    if !crate::has_planted_faults() {
        return;
    }
    silence_quota_state_panics();
    for fault in [
        PlantedFault::ReturnedTwice,
        PlantedFault::ReclaimedByTimeout,
        PlantedFault::JournalForgotten,
        PlantedFault::ReturnStillSpendable,
        PlantedFault::ForfeitFreed,
        PlantedFault::RaiseGivesAll,
        PlantedFault::GrowthUntaken,
        PlantedFault::GrowthForgotten,
    ] {
        let search = find_violation(fault, scope_of(fault), LIMITS_HOLD);
        let Some(violation) = search.discoveries.first() else { panic!("{fault:?} does not overspend") };
        println!("{fault:?}: {} states in {:.1?}: {:?}", search.states, search.elapsed, violation.steps);
        println!("{fault:?}: overspends in {} steps", violation.steps.len());
    }
}

/// `model::regional_group` shows that the same scopes have no violation without these bugs.
#[test]
fn released_bugs_of_regional_groups_overspend() {
    for (bug, scope) in [(Bug::UnboundedGroupTime, "clock ahead"), (Bug::EarlyDeletion, "reapply")] {
        let search = find_group_violation(bug, groups::scopes::named(scope), LIMITS_HOLD);
        let Some(violation) = search.discoveries.first() else { panic!("{bug:?} does not overspend") };
        println!("{bug:?}: {} states in {:.1?}: {:?}", search.states, search.elapsed, violation.steps);
    }
}

#[test]
fn planted_faults_of_stocks_and_pairs_overspend() {
    if !crate::has_planted_faults() {
        return;
    }
    for (fault, scope) in [(PlantedFault::StockNeverExpires, "stock"), (PlantedFault::SealedTwice, "seal")] {
        let search = find_group_violation(Bug::Planted(fault), groups::scopes::named(scope), LIMITS_HOLD);
        let Some(violation) = search.discoveries.first() else { panic!("{fault:?} does not overspend") };
        println!("{fault:?}: {} states in {:.1?}: {:?}", search.states, search.elapsed, violation.steps);
    }
}
