//! A reader of the ledger can wait for the rows that a wallet has.

use super::pair_test::{Pair, budget, row};
use super::*;
use crate::budget::{BudgetId, Enforcement};
use crate::quota_state::limits::MAX_BATCH_ROWS;
use crate::test_rng::TestRng;
use crate::window::Window;

/// A wallet whose next regular report is a second away.
fn pair() -> Pair {
    let mut pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1);
    pair.advance(0);
    pair
}

fn serve(pair: &Pair, user: u64) {
    let key = RowKey { consumer: format!("user-{user}"), ..row().0 };
    pair.wallets[0].reserve(&[], pair.now()).unwrap().settle(&[], (key, row().1));
}

fn requests_in_ledger(pair: &Pair) -> u64 {
    pair.quota_state.rows().rows().map(|(_, row)| row.requests).sum()
}

#[test]
fn awaited_rows_are_reported_before_their_interval() {
    let mut pair = pair();
    assert!(pair.wallets[0].report_rows().is_none(), "there is nothing to wait for");
    serve(&pair, 0);
    pair.advance(200);
    assert_eq!(requests_in_ledger(&pair), 0);

    let rows = pair.wallets[0].report_rows().unwrap();
    assert!(!pair.wallets[0].has_reported(rows));
    pair.advance(0);
    assert!(pair.wallets[0].has_reported(rows));
    assert_eq!(requests_in_ledger(&pair), 1);
}

#[test]
fn an_early_report_has_the_spend_of_its_rows() {
    let mut pair = pair();
    pair.acquire(0, 100).unwrap().settle(&[100], row());
    pair.wallets[0].report_rows().unwrap();
    pair.advance(100);
    assert_eq!(requests_in_ledger(&pair), 1);
    assert_eq!(pair.quota_state.total_spent(BudgetId(1)), 100);
}

#[test]
fn a_busy_reader_adds_at_most_ten_batches_a_second() {
    let mut pair = pair();
    let batches_before = pair.batches;
    for user in 0..1_000 {
        serve(&pair, user);
        pair.wallets[0].report_rows().unwrap();
        pair.advance(1);
    }
    assert_eq!(pair.batches - batches_before, 10);
}

#[test]
fn nobody_waits_for_rows_that_the_ledger_has_no_room_for() {
    let pair = pair();
    serve(&pair, 0);
    pair.wallets[0].set_ledger_room(LedgerRoom::Scarce);
    assert!(pair.wallets[0].report_rows().is_none());
}

#[test]
fn rows_of_a_refused_batch_are_awaited_until_they_are_sent_again() {
    let mut pair = pair();
    // Rows are sent in the order of their keys, so this one goes last.
    serve(&pair, 99_999);
    let rows = pair.wallets[0].report_rows().unwrap();
    pair.now += 100;
    let batch = pair.wallets[0].poll(pair.now()).unwrap();
    let too_large = pair.respond(Batch { rows: vec![row(); MAX_BATCH_ROWS + 1], ..batch });
    drop(pair.wallets[0].handle(&too_large, pair.now()));

    (0..MAX_BATCH_ROWS as u64).for_each(|user| serve(&pair, user));
    pair.advance(5_000);
    assert!(!pair.wallets[0].has_reported(rows));
    pair.advance(0);
    assert!(pair.wallets[0].has_reported(rows));
}

#[test]
fn reported_rows_are_in_the_ledger_whatever_happens_to_the_batches() {
    for seed in 0..20 {
        let mut rng = TestRng(seed);
        let mut pair = pair();
        let wallet = Arc::clone(&pair.wallets[0]);
        let mut served = 0;
        // What each reader waits for, and how many requests had been served when it came.
        let mut readers = Vec::new();
        for _ in 0..200 {
            let burst = if rng.below(100) == 0 { MAX_BATCH_ROWS as u64 + 1 } else { rng.below(2) };
            (0..burst).for_each(|user| serve(&pair, user));
            served += burst;
            if rng.below(4) == 0 {
                match wallet.report_rows() {
                    Some(rows) => readers.push((rows, served)),
                    None => assert_eq!(requests_in_ledger(&pair), served, "seed {seed}"),
                }
            }
            pair.now += rng.below(300);
            exchange_unreliably(&mut pair, &mut rng);
            for (_, expected) in readers.extract_if(.., |(rows, _)| wallet.has_reported(*rows)) {
                assert!(requests_in_ledger(&pair) >= expected, "seed {seed}");
            }
        }

        for _ in 0..20 {
            pair.advance(1_000);
        }
        assert!(readers.iter().all(|(rows, _)| wallet.has_reported(*rows)), "seed {seed}");
    }
}

/// Sends the batch that is due. It may be lost, lose its response, or be refused as too large.
fn exchange_unreliably(pair: &mut Pair, rng: &mut TestRng) {
    let Some(mut batch) = pair.wallets[0].poll(pair.now()) else { return };
    match rng.below(8) {
        0 => return,
        1 => batch.rows = vec![row(); MAX_BATCH_ROWS + 1],
        _ => {}
    }
    let response = pair.respond(batch);
    if rng.below(8) > 0 {
        drop(pair.wallets[0].handle(&response, pair.now()));
    }
}
