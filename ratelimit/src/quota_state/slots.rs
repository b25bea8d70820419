//! Frees the concurrency slots of a dead node. Since data format 9.
//!
//! A concurrency limit is a budget whose leases count *slots*, one per running request. Other leases of a lost node are
//! forfeited, because it may have spent them. A slot is never spent, and a dead node's requests have ended with it, so
//! its slots are given back instead. If the node is only cut off, its requests keep running alongside those that take
//! its slots.

use std::collections::BTreeSet;

use super::QuotaState;
use super::accounts::LeaseIndex;
use super::command::{NodeId, SessionId};
use super::outcome::{LeaseNotification, Outcome};
use crate::budget::Budget;

impl QuotaState {
    /// The nodes that hold slots, among those for which `is_dead` is true.
    pub fn dead_slot_holders(&self, is_dead: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
        let mut holders = BTreeSet::new();
        for (id, session) in &self.sessions {
            if is_dead(session.node) && self.slot_leases(*id).next().is_some() {
                holders.insert(session.node);
            }
        }
        holders
    }

    /// Ends a node's leases on concurrency limits, and tells the nodes that wait for them.
    pub(super) fn release_slots(
        &mut self,
        node: NodeId,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Outcome {
        for session in self.sessions_of(node) {
            let leases: Vec<LeaseIndex> = self.slot_leases(session).collect();
            for lease in leases {
                let bucket = self.accounts[lease].bucket;
                self.end_lease(lease);
                self.notify_denied(bucket, notifications);
            }
        }
        Outcome::Done
    }

    /// The leases with which a node's session holds slots. A regional group returns those of its nodes itself.
    fn slot_leases(&self, session: SessionId) -> impl Iterator<Item = LeaseIndex> {
        self.accounts.leases_of(session).filter(move |lease| {
            let lease = &self.accounts[*lease];
            let budget = self.budget_by_id(self.accounts[lease.bucket].budget);
            !self.is_group(session) && lease.outstanding() > 0 && budget.is_some_and(Budget::has_slots)
        })
    }
}
