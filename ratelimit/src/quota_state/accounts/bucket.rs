//! A bucket: the spent, leased and free amounts of one budget for one key in one window.
//!
//! A *rolling* bucket is a token bucket. It never resets `spent`. Instead, its allowed total grows with each refill.
//! For example, a bucket that was supplied 1,500 and spent 1,400 has 100 *unspent*, whether
//! free or leased. Refills stop once the unspent amount reaches the bucket's *capacity*, which is the window's `burst`.
//!
//! Balances are `i128`, because they can be negative. `Amount::try_from(x).unwrap_or(0)` turns a negative one into 0.

use serde::{Deserialize, Serialize};

use super::slab::LeaseIndex;
use crate::budget::{BucketName, Budget, BudgetId, Key};
use crate::overrides::BucketLimit;
use crate::time::{Span, Timestamp};
use crate::unit::{Amount, MAX_AMOUNT};
use crate::window::Window;
use crate::window::rolling::{self, SubBucket};

/// The amounts of one budget for one key in one window. Its methods take a `rule`: the budget, with this bucket's
/// override applied.
///
/// Invariant: `spent + outstanding + free = allowed`, where `allowed` is the limit plus adjustments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bucket {
    pub(crate) budget: BudgetId,
    pub(crate) key: Key,
    pub(crate) window: Span,
    /// When to check next whether the bucket can be closed: at its window's end, when a rolling bucket is full again,
    /// or after an idle timeout. `Timestamp::NEVER` if no check is scheduled.
    pub(super) due: Timestamp,
    pub(super) spent: Amount,
    /// The amount that is leased and neither spent nor returned yet.
    pub(super) outstanding: Amount,
    /// Operators' credits, minus their debits and any debt that was carried over from an earlier window.
    pub(super) adjusted: i64,
    /// The allowed total, where it is not simply the limit: all refills of a rolling window, or in a regional quota
    /// state, what the global quota state has lent.
    pub(super) supply: Option<Box<Supply>>,
    /// The first lease in the bucket's linked list, or `LeaseIndex::NONE`.
    pub(super) first_lease: LeaseIndex,
    /// The number of leases in that list.
    pub(crate) leases: u32,
    /// The number of leases whose last request was denied.
    pub(crate) denied: u32,
}

/// A bucket's refills since it was opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Supply {
    /// The initial amount plus all refills.
    pub(super) total: Amount,
    /// Where the next refill continues: the time of the last one, and the fraction of a unit that it left over.
    pub(super) progress: rolling::RefillProgress,
}

impl Supply {
    pub(super) const fn new(total: Amount, now: Timestamp) -> Self {
        Self { total, progress: rolling::RefillProgress { upto: now, remainder: 0 } }
    }
}

/// The parts of a rolling bucket that regional groups and nodes refill by themselves. The leader leaves these parts out
/// of its own refill, so that nothing is refilled twice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefilledElsewhere {
    /// The amount per period that regional groups refill while they have no contact with the leader.
    pub(crate) ceded_rate: Amount,
    /// The part of the capacity that its holders refill by themselves, such as the nodes' shares.
    pub(crate) delegated_capacity: Amount,
    /// The stock that silent groups can no longer spend. It is still leased, but is refilled as if it were spent.
    pub(crate) expired: Amount,
}

impl Bucket {
    pub(super) fn new(budget: BudgetId, rule: &Budget, key: Key, window: Span, now: Timestamp) -> Self {
        let supply = match &rule.window {
            Window::Rolling(rolling) => Some(Box::new(Supply::new(rolling.burst, now))),
            Window::Fixed(_) | Window::Lifetime => None,
        };
        Self {
            budget,
            key,
            window,
            due: window.end,
            spent: 0,
            outstanding: 0,
            adjusted: 0,
            supply,
            first_lease: LeaseIndex::NONE,
            leases: 0,
            denied: 0,
        }
    }

    pub(crate) const fn spent(&self) -> Amount {
        self.spent
    }

    pub(crate) const fn outstanding(&self) -> Amount {
        self.outstanding
    }

    pub(crate) const fn adjusted(&self) -> i64 {
        self.adjusted
    }

    pub(crate) const fn first_lease(&self) -> LeaseIndex {
        self.first_lease
    }

    pub(crate) const fn due(&self) -> Timestamp {
        self.due
    }

    /// How far the bucket is refilled. `None` if it allows only its limit.
    pub(crate) fn progress(&self) -> Option<&rolling::RefillProgress> {
        self.supply.as_ref().map(|supply| &supply.progress)
    }

    pub(crate) fn progress_mut(&mut self) -> Option<&mut rolling::RefillProgress> {
        self.supply.as_mut().map(|supply| &mut supply.progress)
    }

    /// Whether the allowed total is refilled or borrowed, instead of being the limit.
    pub(crate) const fn has_supply(&self) -> bool {
        self.supply.is_some()
    }

    /// The total that may be spent or leased.
    pub(crate) fn allowed(&self, rule: &Budget) -> i128 {
        let base = self.supply.as_ref().map_or(rule.limit, |supply| supply.total);
        i128::from(base) + i128::from(self.adjusted)
    }

    /// The amount that can still be granted. Negative after a lowered limit, an overrun or an operator's debit.
    pub(crate) fn free(&self, rule: &Budget) -> i128 {
        self.allowed(rule) - i128::from(self.spent) - i128::from(self.outstanding)
    }

    /// The amount that is free or leased.
    pub(crate) fn unspent(&self, rule: &Budget) -> i128 {
        self.free(rule) + i128::from(self.outstanding)
    }

    pub(crate) fn name(&self) -> BucketName {
        BucketName { budget: self.budget, key: self.key.clone() }
    }

    /// Limits `free` to what may be granted. The caller passes it in, because a part of the free amount may be withheld
    /// for regions.
    pub(crate) fn grantable(&self, free: i128) -> Amount {
        // Never grant beyond `MAX_AMOUNT`, so that sums fit in an `Amount`.
        let headroom = i128::from(MAX_AMOUNT) - i128::from(self.spent) - i128::from(self.outstanding);
        Amount::try_from(free.min(headroom)).unwrap_or(0)
    }

    /// The most that the bucket can ever hold. In a rolling window, debits do not lower this, because refills make up
    /// for them.
    pub(crate) fn capacity(&self, rule: &Budget) -> Amount {
        let adjusted = if self.supply.is_some() { self.adjusted.max(0) } else { self.adjusted };
        Amount::try_from(i128::from(base_capacity(rule)) + i128::from(adjusted)).unwrap_or(0)
    }

    /// Cuts a rolling bucket that has more unspent than its capacity back to that capacity. A bucket within its
    /// capacity does not change. At most `max_removed` is removed, so that an operator's credit above the capacity
    /// survives.
    ///
    /// For example, after the capacity is lowered from 100 to 50, a bucket with 70 unspent has 50.
    pub(crate) fn shrink(&mut self, rule: &Budget, max_removed: Amount) {
        let excess = Amount::try_from(self.unspent(rule) - i128::from(base_capacity(rule))).unwrap_or(0);
        if let Some(supply) = &mut self.supply {
            supply.total = supply.total.saturating_sub(excess.min(max_removed));
        }
    }

    /// Changes a rolling bucket's unspent amount by as much as its capacity has changed, but not to below 0. Unlike
    /// [`Self::shrink`], this keeps the used part of the capacity the same.
    ///
    /// For example, a bucket with 70 unspent of 100 has 170 of 200 after a raise, or 20 of 50 after a cut.
    pub(crate) fn resize(&mut self, rule: &Budget, old_capacity: Amount) {
        let unspent = Amount::try_from(self.unspent(rule)).unwrap_or(0);
        let Some(supply) = &mut self.supply else { return };
        let new_capacity = base_capacity(rule);
        if new_capacity >= old_capacity {
            supply.total = supply.total.saturating_add(new_capacity - old_capacity);
        } else {
            let removed = (old_capacity - new_capacity).min(unspent);
            supply.total = supply.total.saturating_sub(removed);
        }
    }

    /// Refills a rolling bucket for the time since its last refill, except for the parts that others refill.
    ///
    /// `exactly_leased` is the part of `outstanding` that is in exact leases (see `exact`). Their holders have not
    /// reported it as spent yet, but requests are waiting to spend it, so it is refilled as if they had.
    pub(crate) fn refill(
        &mut self,
        rule: &Budget,
        elsewhere: RefilledElsewhere,
        exactly_leased: Amount,
        now: Timestamp,
    ) {
        let Window::Rolling(rolling) = &rule.window else { return };
        let free = self.free(rule);
        let Some(supply) = &mut self.supply else { return };

        // Other leases take up capacity, so that the free amount and the leases together stay within it.
        let capacity = rolling.burst;
        let leased = self.outstanding - exactly_leased - elsewhere.expired;
        let headroom = Amount::try_from(i128::from(capacity) - free - i128::from(leased)).unwrap_or(0);
        let own_part = SubBucket {
            limit: rule.limit.saturating_sub(elsewhere.ceded_rate),
            capacity: capacity.saturating_sub(elsewhere.delegated_capacity),
        };
        let fresh = rolling.refill_for(own_part, &mut supply.progress, now, headroom);
        supply.total = supply.total.saturating_add(fresh);
    }

    /// The amount by which the bucket would fall short of full if all leases were returned.
    pub(crate) fn missing(&self, rule: &Budget) -> Amount {
        let missing = i128::from(base_capacity(rule)) - self.unspent(rule);
        Amount::try_from(missing).unwrap_or(0)
    }

    /// When the bucket is full again, if nothing more is spent.
    pub(crate) fn full_at(&self, rule: &Budget, now: Timestamp) -> Timestamp {
        self.available_at(rule, now, self.missing(rule))
    }

    /// When a rolling window will have refilled `missing`. For other windows, the end of the window.
    pub(crate) fn available_at(&self, rule: &Budget, now: Timestamp, missing: Amount) -> Timestamp {
        match (&rule.window, &self.supply) {
            (Window::Rolling(rolling), Some(supply)) => {
                rolling.available_at(rule.limit, &supply.progress, now, missing)
            }
            _ => self.window.end,
        }
    }
}

/// A bucket's capacity without adjustments.
pub(crate) const fn base_capacity(rule: &Budget) -> Amount {
    BucketLimit::of(rule).capacity
}
