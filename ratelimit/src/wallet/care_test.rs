//! The reporter's background work: reports, prefetches and eviction of unused local buckets.

use super::pair_test::{Pair, budget, minute, row};
use super::*;
use crate::budget::{BudgetId, Enforcement, Key};
use crate::quota_state::command::{Command, LeaseId, Target};
use crate::quota_state::outcome::{BatchVerdict, ItemResponse, Rejected};
use crate::quota_state::rows::RowKey;
use crate::time::Timestamp;
use crate::unit::{MAX_AMOUNT, Unit};
use crate::window::Window;

fn named(key: &str) -> BucketName {
    BucketName { budget: BudgetId(1), key: Key(key.into()) }
}

fn terms(enforcement: Enforcement) -> Terms {
    Terms {
        unit: Unit::TotalTokens,
        enforcement,
        limit: 1_000_000,
        refill: crate::window::Refill::Rarely,
        idle_ms: None,
        has_slots: false,
        stock_ms: None,
        max_parallel_stock: 0,
    }
}

#[test]
fn steady_spend_is_reported_once_per_period() {
    let mut pair = Pair::new(&budget(1_000_000, Window::Lifetime, Enforcement::Strict), 1);
    let mut before = 0;
    for at in 0..2_000 {
        if at == 1_000 {
            before = pair.batches;
        }
        pair.acquire(0, 1).expect("plenty").settle(&[1], row());
        pair.now += 10;
        drop(pair.wallets[0].tick(pair.now()));
        let Some(batch) = pair.wallets[0].poll(pair.now()) else { continue };
        pair.reserve(0, 1).expect("plenty").settle(&[1], row()); // While the batch is in flight.
        let response = pair.respond(batch);
        drop(pair.wallets[0].handle(&response, pair.now()));
    }
    let report_count = pair.batches - before;
    assert!((10..=14).contains(&report_count), "{report_count} batches in ten seconds");
}

#[test]
fn small_spend_is_reported_less_often() {
    // Spend per second, and the expected number of reports per minute.
    for (amount, report_count) in [(100, 55..=60), (99, 28..=32), (1, 2..=3)] {
        let mut pair = Pair::new(&budget(1_000_000, Window::Lifetime, Enforcement::Strict), 1);
        let mut reported = 0;
        let mut times = 0;
        pair.acquire(0, amount).expect("plenty").settle(&[amount], row());
        for step in 0..600 {
            pair.now += 100;
            if step % 10 == 0 {
                pair.reserve(0, amount).expect("plenty").settle(&[amount], row());
            }
            drop(pair.wallets[0].tick(pair.now()));
            let Some(batch) = pair.wallets[0].poll(pair.now()) else { continue };
            for item in &batch.items {
                times += u32::from(item.settled > reported);
                reported = item.settled;
            }
            let response = pair.respond(batch);
            drop(pair.wallets[0].handle(&response, pair.now()));
        }
        assert!(report_count.contains(&times), "{amount} a second: told {times} times");
    }
}

#[test]
fn small_one_off_spend_is_eventually_reported() {
    let mut pair = Pair::new(&budget(1_000_000, Window::Lifetime, Enforcement::Strict), 1);
    pair.acquire(0, 1).expect("plenty").settle(&[1], row());
    let mut reported = Vec::new();
    for step in 0..600 {
        if step == 50 {
            pair.reserve(0, 1).expect("plenty").settle(&[1], row());
        }
        pair.now += 100;
        drop(pair.wallets[0].tick(pair.now()));
        let Some(batch) = pair.wallets[0].poll(pair.now()) else { continue };
        reported
            .extend(batch.items.iter().map(|item| (step, item.settled)).filter(|(_, settled)| *settled > 1));
        let response = pair.respond(batch);
        drop(pair.wallets[0].handle(&response, pair.now()));
    }
    let (step, settled) = reported[0];
    assert_eq!(settled, 2);
    assert!((200..=350).contains(&step), "told {} ms after it was spent", (step - 50) * 100);
}

#[test]
fn rows_of_many_users_are_reported_less_often_without_loss() {
    // Users that call every second, and the expected number of batches with rows in 30 s.
    for (users, report_count) in [(50, 28..=30), (1_000, 5..=7)] {
        let mut pair = Pair::new(&budget(MAX_AMOUNT, Window::Lifetime, Enforcement::Strict), 1);
        let mut requests = 0;
        let mut times = 0;
        for step in 0..300 {
            for user in (0..users).filter(|user| user % 10 == step % 10) {
                let (key, row) = row();
                let key = RowKey { consumer: user.to_string(), ..key };
                pair.acquire(0, 1).expect("plenty").settle(&[1], (key, row));
            }
            pair.now += 100;
            drop(pair.wallets[0].tick(pair.now()));
            let Some(batch) = pair.wallets[0].poll(pair.now()) else { continue };
            times += u32::from(!batch.rows.is_empty());
            requests += batch.rows.iter().map(|(_, row)| row.requests).sum::<u64>();
            let response = pair.respond(batch);
            drop(pair.wallets[0].handle(&response, pair.now()));
        }
        assert!(report_count.contains(&times), "{users} users: told {times} times");
        drop(pair.wallets[0].drain(pair.now()));
        while let Some(batch) = pair.wallets[0].poll(pair.now()) {
            requests += batch.rows.iter().map(|(_, row)| row.requests).sum::<u64>();
            let response = pair.respond(batch);
            drop(pair.wallets[0].handle(&response, pair.now()));
        }
        assert_eq!(requests, 30 * users, "{users} users");
    }
}

#[test]
fn a_prefetch_that_was_refused_is_tried_again() {
    let mut pair = Pair::new(&budget(1_000, minute(), Enforcement::Strict), 1);
    let mut refused = 0;
    while pair.now < 59_900 {
        pair.acquire(0, 1).expect("plenty").settle(&[1], row());
        pair.now += 100;
        drop(pair.wallets[0].tick(pair.now()));
        let Some(batch) = pair.wallets[0].poll(pair.now()) else { continue };
        let mut response = pair.respond(batch.clone());
        for (item, item_response) in batch.items.iter().zip(&mut response.items) {
            // The quota state has no capacity for another bucket until 5 s before the window ends.
            if matches!(item.target, Target::Next(_)) && pair.now < 55_000 {
                *item_response = ItemResponse::Rejected(Rejected::full("buckets", 1));
                refused += 1;
            }
        }
        drop(pair.wallets[0].handle(&response, pair.now()));
    }
    assert!((1..=2).contains(&refused), "not at every look: {refused}");
    pair.now = 60_000;
    drop(pair.wallets[0].tick(pair.now()));
    pair.reserve(0, 1).expect("nobody waits when the window begins").release();
}

#[test]
fn local_bucket_is_kept_while_its_lease_request_is_in_flight() {
    let pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1);
    let wallet = Arc::clone(&pair.wallets[0]);
    let first = wallet.local_bucket(&named("first"), &terms(Enforcement::Strict)).unwrap();
    let Enqueued::Pending(ticket) =
        wallet.enqueue(&[Portion { local_bucket: &first, amount: 5 }], NodeTime(9_000), pair.now())
    else {
        panic!("nothing is leased yet")
    };
    let mut pair = pair;
    let batch = wallet.poll(pair.now()).expect("somebody waits");
    wallet.cancel(ticket);
    drop(first);
    wallet.reporter.lock().sweep(64);
    let second = wallet.local_bucket(&named("second"), &terms(Enforcement::Strict)).unwrap();
    let response = pair.respond(batch);
    drop(wallet.handle(&response, pair.now()));
    assert_eq!(second.avail(pair.now()), 0, "what came was the first one's");
    assert_eq!(wallet.stats().leases, 1);
}

#[test]
fn only_unused_local_buckets_are_evicted() {
    let mut pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1);
    let wallet = Arc::clone(&pair.wallets[0]);
    let known = || wallet.stats().local_buckets;
    let sweep = || (0..3).for_each(|_| wallet.reporter.lock().sweep(64));
    let before = known();
    let kept = wallet.local_bucket(&named("kept"), &terms(Enforcement::Strict)).unwrap();
    drop(wallet.local_bucket(&named("unused"), &terms(Enforcement::Strict)).unwrap());
    assert_eq!(known(), before + 2);
    sweep();
    assert_eq!(known(), before + 1, "one that nobody keeps");
    pair.local_buckets[0] = kept;
    pair.acquire(0, 5).expect("plenty").settle(&[5], row());
    let name = pair.local_buckets[0].name().clone();
    pair.local_buckets[0] = wallet.local_bucket(&named("other"), &terms(Enforcement::Strict)).unwrap();
    sweep();
    assert_eq!(known(), before + 1, "one with a lease is kept, one without is not");
    for _ in 0..130 {
        pair.advance(1_000);
    }
    sweep();
    assert_eq!((known(), wallet.stats().leases), (before, 0), "its lease went back unused");
    let again = wallet.local_bucket(&name, &terms(Enforcement::Strict)).unwrap();
    assert_eq!(again.avail(pair.now()), 0);
}

#[test]
fn unknown_lease_rejection_keeps_the_allowance() {
    for enforcement in [Enforcement::Shadow, Enforcement::Bounded { per_node: 50 }] {
        let mut pair = Pair::new(&budget(1_000, Window::Lifetime, enforcement), 1);
        let held = pair.acquire(0, 30).expect("lent");
        pair.advance(10);
        pair.advance(10);
        held.settle(&[30], row());
        pair.now += 1_000;
        let batch = pair.wallets[0].poll(pair.now()).expect("a report is due");
        assert!(!batch.items.is_empty());
        let items = batch.items.iter().map(|_| ItemResponse::Rejected(Rejected::UnknownLease)).collect();
        let session = batch.session;
        let sequence = batch.sequence;
        let verdict = BatchVerdict::Applied;
        let response = BatchResponse { session, sequence, at: Timestamp(pair.now), verdict, items };
        drop(pair.wallets[0].handle(&response, pair.now()));
        pair.reserve(0, 20).expect("what was not lent before can be lent still").release();
    }
}

#[test]
fn shadow_allowance_survives_repeated_mode_changes() {
    let pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Shadow), 1);
    let name = pair.local_buckets[0].name().clone();
    for _ in 0..20 {
        for enforcement in [Enforcement::Strict, Enforcement::Shadow] {
            pair.wallets[0].local_bucket(&name, &terms(enforcement)).unwrap();
        }
    }
    assert_eq!(pair.local_buckets[0].avail(pair.now()), MAX_AMOUNT);
}

#[test]
fn system_suspend_does_not_inflate_the_retry_delay() {
    let mut pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1);
    let portions = [Portion { local_bucket: &pair.local_buckets[0], amount: 1 }];
    assert!(matches!(pair.wallets[0].enqueue(&portions, NodeTime(9_000), pair.now()), Enqueued::Pending(_)));
    let batch = pair.wallets[0].poll(pair.now()).expect("somebody waits");
    let response = pair.respond(batch);
    pair.now += 8 * 60 * 60 * 1_000;
    drop(pair.wallets[0].handle(&response, pair.now()));
    let lost = pair.wallets[0].poll(pair.now()).expect("a heartbeat is overdue");
    pair.now += 10_000;
    assert_eq!(pair.wallets[0].poll(pair.now()), Some(lost), "once more");
}

#[test]
fn covered_overrun_restores_the_allowance() {
    let mut pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Bounded { per_node: 50 }), 1);
    pair.apply(&Command::SetBudget(Box::new(budget(
        60,
        Window::Lifetime,
        Enforcement::Bounded { per_node: 50 },
    ))));
    let allowance = |pair: &Pair| pair.local_buckets[0].current.load().balance.allowance.avail();
    // Leases pay for all 60. The next 50 come from the allowance and cannot be covered.
    let mut spent = 0;
    while let Ok(hold) = pair.acquire(0, 10) {
        hold.settle(&[10], row());
        spent += 10;
        pair.advance(1_000);
    }
    assert_eq!((spent, allowance(&pair)), (110, 0), "60 and the allowance, to the last");
    pair.advance(1_000);
    assert_eq!(allowance(&pair), 0, "nothing made it whole");
    // The limit is raised: 30 of the 50 can be paid for now.
    let raised = budget(90, Window::Lifetime, Enforcement::Bounded { per_node: 50 });
    pair.apply(&Command::SetBudget(Box::new(raised)));
    pair.deliver();
    let asked = |pair: &mut Pair| {
        for _ in 0..24 {
            let portions = [Portion { local_bucket: &pair.local_buckets[0], amount: 50 }];
            drop(pair.wallets[0].enqueue(&portions, pair.now().plus(100), pair.now()));
            drop(pair.advance(500));
        }
    };
    asked(&mut pair);
    assert_eq!(allowance(&pair), 30, "as much as was covered, and no more");
    asked(&mut pair);
    assert_eq!(allowance(&pair), 30, "and only once");
    pair.acquire(0, 30).expect("it may be lent again").settle(&[30], row());
    assert!(pair.acquire(0, 1).is_err(), "never more than 50 beyond the limit");
}

#[test]
fn notification_for_an_unknown_lease_is_ignored() {
    let pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1);
    let lease = LeaseId { index: 9, generation: 9 };
    for why in [
        crate::quota_state::outcome::NotificationReason::Recalled,
        crate::quota_state::outcome::NotificationReason::Changed,
    ] {
        pair.wallets[0].notify(&LeaseNotification { session: SessionId(1), lease, reason: why }, pair.now());
    }
    assert!(!pair.wallets[0].is_urgent());
}

#[test]
fn nearly_exhausted_budget_is_reported_more_often() {
    #[rustfmt::skip]
    let cases = [
        // enforcement                           spent  told   why
        (Enforcement::Strict,                    500,   1..=2, "half is left"),
        (Enforcement::Strict,                    880,   1..=2, "12 % are left"),
        (Enforcement::Strict,                    910,   9..=11, "9 % are left"),
        (Enforcement::Bounded { per_node: 1 },   910,   9..=11, "the same"),
        (Enforcement::Shadow,                    910,   1..=2, "nobody waits for it"),
    ];
    for (enforcement, spent, report_count, why) in cases {
        let mut pair = Pair::new(&budget(1_000, Window::Lifetime, enforcement), 1);
        // The whole budget is leased, so batches carry only reports.
        let all = pair.acquire(0, 1_000).expect("all of it");
        all.settle(&[spent], row());
        for _ in 0..30 {
            drop(pair.advance(100));
        }
        let mut reports = 0;
        for _ in 0..100 {
            if pair.now.is_multiple_of(50) {
                pair.acquire(0, 1).expect("on the lease").settle(&[1], row());
            }
            pair.now += 10;
            drop(pair.wallets[0].tick(pair.now()));
            let Some(batch) = pair.wallets[0].poll(pair.now()) else { continue };
            reports += usize::from(batch.items.iter().any(|item| item.settled + item.overrun > 0));
            let response = pair.respond(batch);
            drop(pair.wallets[0].handle(&response, pair.now()));
        }
        assert!(report_count.contains(&reports), "{why}: told {reports} times in a second");
    }
}
