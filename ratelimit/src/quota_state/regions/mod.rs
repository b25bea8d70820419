//! Regional quota. A region with enough nodes has a *group*: its own quota state, which leases from the cluster's
//! *global* quota state and grants leases to the region's nodes.
//!
//! ```text
//!  wallets ── batches ──▶ regional state ── reports ──▶ global state ◀── batches ── wallets of other regions
//!          ◀─ responses ─ (`group_state`) ◀─ notices ──  (`lender`)
//! ```
//!
//! | term | meaning |
//! | --- | --- |
//! | advance | the amount that a group may spend from any bucket of a budget without asking |
//! | group state | a regional quota state's record of its exchange with the global one |
//! | claim | a group's report that it took its advance of a bucket, which turns the advance into a lease |
//! | grant permit | a deadline that reports renew; advances apply only to windows that begin before it |
//! | reserve | the part of each bucket that only one region may spend, with or without a group |
//!
//! Reports and notices are numbered and applied exactly once, in order. They therefore carry deltas, not totals.
//!
//! These rules keep a group and the global quota state from spending the same amount. To *withhold* an advance is to
//! keep it out of grants to others.
//!
//! 1. The global quota state never grants an unclaimed advance to others. A budget's advances total at most its limit.
//! 2. The global quota state withholds a larger advance before it notifies the group. Buckets that cannot fit the
//!    larger advance are recalled first, so that the group opens them with the old one.
//! 3. The global quota state withholds less only after the group has confirmed the smaller advance and claimed
//!    everything that it took before.
//! 4. A group closes a bucket before its window ends only with a full advance unspent, which it may then take again.
//! 5. A disconnected group refills rolling buckets at its share of the rate. The global quota state stops using that
//!    share first. A bucket that fills within seconds is always refilled by whoever holds it (see `shares`).
//! 6. Advances do not apply to a bucket whose override is below the budget's limit (see `lender::exemptions`).

mod bypass;
mod ended;
mod group_state;
mod lender;
mod lifecycle;
mod messages;
mod rules;
mod withheld;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::ended::EndedGroup;
pub use self::group_state::GroupState;
pub(super) use self::group_state::UnconfirmedRestore;
pub(super) use self::lender::{Exemptions, GroupDemand};
pub use self::lender::{Group, Phase};
pub use self::lifecycle::{NodeFacts, NodeState, VOTERS};
pub(super) use self::messages::Urgency;
pub use self::messages::{Notice, Notices, RegionCommand, RegionReserves, Report, RestoredForfeit};
pub use self::rules::{GRANT_PERMIT_MS, Rules};
pub use self::withheld::MAX_REGIONS;
use super::QuotaState;
use super::accounts::{BucketIndex, LeaseIndex};
use super::command::{NodeId, SessionId};
use super::outcome::{LeaseNotification, Outcome};
use crate::budget::BudgetId;
use crate::unit::Amount;

/// After this long without contact, a group refills rolling buckets itself. Longer than a leader election.
const DISCONNECTED_AFTER_MS: u64 = 8_000;
/// A group stops this long before its grant permit ends, because its clock may be behind.
const SKEW_MS: u64 = 60_000;

/// A quota state's regional state. In a cluster without groups or reserves, it is empty and omitted from snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Regions {
    /// By budget, the reserve of each region.
    reserved: BTreeMap<BudgetId, RegionReserves>,
    /// By bucket, the spend of each region that has a reserve.
    spent: BTreeMap<BucketIndex, BTreeMap<String, Amount>>,
    /// Only in the global quota state. A group is identified by its session.
    groups: BTreeMap<SessionId, Group>,
    /// Only in a regional quota state.
    group_state: Option<Box<GroupState>>,
}

impl QuotaState {
    /// Sets each node's region. This is not stored in snapshots, so every member must set it after restoring one, and
    /// at the same log positions.
    pub fn set_node_regions(&mut self, node_regions: BTreeMap<NodeId, String>) {
        self.node_regions = node_regions;
    }

    /// The groups that this quota state lends to.
    pub const fn groups(&self) -> &BTreeMap<SessionId, Group> {
        &self.regions.groups
    }

    /// The group's record of its exchange with the global quota state. `None` unless this is a regional quota state.
    pub fn group_state(&self) -> Option<&GroupState> {
        self.regions.group_state.as_deref()
    }

    pub(super) fn region_command(
        &mut self,
        command: &RegionCommand,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Outcome {
        let result = match command {
            RegionCommand::Reserve { name, reserved } => self.set_reserves(name, reserved, notifications),
            RegionCommand::CreateGroup { region, first_voter } => self.create_group(region, *first_voter),
            RegionCommand::Close { group } => self.close_group(*group),
            RegionCommand::GiveUp { group } => self.abandon_group(*group),
            RegionCommand::Release { group } => self.release_group(*group, notifications),
            RegionCommand::Report { group, voters, report } => {
                self.apply_report(*group, voters, report, notifications)
            }
            RegionCommand::ApplyNotices(notices) => self.apply_notices(notices, notifications),
            RegionCommand::Configure(rules) => self.configure(*rules),
            RegionCommand::ListSessions { group, by, sessions } => self.list_sessions(*group, *by, sessions),
            RegionCommand::RecoverRows { group, source, part, rows } => {
                self.recover_rows(*group, (*source, *part), rows)
            }
            RegionCommand::RestoreForfeits { group, report, forfeits } => {
                self.restore_group_forfeits(*group, *report, forfeits)
            }
        };
        result.map_or_else(Outcome::Rejected, |()| Outcome::Done)
    }
}

impl Regions {
    pub(super) fn is_group(&self, session: SessionId) -> bool {
        self.groups.contains_key(&session)
    }

    /// Drops references to a closed bucket, whose index may be reused.
    pub(super) fn forget_bucket(&mut self, bucket: BucketIndex) {
        self.spent.remove(&bucket);
        for group in self.groups.values_mut() {
            group.recalled.remove(&bucket);
        }
    }

    /// Drops references to an ended lease, whose index may be reused.
    pub(super) fn forget_lease(&mut self, session: SessionId, lease: LeaseIndex) {
        if let Some(group) = self.groups.get_mut(&session) {
            group.leases.remove(&lease);
        }
    }
}
