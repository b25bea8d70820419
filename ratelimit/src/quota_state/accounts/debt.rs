//! Debt: the overrun that a bucket cannot pay. For example, an overrun of 30 in a bucket with 10 free leaves a debt of
//! 20, which the next window pays.
//!
//! A debt is dropped only if its budget is deleted, or if the bucket of a per-session budget closes because it is idle.
//! Spend that was allowed at the time never becomes a debt, so neither lowering a limit nor a shadow budget creates
//! one.

use super::Accounts;
use super::slab::BucketIndex;
use crate::time::Timestamp;
use crate::unit::{Amount, MAX_AMOUNT};

impl Accounts {
    /// The debt of a bucket: its recorded overrun, but no more than the amount by which it is
    /// overdrawn.
    pub(crate) fn debt(&self, bucket_index: BucketIndex) -> Amount {
        let Some(owed) = self.overruns.get(&bucket_index) else { return 0 };
        let bucket = &self.buckets[bucket_index];
        let Some(entry) = self.budgets.get(&bucket.budget) else { return 0 };
        if entry.deleted || bucket.supply.is_some() {
            return 0; // A rolling bucket repays by refilling, and stays open until then.
        }
        let free = bucket.free(entry.rule(&bucket.key));
        let deficit = Amount::try_from(-free).unwrap_or(0);
        deficit.min(*owed)
    }

    /// Drops the recorded overrun that the bucket can pay for. Call this before anything other than a grant reduces the
    /// free amount, so that overrun which was paid for does not turn into debt.
    pub(crate) fn update_debt(&mut self, bucket: BucketIndex) {
        self.add_debt(bucket, 0);
    }

    pub(super) fn add_debt(&mut self, bucket: BucketIndex, more: Amount) {
        let owed = self.debt(bucket).saturating_add(more);
        if owed > 0 {
            self.overruns.insert(bucket, owed);
        } else {
            self.overruns.remove(&bucket);
        }
    }

    /// Whether an expired bucket must stay open because no window can pay its debt: its budget's list of windows has
    /// run out, and may still be extended.
    pub(crate) fn has_unpayable_debt(&self, bucket_index: BucketIndex, now: Timestamp) -> bool {
        let bucket = &self.buckets[bucket_index];
        let budget = self.budgets.get(&bucket.budget);
        self.debt(bucket_index) > 0 && budget.is_some_and(|entry| entry.budget.window.span_at(now).is_none())
    }

    /// Charges the debt of an earlier window, as a negative adjustment.
    pub(crate) fn charge_debt(&mut self, index: BucketIndex, debt: Amount) {
        self.add_debt(index, debt);
        let max = MAX_AMOUNT.cast_signed();
        let bucket = &mut self.buckets[index];
        bucket.adjusted = bucket.adjusted.saturating_sub(i64::try_from(debt).unwrap_or(max)).max(-max);
    }

    pub(crate) fn forgive_debt(&mut self, bucket: BucketIndex) {
        self.overruns.remove(&bucket);
    }
}
