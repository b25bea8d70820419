//! Standing shares of buckets that refill within seconds. Since data format 4.
//!
//! An ordinary lease is requested, spent, reported and requested again. Between distant regions that cycle takes longer
//! than such a bucket needs to refill, so most of the rate would be lost. A holder with steady traffic therefore states
//! how much of the bucket it needs, and keeps that much:
//!
//! - In a rolling window, the holder refills its share by itself. Every part of the bucket refills at the same fraction
//!   of the rate as it is of the burst, so the parts together never exceed the rate or the burst.
//! - In windows of one second, the holder gets its share of each window a few seconds before the window begins.
//!
//! A share is a lease, so the quota state's invariants apply. Sizes are max-min fair, and requests that wait for an
//! ordinary lease come first. A regional group holds the shares of its nodes as one share of the global bucket.
//!
//! A holder states its demand in an *item*, the entry for one lease in a node's batch, and learns its size from the
//! response. A group does the same with reports and notices (see `regions`).
//!
//! In this file, `slot` is the index of a bucket, and `lease` is the index of a lease. A lease's *outstanding* amount
//! is what its holder has not spent or returned yet.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::QuotaState;
use super::bucket::{RefilledElsewhere, base_capacity};
use super::outcome::{LeaseNotification, NotificationReason, Verdict};
use super::share_sizes::{Claim, divide_fairly, divide_margins_last};
use crate::time::Timestamp;
use crate::unit::{Amount, MAX_AMOUNT, Unit};
use crate::window::{Refill, Window, are_shares_scarce};

/// Shares make room for a denied request for this long, which covers the retry of a distant node.
const NEED_TTL_MS: u64 = 3_000;
const SECOND_MS: u64 = 1_000;

/// The state of all shares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shares {
    /// By lease, the holder of each lease that is a share.
    holders: BTreeMap<u32, Holder>,
    /// By lease, what its requests are waiting for. Only kept for buckets that shares or groups compete for.
    needs: BTreeMap<u32, Need>,
    /// In a regional quota state, by bucket, the group's share of the global bucket.
    borrowed: BTreeMap<u32, Share>,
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
    pub(super) fn is_share(&self, lease: u32) -> bool {
        self.holders.contains_key(&lease)
    }

    pub(super) fn borrowed(&self, slot: u32) -> Option<Share> {
        self.borrowed.get(&slot).copied()
    }

    pub(super) fn set_borrowed(&mut self, slot: u32, share: Share) {
        self.borrowed.insert(slot, share);
    }

    /// Moves all times back by `by_ms`.
    pub(super) fn rewind(&mut self, by_ms: u64) {
        for need in self.needs.values_mut() {
            need.since = need.since.minus(by_ms);
        }
    }

    pub(super) fn forget_lease(&mut self, lease: u32) {
        self.holders.remove(&lease);
        self.needs.remove(&lease);
    }

    pub(super) fn forget_bucket(&mut self, slot: u32) {
        self.borrowed.remove(&slot);
    }
}

impl QuotaState {
    /// Selects how a limit on requests is divided (see `share_sizes`), which depends on the cluster's data format.
    pub const fn set_grants_margins_last(&mut self, grants_margins_last: bool) {
        self.grants_margins_last = grants_margins_last;
    }

    /// Makes a lease a share, or an ordinary lease if nothing is wanted. The bucket must be refilled up to now.
    pub(super) fn set_demand(&mut self, lease: u32, demand: ShareDemand) {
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
        let record = &mut self.leases[lease];
        if record.denied_need > 0 {
            record.denied_need = 0;
            self.buckets[record.bucket].denied -= 1;
        }
    }

    /// Records what requests for an ordinary lease are waiting for, so that shares and groups leave room for them.
    pub(super) fn set_need(&mut self, lease: u32, need: Amount) {
        let has_format_4 = self.rules.is_some();
        let has_groups = has_format_4 && !self.groups().is_empty();
        if need > 0 && (has_groups || self.has_shares(self.leases[lease].bucket)) {
            self.shares.needs.insert(lease, Need { amount: need, since: self.now });
        } else {
            self.shares.needs.remove(&lease);
        }
    }

    /// Adds to a lease what its holder has refilled by itself.
    pub(super) fn add_refilled(&mut self, lease: u32, amount: Amount) {
        let slot = self.leases[lease].bucket;
        if amount == 0 {
            return;
        }
        // The refill is new to the bucket, so the bucket's total grows along with the lease.
        let Some(refills) = &mut self.buckets[slot].minted else { return };
        refills.total = refills.total.saturating_add(amount);
        self.add_grant(lease, amount);
        self.report_refilled(slot, amount);
    }

    /// The parts of a rolling bucket's rate and capacity that this quota state does not refill.
    pub(super) fn refilled_elsewhere(&self, slot: u32) -> RefilledElsewhere {
        // A part of the rate is ceded (left) to disconnected groups, which refill on their own. That does not apply to
        // a bucket of which no group takes an advance.
        let ceded = self.budgets.get(&self.buckets[slot].budget).map_or(0, |entry| entry.ceded);
        let ceded_rate = if ceded > 0 && self.is_exempt_everywhere(slot) { 0 } else { ceded };
        RefilledElsewhere { ceded_rate, delegated_capacity: self.delegated(slot) }
    }

    /// The part of a rolling bucket's capacity that its holders refill: the shares and, if the bucket fills within
    /// seconds, all leases and advances of regional groups.
    fn delegated(&self, slot: u32) -> Amount {
        let bucket = &self.buckets[slot];
        let has_no_holders = self.shares.holders.is_empty() && self.groups().is_empty();
        let is_refilled = bucket.minted.is_some();
        if !is_refilled || has_no_holders {
            return 0;
        }

        let has_format_4 = self.rules.is_some();
        let groups_refill = has_format_4 && self.refill_of(slot).is_fast_rolling();
        let mut delegated: Amount = 0;
        for (lease, record) in self.bucket_leases(bucket) {
            if self.shares.is_share(lease) || (groups_refill && self.regions.is_group(record.session)) {
                delegated = delegated.saturating_add(record.outstanding());
            }
        }
        if groups_refill {
            for (_, advance) in self.unclaimed(slot) {
                delegated = delegated.saturating_add(advance);
            }
        }
        delegated
    }

    /// Computes the size of a lease's share, grants what it lacks as far as that is free, and recalls the rest from
    /// other holders.
    pub(super) fn grant_share(&mut self, lease: u32, notifications: &mut Vec<LeaseNotification>) -> Verdict {
        let slot = self.leases[lease].bucket;
        let session = self.leases[lease].session;
        if self.budgets[&self.buckets[slot].budget].deleted {
            return Verdict::NotKept;
        }
        let is_regional = self.group_state().is_some();
        if is_regional {
            self.mark_used(slot);
        }

        let all = self.allocate(slot);
        let share = all.iter().find(|(other, _)| *other == lease).map(|(_, share)| *share);
        let share = share.unwrap_or_default();
        self.fill_share(lease, share);

        let is_short = self.lacks(lease, share);
        if is_short {
            self.recall(slot, Some(session), notifications);
        }
        if is_regional && (is_short || share.is_limited) {
            self.mark_urgent(slot); // Ask the global quota state for more at once.
        }
        Verdict::Share { size: share.size }
    }

    /// Acts on the shares of a bucket that can grow or must shrink. A group is sent its new size. A node only learns
    /// its size from a response, so it is notified to state its demand again.
    pub(super) fn rebalance_shares(&mut self, slot: u32, notifications: &mut Vec<LeaseNotification>) {
        if !self.has_shares(slot) {
            return;
        }
        for (lease, share) in self.allocate(slot) {
            let session = self.leases[lease].session;
            let holder = self.shares.holders[&lease];
            let can_grow = self.lacks(lease, share) && self.grantable(slot, session) > 0;
            let must_shrink = share.size < holder.announced.size.min(self.leases[lease].outstanding());
            if !can_grow && !must_shrink {
                continue;
            }
            if self.regions.is_group(session) {
                self.fill_share(lease, share);
            } else if !holder.is_notified {
                self.shares.holders.insert(lease, Holder { is_notified: true, ..holder });
                let id = self.lease_id(lease);
                let reason = NotificationReason::Changed;
                notifications.push(LeaseNotification { session, lease: id, reason });
            }
        }
    }

    /// The demand of all holders of a bucket's shares. `None` if it has no shares.
    pub(super) fn total_demand(&self, slot: u32) -> Option<ShareDemand> {
        let demands = self.claimants(slot).into_iter().map(|(demand, _)| demand);
        demands.reduce(|sum, one| ShareDemand {
            wanted: sum.wanted.saturating_add(one.wanted),
            min: sum.min.min(one.min),
            nodes: sum.nodes.saturating_add(one.nodes),
        })
    }

    pub(super) fn has_shares(&self, slot: u32) -> bool {
        !self.shares.holders.is_empty()
            && self.bucket_leases(&self.buckets[slot]).any(|(lease, _)| self.shares.is_share(lease))
    }

    pub(super) fn refill_of(&self, slot: u32) -> Refill {
        Refill::of(self.rule_of(slot))
    }

    pub(super) fn is_rolling(&self, slot: u32) -> bool {
        matches!(self.budgets[&self.buckets[slot].budget].budget.window, Window::Rolling(_))
    }

    /// Whether a holder has less than it wants, and also less than `share` allows.
    fn lacks(&self, lease: u32, share: Share) -> bool {
        let wanted = self.shares.holders[&lease].demand.wanted.saturating_add(self.need_of(lease));
        self.leases[lease].outstanding() < share.size.min(wanted)
    }

    /// Grants a holder what is free of its share, and records that the share was announced.
    fn fill_share(&mut self, lease: u32, share: Share) {
        self.mint(self.leases[lease].bucket);
        let granted = share.size.saturating_sub(self.leases[lease].outstanding()).min(self.lendable(lease));
        let holder = self.shares.holders.entry(lease).or_default();
        let is_changed = holder.announced != share;
        holder.announced = share;

        // A node learns the result from the response to its batch, but a group needs a notice.
        if !self.regions.is_group(self.leases[lease].session) {
            self.add_grant(lease, granted);
        } else if is_changed || granted > 0 {
            self.send_share(lease, share, granted);
        }
    }

    /// The active holders of a bucket's shares, as (demand, lease).
    fn holders_of(&self, slot: u32) -> impl Iterator<Item = (ShareDemand, u32)> {
        let active =
            self.bucket_leases(&self.buckets[slot]).filter(|(_, record)| self.is_active(record.session));
        active.filter_map(|(lease, _)| Some((self.shares.holders.get(&lease)?.demand, lease)))
    }

    /// The demands for a bucket, smallest per node first, each with its lease.
    ///
    /// In windows of one second, holders in the previous window that have not asked for this one yet are included
    /// without a lease. Otherwise the first holder to ask would get their part, and would have to give it back.
    fn claimants(&self, slot: u32) -> Vec<(ShareDemand, Option<u32>)> {
        let mut all: Vec<_> = self.holders_of(slot).map(|(demand, lease)| (demand, Some(lease))).collect();
        let bucket = &self.buckets[slot];
        if !all.is_empty()
            && self.refill_of(slot) == Refill::EverySecond
            && let Some(previous) =
                self.find(&bucket.name(), Timestamp(bucket.window.start.0.saturating_sub(SECOND_MS)))
        {
            let present: BTreeSet<_> = self.bucket_leases(bucket).map(|(_, record)| record.session).collect();
            let expected = self
                .holders_of(previous)
                .filter(|(_, lease)| !present.contains(&self.leases[*lease].session));
            all.extend(expected.map(|(demand, _)| (demand, None)));
        }
        all.sort_unstable_by_key(|&(demand, lease)| (demand.wanted / u64::from(demand.nodes), demand, lease));
        all
    }

    /// What a lease's requests have recently been waiting for, or 0.
    pub(super) fn need_of(&self, lease: u32) -> Amount {
        match self.shares.needs.get(&lease) {
            Some(need) if self.now.since(need.since) < NEED_TTL_MS => need.amount,
            Some(_) | None => 0,
        }
    }

    /// What all requests for ordinary leases on a bucket are waiting for.
    pub(super) fn total_need(&self, slot: u32) -> Amount {
        self.bucket_leases(&self.buckets[slot])
            .map(|(lease, _)| self.need_of(lease))
            .fold(0, Amount::saturating_add)
    }

    /// Divides a bucket among the holders of its shares, and returns each lease with its share. It changes nothing.
    ///
    /// Waiting requests are served from the pool first, and the holders divide the rest.
    fn allocate(&self, slot: u32) -> Vec<(u32, Share)> {
        let claimants = self.claimants(slot);
        let need = self.total_need(slot);
        // What is withheld from a holder depends on its region. One holder stands in for all of them.
        let Some(any_lease) = claimants.iter().find_map(|(_, lease)| *lease) else { return Vec::new() };
        let pool = self.pool(slot, any_lease);
        let count = claimants.len() as u64;

        let claim = |&(demand, lease): &(ShareDemand, Option<u32>)| Claim {
            demand,
            held: lease.map_or(0, |lease| self.leases[lease].outstanding()),
        };
        let claims: Vec<Claim> = claimants.iter().map(claim).collect();
        let available = pool.saturating_sub(need);
        let sizes = self.divide(slot, available, &claims);
        let left = available - sizes.iter().sum::<Amount>();

        let mut still_to_grant = need;
        let mut already_held = 0;
        let mut shares = Vec::with_capacity(claims.len());
        for (index, Claim { demand, held }) in claims.into_iter().enumerate() {
            let size = sizes[index];
            still_to_grant = still_to_grant.saturating_add(size.saturating_sub(held));
            already_held += held;
            if let (_, Some(lease)) = claimants[index] {
                shares.push((lease, Share { size, is_limited: size < demand.wanted }));
            }
        }

        // Half of what nobody wants is spread evenly. The other half stays free for ordinary leases and new shares.
        let extra = left / (2 * count);
        // A holder that has more than its share may keep it, unless the bucket is contended: the holders together have
        // more than the pool, or the free amount does not cover what is still to be granted.
        let is_contended =
            already_held > pool || still_to_grant > self.grantable(slot, self.leases[any_lease].session);
        for (lease, share) in &mut shares {
            // Only a group has both a share and waiting requests. What was set aside for them is added to its share.
            let for_waiting = self.need_of(*lease).min(pool);
            let kept = if is_contended { 0 } else { self.leases[*lease].outstanding() };
            share.size = (share.size + extra + for_waiting).max(kept);
        }
        shares
    }

    /// The part of `amount` that each claim to a bucket gets.
    fn divide(&self, slot: u32, amount: Amount, claims: &[Claim]) -> Vec<Amount> {
        if self.grants_margins_last_in(slot) {
            return divide_margins_last(amount, claims);
        }
        let demands: Vec<ShareDemand> = claims.iter().map(|claim| claim.demand).collect();
        divide_fairly(amount, &demands)
    }

    /// Whether the margins of a bucket's holders are handed out last, as they are for a global limit on requests.
    ///
    /// The exception is a scarce rolling bucket that groups share. Their nodes keep switching between shares and
    /// ordinary leases, and a group without a margin would leave some of them waiting until they time out.
    fn grants_margins_last_in(&self, slot: u32) -> bool {
        let rule = self.rule_of(slot);
        if !self.grants_margins_last || self.group_state().is_some() || rule.unit != Unit::Requests {
            return false;
        }
        let is_scarce = are_shares_scarce(base_capacity(rule), 1, self.node_regions.len() as u64);
        let is_exception = is_scarce && self.is_rolling(slot) && !self.groups().is_empty();
        !is_exception
    }

    /// The amount that shares can have: what is free, can be recalled or, in a rolling bucket, will be refilled.
    /// Reserves are seen from the region that holds `any_lease`.
    fn pool(&self, slot: u32, any_lease: u32) -> Amount {
        let bucket = &self.buckets[slot];
        let is_deleted = self.budgets[&bucket.budget].deleted;
        if is_deleted || bucket.window.end <= self.now || self.has_lost_grant_permit() {
            return 0;
        }

        // Leases can be recalled only from holders that still respond.
        let free = self.free(slot);
        let active = self.bucket_leases(bucket).filter(|(_, record)| self.is_active(record.session));
        let recallable: i128 = active.map(|(_, record)| i128::from(record.outstanding())).sum();
        let withheld = self.withheld(slot, self.leases[any_lease].session);
        let unresponsive_advances = withheld.silent;

        let pool = match self.group_state() {
            // A partitioned group has only what it holds, and the spend that it can refill by itself.
            Some(group_state) if group_state.is_partitioned(self.now) => {
                free + recallable + i128::from(self.unrefilled(slot))
            }
            // A connected group divides its own share of the global bucket.
            Some(_) => match self.shares.borrowed(slot).unwrap_or_default() {
                // The group has asked for more than it got, so this is all there is.
                Share { size, is_limited: true } => i128::from(size),
                // The group can ask for more, so it counts on getting all that its nodes want and wait for.
                Share { size, is_limited: false } => {
                    let wanted = self.total_demand(slot).unwrap_or_default().wanted;
                    i128::from(size.max(wanted.saturating_add(self.total_need(slot))))
                }
            },
            // In a global rolling bucket that is not overdrawn, all spend will be refilled. The whole capacity counts,
            // except for what unresponsive holders have.
            None if self.is_rolling(slot) && free >= 0 => {
                let unresponsive_leases = i128::from(bucket.outstanding) - recallable;
                i128::from(base_capacity(self.rule_of(slot))) - (unresponsive_leases + unresponsive_advances)
            }
            // In any other global bucket, only the unspent amount counts, without the reserves of other regions.
            None => free + recallable - unresponsive_advances - withheld.reserved_unspent,
        };
        // An operator's credit can lift a bucket above its capacity. Shares do not get that part, because a holder that
        // refilled it would exceed the rate.
        Amount::try_from(pool).unwrap_or(0).min(base_capacity(self.rule_of(slot)))
    }
}
