//! Reports rows ahead of their interval, so that a reader of the ledger sees the requests that this node has served.
//!
//! Rows move from the shared state to the backlog in numbered *collections*, and from there into batches. Only one
//! batch in flight has rows. Once the leader applies the batch that emptied the backlog, it has all earlier collections.

use super::Reporter;
use crate::quota_state::rows::LedgerRoom;
use crate::time::NodeTime;

/// The min time between two collections that readers ask for.
/// Larger: readers wait longer. Smaller: a busy reader makes the log grow faster.
const MIN_COLLECTION_INTERVAL_MS: u64 = 100;

/// Stands for the rows that a wallet had at some time. See [`Wallet::report_rows`](crate::wallet::Wallet::report_rows).
#[derive(Clone, Copy, Debug)]
pub struct AwaitedRows {
    collection: u64,
}

/// The number of the last collection that has reached each stage.
#[derive(Debug, Default)]
pub(super) struct RowProgress {
    /// A reader waits for it.
    awaited: u64,
    /// It is in the backlog.
    collected: u64,
    /// All its rows are in batches.
    sent: u64,
    /// The leader has applied those batches.
    applied: u64,
}

impl RowProgress {
    /// A batch has taken the last rows of the backlog.
    pub(super) const fn mark_sent(&mut self) {
        self.sent = self.collected;
    }

    /// The leader has applied the batch that had rows.
    pub(super) const fn mark_applied(&mut self) {
        self.applied = self.sent;
    }

    /// The rows of a batch are back in the backlog.
    pub(super) const fn mark_unsent(&mut self) {
        self.sent = self.applied;
    }
}

impl Reporter {
    pub(in crate::wallet) fn report_rows(&mut self) -> Option<AwaitedRows> {
        let has_new_rows = self.shared.has_rows();
        let has_unreported_rows = has_new_rows || !self.rows.is_empty() || self.has_rows_in_flight();
        if !has_unreported_rows || self.ledger_room == LedgerRoom::Scarce {
            return None;
        }
        let collection = self.row_progress.collected + u64::from(has_new_rows);
        self.row_progress.awaited = collection;
        Some(AwaitedRows { collection })
    }

    pub(in crate::wallet) const fn has_reported(&self, rows: AwaitedRows) -> bool {
        self.row_progress.applied >= rows.collection
    }

    /// Whether a reader waits for rows that may be collected now.
    pub(super) fn is_early_report_due(&self, now: NodeTime) -> bool {
        let is_awaited = self.row_progress.awaited > self.row_progress.collected;
        is_awaited && now >= self.rows_at.plus(MIN_COLLECTION_INTERVAL_MS)
    }

    /// Moves the rows of the shared state to the backlog.
    pub(super) fn collect_rows(&mut self) {
        // An empty collection gets no number, because no batch would carry it.
        if self.shared.has_rows() {
            self.shared.collect(&mut self.rows);
            self.row_progress.collected += 1;
        }
    }

    pub(super) fn has_rows_in_flight(&self) -> bool {
        self.in_flight.iter().any(|flight| !flight.batch.rows.is_empty())
    }
}
