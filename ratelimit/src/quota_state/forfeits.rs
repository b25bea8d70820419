//! Forfeits that can be undone. Since data format 9.
//!
//! A node that has been absent for long is *written off*: the balance of its leases is forfeited, which counts it as
//! spent, but the leases stay open. If the node returns after all, its leases are *restored*, and the usage that it
//! then reports replaces the forfeit.
//!
//! An operator can also *return* forfeited amounts to their buckets. The lost node may have spent them, so this is the
//! operator's risk: usage that arrives afterwards is charged all the same, and any excess becomes debt.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::QuotaState;
use super::accounts::{BucketIndex, LeaseIndex};
use super::command::{NodeId, SessionId};
use super::outcome::{LeaseNotification, Outcome};
use super::regions::UnconfirmedRestore;
use super::session::SessionStatus;
use crate::budget::BudgetId;
use crate::time::{DAY_MS, Timestamp};
use crate::unit::Amount;

/// The leases of a node that was written off can be restored for this long. Larger: the state keeps the leases of
/// replaced machines longer. Smaller: a node that returns late leaves its forfeit counted as spent.
const RESTORABLE_MS: u64 = 7 * DAY_MS;
/// How long a return of forfeits is remembered.
/// Larger: it only costs memory. Smaller: a restored lease gives the same amount back twice.
const RETURN_MEMORY_MS: u64 = RESTORABLE_MS + DAY_MS;

/// What is needed to undo forfeits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Forfeits {
    /// The sessions that were written off and can still be restored.
    written_off: BTreeMap<SessionId, WriteOff>,
    /// When an operator last returned the forfeits of each budget.
    returned_at: BTreeMap<BudgetId, Timestamp>,
    /// In a regional quota state, the restored forfeits that the global quota state has yet to confirm.
    pub(super) unconfirmed: Vec<UnconfirmedRestore>,
}

/// The forfeits of one session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WriteOff {
    at: Timestamp,
    /// The forfeited amount, by lease.
    leases: BTreeMap<LeaseIndex, Amount>,
}

/// An amount that was forfeited from one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Forfeit {
    pub(super) amount: Amount,
    pub(super) at: Timestamp,
}

impl Forfeits {
    /// Drops the reference to an ended lease, whose index may be reused.
    pub(super) fn forget_lease(&mut self, session: SessionId, lease: LeaseIndex) {
        if let Some(write_off) = self.written_off.get_mut(&session) {
            write_off.leases.remove(&lease);
        }
    }

    /// Drops the reference to a session whose leases have all ended.
    pub(super) fn forget_session(&mut self, session: SessionId) {
        self.written_off.remove(&session);
    }

    /// The oldest session that is written off.
    pub(super) fn oldest_session(&self) -> Option<SessionId> {
        self.written_off.keys().next().copied()
    }

    /// Moves all times back by `by_ms`.
    pub(super) fn rewind(&mut self, by_ms: u64) {
        for write_off in self.written_off.values_mut() {
            write_off.at = write_off.at.minus(by_ms);
        }
        for at in self.returned_at.values_mut() {
            *at = at.minus(by_ms);
        }
    }
}

impl QuotaState {
    /// The absent nodes that still have to be written off.
    pub fn nodes_to_write_off(&self, is_absent: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
        let eligible = self.sessions.iter().filter(|(id, _)| self.can_write_off(**id));
        eligible.map(|(_, session)| session.node).filter(|node| is_absent(*node)).collect()
    }

    /// Whether a session is open and not written off yet. An active session is exempt, because its node is evidently
    /// running.
    fn can_write_off(&self, id: SessionId) -> bool {
        let Some(session) = self.sessions.get(&id) else { return false };
        let is_silent = matches!(session.status, SessionStatus::Fenced | SessionStatus::Superseded);
        is_silent && !self.is_group(id) && !self.forfeits.written_off.contains_key(&id)
    }

    /// Forfeits the leases of an absent node, in a way that its return undoes.
    pub(super) fn write_off(&mut self, node: NodeId) -> Outcome {
        for session in self.sessions_of(node) {
            if !self.can_write_off(session) {
                continue;
            }
            let mut leases = BTreeMap::new();
            for lease_index in self.accounts.leases_of(session).collect::<Vec<_>>() {
                let lease = &self.accounts[lease_index];
                let balance = lease.outstanding();
                if self.accounts.is_rolling(lease.bucket) {
                    // A rolling bucket refills what was forfeited, so restoring the lease would count it twice.
                    self.forfeit(lease_index);
                } else if balance > 0 {
                    self.count_as_spent(lease_index);
                    self.report_to_global(lease_index);
                    leases.insert(lease_index, balance);
                }
            }
            self.forfeits.written_off.insert(session, WriteOff { at: self.now, leases });
        }
        Outcome::Done
    }

    /// In a regional quota state, has the next report include the lease's bucket.
    fn report_to_global(&mut self, lease: LeaseIndex) {
        if self.is_regional() {
            self.mark_changed(self.accounts[lease].bucket);
        }
    }

    /// Restores the leases of a session if it was written off. Call this when its node is heard from.
    pub(super) fn restore_session(&mut self, session: SessionId) {
        let Some(write_off) = self.forfeits.written_off.remove(&session) else { return };
        for (lease, amount) in write_off.leases {
            let forfeit = Forfeit { amount, at: write_off.at };
            // A regional group must also undo the forfeit that it has reported. If it cannot, the forfeit stays.
            let is_regional = self.is_regional();
            if is_regional && !self.unreport_forfeit(self.accounts[lease].bucket, forfeit) {
                continue;
            }
            self.restore_lease(lease, forfeit);
        }
    }

    /// Moves a forfeited amount back into its lease.
    pub(super) fn restore_lease(&mut self, lease: LeaseIndex, forfeit: Forfeit) {
        let bucket = self.accounts[lease].bucket;
        let budget = self.accounts[bucket].budget;
        let amount = forfeit.amount.min(self.accounts[lease].settled());

        // What an operator has returned no longer counts as spent, so it cannot be taken off the spend again.
        let was_returned = self.forfeits.returned_at.get(&budget).is_some_and(|at| *at >= forfeit.at);
        let still_forfeited = if was_returned { 0 } else { amount.min(self.accounts.forfeited_in(bucket)) };
        self.accounts.restore(lease, amount, still_forfeited);
    }

    /// Returns the forfeited amounts of one budget, or of all, to their open buckets.
    pub(super) fn return_forfeits(
        &mut self,
        budget: Option<BudgetId>,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Outcome {
        let is_selected =
            |bucket: &BucketIndex| budget.is_none_or(|budget| self.accounts[*bucket].budget == budget);
        let buckets: Vec<BucketIndex> = self.accounts.buckets_with_forfeits().filter(is_selected).collect();
        for bucket in buckets {
            let amount = self.accounts.forfeited_in(bucket);
            self.refill(bucket);
            // A rolling bucket may have refilled since the forfeit, and must not grow beyond its capacity.
            let refilled =
                amount.saturating_sub(self.accounts[bucket].missing(self.accounts.rule_of(bucket)));
            self.accounts.remove_supply(bucket, refilled);
            self.accounts.cancel_forfeit(bucket, amount);
            self.forfeits.returned_at.insert(self.accounts[bucket].budget, self.now);

            self.send_availability(bucket);
            self.notify_all_denied(bucket, notifications);
            self.close_if_over(bucket);
        }
        Outcome::Done
    }

    /// Ends the leases that can no longer be restored, and drops the records that are no longer needed.
    pub(super) fn expire_forfeits(&mut self) {
        let now = self.now;
        let is_expired = |write_off: &WriteOff| now.since(write_off.at) >= RESTORABLE_MS;
        let expired = self.forfeits.written_off.iter().filter(|(_, write_off)| is_expired(write_off));
        for session in expired.map(|(session, _)| *session).collect::<Vec<_>>() {
            self.forget_session(session);
        }
        self.forfeits.returned_at.retain(|_, at| now.since(*at) < RETURN_MEMORY_MS);
        self.drop_confirmed_restores();
    }
}
