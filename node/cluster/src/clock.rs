//! Clocks for leases and log entries. The lease clock keeps running during suspend and cannot be set.

use std::sync::Mutex;

use rustix::time::{ClockId, clock_gettime};
use tollgate_ratelimit::time::{NodeTime, Timestamp};

use crate::sync::lock;

/// Milliseconds since boot.
pub fn now() -> NodeTime {
    let now = clock_gettime(ClockId::Boottime);
    let (seconds, nanos) = (now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs());
    NodeTime(seconds * 1_000 + nanos / 1_000_000)
}

/// Wall-clock time in Unix milliseconds, ignoring temporary jumps. The leader uses it to timestamp log entries. If it
/// goes backwards, the ledger uses the previous timestamp instead.
pub fn stamp() -> Timestamp {
    static FILTER: Mutex<JumpFilter> = Mutex::new(JumpFilter { offset_ms: None, pending_jump: None });
    let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let wall_ms = i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX);
    let uptime_ms = i64::try_from(now().0).unwrap_or(i64::MAX);
    let at = lock(&FILTER).read(uptime_ms, wall_ms);
    Timestamp(at.unsigned_abs())
}

/// Filters wall-clock jumps by comparing with the boot clock. Cluster time never goes backwards, so a clock that is
/// briefly one hour ahead would keep budgets closed for that hour.
#[derive(Debug)]
struct JumpFilter {
    /// Wall-clock time minus boot-clock time.
    offset_ms: Option<i64>,
    /// An offset that is not accepted yet, and the uptime at which it was first seen.
    pending_jump: Option<(i64, i64)>,
}

/// A larger change of the offset between two readings is a jump.
const MAX_SLEW_MS: i64 = 500;
/// A jump that lasts this long is treated as intentional.
const ACCEPT_JUMP_AFTER_MS: i64 = 60_000;

impl JumpFilter {
    fn read(&mut self, uptime_ms: i64, wall_ms: i64) -> i64 {
        let is_near = |one: i64, other: i64| one.abs_diff(other) <= MAX_SLEW_MS.unsigned_abs();
        let observed = wall_ms - uptime_ms;
        let offset = *self.offset_ms.get_or_insert(observed);
        let since = match self.pending_jump {
            _ if is_near(observed, offset) => None,
            Some((other, since)) if is_near(observed, other) => Some(since),
            Some(_) | None => Some(uptime_ms),
        };
        self.pending_jump = since.map(|since| (observed, since));
        if since.is_none_or(|since| uptime_ms - since >= ACCEPT_JUMP_AFTER_MS) {
            (self.offset_ms, self.pending_jump) = (Some(observed), None);
            return wall_ms;
        }
        uptime_ms + offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_jump_is_accepted_only_if_it_persists() {
        const HOUR: i64 = 3_600_000;
        let mut filter = JumpFilter { offset_ms: None, pending_jump: None };
        #[rustfmt::skip]
        let rows = [
            // up      wall             read            why
            (0,        1_000_000,       1_000_000,      "the first reading"),
            (1_000,    1_001_300,       1_001_300,      "it is slewed"),
            (2_000,    1_002_300 + HOUR, 1_002_300,     "an hour ahead"),
            (7_000,    1_007_300 + HOUR, 1_007_300,     "still"),
            (8_000,    1_008_300,       1_008_300,      "and back"),
            (9_000,    1_009_300 + HOUR, 1_009_300,     "again"),
            (68_999,   1_069_299 + HOUR, 1_069_299,     "for nearly a minute"),
            (69_000,   1_069_300 + HOUR, 1_069_300 + HOUR, "the jump is accepted"),
            (70_000,   1_070_300 + HOUR, 1_070_300 + HOUR, "from then on"),
        ];
        for (up, wall, want, why) in rows {
            assert_eq!(filter.read(up, wall), want, "{why}");
        }
    }
}
