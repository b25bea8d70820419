//! Builds batches from the allotments that have changed. One batch is in flight at a time, and it is resent until it
//! gets a response.

use std::mem;

use super::Reporter;
use super::entry::{Entry, NextLease, Question};
use super::tracked::{Role, TrackedLease};
use crate::ledger::command::{Batch, Item, Keep, LeaseId, Target};
use crate::ledger::limits;
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::wallet::Heartbeats;

/// A batch is full at this many items, although the last allotment may add a few more. Half of the ledger's limit.
pub(super) const MOST_ITEMS: usize = limits::MOST_ITEMS / 2;
/// Max rows per batch.
const MOST_ROWS: usize = limits::MOST_BATCH_ROWS;
/// Unleased spend is reported again after this long if no lease was granted.
const OWED_AGAIN_MS: u64 = 1_000;
/// Heartbeats per validity period, so that two may be lost.
pub(super) const BEATS: u64 = 3;

/// How many times negligible spend is checked within `report_minor_ms`.
const MINOR_LOOKS: u64 = 6;

/// A batch is resent after this many average round trips.
pub(super) const PATIENCE: u64 = 4;

/// A batch that is waiting for its response.
#[derive(Debug)]
pub(super) struct Flight {
    pub(super) batch: Batch,
    pub(super) about: Vec<About>,
    /// When the first copy was sent. The ledger applied the batch after this time, whichever copy it received.
    pub(super) sent_at: NodeTime,
    pub(super) again_at: NodeTime,
    pub(super) copies: u32,
}

/// The allotment and request that a batch item belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) struct About {
    pub(super) place: u32,
    pub(super) target: Asked,
    pub(super) question: Option<Question>,
}

/// The lease that an item refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    Lease(LeaseId),
    Current,
    Next,
}

/// A batch under construction.
#[derive(Default)]
struct Draft {
    items: Vec<Item>,
    about: Vec<About>,
}

impl Reporter {
    pub(in crate::wallet) fn poll(&mut self, now: NodeTime) -> Option<Batch> {
        if self.is_lost {
            return None;
        }
        if let Some(flight) = &mut self.flight {
            if now < flight.again_at {
                return None;
            }
            flight.again_at = now.plus(self.settings.resend_ms.max(PATIENCE * self.round_trip_ms));
            flight.copies = flight.copies.saturating_add(1);
            return Some(flight.batch.clone());
        }
        self.notes.calm();
        self.notice(now);
        let draft = self.draft(now);
        let rows = self.take_rows();
        let rests = self.heartbeats == Heartbeats::WithLeases && self.leases.is_empty();
        if draft.items.is_empty() && rows.is_empty() && (now < self.heartbeat_at || rests) {
            return None;
        }
        self.sequence += 1;
        self.changed.clear();
        let batch = Batch { session: self.session, sequence: self.sequence, items: draft.items, rows };
        self.flight = Some(Flight {
            batch: batch.clone(),
            about: draft.about,
            sent_at: now,
            again_at: now.plus(self.settings.resend_ms.max(PATIENCE * self.round_trip_ms)),
            copies: 1,
        });
        Some(batch)
    }

    /// Collects the hot path's marks: low balances immediately, and spend when a report is due.
    fn notice(&mut self, now: NodeTime) {
        for place in self.notes.take_low() {
            self.make_urgent(place);
        }
        let closing = self.notes.is_closed();
        if now >= self.report_soon_at || closing {
            self.report_soon_at = now.plus(self.settings.report_soon_ms);
            for place in self.notes.take_spent_soon() {
                self.report_later(place);
            }
        }
        if now < self.report_at && !closing {
            return;
        }
        self.report_at = now.plus(self.settings.report_ms);
        for place in mem::take(&mut self.laid_down) {
            self.report_later(place);
        }
        self.weigh_spent(now);
        if closing || now >= self.rows_at.plus(self.settings.report_rows_ms) || self.notes.has_few_rows() {
            self.rows_at = now;
            self.notes.collect(&mut self.rows);
        }
    }

    /// Defers negligible spend to a later report, because there may be many occasional users.
    fn weigh_spent(&mut self, now: NodeTime) {
        let closing = self.notes.is_closed();
        let again_ms = self.settings.report_minor_ms / MINOR_LOOKS;
        let mut spent = self.notes.take_spent();
        if closing || now >= self.minor_at {
            self.minor_at = now.plus(again_ms);
            for place in mem::take(&mut self.minor) {
                if let Some(entry) = self.entry(place) {
                    entry.in_minor = false;
                    spent.push(place);
                }
            }
        }
        let minor_ms = self.settings.report_minor_ms - again_ms;
        for place in spent {
            let Some(entry) = self.entry(place) else { continue };
            entry.notice_again();
            if closing || !entry.owes_little(now, minor_ms) {
                self.report_later(place);
            } else if !mem::replace(&mut entry.in_minor, true) {
                self.minor.push(place);
            }
        }
    }

    fn take_rows(&mut self) -> Vec<(crate::ledger::rows::RowKey, crate::ledger::rows::Row)> {
        let mut rows = Vec::with_capacity(self.rows.len().min(MOST_ROWS));
        while rows.len() < MOST_ROWS {
            let Some(row) = self.rows.pop_first() else { break };
            rows.push(row);
        }
        rows
    }

    fn draft(&mut self, now: NodeTime) -> Draft {
        let mut draft = Draft::default();
        self.drafts += 1;
        while draft.items.len() < self.most_items {
            let next = self.urgent.pop_front();
            let Some(place) = next.or_else(|| self.reports.pop_front()) else { break };
            let (round_trip_ms, closing) = (self.round_trip_ms, self.notes.is_closed());
            let drafts = self.drafts;
            let Some(entry) = self.entry(place) else { continue };
            if next.is_some() {
                entry.in_urgent = false;
            } else {
                entry.in_reports = false;
            }
            if entry.spoke_in == drafts {
                continue;
            }
            entry.spoke_in = drafts;
            if closing {
                entry.retire();
            }
            entry.speak(&mut draft, now, round_trip_ms);
            self.reschedule(place, now);
        }
        if !self.urgent.is_empty() {
            self.notes.hurry();
        }
        draft
    }
}

impl Entry {
    /// Ends all leases, because the node is draining.
    fn retire(&mut self) {
        for tracked in &mut self.leases {
            tracked.leased.balance.empty();
            if tracked.id().is_some() && tracked.role == Role::Next {
                tracked.role = Role::Ended;
            }
        }
    }

    fn speak(&mut self, draft: &mut Draft, now: NodeTime, round_trip_ms: u64) {
        let place = self.allotment.place;
        self.look(now);
        self.give_back_recalled(now);
        let leaving = self.current().leased.notes.is_closed();
        let question = if leaving { None } else { self.question(now, round_trip_ms) };
        let current_is_open = now < self.current().leased.balance.until();
        for tracked in &self.leases {
            let asks = question.filter(|_| tracked.role == Role::Current && current_is_open);
            let closes = tracked.role == Role::Ended || leaving;
            if let Some(item) = tell(tracked, asks, closes) {
                let Target::Lease(id) = item.target else { continue };
                draft.push(item, About { place, target: Asked::Lease(id), question: asks });
            }
        }
        let unknown = self.current().id().is_none();
        if question.is_some() && (unknown || !current_is_open) || unknown && self.owes_without_lease() {
            let item = ask(Target::Current(self.allotment.name().clone()), question);
            self.owed_at = Some(now.plus(OWED_AGAIN_MS));
            draft.push(item, About { place, target: Asked::Current, question });
        }
        if self.next == NextLease::Due && !leaving {
            self.next = NextLease::Settled;
            let want = self.want_next(round_trip_ms);
            let question = Question { want, need: 0, amount: 1 };
            let item = ask(Target::Next(self.allotment.name().clone()), Some(question));
            draft.push(item, About { place, target: Asked::Next, question: Some(question) });
        }
        self.leases.iter_mut().for_each(|tracked| tracked.recalled = false);
    }
}

/// The item that updates a lease, or `None` if the ledger is up to date.
fn tell(tracked: &TrackedLease, asks: Option<Question>, closes: bool) -> Option<Item> {
    let id = tracked.id()?;
    if closes {
        tracked.leased.balance.empty();
    }
    // Check this before reading the totals, which no longer change once the balance is final.
    let is_over = closes && tracked.leased.balance.is_over();
    let totals = tracked.totals();
    if totals == tracked.told && asks.is_none() && !is_over && !tracked.recalled {
        return None;
    }
    let (want, need) = asks.map_or((0, 0), |question| (question.want, question.need));
    Some(Item {
        target: Target::Lease(id),
        want,
        need,
        settled: totals.settled,
        overrun: totals.overrun,
        returned: totals.returned,
        idle: tracked.leased.balance.lease.avail(),
        keep: if is_over { Keep::Close } else { Keep::Open },
    })
}

/// An item that requests a new lease by bucket name. All its totals are 0.
fn ask(target: Target, question: Option<Question>) -> Item {
    let none: Amount = 0;
    let (want, need) = question.map_or((none, none), |question| (question.want, question.need));
    Item { target, want, need, settled: 0, overrun: 0, returned: 0, idle: 0, keep: Keep::Open }
}

impl Draft {
    fn push(&mut self, item: Item, about: About) {
        self.items.push(item);
        self.about.push(about);
    }
}
