//! The part of a bucket's free amount that a session cannot be granted: advances and other regions' reserves.
//!
//! An advance is withheld until its group claims it, which turns it into a lease. `slot` is the index of a bucket.

use super::messages::RegionReserves;
use crate::budget::{BucketName, BudgetId};
use crate::quota_state::QuotaState;
use crate::quota_state::command::SessionId;
use crate::quota_state::limits::MAX_NAME_BYTES;
use crate::quota_state::outcome::{LeaseNotification, Rejected};
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::Window;

/// Max groups per cluster, and max reserves per budget.
pub const MAX_REGIONS: usize = 64;

/// The amounts of one bucket that are withheld from one region.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::quota_state) struct Withheld {
    /// Advances that can be recalled.
    pub(in crate::quota_state) advanced: i128,
    /// Advances of unresponsive groups.
    pub(in crate::quota_state) silent: i128,
    /// The part of other regions' reserves that is neither spent nor leased.
    reserved: i128,
    /// Like `reserved`, but as if those regions had returned all their leases.
    pub(in crate::quota_state) reserved_unspent: i128,
}

impl QuotaState {
    /// A budget's reserves.
    pub fn reserved(&self, budget: BudgetId) -> Option<&RegionReserves> {
        self.regions.reserved.get(&budget)
    }

    /// The unspent reserves of other regions in a bucket, which need not be open.
    pub fn reserved_elsewhere(&self, name: &BucketName, start: Timestamp, region: &str) -> Amount {
        let Some(reserved) = self.reserved(name.budget) else { return 0 };
        match self.find(name, start) {
            Some(slot) => {
                Amount::try_from(self.withheld_from(slot, Some(region)).reserved_unspent).unwrap_or(0)
            }
            None => reserved.iter().filter(|(owner, _)| *owner != region).map(|(_, amount)| amount).sum(),
        }
    }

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
        self.regions.reserved.insert(id, reserved.clone());
        self.regions.reserved.retain(|id, all| !all.is_empty() && self.budgets.contains_key(id));
        self.broadcast_terms(id);
        for slot in self.buckets_of(id) {
            self.notify_denied(slot, notifications);
        }
        Ok(())
    }

    /// The free amount for the session's region. Negative if leases, advances and reserves exceed the balance.
    pub(in crate::quota_state) fn free_for(&self, slot: u32, session: SessionId) -> i128 {
        let Withheld { advanced, silent, reserved, .. } = self.withheld(slot, session);
        self.free(slot) - advanced - silent - reserved
    }

    /// The amount that may be granted to the session now.
    pub(in crate::quota_state) fn grantable(&self, slot: u32, session: SessionId) -> Amount {
        self.buckets[slot].grantable(self.free_for(slot, session))
    }

    pub(in crate::quota_state) fn withheld(&self, slot: u32, session: SessionId) -> Withheld {
        if self.regions.groups.is_empty() && self.regions.reserved.is_empty() {
            return Withheld::default();
        }
        self.withheld_from(slot, self.region_of(session))
    }

    /// What is withheld from the region `requester`. `None` stands for a holder that is in no region.
    fn withheld_from(&self, slot: u32, requester: Option<&str>) -> Withheld {
        let bucket = &self.buckets[slot];
        let mut all = Withheld::default();
        for (group, amount) in self.unclaimed(slot) {
            if self.is_active(group) {
                all.advanced += i128::from(amount);
            } else {
                all.silent += i128::from(amount);
            }
        }

        // Of each reserve that is left, `untaken` is the part that its region has no lease or advance for. `unspent`
        // also includes what the region could return, which is everything but the holdings of unresponsive sessions.
        let mut own_untaken = 0;
        let mut own_unspent = 0;
        for region in self.reserved(bucket.budget).into_iter().flat_map(RegionReserves::keys) {
            let left = self.reserve_left(slot, region);
            let mut untaken = left;
            let mut unspent = left;
            let leased = self.bucket_leases(bucket).map(|(_, lease)| (lease.session, lease.outstanding()));
            for (holder, amount) in leased.chain(self.unclaimed(slot)) {
                if self.region_of(holder) == Some(region) {
                    untaken = untaken.saturating_sub(amount);
                    if !self.is_active(holder) {
                        unspent = unspent.saturating_sub(amount);
                    }
                }
            }
            if requester == Some(region) {
                own_untaken = i128::from(untaken);
                own_unspent = i128::from(unspent);
            } else {
                all.reserved += i128::from(untaken);
                all.reserved_unspent += i128::from(unspent);
            }
        }

        // Reserves created late in a window may exceed what is left. The requester's own reserve then takes priority,
        // so other regions' reserves are capped at what remains after it.
        let free = self.free(slot) - all.silent;
        all.reserved = all.reserved.min(free - all.advanced - own_untaken).max(0);
        all.reserved_unspent =
            all.reserved_unspent.min(free + i128::from(bucket.outstanding) - own_unspent).max(0);
        all
    }

    /// The unspent part of a region's reserve.
    pub(super) fn reserve_left(&self, slot: u32, region: &str) -> Amount {
        let for_region =
            |all: Option<&RegionReserves>| all.and_then(|all| all.get(region)).copied().unwrap_or(0);
        for_region(self.reserved(self.buckets[slot].budget))
            .saturating_sub(for_region(self.regions.spent.get(&slot)))
    }

    /// Counts a lease's spend against the reserve of its holder's region.
    pub(in crate::quota_state) fn spend_reserved(&mut self, lease: u32, amount: Amount) {
        let slot = self.leases[lease].bucket;
        let session = self.leases[lease].session;
        let Some(reserved) = self.reserved(self.buckets[slot].budget) else { return };
        if let Some(region) = self.region_of(session).filter(|region| reserved.contains_key(*region)) {
            let region = region.to_owned();
            let spent = self.regions.spent.entry(slot).or_default().entry(region).or_default();
            *spent = spent.saturating_add(amount);
        }
    }

    pub(super) fn region_of(&self, session: SessionId) -> Option<&str> {
        let of_group = self.regions.groups.get(&session).map(|group| &group.region);
        of_group.or_else(|| self.node_regions.get(&self.sessions.get(&session)?.node)).map(String::as_str)
    }
}
