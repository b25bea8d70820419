//! Decides which buckets bypass the regional groups. Since data format 4.
//!
//! If a fast rolling bucket has fewer units than the cluster has nodes, not every node can have a share (see `shares`).
//! Under load, groups would keep passing its few units to each other, and lose much of the rate. From when such a
//! bucket runs short until it is idle again, nodes therefore lease it from the global quota state while they can reach
//! it.
//!
//! A lightly used bucket stays with the groups, which grant it without a round trip to another region, and keep
//! granting it in a partition.

use crate::budget::{BucketName, Budget, Enforcement};
use crate::quota_state::QuotaState;
use crate::unit::Amount;
use crate::window::{Refill, Window};

/// Groups cannot divide a smaller burst, however few nodes there are.
const MIN_DIVISIBLE_BURST: Amount = 10;

impl QuotaState {
    /// Whether nodes should lease a bucket from this global quota state even if their region has a group.
    pub fn bypasses_groups(&self, name: &BucketName) -> bool {
        let Some(entry) = self.budgets.get(&name.budget) else { return false };
        let budget = entry.rule(&name.key);
        if !self.is_too_small(budget) {
            return false;
        }
        if has_burst_below(budget, self.region_count() as u64) {
            return true; // Not even every region can have an advance.
        }

        let Some(window) = budget.window.span_at(self.now) else { return false };
        self.find(name, window.start).is_some_and(|slot| self.is_bypassed(slot))
    }

    /// Whether a bucket is short, or leased by a node that could have used a group.
    fn is_bypassed(&self, slot: u32) -> bool {
        let has_group = |region: &str| self.groups().values().any(|group| group.region == region);
        self.bucket_leases(&self.buckets[slot]).any(|(lease, state)| {
            let is_bypassing =
                !self.regions.is_group(state.session) && self.region_of(state.session).is_some_and(has_group);
            is_bypassing || self.need_of(lease) > 0 || self.shares.is_share(lease)
        })
    }

    /// Whether a budget's buckets refill fast and are too small to give every node a share.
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
