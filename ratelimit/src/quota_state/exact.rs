//! Grants exact leases, which make a rate limit that is too small to divide among the nodes (such as 2 requests per
//! second) work like one central counter. Since data format 9.
//!
//! A node asks for an *exact* lease only for requests that are already waiting, and returns what they do not use
//! without being recalled. The grant therefore counts as spent at once, which has two effects:
//!
//! - A rolling bucket starts to refill at the grant. It would otherwise stay full until the node has reported the
//!   spend, and a limit of one request would lose that time with every request.
//! - Another node is refused at once, instead of waiting for a recall that would return nothing.
//!
//! A request is thus counted at one instant between its arrival and its start. Two requests can start closer together
//! than they were counted, by the difference between their nodes' latencies.

use super::QuotaState;
use super::accounts::LeaseIndex;
use super::grant::GrantRequest;
use super::outcome::{LeaseNotification, LeaseState, Verdict};

impl QuotaState {
    /// Grants a lease what its requests wait for. If a rolling bucket will have refilled that amount within
    /// `patience_ms`, grants it now for use at that time, because asking again would take another round trip.
    pub(super) fn grant_exactly(
        &mut self,
        lease: LeaseIndex,
        request: GrantRequest,
        patience_ms: u64,
        notifications: &mut Vec<LeaseNotification>,
    ) -> LeaseState {
        let bucket = self.accounts[lease].bucket;
        // The grant is an ordinary one in a regional group, and if the lease still has a balance from an ordinary
        // grant.
        let can_be_exact = !self.is_regional() && self.accounts[lease].returnable() == 0;
        let mut state = self.grant(lease, request, notifications);
        if !can_be_exact {
            return state;
        }
        self.recall_next_advances(bucket);

        let is_rolling = self.accounts[bucket].has_supply();
        if let Verdict::Exhausted { until } = state.verdict
            && is_rolling
            && until.since(self.now) <= patience_ms
        {
            self.refill_until(bucket, until); // Refill ahead of time.
            state = self.grant(lease, request, notifications);
        }
        if state.verdict != Verdict::Granted {
            return state;
        }

        self.accounts[lease].mark_exact();
        // If the bucket was refilled ahead of time, the node must not use the grant before that time.
        let refilled_at = self.accounts[bucket].progress().map_or(self.now, |progress| progress.upto);
        self.lease_state(lease, Verdict::Counted { from: refilled_at.max(self.now) })
    }
}
