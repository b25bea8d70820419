//! Applies the leader's responses and notifications. Grants carry totals, so handling a response twice has no effect.
//!
//! Every applied batch extends the time for which the leases may be spent, `valid_until`.

use std::iter;
use std::sync::Arc;

use super::Reporter;
use super::clocks::Clocks;
use super::items::{ItemContext, ItemTarget};
use super::local_bucket_state::NextLease;
use super::send::{HEARTBEAT_MS, InFlightBatch, MAX_ITEMS};
use super::wait::WaitResult;
use crate::fault::{self, PlantedFault};
use crate::quota_state::command::{Item, Keep, SessionId};
use crate::quota_state::outcome::{
    BatchResponse, BatchVerdict, ItemResponse, LeaseNotification, LeaseState, NotificationReason, Verdict,
};
use crate::quota_state::rows::{Row, RowKey};
use crate::quota_state::{FENCED_AFTER_MS, VALIDITY_MS};
use crate::time::{NodeTime, Timestamp};
use crate::unit::Amount;
use crate::wallet::demand::ROUND_TRIPS;
use crate::wallet::shared::NO_RESPONSE_YET;
use crate::window::Refill;

/// A value of `valid_until` that lies in the past. Requests that need a lease are then refused at once.
const EXPIRED: NodeTime = NodeTime(1);

impl Reporter {
    /// Applies the response to the oldest batch in flight, and ignores any other. Returns the waits that have ended.
    pub(in crate::wallet) fn handle(&mut self, response: &BatchResponse, now: NodeTime) -> Vec<WaitResult> {
        let mut results = Vec::new();
        let is_alone = self.in_flight.len() == 1;
        let is_awaited = |flight: &&mut InFlightBatch| {
            response.session == self.session && flight.batch.sequence == response.sequence
        };
        let Some(flight) = self.in_flight.front_mut().filter(is_awaited) else { return results };

        if let BatchVerdict::OutOfSequence { expected } = response.verdict
            && expected < flight.batch.sequence
        {
            // The batch had overtaken the previous one, which has been applied since.
            if flight.is_follow_up && self.applied_at.is_some_and(|applied_at| response.at <= applied_at) {
                flight.resend_at = now;
                return results;
            }
            // The leader is missing earlier batches. Resend this one under the number that it expects.
            if is_alone {
                self.sequence = expected;
                flight.batch.sequence = expected;
                flight.resend_at = now;
                return results;
            }
        }

        let Some(flight) = self.end_flight() else { return results };
        match response.verdict {
            BatchVerdict::Applied => self.on_applied(&flight, response, now, &mut results),
            BatchVerdict::TooLarge => self.requeue(flight, now),
            // Another process has used this session, the session is closed, or the batches cannot be numbered anew.
            BatchVerdict::OutOfSequence { .. } | BatchVerdict::NoSession => {
                self.on_session_lost(flight, now, &mut results);
            }
        }
        results
    }

    /// Handles a batch that the leader has applied: extends the leases' validity, applies the response to each item,
    /// and serves the waiting requests.
    fn on_applied(
        &mut self,
        flight: &InFlightBatch,
        response: &BatchResponse,
        now: NodeTime,
        results: &mut Vec<WaitResult>,
    ) {
        self.update_round_trip(flight, now);
        if !flight.batch.rows.is_empty() {
            self.row_progress.mark_applied();
        }
        if self.changed.len() > MAX_ITEMS {
            self.changed.clear(); // Under steady follow-ups, no new batch clears the leases that got no item.
        }
        if fault::planted(PlantedFault::RowsSentTwice) && flight.copies > 1 {
            self.requeue_rows(flight.batch.rows.clone());
        }

        // After a long enough gap between batches, the leader has given up on this node ("fenced" it). If an operator
        // has set cluster time back, the length of the gap is unknown.
        let is_long_gap =
            |before: Timestamp| response.at < before || response.at.since(before) > FENCED_AFTER_MS;
        let was_fenced = self.applied_at.is_some_and(is_long_gap);
        self.applied_at = Some(response.at);
        if was_fenced {
            self.retire_rolling_leases();
        }

        let valid_until = flight.sent_at.plus(VALIDITY_MS);
        // The validity never moves back. `EXPIRED` is the lowest value that differs from `NO_RESPONSE_YET`.
        self.shared.set_valid_until(valid_until.max(self.shared.valid_until()).max(EXPIRED));
        self.heartbeat_at = flight.sent_at.plus(HEARTBEAT_MS);

        let clocks = Clocks { at: response.at, sent_at: flight.sent_at, now };
        let items = flight.batch.items.iter().zip(&flight.contexts).zip(&response.items);
        for ((item, context), item_response) in items {
            self.handle_item(item, *context, item_response, clocks);
        }
        // Serve the requests that were waiting for these leases.
        for context in &flight.contexts {
            self.serve(context.index, now, results);
        }
    }

    /// Updates the estimate of the round-trip time, from which the resend timeout is derived.
    fn update_round_trip(&mut self, flight: &InFlightBatch, now: NodeTime) {
        // The cap keeps the resend timeout within one heartbeat interval, even after the process was suspended.
        let max_ms = HEARTBEAT_MS / ROUND_TRIPS;
        let sample_ms = now.since(flight.sent_at).clamp(1, max_ms);
        if flight.copies == 1 {
            // A moving average, in which the new sample has a weight of one quarter.
            self.round_trip_ms = (3 * self.round_trip_ms + sample_ms).div_ceil(4);
            return;
        }
        // The simulator can detect this planted bug only if batches are resent, so the timeout must stay short.
        if fault::planted(PlantedFault::SequenceUnchecked) {
            return;
        }
        // It is unknown which copy got the response, so the sample is only an upper bound. As in Karn's algorithm, the
        // estimate doubles until a batch needs no resend.
        self.round_trip_ms = sample_ms.min(2 * self.round_trip_ms);
    }

    /// Stops using the leases on buckets that refill continuously. While this node was fenced, the leader may have
    /// counted them as spent, so that the bucket could refill for other nodes.
    fn retire_rolling_leases(&mut self) {
        let mut retired = Vec::new();
        for entry in self.entries.iter_mut().flatten().filter(|entry| entry.current().id().is_some()) {
            if matches!(entry.local_bucket.terms().refill, Refill::Rolling { .. } | Refill::Paced) {
                entry.current().handle.balance.lease.withdraw(Amount::MAX);
                entry.release_lease(&self.shared);
                retired.push(entry.local_bucket.index);
            }
        }
        for index in retired {
            self.make_urgent(index);
        }
    }

    /// Applies the response to one item to its local bucket.
    fn handle_item(&mut self, item: &Item, context: ItemContext, response: &ItemResponse, clocks: Clocks) {
        let shared = Arc::clone(&self.shared);
        let Some(entry) = self.entry(context.index) else { return };

        // Forget what was spent without a lease in windows that have ended.
        let window = entry.current().window;
        entry.used_allowance.forget_before(clocks.at, window);
        if let ItemTarget::Lease(id) = context.target {
            entry.mark_reported(id, item, clocks.sent_at);
        }
        if context.request.is_some_and(|request| request.need > 0) {
            entry.responded_at = clocks.now;
        }
        match response {
            ItemResponse::Lease(state) => self.on_lease_state(item, context, state, clocks),
            ItemResponse::Closed => {
                entry.drop_lease(context.target, &shared);
                self.forget_lease(context.target);
            }
            ItemResponse::Rejected(rejected) => {
                let was_for_share = item.target.wanted() > 0;
                if was_for_share {
                    entry.pause_sharing(clocks.now);
                }
                entry.reject(context, rejected, clocks.now, &shared);
                self.rejected += 1;
                self.forget_lease(context.target);
            }
        }
    }

    /// Installs the lease that the leader has responded with, acts on its verdict, and schedules any follow-up item.
    fn on_lease_state(&mut self, item: &Item, context: ItemContext, state: &LeaseState, clocks: Clocks) {
        let round_trip_ms = self.round_trip_ms;
        // The response may be out of date if a `Changed` notification for its lease arrived before it.
        let is_stale = self.changed.remove(&state.lease);
        let Some(entry) = self.entry(context.index) else { return };

        entry.refill_before_grant(clocks.now);
        entry.install(item, context, state, clocks);
        // A stale denial is ignored, because the notification said that more has become available.
        let is_stale_denial = is_stale
            && matches!(state.verdict, Verdict::Held | Verdict::Exhausted { .. } | Verdict::TooLarge { .. });
        if !is_stale_denial {
            entry.apply_verdict(item, context, state, clocks, round_trip_ms);
        }

        let is_sharing = entry.is_sharing();
        let needs_report = item.keep != Keep::Close && entry.has_unreported(context);
        if let Some(position) = entry.find(state.lease) {
            // For a share, `Changed` means that its size must change, and only the response to another item has the new
            // size. Marking the lease as recalled sends that item.
            let must_resize = is_stale && entry.leases[position].is_share();
            if state.recalled || must_resize {
                entry.leases[position].recalled = true;
            }
            if state.recalled {
                entry.yield_stock(clocks.now);
            }
            self.leases.insert(state.lease, context.index);
        }
        // A recall needs a prompt reply. For a share, building the next batch decides whether an item is due.
        if state.recalled || is_sharing {
            self.make_urgent(context.index);
        } else if needs_report {
            self.report_later(context.index);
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
        self.heartbeat_at = now; // The refused batch did not extend the validity, so send the next one at once.
    }

    fn requeue_rows(&mut self, rows: Vec<(RowKey, Row)>) {
        if !rows.is_empty() {
            self.row_progress.mark_unsent();
        }
        for (key, row) in rows {
            self.rows.entry(key).or_default().merge(&row);
        }
    }

    /// Handles a lost session. The leader counted its leases as spent when it closed the session.
    fn on_session_lost(&mut self, flight: InFlightBatch, now: NodeTime, results: &mut Vec<WaitResult>) {
        // A batch that was sent once and refused was not applied. A resent batch may have been, so its rows are dropped
        // to avoid counting them twice.
        let mut flights = vec![flight];
        flights.extend(iter::from_fn(|| self.end_flight()));
        for flight in flights {
            if flight.copies == 1 {
                self.requeue_rows(flight.batch.rows);
            } else {
                self.unsure_rows += flight.batch.rows.len() as u64;
            }
        }
        self.mark_lost();
        let shared = Arc::clone(&self.shared);
        for entry in self.entries.iter_mut().flatten() {
            entry.drop_all_leases(&shared);
        }
        self.leases.clear();
        results.extend(self.finish_all_waits(now));
    }

    /// Stops sending batches and spending leases, until `resume` provides a session.
    pub(in crate::wallet) fn mark_lost(&mut self) {
        self.is_lost = true;
        self.shared.set_valid_until(EXPIRED);
    }

    pub(in crate::wallet) const fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Continues under a new session after the old one was lost.
    pub(in crate::wallet) fn resume(&mut self, session: SessionId, now: NodeTime) {
        if !self.is_lost {
            return;
        }
        self.is_lost = false;
        self.session = session;
        self.sequence = 0;
        self.applied_at = None;
        self.heartbeat_at = now;
        self.shared.set_valid_until(NO_RESPONSE_YET);
        self.shared.set_urgent();
    }

    /// Applies a notification from the leader, and asks for a batch that replies to it.
    pub(in crate::wallet) fn notify(&mut self, notification: &LeaseNotification, now: NodeTime) {
        if notification.session != self.session {
            return;
        }
        // Remember this for `on_lease_state`, because the response to the in-flight batch may be older.
        if notification.reason == NotificationReason::Changed && !self.in_flight.is_empty() {
            self.changed.insert(notification.lease);
        }
        let Some(index) = self.leases.get(&notification.lease).copied() else { return };
        let round_trip_ms = self.round_trip_ms;
        let Some(entry) = self.entry(index) else { return };
        let Some(position) = entry.find(notification.lease) else { return };
        match notification.reason {
            NotificationReason::Recalled => {
                entry.leases[position].recalled = true;
                entry.yield_stock(now);
            }
            // The share's size must change, and the node learns it by sending an item, as after a recall.
            NotificationReason::Changed if entry.leases[position].is_share() => {
                entry.leases[position].recalled = true;
            }
            // An amount has become free, so ask for it again, in competition with the other nodes that were denied.
            NotificationReason::Changed => entry.enter_race(now, round_trip_ms),
        }
        self.make_urgent(index);
    }
}
