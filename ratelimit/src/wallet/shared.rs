//! State that a wallet's requests share with its reporter. Requests use it without taking the reporter's lock. It has
//! three parts:
//!
//! - The usage of finished requests, summed into rows for the ledger. Every request writes here, so the rows are
//!   split into *stripes*, each with its own lock.
//! - Lists of the local buckets that need the reporter's attention, by their index in the reporter.
//! - Values that apply to the whole wallet, such as until when leases may be spent.
//!
//! *Node time* is this node's monotonic clock, and *cluster time* is the wall clock by which windows begin and end.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::balance::ReportUrgency;
use super::sync::{AtomicBool, AtomicU64, Ordering};
use crate::quota_state::rows::{Row, RowKey};
use crate::time::{NodeTime, Timestamp};
use crate::window::Refill;

/// The number of stripes, which reduces contention between threads. A power of two.
const STRIPES: u64 = 16;
/// A stripe with this many rows is collected early. It has no limit, because a finished request cannot be refused.
const LARGE_STRIPE_ROWS: usize = 1_024;

/// If there are at most this many rows, they are sent with every report. More rows are sent less often, so that
/// repeated requests are summed up first.
const FEW_ROWS: usize = 256;

/// The value of `valid_until` while the session has had no response. Requests then wait for the leader.
pub(super) const NO_RESPONSE_YET: NodeTime = NodeTime(0);
/// The value of `clock_offset` in a cluster that has no use for shares.
const NOT_DISTRIBUTED: u64 = 0;

/// A reservation counter and its rows, in their own cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Stripe {
    /// The number of reservations that have started in this stripe.
    started: AtomicU64,
    usage: Mutex<StripeUsage>,
}

/// The results of a stripe's reservations.
#[derive(Debug, Default)]
struct StripeUsage {
    rows: HashMap<Arc<RowKey>, Row, FixedState>,
    /// Reservations that have ended, with or without a row.
    ended: u64,
}

/// State shared by a wallet's reservations and its reporter.
#[derive(Debug)]
pub(super) struct SharedState {
    stripes: Vec<Stripe>,
    /// Local buckets with new spend. Each is listed once until the reporter processes it.
    spent: Mutex<Vec<u32>>,
    /// Like `spent`, for nearly exhausted buckets, whose spend is reported sooner.
    spent_soon: Mutex<Vec<u32>>,
    /// Like `spent`, for shares that this node refills. The reporter must start their refill at once.
    spent_shares: Mutex<Vec<u32>>,
    /// Local buckets whose balance is low. Each is listed once until the reporter processes it.
    low: Mutex<Vec<u32>>,
    /// The number of rows that the reporter has collected and not sent, as of its last tick.
    backlog_rows: AtomicU64,
    /// The reporter should be polled soon.
    urgent: AtomicBool,
    /// The wallet refuses new reservations.
    draining: AtomicBool,
    /// The node time until which leases may be spent.
    valid_until: AtomicU64,
    /// Cluster time minus node time, or `NOT_DISTRIBUTED`. Only shares need the cluster time.
    clock_offset: AtomicU64,
    /// The number of nodes in the cluster, or 0 if it is unknown.
    node_count: AtomicU64,
    /// Whether limits that are too small to divide among the nodes are leased per request (see `quota_state::exact`).
    uses_exact_leases: AtomicBool,
    /// The same, only for rolling buckets that fill within seconds.
    uses_fast_exact_leases: AtomicBool,
    /// Whether this wallet keeps its region's stock.
    keeps_stock: AtomicBool,
}

impl SharedState {
    pub(super) fn new() -> Self {
        Self {
            stripes: (0..STRIPES).map(|_| Stripe::default()).collect(),
            spent: Mutex::default(),
            spent_soon: Mutex::default(),
            spent_shares: Mutex::default(),
            low: Mutex::default(),
            backlog_rows: AtomicU64::new(0),
            urgent: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            valid_until: AtomicU64::new(NO_RESPONSE_YET.0),
            clock_offset: AtomicU64::new(NOT_DISTRIBUTED),
            node_count: AtomicU64::new(0),
            uses_exact_leases: AtomicBool::new(false),
            uses_fast_exact_leases: AtomicBool::new(false),
            keeps_stock: AtomicBool::new(false),
        }
    }

    /// Starts a reservation and returns its unique ID. `hint` is any number that differs between local buckets, and
    /// selects the stripe. The ID encodes the stripe: the reservations of stripe 3 get the IDs 3, 19, 35 and so on.
    pub(super) fn begin(&self, hint: u32) -> u64 {
        let stripe = u64::from(hint) % STRIPES;
        let count = self.stripe(stripe).started.fetch_add(1, Ordering::Relaxed);
        count * STRIPES + stripe
    }

    /// Ends a reservation and adds its usage to a row.
    pub(super) fn record(&self, id: u64, key: Arc<RowKey>, row: &Row) {
        let mut usage = self.stripe(id % STRIPES).usage.lock();
        usage.ended += 1;
        usage.rows.entry(key).or_default().merge(row);
    }

    /// Ends a reservation that cost nothing or was merged into another.
    pub(super) fn end(&self, id: u64) {
        self.stripe(id % STRIPES).usage.lock().ended += 1;
    }

    /// Whether rows should be sent now, ahead of their own interval. That is cheap if there are few, and keeps the
    /// stripes small if there are very many.
    pub(super) fn should_report_rows(&self) -> bool {
        let rows: usize = self.stripes.iter().map(|stripe| stripe.usage.lock().rows.len()).sum();
        rows <= FEW_ROWS || self.has_large_stripe()
    }

    pub(super) fn has_rows(&self) -> bool {
        self.stripes.iter().any(|stripe| !stripe.usage.lock().rows.is_empty())
    }

    pub(super) fn has_large_stripe(&self) -> bool {
        self.stripes.iter().any(|stripe| stripe.usage.lock().rows.len() >= LARGE_STRIPE_ROWS)
    }

    /// Moves all rows into `sums`.
    pub(super) fn collect(&self, sums: &mut BTreeMap<RowKey, Row>) {
        for stripe in &self.stripes {
            // Hold the lock only to swap in an empty map of the same size.
            let rows = {
                let rows = &mut stripe.usage.lock().rows;
                let capacity = rows.len();
                mem::replace(rows, HashMap::with_capacity_and_hasher(capacity, FixedState::default()))
            };
            for (key, row) in rows {
                sums.entry(Arc::unwrap_or_clone(key)).or_default().merge(&row);
            }
        }
    }

    pub(super) fn set_backlog_rows(&self, rows: usize) {
        self.backlog_rows.store(rows as u64, Ordering::Relaxed);
    }

    pub(super) fn backlog_rows(&self) -> u64 {
        self.backlog_rows.load(Ordering::Relaxed)
    }

    /// Whether rows are waiting to be collected, or open reservations may still produce some.
    pub(super) fn expects_rows(&self) -> bool {
        self.stripes.iter().any(|stripe| {
            let usage = stripe.usage.lock();
            !usage.rows.is_empty() || usage.ended != stripe.started.load(Ordering::Acquire)
        })
    }

    /// The number of reservations that have started, and the number that have ended.
    pub(super) fn reservations(&self) -> (u64, u64) {
        let mut started = 0;
        let mut ended = 0;
        for stripe in &self.stripes {
            // Read `ended` first, so that it cannot exceed `started`.
            ended += stripe.usage.lock().ended;
            started += stripe.started.load(Ordering::Acquire);
        }
        (started, ended)
    }

    fn stripe(&self, stripe: u64) -> &Stripe {
        let index = usize::try_from(stripe % STRIPES).expect("the stripe index fits in a usize");
        &self.stripes[index]
    }

    /// Lists a local bucket as having new spend.
    pub(super) fn mark_spent(&self, local_bucket: u32, urgency: ReportUrgency) {
        let list = match urgency {
            ReportUrgency::Normal => &self.spent,
            ReportUrgency::Soon => &self.spent_soon,
            ReportUrgency::Refill => &self.spent_shares,
        };
        list.lock().push(local_bucket);
    }

    /// Lists a local bucket as having a low balance, which is urgent.
    pub(super) fn mark_low(&self, local_bucket: u32) {
        self.low.lock().push(local_bucket);
        self.set_urgent();
    }

    pub(super) fn take_spent(&self) -> Vec<u32> {
        mem::take(&mut *self.spent.lock())
    }

    pub(super) fn take_spent_soon(&self) -> Vec<u32> {
        mem::take(&mut *self.spent_soon.lock())
    }

    pub(super) fn take_spent_shares(&self) -> Vec<u32> {
        mem::take(&mut *self.spent_shares.lock())
    }

    pub(super) fn take_low(&self) -> Vec<u32> {
        mem::take(&mut *self.low.lock())
    }

    /// Records that the cluster time is `at` at node time `now`. `None` stops the wallet from using shares.
    pub(super) fn set_cluster_time(&self, at: Option<Timestamp>, now: NodeTime) {
        let offset = match at {
            // A negative offset wraps, and `cluster_time` wraps it back. An offset of 0 would read as
            // `NOT_DISTRIBUTED`, so it is stored as 1 ms.
            Some(at) => at.0.wrapping_sub(now.0).max(1),
            None => NOT_DISTRIBUTED,
        };
        self.clock_offset.store(offset, Ordering::Relaxed);
    }

    /// The cluster time according to this node's clock. `None` if the wallet must not use shares.
    pub(super) fn cluster_time(&self, now: NodeTime) -> Option<Timestamp> {
        let offset = self.clock_offset.load(Ordering::Relaxed);
        if offset == NOT_DISTRIBUTED {
            return None;
        }
        Some(Timestamp(now.0.wrapping_add(offset)))
    }

    /// Whether the cluster has several regions or a regional group, so that the leader may be far away.
    pub(super) fn is_distributed(&self) -> bool {
        self.clock_offset.load(Ordering::Relaxed) != NOT_DISTRIBUTED
    }

    pub(super) fn enable_exact_leases(&self) {
        self.uses_exact_leases.store(true, Ordering::Relaxed);
    }

    pub(super) fn enable_fast_exact_leases(&self) {
        self.uses_fast_exact_leases.store(true, Ordering::Relaxed);
    }

    pub(super) fn uses_fast_exact_leases(&self) -> bool {
        self.uses_fast_exact_leases.load(Ordering::Relaxed)
    }

    pub(super) fn uses_exact_leases(&self, refill: Refill) -> bool {
        self.uses_exact_leases.load(Ordering::Relaxed)
            || (refill.is_fast_rolling() && self.uses_fast_exact_leases())
    }

    pub(super) fn set_keeps_stock(&self, keeps_stock: bool) {
        self.keeps_stock.store(keeps_stock, Ordering::Relaxed);
    }

    pub(super) fn keeps_stock(&self) -> bool {
        self.keeps_stock.load(Ordering::Relaxed)
    }

    pub(super) fn set_node_count(&self, count: u64) {
        self.node_count.store(count, Ordering::Relaxed);
    }

    pub(super) fn node_count(&self) -> u64 {
        self.node_count.load(Ordering::Relaxed)
    }

    /// Whether the leader has responded before, but too long ago for leases to be spent. False before the first
    /// response.
    pub(super) fn has_expired(&self, now: NodeTime) -> bool {
        let valid_until = self.valid_until();
        valid_until != NO_RESPONSE_YET && now >= valid_until
    }

    /// Signals that the reporter should be polled soon.
    pub(super) fn set_urgent(&self) {
        self.urgent.store(true, Ordering::Release);
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.urgent.load(Ordering::Acquire)
    }

    pub(super) fn clear_urgent(&self) {
        self.urgent.store(false, Ordering::Release);
    }

    pub(super) fn start_draining(&self) {
        self.draining.store(true, Ordering::Release);
    }

    pub(super) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    pub(super) fn set_valid_until(&self, until: NodeTime) {
        self.valid_until.store(until.0, Ordering::Release);
    }

    /// Until when leases may be spent without another response from the leader, or `NO_RESPONSE_YET`.
    pub(super) fn valid_until(&self) -> NodeTime {
        NodeTime(self.valid_until.load(Ordering::Acquire))
    }
}
