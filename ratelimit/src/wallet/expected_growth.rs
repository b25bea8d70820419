//! Tracks what running streams will add to their reservations, so that the lease has it before they ask. A streamed
//! response starts with a small reservation, and extends it as tokens arrive.
//!
//! A provider keeps generating while the cluster stalls, so a stream cannot wait for a lease. The amount is leased but
//! not reserved: other requests may use it, and the leader recalls it if another node needs it.
//!
//! To *restock* is to ask the leader for more before any request has to wait.

use std::sync::Arc;
// These are the standard atomics, not those of `super::sync` that the model checker (loom) can replace. Their values
// never decide whether an amount may be spent.
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::local_bucket::{LocalBucket, Portion};
use crate::budget::Enforcement;
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::window::Refill;

/// A node leases at most the limit divided by this for its streams.
/// Larger: a stalled cluster truncates streams sooner. Smaller: three nodes take more than half of the limit.
const LIMIT_DIVISOR: u64 = 6;
/// The lease is restocked when the amount for streams divided by this is missing.
/// Larger: more streams wait for a grant to start. Smaller: they have less in a stall.
const MISSING_DIVISOR: u64 = 4;

/// The amounts that one stream is expected to reserve soon. They count towards the lease size until this is dropped.
#[must_use = "dropping it withdraws the expectation"]
#[derive(Debug)]
pub struct ExpectedGrowth {
    portions: Vec<ExpectedPortion>,
}

/// The amount that a stream is expected to reserve from one local bucket.
#[derive(Debug)]
struct ExpectedPortion {
    local_bucket: Arc<LocalBucket>,
    amount: Amount,
}

impl ExpectedGrowth {
    /// Announces the amounts to their local buckets.
    pub fn new<'a>(portions: impl IntoIterator<Item = Portion<'a>>) -> Self {
        let mut expected = Vec::new();
        for Portion { local_bucket, amount } in portions {
            let amount = amount.min(local_bucket.max_for_streams());
            if amount > 0 {
                local_bucket.streams.expected.fetch_add(amount, Ordering::Relaxed);
                expected.push(ExpectedPortion { local_bucket: Arc::clone(local_bucket), amount });
            }
        }
        Self { portions: expected }
    }

    /// Asks for more wherever a lease is too small for the streams. Returns false if the stream should wait for that,
    /// which is the case only for a strict budget. Other budgets let a node spend beyond its lease.
    pub fn request_leases(&self, now: NodeTime) -> bool {
        let mut may_start = true;
        for ExpectedPortion { local_bucket, .. } in &self.portions {
            let is_restocking = local_bucket.restock_for_streams(now);
            if is_restocking && local_bucket.terms().enforcement == Enforcement::Strict {
                may_start = false;
            }
        }
        may_start
    }
}

impl Drop for ExpectedGrowth {
    fn drop(&mut self) {
        for ExpectedPortion { local_bucket, amount } in &self.portions {
            local_bucket.streams.expected.fetch_sub(*amount, Ordering::Relaxed);
        }
    }
}

/// The expected growth of all streams of one local bucket.
#[derive(Debug)]
pub(super) struct StreamDemand {
    /// The sum over all running streams.
    expected: AtomicU64,
    /// How much the leader can spare, judging by its last grant or recall. Unlimited until one of those shows
    /// otherwise.
    obtainable: AtomicU64,
    /// The reporter has been told that the lease is short, and has not looked at it yet.
    is_reported: AtomicBool,
}

impl StreamDemand {
    pub(super) const fn new() -> Self {
        Self {
            expected: AtomicU64::new(0),
            obtainable: AtomicU64::new(Amount::MAX),
            is_reported: AtomicBool::new(false),
        }
    }

    pub(super) fn set_obtainable(&self, amount: Amount) {
        self.obtainable.store(amount, Ordering::Relaxed);
    }

    /// Records that the leader granted `more` in response to a request for `want`. A partial grant shows what it can
    /// spare. After a full grant, it is assumed to have at least twice as much, so that the estimate recovers.
    pub(super) fn record_grant(&self, more: Amount, want: Amount) {
        if more < want {
            self.set_obtainable(more);
        } else {
            self.obtainable.fetch_max(more.saturating_mul(2), Ordering::Relaxed);
        }
    }

    /// Records that the reporter is looking at the lease, so that a later shortage notifies it again.
    pub(super) fn clear_reported(&self) {
        self.is_reported.store(false, Ordering::Relaxed);
    }
}

impl LocalBucket {
    /// The unreserved balance that the lease should have for streams.
    pub(super) fn wanted_for_streams(&self) -> Amount {
        match self.streams.expected.load(Ordering::Relaxed) {
            0 => 0, // Without streams, this avoids the lock in `max_for_streams`.
            expected => expected.min(self.max_for_streams()),
        }
    }

    /// The most that this node leases in advance for streams.
    fn max_for_streams(&self) -> Amount {
        let terms = self.terms();
        // An idle lease would keep a bucket that refills within seconds from refilling. The same holds for a paced
        // bucket, which stands for a provider's capacity. A shadow budget never refuses, so it needs no lease.
        let is_fast = terms.refill == Refill::Paced || terms.refill.fast_fill_ms().is_some();
        if is_fast || terms.enforcement == Enforcement::Shadow { 0 } else { terms.limit / LIMIT_DIVISOR }
    }

    /// Whether the lease has too little for the streams, and the leader is likely to grant more.
    pub(super) fn is_short_for_streams(&self, now: NodeTime) -> bool {
        let target = self.wanted_for_streams().min(self.streams.obtainable.load(Ordering::Relaxed));
        let low_mark = target - target / MISSING_DIVISOR;
        target > 0 && self.avail(now) < low_mark && !self.has_denials(now)
    }

    /// Notifies the reporter if the lease is short. Returns whether more is on its way.
    pub(super) fn restock_for_streams(&self, now: NodeTime) -> bool {
        let shared = &self.current.load().shared;
        if shared.is_draining() || shared.has_expired(now) || !self.is_short_for_streams(now) {
            return false;
        }

        let was_reported = self.streams.is_reported.swap(true, Ordering::Relaxed);
        if !was_reported {
            shared.mark_low(self.index);
        }
        true
    }
}
