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
use crate::snapshots::Shelf;

const LOOK: Duration = Duration::from_secs(2);
/// The overhead of an entry in addition to its body. Entries written before this process started count only this much.
const ENTRY_BYTES: u64 = 128;
/// The minimum log growth that triggers a snapshot on a busy node.
const BUSY_BYTES: u64 = 4 << 20;
/// The minimum log growth and snapshot age that trigger a snapshot on a quiet node, so that its memory and disk usage
/// stabilize within minutes.
const QUIET: (u64, Duration) = (64 << 10, Duration::from_mins(1));

/// Runs until Raft stops.
pub(crate) async fn keep(raft: Raft<Types, StateMachine>, log: Log, shelf: Shelf) {
    let (mut newest, mut size) = (None, 0);
    let (mut since, mut appended) = (Instant::now(), 0);
    loop {
        sleep(LOOK).await;
        let [snapshot, applied] = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            [metrics.snapshot, metrics.last_applied].map(|at| at.map(|at| at.index))
        };
        if snapshot != newest {
            (newest, since, appended) = (snapshot, Instant::now(), log.appended_bytes());
            let places = shelf.places().unwrap_or_default();
            size = places.first().and_then(|at| shelf.snapshot(*at).ok()).map_or(0, |file| file.length());
            if let Some(before) = places.get(1) {
                _ = raft.trigger().purge_log(before.index).await;
            }
        }
        let entries = applied.unwrap_or(0).saturating_sub(snapshot.unwrap_or(0));
        let grown = log.appended_bytes() - appended + entries * ENTRY_BYTES;
        if entries > 0 && is_due(grown, size, since.elapsed()) && raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

/// Whether a snapshot is due. `grown_bytes` is the log growth since the last snapshot, which has the given `size` and
/// `age`.
fn is_due(grown: u64, size: u64, since: Duration) -> bool {
    grown >= size.max(if since >= QUIET.1 { QUIET.0 } else { BUSY_BYTES })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_follow_their_size() {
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
