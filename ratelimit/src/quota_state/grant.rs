//! Decides how much a session is granted, or why it is denied. Grant sizes follow guided self-scheduling: the last part
//! of a bucket is handed out in ever smaller leases, and finally only as needed.

use super::QuotaState;
use super::accounts::{BucketIndex, Lease, LeaseIndex, Recall};
use super::command::{Item, Keep, SessionId};
use super::outcome::{LeaseNotification, LeaseState, NotificationReason, Verdict};
use super::regions::Urgency;
use super::session::is_superseded;
use crate::unit::{Amount, MAX_AMOUNT};

/// One grant is at most a holder's equal part of the free amount, divided by this number.
/// Larger: small grants cost more round trips. Smaller: the last tokens sit unused on one node.
const GRANTS_PER_HOLDER: u64 = 2;
/// The retry time for clients when an unresponsive node holds the missing amount.
/// Larger: they stay away after it has returned. Smaller: they retry in vain.
pub(super) const SILENT_RETRY_MS: u64 = 5_000;

/// A bucket is scarce when less than its limit divided by this is unspent.
/// Larger: nodes decide on outdated balances near the limit. Smaller: they report often while much is left.
const SCARCE_DIVISOR: i128 = 10;

/// A session's request for a grant.
#[derive(Clone, Copy)]
pub(super) struct GrantRequest {
    /// The additional amount that the node would like.
    pub(super) want: Amount,
    /// The smallest grant that unblocks a waiting request, or 0 if none is waiting.
    pub(super) need: Amount,
    /// The unreserved balance that the node already has.
    pub(super) idle: Amount,
    /// Whether requests are waiting for all of `want`.
    pub(super) is_exact: bool,
}

impl GrantRequest {
    pub(super) const fn of(item: &Item) -> Self {
        let is_exact = matches!(item.keep, Keep::Exact { .. });
        Self { want: item.want, need: item.need, idle: item.idle, is_exact }
    }

    /// What the waiting request reserves, or 0 if none is waiting.
    pub(super) const fn size(self) -> Amount {
        if self.need == 0 { 0 } else { self.need.saturating_add(self.idle) }
    }
}

/// What could still become available to a lease that was denied.
#[derive(Clone, Copy)]
pub(super) struct Shortfall {
    /// The unreserved balance that the holder already has.
    pub(super) idle: Amount,
    /// The shortfall that would remain if everything recoverable were returned.
    pub(super) missing: Amount,
    /// The amount held by unresponsive sessions.
    pub(super) silent: Amount,
    /// At least one holder has not been recalled recently.
    pub(super) may_recall: bool,
    /// Part of the amount is reserved by running requests.
    is_held: bool,
}

/// The amount to grant: `want`, capped at one holder's part of `free` unless `need` is larger. Less than `need` is
/// useless, so the result is then 0.
pub(super) fn grant_size(request: GrantRequest, free: Amount, holders: u32) -> Amount {
    let fair_part = free / (GRANTS_PER_HOLDER * u64::from(holders.max(1)));
    let asked = request.want.max(request.need);
    // No part of an exact lease sits unused, so it needs no cap.
    let cap = if request.is_exact { asked } else { request.need.max(fair_part) };
    let granted = asked.min(cap).min(free);
    if granted < request.need { 0 } else { granted }
}

impl QuotaState {
    /// Grants what is available to a lease, and returns the lease's state.
    pub(super) fn grant(
        &mut self,
        lease_index: LeaseIndex,
        request: GrantRequest,
        notifications: &mut Vec<LeaseNotification>,
    ) -> LeaseState {
        let lease = &self.accounts[lease_index];
        let bucket = lease.bucket;
        let session = lease.session;
        let verdict = match self.decide(lease_index, request) {
            Decision::Grant(amount) => {
                if request.need > 0 {
                    // The waiting request is served, so shares and groups no longer have to leave room for it.
                    self.set_need(lease_index, 0);
                    self.end_crowding(bucket);
                }
                self.accounts.add_grant(lease_index, amount);
                Verdict::Granted
            }
            Decision::Deny(verdict) => {
                self.accounts.remember_denied(lease_index, request.need);
                self.watch_shared_session(bucket);
                verdict
            }
            Decision::Recall => {
                self.accounts.remember_denied(lease_index, request.need);
                // Make shares and groups leave room for the request, so that they do not take what the recall brings.
                self.set_need(lease_index, request.need);
                self.recall(bucket, Some(session), notifications);
                Verdict::Wait
            }
        };
        self.lease_state(lease_index, verdict)
    }

    pub(super) fn lease_state(&self, lease_index: LeaseIndex, verdict: Verdict) -> LeaseState {
        let lease = &self.accounts[lease_index];
        LeaseState {
            lease: self.accounts.lease_id(lease_index),
            window: self.accounts[lease.bucket].window,
            granted: lease.granted(),
            covered: lease.covered(),
            verdict,
            recalled: matches!(lease.recall, Recall::Requested(_)),
            scarce: self.is_scarce(lease.bucket),
        }
    }

    /// Whether so little of a bucket is unspent that holders should report their spend promptly.
    fn is_scarce(&self, bucket: BucketIndex) -> bool {
        // A group also counts what the global quota state could still lend it. If that is unknown, it assumes enough.
        let elsewhere = if self.is_regional() { self.global_remaining(bucket) } else { Some(0) };
        let Some(elsewhere) = elsewhere else { return false };

        let bucket = &self.accounts[bucket];
        let Some(entry) = self.accounts.budgets.get(&bucket.budget) else { return false };
        let unspent =
            bucket.free(entry.rule(&bucket.key)) + i128::from(bucket.outstanding()) + i128::from(elsewhere);
        unspent * SCARCE_DIVISOR < i128::from(bucket.capacity(entry.rule(&bucket.key)))
    }

    /// Decides a request for a lease. The decision replaces any earlier denial.
    fn decide(&mut self, lease_index: LeaseIndex, request: GrantRequest) -> Decision {
        if request.want == 0 && request.need == 0 {
            return Decision::Grant(0); // Only a report: an earlier denial still stands.
        }

        self.accounts.clear_denial(lease_index);
        if let Some(verdict) = self.unconditional_denial(lease_index) {
            return Decision::Deny(verdict);
        }

        let lease = &self.accounts[lease_index];
        let bucket = lease.bucket;
        let session = lease.session;
        // A lease's granted total must not exceed `MAX_AMOUNT`. The holder closes such a lease when it is idle, and
        // opens another.
        let headroom = MAX_AMOUNT.saturating_sub(lease.granted());
        let mut holders = self.accounts[bucket].leases;

        self.refill(bucket);
        if self.is_regional() {
            self.mark_used(bucket);
            self.extend_stock(bucket, request.size());
            // A group counts every session as a holder, which makes grants smaller. The group has only a part of the
            // bucket, so it can less afford unused leases, and asking again within the region is cheap.
            holders = holders.max(u32::try_from(self.sessions.len()).unwrap_or(u32::MAX));
        }
        let granted = grant_size(request, self.grantable(bucket, session).min(headroom), holders);
        if granted > 0 || request.need == 0 {
            return Decision::Grant(granted);
        }

        let shortfall = self.shortfall(lease_index, request);
        if self.is_regional() {
            self.refuse_borrowed(bucket, request, shortfall)
        } else {
            self.refuse(bucket, request, shortfall)
        }
    }

    /// The reason that a lease gets nothing however much its bucket has, if there is one.
    fn unconditional_denial(&self, lease_index: LeaseIndex) -> Option<Verdict> {
        let lease = &self.accounts[lease_index];
        let bucket = &self.accounts[lease.bucket];
        if self.accounts.budgets.get(&bucket.budget).is_none_or(|entry| entry.deleted) {
            // `NotKept` tells the node that the budget was deleted.
            return Some(Verdict::NotKept);
        }
        // A session is superseded once its node has restarted. It can then only settle.
        if bucket.window.end <= self.now || is_superseded(self.sessions.get(&lease.session)) {
            return Some(Verdict::Exhausted { until: bucket.window.end });
        }
        // A regional group that has been cut off for too long must stop granting.
        if self.has_lost_grant_permit() {
            return Some(Verdict::Unreachable);
        }
        None
    }

    /// Determines why `request` gets nothing from a bucket, checking the most permanent reason first. A
    /// regional group uses `refuse_borrowed` instead.
    fn refuse(&self, bucket_index: BucketIndex, request: GrantRequest, shortfall: Shortfall) -> Decision {
        let bucket = &self.accounts[bucket_index];
        let rule = self.accounts.rule_of(bucket_index);
        let Shortfall { idle, missing, silent, may_recall, is_held } = shortfall;
        let capacity = bucket.capacity(rule);
        if request.need.saturating_add(idle) > capacity {
            return Decision::Deny(Verdict::TooLarge { limit: capacity });
        }
        // If nothing is missing, the bucket has enough, but leases or advances hold it.
        if missing == 0 && may_recall {
            return Decision::Recall;
        }
        if missing == 0 && is_held {
            return Decision::Deny(Verdict::Held);
        }

        // The bucket is exhausted. If silent sessions hold enough, retry sooner, because they may come back.
        let until = bucket.available_at(rule, self.now, missing);
        let may_return = silent > 0 && missing <= silent;
        let until = if may_return { until.min(self.now.plus(SILENT_RETRY_MS)) } else { until };
        Decision::Deny(Verdict::Exhausted { until })
    }

    /// Finds out who holds what the lease `requester` needs, and whether it can come back.
    fn shortfall(&self, requester: LeaseIndex, request: GrantRequest) -> Shortfall {
        let own = &self.accounts[requester];
        let idle = request.idle.min(own.returnable());
        let withheld = self.withheld(own.bucket, own.session);
        // The session's own running requests will also end.
        let own_reserved = own.returnable() - idle;
        let mut is_held = own_reserved > 0;
        let mut may_recall = withheld.advanced > 0;
        let mut silent = withheld.silent;
        // No recall can bring the advances of silent groups, or other regions' reserves.
        let out_of_reach = withheld.silent + withheld.reserved_unspent;
        // The most that could become available. The running requests may use less than they have reserved.
        let mut recoverable = self.accounts.free(own.bucket) - out_of_reach + i128::from(own_reserved);
        for (lease_index, lease) in self.accounts.bucket_leases(own.bucket) {
            if lease_index == requester || lease.returnable() == 0 {
                continue;
            }
            if !self.is_active(lease.session) {
                silent += i128::from(lease.outstanding()); // Recovered only if its node comes back.
                continue;
            }
            recoverable += i128::from(lease.outstanding());
            if lease.session == own.session {
                // An older lease of the same session, which stays open for its running requests.
                is_held = true;
                continue;
            }
            match lease.recall {
                // The holder has just replied to a recall, so it is using what it kept.
                Recall::Acknowledged(_) if !lease.is_recall_due(self.now) => is_held = true,
                Recall::No | Recall::Requested(_) | Recall::Acknowledged(_) => may_recall = true,
                // An exact lease was skipped above, because nothing of it is returnable.
                Recall::Exact => {}
            }
        }
        let missing = Amount::try_from(i128::from(request.need) - recoverable).unwrap_or(0);
        Shortfall {
            idle,
            missing,
            silent: Amount::try_from(silent).unwrap_or(Amount::MAX),
            may_recall,
            is_held,
        }
    }

    /// Asks all holders of the bucket other than `except` to return what they do not need.
    pub(super) fn recall(
        &mut self,
        bucket: BucketIndex,
        except: Option<SessionId>,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        // `except` is the session that needs the amount. Without one, the bucket itself needs it back, for example
        // because it is overdrawn.
        let urgency = if except.is_some() { Urgency::Needed } else { Urgency::Owed };
        self.recall_groups(bucket, except, urgency);

        let now = self.now;
        // Walk the bucket's linked list of leases.
        let mut next = self.accounts[bucket].first_lease();
        while let Some(lease) = self.accounts.leases.get(next) {
            let lease_index = next;
            next = lease.next;
            // Groups were recalled above, and shares are resized below.
            if !lease.is_recall_due(now)
                || lease.outstanding() == 0
                || Some(lease.session) == except
                || self.is_group(lease.session)
                || self.shares.is_share(lease_index)
            {
                continue;
            }
            let session = lease.session;
            self.accounts[lease_index].recall = Recall::Requested(now);
            notifications.push(LeaseNotification {
                session,
                lease: self.accounts.lease_id(lease_index),
                reason: NotificationReason::Recalled,
            });
        }
        self.rebalance_shares(bucket, notifications);
    }

    /// Passes on an amount that may have become free in a bucket: first to waiting groups, then to shares. Then it
    /// notifies the denied sessions whose need can now be met. The bucket may have just been closed.
    pub(super) fn notify_denied(&mut self, bucket: BucketIndex, notifications: &mut Vec<LeaseNotification>) {
        if self.accounts.buckets.get(bucket).is_none() {
            return;
        }
        if self.is_regional() {
            self.mark_changed(bucket);
        }
        self.serve_groups(bucket);
        self.rebalance_shares(bucket, notifications);
        let state = &self.accounts[bucket];
        let is_over = || {
            self.accounts.budgets.get(&state.budget).is_none_or(|entry| entry.deleted)
                || state.window.end <= self.now
        };
        if state.denied == 0 || is_over() {
            return; // An expired or deleted bucket grants nothing, even if it has a balance.
        }
        self.refill(bucket);
        let free = self.accounts.free(bucket);
        // The first comparison is only a cheap filter. The second also allows for what is withheld from the session.
        self.notify_changed(bucket, notifications, |quota_state, lease| {
            i128::from(lease.denied_need) <= free
                && lease.denied_need <= quota_state.grantable(bucket, lease.session)
        });
    }

    /// Notifies all denied sessions to retry.
    pub(super) fn notify_all_denied(
        &mut self,
        bucket: BucketIndex,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        self.notify_changed(bucket, notifications, |_, _| true);
    }

    /// Tells each denied holder for which `helps` is true to ask again.
    fn notify_changed(
        &mut self,
        bucket: BucketIndex,
        notifications: &mut Vec<LeaseNotification>,
        helps: impl Fn(&Self, &Lease) -> bool,
    ) {
        let mut next = self.accounts[bucket].first_lease();
        while let Some(lease) = self.accounts.leases.get(next) {
            let lease_index = next;
            next = lease.next;
            if lease.denied_need > 0 && helps(self, lease) {
                notifications.push(LeaseNotification {
                    session: lease.session,
                    lease: self.accounts.lease_id(lease_index),
                    reason: NotificationReason::Changed,
                });
                self.accounts.clear_denial(lease_index);
            }
        }
    }
}

/// How the quota state responds to a grant request.
pub(super) enum Decision {
    Grant(Amount),
    Deny(Verdict),
    /// Other holders have enough: recall their leases and tell the requester to wait.
    Recall,
}
