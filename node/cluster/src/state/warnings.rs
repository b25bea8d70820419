//! The state behind budget warnings: spending history, crossed thresholds and undelivered warnings. It is replicated so
//! that each crossing produces one warning, even if the leader changes.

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
    /// The highest threshold reached, or 0.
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
    /// For each bucket, the highest threshold that triggered a warning, and the limit at that time.
    pub(super) crossed: BTreeMap<BucketWindow, (u8, Amount)>,
}

impl Warnings {
    /// Whether proposing `level` would change the state. A bucket whose limit was raised can cross a threshold again.
    pub fn is_change(&self, level: &Level) -> bool {
        self.pending.len() < MAX_PENDING
            && match self.crossed.get(&level.bucket) {
                Some((percent, allowed)) => level.percent > *percent || level.allowed != *allowed,
                None => level.percent > 0 && self.crossed.len() < MAX_CROSSED,
            }
    }

    pub(super) fn record_levels(&mut self, index: u64, at: Timestamp, levels: &[Level]) {
        self.expire(at);
        let mut sequence = 0;
        for level in levels {
            if level.bucket.0 <= at || !self.is_change(level) {
                continue;
            }
            let before = self.crossed.insert(level.bucket.clone(), (level.percent, level.allowed));
            let before = before.map_or(0, |(percent, _)| percent);
            for percent in
                THRESHOLDS.into_iter().filter(|threshold| before < *threshold && *threshold <= level.percent)
            {
                let level = Level { percent, ..level.clone() };
                self.pending.push_back(Warning { id: (index, sequence), at, level });
                sequence += 1;
            }
        }
    }

    /// Whether proposing the exhaustion of a bucket at `level` would change the state. The bucket's lower thresholds
    /// must be recorded first.
    pub fn is_new_exhaustion(&self, level: &Level) -> bool {
        let crossed = self.crossed.get(&level.bucket).filter(|(_, allowed)| *allowed == level.allowed);
        self.pending.len() < MAX_PENDING
            && crossed.is_some_and(|(percent, _)| (THRESHOLDS[1]..level.percent).contains(percent))
    }

    /// Warns of 100 %, but remembers the percentage that was really spent. If the bucket goes on to pay for smaller
    /// requests, its real end is therefore reported too.
    pub(super) fn record_exhausted(&mut self, index: u64, at: Timestamp, levels: &[Level]) {
        self.expire(at);
        for (sequence, level) in (0..).zip(levels) {
            if self.is_new_exhaustion(level) {
                self.crossed.insert(level.bucket.clone(), (level.percent, level.allowed));
                let level = Level { percent: 100, ..level.clone() };
                self.pending.push_back(Warning { id: (index, sequence), at, level });
            }
        }
    }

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

    fn expire(&mut self, now: Timestamp) {
        self.spending.retain(|(end, _), _| *end > now);
        while let Some(expired) = self.crossed.first_entry().filter(|first| first.key().0 <= now) {
            expired.remove();
        }
    }
}
