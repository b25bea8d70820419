//! Exact leases, with which a limit that is too small to divide works like one central counter. Since data format 9.
//!
//! A node asks for an exact lease only for requests that are waiting, and returns unasked what they do not use. So the
//! grant counts as spent at once, which has two effects:
//!
//! - A rolling bucket refills from the grant on. It would otherwise stay full until the node has reported the spend,
//!   and a limit of one request would lose that time with every request.
//! - Another node is refused at once, instead of waiting for a recall that brings nothing.
//!
//! A request is thus counted at one instant between its arrival and its start. Two requests can start closer together
//! than they were counted, by the difference between their nodes' latencies.

use super::QuotaState;
use super::grant::GrantRequest;
use super::lease::Recall;
use super::outcome::{LeaseNotification, LeaseState, Verdict};
use crate::unit::{Amount, Unit};

impl QuotaState {
    /// Grants the lease at `slot` what its requests wait for. If a rolling bucket refills their need within
    /// `patience_ms`, grants it now for use at that time, because asking again would take another round trip.
    pub(super) fn grant_exactly(
        &mut self,
        slot: u32,
        request: GrantRequest,
        patience_ms: u64,
        notifications: &mut Vec<LeaseNotification>,
    ) -> LeaseState {
        let bucket = self.leases[slot].bucket;
        // A regional group has no exact leases, and a lease may have a rest from before it was exact.
        let can_count = self.group_state().is_none() && self.leases[slot].returnable() == 0;
        let mut state = self.grant(slot, request, notifications);
        if !can_count {
            return state;
        }
        self.recall_next_advances(bucket);

        if let Verdict::Exhausted { until } = state.verdict
            && self.buckets[bucket].minted.is_some()
            && until.since(self.now) <= patience_ms
        {
            self.mint_until(bucket, until);
            state = self.grant(slot, request, notifications);
        }
        if state.verdict != Verdict::Granted {
            return state;
        }

        self.leases[slot].recall = Recall::Needless;
        let refilled_at = self.buckets[bucket].minted.as_ref().map_or(self.now, |minted| minted.state.upto);
        self.lease_state(slot, Verdict::Counted { from: refilled_at.max(self.now) })
    }

    /// The part of a bucket's leased amount that counts as spent.
    pub(super) fn counted(&self, slot: u32) -> Amount {
        let bucket = &self.buckets[slot];
        // Only limits on requests have exact leases, so the leases of other buckets need not be read.
        if self.budgets.get(&bucket.budget).is_none_or(|entry| entry.budget.unit != Unit::Requests) {
            return 0;
        }
        self.bucket_leases(bucket).map(|(_, lease)| lease.outstanding() - lease.returnable()).sum()
    }

    /// Keeps a rolling bucket within its burst after the lease at `slot` has returned `amount`. If the lease is exact,
    /// the bucket may have refilled that amount already.
    pub(super) fn uncount(&mut self, slot: u32, amount: Amount) {
        let lease = &self.leases[slot];
        let bucket = &mut self.buckets[lease.bucket];
        if lease.recall == Recall::Needless
            && let Some(entry) = self.budgets.get(&bucket.budget)
        {
            bucket.shrink(entry.rule(&bucket.key), amount);
        }
    }
}
