//! Clocks for leases and log entries. The lease clock keeps running during suspend and cannot be set.

use std::sync::{Mutex, PoisonError};

use rustix::time::{ClockId, clock_gettime};
use tollgate_ratelimit::time::{NodeTime, Timestamp};

/// Milliseconds since boot.
pub fn now() -> NodeTime {
    let now = clock_gettime(ClockId::Boottime);
    let (seconds, nanos) = (now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs());
    NodeTime(seconds * 1_000 + nanos / 1_000_000)
}

/// Wall-clock time in Unix milliseconds, ignoring temporary jumps. The leader uses it to timestamp log entries. If it
/// goes backwards, the ledger uses the previous timestamp instead.
pub fn stamp() -> Timestamp {
    static STEADY: Mutex<Steady> = Mutex::new(Steady { offset_ms: None, strange: None });
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let wall_ms = i64::try_from(since.as_millis()).unwrap_or(i64::MAX);
    let up_ms = i64::try_from(now().0).unwrap_or(i64::MAX);
    let at = STEADY.lock().unwrap_or_else(PoisonError::into_inner).read(up_ms, wall_ms);
    Timestamp(at.unsigned_abs())
}

/// Filters wall-clock jumps by comparing with the boot clock. Cluster time never goes backwards, so a clock that is
/// briefly one hour ahead would keep budgets closed for that hour.
#[derive(Debug)]
struct Steady {
    /// Wall-clock time minus boot-clock time.
    offset_ms: Option<i64>,
    /// An offset that is not accepted yet, and the uptime at which it was first seen.
    strange: Option<(i64, i64)>,
}

/// A larger change of the offset between two readings is a jump.
const SLEW_MS: i64 = 500;
/// A jump that lasts this long is treated as intentional.
const MEANT_MS: i64 = 60_000;

impl Steady {
    fn read(&mut self, up_ms: i64, wall_ms: i64) -> i64 {
        let is_near = |one: i64, other: i64| one.abs_diff(other) <= SLEW_MS.unsigned_abs();
        let seen = wall_ms - up_ms;
        let offset = *self.offset_ms.get_or_insert(seen);
        let since = match self.strange {
            _ if is_near(seen, offset) => None,
            Some((other, since)) if is_near(seen, other) => Some(since),
            Some(_) | None => Some(up_ms),
        };
        self.strange = since.map(|since| (seen, since));
        if since.is_none_or(|since| up_ms - since >= MEANT_MS) {
            (self.offset_ms, self.strange) = (Some(seen), None);
            return wall_ms;
        }
        up_ms + offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_jumps_is_followed_once_it_stays() {
        const HOUR: i64 = 3_600_000;
        let mut steady = Steady { offset_ms: None, strange: None };
        #[rustfmt::skip]
        let rows = [
            // up      wall             read            why
            (0,        1_000_000,       1_000_000,      "the first look"),
            (1_000,    1_001_300,       1_001_300,      "it is slewed"),
            (2_000,    1_002_300 + HOUR, 1_002_300,     "an hour ahead"),
            (7_000,    1_007_300 + HOUR, 1_007_300,     "still"),
            (8_000,    1_008_300,       1_008_300,      "and back"),
            (9_000,    1_009_300 + HOUR, 1_009_300,     "again"),
            (68_999,   1_069_299 + HOUR, 1_069_299,     "for nearly a minute"),
            (69_000,   1_069_300 + HOUR, 1_069_300 + HOUR, "it was meant"),
            (70_000,   1_070_300 + HOUR, 1_070_300 + HOUR, "from then on"),
        ];
        for (up, wall, want, why) in rows {
            assert_eq!(steady.read(up, wall), want, "{why}");
        }
    }
}
