//! One ledger, either the global one or a regional group's, and the item counts of its log entries.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::Ledger;
use tollgate_ratelimit::budget::{Budget, BudgetId, Enforcement, OnExhausted};
use tollgate_ratelimit::cover::{Cover, Dimension};
use tollgate_ratelimit::ledger::command::{Batch, Command, Item, Keep, LeaseId, NodeId, SessionId, Target};
use tollgate_ratelimit::ledger::outcome::{Answer, Applied, ItemAnswer, Nudge, Outcome};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::{Fixed, Period, Window};

use super::Setting;
use super::figures::Items;

/// The start of the simulation, on a minute boundary.
pub(super) const START: Timestamp = Timestamp(20_700 * 24 * 3_600_000);
pub(super) const ORGANISATION: BudgetId = BudgetId(1);
pub(super) const USER: BudgetId = BudgetId(2);

/// A ledger with its pending batches and the node of each session.
#[derive(Default)]
pub(super) struct Cluster {
    pub(super) ledger: Ledger,
    pub(super) inbox: Vec<Batch>,
    pub(super) holders: BTreeMap<SessionId, usize>,
    organisations: BTreeSet<LeaseId>,
}

/// The result of applying a log entry.
pub(super) struct Committed {
    pub(super) answers: Vec<Answer>,
    pub(super) nudges: Vec<Nudge>,
    pub(super) items: Items,
}

impl Cluster {
    /// Creates the global ledger with the user budget and the organisation budget.
    pub(super) fn world(setting: &Setting) -> Self {
        let mut world = Self::default();
        let user = budget("user", vec![Dimension::User], setting.user_limit());
        for budget in [budget("organisation", vec![], setting.limit()), user] {
            world.ledger.apply(&Command::SetBudget(Box::new(budget)), START);
        }
        world
    }

    pub(super) fn open_session(&mut self, node: usize) -> SessionId {
        let command = Command::OpenSession { node: NodeId(node as u64), incarnation: 1 };
        let Outcome::SessionOpened { session, .. } = self.ledger.apply(&command, START).outcome else {
            panic!("the node count is below the ledger's session limit")
        };
        self.holders.insert(session, node);
        session
    }

    /// Applies a command that a quorum has accepted.
    pub(super) fn commit(&mut self, command: Command, stamp: Timestamp) -> Committed {
        let Applied { outcome, nudges } = self.ledger.apply(&command, stamp);
        let mut items = Items::default();
        let (Command::Batches(batches), Outcome::Answers(answers)) = (command, outcome) else {
            return Committed { answers: Vec::new(), nudges, items };
        };
        for (batch, answer) in batches.iter().zip(&answers) {
            for (item, told) in batch.items.iter().zip(&answer.items) {
                items.count(item);
                items.organisation += u64::from(self.is_organisations(item, told));
            }
        }
        Committed { answers, nudges, items }
    }

    fn is_organisations(&mut self, item: &Item, told: &ItemAnswer) -> bool {
        match &item.target {
            Target::Lease(id) => self.organisations.contains(id),
            Target::Current(name) | Target::Next(name) => {
                let is_one = name.budget == ORGANISATION;
                if let (true, ItemAnswer::Lease(state)) = (is_one, told) {
                    self.organisations.insert(state.lease);
                }
                is_one
            }
        }
    }
}

impl Items {
    fn count(&mut self, item: &Item) {
        let kind = match (item.keep, item.need, item.want) {
            (Keep::Close, _, _) => &mut self.closes,
            (Keep::Open, 0, 0) => &mut self.reports,
            (Keep::Open, 0, _) => &mut self.wants,
            (Keep::Open, _, _) => &mut self.needs,
        };
        *kind += 1;
    }

    pub(super) fn add(&mut self, more: Self) {
        self.needs += more.needs;
        self.wants += more.wants;
        self.reports += more.reports;
        self.closes += more.closes;
        self.organisation += more.organisation;
    }
}

fn budget(name: &str, per: Vec<Dimension>, limit: u64) -> Budget {
    Budget {
        name: name.to_owned(),
        covers: Cover::default(),
        per,
        unit: Unit::TotalTokens,
        limit,
        window: Window::Fixed(Fixed { every: Period::Minute, zone: "UTC".to_owned(), boundaries: vec![] }),
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    }
}
