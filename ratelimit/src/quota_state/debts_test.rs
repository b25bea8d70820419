//! Overruns: when they become debt, which window pays them, and that none is lost.

use super::command::{BucketAdjustment, Command, Item, Keep, Target};
use super::edges_test::{change, close, entry, free, set};
use super::limits::MAX_BUCKETS;
use super::outcome::{ItemResponse, Outcome, Rejected};
use super::quota_state_test::{Harness, ask, budget, minute, name, report, until};
use super::*;
use crate::budget::{BucketName, Enforcement, Key};
use crate::test_rng::TestRng;
use crate::unit::Amount;
use crate::window::{Fixed, Period, Window};

fn hours(boundaries: &[u64]) -> Window {
    let boundaries = boundaries.iter().map(|hour| Timestamp(hour * 3_600_000)).collect();
    Window::Fixed(Fixed { every: Period::Hour, zone: "UTC".to_owned(), boundaries })
}

fn extended(hours: &[u64]) -> Command {
    let boundaries = hours.iter().map(|hour| Timestamp(hour * 3_600_000)).collect();
    Command::ExtendCalendar { name: "b".to_owned(), boundaries }
}

fn set_enforced(limit: Amount, enforcement: Enforcement) -> Command {
    set(Budget { enforcement, ..budget(limit, minute()) })
}

/// A node that stays within its allowance and reports in any order.
#[derive(Clone, Copy, Default)]
struct HonestNode {
    lease: Option<super::command::LeaseId>,
    granted: Amount,
    settled: Amount,
    overrun: Amount,
    returned: Amount,
    covered: Amount,
}

#[test]
fn allowance_is_restored_only_by_covered_overrun() {
    const PER_NODE: Amount = 10;
    for seed in 0..100 {
        let mut rng = TestRng(seed);
        let enforcement = Enforcement::Bounded { per_node: PER_NODE };
        let mut harness = Harness::new(Budget { enforcement, ..budget(60, Window::Lifetime) }, 3);
        let mut nodes = [HonestNode::default(); 4];
        for _ in 0..60 {
            let node = [1, 2, 3][usize::try_from(rng.below(3)).unwrap()];
            let one = &mut nodes[node as usize];
            let on_lease = one.granted - one.settled - one.returned;
            let lendable = PER_NODE - (one.overrun - one.covered);
            let want = rng.below(20);
            let amount = rng.below(12);
            match rng.below(5) {
                0 => one.settled += amount.min(on_lease),
                1 => one.returned += amount.min(on_lease),
                2 | 3 => one.overrun += amount.min(lendable),
                _ => {}
            }
            let item = match one.lease {
                Some(lease) => Item { want, ..report(lease, one.settled, one.overrun, one.returned) },
                None => Item { overrun: one.overrun, ..ask(Target::Current(name()), want, 0) },
            };
            let state = harness.lease(1, node, item);
            one.lease = Some(state.lease);
            one.granted = state.granted;
            one.covered = state.covered;
            let spent = harness.quota_state.total_spent(BudgetId(1));
            assert!(spent <= 60 + 3 * PER_NODE, "seed {seed}: {spent} spent");
        }
    }
}

/// Opens buckets of other keys until this many are open.
fn fill(harness: &mut Harness, upto: usize) {
    let open = harness.quota_state.buckets().count();
    let other = |at: usize| BucketName { budget: BudgetId(1), key: Key(format!("other-{at}").into()) };
    let ask_for = |at| ask(Target::Current(other(at)), 0, 1);
    harness.send_all(0, 1, (open..upto).map(ask_for).collect());
    assert_eq!(harness.quota_state.buckets().count(), upto);
}

#[test]
fn a_debt_waits_for_a_window_that_can_pay_it() {
    let mut harness = Harness::new(budget(100, hours(&[0, 1])), 1);
    let lease = harness.ask(0, 1, 100, 100).lease;
    harness.send(1, 1, close(lease, 100, 250, 0));
    harness.apply(3_600, &Command::Tick);
    harness.apply(3_700, &Command::Tick);
    harness.apply(4_000, &extended(&[2]));
    assert_eq!(free(&harness, 3_600_000), -150, "the window that there is now has the debt at once");
    harness.apply(7_300, &Command::Tick);
    harness.apply(11_000, &extended(&[3, 4]));
    assert_eq!(free(&harness, 3 * 3_600_000), -50, "100 were paid; there was no calendar for a while");
    assert_eq!(harness.quota_state.buckets().count(), 1, "those that are over are closed");
}

#[test]
fn overrun_reported_without_a_window_is_charged_to_the_next() {
    let report = |overrun| Item { overrun, keep: Keep::Close, ..ask(Target::Current(name()), 0, 0) };
    let none = ItemResponse::Rejected(Rejected::NoWindow);
    let mut harness = Harness::new(budget(100, hours(&[0, 1])), 1);
    assert_eq!(
        harness.send(4_000, 1, report(90)),
        ItemResponse::Closed,
        "a recovery report is sent only once"
    );
    assert_eq!(harness.send(4_001, 1, report(60)), ItemResponse::Closed);
    assert_eq!(harness.send(4_002, 1, ask(Target::Current(name()), 0, 1)), none, "nothing is granted of it");
    assert_eq!(harness.quota_state.total_spent(BudgetId(1)), 150);
    harness.apply(5_000, &extended(&[2]));
    assert_eq!(free(&harness, 3_600_000), -50, "the window that there is now");
    harness.apply(7_300, &Command::Tick);
    harness.apply(11_000, &extended(&[3, 4]));
    assert_eq!(free(&harness, 3 * 3_600_000), 50, "its debt went on");
    assert_eq!(harness.quota_state.buckets().count(), 1, "it is over, and closed");

    let mut early = Harness::new(budget(100, hours(&[2, 3])), 1);
    assert_eq!(early.send(4_000, 1, report(30)), ItemResponse::Closed);
    assert_eq!(free(&early, 2 * 3_600_000), 70, "the first one there is");
}

#[test]
fn a_debt_is_carried_though_no_more_buckets_fit() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let lease = harness.ask(0, 1, 100, 100).lease;
    fill(&mut harness, MAX_BUCKETS);
    harness.send(61, 1, close(lease, 100, 30, 0));
    assert_eq!(free(&harness, 60_000), 70, "the bucket that was closed makes room for the one that pays");
}

#[test]
fn adjustment_beyond_bucket_capacity_changes_nothing() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    harness.ask(0, 1, 10, 10);
    fill(&mut harness, MAX_BUCKETS - 1);
    let credit = |key: &str| BucketAdjustment {
        bucket: BucketName { budget: BudgetId(1), key: Key(key.into()) },
        window: None,
        amount: 5,
    };
    let before = written_without_rows(&harness);
    let full = Outcome::Rejected(Rejected::full("buckets", MAX_BUCKETS));
    let two = vec![change(None, 5), credit("new"), credit("newer")];
    assert_eq!(harness.apply(1, &entry("two", two, Vec::new())), full, "room for one of two");
    assert_eq!(written_without_rows(&harness), before, "nothing is half done");
    let one = vec![change(None, 5), credit("new"), credit("new")];
    assert_eq!(harness.apply(1, &entry("one", one, Vec::new())), Outcome::Done, "one bucket, named twice");
    assert_eq!(free(&harness, 0), 95);
    let none = vec![credit("newest")];
    assert_eq!(harness.apply(1, &entry("none", none, Vec::new())), full);
}

fn written_without_rows(harness: &Harness) -> Vec<(BucketName, i64, i128)> {
    harness.quota_state.buckets().map(|view| (view.name, view.adjusted, view.free)).collect()
}

#[test]
fn shadow_spend_creates_no_debt() {
    #[rustfmt::skip]
    let cases = [
        // spent as shadow, then as strict, debt, why
        (500,  0,  0, "it was allowed when it was spent"),
        (500, 20, 20, "what passed the limit since then is owed"),
        ( 90, 25, 15, "10 were left"),
        (  0, 30,  0, "100 were left"),
    ];
    for (shadow, strict, debt, why) in cases {
        let mut harness =
            Harness::new(Budget { enforcement: Enforcement::Shadow, ..budget(100, minute()) }, 1);
        let lease = harness.ask(0, 1, 0, 0).lease;
        harness.send(1, 1, report(lease, 0, shadow, 0));
        harness.apply(2, &set_enforced(100, Enforcement::Strict));
        assert_eq!(free(&harness, 0), 100 - i128::from(shadow), "what was spent is spent: {why}");
        if shadow >= 100 {
            let item = Item { need: 1, ..report(lease, 0, shadow, 0) };
            let state = harness.lease(3, 1, item);
            assert_eq!((state.granted, state.verdict), (0, until(60)), "grants stop: {why}");
        }
        harness.send(4, 1, close(lease, 0, shadow + strict, 0));
        harness.apply(60, &Command::Tick);
        let next = harness.ask(61, 1, 0, 0).window.start.0;
        assert_eq!(free(&harness, next), 100 - i128::from(debt), "{why}");
    }
}

#[test]
fn debt_survives_shadow_mode() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let lease = harness.ask(0, 1, 100, 100).lease;
    harness.send(1, 1, report(lease, 100, 30, 0));
    harness.apply(2, &set_enforced(100, Enforcement::Shadow));
    harness.send(3, 1, close(lease, 100, 530, 0));
    harness.apply(60, &Command::Tick);
    assert_eq!(free(&harness, 60_000), 70, "the 30 are owed, the 500 are not");
}

#[test]
fn covered_overrun_never_becomes_debt() {
    let lowered = |harness: &mut Harness| drop(harness.apply(2, &set(budget(50, minute()))));
    let debited =
        |harness: &mut Harness| drop(harness.apply(2, &entry("debit", vec![change(None, -50)], Vec::new())));
    let changes: [(fn(&mut Harness), _); 2] =
        [(lowered, "a limit that is lowered fines nobody"), (debited, "nor does a debit")];
    for (change_it, why) in changes {
        let mut harness = Harness::new(budget(100, minute()), 1);
        let lease = harness.ask(0, 1, 60, 60).lease;
        harness.send(1, 1, report(lease, 60, 30, 0));
        assert_eq!(free(&harness, 0), 10);
        change_it(&mut harness);
        assert_eq!(free(&harness, 0), -40);
        harness.send(3, 1, close(lease, 60, 30, 0));
        harness.apply(60, &Command::Tick);
        assert_eq!(harness.quota_state.buckets().count(), 0, "no debt: {why}");
    }
}
