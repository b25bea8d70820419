//! Regional quota: the global quota state (`lender`) lends to each regional group (`borrower`), which grants leases to
//! its region's nodes. The section "Regions" of `PROTOCOL.md` has the messages, and the rules that keep the two from
//! spending the same amount.

mod borrower;
mod bypass;
mod lender;
mod lifecycle;
mod messages;
mod rules;
mod withheld;

use std::collections::BTreeMap;

pub use self::borrower::Borrower;
pub(super) use self::borrower::UnconfirmedRestore;
pub use self::lender::{EndedGroup, Group, Phase};
pub(super) use self::lender::{GroupExtension, Lender};
pub use self::lifecycle::{NodeFacts, NodeState, PAIR_VOTERS, VOTERS};
pub(super) use self::messages::Urgency;
pub use self::messages::{Notice, Notices, RegionCommand, RegionReserves, Report, RestoredForfeit};
pub use self::rules::{GRANT_PERMIT_MS, Rules};
pub use self::withheld::MAX_REGIONS;
pub(super) use self::withheld::Reserves;
use super::QuotaState;
use super::command::NodeId;
use super::outcome::{LeaseNotification, Outcome};

/// After this long without contact, a group refills rolling buckets itself.
/// Larger: a partitioned region runs dry before it refills. Smaller: an election makes the global side cede its rate.
const DISCONNECTED_AFTER_MS: u64 = 8_000;
/// A group gives up its stock of rates once its last confirmed report is this old.
/// Larger: a lost region's users get their rate back later. Smaller: an election empties every stock.
const STOCK_EXPIRES_AFTER_MS: u64 = 5_000;
/// A group stops this long before its grant permit ends, because its clock may be behind.
/// Larger: a partitioned region stops earlier. Smaller: a slow clock spends an advance that is no longer withheld.
const SKEW_MS: u64 = 60_000;

impl QuotaState {
    /// Sets each node's region. This is not stored in snapshots, so every member must set it after restoring one, and
    /// at the same log positions.
    pub fn set_node_regions(&mut self, node_regions: BTreeMap<NodeId, String>) {
        self.node_regions = node_regions;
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
            RegionCommand::FollowUp { group, voters, report } => {
                self.apply_follow_up(*group, voters, report, notifications)
            }
            RegionCommand::Seal { group, by } => self.seal_pair(*group, *by),
            RegionCommand::ApplyNotices(notices) => self.apply_notices(notices, notifications),
            RegionCommand::Configure(rules) => self.configure(*rules),
            RegionCommand::ListSessions { group, by, sessions } => self.list_sessions(*group, *by, sessions),
            RegionCommand::RecoverRows { group, source, chunk, rows } => {
                self.recover_rows(*group, (*source, *chunk), rows)
            }
            RegionCommand::RestoreForfeits { group, report, forfeits } => {
                self.restore_group_forfeits(*group, *report, forfeits)
            }
        };
        result.map_or_else(Outcome::Rejected, |()| Outcome::Done)
    }
}
