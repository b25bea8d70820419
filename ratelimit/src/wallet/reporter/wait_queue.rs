//! One local bucket's FIFO queue of the requests that wait for a lease. The module `wait` adds and serves them.
//!
//! New requests reserve without a lock, so they could take every grant and starve the waiters. A part of each grant is
//! therefore set aside ("kept") for the first waiter.

use super::local_bucket_state::LocalBucketState;
use crate::time::NodeTime;
use crate::unit::Amount;

/// What has delayed the requests that wait for a regional group's exact lease, since the queue was last empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueueDelay {
    None,
    /// The group had to fetch the amount. A refusal would now come late, so they also wait for refills.
    Loan {
        since: NodeTime,
    },
    /// They wait for refills, and no request joins them.
    Refill,
}

impl LocalBucketState {
    pub(super) fn join_queue(&mut self, ticket: u64, amount: Amount) {
        if self.waiting.insert(ticket, amount).is_none() {
            self.backlog = self.backlog.saturating_add(amount);
        }
    }

    pub(super) fn leave_queue(&mut self, ticket: u64) {
        if let Some(amount) = self.waiting.remove(&ticket) {
            self.backlog = if self.waiting.is_empty() { 0 } else { self.backlog.saturating_sub(amount) };
            self.keep_for_first(0); // Set aside no more than the new first waiter needs.
        }
        if self.waiting.is_empty() {
            self.queue_delay = QueueDelay::None;
        }
    }

    /// The amount that the first waiter needs, or 0.
    pub(super) fn first_waiting(&self) -> Amount {
        self.waiting.first_key_value().map_or(0, |(_, amount)| *amount)
    }

    pub(super) fn is_first(&self, ticket: u64) -> bool {
        self.waiting.first_key_value().is_some_and(|(first, _)| *first == ticket)
    }

    /// Sets aside up to `more` for the first waiter, but in total no more than that waiter needs.
    pub(super) fn keep_for_first(&self, more: Amount) {
        let balance = &self.current().handle.balance;
        balance.set_kept(balance.kept().saturating_add(more).min(self.first_waiting()));
    }
}
