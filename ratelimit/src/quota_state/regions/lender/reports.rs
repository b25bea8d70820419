//! Applies a regional group's report to the leader's *global* quota state, which replies with numbered *notices*.
//!
//! A report has one *delta* per changed bucket, with what the group has spent and returned, and what it asks for. This
//! file books the amounts, and `lending` serves the requests. A bucket's first delta *claims* the group's advance,
//! which turns it into a lease. *Overrun* is spend beyond a lease, and is *covered* as far as the bucket can pay for
//! it.

use std::collections::BTreeSet;

use super::Phase;
use crate::budget::BudgetId;
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{LeaseIndex, Recall};
use crate::quota_state::command::{NodeId, SessionId};
use crate::quota_state::outcome::{LeaseNotification, Rejected};
use crate::quota_state::regions::messages::{BucketDelta, BucketRequest, Notice, NoticeKind, Report};
use crate::quota_state::session::SessionStatus;
use crate::quota_state::shares::ShareDemand;
use crate::unit::MAX_AMOUNT;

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

        self.undo_stock_expiry(id);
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
            for bucket in self.accounts.buckets.indexes() {
                self.recall_owed(bucket);
            }
        }
        self.renew_group(id, outgrown);
        Ok(())
    }

    /// Applies a report that was sent before the previous one was confirmed, unless it has overtaken that one.
    pub(in crate::quota_state::regions) fn apply_follow_up(
        &mut self,
        id: SessionId,
        voters: &[NodeId],
        report: &Report,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Result<(), Rejected> {
        if report.sequence > self.live_group(id)?.reports + 1 {
            return Err(Rejected::invalid("report", "the next one"));
        }
        self.apply_report(id, voters, report, notifications)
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
        let previous_contact = std::mem::replace(&mut session.last_seen_at, now);

        let group = self.group_mut(id);
        if group.reports == 0 {
            group.confirmed_at = previous_contact;
        }
        let newly_confirmed = usize::try_from(report.notices_applied - group.confirmed).unwrap_or(0);
        for Notice(kind) in group.notices.drain(..newly_confirmed) {
            if let NoticeKind::ReportApplied { at } = kind {
                group.confirmed_at = at;
            }
        }
        group.reports = report.sequence;
        group.confirmed = report.notices_applied;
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
        let bucket = self.accounts[lease].bucket;
        self.apply_delta_amounts(lease, delta);
        let lent = self.group_mut(id).leases.entry(lease).or_default();
        lent.idle = delta.idle;
        lent.is_in_use = delta.is_in_use;
        self.group_mut(id).set_expiring(lease, delta.request.expiring());

        let (demand, need) = match delta.request {
            BucketRequest::Share { demand, need } => (demand, need),
            BucketRequest::More { need, .. } | BucketRequest::Stock { need, .. } => {
                (ShareDemand::default(), need)
            }
            BucketRequest::Nothing | BucketRequest::TopUp(_) | BucketRequest::Close => {
                (ShareDemand::default(), 0)
            }
        };
        // What lost nodes forfeited counts as spent, but is not real demand.
        let used = delta.settled.saturating_sub(delta.forfeited);
        let outgrown = self.record_demand(lease, used, need);
        self.set_demand(lease, demand);

        self.serve_bucket_request(lease, delta.request, notifications);
        if !self.follows_format_3() && delta.request != BucketRequest::Close {
            self.lend_reserve(lease, notifications);
        }
        self.recall_owed(bucket);
        self.notify_denied(bucket, notifications);
        outgrown
    }

    /// The lease that a delta refers to. A claim opens the lease, and the bucket too if necessary. It does so even at
    /// the max number of open buckets, because the group may already have spent the advance.
    fn claim_lease(&mut self, id: SessionId, delta: &BucketDelta) -> Option<LeaseIndex> {
        let open = self.accounts.find(&delta.bucket, delta.window.start);
        let known = open.and_then(|bucket| self.accounts.lease_of(id, bucket));
        let needs_new_lease = known.is_none() && delta.claim.is_some();
        if !needs_new_lease {
            return known;
        }
        // Prefer this quota state's own view of the window, and fall back to the one that the group has reported.
        let span = self.budget_by_id(delta.bucket.budget)?.window.span_at(delta.window.start);
        let window = span.filter(|span| span.start == delta.window.start).unwrap_or(delta.window);
        let bucket = open.or_else(|| self.open_bucket(&delta.bucket, window))?;
        self.group_mut(id).recalled.remove(&bucket);
        self.accounts.open_lease(bucket, id).ok()
    }

    /// Books what a group has claimed, refilled, spent and returned on its lease.
    fn apply_delta_amounts(&mut self, lease: LeaseIndex, delta: &BucketDelta) {
        let bucket_index = self.accounts[lease].bucket;
        self.refill(bucket_index);
        self.accounts.add_supply(bucket_index, delta.refilled);
        let bucket = &self.accounts[bucket_index];
        // The group has already taken its advance and its refills, so they are granted whatever is free.
        let taken = bucket.grantable(i128::from(delta.claim.unwrap_or(0)) + i128::from(delta.refilled));
        self.accounts.add_grant(lease, taken.min(MAX_AMOUNT.saturating_sub(self.accounts[lease].granted())));

        let settled = delta.settled.min(self.accounts[lease].outstanding());
        self.spend(lease, settled);
        if delta.forfeited > 0 {
            self.accounts.mark_forfeited(bucket_index, delta.forfeited.min(settled));
        }
        self.accounts.give_back(lease, delta.returned.min(self.accounts[lease].outstanding()));
        if delta.overrun > 0 {
            self.record_overrun(lease, delta.overrun);
        }
        self.cover_overrun(lease);

        if self.accounts.free(bucket_index) < 0 {
            // The bucket can be overdrawn after a recovery that lost log entries.
            self.accounts.allow_overdraft(bucket_index);
        }
        // A recall is answered once the group has returned something, or has nothing to return.
        if let Recall::Requested(at) = self.accounts[lease].recall
            && (delta.returned > 0 || delta.idle == 0)
        {
            self.accounts[lease].recall = Recall::Acknowledged(at);
        }
    }
}
