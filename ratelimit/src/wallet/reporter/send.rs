//! Builds batches from the local buckets that have changed. One batch is in flight at a time, and it is resent until it
//! gets a response.
//!
//! A batch has *items*, each with the totals and the request for one lease, and *rows* of usage for the ledger. `index`
//! identifies a local bucket in the reporter.
//!
//! A lease request has a `need`, without which a waiting request cannot start, and a `want`, which also covers expected
//! requests. *Unleased spend* is what a budget that is not strict has let this node spend before it had a lease. Leases
//! may be spent only for a *validity period* after each batch, so an idle node sends empty batches as *heartbeats*. A
//! *draining* node is shutting down, and reports everything without delay.

use std::mem;

use super::Reporter;
use super::local_bucket_state::{LeaseRequest, LocalBucketState, NextLease};
use super::sharing::is_item_due;
use super::tracked::{Role, TrackedLease};
use crate::quota_state::command::{Batch, Item, Keep, LeaseId, Target};
use crate::quota_state::limits;
use crate::quota_state::rows::{Row, RowKey};
use crate::time::NodeTime;
use crate::wallet::Heartbeats;

/// A batch is full at this many items, although the last local bucket may add a few more. It is half of the quota
/// state's limit.
pub(super) const MAX_ITEMS: usize = limits::MAX_ITEMS / 2;
/// Max rows per batch.
const MAX_ROWS: usize = limits::MAX_BATCH_ROWS;
/// Unleased spend is reported again after this long if no lease was granted.
const UNLEASED_RETRY_MS: u64 = 1_000;
/// Heartbeats per validity period, so that two may be lost.
pub(super) const HEARTBEATS: u64 = 3;

/// Negligible ("minor") spend may stay unreported for `report_minor_ms`. It is checked this many times in that period.
const MINOR_CHECKS: u64 = 6;

/// A batch is resent after this many average round trips.
pub(super) const RESEND_ROUND_TRIPS: u64 = 4;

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
}

/// The local bucket and request that a batch item belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) struct ItemContext {
    pub(super) index: u32,
    pub(super) target: ItemTarget,
    pub(super) request: Option<LeaseRequest>,
}

/// The lease that an item refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ItemTarget {
    /// A lease that this node has.
    Lease(LeaseId),
    /// A new lease in the current window.
    Current,
    /// A new lease in a later window.
    Next,
}

/// A batch under construction.
#[derive(Default)]
struct Draft {
    items: Vec<Item>,
    contexts: Vec<ItemContext>,
}

impl Reporter {
    /// The batch to send now: a new one, or the in-flight one if it is time to resend it.
    pub(in crate::wallet) fn poll(&mut self, now: NodeTime) -> Option<Batch> {
        if self.is_lost {
            return None;
        }
        let resend_ms = self.settings.resend_ms.max(RESEND_ROUND_TRIPS * self.round_trip_ms);
        if let Some(flight) = &mut self.in_flight {
            if now < flight.resend_at {
                return None;
            }
            flight.resend_at = now.plus(resend_ms);
            flight.copies = flight.copies.saturating_add(1);
            return Some(flight.batch.clone());
        }

        self.shared.clear_urgent();
        self.collect_changes(now);
        let draft = self.draft(now);
        let rows = self.take_rows();
        // A standby wallet has no leases to keep valid, so it sends no heartbeats.
        let is_standby = self.heartbeats == Heartbeats::WithLeases && self.leases.is_empty();
        if is_standby && now >= self.shared.valid_until() {
            // The validity ran out only for lack of heartbeats. 0 means that the leader has not responded yet, so the
            // next request asks the leader instead of assuming that it is unreachable.
            self.shared.set_valid_until(NodeTime(0));
        }
        // A drained wallet sends none either. While one was in flight, the wallet would seem to have unreported usage.
        let is_heartbeat_due = now >= self.heartbeat_at && !is_standby && !self.drained();
        if draft.items.is_empty() && rows.is_empty() && !is_heartbeat_due {
            return None;
        }

        self.sequence += 1;
        self.changed.clear(); // The response to this batch is newer than any notification so far.
        let batch = Batch { session: self.session, sequence: self.sequence, items: draft.items, rows };
        self.in_flight = Some(InFlightBatch {
            batch: batch.clone(),
            contexts: draft.contexts,
            sent_at: now,
            resend_at: now.plus(resend_ms),
            copies: 1,
        });
        Some(batch)
    }

    /// Adds urgent requests for first leases to the in-flight batch, and returns the batch if it has grown.
    ///
    /// A batch is first sent only after the journal has been flushed, and this is called in between. The added items
    /// report no spend, so they need no flush of their own.
    pub(in crate::wallet) fn amend(&mut self, now: NodeTime) -> Option<Batch> {
        self.collect_low();
        if self.urgent.is_empty() {
            return None;
        }

        let flight = self.in_flight.as_mut()?;
        let mut draft =
            Draft { items: mem::take(&mut flight.batch.items), contexts: mem::take(&mut flight.contexts) };
        let items_before = draft.items.len();
        let draft_number = self.drafts;
        for index in mem::take(&mut self.urgent) {
            let has_room = draft.items.len() < self.max_items;
            match self.entry(index) {
                Some(entry)
                    if has_room && entry.last_draft != draft_number && entry.has_nothing_to_report() =>
                {
                    entry.in_urgent = false;
                    self.add_to(&mut draft, index, now);
                }
                // Leave it for the next batch.
                Some(_) | None => self.urgent.push_back(index),
            }
        }
        let flight = self.in_flight.as_mut()?;
        flight.batch.items = draft.items;
        flight.contexts = draft.contexts;
        (flight.batch.items.len() > items_before).then(|| flight.batch.clone())
    }

    /// Collects the local buckets that requests have marked: those with a low balance immediately, and those with new
    /// spend when a report is due.
    fn collect_changes(&mut self, now: NodeTime) {
        self.collect_low();
        let draining = self.shared.is_draining();
        // Spend from nearly exhausted buckets is reported at a shorter interval than other spend.
        if now >= self.report_soon_at || draining {
            self.report_soon_at = now.plus(self.settings.report_soon_ms);
            for index in self.shared.take_spent_soon() {
                self.report_later(index);
            }
        }
        if now < self.report_at && !draining {
            return;
        }
        self.report_at = now.plus(self.settings.report_ms);
        // These local buckets have an idle lease, or part of a lease, to return.
        for index in mem::take(&mut self.released) {
            self.report_later(index);
        }
        self.triage_spent(now);
        if draining
            || now >= self.rows_at.plus(self.settings.report_rows_ms)
            || self.shared.should_report_rows()
        {
            self.rows_at = now;
            self.shared.collect(&mut self.rows);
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
        let recheck_ms = self.settings.report_minor_ms / MINOR_CHECKS;
        let mut spent = self.shared.take_spent();
        if draining || now >= self.minor_at {
            self.minor_at = now.plus(recheck_ms);
            for index in mem::take(&mut self.minor) {
                if let Some(entry) = self.entry(index) {
                    entry.in_minor = false;
                    spent.push(index);
                }
            }
        }
        // Stop deferring one check early, so that spend is still reported within `report_minor_ms`.
        let minor_ms = self.settings.report_minor_ms - recheck_ms;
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

    fn take_rows(&mut self) -> Vec<(RowKey, Row)> {
        let mut rows = Vec::with_capacity(self.rows.len().min(MAX_ROWS));
        while rows.len() < MAX_ROWS {
            let Some(row) = self.rows.pop_first() else { break };
            rows.push(row);
        }
        rows
    }

    /// Drafts the items of a new batch. Urgent local buckets come first.
    fn draft(&mut self, now: NodeTime) -> Draft {
        let mut draft = Draft::default();
        self.drafts += 1;
        while draft.items.len() < self.max_items {
            let urgent_index = self.urgent.pop_front();
            let Some(index) = urgent_index.or_else(|| self.reports.pop_front()) else { break };

            let Some(entry) = self.entry(index) else { continue };
            if urgent_index.is_some() {
                entry.in_urgent = false;
            } else {
                entry.in_reports = false;
            }
            self.add_to(&mut draft, index, now);
        }
        if !self.urgent.is_empty() {
            self.shared.set_urgent();
        }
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
        entry.add_items(draft, now, round_trip_ms);
        self.reschedule(index, now);
    }
}

impl LocalBucketState {
    /// Whether this node has neither a lease of the bucket nor spend in it, so that an item can only ask for a first
    /// lease.
    fn has_nothing_to_report(&self) -> bool {
        self.leases.iter().all(|tracked| tracked.id().is_none()) && !self.has_unleased_spend()
    }

    /// Makes all balances unspendable, because the node is draining. `add_items` then closes their leases.
    fn prepare_to_close(&mut self) {
        for tracked in &mut self.leases {
            tracked.handle.balance.withdraw_all();
            if tracked.id().is_some() && tracked.role == Role::Next {
                tracked.role = Role::Ended;
            }
        }
    }

    /// Brings the local bucket up to date, and adds its items to the draft.
    fn add_items(&mut self, draft: &mut Draft, now: NodeTime, round_trip_ms: u64) {
        let index = self.local_bucket.index;
        self.local_bucket.streams.clear_reported(); // Running streams may notify the reporter again.
        self.sample_demand(now);
        self.start_sharing(now);
        // Its result says whether a batch is needed, which does not matter while one is being built.
        self.maintain_shares(now, round_trip_ms);
        self.give_back_recalled(now);
        self.shrink(now, round_trip_ms);
        if self.waiting.is_empty() {
            self.withdraw_unused(now);
        }

        let draining = self.current().handle.shared.is_draining();
        let request = if draining { None } else { self.lease_request(now, round_trip_ms) };
        // `request` is what to ask the leader for. `request_size` is the amount that one client request needs.
        let request_size = self.request_size();
        let current_is_open = now < self.current().handle.balance.until();

        // Update the leases that this node has.
        for tracked in &mut self.leases {
            let pays_now = tracked.role == Role::Current && current_is_open;
            let request = if pays_now { request } else { None };
            let closes = tracked.role == Role::Ended || draining;
            let Some(id) = tracked.id() else { continue };
            let Some(mut item) = update_item(tracked, request, closes, now) else { continue };
            let is_share = item.target.wanted() > 0;
            if is_share {
                item.need = request_size; // For a share, `need` is its smallest useful size.
            }
            draft.push(item, ItemContext { index, target: ItemTarget::Lease(id), request });
        }

        // Ask for the shares of upcoming windows.
        for (start, wanted) in self.windows_to_request(now) {
            let target = Target::Ahead { bucket: self.local_bucket.name().clone(), start, wanted };
            let item = Item { need: request_size, ..request_item(target, None) };
            draft.push(item, ItemContext { index, target: ItemTarget::Next, request: None });
        }

        // Ask for a lease in the current window. Unleased spend needs one too, because it is reported through a lease.
        let has_usable_lease = self.current().id().is_some() && current_is_open;
        if (request.is_some() && !has_usable_lease) || self.has_unleased_spend() {
            let item = request_item(Target::Current(self.local_bucket.name().clone()), request);
            self.owed_at = Some(now.plus(UNLEASED_RETRY_MS));
            draft.push(item, ItemContext { index, target: ItemTarget::Current, request });
        }

        // Prefetch the lease of the next window.
        if self.next == NextLease::Due && !draining {
            self.next = NextLease::Done;
            let want = self.want_next(round_trip_ms);
            let request = LeaseRequest::new(want, 0, 1); // Without a need, `amount` is unused.
            let item = request_item(Target::Next(self.local_bucket.name().clone()), Some(request));
            draft.push(item, ItemContext { index, target: ItemTarget::Next, request: Some(request) });
        }

        // These items are the reply to any recall.
        for tracked in &mut self.leases {
            tracked.recalled = false;
        }
    }
}

/// The item that updates a lease, or `None` if the leader is up to date. With `closes`, the rest of the lease is
/// returned, and the lease is closed once no reservation is open.
fn update_item(
    tracked: &mut TrackedLease,
    lease_request: Option<LeaseRequest>,
    closes: bool,
    now: NodeTime,
) -> Option<Item> {
    let id = tracked.id()?;
    if closes {
        tracked.end_share();
        tracked.handle.balance.withdraw_all();
    }
    // Check this before reading the totals, which no longer change once the balance is final.
    let is_final = closes && tracked.handle.balance.is_final();
    let totals = tracked.totals();
    let has_news = totals != tracked.reported || lease_request.is_some() || is_final || tracked.recalled;
    let is_due = if tracked.share.is_some() { is_item_due(tracked, now) } else { has_news };
    if !is_due {
        return None;
    }

    let target = match &mut tracked.share {
        Some(share) => {
            share.asked = share.wanted;
            share.asked_at = now;
            Target::Share { lease: id, wanted: share.wanted, refilled: share.refilled }
        }
        None => Target::Lease(id),
    };
    let (want, need) = lease_request.map_or((0, 0), |request| (request.want, request.need));
    Some(Item {
        target,
        want,
        need,
        settled: totals.settled,
        overrun: totals.overrun,
        returned: totals.returned,
        idle: tracked.handle.balance.lease.avail(),
        keep: if is_final { Keep::Close } else { keep_open(lease_request) },
    })
}

/// An item that requests a new lease by bucket name. All its totals are 0.
fn request_item(target: Target, request: Option<LeaseRequest>) -> Item {
    let (want, need) = request.map_or((0, 0), |request| (request.want, request.need));
    Item { target, want, need, settled: 0, overrun: 0, returned: 0, idle: 0, keep: keep_open(request) }
}

fn keep_open(request: Option<LeaseRequest>) -> Keep {
    match request.and_then(|request| request.patience_ms) {
        Some(patience_ms) => Keep::Exact { patience_ms },
        None => Keep::Open,
    }
}

impl Draft {
    fn push(&mut self, item: Item, context: ItemContext) {
        self.items.push(item);
        self.contexts.push(context);
    }
}
