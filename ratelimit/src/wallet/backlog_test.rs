//! Rows keep their names, however many there are.

use super::pair_test::{Pair, budget, row};
use super::reporter::{LARGE_BACKLOG_ROWS, MAX_BACKLOG_ROWS};
use super::*;
use crate::budget::Enforcement;
use crate::quota_state::rows::Rows;
use crate::window::Window;

fn pair() -> Pair {
    Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1)
}

fn key(consumer: &str, api_key: usize) -> RowKey {
    RowKey { consumer: RowKey::caller(consumer, Some(&api_key.to_string())), ..row().0 }
}

/// Serves a request without a budget, if the wallet has room for it.
fn serve(pair: &Pair, key: RowKey) -> bool {
    let wallet = &pair.wallets[0];
    let has_room = wallet.has_room_for(&key);
    if has_room {
        wallet.reserve(&[], pair.now()).unwrap().settle(&[], (key, row().1));
    }
    has_room
}

/// Offers twice the rows that a backlog holds, while no leader responds. Returns how many requests were served.
fn flood(pair: &mut Pair, key_of: impl Fn(usize) -> RowKey) -> usize {
    let mut served = 0;
    for number in 0..2 * MAX_BACKLOG_ROWS {
        served += usize::from(serve(pair, key_of(number)));
        pair.now += 1;
        drop(pair.wallets[0].tick(pair.now()));
    }
    served
}

fn without_leader() -> Pair {
    let mut pair = pair();
    pair.wallets[0] = Wallet::without_session();
    pair
}

fn report_all(pair: &mut Pair) {
    for _ in 0..20 {
        pair.advance(1_000);
    }
}

fn named_rows(rows: &Rows) -> usize {
    rows.rows().filter(|(key, _)| key.consumer != Rows::OTHER).count()
}

#[test]
fn a_burst_between_two_reports_keeps_its_names() {
    const USERS: usize = 5_000;
    let mut pair = pair();
    for user in 0..USERS {
        assert!(serve(&pair, key(&format!("user-{user}"), 0)));
    }
    report_all(&mut pair);
    assert_eq!(named_rows(pair.quota_state.rows()), USERS);
}

#[test]
fn a_full_backlog_refuses_requests_until_it_is_reported() {
    let mut pair = without_leader();
    let served = flood(&mut pair, |user| key(&format!("user-{user}"), 0));
    assert!((MAX_BACKLOG_ROWS..MAX_BACKLOG_ROWS * 9 / 8).contains(&served), "{served}");
    assert!(!pair.wallets[0].has_room_for(&key("newcomer", 0)));

    pair.wallets[0].resume(SessionId(1), pair.now());
    report_all(&mut pair);
    assert_eq!(named_rows(pair.quota_state.rows()), served);
    assert!(pair.wallets[0].has_room_for(&key("newcomer", 0)));
}

#[test]
fn a_consumer_that_fills_the_backlog_stops_only_itself() {
    let mut pair = without_leader();
    let served = flood(&mut pair, |api_key| key("shop", api_key));
    assert!((LARGE_BACKLOG_ROWS..MAX_BACKLOG_ROWS).contains(&served), "{served}");
    for (consumer, expected) in [("shop", false), ("sho", true), ("shop-2", true), ("ann", true)] {
        assert_eq!(serve(&pair, key(consumer, 0)), expected, "{consumer}");
    }
}

#[test]
fn rows_wait_in_the_wallet_while_the_ledger_has_no_room() {
    let mut pair = pair();
    pair.wallets[0].set_ledger_room(LedgerRoom::Scarce);
    pair.acquire(0, 1).expect("leases do not wait").settle(&[1], row());
    report_all(&mut pair);
    assert_eq!(named_rows(pair.quota_state.rows()), 0);

    pair.wallets[0].set_ledger_room(LedgerRoom::Ample);
    report_all(&mut pair);
    assert_eq!(named_rows(pair.quota_state.rows()), 1);

    pair.wallets[0].set_ledger_room(LedgerRoom::Scarce);
    assert!(serve(&pair, key("last", 0)));
    drop(pair.wallets[0].drain(pair.now()));
    report_all(&mut pair);
    assert_eq!(named_rows(pair.quota_state.rows()), 2, "a node that stops reports everything");
}

#[test]
fn the_ledger_is_short_of_room_long_before_a_row_loses_its_names() {
    let mut rows = Rows::default();
    rows.archive();
    let mut count = 0;
    while rows.room() == LedgerRoom::Ample {
        rows.add(&key("shop", count), &row().1);
        count += 1;
    }
    for api_key in count..2 * count {
        rows.add(&key("shop", api_key), &row().1);
    }
    assert_eq!(named_rows(&rows), 2 * count);
}
