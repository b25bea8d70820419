//! The reporter: the part of the wallet that talks to the leader. It has one owner. A request
//! that the current lease can pay for never reaches this code.
//!
//! An *entry* is the reporter's state for one local bucket, and `index` is its position in `entries`.
//!
//! This file holds the state, and creates and evicts entries. The work starts in four modules: `wait` queues the
//! requests that need a lease, `send` builds batches, `receive` applies the responses, and `tick` runs the timers.

mod backlog;
mod clocks;
mod exact;
mod install;
mod items;
mod lease_request;
mod lease_share;
mod lease_size;
mod lease_switch;
mod local_bucket_state;
mod policy;
mod recall;
mod receive;
mod restock;
mod row_progress;
mod schedule;
mod send;
mod share_overload;
mod share_size;
mod share_upkeep;
mod sharing;
mod shrink;
mod stock;
mod tick;
mod tracked;
mod used_allowance;
mod verdict;
mod wait;
mod wait_queue;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::local_bucket::{LocalBucket, Terms};
use super::shared::SharedState;
use super::{Heartbeats, MAX_LOCAL_BUCKETS, WalletFull};
use crate::budget::BucketName;
use crate::quota_state::command::{LeaseId, SessionId};
use crate::quota_state::rows::{LedgerRoom, Row, RowKey};
use crate::time::{NodeTime, Timestamp};
pub(super) use backlog::LARGE_BACKLOG_ROWS;
#[cfg(test)]
pub(super) use backlog::MAX_BACKLOG_ROWS;
use local_bucket_state::LocalBucketState;
use policy::Load;
pub use row_progress::AwaitedRows;
use row_progress::RowProgress;
use send::InFlightBatch;
use wait::Waiter;
pub use wait::{Enqueued, Ticket, WaitResult};

/// Entries checked for eviction each time a local bucket is added to a wallet that is at least half full.
const SWEEP_ENTRIES: usize = 64;
/// The periodic sweep checks every entry for eviction once in this many calls of `sweep_on_tick`.
const TICKS_PER_SWEEP: usize = 1_024;
/// The round-trip time assumed before the first response.
/// Larger: first leases are too large. Smaller: they are too small for a distant leader.
const FIRST_ROUND_TRIP_MS: u64 = 50;

/// Builds batches for the leader and applies its responses.
#[derive(Debug)]
pub(super) struct Reporter {
    session: SessionId,
    shared: Arc<SharedState>,
    /// Indexes into `entries`, by bucket name.
    names: BTreeMap<BucketName, u32>,
    /// `None` marks an evicted entry, whose index is reused.
    entries: Vec<Option<LocalBucketState>>,
    /// Vacant indexes in `entries`.
    vacant: Vec<u32>,
    /// The index that `sweep` checked last.
    sweep_cursor: usize,
    /// Local buckets to include in the next batch without delay.
    urgent: VecDeque<u32>,
    /// Local buckets to include in the next regular report.
    reports: VecDeque<u32>,
    /// Local buckets whose spend is too small to report yet, each listed once. They are checked again at `minor_at`.
    minor: Vec<u32>,
    minor_at: NodeTime,
    /// Local buckets whose idle leases, or the unneeded parts of their leases, the next report returns.
    released: BTreeSet<u32>,
    /// When the next regular report is due.
    report_at: NodeTime,
    /// When spend from nearly exhausted buckets is next reported. That happens more often than regular reports.
    report_soon_at: NodeTime,
    /// When a batch is sent even if it is empty, to keep the leases valid.
    heartbeat_at: NodeTime,
    /// When rows were last collected.
    rows_at: NodeTime,
    /// Rows for the next reports. See `backlog`.
    rows: BTreeMap<RowKey, Row>,
    row_progress: RowProgress,
    pub(super) ledger_room: LedgerRoom,
    /// The sequence number of the last batch.
    sequence: u64,
    /// Counts the attempts to build a batch, including those that found nothing to send. An entry whose `last_draft`
    /// equals this is part of the latest attempt.
    drafts: u64,
    /// The batches that await a response, oldest first. A local bucket is in at most one, and only one has rows.
    in_flight: VecDeque<InFlightBatch>,
    /// Whether there may be more than one of them.
    pub(super) sends_follow_ups: bool,
    /// The leases that have had a `Changed` notification ("more is available") while a batch was in flight. The
    /// response to that batch may be older than the notification, so a denial in it is ignored for these leases.
    changed: BTreeSet<LeaseId>,
    /// The max items per batch. It is halved whenever the leader refuses a batch as too large.
    max_items: usize,
    round_trip_ms: u64,
    /// The cluster time of the last applied batch.
    applied_at: Option<Timestamp>,
    /// The leader no longer knows the session.
    is_lost: bool,
    heartbeats: Heartbeats,
    /// The waiting requests, by ticket.
    waiters: BTreeMap<u64, Waiter>,
    /// The deadline and ticket of each waiting request.
    deadlines: BTreeSet<(NodeTime, u64)>,
    next_ticket: u64,
    /// The next timer event and the index of each entry that has one.
    timers: BTreeSet<(NodeTime, u32)>,
    /// Indexes into `entries`, by lease.
    leases: BTreeMap<LeaseId, u32>,
    /// See [`Stats::rejected`].
    rejected: u64,
    /// See [`Stats::unsure_rows`].
    unsure_rows: u64,
}

/// Wallet statistics for metrics and invariant checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of local buckets.
    pub local_buckets: usize,
    /// The number of leases, including those that are closing.
    pub leases: usize,
    /// The total available in all leases.
    pub avail: u64,
    /// The total reserved from all leases.
    pub held: u64,
    /// The number of waiting requests.
    pub waiting: usize,
    /// The average round-trip time to the leader.
    pub round_trip_ms: u64,
    /// Items that the leader has rejected since the wallet was created. More than a few indicate a bug.
    pub rejected: u64,
    /// Rows that were dropped because a lost session may already have reported them.
    pub unsure_rows: u64,
}

impl Reporter {
    pub(super) fn new(session: SessionId, shared: Arc<SharedState>) -> Self {
        Self {
            session,
            shared,
            names: BTreeMap::new(),
            entries: Vec::new(),
            vacant: Vec::new(),
            sweep_cursor: 0,
            urgent: VecDeque::new(),
            reports: VecDeque::new(),
            minor: Vec::new(),
            minor_at: NodeTime(0),
            released: BTreeSet::new(),
            report_at: NodeTime(0),
            report_soon_at: NodeTime(0),
            heartbeat_at: NodeTime(0),
            rows_at: NodeTime(0),
            rows: BTreeMap::new(),
            row_progress: RowProgress::default(),
            ledger_room: LedgerRoom::Ample,
            sequence: 0,
            drafts: 0,
            in_flight: VecDeque::new(),
            sends_follow_ups: false,
            changed: BTreeSet::new(),
            max_items: send::MAX_ITEMS,
            round_trip_ms: FIRST_ROUND_TRIP_MS,
            applied_at: None,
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

    /// Returns the named local bucket, creating it or updating its terms as needed.
    pub(super) fn local_bucket(
        &mut self,
        name: &BucketName,
        terms: &Terms,
    ) -> Result<Arc<LocalBucket>, WalletFull> {
        if let Some(index) = self.names.get(name).copied() {
            let entry = self.entry(index).expect("every name indexes an entry");
            if entry.local_bucket.terms() != *terms {
                change_terms(entry, terms);
            }
            return Ok(Arc::clone(&entry.local_bucket));
        }
        if self.names.len() >= MAX_LOCAL_BUCKETS / 2 {
            self.sweep(SWEEP_ENTRIES);
        }
        if self.names.len() >= MAX_LOCAL_BUCKETS {
            return Err(WalletFull { max: MAX_LOCAL_BUCKETS });
        }
        let index = self.vacant.pop().unwrap_or_else(|| {
            self.entries.push(None);
            u32::try_from(self.entries.len() - 1).expect("the max number of local buckets fits in a u32")
        });
        let local_bucket = LocalBucket::new(name.clone(), terms.clone(), index, &self.shared);
        self.names.insert(name.clone(), index);
        self.entries[index as usize] = Some(LocalBucketState::new(Arc::clone(&local_bucket)));
        Ok(local_bucket)
    }

    fn entry(&mut self, index: u32) -> Option<&mut LocalBucketState> {
        self.entries.get_mut(index as usize)?.as_mut()
    }

    /// Checks the next few entries for eviction. The wallet calls this periodically.
    pub(in crate::wallet) fn sweep_on_tick(&mut self) {
        self.sweep(self.entries.len().div_ceil(TICKS_PER_SWEEP));
    }

    /// Visits `count` local buckets, and evicts those that are unreferenced and have no lease.
    pub(super) fn sweep(&mut self, count: usize) {
        for _ in 0..count.min(self.entries.len()) {
            self.sweep_cursor = (self.sweep_cursor + 1) % self.entries.len();
            let Some(entry) = &mut self.entries[self.sweep_cursor] else { continue };
            if let Some(cluster_time) = self.applied_at {
                let window = entry.current().window;
                entry.used_allowance.forget_before(cluster_time, window);
            }
            // The response to a batch in flight would go to whichever local bucket reuses the index.
            let is_in_flight = entry.is_in_flight;
            // A reference count of 1 means that only this entry refers to the local bucket.
            if entry.is_evictable() && !is_in_flight && Arc::strong_count(&entry.local_bucket) == 1 {
                let index = entry.local_bucket.index;
                self.names.remove(entry.local_bucket.name());
                self.set_timer(index, None);
                self.entries[index as usize] = None;
                self.vacant.push(index);
            }
        }
    }

    /// Replaces the local bucket's timer. `None` cancels it.
    fn set_timer(&mut self, index: u32, at: Option<NodeTime>) {
        let Some(entry) = self.entries.get_mut(index as usize).and_then(Option::as_mut) else { return };
        if entry.timer == at {
            return;
        }
        if let Some(before) = entry.timer {
            self.timers.remove(&(before, index));
        }
        entry.timer = at;
        if let Some(at) = at {
            self.timers.insert((at, index));
        }
    }

    /// Sets the local bucket's timer to its next event.
    fn reschedule(&mut self, index: u32, now: NodeTime) {
        let round_trip_ms = self.round_trip_ms;
        if let Some(entry) = self.entry(index) {
            let at = entry.due_at(now, round_trip_ms);
            self.set_timer(index, at);
        }
    }

    /// Queues the local bucket for the next batch, and asks for that batch to be built now.
    fn make_urgent(&mut self, index: u32) {
        let Some(entry) = self.entries.get_mut(index as usize).and_then(Option::as_mut) else { return };
        if !entry.in_urgent {
            entry.in_urgent = true;
            self.urgent.push_back(index);
        }
        self.shared.set_urgent();
    }

    /// Queues the local bucket for the next batch, without making that batch urgent.
    fn report_later(&mut self, index: u32) {
        let Some(entry) = self.entries.get_mut(index as usize).and_then(Option::as_mut) else { return };
        if !entry.in_reports {
            entry.in_reports = true;
            self.reports.push_back(index);
        }
    }

    pub(super) fn stats(&self) -> Stats {
        let mut stats = Stats {
            local_buckets: self.names.len(),
            waiting: self.waiters.len(),
            round_trip_ms: self.round_trip_ms,
            rejected: self.rejected,
            unsure_rows: self.unsure_rows,
            ..Stats::default()
        };
        for tracked in self.entries.iter().flatten().flat_map(|entry| &entry.leases) {
            let parts = tracked.handle.balance.lease.counters();
            stats.leases += usize::from(tracked.id().is_some());
            stats.avail = stats.avail.saturating_add(parts.avail);
            stats.held = stats.held.saturating_add(parts.held().unwrap_or_default());
        }
        stats
    }
}

/// Applies a changed budget definition. Cached denials were for the old one, so they are dropped. The allowance, which
/// is what a node may spend without a lease, grows at once, but shrinks only by the part that is not in use.
fn change_terms(entry: &mut LocalBucketState, terms: &Terms) {
    entry.local_bucket.set_terms(terms);
    if !entry.is_sharing() {
        entry.policy = entry.policy_under(Load::Light);
    }
    entry.local_bucket.clear_denials();
    entry.adjust_allowances();
}

#[cfg(test)]
impl Reporter {
    /// The amount reserved from each lease. Panics if a lease's counters exceed what was granted (invariant 2 in
    /// `PROTOCOL.md`).
    pub(super) fn held(&self) -> BTreeMap<LeaseId, crate::unit::Amount> {
        let leases = self.entries.iter().flatten().flat_map(|entry| &entry.leases);
        let held = |tracked: &tracked::TrackedLease| {
            tracked.handle.balance.lease.counters().held().expect("invariant 2")
        };
        leases.filter_map(|tracked| Some((tracked.id()?, held(tracked)))).collect()
    }
}
