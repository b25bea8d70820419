//! Grants shares of buckets that refill within seconds. Since data format 4.
//!
//! An ordinary lease is requested, spent, reported and requested again. Between distant regions that cycle takes longer
//! than such a bucket needs to refill, so most of the rate would be lost. A *holder* (a node or a regional group) with
//! steady traffic therefore states its *demand*, and keeps that much of the bucket:
//!
//! - In a rolling window, the holder refills its share by itself (see `refill`). A share with a fifth of the
//!   capacity refills at a fifth of the rate, so the shares together never exceed the rate or the burst.
//! - In windows of one second, the holder gets its share of each window a few seconds before the window begins.
//!
//! A share is a lease, so the quota state's invariants apply. `allocation` computes the sizes. A regional group
//! holds the shares of its nodes as one share of the leader's *global* bucket.

mod allocation;
mod refill;
mod sizes;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(crate) use self::sizes::MARGIN_DIVISOR;
use super::QuotaState;
use super::accounts::{BucketIndex, LeaseIndex};
use super::outcome::{LeaseNotification, NotificationReason, Verdict};
use crate::time::Timestamp;
use crate::unit::{Amount, MAX_AMOUNT};

/// Shares make room for a denied request for this long.
/// Larger: the room stays unused after its client has left. Smaller: it is gone before a distant node retries.
const NEED_TTL_MS: u64 = 3_000;

/// The state of all shares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shares {
    /// By lease, the holder of each lease that is a share.
    holders: BTreeMap<LeaseIndex, Holder>,
    /// By lease, what its requests are waiting for. Only kept for buckets that shares or groups compete for.
    needs: BTreeMap<LeaseIndex, Need>,
    /// In a regional quota state, by bucket, the group's share of the global bucket.
    borrowed: BTreeMap<BucketIndex, Share>,
}

/// The amount that requests for an ordinary lease are waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Need {
    amount: Amount,
    since: Timestamp,
}

/// The holder of a share: a node or a regional group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Holder {
    demand: ShareDemand,
    /// The share that was last sent to the holder.
    announced: Share,
    /// The holder was notified that its share must change, and has not stated its demand since.
    is_notified: bool,
}

/// The size that a holder asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ShareDemand {
    /// 0 means that the lease is not a share.
    pub(super) wanted: Amount,
    /// The size of one request. A smaller share is useless.
    pub(super) min: Amount,
    /// The number of nodes that this is for. A group's demand has the weight of all its nodes that hold a share.
    pub(super) nodes: u32,
}

/// The most that a holder may keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Share {
    pub(super) size: Amount,
    /// The size is less than the holder wants.
    pub(super) is_limited: bool,
}

impl Shares {
    pub(super) fn is_share(&self, lease: LeaseIndex) -> bool {
        self.holders.contains_key(&lease)
    }

    /// Whether no lease is a share.
    pub(super) fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    /// What the holder of a lease asks for. `None` if the lease is not a share.
    pub(super) fn demand_of(&self, lease: LeaseIndex) -> Option<ShareDemand> {
        self.holders.get(&lease).map(|holder| holder.demand)
    }

    /// In a regional quota state, the group's share of the global bucket.
    pub(super) fn borrowed(&self, bucket: BucketIndex) -> Option<Share> {
        self.borrowed.get(&bucket).copied()
    }

    pub(super) fn set_borrowed(&mut self, bucket: BucketIndex, share: Share) {
        self.borrowed.insert(bucket, share);
    }

    /// Moves all times back by `by_ms`.
    pub(super) fn rewind(&mut self, by_ms: u64) {
        for need in self.needs.values_mut() {
            need.since = need.since.minus(by_ms);
        }
    }

    pub(super) fn forget_lease(&mut self, lease: LeaseIndex) {
        self.holders.remove(&lease);
        self.needs.remove(&lease);
    }

    pub(super) fn forget_bucket(&mut self, bucket: BucketIndex) {
        self.borrowed.remove(&bucket);
    }
}

impl QuotaState {
    /// Makes a lease a share, or an ordinary lease if nothing is wanted. The bucket must be refilled up to now.
    pub(super) fn set_demand(&mut self, lease: LeaseIndex, demand: ShareDemand) {
        if demand.wanted == 0 {
            self.shares.holders.remove(&lease);
            return;
        }
        let holder = self.shares.holders.entry(lease).or_default();
        let wanted = demand.wanted.min(MAX_AMOUNT);
        let nodes = demand.nodes.max(1);
        holder.demand = ShareDemand { wanted, nodes, ..demand };
        holder.is_notified = false;
        self.shares.needs.remove(&lease);

        // A share is never denied, so forget a denial from when the lease was an ordinary one.
        self.accounts.clear_denial(lease);
    }

    /// Records what requests for an ordinary lease are waiting for, so that shares and groups leave room for them.
    pub(super) fn set_need(&mut self, lease: LeaseIndex, need: Amount) {
        let has_groups = !self.follows_format_3() && !self.groups().is_empty();
        if need > 0 && (has_groups || self.has_shares(self.accounts[lease].bucket)) {
            self.shares.needs.insert(lease, Need { amount: need, since: self.now });
        } else {
            self.shares.needs.remove(&lease);
        }
    }

    /// Computes the size of a lease's share, grants what it lacks as far as that is free, and recalls the rest from
    /// other holders.
    pub(super) fn grant_share(
        &mut self,
        lease: LeaseIndex,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Verdict {
        let bucket = self.accounts[lease].bucket;
        let session = self.accounts[lease].session;
        if self.accounts.budgets[&self.accounts[bucket].budget].deleted {
            return Verdict::NotKept;
        }
        let is_regional = self.is_regional();
        if is_regional {
            self.mark_used(bucket);
        }

        let allocation = self.allocate(bucket);
        let share = allocation.iter().find(|(other, _)| *other == lease).map(|(_, share)| *share);
        let share = share.unwrap_or_default();
        self.fill_share(lease, share, self.left_for_empty_shares(lease, &allocation));

        let is_short = self.lacks(lease, share);
        if is_short {
            self.recall(bucket, Some(session), notifications);
        }
        if is_regional && (is_short || share.is_limited) {
            self.mark_urgent(bucket); // Ask the global quota state for more at once.
        }
        Verdict::Share { size: share.size }
    }

    /// Acts on the shares of a bucket that can grow or must shrink. A group is sent its new size. A node only learns
    /// its size from a response, so it is notified to state its demand again.
    pub(super) fn rebalance_shares(
        &mut self,
        bucket: BucketIndex,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        if !self.has_shares(bucket) {
            return;
        }
        for (lease, share) in self.allocate(bucket) {
            let session = self.accounts[lease].session;
            let holder = self.shares.holders[&lease];
            let can_grow = self.lacks(lease, share) && self.grantable(bucket, session) > 0;
            let must_shrink = share.size < holder.announced.size.min(self.accounts[lease].outstanding());
            if !can_grow && !must_shrink {
                continue;
            }
            if self.is_group(session) {
                self.fill_share(lease, share, 0);
            } else if !holder.is_notified {
                self.shares.holders.insert(lease, Holder { is_notified: true, ..holder });
                let id = self.accounts.lease_id(lease);
                let reason = NotificationReason::Changed;
                notifications.push(LeaseNotification { session, lease: id, reason });
            }
        }
    }

    pub(super) fn has_shares(&self, bucket: BucketIndex) -> bool {
        !self.shares.holders.is_empty()
            && self.accounts.bucket_leases(bucket).any(|(lease, _)| self.shares.is_share(lease))
    }

    /// Whether a holder has less than it wants, and also less than `share` allows.
    fn lacks(&self, lease: LeaseIndex, share: Share) -> bool {
        let wanted = self.shares.holders[&lease].demand.wanted.saturating_add(self.need_of(lease));
        self.accounts[lease].outstanding() < share.size.min(wanted)
    }

    /// What a node leaves for the nodes whose shares are still empty and have longer queues. A group gets its own share
    /// bit by bit, and would otherwise give each bit to the node that asks first. Since data format 10.
    fn left_for_empty_shares(&self, lease: LeaseIndex, allocation: &[(LeaseIndex, Share)]) -> Amount {
        if self.borrower().is_none_or(|borrower| borrower.extension.is_none()) {
            return 0;
        }
        let is_empty = |lease: LeaseIndex| self.accounts[lease].outstanding() == 0;
        let demand = |lease: LeaseIndex| self.shares.demand_of(lease).unwrap_or_default();
        let goes_first =
            |other| is_empty(other) && (!is_empty(lease) || demand(other).wanted > demand(lease).wanted);
        let first = allocation.iter().filter(|(other, _)| goes_first(*other));
        first.map(|(other, share)| share.size.min(demand(*other).min)).sum()
    }

    /// Grants a holder what is free of its share beyond `set_aside`, and records that the share was announced.
    fn fill_share(&mut self, lease: LeaseIndex, share: Share, set_aside: Amount) {
        self.refill(self.accounts[lease].bucket);
        let available = self.lendable(lease).saturating_sub(set_aside);
        let granted = share.size.saturating_sub(self.accounts[lease].outstanding()).min(available);
        let holder = self.shares.holders.entry(lease).or_default();
        let is_changed = holder.announced != share;
        holder.announced = share;

        // A node learns the result from the response to its batch, but a group needs a notice.
        if !self.is_group(self.accounts[lease].session) {
            self.accounts.add_grant(lease, granted);
        } else if is_changed || granted > 0 {
            self.send_share(lease, share, granted);
        }
    }

    /// What a lease's requests have recently been waiting for, or 0.
    pub(super) fn need_of(&self, lease: LeaseIndex) -> Amount {
        match self.shares.needs.get(&lease) {
            Some(need) if self.now.since(need.since) < NEED_TTL_MS => need.amount,
            Some(_) | None => 0,
        }
    }

    /// What all requests for ordinary leases on a bucket are waiting for.
    pub(super) fn total_need(&self, bucket: BucketIndex) -> Amount {
        self.accounts
            .bucket_leases(bucket)
            .map(|(lease, _)| self.need_of(lease))
            .fold(0, Amount::saturating_add)
    }
}
