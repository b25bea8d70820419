//! The amounts actually spent and reserved in each bucket, tracked independently of the wallets and the quota state.

use std::collections::BTreeMap;

use super::metrics::Unused;

/// The actual state of one bucket.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BucketUsage {
    limit: u64,
    spent: u64,
    reserved: u64,
    unused: Unused,
}

/// The kind of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Other requests have reserved the rest of the bucket, or the wait for a lease timed out.
    Temporary,
    /// The bucket is exhausted until the window ends.
    Final,
}

impl BucketUsage {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, ..Self::default() }
    }

    /// The amount that is neither spent nor reserved.
    pub(super) const fn free(&self) -> u64 {
        self.limit - self.spent - self.reserved
    }

    pub(super) const fn limit(&self) -> u64 {
        self.limit
    }

    pub(super) fn reserve(&mut self, amount: u64) {
        self.reserved += amount;
        assert!(self.spent + self.reserved <= self.limit, "a strict budget is never overspent");
    }

    pub(super) const fn settle(&mut self, reserved: u64, actual: u64) {
        self.reserved -= reserved;
        self.spent += actual;
    }

    pub(super) fn refuse(&mut self, need: u64, refusal: Refusal) {
        let unused = if self.free() < need { 0 } else { self.ppm(self.free()) };
        self.unused.at_first_refusal.get_or_insert(unused);
        if refusal == Refusal::Final {
            self.unused.at_first_final_refusal.get_or_insert(unused);
        }
        self.unused.wrongly_refused += u64::from(self.free() >= need);
    }

    /// Whether this bucket refused any request.
    pub(super) const fn was_refused(&self) -> bool {
        self.unused.at_first_refusal.is_some()
    }

    /// The unused amounts. Call this after all reservations are settled.
    pub(super) fn unused(&self) -> Unused {
        Unused { at_end: self.ppm(self.free()), ..self.unused }
    }

    const fn ppm(&self, amount: u64) -> u64 {
        amount * 1_000_000 / self.limit
    }
}

/// A bucket's window index and user. `None` is the organisation's bucket.
pub(super) type BucketKey = (u64, Option<u32>);

/// All buckets that were used.
pub(super) type Buckets = BTreeMap<BucketKey, BucketUsage>;
