//! Quota by region. A region with enough nodes has a *group*: a ledger of its own that leases from the *world's* ledger, the
//! cluster's, and lends to the region's nodes.
//!
//! ```text
//!  wallets ── batches ──▶ the group's ledger ── reports ──▶ the world's ledger ◀── batches ── wallets of other regions
//!          ◀── answers ──     (borrower)     ◀── notices ──      (lender)
//! ```
//!
//! | word | means |
//! | --- | --- |
//! | advance | what a group may spend of any bucket of a budget before it has asked |
//! | claim | a group says that it took its advance of a bucket, which is a lease from then on |
//! | mandate | advances are of windows that begin before this time; reports renew it |
//! | reserve | what only one region may spend of each bucket, with a group or without one |
//!
//! Reports and notices are numbered, and each is applied once and in order. So they say what changed, not totals.
//!
//! 1. The world grants nothing of an advance that is not claimed, and a budget's advances together are at most its limit.
//! 2. The world withholds a larger advance before the group hears of it. Buckets that have no room for it are recalled first,
//!    so that the group opens them with the old one.
//! 3. The world withholds a smaller advance only after the group has heard of it and has claimed all that it took before.
//! 4. A group closes a bucket within its window only with a whole advance unspent, which it may then take again.
//! 5. A group that is cut off refills rolling buckets at its part of the rate. The world stops using that part before.

mod borrower;
mod lender;
mod messages;
mod withheld;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::borrower::Borrower;
pub use self::lender::{Group, MANDATE_MS, Phase};
pub(super) use self::messages::Urgency;
pub use self::messages::{Notice, Notices, RegionCommand, Report, Reserved};
pub use self::withheld::MOST_REGIONS;
use super::Ledger;
use super::command::{NodeId, SessionId};
use super::outcome::{Nudge, Outcome};
use crate::budget::BudgetId;
use crate::unit::Amount;

/// After so long without a word from the other side, a group refills rolling buckets by itself. Longer than an election.
const ALONE_AFTER_MS: u64 = 8_000;
/// A group ends its work so long before its mandate does: its clock may be behind.
const SKEW_MS: u64 = 60_000;

/// All that a ledger knows of regions. Empty in a cluster without groups and reserves, and then not in its snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Regions {
    reserved: BTreeMap<BudgetId, Reserved>,
    /// What regions with a reserve have spent, by bucket.
    spent: BTreeMap<u32, BTreeMap<String, Amount>>,
    /// In the world's ledger. A group is named by its session.
    groups: BTreeMap<SessionId, Group>,
    /// In a group's.
    borrower: Option<Box<Borrower>>,
}

impl Ledger {
    /// Says in which region each node stands. It is not in a snapshot: every member says it again after reading one, and after
    /// the same entries.
    pub fn place(&mut self, places: BTreeMap<NodeId, String>) {
        self.places = places;
    }

    /// The groups that this ledger lends to.
    pub const fn groups(&self) -> &BTreeMap<SessionId, Group> {
        &self.regions.groups
    }

    /// Its dealings with the world, if this is a group's ledger.
    pub fn borrower(&self) -> Option<&Borrower> {
        self.regions.borrower.as_deref()
    }

    pub(super) fn region_command(&mut self, command: &RegionCommand, nudges: &mut Vec<Nudge>) -> Outcome {
        let done = match command {
            RegionCommand::Reserve { name, reserved } => self.reserve(name, reserved, nudges),
            RegionCommand::Found { region, founder } => self.found_group(region, *founder),
            RegionCommand::Close { group } => self.close_group(*group),
            RegionCommand::GiveUp { group } => self.give_up_group(*group),
            RegionCommand::Release { group } => self.release_group(*group, nudges),
            RegionCommand::Report { group, voters, report } => {
                self.take_report(*group, voters, report, nudges)
            }
            RegionCommand::Hear(notices) => self.hear(notices, nudges),
        };
        done.map_or_else(Outcome::Rejected, |()| Outcome::Done)
    }
}

impl Regions {
    pub(super) fn is_group(&self, session: SessionId) -> bool {
        self.groups.contains_key(&session)
    }

    /// A bucket is closed, and its place may become another's.
    pub(super) fn forget_bucket(&mut self, slot: u32) {
        self.spent.remove(&slot);
        self.groups.values_mut().for_each(|group| _ = group.recalled.remove(&slot));
    }

    /// The same for a lease.
    pub(super) fn forget_lease(&mut self, session: SessionId, slot: u32) {
        if let Some(group) = self.groups.get_mut(&session) {
            group.leases.remove(&slot);
        }
    }
}
