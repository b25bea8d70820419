//! Decides when the request log, the incidents and the content store may delete a file for its age. A system clock that
//! jumps ahead must not wipe out the logs.
//!
//! Hiding an expired record can be undone, so reads use the current time, [`unix_ms`]. Deleting cannot, so it uses the
//! *trusted* time, which is the current time if other nodes have confirmed it. Otherwise the trusted time advances only
//! while the node runs. The rest is a *gap*, caused by downtime or a jump of the clock, and is trusted only after the
//! node has run with it for an hour. For example, a single node that was off for a week hides its expired records at
//! once, and deletes them an hour after its start.
//!
//! The trusted time is saved in a file. The newest record's time is no substitute, because it may be wrong too.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};
use tollgate_runtime::clock::{unix_ms, wall_ms};

use crate::disk;

const FILE: &str = "log-time";
const SAVE_INTERVAL: Duration = Duration::from_mins(1);
/// A smaller difference between two clocks is drift, not a jump.
const TOLERANCE_MS: u64 = 1_000;
/// How long the node must run with a gap before it counts for deletion.
const PROBATION_MS: u64 = HOUR_MS;
/// A file whose date is further ahead than this was dated by a wrong clock.
const MAX_AHEAD_MS: u64 = DAY_MS;

/// Tracks the trusted time of a data directory. The default tracks nothing, and trusts any time that it is given.
#[derive(Clone, Default)]
pub struct LogClock(Option<Arc<Mutex<Tracker>>>);

/// Decides which files are old enough to be deleted.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(crate) struct Expiry {
    pub(crate) now_ms: u64,
    trusted_ms: u64,
    /// The minimum age of files that are dated in the future. See `Observed::since_rewind_ms`.
    since_rewind_ms: u64,
}

/// Reads the clocks, and keeps `observed` up to date in memory and in `file`.
struct Tracker {
    file: PathBuf,
    /// Returns the current time if other nodes have confirmed it.
    confirmed_ms: fn() -> Option<u64>,
    observed: Observed,
    /// The instant up to which `observed` has counted the running time.
    counted: Instant,
    saved: Option<Instant>,
}

/// What the node knows about the passing of time. All times are in Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Observed {
    trusted_ms: u64,
    gap: Option<Gap>,
    /// The later of the wall clock and the confirmed time, at the previous reading.
    latest_ms: u64,
    /// How long the node has run since its clock was last set back. Records that are dated in the future were written
    /// before that, so they are at least this old.
    since_rewind_ms: u64,
}

/// A jump ahead of the trusted time that is not trusted yet.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Gap {
    /// What the trusted time becomes if the gap is accepted.
    time_ms: u64,
    /// How long the node has run with the gap.
    run_ms: u64,
}

/// The current time according to this node's wall clock and, if available, to the cluster.
#[derive(Clone, Copy)]
struct Reading {
    wall_ms: u64,
    confirmed_ms: Option<u64>,
}

impl LogClock {
    /// Opens the clock of a data directory. `confirmed_ms` returns the time if other nodes have confirmed it.
    pub fn open(data: &Path, confirmed_ms: fn() -> Option<u64>) -> Self {
        let file = data.join(FILE);
        let stored = fs::read(&file).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let observed = stored.unwrap_or_else(|| {
            // If there are logs but no stored time, all of their age is a gap.
            let has_logs = disk::LOGS.iter().any(|name| data.join(name).exists());
            Observed { trusted_ms: if has_logs { 0 } else { unix_ms() }, ..Observed::default() }
        });

        let mut tracker = Tracker { file, confirmed_ms, observed, counted: Instant::now(), saved: None };
        tracker.read();
        Self(Some(Arc::new(Mutex::new(tracker))))
    }

    /// Reads the clock. Only the default clock uses `given_ms`.
    pub(crate) fn expiry(&self, given_ms: u64) -> Expiry {
        let given = Expiry { now_ms: given_ms, trusted_ms: given_ms, since_rewind_ms: 0 };
        self.with_tracker(Tracker::read).unwrap_or(given)
    }

    /// The time before which records with this retention are hidden. The default clock hides none.
    pub(crate) fn hidden_before_ms(&self, retention_ms: u64) -> u64 {
        if self.0.is_some() { unix_ms().saturating_sub(retention_ms) } else { 0 }
    }

    /// Takes note of a file from another node. If it is dated in the future, its age is counted from now.
    pub(crate) fn note_inherited(&self, time_ms: u64) {
        self.with_tracker(|tracker| {
            if tracker.read().is_in_future(time_ms) {
                tracker.observed.since_rewind_ms = 0;
                tracker.save();
            }
        });
    }

    fn with_tracker<T>(&self, change: impl FnOnce(&mut Tracker) -> T) -> Option<T> {
        let mut tracker = self.0.as_ref()?.lock();
        Some(change(&mut tracker))
    }
}

impl Expiry {
    /// Whether a file whose records are all from before `end_ms` may be deleted. The date of a file from the future is
    /// wrong, so its age is counted from when the clock was set back.
    pub(crate) fn is_due(self, end_ms: u64, retention_ms: u64) -> bool {
        if self.is_in_future(end_ms) {
            self.since_rewind_ms >= retention_ms
        } else {
            end_ms.saturating_add(retention_ms) <= self.trusted_ms
        }
    }

    fn is_in_future(self, time_ms: u64) -> bool {
        time_ms > self.now_ms.saturating_add(MAX_AHEAD_MS)
    }
}

impl Tracker {
    /// Reads the clocks, and updates the trusted time.
    fn read(&mut self) -> Expiry {
        let reading = Reading { wall_ms: wall_ms(), confirmed_ms: (self.confirmed_ms)() };

        // Only whole milliseconds are counted. The rest is left for the next reading.
        let elapsed_ms = u64::try_from(self.counted.elapsed().as_millis()).unwrap_or(0);
        self.counted += Duration::from_millis(elapsed_ms);
        let previous_ms = self.observed.latest_ms;
        let expiry = self.observed.advance(elapsed_ms, reading);

        let has_jumped = previous_ms.abs_diff(self.observed.latest_ms) > HOUR_MS;
        if has_jumped || self.saved.is_none_or(|at| at.elapsed() >= SAVE_INTERVAL) {
            self.save();
        }
        expiry
    }

    fn save(&mut self) {
        self.saved = Some(Instant::now());
        let json = serde_json::to_vec(&self.observed).unwrap_or_default();
        let partial = self.file.with_extension("partial");
        // An outdated or damaged file delays deletion, which is safe.
        let _best_effort = fs::write(&partial, json).and_then(|()| fs::rename(&partial, &self.file));
    }
}

impl Reading {
    fn now_ms(self) -> u64 {
        self.confirmed_ms.unwrap_or(self.wall_ms)
    }
}

impl Observed {
    /// Takes a reading, after the node has run for `elapsed_ms` since the previous one.
    fn advance(&mut self, elapsed_ms: u64, reading: Reading) -> Expiry {
        let now_ms = reading.now_ms();
        let was_set_back = self.latest_ms > now_ms + HOUR_MS;
        self.since_rewind_ms = if was_set_back { 0 } else { self.since_rewind_ms + elapsed_ms };
        self.latest_ms = now_ms.max(reading.wall_ms);

        self.trusted_ms += elapsed_ms;
        let can_trust_now = reading.confirmed_ms.is_some() || now_ms <= self.trusted_ms + TOLERANCE_MS;
        if can_trust_now {
            self.trusted_ms = now_ms;
            self.gap = None;
        } else {
            self.run_with_gap(elapsed_ms, now_ms);
        }
        Expiry { now_ms, trusted_ms: self.trusted_ms, since_rewind_ms: self.since_rewind_ms }
    }

    /// Counts running time towards the gap, and trusts the gap once its probation is over. A second gap waits for the
    /// first, so that frequent restarts do not put off deletion for ever.
    fn run_with_gap(&mut self, elapsed_ms: u64, now_ms: u64) {
        let gap = match self.gap.take() {
            Some(gap) if gap.time_ms + elapsed_ms <= now_ms + TOLERANCE_MS => {
                Gap { time_ms: now_ms.min(gap.time_ms + elapsed_ms), run_ms: gap.run_ms + elapsed_ms }
            }
            // The gap is new, or the clock has gone back and no longer supports the previous one.
            Some(_) | None => Gap { time_ms: now_ms, run_ms: 0 },
        };
        if gap.run_ms >= PROBATION_MS {
            self.trusted_ms = gap.time_ms;
        } else {
            self.gap = Some(gap);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;
    const DAY: u64 = 24 * 60;

    #[test]
    fn a_gap_counts_after_an_hour_or_once_it_is_confirmed() {
        let mut observed = Observed { trusted_ms: 100 * MINUTE_MS, ..Observed::default() };
        #[rustfmt::skip]
        let rows = [
            // In minutes: ran, wall clock, confirmed, trusted
            (5,  105,     None,         105,    "the node has seen this time pass"),
            (0,  60_000,  None,         105,    "a boot with a wrong date"),
            (1,  60_001,  None,         106,    "only the running time counts"),
            (0,  60_002,  None,         106,    "another boot with that date"),
            (0,  110,     None,         106,    "the right date, after a short downtime"),
            (59, 169,     None,         165,    "the wrong date's probation does not count for it"),
            (0,  90_000,  None,         165,    "a jump"),
            (1,  90_001,  None,         170,    "the short downtime counts, but not the jump"),
            (0,  90_001,  None,         170,    "the jump's probation starts"),
            (60, 90_061,  None,         90_061, "and ends"),
            (0,  200,     None,         200,    "an earlier time deletes less, so it counts at once"),
            (0,  90_000,  Some(300),    300,    "the peers correct the clock"),
            (0,  70_000,  Some(70_000), 70_000, "the peers confirm a long downtime"),
        ];
        for (ran, wall, confirmed, trusted, why) in rows {
            let confirmed_ms = confirmed.map(|minutes: u64| minutes * MINUTE_MS);
            let expiry =
                observed.advance(ran * MINUTE_MS, Reading { wall_ms: wall * MINUTE_MS, confirmed_ms });
            assert_eq!(expiry.trusted_ms, trusted * MINUTE_MS, "{why}");
        }
    }

    #[test]
    fn a_file_that_is_dated_in_the_future_is_kept_for_its_retention() {
        let mut observed = Observed { since_rewind_ms: 90 * DAY_MS, ..Observed::default() };
        #[rustfmt::skip]
        let rows = [
            // In minutes: ran, wall clock
            (0,        9_000 * DAY, false, "the file is written under a wrong date"),
            (0,        100 * DAY,   false, "the clock is set back"),
            (29 * DAY, 129 * DAY,   false, "its retention is not over"),
            (DAY,      130 * DAY,   true,  "now it is"),
        ];
        for (ran, wall, is_due, why) in rows {
            let reading = Reading { wall_ms: wall * MINUTE_MS, confirmed_ms: None };
            let expiry = observed.advance(ran * MINUTE_MS, reading);
            assert_eq!(expiry.is_due(9_000 * DAY_MS, 30 * DAY_MS), is_due, "{why}");
        }
    }

    #[test]
    fn logs_without_a_stored_time_are_kept_also_after_a_restart() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join(disk::REQUESTS)).unwrap();
        let is_due = |confirmed_ms: fn() -> Option<u64>| {
            LogClock::open(data.path(), confirmed_ms).expiry(0).is_due(unix_ms() - 40 * DAY_MS, 30 * DAY_MS)
        };
        assert!(!is_due(|| None));
        assert!(!is_due(|| None));
        assert!(is_due(|| Some(unix_ms())));
        assert!(is_due(|| None), "the confirmed time was stored");
    }
}
