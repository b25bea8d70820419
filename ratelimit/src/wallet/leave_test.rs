//! A draining node returns all leases and reports all usage, even if messages are lost.

use super::pair_test::{Pair, budget, row};
use super::*;
use crate::budget::{BudgetId, Enforcement};
use crate::window::Window;

#[test]
fn drain_waits_for_every_request_row() {
    let mut pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1);
    let wallet = Arc::clone(&pair.wallets[0]);
    let uncovered = wallet.reserve(&[], pair.now()).expect("no budget covers it");
    let spending = pair.acquire(0, 10).expect("plenty").spend(&[10]);
    let dropped = pair.acquire(0, 10).expect("plenty");
    let mut absorbing = pair.acquire(0, 10).expect("plenty");
    absorbing.merge(pair.acquire(0, 10).expect("plenty"));
    let _ = wallet
        .reserve(&[Portion { local_bucket: &pair.local_buckets[0], amount: 5_000 }], pair.now())
        .unwrap_err();
    drop(wallet.drain(pair.now()));
    let mut pass = || (0..5).for_each(|_| drop(pair.advance(10)));
    dropped.release();
    absorbing.settle(&[20], row());
    pass();
    assert!(!wallet.drained(), "two have no row yet");
    spending.record(row());
    pass();
    assert!(!wallet.drained(), "one has no row yet");
    uncovered.settle(&[], row());
    pass();
    assert!(wallet.drained());
    assert_eq!(pair.quota_state.rows().rows().map(|(_, row)| row.requests).sum::<u64>(), 3);
}

#[test]
fn a_drained_wallet_stays_drained_when_a_heartbeat_is_due() {
    let mut pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1);
    let wallet = Arc::clone(&pair.wallets[0]);
    pair.acquire(0, 10).expect("plenty").settle(&[10], row());
    drop(wallet.drain(pair.now()));
    (0..5).for_each(|_| drop(pair.advance(10)));
    assert!(wallet.drained());

    assert!(wallet.poll(pair.now().plus(3_600_000)).is_none());
    assert!(wallet.drained());
}

#[test]
fn lost_responses_only_delay_draining() {
    for lost_each in 1..=3 {
        for enforcement in [Enforcement::Strict, Enforcement::Bounded { per_node: 50 }] {
            let mut pair = Pair::new(&budget(1_000, Window::Lifetime, enforcement), 1);
            let wallet = Arc::clone(&pair.wallets[0]);
            let open = pair.acquire(0, 40).expect("plenty");
            drop(pair.acquire(0, 10).expect("plenty").spend(&[10]));
            drop(wallet.drain(pair.now()));
            let mut open = Some(open);
            for at in 0..200 {
                pair.now += 100;
                drop(wallet.tick(pair.now()));
                let Some(batch) = wallet.poll(pair.now()) else { continue };
                let response = pair.respond(batch);
                if at % (lost_each + 1) == 0 {
                    drop(wallet.handle(&response, pair.now()));
                    drop(wallet.handle(&response, pair.now()));
                }
                if at > 20
                    && let Some(open) = open.take()
                {
                    assert!(!wallet.drained(), "a request is running");
                    open.settle(&[35], row());
                }
            }
            let spent = pair.quota_state.total_spent(BudgetId(1));
            assert!(wallet.drained(), "{lost_each} {enforcement:?}: {:?}", wallet.stats());
            assert_eq!(spent, 45, "{lost_each} {enforcement:?}: to the last unit");
            assert!(pair.quota_state.buckets().all(|bucket| bucket.outstanding == 0));
        }
    }
}
