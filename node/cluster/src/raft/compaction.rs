//! Decides when to write a snapshot and purge the log.
//!
//! A snapshot is due once the log has grown by the size of the last snapshot, so snapshots never cause more disk writes
//! than the log does. The log is retained from the second-newest snapshot: that snapshot can replace a corrupt newest
//! one, and a follower that was briefly offline needs no snapshot.

use std::time::Duration;

use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::state_machine::StateMachine;
use super::types::Types;
use crate::engine::log::Log;
use crate::snapshots::SnapshotStore;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The estimated size of an entry without its body. For entries written before this process started, only this overhead
/// is counted.
const ENTRY_OVERHEAD_BYTES: u64 = 128;
/// The minimum log growth that triggers a snapshot on a busy node.
const BUSY_THRESHOLD_BYTES: u64 = 4 << 20;
/// The minimum log growth that triggers a snapshot on a quiet node, so that its memory and disk usage stabilize within
/// minutes.
const QUIET_THRESHOLD_BYTES: u64 = 64 << 10;
/// A node counts as quiet once its last snapshot is this old.
const QUIET_AFTER: Duration = Duration::from_mins(1);

/// The newest snapshot, from which the log's growth is measured.
struct Baseline {
    /// The snapshot's log index, or `None` if there is no snapshot.
    index: Option<u64>,
    size_bytes: u64,
    /// When this task noticed the snapshot.
    noticed_at: Instant,
    /// The value of `Log::appended_bytes` at that time.
    appended_bytes: u64,
}

/// Runs until Raft stops.
pub(crate) async fn run(raft: Raft<Types, StateMachine>, log: Log, snapshots: SnapshotStore) {
    let mut baseline = Baseline { index: None, size_bytes: 0, noticed_at: Instant::now(), appended_bytes: 0 };
    loop {
        sleep(POLL_INTERVAL).await;
        let (snapshot_index, applied_index) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.snapshot.map(|at| at.index), metrics.last_applied.map(|at| at.index))
        };

        if snapshot_index != baseline.index {
            let noticed_at = Instant::now();
            let appended_bytes = log.appended_bytes();
            // `stored` is ordered newest first.
            let stored = snapshots.list().unwrap_or_default();
            let size_bytes =
                stored.first().and_then(|at| snapshots.snapshot(*at).ok()).map_or(0, |file| file.length());
            baseline = Baseline { index: snapshot_index, size_bytes, noticed_at, appended_bytes };
            if let Some(previous) = stored.get(1) {
                _ = raft.trigger().purge_log(previous.index).await;
            }
        }

        // The growth since the newest snapshot: the bodies that were appended, plus a fixed overhead per applied entry.
        let entries = applied_index.unwrap_or(0).saturating_sub(snapshot_index.unwrap_or(0));
        let grown_bytes = log.appended_bytes() - baseline.appended_bytes + entries * ENTRY_OVERHEAD_BYTES;
        if entries > 0 && is_due(grown_bytes, baseline.size_bytes, baseline.noticed_at.elapsed()) {
            let has_raft_stopped = raft.trigger().snapshot().await.is_err();
            if has_raft_stopped {
                return;
            }
        }
    }
}

/// Whether a snapshot is due. `grown_bytes` is the log growth since the last snapshot, which has the given `size` and
/// `age`.
fn is_due(grown_bytes: u64, size: u64, age: Duration) -> bool {
    let threshold = if age >= QUIET_AFTER { QUIET_THRESHOLD_BYTES } else { BUSY_THRESHOLD_BYTES };
    grown_bytes >= size.max(threshold)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_frequency_depends_on_state_size() {
        #[rustfmt::skip]
        let rows = [
            // grown  size     seconds
            (1 << 10, 1 << 10, 9_000, false, "idle"),
            (1 << 20, 1 << 10, 10,    false, "not yet"),
            (1 << 20, 1 << 10, 60,    true,  "quiet"),
            (4 << 20, 1 << 10, 2,     true,  "busy"),
            (1 << 29, 1 << 30, 9_000, false, "the log is cheaper than the state"),
            (1 << 30, 1 << 30, 2,     true,  "no longer"),
        ];
        for (grown, size, seconds, due, why) in rows {
            assert_eq!(is_due(grown, size, Duration::from_secs(seconds)), due, "{why}");
        }
    }
}
