//! The part of the wallet that talks to the ledger. One owner, one batch in flight; no request with a lease comes here.

mod age;
mod entry;
mod hear;
mod lent;
mod say;
mod tracked;
mod wait;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::allotment::{Allotment, Terms};
use super::notes::Notes;
use super::{Full, Heartbeats, MOST_ALLOTMENTS, Settings};
use crate::budget::BucketName;
use crate::ledger::command::{LeaseId, SessionId};
use crate::ledger::rows::{Row, RowKey};
use crate::time::NodeTime;
use entry::Entry;
use say::Flight;
use wait::Waiter;
pub use wait::{Asked, Ticket, Woken};

/// How many allotments are looked at for one to drop whenever one is added to a wallet that fills up.
const SWEEP: usize = 64;
/// Before the first answer a round trip is taken to last this long.
const FIRST_ROUND_TRIP_MS: u64 = 50;

/// See the file's purpose.
#[derive(Debug)]
pub(super) struct Reporter {
    session: SessionId,
    settings: Settings,
    notes: Arc<Notes>,
    /// Places in `entries`, by name.
    names: BTreeMap<BucketName, u32>,
    entries: Vec<Option<Entry>>,
    unused: Vec<u32>,
    swept: usize,
    /// Allotments that something waits for.
    urgent: VecDeque<u32>,
    /// Allotments whose spending is told with the next report.
    reports: VecDeque<u32>,
    /// Allotments that spent too little to be told of yet, each once, and when they are looked through again.
    minor: Vec<u32>,
    minor_at: NodeTime,
    /// Whose idle leases the next report gives back.
    laid_down: BTreeSet<u32>,
    report_at: NodeTime,
    report_soon_at: NodeTime,
    heartbeat_at: NodeTime,
    /// When rows were last told of.
    rows_at: NodeTime,
    /// Rows that the next report takes along.
    rows: BTreeMap<RowKey, Row>,
    sequence: u64,
    /// Batches that were begun, also those that had nothing to say.
    drafts: u64,
    flight: Option<Flight>,
    /// Leases that a change was told of since the batch in flight was made: at most one hint for each refusal.
    changed: BTreeSet<LeaseId>,
    most_items: usize,
    round_trip_ms: u64,
    is_lost: bool,
    pub(super) heartbeats: Heartbeats,
    waiters: BTreeMap<u64, Waiter>,
    deadlines: BTreeSet<(NodeTime, u64)>,
    next_ticket: u64,
    timers: BTreeSet<(NodeTime, u32)>,
    /// Places in `entries`, by lease.
    leases: BTreeMap<LeaseId, u32>,
    rejected: u64,
    unsure_rows: u64,
}

/// Figures for metrics and checkers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Buckets that are known.
    pub allotments: usize,
    /// Leases, those among them that end.
    pub leases: usize,
    /// Free to be taken from all leases.
    pub avail: u64,
    /// Held of all leases.
    pub held: u64,
    /// Requests that wait.
    pub waiting: usize,
    /// A batch's way to the ledger and back, as an average.
    pub round_trip_ms: u64,
    /// Items that the ledger did not take, since the wallet began. More than a few are a fault of ours.
    pub rejected: u64,
    /// Rows that were left out because nobody knows whether a session that is gone had them.
    pub unsure_rows: u64,
}

impl Reporter {
    pub(super) fn new(session: SessionId, settings: Settings, notes: Arc<Notes>) -> Self {
        Self {
            session,
            settings,
            notes,
            names: BTreeMap::new(),
            entries: Vec::new(),
            unused: Vec::new(),
            swept: 0,
            urgent: VecDeque::new(),
            reports: VecDeque::new(),
            minor: Vec::new(),
            minor_at: NodeTime(0),
            laid_down: BTreeSet::new(),
            report_at: NodeTime(0),
            report_soon_at: NodeTime(0),
            heartbeat_at: NodeTime(0),
            rows_at: NodeTime(0),
            rows: BTreeMap::new(),
            sequence: 0,
            drafts: 0,
            flight: None,
            changed: BTreeSet::new(),
            most_items: say::MOST_ITEMS,
            round_trip_ms: FIRST_ROUND_TRIP_MS,
            is_lost: false,
            heartbeats: Heartbeats::Always,
            waiters: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            next_ticket: 0,
            timers: BTreeSet::new(),
            leases: BTreeMap::new(),
            rejected: 0,
            unsure_rows: 0,
        }
    }

    /// The allotment of that name, under these terms from now on.
    pub(super) fn allotment(&mut self, name: &BucketName, terms: &Terms) -> Result<Arc<Allotment>, Full> {
        if let Some(place) = self.names.get(name).copied() {
            let entry = self.entry(place).expect("names point at entries");
            if entry.allotment.terms() != *terms {
                change_terms(entry, terms);
            }
            return Ok(Arc::clone(&entry.allotment));
        }
        if self.names.len() >= MOST_ALLOTMENTS / 2 {
            self.sweep();
        }
        if self.names.len() >= MOST_ALLOTMENTS {
            return Err(Full { most: MOST_ALLOTMENTS });
        }
        let place = self.unused.pop().unwrap_or_else(|| {
            self.entries.push(None);
            u32::try_from(self.entries.len() - 1).expect("a wallet has fewer allotments than that")
        });
        let allotment = Allotment::new(name.clone(), terms.clone(), place, &self.notes);
        self.names.insert(name.clone(), place);
        self.entries[place as usize] = Some(Entry::new(Arc::clone(&allotment)));
        Ok(allotment)
    }

    fn entry(&mut self, place: u32) -> Option<&mut Entry> {
        self.entries.get_mut(place as usize)?.as_mut()
    }

    /// Drops allotments that nobody keeps and that have no lease, some at a time.
    pub(super) fn sweep(&mut self) {
        for _ in 0..SWEEP.min(self.entries.len()) {
            self.swept = (self.swept + 1) % self.entries.len();
            let Some(entry) = &self.entries[self.swept] else { continue };
            // What is on its way may be about it, and would come to whoever has its place then.
            let in_flight = self.flight.is_some() && entry.spoke_in == self.drafts;
            if entry.is_forgettable() && !in_flight && Arc::strong_count(&entry.allotment) == 1 {
                let place = entry.allotment.place;
                self.names.remove(entry.allotment.name());
                self.set_timer(place, None);
                self.entries[place as usize] = None;
                self.unused.push(place);
            }
        }
    }

    fn set_timer(&mut self, place: u32, at: Option<NodeTime>) {
        let Some(entry) = self.entries.get_mut(place as usize).and_then(Option::as_mut) else { return };
        if entry.timer == at {
            return;
        }
        if let Some(before) = entry.timer {
            self.timers.remove(&(before, place));
        }
        entry.timer = at;
        if let Some(at) = at {
            self.timers.insert((at, place));
        }
    }

    /// Says what is due next for this allotment.
    fn reschedule(&mut self, place: u32, now: NodeTime) {
        let round_trip_ms = self.round_trip_ms;
        if let Some(entry) = self.entry(place) {
            let at = entry.due_at(now, round_trip_ms);
            self.set_timer(place, at);
        }
    }

    fn make_urgent(&mut self, place: u32) {
        let Some(entry) = self.entries.get_mut(place as usize).and_then(Option::as_mut) else { return };
        if !entry.in_urgent {
            entry.in_urgent = true;
            self.urgent.push_back(place);
        }
        self.notes.hurry();
    }

    fn report_later(&mut self, place: u32) {
        let Some(entry) = self.entries.get_mut(place as usize).and_then(Option::as_mut) else { return };
        if !entry.in_reports {
            entry.in_reports = true;
            self.reports.push_back(place);
        }
    }

    pub(super) fn stats(&self) -> Stats {
        let mut stats = Stats {
            allotments: self.names.len(),
            waiting: self.waiters.len(),
            round_trip_ms: self.round_trip_ms,
            rejected: self.rejected,
            unsure_rows: self.unsure_rows,
            ..Stats::default()
        };
        for tracked in self.entries.iter().flatten().flat_map(|entry| &entry.leases) {
            let parts = tracked.leased.balance.lease.parts();
            stats.leases += usize::from(tracked.id().is_some());
            stats.avail = stats.avail.saturating_add(parts.avail);
            stats.held = stats.held.saturating_add(parts.held().unwrap_or_default());
        }
        stats
    }
}

/// An allowance that grew is there at once; one that shrank is taken away as far as it is not in use.
fn change_terms(entry: &mut Entry, terms: &Terms) {
    entry.allotment.set_terms(terms);
    entry.allotment.forget_denials();
    entry.adjust_allowances();
}

#[cfg(test)]
impl Reporter {
    /// What is held of each lease. Panics where a lease's parts do not add up (I2).
    pub(super) fn held(&self) -> BTreeMap<LeaseId, crate::unit::Amount> {
        let leases = self.entries.iter().flatten().flat_map(|entry| &entry.leases);
        let held = |tracked: &tracked::TrackedLease| tracked.leased.balance.lease.parts().held().expect("I2");
        leases.filter_map(|tracked| Some((tracked.id()?, held(tracked)))).collect()
    }
}
