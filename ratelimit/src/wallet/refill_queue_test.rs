//! Tests of the queue for refills.

use std::sync::Arc;

use super::{RefillBalance, RefillWait, RefillWaiter};
use crate::budget::{BucketName, Budget, BudgetId, Enforcement, Key, OnExhausted};
use crate::quota_state::command::SessionId;
use crate::selector::BudgetSelector;
use crate::time::NodeTime;
use crate::unit::{Amount, Unit};
use crate::wallet::denial::{DenialQuery, Denied};
use crate::wallet::{LocalBucket, Terms, Wallet};
use crate::window::{Rolling, Window};

const NOW: NodeTime = NodeTime(1);
const WAIT_MS: u64 = 5_000;

/// A bucket whose rest is in use, on one of `nodes` nodes.
fn contended(unit: Unit, per_minute: Amount, nodes: usize) -> (Budget, Arc<LocalBucket>) {
    let budget = Budget {
        name: "rate".to_owned(),
        covers: BudgetSelector::default(),
        per: Vec::new(),
        unit,
        limit: per_minute,
        window: Window::Rolling(Rolling { period_ms: 60_000, burst: per_minute }),
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    };
    let wallet = Wallet::new(SessionId(1));
    wallet.set_node_count(nodes);
    let name = BucketName { budget: BudgetId(1), key: Key::default() };
    let local_bucket = wallet.local_bucket(&name, &Terms::of(&budget)).unwrap();
    local_bucket.deny(DenialQuery { amount: 1, need: 1 }, Denied::Contended, NOW.plus(250), NOW);
    (budget, local_bucket)
}

/// Queues requests until one is refused. Returns their places, and when that one may retry.
fn fill(
    (budget, local_bucket): &(Budget, Arc<LocalBucket>),
    amount: Amount,
    unspent: Amount,
) -> (Vec<RefillWaiter>, u64) {
    local_bucket.current.load().usage.record_cost(amount);
    let mut waiters = Vec::new();
    loop {
        let balance = RefillBalance { available: 0, unspent };
        match local_bucket.wait_for_refill((budget, balance), amount, WAIT_MS, NOW) {
            RefillWait::Queued(waiter) => waiters.push(waiter),
            RefillWait::Refused { retry_ms } => return (waiters, retry_ms),
            RefillWait::Unbounded => panic!("the bucket has a queue"),
        }
    }
}

#[test]
fn only_as_many_wait_as_can_be_served() {
    #[rustfmt::skip]
    let cases = [
        // unit             per minute  nodes  amount  unspent  wait  retry_ms   why
        (Unit::Requests,            60,     1,      1,      20,    4,    1_000), // running requests give nothing back
        (Unit::Requests,           600,     4,      1,       0,   10,      100), // each node has its part of the refills
        (Unit::Requests,            60,     9,      1,       0,    1,    2_000), // one may wait for any refill
        (Unit::Requests,             6,     1,      1,       0,    0,   10_000), // no refill comes in time
        (Unit::TotalTokens,      6_000,     1,    100,       0,    4,    1_000),
        (Unit::TotalTokens,      6_000,     1,    100,     300,    7,    1_000), // running requests may use less
    ];
    for (unit, per_minute, nodes, amount, unspent, wait, expected_ms) in cases {
        let (waiters, retry_ms) = fill(&contended(unit, per_minute, nodes), amount, unspent);
        assert_eq!((waiters.len(), retry_ms), (wait, expected_ms), "{per_minute} on {nodes} nodes");
    }
}

#[test]
fn requests_move_up_as_earlier_ones_leave() {
    let bucket = contended(Unit::Requests, 60, 1);
    let (mut waiters, _) = fill(&bucket, 1, 0);
    let places = |waiters: &[RefillWaiter]| -> Vec<Amount> {
        waiters.iter().map(Some).chain([None]).map(|waiter| bucket.1.queued_ahead(waiter)).collect()
    };
    assert_eq!(places(&waiters), [0, 1, 2, 3, 4]);
    waiters.remove(0);
    assert_eq!(places(&waiters), [0, 1, 2, 3]);
    waiters.clear();
    assert_eq!(places(&waiters), [0]);
}

#[test]
fn nobody_waits_for_a_limit_on_requests_while_refusals_continue() {
    #[rustfmt::skip]
    let cases = [
        // unit             alone  after_ms  waits  why
        (Unit::Requests,    false,    1_000, false),
        (Unit::Requests,    false,    2_000, true),  // the overload was only a burst
        (Unit::Requests,    true,     1_000, true),  // no neighbour takes the refills
        (Unit::TotalTokens, false,    1_000, true),  // small requests would starve a large one
    ];
    for (unit, is_alone, after_ms, waits) in cases {
        let bucket @ (budget, local_bucket) = &contended(unit, 60, 1);
        local_bucket.current.load().shared.set_keeps_stock(is_alone);
        drop(fill(bucket, 1, 0));
        let now = NOW.plus(after_ms);
        local_bucket.deny(DenialQuery { amount: 1, need: 1 }, Denied::Contended, now.plus(250), now);
        let wait = local_bucket.wait_for_refill(
            (budget, RefillBalance { available: 0, unspent: 0 }),
            1,
            WAIT_MS,
            now,
        );
        assert_eq!(matches!(wait, RefillWait::Queued(_)), waits, "{:?} after {after_ms} ms", budget.unit);
    }
}
