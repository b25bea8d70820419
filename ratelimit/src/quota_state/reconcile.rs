//! Computes the commands that reconcile the quota state's budgets with the configured ones.
//!
//! A budget that is no longer configured is retired before it is deleted: it keeps its ID but matches no request. If
//! the budget is configured again, even a day later, it keeps its spend, and nodes keep their leases. A retired budget
//! is deleted when its windows have ended and no regional group can still spend from it. It is deleted earlier only if
//! the quota state is running out of space, or if an incompatible budget takes its name.
//!
//! An *override* is the limit of a single bucket. A *calendar* is the list of a budget's upcoming window boundaries,
//! such as the first of each month. It is finite, so it has to be extended from time to time.

use std::collections::BTreeSet;

use super::QuotaState;
use super::command::Command;
use super::define::check_compatible;
use super::limits::MAX_BUCKETS;
use crate::budget::Budget;
use crate::overrides::{Definition, Overrides};
use crate::time::{DAY_MS, Timestamp};
use crate::window::Window;

/// A calendar that ends within this time is extended.
/// Larger: calendars are extended more often. Smaller: a calendar can run out while the cluster is down.
const EXTEND_AHEAD_MS: u64 = 7 * DAY_MS;
/// Above this many open buckets, retired budgets are deleted.
const EVICTION_THRESHOLD: usize = MAX_BUCKETS / 4 * 3;

impl QuotaState {
    /// The commands to propose so that the quota state's budgets equal `desired`. Each desired budget must carry its
    /// calendar boundaries from `now` on. Overrides stay as they are.
    pub fn reconcile(&self, desired: Vec<Budget>, now: Timestamp) -> Vec<Command> {
        self.reconcile_all(desired.into_iter().map(|budget| (budget, None)).collect(), now)
    }

    /// Like [`QuotaState::reconcile`], but for the overrides too. A budget and its overrides change in one command.
    pub fn reconcile_definitions(&self, desired: Vec<Definition>, now: Timestamp) -> Vec<Command> {
        // `reconcile_all` takes the budgets by value and the overrides by reference, so they are separated first.
        let mut budgets = Vec::with_capacity(desired.len());
        let mut overrides = Vec::with_capacity(desired.len());
        for definition in desired {
            budgets.push(definition.budget);
            overrides.push(definition.overrides);
        }
        let desired = budgets.into_iter().zip(overrides.iter().map(Some)).collect();
        self.reconcile_all(desired, now)
    }

    /// Reconciles all budgets. A budget that is paired with `None` keeps its current overrides.
    fn reconcile_all(&self, desired: Vec<(Budget, Option<&Overrides>)>, now: Timestamp) -> Vec<Command> {
        let names: BTreeSet<&str> = desired.iter().map(|(budget, _)| budget.name.as_str()).collect();
        let obsolete: Vec<&str> = self
            .budgets()
            .map(|(_, budget)| budget.name.as_str())
            .filter(|name| !names.contains(name))
            .collect();
        // The number of budgets that would not fit if all obsolete ones were kept.
        let mut surplus = (desired.len() + obsolete.len()).saturating_sub(self.max_budgets());

        // Removals come first, to free capacity for the desired budgets.
        let mut commands: Vec<Command> =
            obsolete.into_iter().filter_map(|name| self.reconcile_obsolete(name, &mut surplus)).collect();
        for (budget, overrides) in desired {
            self.reconcile_desired(budget, overrides, now, &mut commands);
        }
        commands
    }

    /// The next step in removing a budget that is no longer configured, if one is due. One call retires the budget, and
    /// a later one deletes it. `surplus` is the number of budgets that must go even if their windows have not ended.
    /// Every call for an existing budget lowers it by 1, so the first budgets of a pass are the ones that go.
    pub fn reconcile_obsolete(&self, name: &str, surplus: &mut usize) -> Option<Command> {
        let (id, budget) = self.budget(name)?;
        let has_room = *surplus == 0 && self.accounts.buckets.len() < EVICTION_THRESHOLD;
        *surplus = surplus.saturating_sub(1);

        if !budget.is_retired() {
            return Some(Command::SetBudget(Box::new(budget.retired())));
        }
        // Its spend matters while it has open buckets, or while a regional group has an advance on it.
        let is_still_needed = self.accounts.budgets[&id].open_buckets > 0 || self.is_advanced(id);
        if has_room && is_still_needed {
            return None;
        }
        Some(Command::DeleteBudget { name: name.to_owned() })
    }

    /// Adds the commands for one desired budget. If `overrides` is `None`, the budget keeps its current ones.
    pub fn reconcile_desired(
        &self,
        budget: Budget,
        overrides: Option<&Overrides>,
        now: Timestamp,
        commands: &mut Vec<Command>,
    ) {
        // A `Define` command is needed only if the overrides change.
        let definition = match overrides {
            Some(overrides) if self.kept_overrides(&budget) != *overrides => {
                Some(Definition { budget: budget.clone(), overrides: overrides.clone() })
            }
            Some(_) | None => None,
        };

        let known = self.budget(&budget.name).map(|(_, known)| known);
        let earlier_commands = commands.len();
        reconcile_budget(known, budget, now.max(self.now), commands);

        if let Some(definition) = definition {
            // `Define` sets the budget too, so it replaces a `SetBudget` that was just added.
            if let [.., Command::SetBudget(_)] = &commands[earlier_commands..] {
                commands.pop();
            }
            commands.push(Command::Define(Box::new(definition)));
        }
    }

    /// The overrides that `desired` would take over from a compatible budget with its name.
    fn kept_overrides(&self, desired: &Budget) -> Overrides {
        match self.budget(&desired.name) {
            Some((id, known)) if check_compatible(known, desired).is_ok() => self.overrides(id),
            Some(_) | None => Overrides::default(),
        }
    }

    /// The number of budgets that are not deleted.
    pub fn budget_count(&self) -> usize {
        self.accounts.names.len()
    }
}

/// Adds the commands that turn `known`, the current budget with that name, into `desired`.
fn reconcile_budget(known: Option<&Budget>, desired: Budget, now: Timestamp, commands: &mut Vec<Command>) {
    let Some(known) = known else {
        commands.push(Command::SetBudget(Box::new(desired)));
        return;
    };
    if !is_equivalent(known, &desired) {
        // A retired budget makes way for an incompatible one. For a budget in use, `SetBudget` is rejected instead.
        if known.is_retired() && check_compatible(known, &desired).is_err() {
            commands.push(Command::DeleteBudget { name: known.name.clone() });
        }
        commands.push(Command::SetBudget(Box::new(desired)));
    } else if let Window::Fixed(fixed) = desired.window
        && known.window.runs_out_before(now.plus(EXTEND_AHEAD_MS))
    {
        commands.push(Command::ExtendCalendar { name: desired.name, boundaries: fixed.boundaries });
    }
}

/// Whether two definitions are equal, ignoring calendar boundaries, which depend on when they were computed.
fn is_equivalent(known: &Budget, desired: &Budget) -> bool {
    let without_boundaries = |budget: &Budget| {
        let mut budget = budget.clone();
        if let Window::Fixed(fixed) = &mut budget.window {
            fixed.boundaries.clear();
        }
        budget
    };
    without_boundaries(known) == without_boundaries(desired)
}
