//! One lease of this node, and the totals already reported for it.

use std::sync::Arc;

use crate::ledger::command::LeaseId;
use crate::time::Span;
use crate::unit::{Amount, MOST_AMOUNT};
use crate::wallet::allotment::Leased;

/// The role of a lease in its allotment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Pays for requests now.
    Current,
    /// Pays for requests in the next window.
    Next,
    /// Only settles open reservations, and is then closed.
    Ended,
}

/// A lease's cumulative totals, as reported to the ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) settled: Amount,
    pub(super) overrun: Amount,
    pub(super) returned: Amount,
}

/// The reporter's record of a lease.
#[derive(Debug)]
pub(super) struct TrackedLease {
    pub(super) leased: Arc<Leased>,
    pub(super) role: Role,
    pub(super) window: Option<Span>,
    pub(super) told: Totals,
    /// The overrun that the ledger has covered. `restored` is the part of it added back to the allowance.
    pub(super) covered: Amount,
    pub(super) restored: Amount,
    /// The ledger has recalled the lease, and the node has not replied yet.
    pub(super) recalled: bool,
}

impl TrackedLease {
    pub(super) fn new(leased: Arc<Leased>, role: Role) -> Self {
        Self { leased, role, window: None, told: Totals::default(), covered: 0, restored: 0, recalled: false }
    }

    pub(super) fn id(&self) -> Option<LeaseId> {
        self.leased.id.get().copied()
    }

    /// The current totals. `withdrawn` is read first: that amount is already unspendable, so settled plus returned
    /// never exceeds granted.
    pub(super) fn totals(&self) -> Totals {
        let balance = &self.leased.balance;
        let returned = balance.lease.withdrawn();
        let settled = balance.lease.spent();
        Totals { settled, overrun: balance.overrun(), returned }
    }

    /// Applies the ledger's totals and returns the newly granted amount.
    pub(super) fn install(&mut self, granted: Amount, covered: Amount) -> Amount {
        let balance = &self.leased.balance;
        let more_covered = covered.saturating_sub(self.covered);
        self.covered = self.covered.max(covered);
        let restorable = balance.allowance.spent().saturating_sub(self.restored).min(more_covered);
        if restorable > 0 {
            self.restored += restorable;
            balance.allowance.refill(restorable);
        }
        balance.lease.grant(granted.min(MOST_AMOUNT))
    }

    /// The total taken from the lease and the allowance.
    pub(super) fn taken(&self) -> Amount {
        let [lease, allowance] =
            [&self.leased.balance.lease, &self.leased.balance.allowance].map(|account| {
                let parts = account.parts();
                parts.granted.saturating_sub(parts.withdrawn).saturating_sub(parts.avail)
            });
        lease.saturating_add(allowance)
    }

    /// The size of this balance's allowance, excluding what was restored after the ledger covered it.
    pub(super) fn lends(&self) -> Amount {
        let parts = self.leased.balance.allowance.parts();
        parts.granted.saturating_sub(parts.withdrawn).saturating_sub(self.restored)
    }

    pub(super) fn has_uncovered_loan(&self) -> bool {
        self.leased.balance.allowance.spent() > self.restored
    }
}
