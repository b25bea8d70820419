//! Accounts for the part of a rolling bucket that its holders refill by themselves (see `shares`). The quota state must
//! not refill that part as well, or the bucket would exceed its rate.
//!
//! For example, if shares hold 30 of a bucket's capacity of 100, their holders refill at 30% of the rate, and the quota
//! state at 70%. The 30 are *delegated*.

use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, LeaseIndex, RefilledElsewhere};
use crate::unit::Amount;

impl QuotaState {
    /// Adds to a lease what its holder has refilled by itself. That amount is new to the bucket too.
    pub(in crate::quota_state) fn add_refilled(&mut self, lease: LeaseIndex, amount: Amount) {
        let bucket = self.accounts[lease].bucket;
        if amount > 0 && self.accounts[bucket].has_supply() {
            self.accounts.add_supply(bucket, amount);
            self.accounts.add_grant(lease, amount);
            self.report_refilled(bucket, amount);
        }
    }

    /// The parts of a rolling bucket's rate and capacity that this quota state does not refill.
    pub(in crate::quota_state) fn refilled_elsewhere(&self, bucket: BucketIndex) -> RefilledElsewhere {
        // A part of the rate is ceded (left) to disconnected groups, which refill on their own. That does not apply to
        // an exempt bucket, of which no group takes an advance.
        let ceded = self.accounts.budgets.get(&self.accounts[bucket].budget).map_or(0, |entry| entry.ceded);
        let ceded_rate = if ceded > 0 && self.is_exempt_everywhere(bucket) { 0 } else { ceded };
        let expired = self.expired_stock(bucket);
        RefilledElsewhere {
            ceded_rate,
            delegated_capacity: self.delegated(bucket).saturating_sub(expired),
            expired,
        }
    }

    /// The part of a rolling bucket's capacity that its holders refill: the shares and, if the bucket fills within
    /// seconds, all leases and advances of regional groups.
    fn delegated(&self, bucket_index: BucketIndex) -> Amount {
        let bucket = &self.accounts[bucket_index];
        let has_no_holders = self.shares.is_empty() && self.groups().is_empty();
        let is_rolling = bucket.has_supply();
        if !is_rolling || has_no_holders {
            return 0;
        }

        let groups_refill =
            !self.follows_format_3() && self.accounts.refill_of(bucket_index).is_fast_rolling();
        let mut delegated: Amount = 0;
        for (lease, record) in self.accounts.bucket_leases(bucket_index) {
            if self.shares.is_share(lease) || (groups_refill && self.is_group(record.session)) {
                delegated = delegated.saturating_add(record.outstanding());
            }
        }
        if groups_refill {
            // A group may already be using an advance that it has not reported ("claimed") yet.
            for (_, advance) in self.unclaimed(bucket_index) {
                delegated = delegated.saturating_add(advance);
            }
        }
        delegated
    }
}
