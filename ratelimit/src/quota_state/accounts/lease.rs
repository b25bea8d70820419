//! A lease: the part of a bucket that one session may spend. Its amounts are totals since it began and only grow.
//!
//! An *exact* lease holds only what requests are waiting for, so its grants count as spent at once (see `exact`).

use serde::{Deserialize, Serialize};

use super::slab::{BucketIndex, LeaseIndex, Slab};
use crate::quota_state::command::SessionId;
use crate::time::Timestamp;
use crate::unit::Amount;

/// Interval between recalls of one lease. For this long, its holder does not restock, and returns any surplus.
/// Larger: a lost recall outlasts the request that waits for it. Smaller: busy holders are recalled all the time.
pub(crate) const RECALL_RETRY_MS: u64 = 500;

/// The quota state's record of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) bucket: BucketIndex,
    pub(crate) session: SessionId,
    pub(super) granted: Amount,
    pub(super) settled: Amount,
    /// Spend beyond the lease.
    pub(super) overrun: Amount,
    /// The part of `overrun` that the bucket was able to pay for.
    pub(super) covered: Amount,
    pub(super) returned: Amount,
    /// The last denied need, or 0. The holder is notified when this much becomes available.
    pub(crate) denied_need: Amount,
    pub(crate) recall: Recall,
    /// The next lease of the same bucket.
    pub(crate) next: LeaseIndex,
}

/// Whether the lease was recalled, that is, whether its holder was asked to return what it does not need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Recall {
    /// Not recalled.
    No,
    /// Recalled at this time, with no reply yet.
    Requested(Timestamp),
    /// The holder has replied, and needs what it kept.
    Acknowledged(Timestamp),
    /// The lease is exact, so its holder returns unasked what it does not use. Since data format 9.
    Exact,
}

impl Lease {
    pub(super) const fn new(bucket: BucketIndex, session: SessionId, next: LeaseIndex) -> Self {
        Self {
            bucket,
            session,
            granted: 0,
            settled: 0,
            overrun: 0,
            covered: 0,
            returned: 0,
            denied_need: 0,
            recall: Recall::No,
            next,
        }
    }

    pub(crate) const fn granted(&self) -> Amount {
        self.granted
    }

    pub(crate) const fn settled(&self) -> Amount {
        self.settled
    }

    pub(crate) const fn overrun(&self) -> Amount {
        self.overrun
    }

    pub(crate) const fn covered(&self) -> Amount {
        self.covered
    }

    pub(crate) const fn returned(&self) -> Amount {
        self.returned
    }

    pub(crate) const fn is_exact(&self) -> bool {
        matches!(self.recall, Recall::Exact)
    }

    pub(crate) const fn mark_exact(&mut self) {
        self.recall = Recall::Exact;
    }

    /// Whether the holder may be recalled. It may not have received the last recall.
    pub(crate) const fn is_recall_due(&self, now: Timestamp) -> bool {
        match self.recall {
            Recall::No => true,
            Recall::Exact => false,
            Recall::Requested(at) | Recall::Acknowledged(at) => now.since(at) >= RECALL_RETRY_MS,
        }
    }

    /// The amount that the holder may still spend, as far as the quota state knows.
    pub(crate) const fn outstanding(&self) -> Amount {
        self.granted - self.settled - self.returned
    }

    /// The most that a recall could bring: the outstanding amount, or 0 for an exact lease.
    pub(crate) const fn returnable(&self) -> Amount {
        if self.is_exact() { 0 } else { self.outstanding() }
    }
}

/// Iterates over the leases of one bucket, newest first.
pub(crate) struct BucketLeases<'a> {
    pub(crate) leases: &'a Slab<LeaseIndex, Lease>,
    /// The next lease to return, or `LeaseIndex::NONE` at the end.
    pub(crate) at: LeaseIndex,
}

impl<'a> Iterator for BucketLeases<'a> {
    type Item = (LeaseIndex, &'a Lease);

    fn next(&mut self) -> Option<Self::Item> {
        let lease_index = self.at;
        let lease = self.leases.get(lease_index)?;
        self.at = lease.next;
        Some((lease_index, lease))
    }
}
