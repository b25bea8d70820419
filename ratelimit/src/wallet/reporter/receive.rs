//! Applies the ledger's responses and notifications. Grants carry totals, so handling a response twice has no effect.

use std::sync::Arc;

use super::Reporter;
use super::allotment_state::{AllotmentState, NextLease};
use super::send::{self, HEARTBEATS, InFlightBatch, ItemContext, ItemTarget};
use super::tracked::{Role, Totals, TrackedLease};
use super::wait::WaitResult;
use crate::fault::{self, PlantedFault};
use crate::ledger::command::{Item, Keep, LeaseId, SessionId};
use crate::ledger::outcome::{
    BatchResponse, BatchVerdict, ItemResponse, LeaseNotification, LeaseState, NotificationReason, Rejected,
    Verdict,
};
use crate::time::{NodeTime, Span, Timestamp};
use crate::unit::{Amount, MAX_AMOUNT};
use crate::wallet::allotment::CONTENDED_TTL_MS;
use crate::wallet::denial::{DenialQuery, Denied};
use crate::wallet::shared::SharedState;

/// While the ledger recalls leases from other nodes, the lease request is retried after two round trips or this time,
/// whichever is longer.
const MIN_RETRY_MS: u64 = 20;

/// Relates the cluster time of a response to this node's clock.
#[derive(Clone, Copy)]
struct Clocks {
    /// The cluster time at which the ledger applied the batch.
    at: Timestamp,
    sent_at: NodeTime,
    now: NodeTime,
}

impl Clocks {
    /// The earliest node time at which cluster time can reach `moment`. Assumes that the batch was applied as soon as
    /// it was sent.
    fn earliest(self, moment: Timestamp) -> NodeTime {
        self.sent_at.plus(moment.since(self.at))
    }

    /// The latest node time at which cluster time can reach `moment`. Assumes that the batch was applied just now.
    fn latest(self, moment: Timestamp) -> NodeTime {
        self.now.plus(moment.since(self.at))
    }
}

impl Reporter {
    pub(in crate::wallet) fn handle(&mut self, response: &BatchResponse, now: NodeTime) -> Vec<WaitResult> {
        let mut results = Vec::new();
        let is_ours = |flight: &mut InFlightBatch| {
            response.session == self.session && flight.batch.sequence == response.sequence
        };
        let Some(flight) = self.in_flight.take_if(is_ours) else { return results };
        match response.verdict {
            BatchVerdict::Applied => self.on_applied(&flight, response, now, &mut results),
            BatchVerdict::TooLarge => self.requeue(flight, now),
            BatchVerdict::OutOfSequence { expected } if expected < flight.batch.sequence => {
                // The ledger is missing earlier batches. Resend this one under the number that it expects.
                self.sequence = expected;
                let batch = crate::ledger::command::Batch { sequence: expected, ..flight.batch };
                self.in_flight = Some(InFlightBatch { batch, resend_at: now, ..flight });
            }
            // Another process has used this session, or the session is closed.
            BatchVerdict::OutOfSequence { .. } | BatchVerdict::NoSession => {
                self.on_session_lost(flight, now, &mut results);
            }
        }
        results
    }

    fn on_applied(
        &mut self,
        flight: &InFlightBatch,
        response: &BatchResponse,
        now: NodeTime,
        results: &mut Vec<WaitResult>,
    ) {
        // Cap the sample, so that even after a long suspend a lost response is retried before the leases expire.
        let max_ms = (self.settings.validity_ms / HEARTBEATS / send::RESEND_ROUND_TRIPS).max(1);
        let sample_ms = now.since(flight.sent_at).clamp(1, max_ms);
        if flight.copies == 1 {
            self.round_trip_ms = (3 * self.round_trip_ms + sample_ms).div_ceil(4);
        } else if !fault::planted(PlantedFault::SequenceUnchecked) {
            // It is unknown which copy got the response (Karn's algorithm), so the timeout doubles until a batch needs
            // no resend. The `SequenceUnchecked` fault skips this, because that fault only shows when batches are
            // resent.
            self.round_trip_ms = sample_ms.min(2 * self.round_trip_ms);
        }
        if fault::planted(PlantedFault::RowsSentTwice) && flight.copies > 1 {
            self.requeue_rows(flight.batch.rows.clone());
        }
        let valid_until = flight.sent_at.plus(self.settings.validity_ms);
        self.shared.set_valid_until(valid_until.max(self.shared.valid_until()).max(NodeTime(1)));
        self.heartbeat_at = flight.sent_at.plus(self.settings.validity_ms / HEARTBEATS);
        let clocks = Clocks { at: response.at, sent_at: flight.sent_at, now };
        let items = flight.batch.items.iter().zip(&flight.contexts).zip(&response.items);
        for ((item, context), item_response) in items {
            self.handle_item(item, *context, item_response, clocks);
        }
        for context in &flight.contexts {
            self.serve(context.index, now, results);
        }
    }

    fn handle_item(&mut self, item: &Item, context: ItemContext, response: &ItemResponse, clocks: Clocks) {
        let (round_trip_ms, validity_ms) = (self.round_trip_ms, self.settings.validity_ms);
        let shared = Arc::clone(&self.shared);
        let is_stale = matches!(response, ItemResponse::Lease(state) if self.changed.contains(&state.lease));
        let Some(entry) = self.entry(context.index) else { return };
        let window = entry.current().window;
        entry.used_allowance.forget_before(clocks.at, window);
        if let ItemTarget::Lease(id) = context.target {
            entry.mark_reported(id, item, clocks.sent_at);
        }
        if context.request.is_some_and(|request| request.need > 0) {
            entry.responded_at = clocks.now;
        }
        match response {
            ItemResponse::Lease(state) => {
                entry.install(context, state, clocks);
                let now = clocks.now;
                match state.verdict {
                    Verdict::Granted => {}
                    // A later notification has made this denial stale.
                    Verdict::Held | Verdict::Exhausted { .. } | Verdict::TooLarge { .. } if is_stale => {}
                    Verdict::Wait => {
                        entry.retry_at = now.plus(MIN_RETRY_MS.max(2 * round_trip_ms));
                    }
                    Verdict::Held => entry.deny(context, Denied::Contended, now.plus(CONTENDED_TTL_MS), now),
                    // The window has already ended at the ledger, so request the current one.
                    Verdict::Exhausted { until } if until <= clocks.at => entry.end_window(state.lease, now),
                    Verdict::Exhausted { until } => {
                        let until = clocks.latest(until);
                        // Cache the denial until it ends, but at most for one heartbeat interval.
                        let expires_at = until.min(now.plus(validity_ms / HEARTBEATS));
                        entry.deny(context, Denied::Exhausted { until }, expires_at, now);
                    }
                    Verdict::TooLarge { limit } => {
                        let expires_at = now.plus(validity_ms / HEARTBEATS);
                        entry.deny(context, Denied::TooLarge { limit }, expires_at, now);
                    }
                    Verdict::Unreachable => {
                        entry.deny(context, Denied::Unreachable, now.plus(CONTENDED_TTL_MS), now);
                    }
                    Verdict::NotKept => entry.deny_all(NodeTime(u64::MAX), now),
                }
                let has_more = item.keep == Keep::Open && entry.has_unreported(context);
                if let Some(tracked) = entry.find(state.lease) {
                    entry.leases[tracked].recalled |= state.recalled;
                    self.leases.insert(state.lease, context.index);
                }
                if state.recalled {
                    self.make_urgent(context.index);
                } else if has_more {
                    self.report_later(context.index);
                }
            }
            ItemResponse::Closed => {
                entry.drop_lease(context.target, &shared);
                self.forget_lease(context.target);
            }
            ItemResponse::Rejected(rejected) => {
                entry.reject(context, rejected, clocks.now, &shared);
                self.rejected += 1;
                self.forget_lease(context.target);
            }
        }
    }

    fn forget_lease(&mut self, target: ItemTarget) {
        if let ItemTarget::Lease(id) = target {
            self.leases.remove(&id);
        }
    }

    /// Requeues the contents of a batch that was too large, to be sent in smaller batches.
    fn requeue(&mut self, flight: InFlightBatch, now: NodeTime) {
        self.max_items = (self.max_items / 2).max(1);
        self.requeue_rows(flight.batch.rows);
        for context in flight.contexts {
            if let Some(entry) = self.entry(context.index)
                && context.target == ItemTarget::Next
            {
                entry.next = NextLease::Due;
            }
            self.make_urgent(context.index);
        }
        self.heartbeat_at = now;
    }

    fn requeue_rows(&mut self, rows: Vec<(crate::ledger::rows::RowKey, crate::ledger::rows::Row)>) {
        for (key, row) in rows {
            self.rows.entry(key).or_default().merge(&row);
        }
    }

    /// Handles a lost session. The ledger counted its leases as spent when it closed the session.
    fn on_session_lost(&mut self, flight: InFlightBatch, now: NodeTime, results: &mut Vec<WaitResult>) {
        // A batch that was sent once and refused was not applied. A resent batch may have been, so its rows are dropped
        // to avoid counting them twice.
        if flight.copies == 1 {
            self.requeue_rows(flight.batch.rows);
        } else {
            self.unsure_rows += flight.batch.rows.len() as u64;
        }
        self.is_lost = true;
        self.shared.set_valid_until(NodeTime(1));
        let shared = Arc::clone(&self.shared);
        for entry in self.entries.iter_mut().flatten() {
            entry.drop_all_leases(&shared);
        }
        self.leases.clear();
        results.extend(self.finish_all_waits(now));
    }

    pub(in crate::wallet) const fn is_lost(&self) -> bool {
        self.is_lost
    }

    pub(in crate::wallet) fn resume(&mut self, session: SessionId, now: NodeTime) {
        if !self.is_lost {
            return;
        }
        self.is_lost = false;
        self.session = session;
        self.sequence = 0;
        self.heartbeat_at = now;
        self.shared.set_valid_until(NodeTime(0));
        self.shared.set_urgent();
    }

    pub(in crate::wallet) fn notify(&mut self, notification: &LeaseNotification, now: NodeTime) {
        if notification.session != self.session {
            return;
        }
        if notification.reason == NotificationReason::Changed && self.in_flight.is_some() {
            self.changed.insert(notification.lease);
        }
        let Some(index) = self.leases.get(&notification.lease).copied() else { return };
        let Some(entry) = self.entry(index) else { return };
        let Some(tracked) = entry.find(notification.lease) else { return };
        match notification.reason {
            NotificationReason::Recalled => entry.leases[tracked].recalled = true,
            NotificationReason::Changed => {
                entry.allotment.clear_denials();
                entry.retry_at = now;
                entry.quiet_until = now;
            }
        }
        self.make_urgent(index);
    }
}

impl AllotmentState {
    fn mark_reported(&mut self, id: LeaseId, item: &Item, sent_at: NodeTime) {
        if let Some(tracked) = self.find(id) {
            let Item { settled, overrun, returned, .. } = *item;
            let reported = &mut self.leases[tracked].reported;
            if (settled, overrun) != (reported.settled, reported.overrun) {
                self.reported_at = Some(sent_at);
            }
            *reported = Totals { settled, overrun, returned };
        }
    }

    /// Whether there is something to report that no dirty flag will signal: allowance spend from before the lease
    /// arrived, or a lease that ended while the batch was in flight. A lease with open reservations is reported when
    /// they end.
    fn has_unreported(&self, context: ItemContext) -> bool {
        let current = self.current();
        let is_left = |tracked: &TrackedLease| {
            tracked.handle.balance.lease.avail() > 0 || tracked.handle.balance.is_final()
        };
        context.target == ItemTarget::Current && current.totals() != current.reported
            || self.leases.iter().any(|tracked| tracked.role == Role::Ended && is_left(tracked))
    }

    fn install(&mut self, context: ItemContext, state: &LeaseState, clocks: Clocks) {
        let LeaseState { lease, window, granted, covered, scarce, .. } = *state;
        let index = match (self.find(lease), context.target) {
            (Some(known), _) => known,
            (None, ItemTarget::Current) => self.install_current(lease, window),
            (None, ItemTarget::Next) => self.install_next(lease, window),
            (None, ItemTarget::Lease(_)) => return, // The lease was dropped in the meantime.
        };
        let tracked = &mut self.leases[index];
        tracked.window = Some(window);
        let more = tracked.install(granted, covered);
        let balance = &tracked.handle.balance;
        // No request waits for a shadow budget, so it is never scarce.
        balance.set_scarce(scarce && self.allotment.terms().allowance() != MAX_AMOUNT);
        let mut until =
            if window.end == Timestamp::NEVER { NodeTime(u64::MAX) } else { clocks.earliest(window.end) };
        match (context.target, tracked.role) {
            (ItemTarget::Next, Role::Next) => balance.set_period(clocks.latest(window.start), until),
            (ItemTarget::Current, Role::Current) => {
                // The ledger says that this window is current, whatever this node's clock says.
                if until <= clocks.now && window.end != Timestamp::NEVER {
                    until = clocks.latest(window.end);
                }
                balance.set_period(NodeTime(0), until.max(clocks.now.plus(1)));
            }
            (ItemTarget::Lease(_) | ItemTarget::Next, Role::Current) => {
                balance.set_period(NodeTime(0), until);
            }
            (ItemTarget::Lease(_) | ItemTarget::Current, Role::Next) | (_, Role::Ended) => return,
        }
        self.adjust_allowances();
        if context.target != ItemTarget::Next {
            self.on_grant(context, more, clocks.now);
        }
    }

    /// Installs a window's first lease: into the current balance if that has no lease, or else into a new one.
    fn install_current(&mut self, lease: LeaseId, window: Span) -> usize {
        let is_prefetched =
            |tracked: &&mut TrackedLease| tracked.role == Role::Next && tracked.window == Some(window);
        for tracked in self.leases.iter_mut().filter(is_prefetched) {
            tracked.role = Role::Ended; // The new lease replaces the one prefetched for this window.
        }
        if self.current().id().is_some() {
            let shared = Arc::clone(&self.current().handle.shared);
            self.retire_current();
            self.make_current(TrackedLease::new(self.allotment.new_handle(0, &shared), Role::Current));
            self.allotment.clear_denials();
        }
        self.current().handle.id.set(lease).expect("the current balance had no lease");
        self.find(lease).expect("the lease ID was just set")
    }

    fn install_next(&mut self, lease: LeaseId, window: Span) -> usize {
        let shared = Arc::clone(&self.current().handle.shared);
        let fresh = self.allotment.new_handle(0, &shared);
        fresh.id.set(lease).expect("a fresh balance has no lease");
        // The lease is not needed if the allotment has since returned its lease or is already in that window.
        let current = self.current();
        let is_wanted = current.id().is_some() && current.window != Some(window);
        self.leases.push(TrackedLease::new(fresh, if is_wanted { Role::Next } else { Role::Ended }));
        self.leases.len() - 1
    }

    fn on_grant(&mut self, context: ItemContext, more: Amount, now: NodeTime) {
        self.granted(more);
        let Some(request) = context.request else { return };
        if more > 0 {
            self.allotment.granted(request.need, now);
        } else if request.want > 0 {
            // Nothing is available for restocking now.
            self.quiet_until = now.plus(CONTENDED_TTL_MS);
        }
    }

    fn end_window(&mut self, lease: LeaseId, now: NodeTime) {
        if let Some(tracked) = self.find(lease) {
            self.leases[tracked].handle.balance.set_period(NodeTime(0), now);
        }
    }

    /// Caches a denial, at most until the end of the window that it applies to.
    fn deny(&mut self, context: ItemContext, reason: Denied, expires_at: NodeTime, now: NodeTime) {
        let ends = self.current().window.map(|_| self.current().handle.balance.until());
        let expires_at = ends.map_or(expires_at, |ends| expires_at.min(ends));
        if let Some(request) = context.request.filter(|request| request.need > 0) {
            let query = DenialQuery { amount: request.amount, need: request.need };
            self.allotment.deny(query, reason, expires_at, now);
        }
    }

    fn drop_lease(&mut self, target: ItemTarget, shared: &Arc<SharedState>) {
        let ItemTarget::Lease(id) = target else { return };
        let Some(tracked) = self.find(id) else { return };
        if self.leases[tracked].role == Role::Current {
            self.leases[tracked].handle.balance.lease.withdraw(Amount::MAX);
            self.release_lease(shared); // The unused allowance carries over.
        } else {
            self.leases[tracked].handle.balance.withdraw_all();
        }
        self.leases.retain(|tracked| tracked.id() != Some(id));
    }

    fn reject(
        &mut self,
        context: ItemContext,
        rejected: &Rejected,
        now: NodeTime,
        shared: &Arc<SharedState>,
    ) {
        match (context.target, rejected) {
            (ItemTarget::Next, Rejected::UnknownBudget) => self.next = NextLease::Done,
            (ItemTarget::Next, _) => self.next = self.postpone_prefetch(now),
            (ItemTarget::Lease(_), _) => self.drop_lease(context.target, shared),
            // The budget was deleted, so its unleased spend can no longer be reported.
            (ItemTarget::Current, Rejected::UnknownBudget) => {
                self.deny_all(now.plus(CONTENDED_TTL_MS), now);
                if self.current().id().is_none() {
                    self.release_lease(shared);
                }
            }
            (ItemTarget::Current, _) => self.deny_all(now.plus(CONTENDED_TTL_MS), now),
        }
    }

    fn deny_all(&self, expires_at: NodeTime, now: NodeTime) {
        self.allotment.deny(DenialQuery { amount: 0, need: 0 }, Denied::NoBucket, expires_at, now);
    }

    /// Drops all leases. Open reservations settle into the old balances, which are never reported.
    pub(super) fn drop_all_leases(&mut self, shared: &Arc<SharedState>) {
        if self.current().id().is_some() {
            self.release_lease(shared);
        }
        for tracked in &self.leases {
            if tracked.role != Role::Current {
                tracked.handle.balance.withdraw_all();
            }
        }
        self.leases.retain(|tracked| tracked.role == Role::Current);
        self.next = NextLease::NotBefore(NodeTime(0));
    }
}
