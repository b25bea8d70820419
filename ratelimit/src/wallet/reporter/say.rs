//! What the ledger is told: only allotments with something to say, one batch in flight, the same batch again while its answer is
//! missing.

use std::mem;

use super::Reporter;
use super::entry::{Entry, NextLease, Question};
use super::tracked::{Role, TrackedLease};
use crate::ledger::command::{Batch, Item, Keep, LeaseId, Target};
use crate::ledger::limits;
use crate::time::NodeTime;
use crate::unit::Amount;
use crate::wallet::Heartbeats;

/// Items after which a batch is full; the last allotment may add a few more. Half of what the ledger takes.
pub(super) const MOST_ITEMS: usize = limits::MOST_ITEMS / 2;
/// Rows of one batch.
const MOST_ROWS: usize = limits::MOST_BATCH_ROWS;
/// What was lent without a lease is told again after this long, if no lease came of it.
const OWED_AGAIN_MS: u64 = 1_000;
/// A heartbeat is sent so often in the time that leases are valid: two may get lost.
pub(super) const BEATS: u64 = 3;

/// What is next to nothing is looked at so often before it is told.
const MINOR_LOOKS: u64 = 6;

/// A batch is sent again after so many usual round trips.
pub(super) const PATIENCE: u64 = 4;

/// A batch on its way.
#[derive(Debug)]
pub(super) struct Flight {
    pub(super) batch: Batch,
    pub(super) about: Vec<About>,
    /// When it was sent first. The ledger applied it after that, whichever copy it was.
    pub(super) sent_at: NodeTime,
    pub(super) again_at: NodeTime,
    pub(super) copies: u32,
}

/// What an item was about.
#[derive(Clone, Copy, Debug)]
pub(super) struct About {
    pub(super) place: u32,
    pub(super) target: Asked,
    pub(super) question: Option<Question>,
}

/// Which lease it named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    Lease(LeaseId),
    Current,
    Next,
}

/// What a batch is made of.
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

    /// Takes what the hot path noted: who runs low now, and who spent something when a report is due.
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

    /// What is next to nothing is told later: there may be a great many users, each now and then.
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
    /// All leases end: the node is leaving.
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

/// What is new of a lease; None if the ledger knows all of it.
fn tell(tracked: &TrackedLease, asks: Option<Question>, closes: bool) -> Option<Item> {
    let id = tracked.id()?;
    if closes {
        tracked.leased.balance.empty();
    }
    // Before the totals are read: what is over does not change any more.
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

/// Asks by name, where no lease is known: nothing can have been spent of it.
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
