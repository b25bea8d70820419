//! The role of a quota state: the global one lends to regional groups, and a regional one borrows from it. Both grant
//! leases to nodes in the same way.

use std::collections::BTreeMap;

use super::QuotaState;
use super::command::SessionId;
use super::regions::{Borrower, Group, Lender};

/// A quota state starts as a lender, and becomes a borrower with its first notices.
#[derive(Clone)]
pub(super) enum Role {
    Lender(Lender),
    Borrower(Box<Borrower>),
}

impl Default for Role {
    fn default() -> Self {
        Self::Lender(Lender::new())
    }
}

impl Role {
    pub(super) const fn as_lender_mut(&mut self) -> Option<&mut Lender> {
        match self {
            Self::Lender(lender) => Some(lender),
            Self::Borrower(_) => None,
        }
    }

    pub(super) fn as_borrower_mut(&mut self) -> Option<&mut Borrower> {
        match self {
            Self::Lender(_) => None,
            Self::Borrower(borrower) => Some(borrower),
        }
    }
}

impl QuotaState {
    /// The groups that this quota state lends to.
    pub const fn groups(&self) -> &BTreeMap<SessionId, Group> {
        &self.lender().groups
    }

    /// A regional quota state's record of its exchange with the global one.
    pub fn borrower(&self) -> Option<&Borrower> {
        match &self.role {
            Role::Lender(_) => None,
            Role::Borrower(borrower) => Some(borrower),
        }
    }

    pub(super) const fn is_regional(&self) -> bool {
        matches!(self.role, Role::Borrower(_))
    }

    pub(super) fn is_group(&self, session: SessionId) -> bool {
        self.groups().contains_key(&session)
    }

    /// What this quota state has lent, which is nothing if it is regional.
    pub(super) const fn lender(&self) -> &Lender {
        static NOTHING_LENT: Lender = Lender::new();
        match &self.role {
            Role::Lender(lender) => lender,
            Role::Borrower(_) => &NOTHING_LENT,
        }
    }

    pub(super) const fn lender_mut(&mut self) -> &mut Lender {
        self.role.as_lender_mut().expect("only the global quota state has groups")
    }

    pub(super) fn borrower_mut(&mut self) -> &mut Borrower {
        self.role.as_borrower_mut().expect("callers check that the quota state is regional")
    }
}
