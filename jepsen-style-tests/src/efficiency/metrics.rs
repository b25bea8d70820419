//! The metrics of an efficiency run, which measures the overhead of leases and the budget that they leave unused.
//!
//! Each request reserves from its user's budget and from the organisation's. Nodes send the quota state batches of
//! *items*, each of which requests or updates one lease.

use tollgate_ratelimit::quota_state::command::{Item, Keep};

/// Metrics of the measured window.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    /// The phase in which more than a tenth of the organisation's limit is left.
    pub steady: Phase,
    /// The rest of the window.
    pub tail: Phase,
    /// The unused part of the organisation's bucket.
    pub organisation: Unused,
    /// The unused part of each user bucket that refused at least one request.
    pub users: Vec<Unused>,
    /// Tokens that each region spent.
    pub spent: [u64; super::REGIONS],
    /// The tokens that were spent in all windows, minus those that the global quota state had recorded at the end.
    pub unrecorded: i128,
}

/// Metrics of one part of the window.
#[derive(Clone, Debug, Default)]
pub struct Phase {
    /// The duration of the phase.
    pub length_ms: u64,
    /// Requests received.
    pub requests: u64,
    /// Requests admitted.
    pub admitted: u64,
    /// Requests refused.
    pub refused: u64,
    /// Refused requests that first waited for a lease.
    pub refused_after_waiting: u64,
    /// The wait time of each request that waited for a lease, unsorted.
    pub waits_ms: Vec<u64>,
    /// Requests that waited for the organisation's lease. The others waited only for a user's lease.
    pub waited_for_organisation: u64,
    /// Entries in the global Raft log, which every node replicates.
    pub entries: u64,
    /// The total size of those entries.
    pub bytes: u64,
    /// Batch items applied by all quota states.
    pub items: ItemCounts,
}

/// Batch items, counted by purpose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ItemCounts {
    /// Lease requests on which a client request is waiting.
    pub needs: u64,
    /// Lease requests on which nothing is waiting yet: top-ups of a low lease, and prefetches for the next window.
    pub wants: u64,
    /// Usage reports.
    pub reports: u64,
    /// Lease closures.
    pub closes: u64,
    /// Items of any kind for the organisation's bucket. Each of them is also in one of the four counts above.
    pub organisation: u64,
}

/// The unused part of a bucket, in parts per million of its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unused {
    /// The amount that was neither spent nor reserved when the bucket first refused a request. It is 0 if that amount
    /// was too small for the request, and `None` if the bucket never refused one.
    pub at_first_refusal: Option<u64>,
    /// The same amount when the bucket was first reported as exhausted for the rest of the window.
    pub at_first_final_refusal: Option<u64>,
    /// The amount unspent after the window's last request ended.
    pub at_end: u64,
    /// The number of requests that were refused although the free amount could have paid for them.
    pub wrongly_refused: u64,
}

impl ItemCounts {
    /// The number of items of all kinds.
    pub const fn total(&self) -> u64 {
        self.needs + self.wants + self.reports + self.closes
    }

    /// Counts an item under the first purpose that applies. Its `need` is the amount that a waiting request requires,
    /// and its `want` is the amount that the node would like to have.
    pub(super) const fn count(&mut self, item: &Item) {
        match item {
            Item { keep: Keep::Close, .. } => self.closes += 1,
            Item { need: 1.., .. } => self.needs += 1,
            Item { want: 1.., .. } => self.wants += 1,
            Item { .. } => self.reports += 1,
        }
    }

    pub(super) const fn add(&mut self, other: Self) {
        self.needs += other.needs;
        self.wants += other.wants;
        self.reports += other.reports;
        self.closes += other.closes;
        self.organisation += other.organisation;
    }
}

impl Phase {
    /// The given percentile of the wait times, or 0 if no request waited.
    pub fn wait_ms(&self, percent: usize) -> u64 {
        let mut waits = self.waits_ms.clone();
        waits.sort_unstable();
        let index = (waits.len() * percent / 100).min(waits.len().saturating_sub(1));
        waits.get(index).copied().unwrap_or_default()
    }
}
