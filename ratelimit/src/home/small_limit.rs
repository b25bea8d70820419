//! Which limits can have a home, and when they need one.

use crate::budget::Budget;
use crate::quota_state::QuotaState;
use crate::unit::{Amount, Unit};
use crate::wallet::{LocalBucket, Terms};

/// A strict limit on requests that fills within seconds, and is too small to divide among the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SmallLimit {
    /// The requests that a full bucket holds. It is not 0.
    pub capacity: Amount,
    /// The time in which an empty bucket fills. It is not 0.
    pub fill_ms: u64,
}

/// Whom a node usually leases from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lender {
    /// Its regional group.
    Group,
    /// The global leader.
    Leader,
}

impl SmallLimit {
    /// `None` if a budget with this bucket's own limit never has a home.
    pub fn of(budget: &Budget, node_count: u64) -> Option<Self> {
        if budget.unit != Unit::Requests || !budget.is_listed() {
            return None;
        }
        let terms = Terms::of(budget);
        let limit = Self { capacity: terms.capacity(), fill_ms: terms.refill.fast_fill_ms()?.max(1) };
        (terms.is_too_small_to_divide(node_count) && limit.capacity > 0).then_some(limit)
    }

    /// The requests that the bucket refills in this time.
    pub const fn requests_in(self, ms: u64) -> u64 {
        self.capacity.saturating_mul(ms) / self.fill_ms
    }
}

/// Looks at who else uses a small limit, before a request in `region`. Returns whether the leader has to count the
/// request if the limit has no home.
pub fn check_contention(
    quota: &QuotaState,
    local_bucket: &LocalBucket,
    region: &str,
    lender: Lender,
) -> bool {
    match lender {
        Lender::Group => quota.bypasses_groups(local_bucket.name(), region, true),
        Lender::Leader => {
            let is_used_elsewhere = quota.is_used_by_other_region(local_bucket.name(), region);
            local_bucket.set_used_elsewhere(is_used_elsewhere);
            is_used_elsewhere
        }
    }
}
