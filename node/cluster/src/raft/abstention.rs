//! Keeps a node out of elections after its log lost its last entries.
//!
//! The node has acknowledged entries that it no longer has, so its vote could elect a candidate that lacks them. It
//! neither votes nor becomes a candidate until a leader has replicated the log up to the lost index.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::RaftStateMachine;

use super::types::RaftTypes;

/// The log index that this node must reach before it takes part in elections. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct Abstention(Arc<AtomicU64>);

impl Abstention {
    /// Abstains until the log reaches `index`.
    pub fn until(index: u64) -> Self {
        Self(Arc::new(AtomicU64::new(index)))
    }

    /// Returns the number of entries that are still missing, or `None` if the node may vote. Once none are missing,
    /// this also ends the abstention for good.
    pub fn missing_entries<C: RaftTypes, M: RaftStateMachine<C>>(&self, raft: &Raft<C, M>) -> Option<u64> {
        let last = raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        let missing = self.0.load(Ordering::Relaxed).saturating_sub(last);
        if missing == 0 {
            self.clear(); // A later truncation by a leader is not data loss.
            return None;
        }
        Some(missing)
    }

    /// Stops abstaining, even if entries are still missing.
    pub fn clear(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}
