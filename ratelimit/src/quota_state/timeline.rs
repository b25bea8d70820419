//! Advances cluster time from the *stamps* of commands, which are readings of the leader's clock, and limits the damage
//! of a clock that was wrong.
//!
//! Cluster time never runs backwards by itself. If a node without peers starts with its date a month ahead, cluster
//! time jumps by a month, and stays ahead when the clock is right again. Since data format 9:
//!
//! - Time that is ahead keeps running, so that rate limits refill and windows end. It runs a little slowly, so a small
//!   lead disappears by itself.
//! - The buckets that a jump closes are remembered, so that `rewind` can reopen them with their spend.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::command::Command;
use super::legacy::OldRule;
use super::limits::MAX_BUCKETS;
use super::{ClosedWindow, QuotaState};
use crate::budget::BucketName;
use crate::clock_check::TOLERANCE_MS;
use crate::fault::{self, PlantedFault};
use crate::time::Timestamp;

/// A longer gap between two commands is downtime or a wrong clock. Larger: buckets that a smaller jump closes cannot be
/// reopened. Smaller: an idle leader's ticks, a minute apart, look like jumps.
const MIN_JUMP_MS: u64 = 2 * 60_000;
/// Time that is ahead advances by at most this much between two ticks, whatever the next leader's clock says.
/// Larger: a change of leader adds to the lead. Smaller: late ticks lose refills.
const MAX_STEP_MS: u64 = 3_000;
/// Time that is ahead runs slower than the leader's clock by one part in this many.
/// Larger: the lead lasts longer. Smaller: rate limits serve less meanwhile.
const SLOWDOWN_DIVISOR: u64 = 20;

/// The state for times at which a clock was wrong. It is empty otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Timeline {
    /// Set while cluster time is ahead.
    last_tick: Option<LastTick>,
    /// The most recent jump.
    jump: Option<Jump>,
    /// The buckets that jumps have closed, by the end of their window.
    skipped: BTreeMap<Timestamp, SkippedWindow>,
}

/// The leader's clock and the cluster time at the last tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct LastTick {
    stamp: Timestamp,
    now: Timestamp,
}

/// A gap between the times of two consecutive commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Jump {
    from: Timestamp,
    to: Timestamp,
}

/// The buckets of a window whose end a jump has skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SkippedWindow {
    /// The cluster time at which the window ends if the jumps were wrong. The buckets are kept until then.
    keep_until: Timestamp,
    buckets: Vec<SkippedBucket>,
}

/// A bucket that a jump has closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SkippedBucket {
    pub(super) name: BucketName,
    pub(super) totals: ClosedWindow,
}

impl Timeline {
    /// Remembers a bucket that is closing, if its window was current before the last jump and ended within it.
    pub(super) fn record_closed(&mut self, name: BucketName, totals: ClosedWindow) {
        let Some(jump) = self.jump else { return };
        let window = totals.window;
        let was_skipped = window.contains(jump.from) && window.end <= jump.to;
        // A window of a second or a minute is over before an operator could rewind.
        if !was_skipped || window.end.since(window.start) < MIN_JUMP_MS {
            return;
        }
        let keep_until = window.end.plus(jump.to.since(jump.from));
        let skipped =
            self.skipped.entry(window.end).or_insert(SkippedWindow { keep_until, buckets: Vec::new() });
        if skipped.buckets.len() < MAX_BUCKETS {
            skipped.buckets.push(SkippedBucket { name, totals });
        }
    }

    /// Drops the buckets whose windows have ended even if the jumps were wrong.
    pub(super) fn expire(&mut self, now: Timestamp) {
        self.skipped.retain(|_, skipped| now < skipped.keep_until);
    }

    /// The remembered buckets whose window contains `at`.
    pub(super) fn into_skipped_at(self, at: Timestamp) -> impl Iterator<Item = SkippedBucket> {
        let buckets = self.skipped.into_values().flat_map(|skipped| skipped.buckets);
        buckets.filter(move |bucket| bucket.totals.window.contains(at))
    }

    fn record_jump(&mut self, jump: Jump) {
        for skipped in self.skipped.values_mut() {
            skipped.keep_until = skipped.keep_until.plus(jump.to.since(jump.from));
        }
        self.jump = Some(jump);
    }
}

impl QuotaState {
    /// Sets the time at which `command` is applied. `stamp` is the leader's clock.
    pub(super) fn advance_time(&mut self, command: &Command, stamp: Timestamp) {
        // The simulator plants this bug to prove that it detects it. It is never planted in production.
        if fault::planted(PlantedFault::TimeRunsBack) {
            self.now = stamp;
            return;
        }
        // A regional group needs no recovery, because it is replaced if its time is ahead.
        if self.behavior.has(OldRule::TimeStopsWhileAhead) || self.is_regional() {
            self.now = self.now.max(stamp);
            return;
        }

        if stamp >= self.now {
            let is_first_command = self.now == Timestamp(0);
            if !is_first_command && stamp.since(self.now) > MIN_JUMP_MS {
                self.timeline.record_jump(Jump { from: self.now, to: stamp });
            }
            self.timeline.last_tick = None;
            self.now = stamp;
        } else if self.now.since(stamp) > TOLERANCE_MS {
            self.advance_while_ahead(command, stamp);
        }
    }

    /// Advances time by as much as the leader's clock has advanced since the last tick, less the slowdown.
    fn advance_while_ahead(&mut self, command: &Command, stamp: Timestamp) {
        if let Some(last_tick) = self.timeline.last_tick {
            let elapsed_ms = stamp.since(last_tick.stamp).min(MAX_STEP_MS);
            self.now = self.now.max(last_tick.now.plus(elapsed_ms - elapsed_ms / SLOWDOWN_DIVISOR));
        }
        if matches!(command, Command::Tick) {
            self.timeline.last_tick = Some(LastTick { stamp, now: self.now });
        }
    }
}
