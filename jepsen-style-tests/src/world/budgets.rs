//! The budgets as an operator configures them, and the terms that nodes derive from the global quota state. A budget's
//! terms are the settings that a wallet needs, such as its unit and limit.
//!
//! `Config::budgets` has each budget as it was at the start of the run, and `World::budgets` has it with the operator's
//! changes, at the same index. An override is a separate limit for one bucket. The simulator only overrides the bucket
//! with the empty key, `Key::default()`, which is the only bucket of a budget without `per`.

use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId, Key};
use tollgate_ratelimit::home::SmallLimit;
use tollgate_ratelimit::overrides::Definition;
use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::regions::RegionCommand;
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::Terms;
use tollgate_ratelimit::window::Window;

use super::World;
use super::config::Version;
use super::event::{Event, LogEvent};
use super::fault::BudgetChange;
use super::log::GLOBAL;

/// The number of users in a team.
pub(crate) const TEAM_USERS: u64 = 5;

/// A budget in the operator's configuration.
#[derive(Clone, Debug)]
pub(super) struct ConfiguredBudget {
    /// The budget and its overrides.
    definition: Definition,
    /// Whether the budget is currently missing from the configuration.
    is_removed: bool,
}

/// What a node needs to reserve from a budget.
#[derive(Clone, Debug)]
pub(super) struct BudgetTerms {
    /// The budget's index in `Config::budgets`.
    pub(super) index: usize,
    pub(super) id: BudgetId,
    pub(super) terms: Terms,
    /// Whether its buckets can have a home.
    pub(super) is_small: bool,
}

impl ConfiguredBudget {
    pub(super) const fn new(definition: Definition) -> Self {
        Self { definition, is_removed: false }
    }

    /// The command that creates or updates the budget. Only `Define` can carry overrides.
    pub(super) fn command(&self) -> Command {
        if self.definition.overrides.is_empty() {
            Command::SetBudget(Box::new(self.definition.budget.clone()))
        } else {
            Command::Define(Box::new(self.definition.clone()))
        }
    }
}

impl World {
    /// The configured limit of the budget at `index`. An override takes the place of the budget's own limit.
    pub fn configured_limit(&self, index: usize) -> Amount {
        let Definition { budget, overrides } = &self.budgets[index].definition;
        overrides.get(&Key::default()).map_or(budget.limit, |own| own.limit)
    }

    /// Whether the budget at `index` is in the configuration.
    pub fn is_configured(&self, index: usize) -> bool {
        !self.budgets[index].is_removed
    }

    /// The terms of each budget that the global quota state enforces, in the order of `Config::budgets`.
    pub(super) fn budget_terms(&self) -> Vec<BudgetTerms> {
        let mut all = Vec::new();
        for (index, definition) in self.config.budgets.iter().enumerate() {
            let Some((id, budget)) = self.global().budget(&definition.budget.name) else { continue };
            // A retired budget was removed from the configuration. It covers no requests, and only keeps its spend.
            if budget.is_retired() {
                continue;
            }
            let budget = self.with_override(id, budget);
            let is_small = SmallLimit::of(&budget, self.nodes.len() as u64).is_some();
            let mut terms = Terms::of(&budget);
            // A wallet derives the size of its first lease from the limit. The factor is 1 unless a scenario wants
            // larger leases. The limit that the quota state enforces stays the same.
            terms.limit *= self.config.first_lease_factor;
            all.push(BudgetTerms { index, id, terms, is_small });
        }
        all
    }

    /// A copy of `budget` whose limit is replaced by its override in the global quota state, if it has one.
    pub(super) fn with_override(&self, id: BudgetId, budget: &Budget) -> Budget {
        let mut budget = budget.clone();
        if let Some(limit) = self.global().bucket_limit(&BucketName { budget: id, key: Key::default() }) {
            limit.apply_to(&mut budget);
        }
        budget
    }

    /// The bucket that pays for `user` in the budget at `index`. Each user has one agent session, which for the first
    /// is the shared session. Any other dimension stands for the user's team.
    pub(super) fn bucket_of(&self, index: usize, id: BudgetId, user: u64) -> BucketName {
        let key = match self.config.budgets[index].budget.per.first() {
            Some(Dimension::Session { .. }) if user == 0 => Key("u0%2Fnone".into()),
            Some(Dimension::User | Dimension::Session { .. }) => Key(format!("u{user}").into()),
            Some(_) => Key(format!("t{}", user / TEAM_USERS).into()),
            None => Key::default(),
        };
        BucketName { budget: id, key }
    }

    /// Carries out an operator's change. Without a leader, its command fails and is not retried.
    pub(super) fn change_budget(&mut self, index: usize, change: BudgetChange) {
        let name = self.config.budgets[index].budget.name.clone();
        match change {
            BudgetChange::SetLimit(percent) => {
                self.budgets[index].definition = scaled(&self.config.budgets[index], percent);
                if self.is_configured(index) {
                    self.propose(GLOBAL, self.budgets[index].command());
                }
            }
            BudgetChange::Recreate(gap_ms) => {
                if let Some((id, _)) = self.global().budget(&name) {
                    // The ground truth, which the properties check against, notes that this deletion is deliberate.
                    self.truth.recreated.insert(id);
                }
                self.propose(GLOBAL, Command::DeleteBudget { name });
                self.submit_later(gap_ms, self.budgets[index].command());
            }
            BudgetChange::Remove => {
                self.budgets[index].is_removed = true;
                self.retire_removed_budgets();
            }
            BudgetChange::Reapply => {
                self.budgets[index].is_removed = false;
                self.propose(GLOBAL, self.budgets[index].command());
            }
            BudgetChange::Reserve(region) => {
                // The fault reserves a third of the limit for the region. A region's name is its index.
                let reserved = [(region.to_string(), self.configured_limit(index) / 3)].into();
                self.propose(GLOBAL, RegionCommand::Reserve { name, reserved }.into());
            }
            BudgetChange::Credit { user, percent, window } => self.credit(index, user, percent, window),
        }
    }

    /// Submits a command to the global leader after a delay. It bypasses the network, and gets no response.
    pub(super) fn submit_later(&mut self, delay_ms: u64, command: Command) {
        let received = LogEvent::Received { command, sender: None };
        self.events.push(self.now_ms + delay_ms, Event::Log(GLOBAL, received));
    }

    /// Proposes the next step in removing each budget that is missing from the configuration.
    pub(super) fn retire_removed_budgets(&mut self) {
        let removed = self.budgets.iter().filter(|configured| configured.is_removed);
        let commands: Vec<Command> =
            removed.filter_map(|configured| self.removal_step(&configured.definition.budget.name)).collect();
        for command in commands {
            self.propose(GLOBAL, command);
        }
    }

    /// The next command that removes the budget `name`: it is first retired, and deleted once its spend no longer
    /// matters. `None` if the budget is gone or has to stay for now.
    fn removal_step(&self, name: &str) -> Option<Command> {
        let global = self.global();
        let (_, budget) = global.budget(name)?;
        // Reproduce a bug of data format 3: it deleted a retired budget once the global quota state had no open bucket,
        // even if regional groups still held advances of it.
        if self.config.version == Version::Format3 && budget.is_retired() && global.buckets().next().is_none()
        {
            return Some(Command::DeleteBudget { name: name.to_owned() });
        }
        // The second argument counts the budgets that must be deleted early to make room. Here there are none.
        global.reconcile_obsolete(name, &mut 0)
    }
}

/// A definition whose limit is a percentage of the initial one. If it has an override, only that changes.
fn scaled(initial: &Definition, percent: u64) -> Definition {
    let scale = |amount: &mut Amount| *amount = (*amount * percent / 100).max(1);
    let mut definition = initial.clone();
    if let Some(own) = definition.overrides.get_mut(&Key::default()) {
        scale(&mut own.limit);
        // The capacity is what the full bucket holds. It differs from the limit only for a rolling window.
        scale(&mut own.capacity);
        return definition;
    }

    scale(&mut definition.budget.limit);
    if let Window::Rolling(rolling) = &mut definition.budget.window {
        scale(&mut rolling.burst);
    }
    definition
}
