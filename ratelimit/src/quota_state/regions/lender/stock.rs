//! The global side of a region's stock: lends it from what nobody else counts on, and refills a rolling bucket in its
//! place once it has expired. Since data format 10. The section "Stock" of `PROTOCOL.md` has the rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Group;
use crate::quota_state::accounts::{BucketIndex, LeaseIndex, base_capacity};
use crate::quota_state::command::SessionId;
use crate::quota_state::regions::STOCK_EXPIRES_AFTER_MS;
use crate::quota_state::regions::messages::{NoticeKind, StockRequest, Urgency};
use crate::quota_state::{FENCED_AFTER_MS, QuotaState};
use crate::unit::Amount;

/// A group needs its largest reservation divided by this beside it, for the shorter requests that run meanwhile.
/// Larger: those wait for other regions. Smaller: more buckets cut into the other regions' advances.
const SIDE_ROOM_DIVISOR: u64 = 4;
/// For that room, another region gives up at most its advance divided by this.
/// Larger: there is no room beside the longest response. Smaller: the rest pays for no request in a partition.
const ADVANCE_CUT_DIVISOR: u64 = 5;
/// A stock is not topped up by less than the bucket's capacity divided by this, unless that completes it.
/// Larger: each refill of a few tokens costs a notice. Smaller: the stock falls below one reservation.
const MIN_TOP_UP_DIVISOR: u64 = 100;

/// The stock that one group holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LentStock {
    /// By lease, the amount that the group gives up if it loses contact.
    expiring: BTreeMap<LeaseIndex, Amount>,
    /// The group has been silent for so long that neither it nor its nodes can spend those amounts.
    is_expired: bool,
}

/// What the other groups with a lease on a bucket lack of their advances.
#[derive(Default)]
struct MissingAdvances {
    whole: Amount,
    /// Without the part that they would give up for a large reservation.
    after_cut: Amount,
}

impl Group {
    pub(super) fn forget_stock(&mut self, lease: LeaseIndex) {
        self.set_expiring(lease, 0);
    }

    pub(super) fn set_expiring(&mut self, lease: LeaseIndex, amount: Amount) {
        let Some(stock) = &mut self.extension.stock else { return };
        if amount == 0 {
            stock.expiring.remove(&lease);
        } else {
            stock.expiring.insert(lease, amount);
        }
    }
}

/// The part of an advance that its group keeps however large another region's reservations are.
pub(super) const fn after_cut(advance: Amount) -> Amount {
    advance - advance / ADVANCE_CUT_DIVISOR
}

impl QuotaState {
    /// Tells a group to keep a stock, once the data format allows that.
    pub(super) fn announce_stock(&mut self, id: SessionId) {
        if self.lends_stock() && self.groups()[&id].extension.stock.is_none() {
            let group = self.group_mut(id);
            group.extension.stock = Some(LentStock::default());
            group.push_notice(NoticeKind::KeepStock);
            self.invalidate_advances_of(id);
        }
    }

    /// Lends a group what its stock lacks, or recalls what it holds of other groups' advances.
    pub(super) fn serve_stock(&mut self, lease: LeaseIndex, request: StockRequest) {
        let id = self.accounts[lease].session;
        let bucket = self.accounts[lease].bucket;
        if self.accounts.refill_of(bucket).is_fast_rolling() && self.competitors(lease) > 1 {
            return self.divide_fast_bucket(lease, request.missing);
        }
        self.recall_burst_stocks(lease, request.reservation);

        let own_advance = self.advance_on(id, bucket);
        let missing = self.missing_advances(lease);
        let available = self.restockable(lease);
        // The least that leaves room beside a reservation that is larger than the advance.
        let is_large = request.reservation > own_advance.max(1);
        let with_room =
            if is_large { request.reservation + request.reservation / SIDE_ROOM_DIVISOR } else { 0 };

        let held = self.accounts[lease].outstanding();
        let unclaimed_by_others = available.saturating_sub(missing.whole).min(self.fair_stock(lease));
        let for_room = available.saturating_sub(missing.after_cut).min(with_room.saturating_sub(held));
        let for_own_advance = available.min(own_advance.saturating_sub(held));
        let granted = unclaimed_by_others.max(for_room).max(for_own_advance).min(request.missing);
        let min_top_up = base_capacity(self.accounts.rule_of(bucket)) / MIN_TOP_UP_DIVISOR;
        if granted > 0 && granted >= min_top_up.min(request.missing) {
            self.lend(lease, granted);
        }

        let held = self.accounts[lease].outstanding();
        let owed = if is_large { missing.after_cut } else { missing.whole };
        let excess = owed.saturating_sub(self.lendable(lease));
        if excess > 0 && held > own_advance && !self.is_lease_in_use(lease) {
            // Waiting requests have taken the advances, and no longer need them.
            self.recall_down_to(id, bucket, held.saturating_sub(excess).max(own_advance));
        } else if held < with_room && request.missing > granted {
            self.cut_other_advances(lease, with_room - held);
        }
    }

    /// Gives each region that uses a fast bucket an equal part, until their demand decides. The recall pauses the
    /// stocks.
    fn divide_fast_bucket(&mut self, requester: LeaseIndex, missing: Amount) {
        let bucket = self.accounts[requester].bucket;
        let even = base_capacity(self.accounts.rule_of(bucket)) / (self.region_count() as u64).max(1);
        for lease in self.leases_of_groups(bucket) {
            if self.is_lease_in_use(lease) {
                self.recall_down_to(self.accounts[lease].session, bucket, even);
            }
        }
        let below_even = even.saturating_sub(self.accounts[requester].outstanding());
        let granted = missing.min(below_even).min(self.restockable(requester));
        if granted > 0 {
            self.lend(requester, granted);
        }
    }

    /// Recalls what regions keep of a rate for a burst, once several of them use it.
    fn recall_burst_stocks(&mut self, requester: LeaseIndex, reservation: Amount) {
        let bucket = self.accounts[requester].bucket;
        if self.accounts.refill_of(bucket).is_slow() || self.competitors(requester) == 1 {
            return;
        }
        let capacity = base_capacity(self.accounts.rule_of(bucket));
        let fair = capacity / (2 * self.competitors(requester));
        for lease in self.leases_of_groups(bucket) {
            let id = self.accounts[lease].session;
            let level = self.advance_on(id, bucket).saturating_add(reservation).max(fair);
            if self.group_lease(lease).is_some_and(|lent| lent.idle > level.max(capacity / 3)) {
                self.recall_down_to(id, bucket, level);
            }
        }
    }

    /// The most that a stock may grow by while others use the bucket too. Half of the bucket stays free for them.
    fn fair_stock(&self, lease: LeaseIndex) -> Amount {
        let competitors = self.competitors(lease);
        if competitors == 1 {
            return Amount::MAX;
        }
        let idle_in_groups = Amount::try_from(self.left_in_groups(self.accounts[lease].bucket)).unwrap_or(0);
        let fair = self.lendable(lease).saturating_add(idle_in_groups) / (2 * competitors);
        fair.saturating_sub(self.group_lease(lease).map_or(0, |lent| lent.idle))
    }

    fn missing_advances(&self, requester: LeaseIndex) -> MissingAdvances {
        let bucket = self.accounts[requester].bucket;
        let mut missing = MissingAdvances::default();
        for lease in self.leases_of_groups(bucket).into_iter().filter(|lease| *lease != requester) {
            let advance = self.advance_on(self.accounts[lease].session, bucket);
            let held = self.accounts[lease].outstanding();
            missing.whole += advance.saturating_sub(held);
            missing.after_cut += after_cut(advance).saturating_sub(held);
        }
        missing
    }

    /// Asks the groups that do not use a bucket for a small part of their advances, to lend up to `amount` of it.
    fn cut_other_advances(&mut self, requester: LeaseIndex, amount: Amount) {
        let bucket = self.accounts[requester].bucket;
        let others = self.groups().keys().copied().filter(|id| *id != self.accounts[requester].session);
        let mut expected = 0;
        for id in others.filter(|id| self.is_active(*id)).collect::<Vec<_>>() {
            let advance = self.advance_on(id, bucket);
            let kept = after_cut(advance);
            let can_give = match self.accounts.lease_of(id, bucket) {
                Some(lease) => !self.is_lease_in_use(lease) && self.accounts[lease].outstanding() > kept,
                None => advance > kept && self.group_mut(id).recalled.insert(bucket),
            };
            if can_give {
                self.recall_down_to(id, bucket, kept);
                expected += advance - kept;
            }
        }
        if expected > 0 {
            self.lend_when_free(requester, expected.min(amount));
        }
    }

    /// Asks a group to return a part of a bucket, but to keep `keep` and its region's reserve.
    fn recall_down_to(&mut self, id: SessionId, bucket_index: BucketIndex, keep: Amount) {
        let keep = keep.max(self.reserve_left(bucket_index, &self.groups()[&id].region));
        let bucket = self.accounts[bucket_index].name();
        let window = self.accounts[bucket_index].window;
        let urgency = Urgency::Wanted { even: keep };
        self.group_mut(id).push_notice(NoticeKind::Recall { bucket, window, urgency, keep });
    }

    /// The part of a rolling bucket's leases that silent groups can no longer spend.
    pub(in crate::quota_state) fn expired_stock(&self, bucket: BucketIndex) -> Amount {
        let expired_of = |(id, group): (&SessionId, &Group)| {
            let stock = group.extension.stock.as_ref().filter(|stock| stock.is_expired)?;
            let lease = self.accounts.lease_of(*id, bucket)?;
            Some(self.accounts[lease].outstanding().min(*stock.expiring.get(&lease)?))
        };
        self.groups().iter().filter_map(expired_of).sum()
    }

    /// Expires the stock of the groups that have given it up, and whose nodes' leases from that time have run out.
    pub(in crate::quota_state) fn expire_lent_stock(&mut self) {
        let is_due = |id: SessionId, group: &Group| {
            let silent_ms = self.last_seen_at(id).map_or(0, |at| self.now.since(at));
            let has_stock = group.extension.stock.as_ref().is_some_and(|stock| !stock.is_expired);
            has_stock && silent_ms > STOCK_EXPIRES_AFTER_MS + FENCED_AFTER_MS
        };
        let due = self.groups().iter().filter(|(id, group)| is_due(**id, group));
        for id in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.set_stock_expired(id, true);
        }
    }

    /// Counts a group's stock as a part of its buckets again. Call this before anything of its leases changes.
    pub(super) fn undo_stock_expiry(&mut self, id: SessionId) {
        if self.groups()[&id].extension.stock.as_ref().is_some_and(|stock| stock.is_expired) {
            for (bucket, amount) in self.set_stock_expired(id, false) {
                self.accounts.undo_expiry(bucket, amount);
            }
        }
    }

    /// Returns the buckets and amounts that this affects, after refilling them up to now.
    fn set_stock_expired(&mut self, id: SessionId, is_expired: bool) -> Vec<(BucketIndex, Amount)> {
        let expiring = self.groups()[&id].extension.stock.iter().flat_map(|stock| &stock.expiring);
        let amounts: Vec<_> =
            expiring.map(|(lease, amount)| (self.accounts[*lease].bucket, *amount)).collect();
        for (bucket, _) in &amounts {
            self.refill(*bucket);
        }
        if let Some(stock) = &mut self.group_mut(id).extension.stock {
            stock.is_expired = is_expired;
        }
        amounts
    }
}
