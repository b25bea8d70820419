//! The part of a bucket's free amount that a session cannot be granted: advances and other regions' reserves.
//!
//! An advance is withheld until its group *claims* it, by reporting that it took it. That turns it into a lease. A
//! holder is *silent* if it has stopped responding, so that nothing can be recalled from it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::messages::RegionReserves;
use crate::budget::{BucketName, BudgetId};
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, LeaseIndex};
use crate::quota_state::command::SessionId;
use crate::quota_state::limits::MAX_NAME_BYTES;
use crate::quota_state::outcome::{LeaseNotification, Rejected};
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::Window;

/// Max groups per cluster, and max reserves per budget.
pub const MAX_REGIONS: usize = 64;

/// The parts of budgets that only one region may spend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::quota_state) struct Reserves {
    reserved: BTreeMap<BudgetId, RegionReserves>,
    /// The spend of each region that has a reserve.
    spent: BTreeMap<BucketIndex, BTreeMap<String, Amount>>,
}

impl Reserves {
    pub(in crate::quota_state) fn forget_bucket(&mut self, bucket: BucketIndex) {
        self.spent.remove(&bucket);
    }
}

/// The amounts of one bucket that are withheld from one region.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::quota_state) struct Withheld {
    /// Advances that can be recalled.
    pub(in crate::quota_state) advanced: i128,
    /// Advances of unresponsive groups.
    pub(in crate::quota_state) silent: i128,
    /// The part of other regions' reserves that is neither spent nor leased. It limits what can be granted now.
    reserved: i128,
    /// Like `reserved`, but as if those regions had returned all their leases. It limits what a recall can bring.
    pub(in crate::quota_state) reserved_unspent: i128,
}

/// What remains of one region's reserve in one bucket.
#[derive(Clone, Copy, Default)]
struct ReserveRest {
    /// The part that is not spent, and that the region has no lease or advance for.
    untaken: Amount,
    /// `untaken`, plus what the region could return. That is all that it holds, except in silent sessions.
    unspent: Amount,
}

impl QuotaState {
    /// A budget's reserves.
    pub fn reserved(&self, budget: BudgetId) -> Option<&RegionReserves> {
        self.reserves.reserved.get(&budget)
    }

    /// The unspent reserves of other regions in a bucket, which need not be open.
    pub fn reserved_elsewhere(&self, name: &BucketName, start: Timestamp, region: &str) -> Amount {
        let Some(reserved) = self.reserved(name.budget) else { return 0 };
        match self.accounts.find(name, start) {
            Some(bucket) => {
                Amount::try_from(self.withheld_from(bucket, Some(region)).reserved_unspent).unwrap_or(0)
            }
            // Nothing is spent in a bucket that is not open, so the reserves are whole.
            None => reserved.iter().filter(|(owner, _)| *owner != region).map(|(_, amount)| amount).sum(),
        }
    }

    /// Replaces the reserves of the budget with this name.
    pub(super) fn set_reserves(
        &mut self,
        name: &str,
        reserved: &RegionReserves,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Result<(), Rejected> {
        let (id, budget) = self.budget(name).ok_or(Rejected::UnknownBudget)?;
        if reserved.len() > MAX_REGIONS || reserved.keys().any(|region| region.len() > MAX_NAME_BYTES) {
            return Err(Rejected::invalid("reserved", format!("at most {MAX_REGIONS} valid region names")));
        }
        let sum = reserved.values().copied().fold(0, Amount::saturating_add);
        if sum > budget.limit || (sum > 0 && matches!(budget.window, Window::Rolling(_))) {
            return Err(Rejected::invalid("reserved", "a total of at most the limit, and no rolling window"));
        }
        self.reserves.reserved.insert(id, reserved.clone());
        // Drop empty entries, and those of budgets that no longer exist. Then tell the groups, whose advances include
        // their reserves, and the denied sessions, for which a smaller reserve may have made room.
        self.reserves.reserved.retain(|id, all| !all.is_empty() && self.accounts.budgets.contains_key(id));
        self.broadcast_terms(id);
        for bucket in self.accounts.buckets_of(id) {
            self.notify_denied(bucket, notifications);
        }
        Ok(())
    }

    /// The free amount for the session's region. Negative if leases, advances and reserves exceed the balance.
    pub(in crate::quota_state) fn free_for(&self, bucket: BucketIndex, session: SessionId) -> i128 {
        let Withheld { advanced, silent, reserved, .. } = self.withheld(bucket, session);
        self.accounts.free(bucket) - advanced - silent - reserved
    }

    /// The amount that may be granted to the session now.
    pub(in crate::quota_state) fn grantable(&self, bucket: BucketIndex, session: SessionId) -> Amount {
        self.accounts[bucket].grantable(self.free_for(bucket, session))
    }

    /// What is withheld from a session, which depends on its region.
    pub(in crate::quota_state) fn withheld(&self, bucket: BucketIndex, session: SessionId) -> Withheld {
        if self.groups().is_empty() && self.reserves.reserved.is_empty() {
            return Withheld::default();
        }
        self.withheld_from(bucket, self.region_of(session))
    }

    /// What is withheld from the region `requester`. `None` stands for a holder that is in no region.
    fn withheld_from(&self, bucket_index: BucketIndex, requester: Option<&str>) -> Withheld {
        let bucket = &self.accounts[bucket_index];
        let mut withheld = Withheld::default();
        for (group, amount) in self.unclaimed(bucket_index) {
            if self.is_active(group) {
                withheld.advanced += i128::from(amount);
            } else {
                withheld.silent += i128::from(amount);
            }
        }

        let mut own = ReserveRest::default();
        for region in self.reserved(bucket.budget).into_iter().flat_map(RegionReserves::keys) {
            let rest = self.reserve_rest(bucket_index, region);
            if requester == Some(region) {
                own = rest;
            } else {
                withheld.reserved += i128::from(rest.untaken);
                withheld.reserved_unspent += i128::from(rest.unspent);
            }
        }

        // Reserves created late in a window may exceed what is left. The requester's own reserve then takes priority,
        // so other regions' reserves are capped at what remains after it. For example, if 100 are free and two regions
        // each have a reserve of 80, only 20 are withheld from either of them.
        let free = self.accounts.free(bucket_index) - withheld.silent;
        let room_now = free - withheld.advanced - i128::from(own.untaken);
        let room_after_recalls = free + i128::from(bucket.outstanding()) - i128::from(own.unspent);
        withheld.reserved = withheld.reserved.min(room_now).max(0);
        withheld.reserved_unspent = withheld.reserved_unspent.min(room_after_recalls).max(0);
        withheld
    }

    /// What remains of a region's reserve after the leases and advances that the region already holds.
    fn reserve_rest(&self, bucket: BucketIndex, region: &str) -> ReserveRest {
        let left = self.reserve_left(bucket, region);
        let mut rest = ReserveRest { untaken: left, unspent: left };
        let leased =
            self.accounts.bucket_leases(bucket).map(|(_, lease)| (lease.session, lease.outstanding()));
        for (holder, amount) in leased.chain(self.unclaimed(bucket)) {
            if self.region_of(holder) == Some(region) {
                rest.untaken = rest.untaken.saturating_sub(amount);
                if !self.is_active(holder) {
                    rest.unspent = rest.unspent.saturating_sub(amount);
                }
            }
        }
        rest
    }

    /// The unspent part of a region's reserve.
    pub(super) fn reserve_left(&self, bucket: BucketIndex, region: &str) -> Amount {
        let for_region = |amounts: Option<&RegionReserves>| {
            amounts.and_then(|by_region| by_region.get(region)).copied().unwrap_or(0)
        };
        let reserve = for_region(self.reserved(self.accounts[bucket].budget));
        let spent = for_region(self.reserves.spent.get(&bucket));
        reserve.saturating_sub(spent)
    }

    /// Counts a lease's spend against the reserve of its holder's region.
    pub(in crate::quota_state) fn spend_reserved(&mut self, lease: LeaseIndex, amount: Amount) {
        let bucket = self.accounts[lease].bucket;
        let session = self.accounts[lease].session;
        let Some(reserved) = self.reserved(self.accounts[bucket].budget) else { return };
        if let Some(region) = self.region_of(session).filter(|region| reserved.contains_key(*region)) {
            let region = region.to_owned();
            let spent = self.reserves.spent.entry(bucket).or_default().entry(region).or_default();
            *spent = spent.saturating_add(amount);
        }
    }

    /// The region of a session, which belongs either to a group or to a node.
    pub(super) fn region_of(&self, session: SessionId) -> Option<&str> {
        if let Some(group) = self.groups().get(&session) {
            return Some(group.region.as_str());
        }
        let node = self.sessions.get(&session)?.node;
        self.node_regions.get(&node).map(String::as_str)
    }
}
