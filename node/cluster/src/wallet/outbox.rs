//! A wallet's batches between their creation and their responses.

use std::collections::VecDeque;

use tokio::time::Instant;
use tollgate_ratelimit::journal::LastBatch;
use tollgate_ratelimit::quota_state::command::Batch;
use tollgate_ratelimit::time::NodeTime;

/// The batches that await a response, oldest first.
#[derive(Default)]
pub(super) struct Outbox {
    pub(super) batches: VecDeque<Outgoing>,
}

/// A batch that awaits a response.
pub(super) struct Outgoing {
    pub(super) batch: Batch,
    pub(super) created_at: NodeTime,
    /// When the wallet last returned the batch, for the first attempt or a retry.
    pub(super) polled_at: Instant,
    /// Whether it has yet to be sent since then.
    pub(super) is_due: bool,
    /// A count above 1 means that an earlier copy may have been applied.
    pub(super) send_count: u64,
}

impl Outbox {
    /// Adds a batch from the wallet, or marks it to be sent again.
    pub(super) fn put(&mut self, batch: Batch, now: NodeTime) {
        // The wallet gives its only batch a lower number if the leader has lost earlier ones.
        let is_renumbered = |known: &Outgoing| batch.sequence < known.batch.sequence;
        let position = match self.batches.front() {
            Some(oldest) if is_renumbered(oldest) => Some(0),
            Some(_) | None => self.batches.iter().position(|known| known.batch.sequence == batch.sequence),
        };
        let polled_at = Instant::now();
        if let Some(known) = position.and_then(|position| self.batches.get_mut(position)) {
            *known = Outgoing { batch, polled_at, is_due: true, ..*known };
        } else {
            self.batches.push_back(Outgoing {
                batch,
                created_at: now,
                polled_at,
                is_due: true,
                send_count: 0,
            });
        }
    }

    /// Removes the oldest batch, if it has this sequence number.
    pub(super) fn take(&mut self, sequence: u64) -> Option<Outgoing> {
        self.batches.pop_front_if(|oldest| oldest.batch.sequence == sequence)
    }

    /// Whether the rows in flight can have been applied before the session was lost. If their batch was sent once, the
    /// leader has refused it, and if it was never sent, the effect is the same.
    pub(super) fn fate_of_rows(&self) -> LastBatch {
        let is_unsure = |outgoing: &Outgoing| outgoing.send_count > 1 && !outgoing.batch.rows.is_empty();
        if self.batches.iter().any(is_unsure) { LastBatch::Unknown } else { LastBatch::Refused }
    }
}
