//! Tracks how much of its *allowance* a node has used in each window.
//!
//! Each lease of a local bucket has its own *balance* with a counter for the allowance, but the allowance applies only
//! once per window. So when a balance is *retired* (replaced), what it used is recorded here. This matters because a
//! local bucket can return to a window that it had left, if cluster time turns out to have stalled.

use crate::time::{Span, Timestamp};
use crate::unit::Amount;

/// The allowance used by retired balances, by window. Holds two or three windows at most.
#[derive(Debug, Default)]
pub(super) struct UsedAllowance {
    windows: Vec<(Span, Amount)>,
}

impl UsedAllowance {
    /// Adds the allowance used by a retired balance of `window`.
    pub(super) fn add(&mut self, window: Span, amount: Amount) {
        if amount == 0 {
            return;
        }
        match self.windows.iter_mut().find(|(known, _)| *known == window) {
            Some((_, used)) => *used = used.saturating_add(amount),
            None => self.windows.push((window, amount)),
        }
    }

    /// The allowance used in `window`. For `None`, the maximum over all windows that a lease could still belong to.
    pub(super) fn within(&self, window: Option<Span>) -> Amount {
        let counts = |known: Span| window.is_none_or(|window| window == known);
        self.windows.iter().filter(|(known, _)| counts(*known)).map(|(_, used)| *used).max().unwrap_or(0)
    }

    /// Drops windows that ended before cluster time `at`, because no new lease can belong to them. Keeps `current`,
    /// which is still in use.
    pub(super) fn forget_before(&mut self, at: Timestamp, current: Option<Span>) {
        self.windows.retain(|(window, _)| at < window.end || Some(*window) == current);
    }

    /// Whether no window is tracked.
    pub(super) fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }
}
