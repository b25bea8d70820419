//! Operator adjustments: credits to buckets and corrections to rows. They are stored alongside the recorded usage,
//! which is never edited.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};

use super::accounts::BucketIndex;
use super::command::{Adjustment, BucketAdjustment};
use super::legacy::OldRule;
use super::limits::{MAX_ADJUSTMENT_CHANGES, MAX_ADJUSTMENTS, MAX_BUCKETS, MAX_NAME_BYTES, MAX_REASON_BYTES};
use super::outcome::{LeaseNotification, Outcome, Rejected};
use super::{AppliedAdjustment, QuotaState};
use crate::key::MAX_KEY_BYTES;
use crate::time::Timestamp;
use crate::unit::MAX_AMOUNT;

/// What validation has found out about the bucket of one change.
struct AdjustedBucket {
    window_start: Timestamp,
    /// The sum of its adjustments so far. `None` if the bucket must be opened.
    adjusted: Option<i64>,
}

impl QuotaState {
    /// Applies an adjustment atomically. An ID that was already applied is ignored.
    pub(super) fn adjust(
        &mut self,
        entry: &Adjustment,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Outcome {
        if self.adjustments.iter().any(|applied| applied.entry.id == entry.id) {
            return Outcome::Done;
        }
        if let Err(rejected) = self.validate_adjustment(entry) {
            return Outcome::Rejected(rejected);
        }

        for change in &entry.buckets {
            // Validated above: the bucket exists or can be opened.
            let Ok(bucket) = self.adjusted_bucket(change) else { continue };
            self.record_top_up(bucket, entry, change);
            self.accounts.adjust(bucket, change.amount);
            self.limit_changed(bucket, notifications);
            self.send_availability(bucket);
        }
        for (key, change) in &entry.rows {
            self.rows.change(key, change);
        }

        self.adjustments.push_back(AppliedAdjustment { at: self.now, entry: entry.clone() });
        while self.adjustments.len() > MAX_ADJUSTMENTS {
            self.adjustments.pop_front();
        }
        Outcome::Done
    }

    fn validate_adjustment(&self, entry: &Adjustment) -> Result<(), Rejected> {
        let id = if self.behavior.has(OldRule::TopUpsNotKept) { &entry.id } else { entry.given_id() };
        for (field, text, max) in [
            ("id", id, MAX_NAME_BYTES),
            ("by", entry.by.as_str(), MAX_NAME_BYTES),
            ("reason", entry.reason.as_str(), MAX_REASON_BYTES),
        ] {
            if text.is_empty() || text.len() > max {
                return Err(Rejected::invalid(field, format!("1 to {max} bytes")));
            }
        }
        let changes = entry.buckets.len() + entry.rows.len();
        if changes == 0 || changes > MAX_ADJUSTMENT_CHANGES {
            let expected = format!("1 to {MAX_ADJUSTMENT_CHANGES} changes, including rows");
            return Err(Rejected::invalid("buckets", expected));
        }
        let mut names = entry.rows.iter().flat_map(|(key, _)| [&key.consumer, &key.model, &key.backend]);
        if names.any(|name| name.len() > MAX_KEY_BYTES) {
            return Err(Rejected::invalid("rows", format!("names of at most {MAX_KEY_BYTES} bytes")));
        }
        self.validate_bucket_changes(&entry.buckets)?;
        self.validate_take_back(entry)
    }

    /// Checks that the buckets to be opened fit, and that no bucket's adjustments exceed `MAX_AMOUNT` in total.
    fn validate_bucket_changes(&self, changes: &[BucketAdjustment]) -> Result<(), Rejected> {
        // By bucket and window, the sum of its earlier adjustments and of these changes.
        let mut sums: BTreeMap<_, i128> = BTreeMap::new();
        let mut room = MAX_BUCKETS.saturating_sub(self.accounts.buckets.len());
        for change in changes {
            let AdjustedBucket { window_start, adjusted } = self.validate_bucket_change(change)?;
            let sum = match sums.entry((&change.bucket, window_start)) {
                Vacant(vacant) => {
                    if adjusted.is_none() {
                        if room == 0 {
                            return Err(Rejected::full("buckets", MAX_BUCKETS));
                        }
                        room -= 1;
                    }
                    vacant.insert(i128::from(adjusted.unwrap_or(0)))
                }
                Occupied(occupied) => occupied.into_mut(),
            };
            *sum += i128::from(change.amount);
            if sum.unsigned_abs() > u128::from(MAX_AMOUNT) {
                return Err(Rejected::invalid("buckets.amount", format!("at most {MAX_AMOUNT} in total")));
            }
        }
        Ok(())
    }

    /// Checks that the change refers to a bucket that is open or can be opened.
    fn validate_bucket_change(&self, change: &BucketAdjustment) -> Result<AdjustedBucket, Rejected> {
        if change.bucket.key.0.len() > MAX_KEY_BYTES {
            return Err(Rejected::invalid("buckets.bucket.key", format!("at most {MAX_KEY_BYTES} bytes")));
        }
        let current = self.current_window(&change.bucket)?.start;
        let start = change.window.unwrap_or(current);
        match self.accounts.find(&change.bucket, start) {
            Some(bucket) => {
                Ok(AdjustedBucket { window_start: start, adjusted: Some(self.accounts[bucket].adjusted()) })
            }
            None if start == current => Ok(AdjustedBucket { window_start: start, adjusted: None }),
            None => Err(Rejected::invalid("buckets.window", "the start of a current or open window")),
        }
    }

    /// The bucket that a change refers to. Opens the bucket if necessary.
    fn adjusted_bucket(&mut self, change: &BucketAdjustment) -> Result<BucketIndex, Rejected> {
        let current = self.current_window(&change.bucket)?.start;
        match self.accounts.find(&change.bucket, change.window.unwrap_or(current)) {
            Some(bucket) => Ok(bucket),
            None => self.current_bucket(&change.bucket),
        }
    }
}
