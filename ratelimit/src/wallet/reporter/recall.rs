//! Responds to a recall, which is the leader's request to return the unused part of a lease.
//!
//! The node keeps only what it is about to spend, and *withdraws* the rest: it makes that amount unspendable, and the
//! next batch returns it. A cooldown follows, in which the node asks for nothing in advance and returns any new
//! surplus.

use super::local_bucket_state::LocalBucketState;
use super::tracked::Role;
use crate::quota_state::RECALL_RETRY_MS;
use crate::time::NodeTime;
use crate::unit::Amount;

/// After a recall, a node keeps what it expects to spend in this time, and then checks again for a surplus.
/// Larger: the other node gets less, and later. Smaller: this node's own requests wait.
pub(super) const SURPLUS_CHECK_MS: u64 = 50;

impl LocalBucketState {
    /// Withdraws what recalled leases do not need now, and pauses restocking.
    pub(super) fn give_back_recalled(&mut self, now: NodeTime) {
        if self.is_sharing() {
            return; // A share shrinks to the size in the leader's response instead.
        }
        if self.current().recalled {
            // The leader has nothing to spare, so stop leasing in advance for running streams.
            self.local_bucket.streams.set_obtainable(0);
            self.quiet_until = now.plus(RECALL_RETRY_MS);
            self.recalled_until = now.plus(RECALL_RETRY_MS);
        }
        if self.has_surplus(now) {
            let lease = &self.current().handle.balance.lease;
            lease.withdraw(lease.avail().saturating_sub(self.amount_to_keep()));
        }
        for tracked in &mut self.leases {
            if tracked.recalled && tracked.role == Role::Next {
                tracked.role = Role::Ended;
            }
        }
    }

    /// Whether the lease has a surplus that other nodes need.
    pub(super) fn has_surplus(&self, now: NodeTime) -> bool {
        now < self.recalled_until
            && !self.is_sharing()
            && self.current().handle.balance.lease.avail() > self.amount_to_keep()
    }

    /// The amount to keep after a recall. A balance that is too small for the next request is useless here but may help
    /// another node, so none of it is kept.
    fn amount_to_keep(&self) -> Amount {
        let balance = &self.current().handle.balance;
        let next_request = if self.waiting.is_empty() { balance.typical() } else { self.first_waiting() };
        if balance.lease.avail() < next_request {
            0
        } else {
            self.demand.expected_in_ms(SURPLUS_CHECK_MS).max(self.backlog)
        }
    }
}
