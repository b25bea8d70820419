//! Applies a regional group's report to the global quota state and serves the requests in it. An amount that a group is
//! waiting for is sent as soon as it is available, without another request.
//!
//! - A report has one *delta* per changed bucket. The global quota state replies with *notices*.
//! - A bucket's first delta *claims* the group's advance, which turns it into a lease.
//! - A group's *idle* amount is what it holds and has not leased to a node.
//! - A group *restocks* by asking for more before any request has to wait.
//! - A *need* is an amount that requests are already waiting for.
//! - *Overrun* is spend beyond a lease. It is *covered* as far as the bucket can pay for it.
//! - A holder is *silent* if it has stopped responding, and otherwise *active*.
//!
//! `id` is a group's session, `lease` is the index of a lease, and `slot` is the index of a bucket. `rules` is set once
//! the cluster has data format 4. Until then, a report must have the effect that it has in older releases.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Phase;
use crate::budget::BudgetId;
use crate::quota_state::QuotaState;
use crate::quota_state::command::{NodeId, SessionId};
use crate::quota_state::lease::Recall;
use crate::quota_state::outcome::{LeaseNotification, Rejected};
use crate::quota_state::regions::messages::{
    Availability, BucketDelta, BucketRequest, NoticeKind, Report, Urgency,
};
use crate::quota_state::session::SessionStatus;
use crate::quota_state::shares::{Share, ShareDemand};
use crate::unit::{Amount, MAX_AMOUNT};

/// A region that is using a bucket is assumed to spend 1/25 of the bucket's capacity before a recall arrives.
const RECALL_LAG_DIVISOR: u64 = 25;

/// State of a group's lease in addition to its totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::quota_state::regions) struct GroupLease {
    /// The amount that the group has not leased to a node.
    idle: Amount,
    /// Whether the group's nodes requested a grant recently.
    is_in_use: bool,
    /// What the group's waiting requests lack.
    waits: Option<WaitingNeed>,
    /// The part of the overrun that the group knows to be covered.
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
    /// Applies a group's next report. A report that was already applied is ignored.
    pub(in crate::quota_state::regions) fn apply_report(
        &mut self,
        id: SessionId,
        voters: &[NodeId],
        report: &Report,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Result<(), Rejected> {
        let group = self.live_group(id)?;
        let was_silent = !self.is_active(id);
        if report.sequence <= group.reports {
            return Ok(());
        }
        let is_next = report.sequence == group.reports + 1;
        let confirms_sent_notices =
            (group.confirmed..=group.notice_count()).contains(&report.notices_applied);
        if !is_next || !confirms_sent_notices {
            return self.abandon_group(id); // The global log lost entries that the group relied on.
        }

        self.acknowledge_report(id, voters, report)?;
        for (key, row) in &report.rows {
            self.record_row(key, row);
        }
        // The budgets on which the group's spend now calls for a different advance.
        let mut outgrown = BTreeSet::new();
        for delta in &report.deltas {
            if let Some(budget) = self.apply_delta(id, delta, notifications) {
                outgrown.insert(budget);
            }
        }

        if report.is_last {
            self.remove_group(id);
            return Ok(());
        }
        if report.is_complete {
            // The group has no claims left to report, so the smaller advances that it has confirmed can take effect.
            self.lower_withheld(id);
        }
        if was_silent {
            // The group missed any limits that were lowered while it was unresponsive.
            for slot in self.buckets.iter().map(|(slot, _)| slot).collect::<Vec<_>>() {
                self.recall_owed(slot);
            }
        }
        self.renew_group(id, outgrown);
        Ok(())
    }

    /// Records the contact with a group, drops the notices that it has confirmed, and tells it that its report arrived.
    fn acknowledge_report(
        &mut self,
        id: SessionId,
        voters: &[NodeId],
        report: &Report,
    ) -> Result<(), Rejected> {
        let now = self.now;
        let session = self.sessions.get_mut(&id).ok_or(Rejected::UnknownSession)?;
        session.status = SessionStatus::Active;
        // A group drafts a report only after it has learned that the previous one was applied. The time of that
        // previous report is therefore the last contact that both sides know of.
        let confirmed_at = std::mem::replace(&mut session.last_seen_at, now);

        let group = self.group_mut(id);
        let newly_confirmed = usize::try_from(report.notices_applied - group.confirmed).unwrap_or(0);
        group.notices.drain(..newly_confirmed);
        group.reports = report.sequence;
        group.confirmed = report.notices_applied;
        group.confirmed_at = confirmed_at;
        group.voters = voters.to_vec();
        if group.phase == Phase::Forming && report.notices_applied > 0 {
            group.phase = Phase::Open;
        }
        group.push_notice(NoticeKind::ReportApplied { at: now });
        Ok(())
    }

    /// Applies what a group reports about one bucket, and serves its request. Returns the budget if the group's recent
    /// spend now calls for a different advance on it.
    fn apply_delta(
        &mut self,
        id: SessionId,
        delta: &BucketDelta,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Option<BudgetId> {
        let lease = self.claim_lease(id, delta)?;
        let slot = self.leases[lease].bucket;
        self.apply_delta_amounts(lease, delta);
        let lent = self.group_mut(id).leases.entry(lease).or_default();
        lent.idle = delta.idle;
        lent.is_in_use = delta.is_in_use;

        let (demand, need) = match delta.request {
            BucketRequest::Share { demand, need } => (demand, need),
            BucketRequest::More { need, .. } => (ShareDemand::default(), need),
            BucketRequest::Nothing | BucketRequest::TopUp(_) | BucketRequest::Close => {
                (ShareDemand::default(), 0)
            }
        };
        // What lost nodes forfeited counts as spent, but is not real demand.
        let used = delta.settled.saturating_sub(delta.forfeited);
        let outgrown = self.record_demand(lease, used, need);
        self.set_demand(lease, demand);

        self.serve_bucket_request(lease, delta.request, notifications);
        if self.rules.is_some() && delta.request != BucketRequest::Close {
            self.lend_reserve(lease, notifications);
        }
        self.recall_owed(slot);
        self.notify_denied(slot, notifications);
        outgrown
    }

    /// Does what a group has asked for its lease.
    fn serve_bucket_request(
        &mut self,
        lease: u32,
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
            BucketRequest::More { want, need, min_need } => {
                self.lend_more(lease, want, WaitingNeed { smallest: min_need, total: need }, notifications);
            }
            BucketRequest::Nothing | BucketRequest::TopUp(_) | BucketRequest::Share { .. } => {
                // Nothing is lent, but the group must learn if more of its overrun is covered.
                let id = self.leases[lease].session;
                if self.groups()[&id].leases[&lease].covered < self.leases[lease].covered {
                    self.lend(lease, 0);
                }
            }
        }
    }

    /// Serves a group that wants `want` to restock, and whose waiting requests lack `need`.
    fn lend_more(
        &mut self,
        lease: u32,
        want: Amount,
        need: WaitingNeed,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let id = self.leases[lease].session;
        let slot = self.leases[lease].bucket;
        let idle = self.groups()[&id].leases[&lease].idle;
        let free = self.lendable(lease);

        // `even` is each competitor's equal part of all that no node has leased. Restocking stops at that level.
        let idle_in_groups = Amount::try_from(self.left_in_groups(slot)).unwrap_or(0);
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
            self.recall(slot, Some(id), notifications);
        } else if is_running_out && (has_too_little || self.has_unused(slot)) {
            // No request has to wait, but the rest of the bucket is badly distributed between the groups.
            self.recall_groups(slot, Some(id), Urgency::Wanted { even });
        }
    }

    /// The most that a group may take only to restock. This leaves out what other holders' requests are waiting for.
    fn restockable(&self, lease: u32) -> Amount {
        let slot = self.leases[lease].bucket;
        let needed_by_others = self.total_need(slot).saturating_sub(self.need_of(lease));
        self.lendable(lease).saturating_sub(needed_by_others)
    }

    /// The number of holders among which the rest of a lease's bucket is divided. Since data format 4, it excludes
    /// groups that are not using the bucket, and empty leases that nodes still have from before their group opened.
    fn competitors(&self, requester: u32) -> u64 {
        let leases = self.bucket_leases(&self.buckets[self.leases[requester].bucket]);
        let competing = leases.filter(|(lease_slot, lease)| {
            let is_in_use = match self.group_lease(*lease_slot) {
                Some(lent) => lent.is_in_use,
                // The lease belongs to a node.
                None => lease.outstanding() > 0 || lease.denied_need > 0,
            };
            is_in_use || *lease_slot == requester || self.rules.is_none()
        });
        competing.count() as u64
    }

    /// Lends a group the part of its region's reserve that it lacks. A group that opened the bucket with less than its
    /// current advance would otherwise face a partition without the reserve.
    fn lend_reserve(&mut self, lease: u32, notifications: &mut Vec<LeaseNotification>) {
        let id = self.leases[lease].session;
        let slot = self.leases[lease].bucket;
        let group = &self.groups()[&id];
        let missing = self.reserve_left(slot, &group.region).saturating_sub(self.leases[lease].outstanding());
        if missing == 0 || group.phase == Phase::Closing {
            return;
        }
        let granted = missing.min(self.lendable(lease));
        if granted > 0 {
            self.lend(lease, granted);
        }
        if granted < missing {
            let waits = &mut self.group_mut(id).leases.entry(lease).or_default().waits;
            // Any amount helps to fill the reserve, so `serve_groups` may lend as soon as one unit is free.
            waits.get_or_insert(WaitingNeed { smallest: 1, total: missing - granted });
            self.recall(slot, Some(id), notifications);
        }
    }

    /// Tells a group the size of its share, and lends it `granted`.
    pub(in crate::quota_state) fn send_share(&mut self, lease: u32, share: Share, granted: Amount) {
        let id = self.leases[lease].session;
        let bucket = &self.buckets[self.leases[lease].bucket];
        let notice = NoticeKind::Share { bucket: bucket.name(), window: bucket.window, share };
        self.group_mut(id).push_notice(notice);
        if granted > 0 {
            self.lend(lease, granted);
        }
    }

    /// The lease that a delta refers to. A claim opens the lease, and the bucket too if necessary. It does so even at
    /// the max number of open buckets, because the group may already have spent the advance.
    fn claim_lease(&mut self, id: SessionId, delta: &BucketDelta) -> Option<u32> {
        let open = self.find(&delta.bucket, delta.window.start);
        let known = open.and_then(|slot| self.lease_of(id, slot));
        let needs_new_lease = known.is_none() && delta.claim.is_some();
        if !needs_new_lease {
            return known;
        }
        // Prefer this quota state's own view of the window, and fall back to the one that the group has reported.
        let span = self.budget_by_id(delta.bucket.budget)?.window.span_at(delta.window.start);
        let window = span.filter(|span| span.start == delta.window.start).unwrap_or(delta.window);
        let slot = open.or_else(|| self.open_bucket(&delta.bucket, window))?;
        self.group_mut(id).recalled.remove(&slot);
        self.open_lease(slot, id).ok()
    }

    /// Books what a group has claimed, refilled, spent and returned on its lease.
    fn apply_delta_amounts(&mut self, lease: u32, delta: &BucketDelta) {
        let slot = self.leases[lease].bucket;
        self.mint(slot);
        let bucket = &mut self.buckets[slot];
        // `minted.total` is all that a rolling bucket has ever been filled with. The group's refills add to it.
        if let Some(minted) = &mut bucket.minted {
            minted.total = minted.total.saturating_add(delta.refilled);
        }
        // The group has already taken its advance and its refills, so they are granted whatever is free.
        let taken = bucket.grantable(i128::from(delta.claim.unwrap_or(0)) + i128::from(delta.refilled));
        self.add_grant(lease, taken.min(MAX_AMOUNT.saturating_sub(self.leases[lease].granted)));

        let settled = delta.settled.min(self.leases[lease].outstanding());
        self.spend(lease, settled);
        if delta.forfeited > 0 {
            *self.forfeited.entry(slot).or_default() += delta.forfeited.min(settled);
        }
        self.give_back(lease, delta.returned.min(self.leases[lease].outstanding()));
        if delta.overrun > 0 {
            self.record_overrun(lease, delta.overrun);
        }
        self.cover_overrun(lease);

        if self.free(slot) < 0 {
            // The bucket can be overdrawn after a recovery that lost log entries. The invariant checks accept a
            // negative free amount only if a cause such as `overran` is recorded.
            self.budgets.entry(delta.bucket.budget).and_modify(|entry| entry.overran = true);
        }
        // A recall is answered once the group has returned something, or has nothing to return.
        if let Recall::Requested(at) = self.leases[lease].recall
            && (delta.returned > 0 || delta.idle == 0)
        {
            self.leases[lease].recall = Recall::Acknowledged(at);
        }
    }

    /// The most that can be added to a lease now.
    pub(in crate::quota_state) fn lendable(&self, lease: u32) -> Amount {
        let lease = &self.leases[lease];
        let bucket = &self.buckets[lease.bucket];
        if bucket.window.end <= self.now
            || self.budgets[&bucket.budget].deleted
            || !self.is_active(lease.session)
        {
            return 0;
        }
        self.grantable(lease.bucket, lease.session).min(MAX_AMOUNT.saturating_sub(lease.granted))
    }

    /// Adds `granted` to a group's lease, and tells the group. A grant of 0 only updates the group's availability.
    fn lend(&mut self, lease: u32, granted: Amount) {
        self.add_grant(lease, granted);
        let availability = self.availability_for(lease);
        let record = &self.leases[lease];
        let id = record.session;
        let all_covered = record.covered;
        let bucket = &self.buckets[record.bucket];
        let window = bucket.window;
        let bucket = bucket.name();
        let group = self.group_mut(id);
        let lent = group.leases.entry(lease).or_default();
        lent.idle = lent.idle.saturating_add(granted);
        let covered = all_covered - lent.covered;
        lent.covered = all_covered;
        group.push_notice(NoticeKind::Lent { bucket, window, granted, covered, availability });
    }

    /// How much more of its bucket the holder of the lease `requester` could get.
    fn availability_for(&self, requester: u32) -> Availability {
        let slot = self.leases[requester].bucket;
        let id = self.leases[requester].session;
        let bucket = &self.buckets[slot];
        let withheld = self.withheld(slot, id);
        let capacity = bucket.capacity(self.rule_of(slot));
        // `soon` is what a request or a recall would probably bring. `at_best` is what there would be if every active
        // holder returned everything. `silent` is what the silent holders have.
        let mut soon = self.free_for(slot, id) + withheld.advanced;
        let mut at_best = self.free(slot) - withheld.silent - withheld.reserved_unspent;
        let mut silent = withheld.silent;
        for (lease_slot, lease) in
            self.bucket_leases(bucket).filter(|(lease_slot, _)| *lease_slot != requester)
        {
            if !self.is_active(lease.session) {
                silent += i128::from(lease.outstanding());
                continue;
            }
            at_best += i128::from(lease.outstanding());
            let expected_return = match self.group_lease(lease_slot) {
                // A group that uses the bucket spends some more before a recall arrives, and returns half of the rest.
                Some(lent) if lent.is_in_use => lent.idle.saturating_sub(capacity / RECALL_LAG_DIVISOR) / 2,
                // Any other holder may return everything, unless it was recalled already.
                Some(_) | None if lease.recall == Recall::No => lease.outstanding(),
                Some(_) | None => 0,
            };
            soon += i128::from(expected_return);
        }

        let non_negative = |amount: i128| Amount::try_from(amount).unwrap_or(0);
        Availability {
            soon: non_negative(soon.min(at_best)),
            at_best: non_negative(at_best),
            silent: non_negative(silent),
            returned: self.leases[requester].returned,
            capacity,
        }
    }

    /// Whether any group holds a part of the bucket that its nodes are not using.
    fn has_unused(&self, slot: u32) -> bool {
        let mut lent = self.leases_of_groups(slot).into_iter().filter_map(|lease| self.group_lease(lease));
        self.unclaimed(slot).next().is_some() || lent.any(|lent| !lent.is_in_use && lent.idle > 0)
    }

    /// The group's state for a lease. `None` if the lease belongs to a node.
    fn group_lease(&self, lease: u32) -> Option<&GroupLease> {
        self.groups().get(&self.leases[lease].session)?.leases.get(&lease)
    }

    /// What to add to a bucket's free amount to get all that no node has leased: the groups' idle amounts, minus the
    /// advances of unresponsive groups, which may be spent. The result can be negative.
    pub(in crate::quota_state) fn left_in_groups(&self, slot: u32) -> i128 {
        let idle = self
            .leases_of_groups(slot)
            .into_iter()
            .filter_map(|lease| Some(self.group_lease(lease)?.idle.min(self.leases[lease].outstanding())));
        let silent = self.unclaimed(slot).filter(|(group, _)| !self.is_active(*group));
        idle.map(i128::from).sum::<i128>() - silent.map(|(_, amount)| i128::from(amount)).sum::<i128>()
    }

    /// The leases that active groups hold on a bucket.
    pub(super) fn leases_of_groups(&self, slot: u32) -> Vec<u32> {
        self.groups()
            .keys()
            .filter(|id| self.is_active(**id))
            .filter_map(|id| self.lease_of(*id, slot))
            .collect()
    }

    /// Grants groups what their requests are waiting for, if it is now available.
    pub(in crate::quota_state) fn serve_groups(&mut self, slot: u32) {
        for lease in self.leases_of_groups(slot) {
            let free = self.lendable(lease);
            let id = self.leases[lease].session;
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
    pub(in crate::quota_state) fn send_availability(&mut self, slot: u32) {
        self.leases_of_groups(slot).into_iter().for_each(|lease| self.lend(lease, 0));
    }
}
