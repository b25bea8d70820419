//! The global quota state's side of regional quota (see `regions` for the terms): creates, closes and abandons regional
//! groups. `advances` decides what each group may spend without asking, `reports` applies the groups' reports,
//! `lending` serves their requests for more, and `recalls` asks them to return amounts.
//!
//! A group sends numbered *reports*, and receives numbered *notices*. Its *grant permit* is the deadline until which it
//! may use its advances. It *claims* an advance by reporting that it took it. Until then, the advance is *withheld*
//! from other holders. A budget's *terms* are its definition and the group's advance on it.
//!
//! A group is identified by a session, here called `id`.

mod advance_size;
mod advances;
mod availability;
mod ceded_rates;
mod demand;
mod ended;
mod exemptions;
mod lending;
mod override_advances;
mod pairs;
mod recalls;
mod reports;
mod stock;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use self::advances::AdvanceState;
use self::demand::GroupDemand;
pub use self::ended::EndedGroup;
use self::exemptions::Exemptions;
use self::lending::GroupLease;
use self::override_advances::OverrideAdvances;
use self::stock::LentStock;
use super::messages::RestoredForfeit;
use super::messages::{Notice, NoticeKind, Notices};
use super::{MAX_REGIONS, SKEW_MS};
use crate::budget::BudgetId;
use crate::quota_state::QuotaState;
use crate::quota_state::accounts::{BucketIndex, LeaseIndex};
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

/// What the global quota state knows about the regional groups. A group is identified by its session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::quota_state) struct Lender {
    pub(in crate::quota_state) groups: BTreeMap<SessionId, Group>,
    pub(in crate::quota_state) demand: BTreeMap<SessionId, GroupDemand>,
    pub(in crate::quota_state) exemptions: Exemptions,
    /// Groups that ended while nodes may still have unreported rows for them.
    pub(in crate::quota_state) ended_groups: BTreeMap<SessionId, EndedGroup>,
}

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
    /// The group's advance on each budget that it knows.
    advances: BTreeMap<BudgetId, AdvanceState>,
    /// Budgets that changed since they were last sent to the group.
    changed: BTreeSet<BudgetId>,
    /// The region count for which the advances were computed. 0 forces a recomputation.
    regions: usize,
    /// Notices that the group has not confirmed yet.
    notices: VecDeque<Notice>,
    /// The number of notices that the group has confirmed.
    confirmed: u64,
    /// The last contact that both sides know of. This is when the last report was applied whose confirmation the group
    /// has confirmed in turn.
    confirmed_at: Timestamp,
    /// Whether the group counts as disconnected, and so may be refilling rolling buckets on its own.
    is_alone: bool,
    /// Buckets that the group was asked to claim.
    recalled: BTreeSet<BucketIndex>,
    /// The state of each of the group's leases, by lease index.
    leases: BTreeMap<LeaseIndex, GroupLease>,
    #[serde(skip)]
    pub(in crate::quota_state) extension: GroupExtension,
}

/// The fields of a [`Group`] that exist since data format 10. They have a snapshot section of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::quota_state) struct GroupExtension {
    /// `None` until the group was told to keep a stock.
    stock: Option<LentStock>,
    override_advances: BTreeMap<BudgetId, OverrideAdvances>,
    /// The member of a pair that finishes the group alone.
    sealed_by: Option<NodeId>,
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

impl Lender {
    pub(in crate::quota_state) const fn new() -> Self {
        Self {
            groups: BTreeMap::new(),
            demand: BTreeMap::new(),
            exemptions: BTreeMap::new(),
            ended_groups: BTreeMap::new(),
        }
    }

    /// Drops references to a closed bucket, whose index may be reused.
    pub(in crate::quota_state) fn forget_bucket(&mut self, bucket: BucketIndex) {
        for group in self.groups.values_mut() {
            group.recalled.remove(&bucket);
        }
    }

    /// Drops references to an ended lease, whose index may be reused.
    pub(in crate::quota_state) fn forget_lease(&mut self, session: SessionId, lease: LeaseIndex) {
        if let Some(group) = self.groups.get_mut(&session) {
            group.leases.remove(&lease);
            group.forget_stock(lease);
        }
        if let Some(demand) = self.demand.get_mut(&session) {
            demand.spent.remove(&lease);
        }
    }
}

impl Group {
    /// The next notices for a group that has applied `applied` of them, as many as fit into one log entry. `None` if
    /// `applied` is outside the queued range, which means that either side's replica is out of date.
    pub fn notices(&self, applied: u64) -> Option<Notices> {
        // The queue starts after the confirmed notices. The group may have applied some more since its last report.
        let skipped = usize::try_from(applied.checked_sub(self.confirmed)?).ok()?;
        let pending = self.notices.len().checked_sub(skipped)?;

        let mut notices = Vec::new();
        let mut weight = 0;
        for notice in self.notices.range(skipped..) {
            let has_definition = matches!(
                notice.0,
                NoticeKind::Terms { .. } | NoticeKind::Defined { .. } | NoticeKind::OverrideAdvances { .. }
            );
            weight += if has_definition { TERMS_WEIGHT } else { 1 };
            if weight > MAX_NOTICES {
                break;
            }
            notices.push(notice.clone());
        }
        Some(Notices { after: applied, is_complete: notices.len() == pending, notices })
    }

    /// When the group stops granting leases, unless its grant permit is renewed. It stops `SKEW_MS` before the permit
    /// ends, because its clock may be behind.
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
        // `last_session_id` holds the highest session ID that was issued so far.
        group.0 <= self.last_session_id && self.live_group(group).is_err()
    }

    /// Creates a group for a region. Does nothing if the region has a live one.
    pub(super) fn create_group(&mut self, region: &str, first_voter: NodeId) -> Result<(), Rejected> {
        if self.groups().values().any(|group| group.region == region && group.phase != Phase::Lost) {
            return Ok(());
        }
        if self.is_regional() || region.len() > MAX_NAME_BYTES {
            let expected = format!("at most {MAX_NAME_BYTES} bytes, in the global ledger");
            return Err(Rejected::invalid("region", expected));
        }
        if self.groups().len() >= MAX_REGIONS || !self.ensure_session_capacity() {
            return Err(Rejected::full("groups", MAX_REGIONS));
        }
        let incarnation = 0; // A group is not a process, so it has none.
        let id = self.add_session(NO_NODE, incarnation);
        let group = Group { region: region.to_owned(), voters: vec![first_voter], ..Group::default() };
        self.lender_mut().groups.insert(id, group);
        Ok(())
    }

    /// Starts an orderly shutdown. An open group is removed later, by its final report.
    pub(super) fn close_group(&mut self, id: SessionId) -> Result<(), Rejected> {
        match self.live_group(id)?.phase {
            Phase::Forming => self.remove_group(id), // No node has used the group.
            Phase::Open => {
                let group = self.group_mut(id);
                group.phase = Phase::Closing;
                group.push_notice(NoticeKind::Close);
                self.invalidate_advances_of(id);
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
        self.undo_stock_expiry(id);
        let group = self.group_mut(id);
        group.extension.stock = None;
        group.phase = Phase::Lost;
        group.notices = VecDeque::new();
        group.leases = BTreeMap::new();
        let reports = group.reports;
        let voters = group.voters.clone();
        // The usage that the group never reported can still be recovered.
        if !self.follows_format_3() {
            self.lender_mut().record_ended(id, reports, voters);
        }
        if let Some(session) = self.sessions.get_mut(&id) {
            session.status = SessionStatus::Superseded;
        }
        // The empty leases remain, to record that the advances of their buckets were claimed.
        for lease in self.accounts.leases_of(id).collect::<Vec<_>>() {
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
        // The freed advances may be enough for requests that were denied.
        let leased = self
            .accounts
            .buckets
            .iter()
            .filter(|(_, bucket)| bucket.leases > 0)
            .map(|(bucket_index, _)| bucket_index);
        for bucket_index in leased.collect::<Vec<_>>() {
            self.notify_denied(bucket_index, notifications);
        }
        Ok(())
    }

    /// Moves forfeits back into a group's leases, unless the report that they accompany was applied already.
    pub(super) fn restore_group_forfeits(
        &mut self,
        id: SessionId,
        report: u64,
        forfeits: &[RestoredForfeit],
    ) -> Result<(), Rejected> {
        if report != self.live_group(id)?.reports + 1 {
            return Ok(());
        }
        for restored in forfeits {
            let bucket = self.accounts.find(&restored.bucket, restored.start);
            if let Some(lease) = bucket.and_then(|bucket_index| self.accounts.lease_of(id, bucket_index)) {
                self.restore_lease(lease, restored.forfeit);
            }
        }
        Ok(())
    }

    /// Frees the advances of lost groups for windows that began after their grant permits ended.
    pub(in crate::quota_state) fn expire_lost_groups(&mut self) {
        let now = self.now;
        let lapsed =
            self.groups().iter().filter(|(_, group)| group.phase == Phase::Lost && group.until <= now);
        for id in lapsed.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.expire_advances_of(id);
        }
    }

    /// Frees the advances that a lost group cannot have spent in the current windows. Removes the group once it has no
    /// advance left.
    fn expire_advances_of(&mut self, id: SessionId) {
        let mut advances = std::mem::take(&mut self.group_mut(id).advances);
        let until = self.group_mut(id).until;
        let count_before = advances.len();
        advances.retain(|budget, state| state.withheld.amount > 0 && self.may_have_spent(*budget, until));
        if advances.is_empty() {
            self.remove_group(id);
            return;
        }

        // `abandon_group` left empty leases to mark the claimed buckets. End those whose advance was just freed.
        if advances.len() < count_before {
            let is_freed = |lease: &LeaseIndex| {
                !advances.contains_key(&self.accounts[self.accounts[*lease].bucket].budget)
            };
            for lease in self.accounts.leases_of(id).filter(is_freed).collect::<Vec<_>>() {
                self.end_lease(lease);
            }
            self.invalidate_advances();
        }
        self.group_mut(id).advances = advances;
    }

    /// Whether a lost group, whose grant permit ended at `until`, could have spent from the budget's current window.
    fn may_have_spent(&self, budget: BudgetId, until: Timestamp) -> bool {
        let Some(entry) = self.accounts.budgets.get(&budget) else { return false };
        let window = &entry.budget.window;
        // A rolling bucket refills, so what the group spent there no longer matters.
        if entry.deleted || matches!(window, Window::Rolling(_)) {
            return false;
        }
        window.span_at(self.now).is_some_and(|span| span.start < until)
    }

    pub(in crate::quota_state) fn remove_all_groups(&mut self) {
        for id in self.groups().keys().copied().collect::<Vec<_>>() {
            self.remove_group(id);
        }
        if let Some(lender) = self.role.as_lender_mut() {
            lender.ended_groups.clear();
        }
    }

    /// Removes a group and its session. Its advances become free, and what is left of its leases counts as spent.
    fn remove_group(&mut self, id: SessionId) {
        // The refill rates depend on the group's advances, so refill up to now at the old rates first.
        self.refill_fast_buckets();
        self.forget_exemptions(id);
        if self.is_group(id) {
            self.lender_mut().groups.remove(&id);
            self.lender_mut().demand.remove(&id);
            self.close_session(id);
            // Other groups may now get larger advances, and no part of a refill rate is left ("ceded") to this one.
            self.invalidate_advances();
            self.cede_rates(self.now);
        }
    }

    /// The group, unless it was abandoned or does not exist.
    fn live_group(&self, id: SessionId) -> Result<&Group, Rejected> {
        self.groups().get(&id).filter(|group| group.phase != Phase::Lost).ok_or(Rejected::UnknownSession)
    }

    fn group_mut(&mut self, id: SessionId) -> &mut Group {
        self.lender_mut().groups.get_mut(&id).expect("callers check that the group exists")
    }
}
