//! Serves the requests of regional groups for more of a bucket. To *lend* is to add to a group's lease, and tell the
//! group in a *notice*. An amount that a group is waiting for is lent as soon as it is available, without another
//! request.
//!
//! A group asks either for a *need*, which its requests are already waiting for, or to *restock* before any request has
//! to wait. A need may take all that is free. Restocking stops at an equal part for each holder. A group's *idle*
//! amount is what it holds and has not leased to a node.

use serde::{Deserialize, Serialize};

use super::Phase;
use super::stock::after_cut;
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, LeaseIndex};
use crate::quota_state::outcome::LeaseNotification;
use crate::quota_state::regions::messages::{BucketRequest, NoticeKind, Urgency};
use crate::quota_state::shares::Share;
use crate::unit::{Amount, MAX_AMOUNT};

/// State of a group's lease in addition to its totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct GroupLease {
    /// The amount that the group has not leased to a node.
    pub(super) idle: Amount,
    /// Whether the group's nodes requested a grant recently.
    pub(super) is_in_use: bool,
    /// What the group's waiting requests lack.
    waits: Option<WaitingNeed>,
    /// Overrun is spend beyond the lease, and is *covered* once the bucket has paid for it. This is the covered amount
    /// that the group has been told about.
    covered: Amount,
}

/// The shortfall of a group's waiting requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WaitingNeed {
    /// The least amount that lets one of the requests start.
    smallest: Amount,
    total: Amount,
}

impl QuotaState {
    /// Does what a group has asked for its lease.
    pub(super) fn serve_bucket_request(
        &mut self,
        lease: LeaseIndex,
        request: BucketRequest,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        match request {
            BucketRequest::Share { demand, need } if demand.wanted > 0 => {
                self.set_need(lease, need);
                self.grant_share(lease, notifications);
            }
            BucketRequest::Close => self.end_lease(lease),
            BucketRequest::TopUp(amount) if amount <= self.restockable(lease) => self.lend(lease, amount),
            BucketRequest::TopUp(amount) if self.can_restore_cut_advance(lease, amount) => {
                self.lend(lease, self.restockable(lease));
            }
            BucketRequest::More { want, need, min_need } => {
                self.lend_more(lease, want, WaitingNeed { smallest: min_need, total: need }, notifications);
            }
            BucketRequest::Stock { want, need, min_need, mut stock } => {
                let before = self.accounts[lease].granted();
                if want > 0 || need > 0 {
                    self.lend_more(
                        lease,
                        want,
                        WaitingNeed { smallest: min_need, total: need },
                        notifications,
                    );
                }
                let granted = self.accounts[lease].granted() - before;
                stock.missing = stock.missing.saturating_sub(granted);
                // A partial loan would leave the waiting requests waiting for more than they lack.
                if granted >= min_need {
                    self.serve_stock(lease, stock);
                }
                self.announce_covered(lease);
            }
            BucketRequest::Nothing | BucketRequest::TopUp(_) | BucketRequest::Share { .. } => {
                self.announce_covered(lease);
            }
        }
    }

    /// Tells a group if more of its overrun is covered.
    fn announce_covered(&mut self, lease: LeaseIndex) {
        if self.group_lease(lease).is_some_and(|lent| lent.covered < self.accounts[lease].covered()) {
            self.lend(lease, 0);
        }
    }

    /// Whether a group that lacks `missing` of its advance can get back all that another region's stock may not keep.
    fn can_restore_cut_advance(&self, lease: LeaseIndex, missing: Amount) -> bool {
        let advance = self.advance_on(self.accounts[lease].session, self.accounts[lease].bucket);
        let cut = advance - after_cut(advance);
        self.lends_stock() && missing > cut && self.restockable(lease) >= missing - cut
    }

    /// Lends a group up to `amount` as soon as any of it is free, unless its requests wait for something else.
    pub(super) fn lend_when_free(&mut self, lease: LeaseIndex, amount: Amount) {
        let id = self.accounts[lease].session;
        let waits = &mut self.group_mut(id).leases.entry(lease).or_default().waits;
        waits.get_or_insert(WaitingNeed { smallest: 1, total: amount });
    }

    /// Whether a group's nodes have asked for the bucket recently. A node's own lease always counts as in use.
    pub(in crate::quota_state::regions) fn is_lease_in_use(&self, lease: LeaseIndex) -> bool {
        self.group_lease(lease).is_none_or(|lent| lent.is_in_use)
    }

    /// What a group has leased to its nodes, or has yet to refill. 0 for a node's lease.
    pub(in crate::quota_state::regions) fn busy_part(&self, lease: LeaseIndex) -> Amount {
        self.group_lease(lease).map_or(0, |lent| self.accounts[lease].outstanding().saturating_sub(lent.idle))
    }

    /// Serves a group that wants `want` to restock, and whose waiting requests lack `need`.
    fn lend_more(
        &mut self,
        lease: LeaseIndex,
        want: Amount,
        need: WaitingNeed,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let id = self.accounts[lease].session;
        let bucket = self.accounts[lease].bucket;
        let idle = self.groups()[&id].leases[&lease].idle;
        let free = self.lendable(lease);

        // Restocking stops at `even`: the amount that no node has leased, divided equally among the competing holders.
        let idle_in_groups = Amount::try_from(self.left_in_groups(bucket)).unwrap_or(0);
        let even = free.saturating_add(idle_in_groups) / self.competitors(lease);
        let below_even = even.saturating_sub(idle);
        let restock = want.min(below_even).min(self.restockable(lease));

        // Waiting requests may take everything that is free. If that is too little for the smallest of them, nothing is
        // lent now, and `serve_groups` lends it later.
        let granted = if free < need.smallest { 0 } else { restock.max(need.total).min(free) };
        let waits = (granted < need.smallest).then_some(need);
        self.group_mut(id).leases.entry(lease).or_default().waits = waits;
        self.lend(lease, granted);
        self.set_need(lease, need.total.saturating_sub(granted));

        let is_running_out = free - granted < want;
        let two_thirds_of_even = even - even / 3;
        let has_too_little = idle.saturating_add(granted) < two_thirds_of_even;
        if granted < need.total {
            self.recall(bucket, Some(id), notifications);
        } else if is_running_out && (has_too_little || self.has_unused(bucket)) {
            // No request has to wait, but the rest of the bucket is badly distributed between the groups.
            self.recall_groups(bucket, Some(id), Urgency::Wanted { even });
        }
    }

    /// The most that a group may take only to restock. This leaves out what other holders' requests are waiting for.
    pub(super) fn restockable(&self, lease: LeaseIndex) -> Amount {
        let bucket = self.accounts[lease].bucket;
        let needed_by_others = self.total_need(bucket).saturating_sub(self.need_of(lease));
        self.lendable(lease).saturating_sub(needed_by_others)
    }

    /// The number of holders among which the rest of a lease's bucket is divided. Since data format 4, it excludes
    /// groups that are not using the bucket, and empty leases that nodes still have from before their group opened.
    pub(super) fn competitors(&self, requester: LeaseIndex) -> u64 {
        let leases = self.accounts.bucket_leases(self.accounts[requester].bucket);
        let competing = leases.filter(|(lease_index, lease)| {
            let is_in_use = match self.group_lease(*lease_index) {
                Some(lent) => lent.is_in_use,
                // The lease belongs to a node.
                None => lease.outstanding() > 0 || lease.denied_need > 0,
            };
            is_in_use || *lease_index == requester || self.follows_format_3()
        });
        competing.count() as u64
    }

    /// Whether any group holds a part of the bucket that its nodes are not using.
    fn has_unused(&self, bucket: BucketIndex) -> bool {
        let mut lent = self.leases_of_groups(bucket).into_iter().filter_map(|lease| self.group_lease(lease));
        self.unclaimed(bucket).next().is_some() || lent.any(|lent| !lent.is_in_use && lent.idle > 0)
    }

    /// Lends a group the part of its region's reserve that it lacks. A group that opened the bucket with less than its
    /// current advance would otherwise face a partition without the reserve.
    pub(super) fn lend_reserve(&mut self, lease: LeaseIndex, notifications: &mut Vec<LeaseNotification>) {
        let id = self.accounts[lease].session;
        let bucket = self.accounts[lease].bucket;
        let group = &self.groups()[&id];
        let missing =
            self.reserve_left(bucket, &group.region).saturating_sub(self.accounts[lease].outstanding());
        if missing == 0 || group.phase == Phase::Closing {
            return;
        }
        let granted = missing.min(self.lendable(lease));
        if granted > 0 {
            self.lend(lease, granted);
        }
        if granted < missing {
            self.lend_when_free(lease, missing - granted);
            self.recall(bucket, Some(id), notifications);
        }
    }

    /// Tells a group the size of its share, and lends it `granted`.
    pub(in crate::quota_state) fn send_share(&mut self, lease: LeaseIndex, share: Share, granted: Amount) {
        let id = self.accounts[lease].session;
        let bucket = &self.accounts[self.accounts[lease].bucket];
        let notice = NoticeKind::Share { bucket: bucket.name(), window: bucket.window, share };
        self.group_mut(id).push_notice(notice);
        if granted > 0 {
            self.lend(lease, granted);
        }
    }

    /// Grants groups what their requests are waiting for, if it is now available.
    pub(in crate::quota_state) fn serve_groups(&mut self, bucket: BucketIndex) {
        for lease in self.leases_of_groups(bucket) {
            let free = self.lendable(lease);
            let id = self.accounts[lease].session;
            let waits = &mut self.group_mut(id).leases.entry(lease).or_default().waits;
            if let Some(need) = *waits
                && need.smallest <= free
            {
                *waits = None;
                self.lend(lease, need.total.min(free));
            }
        }
    }

    /// Tells groups how much they can now get of a bucket, after an adjustment or a job has changed that.
    pub(in crate::quota_state) fn send_availability(&mut self, bucket: BucketIndex) {
        self.leases_of_groups(bucket).into_iter().for_each(|lease| self.lend(lease, 0));
    }

    /// The most that can be added to a lease now.
    pub(in crate::quota_state) fn lendable(&self, lease: LeaseIndex) -> Amount {
        let lease = &self.accounts[lease];
        let bucket = &self.accounts[lease.bucket];
        if bucket.window.end <= self.now
            || self.accounts.budgets[&bucket.budget].deleted
            || !self.is_active(lease.session)
        {
            return 0;
        }
        self.grantable(lease.bucket, lease.session).min(MAX_AMOUNT.saturating_sub(lease.granted()))
    }

    /// Adds `granted` to a group's lease, and tells the group. A grant of 0 only updates the group's availability.
    pub(super) fn lend(&mut self, lease: LeaseIndex, granted: Amount) {
        self.accounts.add_grant(lease, granted);
        let availability = self.availability_for(lease);
        let record = &self.accounts[lease];
        let id = record.session;
        let all_covered = record.covered();
        let bucket = &self.accounts[record.bucket];
        let window = bucket.window;
        let name = bucket.name();
        let group = self.group_mut(id);
        let lent = group.leases.entry(lease).or_default();
        lent.idle = lent.idle.saturating_add(granted);
        let covered = all_covered - lent.covered;
        lent.covered = all_covered;
        group.push_notice(NoticeKind::Lent { bucket: name, window, granted, covered, availability });
    }

    /// The group's state for a lease. `None` if the lease belongs to a node.
    pub(super) fn group_lease(&self, lease: LeaseIndex) -> Option<&GroupLease> {
        self.groups().get(&self.accounts[lease].session)?.leases.get(&lease)
    }

    /// What to add to a bucket's free amount to get all that no node has leased: the groups' idle amounts, minus the
    /// advances of unresponsive groups, which may be spent. The result can be negative.
    pub(in crate::quota_state) fn left_in_groups(&self, bucket: BucketIndex) -> i128 {
        let idle = self
            .leases_of_groups(bucket)
            .into_iter()
            .filter_map(|lease| Some(self.group_lease(lease)?.idle.min(self.accounts[lease].outstanding())));
        let silent = self.unclaimed(bucket).filter(|(group, _)| !self.is_active(*group));
        idle.map(i128::from).sum::<i128>() - silent.map(|(_, amount)| i128::from(amount)).sum::<i128>()
    }

    /// The leases that active groups hold on a bucket.
    pub(super) fn leases_of_groups(&self, bucket: BucketIndex) -> Vec<LeaseIndex> {
        self.groups()
            .keys()
            .filter(|id| self.is_active(**id))
            .filter_map(|id| self.accounts.lease_of(*id, bucket))
            .collect()
    }
}
