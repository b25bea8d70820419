//! The reporter: the part of the wallet that talks to the leader. It has one owner and at most one batch in flight. A
//! request that the current lease can pay for never reaches this code.
//!
//! An *entry* is the reporter's state for one local bucket, and `index` is its position in `entries`. An *item* is the
//! entry for one lease in a batch to the leader. A *row* is a usage total for the ledger.

mod install;
mod lease_share;
mod lease_size;
mod local_bucket_state;
mod receive;
mod send;
mod sharing;
mod tick;
mod tracked;
mod used_allowance;
mod wait;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::local_bucket::{LocalBucket, Terms};
use super::shared::SharedState;
use super::{Heartbeats, MAX_LOCAL_BUCKETS, Settings, WalletFull};
use crate::budget::BucketName;
use crate::quota_state::command::{LeaseId, SessionId};
use crate::quota_state::rows::{Row, RowKey};
use crate::time::{NodeTime, Timestamp};
use local_bucket_state::LocalBucketState;
use send::InFlightBatch;
use wait::Waiter;
pub use wait::{Enqueued, Ticket, WaitResult};

/// Entries checked for eviction each time a local bucket is added to a wallet that is at least half full.
const SWEEP_ENTRIES: usize = 64;
/// Each local bucket is visited once in this many ticks.
const TICKS_PER_SWEEP: usize = 1_024;
/// The round-trip time assumed before the first response.
const FIRST_ROUND_TRIP_MS: u64 = 50;

/// Builds batches for the leader and applies its responses.
#[derive(Debug)]
pub(super) struct Reporter {
    session: SessionId,
    settings: Settings,
    shared: Arc<SharedState>,
    /// Indexes into `entries`, by bucket name.
    names: BTreeMap<BucketName, u32>,
    entries: Vec<Option<LocalBucketState>>,
    /// Vacant indexes in `entries`.
    unused: Vec<u32>,
    /// The index that `sweep` checked last.
    swept: usize,
    /// Local buckets to include in the next batch without delay.
    urgent: VecDeque<u32>,
    /// Local buckets to include in the next regular report.
    reports: VecDeque<u32>,
    /// Local buckets whose spend is too small to report yet, each listed once. They are checked again at `minor_at`.
    minor: Vec<u32>,
    minor_at: NodeTime,
    /// Local buckets whose idle leases, or the unneeded parts of their leases, the next report returns.
    released: BTreeSet<u32>,
    report_at: NodeTime,
    report_soon_at: NodeTime,
    heartbeat_at: NodeTime,
    /// When rows were last collected.
    rows_at: NodeTime,
    /// Rows for the next report.
    rows: BTreeMap<RowKey, Row>,
    sequence: u64,
    /// The number of batch drafts, including empty ones.
    drafts: u64,
    in_flight: Option<InFlightBatch>,
    /// Leases with a `Changed` notification since the in-flight batch was built. The leader sends at most one such
    /// notification per denial.
    changed: BTreeSet<LeaseId>,
    /// The max items per batch. It is halved whenever the leader refuses a batch as too large.
    max_items: usize,
    round_trip_ms: u64,
    /// The cluster time of the last applied batch.
    applied_at: Option<Timestamp>,
    /// The leader no longer knows the session.
    is_lost: bool,
    pub(super) heartbeats: Heartbeats,
    /// The waiting requests, by ticket.
    waiters: BTreeMap<u64, Waiter>,
    /// The deadline and ticket of each waiting request.
    deadlines: BTreeSet<(NodeTime, u64)>,
    next_ticket: u64,
    /// The next timer event and the index of each entry that has one.
    timers: BTreeSet<(NodeTime, u32)>,
    /// Indexes into `entries`, by lease.
    leases: BTreeMap<LeaseId, u32>,
    /// See the fields of `Stats` for these two counters.
    rejected: u64,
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
    pub(super) fn new(session: SessionId, settings: Settings, shared: Arc<SharedState>) -> Self {
        Self {
            session,
            settings,
            shared,
            names: BTreeMap::new(),
            entries: Vec::new(),
            unused: Vec::new(),
            swept: 0,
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
            sequence: 0,
            drafts: 0,
            in_flight: None,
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
        let index = self.unused.pop().unwrap_or_else(|| {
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

    pub(in crate::wallet) fn sweep_on_tick(&mut self) {
        self.sweep(self.entries.len().div_ceil(TICKS_PER_SWEEP));
    }

    /// Visits `count` local buckets, and evicts those that are unreferenced and have no lease.
    pub(super) fn sweep(&mut self, count: usize) {
        for _ in 0..count.min(self.entries.len()) {
            self.swept = (self.swept + 1) % self.entries.len();
            let Some(entry) = &self.entries[self.swept] else { continue };
            // The in-flight batch may refer to this index, and its response would go to whichever local bucket reuses
            // it.
            let in_flight = self.in_flight.is_some() && entry.last_draft == self.drafts;
            // A reference count of 1 means that only this entry refers to the local bucket.
            if entry.is_evictable() && !in_flight && Arc::strong_count(&entry.local_bucket) == 1 {
                let index = entry.local_bucket.index;
                self.names.remove(entry.local_bucket.name());
                self.set_timer(index, None);
                self.entries[index as usize] = None;
                self.unused.push(index);
            }
        }
    }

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

    fn make_urgent(&mut self, index: u32) {
        let Some(entry) = self.entries.get_mut(index as usize).and_then(Option::as_mut) else { return };
        if !entry.in_urgent {
            entry.in_urgent = true;
            self.urgent.push_back(index);
        }
        self.shared.set_urgent();
    }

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
            let parts = tracked.handle.balance.lease.parts();
            stats.leases += usize::from(tracked.id().is_some());
            stats.avail = stats.avail.saturating_add(parts.avail);
            stats.held = stats.held.saturating_add(parts.held().unwrap_or_default());
        }
        stats
    }
}

/// A larger allowance applies immediately. A smaller one applies to the part that is not in use.
fn change_terms(entry: &mut LocalBucketState, terms: &Terms) {
    entry.local_bucket.set_terms(terms);
    entry.local_bucket.clear_denials();
    entry.adjust_allowances();
}

#[cfg(test)]
impl Reporter {
    /// The amount held in each lease. Panics if a lease's counters violate invariant 2.
    pub(super) fn held(&self) -> BTreeMap<LeaseId, crate::unit::Amount> {
        let leases = self.entries.iter().flatten().flat_map(|entry| &entry.leases);
        let held = |tracked: &tracked::TrackedLease| {
            tracked.handle.balance.lease.parts().held().expect("invariant 2")
        };
        leases.filter_map(|tracked| Some((tracked.id()?, held(tracked)))).collect()
    }
}
