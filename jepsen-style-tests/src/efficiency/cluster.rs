//! Wraps one quota state, either the global quota state or a regional group's, and counts the batch items that it applies.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::budget::{Budget, BudgetId};
use tollgate_ratelimit::quota_state::command::{
    Batch, Command, Item, Keep, LeaseId, NodeId, SessionId, Target,
};
use tollgate_ratelimit::quota_state::outcome::{
    Applied, BatchResponse, ItemResponse, LeaseNotification, Outcome,
};
use tollgate_ratelimit::quota_state::regions::{RegionCommand, Rules};
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Period;

use super::Scenario;
use super::metrics::ItemCounts;
use crate::fixtures::{short_window, strict_budget};

/// The start of the simulation, on a minute boundary.
pub(super) const START: Timestamp = Timestamp(20_700 * 24 * 3_600_000);
pub(super) const ORGANISATION: BudgetId = BudgetId(1);
pub(super) const USER: BudgetId = BudgetId(2);

/// A quota state with its pending batches and the node of each session.
#[derive(Default)]
pub(super) struct Cluster {
    pub(super) quota_state: QuotaState,
    pub(super) inbox: Vec<Batch>,
    /// The index of the node that owns each session.
    pub(super) holders: BTreeMap<SessionId, usize>,
    organisation_leases: BTreeSet<LeaseId>,
}

/// The result of applying a log entry.
pub(super) struct Committed {
    pub(super) responses: Vec<BatchResponse>,
    pub(super) notifications: Vec<LeaseNotification>,
    pub(super) items: ItemCounts,
}

impl Cluster {
    /// Creates the global quota state with the user budget and the organisation budget.
    pub(super) fn global(scenario: &Scenario) -> Self {
        let mut global = Self::default();
        let user = budget("user", vec![Dimension::User], scenario.user_limit());
        for budget in [budget("organisation", vec![], scenario.limit()), user] {
            global.quota_state.apply(&Command::SetBudget(Box::new(budget)), START);
        }
        global.quota_state.apply(&RegionCommand::Configure(Rules::default()).into(), START);
        global
    }

    pub(super) fn open_session(&mut self, node: usize) -> SessionId {
        let command = Command::OpenSession { node: NodeId(node as u64), incarnation: 1 };
        let Outcome::SessionOpened { session, .. } = self.quota_state.apply(&command, START).outcome else {
            panic!("the node count is below the ledger's session limit")
        };
        self.holders.insert(session, node);
        session
    }

    /// Applies a command that a quorum has accepted.
    pub(super) fn commit(&mut self, command: Command, timestamp: Timestamp) -> Committed {
        let Applied { outcome, notifications } = self.quota_state.apply(&command, timestamp);
        let mut items = ItemCounts::default();
        let (Command::Batches(batches), Outcome::Answers(responses)) = (command, outcome) else {
            return Committed { responses: Vec::new(), notifications, items };
        };
        for (batch, response) in batches.iter().zip(&responses) {
            for (item, item_response) in batch.items.iter().zip(&response.items) {
                items.count(item);
                items.organisation += u64::from(self.is_organisation_item(item, item_response));
            }
        }
        Committed { responses, notifications, items }
    }

    fn is_organisation_item(&mut self, item: &Item, item_response: &ItemResponse) -> bool {
        match &item.target {
            Target::Lease(id) | Target::Share { lease: id, .. } => self.organisation_leases.contains(id),
            Target::Current(name) | Target::Next(name) | Target::Ahead { bucket: name, .. } => {
                let is_organisation = name.budget == ORGANISATION;
                if let (true, ItemResponse::Lease(state)) = (is_organisation, item_response) {
                    self.organisation_leases.insert(state.lease);
                }
                is_organisation
            }
        }
    }
}

impl ItemCounts {
    fn count(&mut self, item: &Item) {
        let kind = match (item.keep, item.need, item.want) {
            (Keep::Close, _, _) => &mut self.closes,
            (Keep::Open, 0, 0) => &mut self.reports,
            (Keep::Open, 0, _) => &mut self.wants,
            (Keep::Open, _, _) => &mut self.needs,
        };
        *kind += 1;
    }

    pub(super) fn add(&mut self, other: Self) {
        self.needs += other.needs;
        self.wants += other.wants;
        self.reports += other.reports;
        self.closes += other.closes;
        self.organisation += other.organisation;
    }
}

fn budget(name: &str, per: Vec<Dimension>, limit: u64) -> Budget {
    Budget { per, ..strict_budget(name, limit, short_window(Period::Minute)) }
}
