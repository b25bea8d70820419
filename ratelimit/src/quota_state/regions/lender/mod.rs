//! The global quota state's side of regional quota (see `regions` for the terms): creates, closes and abandons regional
//! groups. `advances` decides what each group may spend without asking, and `reports` applies the groups' reports.
//!
//! A group sends numbered *reports*, and receives numbered *notices*. Its *grant permit* is the deadline until which it
//! may use its advances. It *claims* an advance by reporting that it took it. Until then, the advance is *withheld*
//! from other holders.

mod advances;
mod demand;
mod exemptions;
mod reports;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use self::advances::AdvanceState;
pub(in crate::quota_state) use self::demand::GroupDemand;
pub(in crate::quota_state) use self::exemptions::Exemptions;
use self::reports::GroupLease;
use super::messages::{Notice, NoticeKind, Notices};
use super::{MAX_REGIONS, SKEW_MS};
use crate::budget::BudgetId;
use crate::quota_state::QuotaState;
use crate::quota_state::command::{NodeId, SessionId};
use crate::quota_state::limits::MAX_NAME_BYTES;
use crate::quota_state::outcome::{LeaseNotification, Rejected};
use crate::quota_state::session::SessionStatus;
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::Window;

/// A placeholder node ID for the sessions of groups.
const NO_NODE: NodeId = NodeId(u64::MAX);
/// Max notices per entry of a group's log. A budget definition can be large, so it counts as `TERMS_WEIGHT` notices.
const MAX_NOTICES: usize = 8_192;
const TERMS_WEIGHT: usize = 256;

/// The global quota state's record of a regional group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The region's name.
    pub region: String,
    /// The group's voters as of its last report. Before the first report, its bootstrap node.
    pub voters: Vec<NodeId>,
    /// The lifecycle phase.
    pub phase: Phase,
    /// The number of reports applied.
    pub reports: u64,
    /// The end of the group's grant permit.
    until: Timestamp,
    advances: BTreeMap<BudgetId, AdvanceState>,
    /// Budgets that changed since they were last sent to the group.
    changed: BTreeSet<BudgetId>,
    /// The region count for which the advances were computed. 0 forces a recomputation.
    regions: usize,
    /// Notices that the group has not confirmed yet.
    notices: VecDeque<Notice>,
    /// The number of notices that the group has confirmed.
    confirmed: u64,
    /// When this quota state applied the latest report that the group knows was applied.
    confirmed_at: Timestamp,
    /// Whether the group counts as disconnected, and so may be refilling rolling buckets on its own.
    is_alone: bool,
    /// Buckets that the group was asked to claim.
    pub(super) recalled: BTreeSet<u32>,
    pub(super) leases: BTreeMap<u32, GroupLease>,
}

/// The lifecycle phase of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The group's nodes are starting up.
    #[default]
    Forming,
    /// The group has the budgets and grants leases.
    Open,
    /// The group's nodes are moving back to the global quota state, and it is returning its balance.
    Closing,
    /// The group was abandoned. Its record is kept while an advance is withheld for it.
    Lost,
}

impl Group {
    /// The next notices for a regional quota state that has applied `applied` of them. `None` if this replica or that
    /// quota state is out of date.
    pub fn notices(&self, applied: u64) -> Option<Notices> {
        let known = usize::try_from(applied.checked_sub(self.confirmed)?).ok()?;
        let left = self.notices.len().checked_sub(known)?;
        let mut weight = 0;
        let fitting = self.notices.range(known..).take_while(|Notice(kind)| {
            weight += if matches!(kind, NoticeKind::Terms { .. } | NoticeKind::Defined { .. }) {
                TERMS_WEIGHT
            } else {
                1
            };
            weight <= MAX_NOTICES
        });
        let notices: Vec<Notice> = fitting.cloned().collect();
        Some(Notices { after: applied, is_complete: notices.len() == left, notices })
    }

    /// When the group stops granting leases, unless its grant permit is renewed.
    pub const fn expires_at(&self) -> Timestamp {
        Timestamp(self.until.0.saturating_sub(SKEW_MS))
    }

    /// By budget, the amount withheld for the group in each bucket that it has not claimed.
    pub fn advances(&self) -> impl Iterator<Item = (BudgetId, Amount)> {
        self.advances.iter().map(|(id, one)| (*id, one.withheld.amount)).filter(|(_, amount)| *amount > 0)
    }

    fn push_notice(&mut self, kind: NoticeKind) {
        self.notices.push_back(Notice(kind));
    }

    /// The total number of notices issued.
    fn notice_count(&self) -> u64 {
        self.confirmed + self.notices.len() as u64
    }
}

impl QuotaState {
    /// Whether a group was abandoned or has closed. False for a group that is newer than this replica.
    pub fn is_group_ended(&self, group: SessionId) -> bool {
        group.0 <= self.next_session && self.live_group(group).is_err()
    }

    pub(super) fn create_group(&mut self, region: &str, first_voter: NodeId) -> Result<(), Rejected> {
        if self.groups().values().any(|group| group.region == region && group.phase != Phase::Lost) {
            return Ok(());
        }
        if self.group_state().is_some() || region.len() > MAX_NAME_BYTES {
            let expected = format!("at most {MAX_NAME_BYTES} bytes, in the global ledger");
            return Err(Rejected::invalid("region", expected));
        }
        if self.groups().len() >= MAX_REGIONS || !self.ensure_session_capacity() {
            return Err(Rejected::full("groups", MAX_REGIONS));
        }
        let id = self.add_session(NO_NODE, 0);
        let group = Group { region: region.to_owned(), voters: vec![first_voter], ..Group::default() };
        self.regions.groups.insert(id, group);
        Ok(())
    }

    pub(super) fn close_group(&mut self, id: SessionId) -> Result<(), Rejected> {
        match self.live_group(id)?.phase {
            Phase::Forming => self.remove_group(id), // No node has used the group.
            Phase::Open => {
                let group = self.group_mut(id);
                group.phase = Phase::Closing;
                group.regions = 0; // Forces its advances to be recomputed.
                group.push_notice(NoticeKind::Close);
            }
            Phase::Closing | Phase::Lost => {}
        }
        Ok(())
    }

    /// Gives up a group that will never report again. Its leases count as spent, and its advances stay withheld.
    pub(super) fn abandon_group(&mut self, id: SessionId) -> Result<(), Rejected> {
        if self.live_group(id)?.phase == Phase::Forming {
            return self.close_group(id);
        }
        let group = self.group_mut(id);
        group.phase = Phase::Lost;
        group.notices = VecDeque::new();
        group.leases = BTreeMap::new();
        let reports = group.reports;
        let voters = group.voters.clone();
        if self.rules.is_some() {
            self.record_ended(id, reports, voters);
        }
        if let Some(session) = self.sessions.get_mut(&id) {
            session.status = SessionStatus::Superseded;
        }
        // The empty leases remain, to record that the advances of their buckets were claimed.
        for lease in self.leases_of(id).collect::<Vec<_>>() {
            self.count_as_spent(lease);
        }
        Ok(())
    }

    /// Removes an abandoned group at an operator's request, which frees its advances.
    pub(super) fn release_group(
        &mut self,
        id: SessionId,
        notifications: &mut Vec<LeaseNotification>,
    ) -> Result<(), Rejected> {
        if self.live_group(id).is_ok() {
            return Err(Rejected::invalid("group", "a group that was abandoned"));
        }
        self.remove_group(id);
        let refusing = self.buckets.iter().filter(|(_, bucket)| bucket.leases > 0).map(|(slot, _)| slot);
        for slot in refusing.collect::<Vec<_>>() {
            self.notify_denied(slot, notifications);
        }
        Ok(())
    }

    /// Frees the advances of lost groups for windows that began after their grant permits ended.
    pub(in crate::quota_state) fn expire_lost_groups(&mut self) {
        let now = self.now;
        let lapsed =
            self.groups().iter().filter(|(_, group)| group.phase == Phase::Lost && group.until <= now);
        for id in lapsed.map(|(id, _)| *id).collect::<Vec<_>>() {
            let mut advances = std::mem::take(&mut self.group_mut(id).advances);
            let until = self.group_mut(id).until;
            let before = advances.len();
            // Keep an advance only while the current window is one in which the group could have spent it. A rolling
            // bucket has refilled such spend.
            advances.retain(|budget, state| {
                let window =
                    self.budgets.get(budget).filter(|entry| !entry.deleted).map(|entry| &entry.budget.window);
                let span = window
                    .filter(|window| !matches!(window, Window::Rolling(_)))
                    .and_then(|one| one.span_at(now));
                state.withheld.amount > 0 && span.is_some_and(|span| span.start < until)
            });
            if advances.is_empty() {
                self.remove_group(id);
                continue;
            }
            // End the empty leases that recorded the claims of the advances that were just freed.
            if advances.len() < before {
                let is_over =
                    |lease: &u32| !advances.contains_key(&self.buckets[self.leases[*lease].bucket].budget);
                for lease in self.leases_of(id).filter(is_over).collect::<Vec<_>>() {
                    self.end_lease(lease);
                }
                self.invalidate_advances();
            }
            self.group_mut(id).advances = advances;
        }
    }

    pub(in crate::quota_state) fn remove_all_groups(&mut self) {
        for id in self.groups().keys().copied().collect::<Vec<_>>() {
            self.remove_group(id);
        }
        self.ended_groups.clear();
    }

    fn remove_group(&mut self, id: SessionId) {
        self.mint_fast_buckets();
        self.forget_exemptions(id);
        if self.regions.groups.remove(&id).is_some() {
            self.demand.remove(&id);
            self.close_session(id);
            self.invalidate_advances();
            self.cede_rates(self.now);
        }
    }

    fn live_group(&self, id: SessionId) -> Result<&Group, Rejected> {
        self.groups().get(&id).filter(|group| group.phase != Phase::Lost).ok_or(Rejected::UnknownSession)
    }

    fn group_mut(&mut self, id: SessionId) -> &mut Group {
        self.regions.groups.get_mut(&id).expect("callers check that the group exists")
    }

    /// The slot of a group's lease on a bucket. A group has at most one lease per bucket.
    fn lease_of(&self, group: SessionId, slot: u32) -> Option<u32> {
        self.bucket_leases(&self.buckets[slot])
            .find(|(_, lease)| lease.session == group)
            .map(|(lease, _)| lease)
    }
}
