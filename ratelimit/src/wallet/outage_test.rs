//! A wallet that starts, or takes over from another, while no leader can be reached.

use super::pair_test::{Pair, budget, row};
use super::*;
use crate::budget::{BudgetId, Enforcement};
use crate::quota_state::rows::RowKey;
use crate::window::Window;

/// Replaces the pair's wallet by one that has no session yet.
fn without_session(enforcement: Enforcement) -> Pair {
    let budget = budget(1_000_000, Window::Lifetime, enforcement);
    let mut pair = Pair::new(&budget, 1);
    let name = pair.local_buckets[0].name().clone();
    pair.wallets[0] = Wallet::without_session();
    pair.local_buckets[0] = pair.wallets[0].local_bucket(&name, &Terms::of(&budget)).unwrap();
    pair
}

#[test]
fn a_strict_budget_is_refused_until_there_is_a_session() {
    let mut pair = without_session(Enforcement::Strict);
    assert_eq!(pair.acquire(0, 1).unwrap_err(), RefusalReason::Unreachable);
    pair.wallets[0].resume(SessionId(1), pair.now());
    assert!(pair.acquire(0, 1).is_ok());
}

#[test]
fn usage_from_before_the_session_is_charged_under_its_own_names() {
    const USERS: u64 = 10_000;
    let mut pair = without_session(Enforcement::Shadow);
    for user in 0..USERS {
        let (key, usage) = row();
        let key = RowKey { consumer: format!("user-{user}"), ..key };
        pair.reserve(0, 5).unwrap().settle(&[3], (key, usage));
        pair.advance(1);
    }
    assert_eq!(pair.batches, 0);

    pair.wallets[0].resume(SessionId(1), pair.now());
    for _ in 0..20 {
        pair.advance(1_000);
    }
    assert_eq!(pair.quota_state.total_spent(BudgetId(1)), 3 * USERS);
    assert_eq!(pair.quota_state.rows().rows().count() as u64, USERS);
}

#[test]
fn a_wallet_that_leaves_standby_asks_its_leader_at_once_and_only_once() {
    let mut pair = Pair::new(&budget(1_000_000, Window::Lifetime, Enforcement::Strict), 1);
    pair.wallets[0].set_heartbeats(Heartbeats::WithLeases);
    let _running = pair.acquire(0, 1).unwrap();
    pair.advance(1_000);
    let before = pair.batches;

    for _ in 0..10 {
        pair.wallets[0].set_heartbeats(Heartbeats::Always);
        pair.advance(10);
        assert_eq!(pair.batches, before + 1);
    }
}
