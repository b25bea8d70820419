//! Retention of the ledger. A segment expires when all its rows are older than the cutoff day.
//!
//! An operator's change moves the cutoff at once. After that, it follows the cluster's time by at most one day per
//! hour, so a leader whose clock jumps ahead by a year does not delete a year of history.

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::time::{HOUR_MS, Timestamp};

use super::refused::Refused;
use crate::formats;

/// The shortest retention. It leaves time to export a segment and to back it up.
pub const MIN_DAYS: u32 = 7;
/// The longest retention.
pub const MAX_DAYS: u32 = 36_500;

/// How long segments are kept, and how far their deletion has progressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// The number of whole UTC days that are kept before today. `None` keeps everything.
    pub days: Option<u32>,
    /// The ledger is complete from this hour on. It is 0 until a segment expires.
    pub first_hour: u32,
    /// The first day that is kept.
    cutoff_day: u32,
    /// When the cutoff last moved.
    moved_at: Timestamp,
}

impl Retention {
    /// The retention after an operator sets it to `days`.
    #[must_use]
    pub fn with_days(self, days: Option<u32>, now: Timestamp) -> Self {
        Self { days, cutoff_day: target_day(days, now), moved_at: now, ..self }
    }

    /// The retention with its cutoff one day later, if that is due.
    pub fn advanced(self, now: Timestamp) -> Option<Self> {
        let is_due = self.cutoff_day < target_day(self.days, now) && now.since(self.moved_at) >= HOUR_MS;
        is_due.then(|| Self { cutoff_day: self.cutoff_day + 1, moved_at: now, ..self })
    }

    /// Keeps the cutoff where it is for an hour after `now`.
    pub(super) const fn pause(&mut self, now: Timestamp) {
        if self.days.is_some() {
            self.moved_at = now;
        }
    }

    /// Whether a segment that ends at this hour expires.
    pub const fn expires(&self, end_hour: u32) -> bool {
        self.days.is_some() && end_hour.div_ceil(24) <= self.cutoff_day
    }
}

/// Fails if a cluster with this data format cannot have a retention of `days`.
pub fn check(format: u32, days: Option<u32>) -> Result<(), Refused> {
    if format < formats::RETENTION {
        return Err(Refused::invalid(
            "retention",
            &format!("data format {} or newer", formats::RETENTION),
            format,
        ));
    }
    match days {
        Some(days) if !(MIN_DAYS..=MAX_DAYS).contains(&days) => {
            Err(Refused::invalid("retention", &format!("{MIN_DAYS} to {MAX_DAYS} days"), days))
        }
        Some(_) | None => Ok(()),
    }
}

/// The day that the cutoff should reach: `days` before today, counted from 1970. 0 if everything is kept.
fn target_day(days: Option<u32>, now: Timestamp) -> u32 {
    days.map_or(0, |days| now.day().saturating_sub(days))
}
