//! The *backlog*: the rows of usage that a wallet has not reported yet. It grows while no leader responds, and while
//! the ledger's table has no room.
//!
//! A finished request always gets a row with its names. What bounds the backlog is admission: a wallet whose backlog is
//! full takes no new requests. The last part of the room is kept for consumers that have few rows, so that one consumer
//! with many end users or tags does not stop the others.

use super::Reporter;
use crate::quota_state::limits::MAX_BATCH_ROWS;
use crate::quota_state::rows::{Column, LedgerRoom, Row, RowKey};

/// With this many rows, all new requests are refused. They take about 400 MB of memory. Tests use a lower limit, so
/// that they can reach it.
pub(in crate::wallet) const MAX_BACKLOG_ROWS: usize = if cfg!(test) { 16_000 } else { 1_000_000 };
/// With this many rows, only consumers below `FAIR_SHARE_ROWS` are admitted.
pub(in crate::wallet) const LARGE_BACKLOG_ROWS: usize = MAX_BACKLOG_ROWS / 8 * 7;
const FAIR_SHARE_ROWS: usize = 100;

impl Reporter {
    /// While no leader responds, no report collects the rows of the shared state. This adds them to the backlog, where
    /// they count toward its limit. It also tells requests whether they need to call `has_room_for`.
    pub(super) fn update_backlog(&mut self) {
        let is_leader_silent = self.is_lost || self.in_flight.front().is_some_and(|flight| flight.copies > 1);
        if is_leader_silent && self.shared.has_large_stripe() {
            self.collect_rows();
        }
        self.shared.set_backlog_rows(self.rows.len());
    }

    /// Whether the consumer of `key` may start a request, although the backlog is large.
    pub(in crate::wallet) fn has_room_for(&self, key: &RowKey) -> bool {
        if self.rows.len() >= MAX_BACKLOG_ROWS {
            return false;
        }
        // Keys begin with the consumer, so its rows are adjacent.
        let consumer = key.value(Column::Consumer);
        let first =
            RowKey { consumer: consumer.to_owned(), model: String::new(), backend: String::new(), hour: 0 };
        let own = self.rows.range(first..).take_while(|(key, _)| key.value(Column::Consumer) == consumer);
        own.take(FAIR_SHARE_ROWS).count() < FAIR_SHARE_ROWS
    }

    /// Removes the rows for the next batch from the backlog. A draining wallet cannot wait for room in the ledger.
    pub(super) fn take_rows(&mut self) -> Vec<(RowKey, Row)> {
        if self.ledger_room == LedgerRoom::Scarce && !self.shared.is_draining() {
            return Vec::new();
        }
        let mut rows = Vec::with_capacity(self.rows.len().min(MAX_BATCH_ROWS));
        while rows.len() < MAX_BATCH_ROWS {
            let Some(row) = self.rows.pop_first() else { break };
            rows.push(row);
        }
        if self.rows.is_empty() {
            self.row_progress.mark_sent();
        }
        rows
    }
}
