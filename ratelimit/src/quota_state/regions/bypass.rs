//! Decides which buckets bypass the regional groups. Since data format 4.
//!
//! If a bucket that refills within seconds is too small to divide, not every node can have a useful share (see
//! `shares`). Under load, groups would keep passing its few units to each other, and lose much of the rate. From when
//! such a bucket runs short until it is idle again, nodes therefore lease it from the global quota state while they can
//! reach it.
//!
//! A lightly used bucket stays with the groups, which grant it without a round trip to another region, and keep
//! granting it in a partition.
//!
//! `slot` is the index of a bucket, and `lease` is the index of a lease.

use super::Urgency;
use crate::budget::{BucketName, Enforcement};
use crate::quota_state::QuotaState;
use crate::quota_state::bucket::base_capacity;
use crate::unit::Unit;
use crate::window::{Refill, is_divisible};

/// The length of a window with `Refill::EverySecond`.
const WINDOW_MS: u64 = 1_000;
/// A limit per second goes on bypassing the groups for this many windows without a request. The advances of as many
/// windows are recalled ahead of time.
const BYPASSED_WINDOWS: u64 = 3;

impl QuotaState {
    /// Whether nodes should lease a bucket from this global quota state even if their region has a group.
    /// `has_exact_leases` is true from data format 9 on.
    pub fn bypasses_groups(&self, name: &BucketName, has_exact_leases: bool) -> bool {
        let Some(entry) = self.budgets.get(&name.budget) else { return false };
        let budget = entry.rule(&name.key);
        if self.rules.is_none() || budget.enforcement != Enforcement::Strict {
            return false;
        }
        let capacity = base_capacity(budget);
        let refill = Refill::of(budget);
        let is_rate = matches!(refill, Refill::Rolling { .. } | Refill::EverySecond) && !budget.has_slots();
        if is_rate && capacity < self.region_count() as u64 {
            return true; // Not even every region can have an advance.
        }
        if is_divisible(capacity, self.node_regions.len() as u64) {
            return false;
        }

        if refill == Refill::EverySecond {
            return has_exact_leases && budget.unit == Unit::Requests && self.bypasses_each_second(name);
        }
        let Some(window) = budget.window.span_at(self.now) else { return false };
        refill.is_fast_rolling()
            && self.find(name, window.start).is_some_and(|slot| self.is_rolling_bucket_bypassed(slot))
    }

    /// Recalls the groups' advances of the next windows, if the bucket is a limit per second that bypasses the groups.
    /// A recall within such a window would bring the advance too late. Since data format 9.
    pub(in crate::quota_state) fn recall_next_advances(&mut self, slot: u32) {
        if self.refill_of(slot) != Refill::EverySecond || !self.is_advanced(self.buckets[slot].budget) {
            return;
        }
        let name = self.buckets[slot].name();
        if !self.bypasses_each_second(&name) {
            return;
        }
        for ahead in 1..=BYPASSED_WINDOWS {
            if let Ok(next) = self.bucket_ahead(&name, self.now.plus(ahead * WINDOW_MS)) {
                self.recall_groups(next, None, Urgency::Needed);
            }
        }
    }

    /// Whether a rolling bucket is short, or already bypasses the groups.
    fn is_rolling_bucket_bypassed(&self, slot: u32) -> bool {
        self.bucket_leases(&self.buckets[slot])
            .any(|(lease, _)| self.is_bypassing(lease) || self.wants_more(lease))
    }

    /// Whether a limit per second was contended in one of its recent windows, or bypassed the groups in one.
    fn bypasses_each_second(&self, name: &BucketName) -> bool {
        let Ok(current) = self.current_window(name) else { return false };
        let starts = (0..=BYPASSED_WINDOWS).map(|back| current.start.minus(back * WINDOW_MS));
        starts.filter_map(|start| self.find(name, start)).any(|slot| {
            let mut leases = self.bucket_leases(&self.buckets[slot]);
            leases.any(|(lease, _)| self.is_bypassing(lease)) || self.is_contended(slot)
        })
    }

    /// Whether a window of one second is short in a way that shares cannot mend. They do serve a single group, as long
    /// as the limit has a request for each of its busy nodes.
    fn is_contended(&self, slot: u32) -> bool {
        let mut short = self.bucket_leases(&self.buckets[slot]).filter(|(lease, _)| self.wants_more(*lease));
        let Some((_, first)) = short.next() else { return false };
        let is_single_group = self.regions.is_group(first.session) && short.next().is_none();
        let busy_nodes = self.total_demand(slot).map_or(0, |demand| u64::from(demand.nodes));
        !is_single_group || busy_nodes > base_capacity(self.rule_of(slot))
    }

    /// Whether requests wait for a lease, or its holder has steady traffic and therefore keeps a share.
    fn wants_more(&self, lease: u32) -> bool {
        self.need_of(lease) > 0 || self.shares.is_share(lease)
    }

    /// Whether a lease belongs to a node that could have used a group.
    fn is_bypassing(&self, lease: u32) -> bool {
        let session = self.leases[lease].session;
        let has_group = |region: &str| self.groups().values().any(|group| group.region == region);
        !self.regions.is_group(session) && self.region_of(session).is_some_and(has_group)
    }
}
