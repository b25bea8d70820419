//! Decides from this node's refusals that a bucket is used up although it has a remainder.
//!
//! A strict budget rarely reaches 100 %, because it refuses a request that exceeds the remainder. One very large
//! request says nothing about the others, so a refusal counts only if hardly anything is left, if the request was
//! small, or if the bucket goes on refusing and pays for nothing in between.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::unit::Amount;

/// The limit on tracked buckets.
const MAX_BUCKETS: usize = 1_000;
/// A request is small if it needs at most 1/N of the limit.
const SMALL_DIVISOR: u64 = 20;
/// Hardly anything is left if it is less than 1/N of the limit.
const EMPTY_DIVISOR: u64 = 100;
/// This many refusals in a row count, whatever their size.
const MIN_REFUSALS: u32 = 3;
/// Other nodes report the spending from before a refusal within this time.
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// How long after a refusal its bucket is examined.
const REFUSAL_TTL: Duration = Duration::from_secs(8);

/// Buckets that caused refusals on this node.
#[derive(Default)]
pub struct ExhaustedBuckets(Mutex<BTreeMap<BucketName, Refusals>>);

/// The refusals of a bucket since it last paid for something.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Refusals {
    first_at: Instant,
    last_at: Instant,
    count: u32,
    /// The smallest amount that was refused.
    smallest: Amount,
    /// What remained of the bucket at these refusals.
    left: Amount,
}

impl ExhaustedBuckets {
    /// Records that `bucket` refused a request for the amount `requested`, while the amount `left` remained in it.
    pub fn record_refusal(&self, bucket: &BucketName, (requested, left): (Amount, Amount)) {
        let mut all = self.0.lock();
        let now = Instant::now();
        let first = Refusals { first_at: now, last_at: now, count: 1, smallest: requested, left };
        if let Some(known) = all.get_mut(bucket) {
            let count = known.count.saturating_add(1);
            let smallest = known.smallest.min(requested);
            // A different remainder means that the bucket has changed since the last refusal, so counting restarts.
            *known =
                if known.left == left { Refusals { last_at: now, count, smallest, ..*known } } else { first };
        } else if all.len() < MAX_BUCKETS {
            all.insert(bucket.clone(), first);
        }
    }

    /// The buckets to examine now. Older refusals are remembered while there is room, because requests may be rare. A
    /// bucket is due from `REPORT_DELAY` after its first refusal until `REFUSAL_TTL` after its last.
    pub(crate) fn recent(&self) -> Vec<(BucketName, Refusals)> {
        let mut all = self.0.lock();
        if all.len() > MAX_BUCKETS / 2 {
            all.retain(|_, one| one.last_at.elapsed() < REFUSAL_TTL);
        }
        let is_due =
            |one: &Refusals| one.first_at.elapsed() >= REPORT_DELAY && one.last_at.elapsed() < REFUSAL_TTL;
        all.iter().filter(|(_, one)| is_due(one)).map(|(name, one)| (name.clone(), *one)).collect()
    }
}

impl Refusals {
    /// Whether a bucket that has now spent `spent` of `allowed` is used up.
    pub(crate) const fn show_exhaustion(&self, spent: Amount, allowed: Amount) -> bool {
        let left = allowed.saturating_sub(spent);
        // A top-up, or requests that were paid since, make the refusals obsolete.
        let is_current = left.abs_diff(self.left) <= allowed / EMPTY_DIVISOR;
        let is_nearly_empty = left <= allowed / EMPTY_DIVISOR;
        let refused_small_request = left < self.smallest && self.smallest <= allowed / SMALL_DIVISOR;
        let keeps_refusing = is_current && self.count >= MIN_REFUSALS;
        is_nearly_empty || refused_small_request || keeps_refusing
    }
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::budget::{BudgetId, Key};

    use super::*;

    #[test]
    fn only_refusals_of_ordinary_requests_show_exhaustion() {
        #[rustfmt::skip]
        let rows: [(&[_], _, _, _); 7] = [
            // (requested, left) of 1,000             spent
            (&[(500, 180)],                           820, false, "one long prompt"),
            (&[(500, 180), (500, 170), (500, 160)],   840, false, "others are served in between"),
            (&[(150, 100), (150, 100), (150, 100)],   900, true,  "all requests are this large"),
            (&[(150, 100), (150, 100), (150, 100)],   950, false, "smaller ones were served since"),
            (&[(40, 30)],                             970, true,  "a small request"),
            (&[(40, 100)],                            900, false, "the remainder was only leased elsewhere"),
            (&[(500, 5)],                             995, true,  "hardly anything is left"),
        ];
        let name = BucketName { budget: BudgetId(1), key: Key::default() };
        for (refusals, spent, want, why) in rows {
            let buckets = ExhaustedBuckets::default();
            for refusal in refusals {
                buckets.record_refusal(&name, *refusal);
            }
            assert_eq!(buckets.0.lock()[&name].show_exhaustion(spent, 1_000), want, "{why}");
        }
    }
}
