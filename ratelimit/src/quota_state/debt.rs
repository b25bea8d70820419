//! Records spend beyond leases, and carries what a bucket cannot pay into its next window.
//!
//! An *overrun* is spend beyond a lease. The part that the bucket can pay for is ordinary spend, and the rest is a
//! *debt*. For example, an overrun of 30 in a bucket with 10 free leaves a debt of 20, which the next window pays.
//!
//! A debt is dropped only if its budget is deleted, or if the bucket of a per-session budget closes because it is idle.
//! Spend that was allowed at the time never becomes a debt, so neither lowering a limit nor a shadow budget, which only
//! counts, creates one.

use super::QuotaState;
use super::slab::{BucketIndex, LeaseIndex};
use crate::budget::{BucketName, Enforcement};
use crate::fault::{self, PlantedFault};
use crate::unit::{Amount, MAX_AMOUNT};

impl QuotaState {
    /// Records spend beyond a lease, as a debt if necessary. The amount is capped at what a
    /// bucket can count, so that an absurdly large usage figure from a provider does not block the rest of the report.
    pub(super) fn record_overrun(&mut self, lease_index: LeaseIndex, amount: Amount) {
        if fault::planted(PlantedFault::OverrunForgotten) {
            return;
        }
        let lease = &mut self.leases[lease_index];
        let bucket = lease.bucket;
        let amount = amount.min(MAX_AMOUNT.saturating_sub(self.buckets[bucket].spent));
        lease.overrun += amount;

        let Some(entry) = self.budgets.get_mut(&self.buckets[bucket].budget) else { return };
        // This tells the invariant check that the budget's buckets may have a negative free amount.
        entry.overran = true;
        let is_shadow = entry.budget.enforcement == Enforcement::Shadow;
        let owed = if is_shadow { 0 } else { amount };
        self.add_debt(bucket, owed);
        self.buckets[bucket].spent += amount;
        if amount > 0 {
            self.touch_shared_session(bucket);
        }
        // The spend also counts against the reserve of the holder's region.
        self.spend_reserved(lease_index, amount);
    }

    /// Marks as covered the part of a lease's overrun that the bucket can pay for. Covered spend no longer counts
    /// towards what the node may spend without a lease.
    pub(super) fn cover_overrun(&mut self, lease_index: LeaseIndex) {
        let lease = &self.leases[lease_index];
        let uncovered = lease.overrun - lease.covered;
        if uncovered == 0 {
            return;
        }
        let deficit = (-self.free_for(lease.bucket, lease.session)).max(0);
        let still_uncovered = Amount::try_from(deficit).unwrap_or(uncovered).min(uncovered);
        self.leases[lease_index].covered += uncovered - still_uncovered;
    }

    /// The debt of a bucket: its recorded overrun, but no more than the amount by which it is
    /// overdrawn.
    pub(super) fn debt(&self, bucket_index: BucketIndex) -> Amount {
        let Some(owed) = self.overruns.get(&bucket_index) else { return 0 };
        let bucket = &self.buckets[bucket_index];
        let Some(entry) = self.budgets.get(&bucket.budget) else { return 0 };
        // Only a rolling bucket has a refill state (`supply`).
        if entry.deleted || bucket.supply.is_some() {
            return 0; // A rolling bucket repays by refilling, and stays open until then.
        }
        let free = bucket.free(entry.rule(&bucket.key));
        let deficit = Amount::try_from(-free).unwrap_or(0);
        deficit.min(*owed)
    }

    /// Stores a bucket's current debt plus `more`. That drops any recorded overrun which the bucket could pay for. Call
    /// this, even with 0, before anything other than a grant reduces the free amount, so that overrun which the bucket
    /// has already paid for does not turn into debt.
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
    pub(super) fn has_unpayable_debt(&self, bucket_index: BucketIndex) -> bool {
        let bucket = &self.buckets[bucket_index];
        let budget = self.budgets.get(&bucket.budget);
        self.debt(bucket_index) > 0
            && budget.is_some_and(|entry| entry.budget.window.span_at(self.now).is_none())
    }

    /// Charges a closed bucket's debt to the current window. What that window cannot pay moves on to the next.
    pub(super) fn carry_debt(&mut self, name: &BucketName, debt: Amount) {
        let Ok(window) = self.current_window(name) else { return };
        let open = self.find(name, window.start);
        // There is no need to check `MAX_BUCKETS`, because a bucket was just closed.
        let Some(bucket_index) = open.or_else(|| self.open_bucket(name, window)) else { return };
        self.add_debt(bucket_index, debt);

        let max = i64::try_from(MAX_AMOUNT).expect("2^61 fits in an i64");
        let bucket = &mut self.buckets[bucket_index];
        let debt = i64::try_from(debt).unwrap_or(max);
        // The debt is charged as a negative adjustment, which lowers what this window allows.
        bucket.adjusted = bucket.adjusted.saturating_sub(debt).max(-max);
        // Regional groups may now hold more than the bucket has left.
        self.recall_owed(bucket_index);
    }
}
