//! Keeps the spend of a rolling (token) bucket when an operator changes its capacity. Since data format 8.
//!
//! The bucket's unspent amount changes with its capacity, so it is as far from full as before. A smaller bucket is at
//! most emptied: at the lower rate, a deeper deficit could lock a caller out for many periods. The spend that does not
//! fit is kept aside as *excess* until the old limit would have refilled it, and a raise in that time pays for it
//! first.
//!
//! For example, a bucket of 100 with 80 spent is lowered to 50. It is then empty, with an excess of 30. If it is raised
//! to 100 again at once, it has 20, as before.

use serde::{Deserialize, Serialize};

use super::Accounts;
use super::bucket::base_capacity;
use super::slab::BucketIndex;
use crate::budget::Budget;
use crate::time::Timestamp;
use crate::unit::Amount;

/// Spend beyond a bucket's lowered capacity. It falls steadily from `amount` at `since` to 0 at `until`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Excess {
    amount: Amount,
    since: Timestamp,
    until: Timestamp,
}

impl Accounts {
    /// Adapts a bucket that is refilled up to now to its new rule. `old` is the rule that it had.
    pub(crate) fn resize(&mut self, bucket_index: BucketIndex, old: &Budget, now: Timestamp) {
        let bucket = &mut self.buckets[bucket_index];
        if bucket.supply.is_none() {
            return; // Only a rolling bucket has a capacity.
        }
        let Some(entry) = self.budgets.get(&bucket.budget) else { return };
        let rule = entry.rule(&bucket.key);
        let old_capacity = base_capacity(old);
        let capacity = base_capacity(rule);
        if old_capacity == capacity {
            return;
        }

        let earlier = self.excess.remove(&bucket_index).unwrap_or_default();
        let carried = earlier.amount_at(now);
        let excess = if capacity > old_capacity {
            // The added capacity pays for the excess first.
            let paid = carried.min(capacity - old_capacity);
            // `Bucket::resize` takes the previous capacity. Overstating it by `paid` adds that much less.
            bucket.resize(rule, old_capacity + paid);
            Excess { amount: carried - paid, since: now, until: earlier.until }
        } else {
            // The spend that no longer fits into the bucket becomes excess.
            let used_before = bucket.missing(old);
            let full_at = bucket.full_at(old, now);
            bucket.resize(rule, old_capacity);
            let overflow = used_before.saturating_sub(bucket.missing(rule));
            Excess { amount: carried.saturating_add(overflow), since: now, until: earlier.until.max(full_at) }
        };

        if excess.amount > 0 {
            self.excess.insert(bucket_index, excess);
        }
    }
}

impl Excess {
    /// Moves its times back by `by_ms`.
    pub(crate) const fn rewind(&mut self, by_ms: u64) {
        self.since = self.since.minus(by_ms);
        self.until = self.until.minus(by_ms);
    }

    /// The excess that is left at `now`, rounded up.
    fn amount_at(self, now: Timestamp) -> Amount {
        let remaining_ms = u128::from(self.until.since(now));
        let total_ms = u128::from(self.until.since(self.since)).max(1);
        let left = (u128::from(self.amount) * remaining_ms).div_ceil(total_ms);
        Amount::try_from(left).unwrap_or(self.amount)
    }
}
