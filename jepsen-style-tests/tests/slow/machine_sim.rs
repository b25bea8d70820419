//! Runs the scenarios with lost machines and a wrong clock, and shows that their checks can fail.

use tollgate_jepsen::machine_sim::{losses, wrong_clock};
use tollgate_ratelimit::fault::PlantedFault;
use tollgate_ratelimit::quota_state::{Behavior, OldRule};

#[test]
fn a_lost_node_forfeits_only_what_its_traffic_explains() {
    for seed in 0..10 {
        assert_eq!(losses::run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn leases_that_are_sized_by_the_limit_are_detected() {
    if !crate::has_planted_faults() {
        return;
    }
    let violation = losses::run(0, Some(PlantedFault::LeaseSizedByLimit)).unwrap_err();
    assert_eq!(violation.property, "loss is bounded", "{violation}");
}

#[test]
fn a_wrong_clock_stops_no_rate_limit_and_reopens_no_window() {
    for seed in 0..6 {
        assert_eq!(wrong_clock::run(seed, Behavior::CURRENT), Ok(()), "seed {seed}");
    }
}

#[test]
fn time_that_stands_still_is_detected() {
    let violation = wrong_clock::run(0, Behavior::CURRENT.with(OldRule::TimeStopsWhileAhead)).unwrap_err();
    assert_eq!(violation.property, "rate limits keep serving", "{violation}");
}
