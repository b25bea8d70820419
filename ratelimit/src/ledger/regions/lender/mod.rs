//! The world's side: groups are founded, closed and given up here. `advances` says what each may take unasked, and `reports`
//! books what it tells.

mod advances;
mod reports;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

pub use self::advances::MANDATE_MS;
use self::advances::Promised;
use self::reports::Lent;
use super::messages::{Notice, Notices, Told};
use super::{MOST_REGIONS, SKEW_MS};
use crate::budget::BudgetId;
use crate::ledger::Ledger;
use crate::ledger::command::{NodeId, SessionId};
use crate::ledger::limits::MOST_NAME_BYTES;
use crate::ledger::outcome::{Nudge, Rejected};
use crate::ledger::session::Standing;
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::window::Window;

/// The node of groups' sessions. No node has this number.
const NO_NODE: NodeId = NodeId(u64::MAX);
/// Notices in one entry of a group's log. A budget counts for many, since it may be long.
const MOST_NOTICES: usize = 8_192;
const TERMS_WEIGHT: usize = 256;

/// A region's group, as the world knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Whose.
    pub region: String,
    /// The nodes that keep its log, as of its last report. Before the first one: its founder.
    pub voters: Vec<NodeId>,
    /// How far it is.
    pub phase: Phase,
    /// How many of its reports were applied.
    pub reports: u64,
    /// Its mandate.
    until: Timestamp,
    advances: BTreeMap<BudgetId, Promised>,
    /// Budgets that changed since it was last told of them.
    changed: BTreeSet<BudgetId>,
    /// For how many regions its advances were worked out. 0: they are to be worked out again.
    regions: usize,
    /// Those that it has not confirmed, and how many came before them.
    notices: VecDeque<Notice>,
    confirmed: u64,
    /// When the last report was applied that it knows to be applied.
    confirmed_at: Timestamp,
    /// Whether it may be refilling rolling buckets by itself.
    is_alone: bool,
    /// Buckets that it was asked to claim.
    pub(super) recalled: BTreeSet<u32>,
    pub(super) leases: BTreeMap<u32, Lent>,
}

/// A group's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Its nodes are getting ready.
    #[default]
    Forming,
    /// It knows the budgets, and lends.
    Open,
    /// Its nodes go back to the world's ledger, and it gives back what it has.
    Closing,
    /// It was given up. It is remembered while something is withheld for it.
    Lost,
}

impl Group {
    /// The next notices for a ledger that has `heard` so many. None if this replica is older than those, or the ledger is.
    pub fn notices(&self, heard: u64) -> Option<Notices> {
        let known = usize::try_from(heard.checked_sub(self.confirmed)?).ok()?;
        let (left, mut weight) = (self.notices.len().checked_sub(known)?, 0);
        let fitting = self.notices.range(known..).take_while(|Notice(told)| {
            weight += if matches!(told, Told::Terms { .. }) { TERMS_WEIGHT } else { 1 };
            weight <= MOST_NOTICES
        });
        let notices: Vec<Notice> = fitting.cloned().collect();
        Some(Notices { after: heard, is_all: notices.len() == left, notices })
    }

    /// When it stops lending, unless it hears of the world before.
    pub const fn ends(&self) -> Timestamp {
        Timestamp(self.until.0.saturating_sub(SKEW_MS))
    }

    /// What is withheld for it of each bucket that it has not claimed.
    pub fn advances(&self) -> impl Iterator<Item = (BudgetId, Amount)> {
        self.advances.iter().map(|(id, one)| (*id, one.withheld.amount)).filter(|(_, amount)| *amount > 0)
    }

    fn tell(&mut self, told: Told) {
        self.notices.push_back(Notice(told));
    }

    /// How many notices there were.
    fn told(&self) -> u64 {
        self.confirmed + self.notices.len() as u64
    }
}

impl Ledger {
    /// Whether a group was given up or has closed. Not so for one that is newer than this replica.
    pub fn is_over(&self, group: SessionId) -> bool {
        group.0 <= self.next_session && self.live_group(group).is_err()
    }

    pub(super) fn found_group(&mut self, region: &str, founder: NodeId) -> Result<(), Rejected> {
        if self.groups().values().any(|group| group.region == region && group.phase != Phase::Lost) {
            return Ok(());
        }
        if self.borrower().is_some() || region.len() > MOST_NAME_BYTES {
            return Err(Rejected::invalid(
                "region",
                format!("at most {MOST_NAME_BYTES} bytes, in the world's ledger"),
            ));
        }
        if self.groups().len() >= MOST_REGIONS || !self.has_room_for_session() {
            return Err(Rejected::full("groups", MOST_REGIONS));
        }
        let id = self.add_session(NO_NODE, 0);
        let group = Group { region: region.to_owned(), voters: vec![founder], ..Group::default() };
        self.regions.groups.insert(id, group);
        Ok(())
    }

    pub(super) fn close_group(&mut self, id: SessionId) -> Result<(), Rejected> {
        match self.live_group(id)?.phase {
            Phase::Forming => self.remove_group(id), // No node has used it.
            Phase::Open => {
                let group = self.group(id);
                (group.phase, group.regions) = (Phase::Closing, 0);
                group.tell(Told::Close);
            }
            Phase::Closing | Phase::Lost => {}
        }
        Ok(())
    }

    pub(super) fn give_up_group(&mut self, id: SessionId) -> Result<(), Rejected> {
        if self.live_group(id)?.phase == Phase::Forming {
            return self.close_group(id);
        }
        let group = self.group(id);
        (group.phase, group.notices, group.leases) = (Phase::Lost, VecDeque::new(), BTreeMap::new());
        if let Some(session) = self.sessions.get_mut(&id) {
            session.standing = Standing::Superseded;
        }
        // They stay, empty, to say that their buckets' advances were claimed.
        for lease in self.leases_of(id).collect::<Vec<_>>() {
            self.count_as_spent(lease);
        }
        Ok(())
    }

    pub(super) fn release_group(&mut self, id: SessionId, nudges: &mut Vec<Nudge>) -> Result<(), Rejected> {
        if self.live_group(id).is_ok() {
            return Err(Rejected::invalid("group", "one that was given up"));
        }
        self.remove_group(id);
        let refusing = self.buckets.iter().filter(|(_, bucket)| bucket.leases > 0).map(|(slot, _)| slot);
        for slot in refusing.collect::<Vec<_>>() {
            self.tell_denied(slot, nudges);
        }
        Ok(())
    }

    /// Frees lost groups' advances of windows that began after their mandates.
    pub(in crate::ledger) fn age_groups(&mut self) {
        let now = self.now;
        let lapsed =
            self.groups().iter().filter(|(_, group)| group.phase == Phase::Lost && group.until <= now);
        for id in lapsed.map(|(id, _)| *id).collect::<Vec<_>>() {
            let (mut advances, until) = (std::mem::take(&mut self.group(id).advances), self.group(id).until);
            let before = advances.len();
            advances.retain(|budget, promised| {
                let window =
                    self.budgets.get(budget).filter(|entry| !entry.deleted).map(|entry| &entry.budget.window);
                let span = window
                    .filter(|window| !matches!(window, Window::Rolling(_)))
                    .and_then(|one| one.span_at(now));
                promised.withheld.amount > 0 && span.is_some_and(|span| span.start < until)
            });
            if advances.is_empty() {
                self.remove_group(id);
                continue;
            }
            if advances.len() < before {
                let is_over =
                    |lease: &u32| !advances.contains_key(&self.buckets[self.leases[*lease].bucket].budget);
                for lease in self.leases_of(id).filter(is_over).collect::<Vec<_>>() {
                    self.end_lease(lease);
                }
                self.divide_again();
            }
            self.group(id).advances = advances;
        }
    }

    fn remove_group(&mut self, id: SessionId) {
        if self.regions.groups.remove(&id).is_some() {
            self.close_session(id);
            self.divide_again();
            self.cede_rates(self.now);
        }
    }

    fn live_group(&self, id: SessionId) -> Result<&Group, Rejected> {
        self.groups().get(&id).filter(|group| group.phase != Phase::Lost).ok_or(Rejected::UnknownSession)
    }

    fn group(&mut self, id: SessionId) -> &mut Group {
        self.regions.groups.get_mut(&id).expect("callers have looked the group up")
    }

    /// A group has one lease of a bucket at most.
    fn lease_of(&self, group: SessionId, slot: u32) -> Option<u32> {
        self.chain(&self.buckets[slot]).find(|(_, lease)| lease.session == group).map(|(lease, _)| lease)
    }
}
