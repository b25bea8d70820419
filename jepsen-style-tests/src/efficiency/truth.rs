//! The amounts actually spent and reserved in each bucket, tracked independently of the wallets and the ledger.

use std::collections::BTreeMap;

use super::figures::Left;

/// The actual state of one bucket.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pot {
    limit: u64,
    spent: u64,
    held: u64,
    left: Left,
}

/// The kind of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The remainder is reserved by other requests, or the wait for a lease timed out.
    ForNow,
    /// The bucket is exhausted until the window ends.
    Final,
}

impl Pot {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, ..Self::default() }
    }

    /// The amount that is neither spent nor reserved.
    pub(super) const fn free(&self) -> u64 {
        self.limit - self.spent - self.held
    }

    pub(super) const fn limit(&self) -> u64 {
        self.limit
    }

    pub(super) fn hold(&mut self, amount: u64) {
        self.held += amount;
        assert!(self.spent + self.held <= self.limit, "a strict budget is never overspent");
    }

    pub(super) const fn settle(&mut self, held: u64, actual: u64) {
        self.held -= held;
        self.spent += actual;
    }

    pub(super) fn refuse(&mut self, need: u64, refusal: Refusal) {
        let left = if self.free() < need { 0 } else { self.share(self.free()) };
        self.left.at_first_refusal.get_or_insert(left);
        if refusal == Refusal::Final {
            self.left.at_first_final_refusal.get_or_insert(left);
        }
        self.left.wrongly_refused += u64::from(self.free() >= need);
    }

    /// Whether this bucket refused any request.
    pub(super) const fn was_refused(&self) -> bool {
        self.left.at_first_refusal.is_some()
    }

    /// The unused amounts. Call this after all reservations are settled.
    pub(super) fn left(&self) -> Left {
        Left { in_the_end: self.share(self.free()), ..self.left }
    }

    const fn share(&self, amount: u64) -> u64 {
        amount * 1_000_000 / self.limit
    }
}

/// A bucket's window index and user. `None` is the organisation's bucket.
pub(super) type PotName = (u64, Option<u32>);

/// All buckets that were used.
pub(super) type Pots = BTreeMap<PotName, Pot>;
