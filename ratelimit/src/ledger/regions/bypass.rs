//! Decides which buckets bypass the regional groups. Since data format 4.
//!
//! If a fast rolling bucket has fewer units than the cluster has nodes, not every node can have a share (see `shares`).
//! Groups would keep passing its few units to each other, and lose much of the rate. Nodes therefore lease such a bucket
//! from the global ledger while they can reach it.
//!
//! Most buckets of a budget with `per` are rarely used, and a group grants them without a round trip to another region.
//! They bypass the groups only from when they run short until they are idle again.

use crate::budget::{BucketName, Budget, Enforcement};
use crate::ledger::Ledger;
use crate::unit::Amount;
use crate::window::{Refill, Window};

/// Groups cannot divide a smaller burst, however few nodes there are.
const MIN_DIVISIBLE_BURST: Amount = 10;
/// With a smaller burst, even light traffic would run short in a group.
const MIN_LOCAL_BURST: Amount = 4;

impl Ledger {
    /// Whether nodes should lease a bucket from this global ledger even if their region has a group.
    pub fn bypasses_groups(&self, name: &BucketName) -> bool {
        let Some(budget) = self.budget_by_id(name.budget).filter(|budget| self.is_too_small(budget)) else {
            return false;
        };
        let slot = || self.find(name, budget.window.span_at(self.now)?.start);
        name.key.0.is_empty()
            || has_burst_below(budget, MIN_LOCAL_BURST)
            || slot().is_some_and(|slot| self.is_bypassed(slot))
    }

    /// Whether an open bucket is too small for the groups, and is short or leased by a node.
    pub(super) fn is_bypassed(&self, slot: u32) -> bool {
        let bucket = &self.buckets[slot];
        self.is_too_small(&self.budgets[&bucket.budget].budget)
            && self.bucket_leases(bucket).any(|(lease, state)| {
                !self.regions.is_group(state.session)
                    || self.need_of(lease) > 0
                    || self.shares.is_share(lease)
            })
    }

    fn is_too_small(&self, budget: &Budget) -> bool {
        self.rules.is_some()
            && has_burst_below(budget, MIN_DIVISIBLE_BURST.max(self.node_regions.len() as u64))
            && budget.enforcement == Enforcement::Strict
            && Refill::of(budget).is_fast_rolling()
    }
}

const fn has_burst_below(budget: &Budget, limit: Amount) -> bool {
    matches!(&budget.window, Window::Rolling(rolling) if rolling.burst < limit)
}
