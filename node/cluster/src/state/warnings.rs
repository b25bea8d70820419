//! The state behind budget warnings: spending history, crossed thresholds and undelivered warnings. It is replicated so
//! that each crossing produces one warning, even if the leader changes.
//!
//! The leader proposes a bucket's *level*, which is its usage at one moment. Applying a level creates one warning for
//! each threshold that the bucket has crossed since its last recorded level.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::spend_history::SpendHistory;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;

/// The percentages of a bucket that trigger a warning.
pub const THRESHOLDS: [u8; 3] = [50, 80, 100];
/// The maximum number of buckets with a spending history. The least recently sampled one is evicted.
pub const MAX_SAMPLED_BUCKETS: usize = 500;
/// The maximum number of buckets that are above a threshold in their current window.
const MAX_CROSSED: usize = 200_000;
/// The maximum number of undelivered warnings. Further crossings are recorded once there is capacity again.
const MAX_PENDING: usize = 10_000;

/// A bucket in one window, ordered by the window's end.
pub type BucketWindow = (Timestamp, BucketName);

/// The observed usage of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Level {
    /// The bucket and its window.
    pub bucket: BucketWindow,
    /// The highest threshold reached, or 0. In a report of exhaustion, it is the percentage spent, rounded up.
    pub percent: u8,
    /// The amount spent.
    pub spent: Amount,
    /// The limit.
    pub allowed: Amount,
}

/// A threshold crossing that has not been delivered yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// The index of the log entry that created the warning, and its sequence number within that entry.
    pub id: (u64, u32),
    /// The time of the crossing.
    pub at: Timestamp,
    /// The bucket and the threshold that it crossed.
    pub level: Level,
}

/// The replicated state of budget warnings.
#[derive(Clone, Debug, Default)]
pub struct Warnings {
    /// The spending history of the buckets that are closest to their limits.
    pub spending: BTreeMap<BucketWindow, SpendHistory>,
    /// Undelivered warnings, oldest first.
    pub pending: VecDeque<Warning>,
    /// The last crossing of each bucket that has triggered a warning.
    pub(super) crossed: BTreeMap<BucketWindow, Crossed>,
}

/// The highest percentage of a bucket that triggered a warning, and the bucket's limit at that time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Crossed {
    percent: u8,
    allowed: Amount,
}

impl Level {
    const fn crossed(&self) -> Crossed {
        Crossed { percent: self.percent, allowed: self.allowed }
    }
}

impl Warnings {
    /// Whether proposing `level` would change the state. A bucket whose limit was raised can cross a threshold again.
    pub fn is_change(&self, level: &Level) -> bool {
        if self.pending.len() >= MAX_PENDING {
            return false;
        }
        match self.crossed.get(&level.bucket) {
            Some(crossed) => level.percent > crossed.percent || level.allowed != crossed.allowed,
            None => level.percent > 0 && self.crossed.len() < MAX_CROSSED,
        }
    }

    /// Creates a warning for each threshold that `levels` newly cross. `index` is the index of the log entry.
    pub(super) fn record_levels(&mut self, index: u64, at: Timestamp, levels: &[Level]) {
        self.expire(at);
        let mut sequence = 0;
        for level in levels {
            let (window_end, _) = &level.bucket;
            if *window_end <= at || !self.is_change(level) {
                continue;
            }

            // If the limit was raised, this stores a lower percentage without a warning, so the thresholds can warn
            // again.
            let before = self.crossed.insert(level.bucket.clone(), level.crossed());
            let percent_before = before.map_or(0, |crossed| crossed.percent);
            let is_newly_crossed =
                |threshold: &u8| percent_before < *threshold && *threshold <= level.percent;
            for percent in THRESHOLDS.into_iter().filter(is_newly_crossed) {
                let level = Level { percent, ..level.clone() };
                self.pending.push_back(Warning { id: (index, sequence), at, level });
                sequence += 1;
            }
        }
    }

    /// Whether proposing the exhaustion of a bucket at `level` would change the state. A bucket is exhausted if it
    /// refuses ordinary requests, which can happen before it has spent 100 %. Its lower thresholds must be recorded
    /// first.
    pub fn is_new_exhaustion(&self, level: &Level) -> bool {
        let Some(crossed) = self.crossed.get(&level.bucket) else { return false };
        // It is new if the 80 % warning exists for the same limit, and more is spent now than at the last warning.
        let [_, last_before_exhaustion, _] = THRESHOLDS;
        self.pending.len() < MAX_PENDING
            && crossed.allowed == level.allowed
            && crossed.percent >= last_before_exhaustion
            && crossed.percent < level.percent
    }

    /// Creates a 100 % warning for each newly exhausted bucket, but records the percentage that was really spent, such
    /// as 97. If the bucket goes on to pay for smaller requests, it therefore warns again when it really reaches 100 %.
    pub(super) fn record_exhausted(&mut self, index: u64, at: Timestamp, levels: &[Level]) {
        self.expire(at);
        for (sequence, level) in (0..).zip(levels) {
            if self.is_new_exhaustion(level) {
                self.crossed.insert(level.bucket.clone(), level.crossed());
                let level = Level { percent: 100, ..level.clone() };
                self.pending.push_back(Warning { id: (index, sequence), at, level });
            }
        }
    }

    /// Adds each bucket's spend to its history.
    pub(super) fn sample(&mut self, at: Timestamp, samples: &[(BucketWindow, Amount)]) {
        self.expire(at);
        for (bucket, spent) in samples.iter().take(MAX_SAMPLED_BUCKETS) {
            self.spending.entry(bucket.clone()).or_default().add(at, *spent);
            if self.spending.len() > MAX_SAMPLED_BUCKETS
                && let Some((oldest, _)) =
                    self.spending.iter().min_by_key(|(_, history)| history.points().last())
            {
                self.spending.remove(&oldest.clone());
            }
        }
    }

    /// Forgets the buckets whose windows have ended.
    fn expire(&mut self, now: Timestamp) {
        self.spending.retain(|(end, _), _| *end > now);
        while let Some(((end, _), _)) = self.crossed.first_key_value()
            && *end <= now
        {
            self.crossed.pop_first();
        }
    }
}
