//! Budgets that are removed and restored keep their spend for the whole window.

use super::quota_state_test::{Harness, budget, minute, report};
use super::*;
use crate::budget::{Enforcement, OnExhausted};
use crate::selector::{BudgetSelector, Dimension, Matcher};
use crate::unit::{Amount, Unit};
use crate::window::{Fixed, Period, Window};

impl Harness {
    /// Reconciles once. Returns one character per command: `+` set, `-` retire, `x` delete, `>` extend calendar.
    fn reconcile(&mut self, at_s: u64, wanted: &[Budget]) -> String {
        let commands = self.quota_state.reconcile(wanted.to_vec(), Timestamp(at_s * 1000));
        for command in &commands {
            let outcome = self.apply(at_s, command);
            assert!(!matches!(outcome, Outcome::Rejected(_)), "{command:?}: {outcome:?}");
        }
        let letter = |command: &Command| match command {
            Command::SetBudget(budget) if budget.is_retired() => '-',
            Command::SetBudget(_) => '+',
            Command::DeleteBudget { .. } => 'x',
            Command::ExtendCalendar { .. } => '>',
            Command::Batches(_)
            | Command::OpenSession { .. }
            | Command::CloseSession { .. }
            | Command::ForgetNode { .. }
            | Command::WriteOff { .. }
            | Command::ReleaseSlots { .. }
            | Command::ReturnForfeits { .. }
            | Command::Rewind { .. }
            | Command::Adjust(_)
            | Command::Job(_)
            | Command::Define(_)
            | Command::Region(_)
            | Command::Tick => panic!("{command:?}"),
        };
        commands.iter().map(letter).collect()
    }

    fn spent(&self) -> Option<Amount> {
        let (id, _) = self.quota_state.budget("b")?;
        let open = self.quota_state.buckets().filter(|bucket| bucket.name.budget == id);
        Some(open.map(|bucket| bucket.spent).sum())
    }
}

/// Time, desired budget, expected commands, expected spend, reason.
type Step<'a> = (u64, Option<Budget>, &'a str, Option<Amount>, &'a str);

#[test]
fn restored_budget_keeps_its_spend() {
    let first = || budget(100, minute());
    let acme = Matcher { dimension: Dimension::Organization, patterns: vec!["acme".to_owned()] };
    let other = Budget {
        limit: 50,
        covers: BudgetSelector { matchers: vec![acme] },
        enforcement: Enforcement::Shadow,
        on_exhausted: OnExhausted::NextPriority,
        ..first()
    };
    let of_requests = Budget { unit: Unit::Requests, ..first() };
    #[rustfmt::skip]
    let rows: [Step<'_>; 11] = [
        // at_s, wanted,             done, spent,      why
        (     1, Some(first()),       "",   Some(30),  "it is known"),
        (     2, None,                "-",  Some(30),  "nobody wants it: its spend is remembered"),
        (     3, None,                "",   Some(30),  "for as long as the window lasts"),
        (     4, Some(first()),       "+",  Some(30),  "back again"),
        (     5, None,                "-",  Some(30),  "and away"),
        (     6, Some(other),         "+",  Some(30),  "with another limit, other callers and another enforcement it is the same one"),
        (     7, None,                "-",  Some(30),  "away once more"),
        (     8, Some(of_requests),   "x+", Some(0),   "tokens are no requests: this is another one"),
        (     9, None,                "-",  Some(0),   "of which nothing was spent"),
        (    10, None,                "x",  None,      "nothing is to be remembered"),
        (    11, Some(first()),       "+",  Some(0),   "one that was never there"),
    ];
    let mut harness = Harness::new(first(), 1);
    let lease = harness.ask(0, 1, 30, 30).lease;
    harness.send(0, 1, report(lease, 30, 0, 0));
    for (at_s, wanted, done, spent, why) in rows {
        let wanted: Vec<Budget> = wanted.into_iter().collect();
        assert_eq!(
            (harness.reconcile(at_s, &wanted).as_str(), harness.spent()),
            (done, spent),
            "{at_s} s: {why}"
        );
        assert!(
            wanted.iter().all(|budget| harness.quota_state.check_update(budget).is_ok()),
            "{at_s} s: {why}"
        );
    }
}

#[test]
fn leases_of_a_retired_budget_still_count() {
    let mut harness = Harness::new(budget(100, minute()), 2);
    let lease = harness.ask(0, 1, 50, 50);
    assert_eq!(harness.reconcile(1, &[]), "-");
    assert_eq!(harness.reconcile(2, &[budget(100, minute())]), "+");
    harness.send(3, 1, report(lease.lease, lease.granted, 0, 0));
    let rest = harness.ask(4, 2, 100, 50).granted;
    assert_eq!(lease.granted + rest, 100, "the lease was paid from the same window");
}

#[test]
fn calendar_start_does_not_affect_reconciliation() {
    let calendar = |first: u64, count: u64| {
        let boundaries = (first..first + count).map(|day| Timestamp(day * crate::time::DAY_MS)).collect();
        budget(100, Window::Fixed(Fixed { every: Period::Day, zone: "UTC".to_owned(), boundaries }))
    };
    let mut harness = Harness::new(calendar(0, 20), 0);
    let day_s = 24 * 3_600;
    #[rustfmt::skip]
    let rows = [
        (10, calendar(10, 20),                                        "",  "looked at from elsewhere"),
        (13, calendar(13, 20),                                        ">", "it ends within a week"),
        (14, Budget { limit: 5, ..calendar(14, 20) },                 "+", "another limit"),
        (15, Budget { enforcement: Enforcement::Shadow, limit: 5, ..calendar(15, 20) }, "+", "another enforcement"),
    ];
    for (day, wanted, done, why) in rows {
        assert_eq!(harness.reconcile(day * day_s, &[wanted]), done, "day {day}: {why}");
    }
}
