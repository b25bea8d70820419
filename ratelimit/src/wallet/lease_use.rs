//! Records how much of a lease requests really use, so that the unneeded part can be returned.
//!
//! Requests write these statistics without a lock. The reporter reads them periodically to size and shrink the lease.

// These values never decide whether an amount may be spent, so the model checker need not track them.
use std::sync::atomic::{AtomicU64, Ordering};

use crate::unit::Amount;

/// Statistics that requests write and the reporter reads.
#[derive(Debug, Default)]
pub(super) struct LeaseUse {
    lowest_balance: AtomicU64,
    last_cost: AtomicU64,
}

impl LeaseUse {
    /// Records the balance that a reservation left.
    pub(super) fn record_balance(&self, avail: Amount) {
        self.lowest_balance.fetch_min(avail, Ordering::Relaxed);
    }

    /// Records the cost of a settled request.
    pub(super) fn record_cost(&self, cost: Amount) {
        self.last_cost.store(cost, Ordering::Relaxed);
    }

    /// Begins a new period of observation, with a balance of `avail`.
    pub(super) fn begin_period(&self, avail: Amount) {
        self.lowest_balance.store(avail, Ordering::Relaxed);
    }

    /// The part of the lease that no request has needed in this period.
    pub(super) fn lowest_balance(&self) -> Amount {
        self.lowest_balance.load(Ordering::Relaxed)
    }

    /// The cost of the last settled request.
    pub(super) fn last_cost(&self) -> Amount {
        self.last_cost.load(Ordering::Relaxed)
    }
}
