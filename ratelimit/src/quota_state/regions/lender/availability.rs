//! Estimates how much more of a bucket a regional group could get. The leader sends the estimate with every grant.
//!
//! A holder is *silent* if it has stopped responding, and otherwise *active*. A group's *idle* amount is what it holds
//! and has not leased to a node.

use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{LeaseIndex, Recall};
use crate::quota_state::regions::messages::Availability;
use crate::unit::Amount;

/// A region that is using a bucket is assumed to spend its capacity divided by this before a recall arrives.
/// Larger: requests wait for recalls that bring nothing. Smaller: they are refused although a recall would help.
const RECALL_LAG_DIVISOR: u64 = 25;

impl QuotaState {
    /// How much more of its bucket the holder of the lease `requester` could get.
    pub(super) fn availability_for(&self, requester: LeaseIndex) -> Availability {
        let bucket_index = self.accounts[requester].bucket;
        let id = self.accounts[requester].session;
        let bucket = &self.accounts[bucket_index];
        let withheld = self.withheld(bucket_index, id);
        let capacity = bucket.capacity(self.accounts.rule_of(bucket_index));
        // `soon` is what a request or a recall would probably bring. `at_best` is what there would be if every active
        // holder returned everything. `silent` is what the silent holders have.
        let mut soon = self.free_for(bucket_index, id) + withheld.advanced;
        let mut at_best = self.accounts.free(bucket_index) - withheld.silent - withheld.reserved_unspent;
        let mut silent = withheld.silent;
        for (lease_index, lease) in
            self.accounts.bucket_leases(bucket_index).filter(|(lease_index, _)| *lease_index != requester)
        {
            if !self.is_active(lease.session) {
                silent += i128::from(lease.outstanding());
                continue;
            }
            at_best += i128::from(lease.outstanding());
            let expected_return = match self.group_lease(lease_index) {
                // A group that uses the bucket spends some more before a recall arrives, and returns half of the rest.
                Some(lent) if lent.is_in_use => lent.idle.saturating_sub(capacity / RECALL_LAG_DIVISOR) / 2,
                // Any other holder may return everything, unless it was recalled already.
                Some(_) | None if lease.recall == Recall::No => lease.outstanding(),
                Some(_) | None => 0,
            };
            soon += i128::from(expected_return);
        }

        let non_negative = |amount: i128| Amount::try_from(amount).unwrap_or(0);
        Availability {
            soon: non_negative(soon.min(at_best)),
            at_best: non_negative(at_best),
            silent: non_negative(silent),
            returned: self.accounts[requester].returned(),
            capacity,
        }
    }
}
