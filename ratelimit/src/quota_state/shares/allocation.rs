//! Decides how large each share of a bucket may be (see `shares`). It changes no state.
//!
//! The *pool* is the amount that all shares together can have. Requests that wait for an ordinary lease are served from
//! it first, and `sizes` divides the rest among the *holders*, which are nodes or regional groups. The code runs
//! both in the leader's *global* quota state and in that of a regional group, which divides its own share.
//!
//! A holder is *active* while it responds.

use std::collections::BTreeSet;

use super::sizes::{Claim, divide_fairly, divide_margins_last};
use super::{Share, ShareDemand};
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, LeaseIndex, base_capacity};
use crate::quota_state::legacy::OldRule;
use crate::time::Timestamp;
use crate::unit::{Amount, Unit};
use crate::window::{Refill, SECOND_MS, are_shares_scarce};

/// A holder that competes for a bucket.
#[derive(Clone, Copy)]
struct Claimant {
    demand: ShareDemand,
    /// `None` if the holder has not asked for this window yet, but is expected to.
    lease: Option<LeaseIndex>,
}

impl QuotaState {
    /// Divides a bucket among the holders of its shares, and returns each lease with its share.
    pub(super) fn allocate(&self, bucket: BucketIndex) -> Vec<(LeaseIndex, Share)> {
        let claimants = self.claimants(bucket);
        let need = self.total_need(bucket);
        // What is withheld from a holder depends on its region. One holder stands in for all of them.
        let Some(any_lease) = claimants.iter().find_map(|claimant| claimant.lease) else { return Vec::new() };
        let pool = self.pool(bucket, any_lease);

        let claim = |claimant: &Claimant| Claim {
            demand: claimant.demand,
            held: claimant.lease.map_or(0, |lease| self.accounts[lease].outstanding()),
        };
        let claims: Vec<Claim> = claimants.iter().map(claim).collect();
        let available = pool.saturating_sub(need);
        let sizes = self.divide(bucket, available, &claims);

        // Half of what nobody wants is spread evenly. The other half stays free for ordinary leases and new shares.
        let unwanted = available - sizes.iter().sum::<Amount>();
        let extra = unwanted / (2 * claimants.len() as u64);

        // A holder that has more than its share may keep it, unless the bucket is contended: the holders together have
        // more than the pool, or the free amount does not cover what is still to be granted.
        let mut still_to_grant = need;
        let mut already_held = 0;
        for (claim, size) in claims.iter().zip(&sizes) {
            still_to_grant = still_to_grant.saturating_add(size.saturating_sub(claim.held));
            already_held += claim.held;
        }
        let is_contended =
            already_held > pool || still_to_grant > self.grantable(bucket, self.accounts[any_lease].session);

        let mut shares = Vec::with_capacity(claimants.len());
        for (claimant, fair_size) in claimants.iter().zip(sizes) {
            let Some(lease) = claimant.lease else { continue };
            // Only a group has both a share and waiting requests. What was set aside for them is added to its share.
            let for_waiting = self.need_of(lease).min(pool);
            let may_keep = if is_contended { 0 } else { self.accounts[lease].outstanding() };
            let size = (fair_size + extra + for_waiting).max(may_keep);
            shares.push((lease, Share { size, is_limited: fair_size < claimant.demand.wanted }));
        }
        shares
    }

    /// The demand of all holders of a bucket's shares. `None` if it has no shares.
    pub(in crate::quota_state) fn total_demand(&self, bucket: BucketIndex) -> Option<ShareDemand> {
        let demands = self.claimants(bucket).into_iter().map(|claimant| claimant.demand);
        demands.reduce(|sum, one| ShareDemand {
            wanted: sum.wanted.saturating_add(one.wanted),
            min: sum.min.min(one.min),
            nodes: sum.nodes.saturating_add(one.nodes),
        })
    }

    /// The holders that compete for a bucket, smallest demand per node first.
    ///
    /// In windows of one second, this includes the previous window's holders that have not asked for this one yet.
    /// Otherwise the first holder to ask would get their part, and would have to give it back.
    fn claimants(&self, bucket_index: BucketIndex) -> Vec<Claimant> {
        let mut all: Vec<Claimant> = self
            .holders_of(bucket_index)
            .map(|(demand, lease)| Claimant { demand, lease: Some(lease) })
            .collect();
        let bucket = &self.accounts[bucket_index];
        if !all.is_empty()
            && self.accounts.refill_of(bucket_index) == Refill::EverySecond
            && let Some(previous) =
                self.accounts.find(&bucket.name(), Timestamp(bucket.window.start.0.saturating_sub(SECOND_MS)))
        {
            let present: BTreeSet<_> =
                self.accounts.bucket_leases(bucket_index).map(|(_, record)| record.session).collect();
            for (demand, lease) in self.holders_of(previous) {
                if !present.contains(&self.accounts[lease].session) {
                    all.push(Claimant { demand, lease: None });
                }
            }
        }
        all.sort_unstable_by_key(|&Claimant { demand, lease }| {
            (demand.wanted / u64::from(demand.nodes), demand, lease)
        });
        all
    }

    /// The active holders of a bucket's shares, as (demand, lease).
    fn holders_of(&self, bucket: BucketIndex) -> impl Iterator<Item = (ShareDemand, LeaseIndex)> {
        let active = self.accounts.bucket_leases(bucket).filter(|(_, record)| self.is_active(record.session));
        active.filter_map(|(lease, _)| Some((self.shares.demand_of(lease)?, lease)))
    }

    /// The part of `amount` that each claim to a bucket gets.
    fn divide(&self, bucket: BucketIndex, amount: Amount, claims: &[Claim]) -> Vec<Amount> {
        if self.grants_margins_last_in(bucket) {
            return divide_margins_last(amount, claims);
        }
        let demands: Vec<ShareDemand> = claims.iter().map(|claim| claim.demand).collect();
        divide_fairly(amount, &demands)
    }

    /// Whether the margins of a bucket's holders are handed out last, as they are for a global limit on requests.
    ///
    /// The exception is a scarce rolling bucket that groups share. Their nodes keep switching between shares and
    /// ordinary leases, and a group without a margin would leave some of them waiting until they time out.
    fn grants_margins_last_in(&self, bucket: BucketIndex) -> bool {
        let rule = self.accounts.rule_of(bucket);
        if self.behavior.has(OldRule::MarginsNotLast) || self.is_regional() || rule.unit != Unit::Requests {
            return false;
        }
        let is_scarce = are_shares_scarce(base_capacity(rule), 1, self.node_regions.len() as u64);
        let is_exception = is_scarce && self.accounts.is_rolling(bucket) && !self.groups().is_empty();
        !is_exception
    }

    /// The amount that shares can have: what is free, can be recalled or, in a rolling bucket, will be refilled.
    /// Reserves are seen from the region that holds `any_lease`.
    fn pool(&self, bucket_index: BucketIndex, any_lease: LeaseIndex) -> Amount {
        let bucket = &self.accounts[bucket_index];
        let is_deleted = self.accounts.budgets[&bucket.budget].deleted;
        if is_deleted || bucket.window.end <= self.now || self.has_lost_grant_permit() {
            return 0;
        }

        let pool = match self.borrower() {
            None => self.global_pool(bucket_index, any_lease),
            // A partitioned group has only what it holds, and the spend that it can refill by itself.
            Some(borrower) if borrower.is_partitioned(self.now) => {
                self.accounts.free(bucket_index)
                    + self.held_by_active(bucket_index)
                    + i128::from(self.unrefilled(bucket_index))
            }
            Some(_) => i128::from(self.connected_group_pool(bucket_index)),
        };
        // An operator's credit can lift a bucket above its capacity. Shares do not get that part, because a holder that
        // refilled it would exceed the rate.
        Amount::try_from(pool).unwrap_or(0).min(base_capacity(self.accounts.rule_of(bucket_index)))
    }

    /// The pool of a bucket in the global quota state. It may be negative.
    fn global_pool(&self, bucket: BucketIndex, any_lease: LeaseIndex) -> i128 {
        let free = self.accounts.free(bucket);
        let recallable = self.held_by_active(bucket);
        let withheld = self.withheld(bucket, self.accounts[any_lease].session);
        let unresponsive_advances = withheld.silent;
        if self.accounts.is_rolling(bucket) && free >= 0 {
            // In a rolling bucket that is not overdrawn, all spend will be refilled. The whole capacity counts, except
            // for what unresponsive holders have.
            let leased = self.accounts[bucket].outstanding() - self.expired_stock(bucket);
            let unresponsive_leases = i128::from(leased) - recallable;
            return i128::from(base_capacity(self.accounts.rule_of(bucket)))
                - (unresponsive_leases + unresponsive_advances);
        }
        // Otherwise only the unspent amount counts, without the reserves of other regions.
        free + recallable - unresponsive_advances - withheld.reserved_unspent
    }

    /// The pool of a regional group that can reach the leader: the group's own share of the global bucket.
    fn connected_group_pool(&self, bucket: BucketIndex) -> Amount {
        let share = self.shares.borrowed(bucket).unwrap_or_default();
        if share.is_limited {
            return share.size; // The group has asked for more than it got, so this is all there is.
        }
        // The group can ask for more, so it counts on getting all that its nodes want and wait for.
        let wanted = self.total_demand(bucket).unwrap_or_default().wanted;
        share.size.max(wanted.saturating_add(self.total_need(bucket)))
    }

    /// The outstanding amount of a bucket's active holders. Only their leases can be recalled.
    fn held_by_active(&self, bucket: BucketIndex) -> i128 {
        let active = self.accounts.bucket_leases(bucket).filter(|(_, record)| self.is_active(record.session));
        active.map(|(_, record)| i128::from(record.outstanding())).sum()
    }
}
