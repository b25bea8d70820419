//! Clocks for leases and log entries. The lease clock keeps running during suspend and cannot be set.
//!
//! Three times appear here. The *boot clock* (`NodeTime`) counts from boot and times the leases. The *wall clock* is
//! the system's Unix time, and can be wrong or jump. *Cluster time* is the corrected Unix time that the node uses. An
//! *offset* is a Unix time minus the boot clock, so it stays constant while no clock is set.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tollgate_ratelimit::clock_check::{Reading, TOLERANCE_MS};
use tollgate_ratelimit::time::{NodeTime, Timestamp};
use tollgate_runtime::clock::{boot_ms, correct, wall_ms};

use crate::state::State;

/// How far the replicated state's time may be ahead without needing a repair. While it is ahead, it runs 5 % slow, so
/// this lead disappears within twenty minutes.
const MAX_HARMLESS_LEAD: Duration = Duration::from_mins(1);

/// Milliseconds since boot.
pub fn now() -> NodeTime {
    NodeTime(boot_ms())
}

static CLOCK: Mutex<ClusterClock> = Mutex::new(ClusterClock {
    filter: JumpFilter { offset_ms: None, pending_jump: None },
    peer_offset_ms: None,
    is_verified: false,
    responses: 0,
});

/// The source of this process's cluster time.
struct ClusterClock {
    filter: JumpFilter,
    /// While the wall clock is wrong, the peers' time minus boot-clock time.
    peer_offset_ms: Option<i64>,
    /// Whether a comparison with the peers' clocks has confirmed the cluster time.
    is_verified: bool,
    /// The number of peers that took part in the last comparison.
    responses: usize,
}

/// Cluster time in Unix milliseconds: the wall clock without temporary jumps, or the peers' time if they disagree with
/// it. The leader uses it to timestamp log entries. If it goes backwards, the quota state uses the previous timestamp.
pub fn stamp() -> Timestamp {
    reading().cluster
}

/// The same as [`stamp`], for certificates and tokens.
pub(crate) fn system_time() -> SystemTime {
    to_system_time(stamp())
}

pub(crate) fn to_system_time(at: Timestamp) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(at.0)
}

/// Whether other nodes have confirmed [`stamp`]. A node that is alone has only its own clock.
pub fn is_confirmed_by_peers() -> bool {
    let clock = CLOCK.lock();
    clock.is_verified && clock.responses > 0
}

/// How far the time of the replicated state is ahead of [`stamp`].
pub(crate) fn lead(state: &State) -> Duration {
    Duration::from_millis(state.quota().now().since(stamp()))
}

/// Whether the time of the replicated state is too far ahead to wait until the lead disappears by itself.
pub(crate) fn is_far_ahead(state: &State) -> bool {
    lead(state) > MAX_HARMLESS_LEAD
}

/// The amount that is added to the wall clock because it disagrees with the peers' clocks, or 0.
pub fn correction_ms() -> i64 {
    let Reading { wall, cluster, .. } = reading();
    if CLOCK.lock().peer_offset_ms.is_some() { cluster.0.cast_signed() - wall.0.cast_signed() } else { 0 }
}

/// Reads this node's wall clock and cluster time.
pub(crate) fn reading() -> Reading {
    let wall_ms = i64::try_from(wall_ms()).unwrap_or(i64::MAX);
    let uptime_ms = i64::try_from(now().0).unwrap_or(i64::MAX);
    let mut clock = CLOCK.lock();
    let filtered = clock.filter.read(uptime_ms, wall_ms);
    let cluster = clock.peer_offset_ms.map_or(filtered, |offset_ms| uptime_ms + offset_ms);
    Reading {
        wall: Timestamp(wall_ms.unsigned_abs()),
        cluster: Timestamp(cluster.unsigned_abs()),
        is_verified: clock.is_verified,
    }
}

/// Whether the clock should be compared with the peers' clocks: it was never confirmed, it has jumped by more than the
/// tolerance, or the peers' time currently replaces it.
pub(crate) fn is_in_doubt() -> bool {
    let Reading { wall, cluster, is_verified } = reading();
    !is_verified || wall.0.abs_diff(cluster.0) > TOLERANCE_MS || CLOCK.lock().peer_offset_ms.is_some()
}

/// Uses the result of a comparison with the clocks of `responses` peers, made at the boot-clock time `at`. The result's
/// `cluster` is the time to use, and equals `wall` if the wall clock needs no correction. A correction applies to the
/// whole process.
pub(crate) fn adopt(Reading { wall, cluster, is_verified }: Reading, at: NodeTime, responses: usize) {
    let offset_ms = cluster.0.cast_signed() - at.0.cast_signed();
    let mut clock = CLOCK.lock();
    clock.is_verified = is_verified;
    clock.responses = responses;
    // The comparison either replaces the wall clock with the peers' time, or ends an earlier replacement.
    if cluster != wall {
        clock.peer_offset_ms = Some(offset_ms);
    } else if let Some(before_ms) = clock.peer_offset_ms.take() {
        // Continue from the peers' time. The filter accepts the wall clock now if it is close, or else once it is
        // stable.
        let is_close = before_ms.abs_diff(offset_ms) <= TOLERANCE_MS;
        clock.filter =
            JumpFilter { offset_ms: Some(if is_close { offset_ms } else { before_ms }), pending_jump: None };
    }
    correct(clock.peer_offset_ms);
}

/// Filters wall-clock jumps by comparing with the boot clock. Cluster time never goes backwards, so a clock that is
/// briefly one hour ahead would keep budgets closed for that hour.
#[derive(Debug)]
struct JumpFilter {
    /// Wall-clock time minus boot-clock time.
    offset_ms: Option<i64>,
    pending_jump: Option<Jump>,
}

/// A change of the wall clock that is not accepted yet.
#[derive(Clone, Copy, Debug)]
struct Jump {
    /// The offset that the wall clock has had since the jump.
    offset_ms: i64,
    /// The uptime at which the jump was first seen.
    since_ms: i64,
}

/// A larger change of the offset between two readings is a jump.
const MAX_SLEW_MS: i64 = 500;
/// A jump that lasts this long is treated as intentional.
const ACCEPT_JUMP_AFTER_MS: i64 = 60_000;

impl JumpFilter {
    /// Returns the wall-clock time, or during a jump that is not accepted yet, the time without that jump.
    fn read(&mut self, uptime_ms: i64, wall_ms: i64) -> i64 {
        let is_near = |one: i64, other: i64| one.abs_diff(other) <= MAX_SLEW_MS.unsigned_abs();
        let observed = wall_ms - uptime_ms;
        let offset = *self.offset_ms.get_or_insert(observed);

        if !is_near(observed, offset) {
            let jumped_at = match self.pending_jump {
                Some(jump) if is_near(observed, jump.offset_ms) => jump.since_ms,
                Some(_) | None => uptime_ms,
            };
            if uptime_ms - jumped_at < ACCEPT_JUMP_AFTER_MS {
                self.pending_jump = Some(Jump { offset_ms: observed, since_ms: jumped_at });
                return uptime_ms + offset;
            }
        }

        self.offset_ms = Some(observed);
        self.pending_jump = None;
        wall_ms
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
