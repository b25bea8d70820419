//! Measures how much of a bucket was still unused when its requests were refused.
//!
//! A node can refuse a request while other nodes hold unused leases. To measure that waste, this module tracks each
//! bucket as a single counter for the whole cluster, from the requests that were admitted and settled.

use super::metrics::Unused;

/// The actual state of one bucket.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BucketUsage {
    limit: u64,
    spent: u64,
    reserved: u64,
    /// The measurements that were taken at refusals.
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

    /// Replaces a request's reservation with its actual cost.
    pub(super) const fn settle(&mut self, reserved: u64, actual: u64) {
        self.reserved -= reserved;
        self.spent += actual;
    }

    /// Records that a request for the amount `need` was refused.
    pub(super) fn refuse(&mut self, need: u64, refusal: Refusal) {
        // A remainder that is too small for the request is not waste, because a single counter would refuse it too.
        let could_have_paid = self.free() >= need;
        let unused_ppm = if could_have_paid { self.ppm(self.free()) } else { 0 };

        if self.unused.at_first_refusal.is_none() {
            self.unused.at_first_refusal = Some(unused_ppm);
        }
        if refusal == Refusal::Final && self.unused.at_first_final_refusal.is_none() {
            self.unused.at_first_final_refusal = Some(unused_ppm);
        }
        if could_have_paid {
            self.unused.wrongly_refused += 1;
        }
    }

    /// Whether this bucket refused any request.
    pub(super) const fn was_refused(&self) -> bool {
        self.unused.at_first_refusal.is_some()
    }

    /// The unused amounts. Call this after all reservations are settled.
    pub(super) fn unused(&self) -> Unused {
        Unused { at_end: self.ppm(self.free()), ..self.unused }
    }

    /// Converts an amount to parts per million of the limit.
    const fn ppm(&self, amount: u64) -> u64 {
        amount * 1_000_000 / self.limit
    }
}

/// Identifies a bucket in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BucketKey {
    /// The index of the window.
    pub(super) window: u64,
    /// The bucket's user, or `None` for the organisation's bucket.
    pub(super) user: Option<u64>,
}

impl BucketKey {
    /// The buckets that a user's request reserves from, in the order of the budgets.
    pub(super) const fn of_request(window: u64, user: u64) -> [Self; 2] {
        [Self { window, user: Some(user) }, Self { window, user: None }]
    }
}
