//! One lease of this node, and the totals already reported for it. These records belong to the reporter.
//!
//! The leader *covers* overrun by charging it to the bucket, and the node may then use that part of its allowance
//! again.

use std::sync::Arc;

use super::lease_share::LeaseShare;
use crate::quota_state::command::LeaseId;
use crate::time::{NodeTime, Span};
use crate::unit::{Amount, MAX_AMOUNT};
use crate::wallet::balance::Counters;
use crate::wallet::local_bucket::LeaseHandle;

/// The role of a lease in its local bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Pays for requests now.
    Current,
    /// Pays for requests in the next window.
    Next,
    /// Only settles open reservations, and is then closed.
    Ended,
}

/// A lease's cumulative totals, as reported to the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) settled: Amount,
    pub(super) overrun: Amount,
    pub(super) returned: Amount,
}

/// The reporter's record of a lease.
#[derive(Debug)]
pub(super) struct TrackedLease {
    pub(super) handle: Arc<LeaseHandle>,
    pub(super) role: Role,
    /// The lease's window. `None` until the leader has granted the lease.
    pub(super) window: Option<Span>,
    /// The time before which the last grant must not be used. The leader may grant an *exact* lease, which holds only
    /// what requests are waiting for, before the bucket has refilled the amount.
    pub(super) usable_at: NodeTime,
    /// Whether the lease's window may have ended before its last grant arrived.
    pub(super) is_late: bool,
    /// The totals that the leader has applied.
    pub(super) reported: Totals,
    /// The overrun that the leader has covered.
    pub(super) covered: Amount,
    /// The part of `covered` that was added back to the allowance.
    pub(super) restored: Amount,
    /// The leader has recalled the lease, and the node has not replied yet.
    pub(super) recalled: bool,
    /// Set from when the lease becomes a share until the leader knows that it no longer is.
    pub(super) share: Option<Box<LeaseShare>>,
}

impl TrackedLease {
    pub(super) fn new(handle: Arc<LeaseHandle>, role: Role) -> Self {
        Self {
            handle,
            role,
            window: None,
            usable_at: NodeTime(0),
            is_late: false,
            reported: Totals::default(),
            covered: 0,
            restored: 0,
            recalled: false,
            share: None,
        }
    }

    /// The ID that the leader gave the lease. `None` until it has responded.
    pub(super) fn id(&self) -> Option<LeaseId> {
        self.handle.id.get().copied()
    }

    /// The current totals. `withdrawn` is read first: that amount is already unspendable, so settled plus returned
    /// never exceeds granted.
    pub(super) fn totals(&self) -> Totals {
        let balance = &self.handle.balance;
        let returned = balance.lease.withdrawn();
        let settled = self.share.as_ref().and_then(|share| share.settled()).unwrap_or(balance.lease.spent());
        Totals { settled, overrun: balance.overrun(), returned }
    }

    /// Applies the leader's totals and returns the newly granted amount. Newly covered overrun is added back to the
    /// allowance, up to what was spent from it.
    pub(super) fn install(&mut self, granted: Amount, covered: Amount) -> Amount {
        let balance = &self.handle.balance;
        let more_covered = covered.saturating_sub(self.covered);
        self.covered = self.covered.max(covered);
        let restorable = balance.allowance.spent().saturating_sub(self.restored).min(more_covered);
        if restorable > 0 {
            self.restored += restorable;
            balance.allowance.refill(restorable);
        }
        // The leader's total does not include what a share has refilled and not reported yet.
        let unreported = self.share.as_ref().map_or(0, |share| share.refilled);
        balance.lease.grant(granted.min(MAX_AMOUNT) + unreported)
    }

    /// The total taken from the lease and the allowance: what is spent, plus what running requests have reserved.
    pub(super) fn taken(&self) -> Amount {
        let taken_from = |counters: Counters| {
            counters.granted.saturating_sub(counters.withdrawn).saturating_sub(counters.avail)
        };
        let balance = &self.handle.balance;
        taken_from(balance.lease.counters()).saturating_add(taken_from(balance.allowance.counters()))
    }

    /// The total spent, within the lease and beyond it.
    pub(super) fn spent(&self) -> Amount {
        self.handle.balance.lease.spent().saturating_add(self.handle.balance.overrun())
    }

    /// The size of this balance's allowance, excluding what was restored after the leader covered it.
    pub(super) fn allowance_size(&self) -> Amount {
        let counters = self.handle.balance.allowance.counters();
        counters.granted.saturating_sub(counters.withdrawn).saturating_sub(self.restored)
    }

    pub(super) fn has_uncovered_overrun(&self) -> bool {
        self.handle.balance.allowance.spent() > self.restored
    }
}
