//! The size of a lease, which is what the loss of its node costs.

use super::pair_test::{Pair, budget, minute, row};
use super::{ExpectedGrowth, Portion};
use crate::budget::Enforcement;
use crate::unit::Amount;
use crate::window::{Rolling, Window};

const LIMIT: Amount = 100_000_000;

fn lifetime() -> Pair {
    Pair::new(&budget(LIMIT, Window::Lifetime, Enforcement::Strict), 1)
}

/// The amount that the quota state would forfeit if all nodes were lost now.
fn at_risk(pair: &Pair) -> Amount {
    pair.quota_state.buckets().map(|bucket| bucket.outstanding).sum()
}

fn pass(pair: &mut Pair, ms: u64) {
    for _ in 0..ms / 10 {
        pair.advance(10);
    }
}

#[test]
fn a_first_lease_follows_the_request_and_not_the_limit() {
    let rolling_day = Window::Rolling(Rolling { period_ms: 86_400_000, burst: LIMIT });
    #[rustfmt::skip]
    let rows = [
        // window          request    lease      why
        (Window::Lifetime, 1,         101,       "a hundred more such requests"),
        (Window::Lifetime, 1_000_000, 1_010_000, "a negligible amount beyond a large request"),
        (rolling_day,      1_000_000, 1_010_000, "a day refills slowly too"),
        (minute(),         1,         100,       "a hundred such requests"),
        (minute(),         1_000_000, 5_000_000, "a loss lasts for a minute at most"),
    ];
    for (window, request, lease, why) in rows {
        let mut pair = Pair::new(&budget(LIMIT, window, Enforcement::Strict), 1);
        let _running = pair.acquire(0, request).unwrap();
        pass(&mut pair, 1_500);
        assert_eq!(at_risk(&pair), lease, "{why}");
    }
}

#[test]
fn what_a_large_reservation_did_not_spend_is_returned_within_seconds() {
    let mut pair = lifetime();
    pair.acquire(0, 1_280_000).unwrap().settle(&[500], row());
    pass(&mut pair, 7_000);
    assert_eq!(at_risk(&pair), 20_000);
}

#[test]
fn a_larger_limit_does_not_put_more_at_risk() {
    for limit in [100 * LIMIT, 10_000 * LIMIT] {
        let mut pair = Pair::new(&budget(limit, Window::Lifetime, Enforcement::Strict), 1);
        for _ in 0..10 {
            pair.acquire(0, 20_000).unwrap().settle(&[100], row());
            pass(&mut pair, 1_000);
        }
        assert!(at_risk(&pair) <= 3 * 20_000, "{} of {limit}", at_risk(&pair));
    }
}

#[test]
fn a_caller_with_an_output_cap_finds_a_lease_after_a_pause() {
    let mut pair = lifetime();
    pair.acquire(0, 41_000).unwrap().settle(&[500], row());
    pass(&mut pair, 20_000);
    assert!(pair.reserve(0, 41_000).is_ok());
}

#[test]
fn a_lease_shrinks_after_a_burst_to_what_the_remaining_traffic_needs() {
    let mut pair = lifetime();
    let burst: Vec<_> = (0..20).map(|_| pair.acquire(0, 1_000_000).unwrap()).collect();
    for request in burst {
        request.settle(&[100], row());
    }
    for _ in 0..20 {
        pair.reserve(0, 1_000_000).expect("the lease still covers one request").settle(&[100], row());
        pass(&mut pair, 500);
    }
    assert!(at_risk(&pair) < 1_030_000, "{}", at_risk(&pair));
}

#[test]
fn a_busy_node_holds_seconds_of_its_spending_and_outlasts_an_election() {
    const PER_SECOND: Amount = 100_000;
    let mut pair = lifetime();
    for step in 0..6_000 {
        pair.acquire(0, 2_000).unwrap().settle(&[PER_SECOND / 100], row());
        pair.advance(10);
        assert!(at_risk(&pair) <= 12 * PER_SECOND, "step {step}: {}", at_risk(&pair));
        let avail = pair.local_buckets[0].avail(pair.now());
        assert!(step < 1_000 || avail >= 3 * PER_SECOND, "step {step}: {avail}");
    }
}

/// Announces a stream at the first node, and waits until it may start.
fn expect_stream(pair: &mut Pair, amount: Amount) -> ExpectedGrowth {
    let growth = ExpectedGrowth::new([Portion { local_bucket: &pair.local_buckets[0], amount }]);
    for _ in 0..3 {
        if growth.request_leases(pair.now()) {
            return growth;
        }
        pair.advance(10);
    }
    panic!("the stream still waits after two round trips")
}

#[test]
fn a_stream_grows_without_the_leader_and_its_lease_goes_back_afterwards() {
    let mut pair = lifetime();
    let growth = expect_stream(&mut pair, 1_500_000);
    let mut stream = pair.acquire(0, 100_000).unwrap();
    for _ in 0..30 {
        stream.extend(&[100_000], pair.now()).expect("the lease is restocked in time");
        pass(&mut pair, 1_000);
    }
    for _ in 0..11 {
        pair.now += 1_000;
        stream.extend(&[100_000], pair.now()).expect("the lease outlasts a stall");
    }
    stream.release();
    drop(growth);
    pass(&mut pair, 7_000);
    assert!(at_risk(&pair) <= 20_000, "{}", at_risk(&pair));
}

#[test]
fn what_is_leased_for_a_stream_goes_to_a_node_that_needs_it() {
    let mut pair = Pair::new(&budget(60_000, Window::Lifetime, Enforcement::Strict), 2);
    let _first = expect_stream(&mut pair, 50_000);
    assert_eq!(at_risk(&pair), 10_000);
    let _everything = pair.acquire(1, 60_000).expect("the lease is recalled");
    let _second = expect_stream(&mut pair, 50_000);
    assert_eq!(pair.local_buckets[0].avail(pair.now()), 0);
}
