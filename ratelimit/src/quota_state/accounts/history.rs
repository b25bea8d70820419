//! The totals of each budget's closed windows.

use serde::{Deserialize, Serialize};

use super::{Accounts, BudgetEntry};
use crate::budget::{BucketName, BudgetId};
use crate::quota_state::limits::MAX_CLOSED_WINDOWS;
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

/// The totals of a window's closed buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedWindow {
    /// The window. For merged windows, from the start of the first to the end of the last.
    pub window: Span,
    /// The number of buckets.
    pub buckets: u64,
    /// Total spend, including forfeits.
    pub spent: Amount,
    /// The part of `spent` that lost sessions forfeited.
    pub forfeited: Amount,
    /// Net operator adjustments.
    pub adjusted: i64,
}

impl Accounts {
    /// The sum of a budget's oldest closed windows, and each of its recent ones.
    pub(crate) fn history(&self, budget: BudgetId) -> (ClosedWindow, Vec<ClosedWindow>) {
        match self.budgets.get(&budget) {
            Some(entry) => (entry.earlier, entry.closed.values().copied().collect()),
            None => (ClosedWindow::EMPTY, Vec::new()),
        }
    }

    /// Takes a bucket that is being reopened out of its window's total.
    pub(crate) fn remove_from_history(&mut self, name: &BucketName, totals: &ClosedWindow) {
        let Some(entry) = self.budgets.get_mut(&name.budget) else { return };
        let Some(closed) = entry.closed.get_mut(&totals.window.start) else { return };
        closed.buckets = closed.buckets.saturating_sub(1);
        closed.spent = closed.spent.saturating_sub(totals.spent);
        closed.forfeited = closed.forfeited.saturating_sub(totals.forfeited);
        closed.adjusted = closed.adjusted.saturating_sub(totals.adjusted);
        if closed.buckets == 0 {
            entry.closed.remove(&totals.window.start);
        }
    }
}

impl BudgetEntry {
    /// Adds a closed bucket to its window's total, and merges the oldest windows into one.
    pub(crate) fn add_closed(&mut self, closed: &ClosedWindow) {
        self.closed.entry(closed.window.start).and_modify(|sum| sum.add(closed)).or_insert(*closed);
        while self.closed.len() > MAX_CLOSED_WINDOWS {
            let Some((_, oldest)) = self.closed.pop_first() else { return };
            self.earlier.add(&oldest);
        }
    }

    /// Lowers the total of the closed window that began at `start`. Forfeited amounts are never refunded.
    pub(crate) fn refund_closed(&mut self, start: Timestamp, amount: Amount) {
        // Old windows have been merged into `earlier`.
        let closed = self.closed.get_mut(&start).unwrap_or(&mut self.earlier);
        closed.spent -= amount.min(closed.spent.saturating_sub(closed.forfeited));
    }

    /// Merges the windows that begin after `at` into the oldest total.
    pub(crate) fn merge_windows_after(&mut self, at: Timestamp) {
        for future in self.closed.split_off(&at.plus(1)).into_values() {
            self.earlier.add(&future);
        }
    }
}

impl ClosedWindow {
    pub(super) const EMPTY: Self = Self {
        window: Span { start: Timestamp(0), end: Timestamp(0) },
        buckets: 0,
        spent: 0,
        forfeited: 0,
        adjusted: 0,
    };

    /// Adds the totals of `other`, and widens the window to include it.
    fn add(&mut self, other: &Self) {
        if self.buckets == 0 {
            self.window = other.window;
        }
        self.window.start = self.window.start.min(other.window.start);
        self.window.end = self.window.end.max(other.window.end);
        self.buckets += other.buckets;
        self.spent = self.spent.saturating_add(other.spent);
        self.forfeited = self.forfeited.saturating_add(other.forfeited);
        self.adjusted = self.adjusted.saturating_add(other.adjusted);
    }
}
