//! Builds batches from the local buckets that have changed. A batch is resent until it gets a response. Meanwhile, a
//! wallet that is far from its leader sends *follow-ups* for other local buckets.
//!
//! `index` identifies a local bucket in the reporter, and its `entry` is the reporter's state for it.
//!
//! Leases may be spent only for a *validity period* after each batch, so an idle node sends empty batches as
//! *heartbeats*. A *draining* node is shutting down, and reports everything without delay.

use std::mem;

use super::Reporter;
use super::items::{Draft, ItemContext};
use crate::quota_state::command::Batch;
use crate::quota_state::limits::MAX_BATCHES_IN_FLIGHT;
use crate::quota_state::rows::{Row, RowKey};
use crate::quota_state::{VALIDITY_MS, limits};
use crate::time::NodeTime;
use crate::wallet::Heartbeats;
use crate::wallet::demand::ROUND_TRIPS;
use crate::wallet::shared::NO_RESPONSE_YET;

/// A batch is full at this many items, although the last local bucket may add a few more. It is half of the quota
/// state's limit.
pub(super) const MAX_ITEMS: usize = limits::MAX_ITEMS / 2;
/// The interval of heartbeats.
/// Larger: two lost ones let the leases expire. Smaller: idle nodes write more to the log.
pub(super) const HEARTBEAT_MS: u64 = VALIDITY_MS / 3;
/// The interval of anything that no request waits for: spend, a share's minor news, and a repeated prefetch.
/// Larger: balances lag. Smaller: the log grows faster.
pub(super) const REPORT_MS: u64 = 1_000;
/// The interval of spend from the last tenth of a bucket.
/// Larger: other nodes wait for an amount that is spent. Smaller: the log grows faster near a limit.
const REPORT_SOON_MS: u64 = 100;
/// The interval of usage rows if there are many, and of the check for negligible spend that is due.
/// Larger: the ledger lags. Smaller: repeated requests are not summed up first.
const SLOW_REPORT_MS: u64 = 5_000;
/// Negligible spend stays unreported for at most this long.
/// Larger: balances lag. Smaller: occasional callers fill every report.
const MAX_UNREPORTED_MS: u64 = 30_000;
/// A batch without a response is resent after this long, or after `ROUND_TRIPS`.
/// Larger: a lost batch delays requests longer. Smaller: a slow flush sends batches twice.
const RESEND_MS: u64 = 500;

/// A batch that is waiting for its response.
#[derive(Debug)]
pub(super) struct InFlightBatch {
    pub(super) batch: Batch,
    /// One per item, in the same order.
    pub(super) contexts: Vec<ItemContext>,
    /// When the first copy was sent. The leader applied the batch after this time, whichever copy it received.
    pub(super) sent_at: NodeTime,
    pub(super) resend_at: NodeTime,
    /// How many times the batch was sent.
    pub(super) copies: u32,
    /// Whether it was sent while an earlier batch was in flight, and so may have overtaken that one.
    pub(super) is_follow_up: bool,
}

impl Reporter {
    /// The batch to send now: one in flight if it is time to resend it, or a new one.
    pub(in crate::wallet) fn poll(&mut self, now: NodeTime) -> Option<Batch> {
        if self.is_lost {
            return None;
        }
        let resend_at = now.plus(self.resend_ms());
        if let Some(flight) = self.in_flight.iter_mut().find(|flight| flight.resend_at <= now) {
            flight.resend_at = resend_at;
            flight.copies = flight.copies.saturating_add(1);
            return Some(flight.batch.clone());
        }
        if !self.in_flight.is_empty() {
            return self.follow_up(now);
        }

        self.shared.clear_urgent();
        self.changed.clear(); // The response to this batch is newer than any notification so far.
        self.collect_changes(now);
        let draft = self.draft(now);
        let rows = self.take_rows();
        // With `Heartbeats::WithLeases`, a wallet without leases is on standby, and sends no heartbeats.
        let is_standby = self.heartbeats == Heartbeats::WithLeases && self.leases.is_empty();
        if is_standby && now >= self.shared.valid_until() {
            // The validity ran out only for lack of heartbeats. Reset it, so that the next request asks the leader
            // instead of assuming that it is unreachable.
            self.shared.set_valid_until(NO_RESPONSE_YET);
        }
        // A drained wallet sends none either. While one was in flight, the wallet would seem to have unreported usage.
        let is_heartbeat_due = now >= self.heartbeat_at && !is_standby && !self.drained();
        if draft.items.is_empty() && rows.is_empty() && !is_heartbeat_due {
            return None;
        }

        Some(self.begin_flight(draft, rows, now))
    }

    /// A further batch for the urgent local buckets that no batch in flight has.
    fn follow_up(&mut self, now: NodeTime) -> Option<Batch> {
        // Spacing the batches over a round trip keeps a place free for the next one.
        let pause_ms = self.round_trip_ms.div_ceil(MAX_BATCHES_IN_FLIGHT as u64 - 1);
        let has_place = self.in_flight.len() < MAX_BATCHES_IN_FLIGHT;
        let is_leader_silent = self.in_flight.front()?.copies > 1;
        let is_too_soon = now.since(self.in_flight.back()?.sent_at) < pause_ms;
        if !self.sends_follow_ups || !has_place || is_leader_silent || is_too_soon {
            return None;
        }

        self.shared.clear_urgent();
        self.collect_changes(now);
        let is_free =
            |index: &u32| self.entries[*index as usize].as_ref().is_some_and(|entry| !entry.is_in_flight);
        if !self.urgent.iter().any(is_free) {
            return None;
        }
        let draft = self.draft(now);
        if draft.items.is_empty() {
            return None;
        }
        let rows = if self.has_rows_in_flight() { Vec::new() } else { self.take_rows() };
        Some(self.begin_flight(draft, rows, now))
    }

    fn begin_flight(&mut self, draft: Draft, rows: Vec<(RowKey, Row)>, now: NodeTime) -> Batch {
        self.sequence += 1;
        let batch = Batch { session: self.session, sequence: self.sequence, items: draft.items, rows };
        self.in_flight.push_back(InFlightBatch {
            batch: batch.clone(),
            contexts: draft.contexts,
            sent_at: now,
            resend_at: now.plus(self.resend_ms()),
            copies: 1,
            is_follow_up: !self.in_flight.is_empty(),
        });
        batch
    }

    fn resend_ms(&self) -> u64 {
        RESEND_MS.max(ROUND_TRIPS * self.round_trip_ms)
    }

    /// Removes the oldest batch in flight, which lets its local buckets into another.
    pub(super) fn end_flight(&mut self) -> Option<InFlightBatch> {
        let flight = self.in_flight.pop_front()?;
        for context in &flight.contexts {
            if let Some(entry) = self.entry(context.index) {
                entry.is_in_flight = false;
            }
        }
        if !self.urgent.is_empty() {
            self.shared.set_urgent();
        }
        Some(flight)
    }

    /// A wallet that is about to take over sends a heartbeat at once. If its leader is unreachable too, the node then
    /// knows that by the time of the failover, and does not have to wait a second time.
    pub(in crate::wallet) fn set_heartbeats(&mut self, heartbeats: Heartbeats) {
        if self.heartbeats == Heartbeats::WithLeases && heartbeats == Heartbeats::Always {
            self.heartbeat_at = NodeTime(0);
        }
        self.heartbeats = heartbeats;
    }

    /// Adds urgent requests for first leases to the newest batch, and returns the batch if it has grown.
    ///
    /// A batch is first sent only after the journal has been flushed, and this is called in between. The added items
    /// report no spend, so they need no flush of their own.
    pub(in crate::wallet) fn amend(&mut self, now: NodeTime) -> Option<Batch> {
        self.collect_low();
        if self.urgent.is_empty() {
            return None;
        }

        let flight = self.in_flight.back_mut()?;
        let mut draft =
            Draft { items: mem::take(&mut flight.batch.items), contexts: mem::take(&mut flight.contexts) };
        let items_before = draft.items.len();
        let draft_number = self.drafts;
        for index in mem::take(&mut self.urgent) {
            let has_room = draft.items.len() < self.max_items;
            if has_room
                && let Some(entry) = self.entry(index)
                && entry.last_draft != draft_number
                && !entry.is_in_flight
                && entry.has_nothing_to_report()
            {
                entry.in_urgent = false;
                self.add_to(&mut draft, index, now);
            } else {
                self.urgent.push_back(index); // Leave it for the next batch.
            }
        }
        let flight = self.in_flight.back_mut()?;
        flight.batch.items = draft.items;
        flight.contexts = draft.contexts;
        (flight.batch.items.len() > items_before).then(|| flight.batch.clone())
    }

    /// Collects the local buckets that requests have marked: those with a low balance immediately, and those with new
    /// spend when a report is due.
    fn collect_changes(&mut self, now: NodeTime) {
        self.collect_low();
        // An early report has the spend too, so that budgets agree with the ledger.
        let is_due_now = self.shared.is_draining() || self.is_early_report_due(now);
        // Spend from nearly exhausted buckets is reported at a shorter interval than other spend.
        if now >= self.report_soon_at || is_due_now {
            self.report_soon_at = now.plus(REPORT_SOON_MS);
            for index in self.shared.take_spent_soon() {
                self.report_later(index);
            }
        }
        if now < self.report_at && !is_due_now {
            return;
        }
        self.report_at = now.plus(REPORT_MS);
        // These local buckets have an idle lease, or part of a lease, to return.
        for index in mem::take(&mut self.released) {
            self.report_later(index);
        }
        self.triage_spent(now);
        if is_due_now || now >= self.rows_at.plus(SLOW_REPORT_MS) || self.shared.should_report_rows() {
            self.rows_at = now;
            self.collect_rows();
        }
    }

    /// Makes the local buckets with a low balance urgent.
    fn collect_low(&mut self) {
        for index in self.shared.take_low() {
            self.make_urgent(index);
        }
    }

    /// Queues the local buckets with new spend for the next report. Those with negligible spend go to the `minor` list
    /// instead, so that many occasional users do not fill every report.
    fn triage_spent(&mut self, now: NodeTime) {
        let draining = self.shared.is_draining();
        let mut spent = self.shared.take_spent();
        if draining || now >= self.minor_at {
            self.minor_at = now.plus(SLOW_REPORT_MS);
            for index in mem::take(&mut self.minor) {
                if let Some(entry) = self.entry(index) {
                    entry.in_minor = false;
                    spent.push(index);
                }
            }
        }
        // Stop deferring one check early, so that spend is still reported within `MAX_UNREPORTED_MS`.
        let minor_ms = MAX_UNREPORTED_MS - SLOW_REPORT_MS;
        for index in spent {
            let Some(entry) = self.entry(index) else { continue };
            entry.clear_dirty();
            if draining || !entry.can_defer_report(now, minor_ms) {
                self.report_later(index);
            } else if !entry.in_minor {
                entry.in_minor = true;
                self.minor.push(index);
            }
        }
    }

    /// Drafts the items of a new batch. Urgent local buckets come first.
    fn draft(&mut self, now: NodeTime) -> Draft {
        let mut draft = Draft::default();
        self.drafts += 1;
        let mut still_urgent = Vec::new();
        let mut still_to_report = Vec::new();
        while draft.items.len() < self.max_items {
            let urgent_index = self.urgent.pop_front();
            let Some(index) = urgent_index.or_else(|| self.reports.pop_front()) else { break };

            let draft_number = self.drafts;
            let Some(entry) = self.entry(index) else { continue };
            let is_in_earlier_batch = entry.is_in_flight && entry.last_draft != draft_number;
            match (urgent_index.is_some(), is_in_earlier_batch) {
                (true, true) => still_urgent.push(index),
                (false, true) => still_to_report.push(index),
                (true, false) => entry.in_urgent = false,
                (false, false) => entry.in_reports = false,
            }
            if !is_in_earlier_batch {
                self.add_to(&mut draft, index, now);
            }
        }
        if !self.urgent.is_empty() {
            self.shared.set_urgent();
        }
        self.urgent.extend(still_urgent);
        self.reports.extend(still_to_report);
        draft
    }

    /// Adds a local bucket's items, unless the draft has them.
    fn add_to(&mut self, draft: &mut Draft, index: u32, now: NodeTime) {
        let round_trip_ms = self.round_trip_ms;
        let draining = self.shared.is_draining();
        let draft_number = self.drafts;
        let Some(entry) = self.entry(index).filter(|entry| entry.last_draft != draft_number) else { return };
        entry.last_draft = draft_number;
        if draining {
            entry.prepare_to_close();
        }
        let items_before = draft.items.len();
        entry.add_items(draft, now, round_trip_ms);
        entry.is_in_flight = draft.items.len() > items_before;
        self.reschedule(index, now);
    }
}
