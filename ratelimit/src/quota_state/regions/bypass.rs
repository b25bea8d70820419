//! Decides which buckets *bypass* the regional groups: nodes lease them directly from the leader's global quota state,
//! as long as they can reach it. Since data format 4.
//!
//! If a bucket that refills within seconds is too small to divide, not every node can have a useful share (see
//! `shares`). Under load, groups would keep passing its few units to each other, and lose much of the rate. Such a
//! bucket therefore bypasses the groups from when it runs short until it is idle again.
//!
//! A lightly used bucket stays with the groups, which grant it without a round trip to another region, and keep
//! granting it in a partition. Since data format 10, so does a rolling bucket that only one region uses.
//! A bucket that keeps bypassing them gets a [home](crate::home).

use super::Urgency;
use crate::budget::{BucketName, Enforcement};
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, LeaseIndex, base_capacity};
use crate::unit::Unit;
use crate::window::{Refill, SECOND_MS, is_divisible};

/// A per-second limit keeps bypassing the groups for this many windows after its last request. The groups' advances are
/// recalled for the same number of future windows.
/// Larger: light traffic keeps waiting for the global leader. Smaller: a pause sends a busy limit back to the groups.
const BYPASSED_WINDOWS: u64 = 3;

impl QuotaState {
    /// Whether the nodes of `region` should lease a bucket from this global quota state even if they have a group.
    /// `has_exact_leases` is true from data format 9 on.
    pub fn bypasses_groups(&self, name: &BucketName, region: &str, has_exact_leases: bool) -> bool {
        let Some(entry) = self.accounts.budgets.get(&name.budget) else { return false };
        let budget = entry.rule(&name.key);
        if self.follows_format_3() || budget.enforcement != Enforcement::Strict {
            return false;
        }
        let capacity = base_capacity(budget);
        let refill = Refill::of(budget);
        // A budget with slots limits concurrent requests, not their rate.
        let is_rate = refill.is_rate() && !budget.has_slots();
        // Not even every region can have an advance, so only a stock can serve it. That pays off for a caller's own
        // limit, because most callers stay in one region.
        let has_no_advance = is_rate && capacity < self.region_count() as u64;
        let can_stay = self.lends_stock() && !budget.per.is_empty();
        if has_no_advance && (!can_stay || self.is_leased_by_other_region(name, region)) {
            return true;
        }
        if is_divisible(capacity, self.node_regions.len() as u64) {
            return false;
        }

        if refill == Refill::EverySecond {
            return has_exact_leases
                && budget.unit == Unit::Requests
                && (self.is_per_second_limit_bypassed(name) || self.will_be_contended(name));
        }
        let Some(window) = budget.window.span_at(self.now) else { return false };
        let Some(bucket) = self.accounts.find(name, window.start) else { return false };
        // A single region that uses such a bucket keeps it, and its group counts the requests.
        refill.is_fast_rolling()
            && self.is_rolling_bucket_bypassed(bucket)
            && (!self.lends_stock() || self.is_used_outside(bucket, region))
    }

    /// Whether another region than `region` uses a rate limit. Windows of one second count for a few seconds.
    pub(crate) fn is_used_by_other_region(&self, name: &BucketName, region: &str) -> bool {
        self.recent_buckets(name).any(|bucket| self.is_used_outside(bucket, region))
    }

    fn is_leased_by_other_region(&self, name: &BucketName, region: &str) -> bool {
        let mut leases = self.recent_buckets(name).flat_map(|bucket| self.accounts.bucket_leases(bucket));
        leases.any(|(_, lease)| self.region_of(lease.session) != Some(region))
    }

    /// The buckets of the current window and, if that lasts a second, of the windows just before it.
    fn recent_buckets(&self, name: &BucketName) -> impl Iterator<Item = BucketIndex> {
        let current = self.current_window(name).ok();
        let starts = current.into_iter().flat_map(|window| {
            let earlier = if window.end.since(window.start) == SECOND_MS { BYPASSED_WINDOWS } else { 0 };
            (0..=earlier).map(move |back| window.start.minus(back * SECOND_MS))
        });
        starts.filter_map(|start| self.accounts.find(name, start))
    }

    fn is_used_outside(&self, bucket: BucketIndex, region: &str) -> bool {
        let leases = self.accounts.bucket_leases(bucket);
        let mut used = leases.filter(|(lease, _)| self.is_lease_in_use(*lease) || self.has_demand(*lease));
        used.any(|(_, lease)| self.region_of(lease.session) != Some(region))
    }

    /// Recalls the groups' advances of the next windows, if the bucket is a limit per second that bypasses the groups.
    /// A recall within such a window would bring the advance too late. Since data format 9.
    pub(in crate::quota_state) fn recall_next_advances(&mut self, bucket: BucketIndex) {
        if self.accounts.refill_of(bucket) != Refill::EverySecond
            || !self.is_advanced(self.accounts[bucket].budget)
        {
            return;
        }
        let name = self.accounts[bucket].name();
        if !self.is_per_second_limit_bypassed(&name) {
            return;
        }
        for ahead in 1..=BYPASSED_WINDOWS {
            if let Ok(next) = self.bucket_ahead(&name, self.now.plus(ahead * SECOND_MS)) {
                self.recall_groups(next, None, Urgency::Needed);
            }
        }
    }

    /// Whether a holder has demand for a rolling bucket, or a node already bypasses its group for it.
    fn is_rolling_bucket_bypassed(&self, bucket: BucketIndex) -> bool {
        // Since data format 10, a group's nodes hold no shares of such a bucket that would show their demand.
        let third = base_capacity(self.accounts.rule_of(bucket)) / 3;
        let is_busy = |lease| self.lends_stock() && self.busy_part(lease) > third;
        self.accounts.bucket_leases(bucket).any(|(lease, _)| {
            self.is_held_by_bypassing_node(lease) || self.has_demand(lease) || is_busy(lease)
        })
    }

    /// Whether a limit per second was contended in one of its recent windows, or bypassed the groups in one.
    fn is_per_second_limit_bypassed(&self, name: &BucketName) -> bool {
        self.recent_buckets(name).any(|bucket| {
            let mut leases = self.accounts.bucket_leases(bucket);
            leases.any(|(lease, _)| self.is_held_by_bypassing_node(lease)) || self.is_contended(bucket)
        })
    }

    /// Whether one of the next windows of a limit per second is contended. Shares are requested ahead and end when
    /// their window begins, so the current window shows them only until the next report.
    fn will_be_contended(&self, name: &BucketName) -> bool {
        let Ok(current) = self.current_window(name) else { return false };
        let starts = (1..=BYPASSED_WINDOWS).map(|ahead| current.start.plus(ahead * SECOND_MS));
        starts.filter_map(|start| self.accounts.find(name, start)).any(|bucket| self.is_contended(bucket))
    }

    /// Whether a one-second window has demand that shares cannot serve. Shares are enough only if all demand comes from
    /// one group, and the limit has at least one request for each busy node.
    fn is_contended(&self, bucket: BucketIndex) -> bool {
        let mut with_demand =
            self.accounts.bucket_leases(bucket).filter(|(lease, _)| self.has_demand(*lease));
        let Some((_, first)) = with_demand.next() else { return false };
        let is_single_group = self.is_group(first.session) && with_demand.next().is_none();
        let busy_nodes = self.total_demand(bucket).map_or(0, |demand| u64::from(demand.nodes));
        !is_single_group || busy_nodes > base_capacity(self.accounts.rule_of(bucket))
    }

    /// Whether requests wait for a lease, or its holder has steady traffic and therefore keeps a share.
    fn has_demand(&self, lease: LeaseIndex) -> bool {
        self.need_of(lease) > 0 || self.shares.is_share(lease)
    }

    /// Whether a lease belongs to a node whose region has a group.
    fn is_held_by_bypassing_node(&self, lease: LeaseIndex) -> bool {
        let session = self.accounts[lease].session;
        let has_group = |region: &str| self.groups().values().any(|group| group.region == region);
        !self.is_group(session) && self.region_of(session).is_some_and(has_group)
    }
}
