//! Edge cases: extreme numbers, long strings, unusual timing and lost messages.

use std::collections::BTreeSet;

use super::command::{Batch, BucketAdjustment, Item, Keep, Target};
use super::limits::MAX_ITEMS;
use super::outcome::{BatchVerdict, ItemResponse, NotificationReason, Rejected, Verdict};
use super::quota_state_test::{Harness, ask, budget, minute, name, report, until, written};
use super::rows::Change;
use super::*;
use crate::unit::{Amount, MAX_AMOUNT, Unit};
use crate::window::{Rolling, Window};
use crate::wire::snapshot::{Reader, Writer};

fn rolling(limit: Amount, burst: Amount) -> Budget {
    budget(limit, Window::Rolling(Rolling { period_ms: 60_000, burst }))
}

pub(super) fn set(budget: Budget) -> Command {
    Command::SetBudget(Box::new(budget))
}

pub(super) fn entry(id: &str, buckets: Vec<BucketAdjustment>, rows: Vec<(RowKey, Change)>) -> Command {
    let text = |text: &str| text.to_owned();
    Command::Adjust(Box::new(Adjustment {
        id: text(id),
        by: text("ops"),
        reason: text("why"),
        buckets,
        rows,
    }))
}

pub(super) fn change(window: Option<u64>, amount: i64) -> BucketAdjustment {
    BucketAdjustment { bucket: name(), window: window.map(Timestamp), amount }
}

pub(super) fn close(
    lease: super::command::LeaseId,
    settled: Amount,
    overrun: Amount,
    returned: Amount,
) -> Item {
    Item { keep: Keep::Close, ..report(lease, settled, overrun, returned) }
}

pub(super) fn free(harness: &Harness, start: u64) -> i128 {
    harness.quota_state.bucket(&name(), Timestamp(start)).expect("it is open").free
}

#[test]
fn cumulative_grants_stay_within_max_amount() {
    let mut harness = Harness::new(budget(MAX_AMOUNT, Window::Lifetime), 1);
    for round in 0..20 {
        let state = harness.ask(round, 1, MAX_AMOUNT, 0);
        assert!(state.granted <= MAX_AMOUNT, "a wallet takes no more: {state:?}");
        harness.send(round, 1, report(state.lease, 0, 0, state.granted));
    }
    assert_eq!(free(&harness, 0), i128::from(MAX_AMOUNT), "all of it came back");
}

#[test]
fn one_bucket_under_two_names_is_adjusted_within_its_bounds() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    let max = i64::try_from(MAX_AMOUNT).unwrap();
    for (id, amount) in [("a", max), ("b", -2 * max), ("c", i64::MAX), ("d", i64::MAX)] {
        harness.apply(1, &entry(id, vec![change(None, amount), change(Some(0), amount)], Vec::new()));
        let adjusted = harness.quota_state.bucket(&name(), Timestamp(0)).map_or(0, |view| view.adjusted);
        assert!(adjusted.unsigned_abs() <= MAX_AMOUNT, "{id}: {adjusted}");
    }
}

#[test]
fn debts_of_many_windows_add_up_without_overflow() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let mut leases = Vec::new();
    for window in 0..6 {
        let lease = harness.ask(window * 60, 1, 1, 1).lease;
        harness.send(window * 60, 1, report(lease, 0, MAX_AMOUNT, 0));
        leases.push(lease);
    }
    for lease in leases {
        harness.send(400, 1, close(lease, 0, MAX_AMOUNT, 0));
    }
    assert!(free(&harness, 360_000) < 0, "six windows of debt");
}

#[test]
fn a_debt_is_carried_until_it_is_paid() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let lease = harness.ask(0, 1, 100, 100).lease;
    harness.send(1, 1, close(lease, 100, 250, 0));
    for (at, left, why) in [(60, -150, "250 of debt"), (120, -50, "100 were paid"), (180, 50, "paid in full")]
    {
        harness.apply(at, &Command::Tick);
        assert_eq!(free(&harness, at * 1000), left, "{why}");
    }
    harness.apply(240, &Command::Tick);
    assert_eq!(harness.quota_state.buckets().count(), 0, "no debt is left");
}

#[test]
fn restored_replica_matches_the_original() {
    for adjusted in [0, 5] {
        let mut harness = Harness::new(rolling(60, 60), 2);
        let lease = harness.ask(0, 1, 60, 60).lease;
        harness.send(0, 1, close(lease, 60, 0, 0));
        if adjusted > 0 {
            harness.apply(0, &entry("credit", vec![change(None, adjusted)], Vec::new()));
        } else {
            harness.ask(1, 1, 30, 30);
        }
        harness.apply(100, &Command::Tick);
        if adjusted == 0 {
            harness.ask(101, 2, 60, 60);
            assert_eq!(harness.ask(101, 1, 10, 10).verdict, Verdict::Wait);
        }
        let bytes = written(&harness.quota_state);
        let mut other = QuotaState::read(&mut Reader::begin(bytes.as_slice()).unwrap(), 5).unwrap();
        for at in [170, 230] {
            let applied = harness.quota_state.apply(&Command::Tick, Timestamp(at * 1000));
            assert_eq!(other.apply(&Command::Tick, Timestamp(at * 1000)), applied, "at {at}");
            assert_eq!(written(&other), written(&harness.quota_state), "at {at}, adjusted by {adjusted}");
        }
    }
}

#[test]
fn buckets_that_come_and_go_leave_nothing_behind() {
    let mut harness = Harness::new(rolling(1, 100), 1);
    for round in 0..50 {
        let lease = harness.ask(round, 1, 2, 2).lease;
        harness.send(round, 1, close(lease, 1, 0, 1));
    }
    let scheduled: usize = harness.quota_state.accounts.due.values().map(BTreeSet::len).sum();
    assert_eq!(scheduled, 1, "one bucket is looked at once");
}

#[test]
fn whatever_is_accepted_can_be_written() {
    let long = "x".repeat(2 << 20);
    let key = RowKey { consumer: long.clone(), model: String::new(), backend: String::new(), hour: 1 };
    let mut patterns = budget(1, Window::Lifetime);
    let matcher = crate::selector::Matcher {
        dimension: crate::selector::Dimension::User,
        patterns: vec!["x".repeat(256); 256],
    };
    patterns.covers.matchers = vec![matcher; 32];
    let commands = [
        (entry("rows", Vec::new(), vec![(key, Change::default())]), "a row's name"),
        (set(Budget { unit: Unit::Expression(long), ..budget(1, Window::Lifetime) }), "an expression"),
        (set(patterns), "patterns"),
    ];
    for (command, why) in commands {
        let mut quota_state = QuotaState::new(1);
        quota_state.apply(&command, Timestamp(1));
        let mut writer = Writer::begin([1; 16], Vec::new()).unwrap();
        assert_eq!(quota_state.write(&mut writer).err().map(|error| error.to_string()), None, "{why}");
    }
}

#[test]
fn refused_session_is_notified_even_after_a_report() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    let lease = harness.ask(0, 1, 100, 100).lease;
    harness.send(1, 1, report(lease, 90, 0, 0));
    assert_eq!(harness.ask(1, 1, 0, 10).verdict, Verdict::Held);
    harness.send(2, 1, report(lease, 100, 0, 0));
    harness.apply(3, &set(budget(200, Window::Lifetime)));
    assert_eq!(
        harness.notifications,
        [(SessionId(1), NotificationReason::Changed)],
        "the node has cached the refusal"
    );
}

#[test]
fn lost_recall_is_resent() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 2);
    harness.ask(0, 1, 100, 100);
    assert_eq!(harness.ask(1, 2, 10, 10).verdict, Verdict::Wait);
    assert_eq!(harness.notifications, [(SessionId(1), NotificationReason::Recalled)]);
    assert_eq!(harness.ask(1, 2, 10, 10).verdict, Verdict::Wait);
    assert_eq!(harness.notifications, [], "not resent on every request");
    assert_eq!(harness.ask(2, 2, 10, 10).verdict, Verdict::Wait);
    assert_eq!(
        harness.notifications,
        [(SessionId(1), NotificationReason::Recalled)],
        "it had time to answer"
    );
}

#[test]
fn a_smaller_burst_is_in_force_at_once() {
    let mut harness = Harness::new(rolling(60, 1_000), 2);
    harness.ask(0, 1, 100, 100);
    harness.apply(1, &set(rolling(60, 10)));
    assert_eq!(free(&harness, 0), -90, "100 are out, and 10 may be");
    let lease = harness.ask(1, 1, 0, 0).lease;
    harness.send(1, 1, report(lease, 0, 0, 100));
    assert_eq!(free(&harness, 0), 10);
}

#[test]
fn rolling_window_in_debt_returns_a_retry_time() {
    let mut harness = Harness::new(rolling(60, 60), 1);
    harness.apply(0, &entry("debit", vec![change(None, -100)], Vec::new()));
    assert_eq!(harness.ask(0, 1, 5, 5).verdict, until(45), "40 of debt and 5, one a second");
    assert_eq!(harness.ask(45, 1, 5, 5).verdict, Verdict::Granted);
}

#[test]
fn deleted_budget_sends_no_notifications() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 2);
    let lease = harness.ask(0, 1, 10, 10).lease;
    harness.apply(1, &Command::DeleteBudget { name: "b".to_owned() });
    let item = Item { want: 5, need: 5, ..report(lease, 0, 0, 0) };
    assert_eq!(harness.lease(2, 1, item).verdict, Verdict::NotKept);
    assert_eq!(harness.notifications, [], "there is free value, but not to be had");
}

#[test]
fn rejected_batch_consumes_its_sequence_number() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    let batch = |sequence, items| Batch {
        session: SessionId(1),
        sequence,
        items: vec![ask(Target::Current(name()), 0, 0); items],
        rows: Vec::new(),
    };
    let refused = harness.batch(1, batch(1, MAX_ITEMS + 1));
    assert_eq!(refused.verdict, BatchVerdict::TooLarge);
    assert_eq!(harness.batch(1, batch(1, MAX_ITEMS + 1)), refused, "a copy gets the same answer");
    assert_eq!(harness.batch(2, batch(2, 1)).verdict, BatchVerdict::Applied);
}

#[test]
fn huge_overrun_is_accepted() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    let lease = harness.ask(0, 1, 50, 50).lease;
    harness.send(1, 1, report(lease, 40, 0, 0));
    let response = harness.send(2, 1, report(lease, 50, MAX_AMOUNT, 0));
    assert!(
        matches!(response, ItemResponse::Lease(_)),
        "a refused report would leave 10 unsettled: {response:?}"
    );
    let response = harness.send(3, 1, report(lease, 50, MAX_AMOUNT, 0));
    assert!(
        matches!(response, ItemResponse::Lease(_)),
        "nor does it stand in the way of later ones: {response:?}"
    );
}

#[test]
fn lease_opened_and_closed_in_one_item_is_independent() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let lease = harness.ask(0, 1, 50, 50).lease;
    harness.send(1, 1, report(lease, 50, 0, 0));
    #[rustfmt::skip]
    let steps = [
        // target,                  overrun, answer,                                                           why
        (Target::Current(name()),        0,  Ok(()),                                                           "nothing was said by it"),
        (Target::Current(name()),       20,  Ok(()),                                                           "spent without a lease"),
        (Target::Next(name()),           0,  Err(Rejected::NoWindow),                                          "too early"),
    ];
    for (target, overrun, response, why) in steps {
        let item = Item { overrun, keep: Keep::Close, ..ask(target, 30, 30) };
        let expected = response.map_or_else(ItemResponse::Rejected, |()| ItemResponse::Closed);
        assert_eq!(harness.send(2, 1, item), expected, "{why}");
    }
    let leases = harness.quota_state.leases(&name(), Timestamp(0));
    let records: Vec<_> = leases.iter().map(|view| (view.record.lease, view.record.settled)).collect();
    assert_eq!(records, [(lease, 50)], "the spent one goes on, and no other is left behind");
    let view = harness.quota_state.bucket(&name(), Timestamp(0)).expect("open");
    assert_eq!((view.spent, view.outstanding), (70, 0), "what is closed is granted nothing");

    let item = Item { keep: Keep::Close, ..ask(Target::Next(name()), 30, 30) };
    assert_eq!(harness.send(59, 1, item), ItemResponse::Closed, "the next window's, too");
    assert_eq!(harness.quota_state.buckets().count(), 1, "nothing ever happened in the next window's bucket");
}

#[test]
fn an_item_that_is_refused_leaves_nothing_behind() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let impossible = [
        Item { settled: 1, ..ask(Target::Current(name()), 1, 1) },
        Item { returned: 1, ..ask(Target::Current(name()), 1, 1) },
        Item { overrun: u64::MAX, ..ask(Target::Current(name()), 1, 1) },
    ];
    for item in impossible {
        assert!(matches!(harness.send(1, 1, item.clone()), ItemResponse::Rejected(_)), "{item:?}");
        assert_eq!(harness.quota_state.buckets().count(), 0, "no bucket was opened for {item:?}");
    }
}

#[test]
fn deleted_budget_returns_not_kept() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let lease = harness.ask(0, 1, 50, 50).lease;
    harness.apply(1, &Command::DeleteBudget { name: "b".to_owned() });
    let asks = Item { need: 5, ..report(lease, 50, 0, 0) };
    assert_eq!(harness.lease(2, 1, asks).verdict, Verdict::NotKept);
    assert_eq!(
        harness.lease(2, 1, report(lease, 50, 0, 0)).verdict,
        Verdict::Granted,
        "a plain report is still accepted"
    );
}
