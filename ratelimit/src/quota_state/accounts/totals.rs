//! Every move of an amount. For each bucket, `spent + outstanding + free = allowed`, and `free` is what remains:
//!
//! ```text
//!   adjust, refill ─▶ free ──add_grant──▶ outstanding ──settle──▶ spent
//!                     ▲ │ ▲◀──give_back────┘       ▲◀──restore────┘ ▲ │
//!                     │ └──────────────charge, add_overrun──────────┘ │
//!                     └────────────────refund, cancel_forfeit─────────┘
//! ```

use std::mem;

use super::bucket::Supply;
use super::{Accounts, Bucket, BucketIndex, LeaseIndex, Recall, RefilledElsewhere};
use crate::budget::Enforcement;
use crate::fault;
use crate::fault::PlantedFault;
use crate::quota_state::ClosedWindow;
use crate::time::Timestamp;
use crate::unit::{Amount, MAX_AMOUNT};

impl Accounts {
    pub(crate) fn add_grant(&mut self, index: LeaseIndex, amount: Amount) {
        if amount == 0 {
            return;
        }
        let lease = &mut self.leases[index];
        lease.granted += amount;
        // A new grant may be recalled at once, even if the holder has just replied to a recall or had an exact lease.
        if matches!(lease.recall, Recall::Acknowledged(_) | Recall::Exact) {
            lease.recall = Recall::No;
        }
        if !fault::planted(PlantedFault::GrantUncounted) {
            self.buckets[lease.bucket].outstanding += amount;
        }
    }

    pub(crate) fn give_back(&mut self, index: LeaseIndex, amount: Amount) {
        let lease = &mut self.leases[index];
        lease.returned += amount;
        let bucket = &mut self.buckets[lease.bucket];
        bucket.outstanding -= amount;
        if fault::planted(PlantedFault::ReturnedTwice) {
            bucket.adjusted += i64::try_from(amount).unwrap_or(0);
        }
        // An exact lease counted as spent, so a rolling bucket may have refilled the amount already.
        if lease.is_exact()
            && let Some(entry) = self.budgets.get(&bucket.budget)
        {
            bucket.shrink(entry.rule(&bucket.key), amount);
        }
    }

    pub(crate) fn settle(&mut self, index: LeaseIndex, amount: Amount) {
        let lease = &mut self.leases[index];
        lease.settled += amount;
        let bucket = &mut self.buckets[lease.bucket];
        bucket.outstanding -= amount;
        bucket.spent += amount;
    }

    /// Charges spend beyond a lease, and returns how much of it the bucket could count.
    pub(crate) fn add_overrun(&mut self, lease: LeaseIndex, amount: Amount) -> Amount {
        let amount = self.overdraw(self.leases[lease].bucket, amount);
        self.leases[lease].overrun += amount;
        amount
    }

    /// Records that the bucket has paid for a part of a lease's overrun.
    pub(crate) fn cover(&mut self, lease: LeaseIndex, amount: Amount) {
        self.leases[lease].covered += amount;
    }

    /// Charges an amount that the bucket can pay.
    pub(crate) fn charge(&mut self, bucket: BucketIndex, amount: Amount) {
        self.buckets[bucket].spent += amount;
    }

    /// Charges an amount, as a debt if necessary, and returns it. It is capped at what a bucket can count, so that an
    /// absurd usage figure from a provider does not block the rest of a report.
    pub(crate) fn overdraw(&mut self, bucket: BucketIndex, amount: Amount) -> Amount {
        let amount = amount.min(MAX_AMOUNT.saturating_sub(self.buckets[bucket].spent));
        let is_shadow = self.allow_overdraft(bucket) == Enforcement::Shadow;
        self.add_debt(bucket, if is_shadow { 0 } else { amount });
        self.charge(bucket, amount);
        amount
    }

    /// Takes back up to `amount` of a bucket's spend. Forfeits are never refunded.
    pub(crate) fn refund(&mut self, bucket: BucketIndex, amount: Amount) {
        self.buckets[bucket].spent -= amount.min(self.refundable(bucket));
    }

    pub(crate) fn refundable(&self, bucket: BucketIndex) -> Amount {
        self.buckets[bucket].spent - self.forfeited_in(bucket)
    }

    /// Records that an amount which was settled is a forfeit.
    pub(crate) fn mark_forfeited(&mut self, bucket: BucketIndex, amount: Amount) {
        *self.forfeited.entry(bucket).or_default() += amount;
    }

    /// Stops counting a forfeited amount as spent.
    pub(crate) fn cancel_forfeit(&mut self, bucket: BucketIndex, amount: Amount) {
        self.buckets[bucket].spent -= amount;
        let rest = self.forfeited_in(bucket) - amount;
        if rest > 0 {
            self.forfeited.insert(bucket, rest);
        } else {
            self.forfeited.remove(&bucket);
        }
    }

    /// Moves a forfeit back into its lease. Only `still_forfeited` of it counts as spent. Others may have spent the
    /// rest, so that becomes debt if the bucket cannot pay it.
    pub(crate) fn restore(&mut self, lease: LeaseIndex, amount: Amount, still_forfeited: Amount) {
        let bucket = self.leases[lease].bucket;
        let missing = amount - still_forfeited;
        if missing > 0 && self.allow_overdraft(bucket) != Enforcement::Shadow {
            self.add_debt(bucket, missing);
        }
        self.cancel_forfeit(bucket, still_forfeited);
        self.leases[lease].settled -= amount;
        self.buckets[bucket].outstanding += amount;
    }

    /// Tells the invariant check to accept a negative free amount, and returns the budget's enforcement.
    pub(crate) fn allow_overdraft(&mut self, bucket: BucketIndex) -> Enforcement {
        let entry = self.budgets.get_mut(&self.buckets[bucket].budget).expect("an open bucket has a budget");
        entry.overran = true;
        entry.budget.enforcement
    }

    /// Credits or debits a bucket.
    pub(crate) fn adjust(&mut self, bucket: BucketIndex, amount: i64) {
        self.update_debt(bucket);
        self.buckets[bucket].adjusted += amount;
        // An adjustment that leaves the bucket full counts as a reset, which forgives its excess too.
        if self.excess.contains_key(&bucket) && self.buckets[bucket].missing(self.rule_of(bucket)) == 0 {
            self.excess.remove(&bucket);
        }
        if amount < 0 {
            self.mark_lowered(bucket);
        }
    }

    /// Clears a bucket's spend, adjustments and debt, and returns its totals.
    pub(crate) fn take_totals(&mut self, index: BucketIndex) -> ClosedWindow {
        self.forgive_debt(index);
        let bucket = &mut self.buckets[index];
        ClosedWindow {
            window: bucket.window,
            buckets: 1,
            spent: mem::take(&mut bucket.spent),
            forfeited: self.forfeited.remove(&index).unwrap_or(0),
            adjusted: mem::take(&mut bucket.adjusted),
        }
    }

    /// Adds the totals of another window to a bucket. They may exceed the limit, but were allowed at the time, so they
    /// are no debt.
    pub(crate) fn add_totals(&mut self, index: BucketIndex, totals: &ClosedWindow) {
        let max_adjusted = MAX_AMOUNT.cast_signed();
        let bucket = &mut self.buckets[index];
        let spent = totals.spent.min(MAX_AMOUNT.saturating_sub(bucket.spent));
        bucket.spent += spent;
        bucket.adjusted = bucket.adjusted.saturating_add(totals.adjusted).clamp(-max_adjusted, max_adjusted);
        if totals.forfeited > 0 {
            self.mark_forfeited(index, totals.forfeited.min(spent));
        }
        self.mark_lowered(index);
    }

    /// Refills a rolling bucket up to `at`, except for the parts that others refill.
    pub(crate) fn refill(&mut self, index: BucketIndex, elsewhere: RefilledElsewhere, at: Timestamp) {
        let exactly_leased = self.exactly_leased(index);
        let bucket = &mut self.buckets[index];
        if let Some(entry) = self.budgets.get(&bucket.budget) {
            bucket.refill(entry.rule(&bucket.key), elsewhere, exactly_leased, at);
        }
    }

    /// A copy of a bucket that is refilled up to `at`.
    pub(crate) fn refilled(&self, index: BucketIndex, elsewhere: RefilledElsewhere, at: Timestamp) -> Bucket {
        let mut bucket = self.buckets[index].clone();
        bucket.refill(self.rule_of(index), elsewhere, self.exactly_leased(index), at);
        bucket
    }

    /// Makes a new bucket of a regional quota state allow `advance` instead of its limit.
    pub(crate) fn fund(&mut self, bucket: BucketIndex, advance: Amount, now: Timestamp) {
        self.buckets[bucket].supply = Some(Box::new(Supply::new(advance, now)));
    }

    /// Adds what was lent, or refilled elsewhere. Has no effect on a bucket that allows only its limit.
    pub(crate) fn add_supply(&mut self, bucket: BucketIndex, amount: Amount) {
        if let Some(supply) = &mut self.buckets[bucket].supply {
            supply.total = supply.total.saturating_add(amount);
        }
    }

    pub(crate) fn remove_supply(&mut self, bucket: BucketIndex, amount: Amount) {
        if let Some(supply) = &mut self.buckets[bucket].supply {
            supply.total = supply.total.saturating_sub(amount);
        }
    }

    /// Takes back what a rolling bucket has refilled in place of an expired stock, as far as it now exceeds its
    /// capacity. Others may have leased that amount, which then overdraws the bucket.
    pub(crate) fn undo_expiry(&mut self, index: BucketIndex, expired: Amount) {
        let bucket = &mut self.buckets[index];
        bucket.shrink(self.budgets[&bucket.budget].rule(&bucket.key), expired);
        if self.free(index) < 0 {
            self.allow_overdraft(index);
        }
    }

    fn mark_lowered(&mut self, bucket: BucketIndex) {
        self.budgets.entry(self.buckets[bucket].budget).and_modify(|entry| entry.lowered = true);
    }
}
