//! Computes the commands that reconcile the ledger's budgets with the configured ones.
//!
//! A budget that is no longer configured is retired before it is deleted: it keeps its ID but matches no request. If
//! the budget is configured again, even a day later, it keeps its spend, and nodes keep their leases. A retired budget
//! is deleted when its windows have ended and no regional group can still spend from it. It is deleted earlier only if
//! the ledger is running out of space, or if an incompatible budget takes its name.

use std::collections::BTreeMap;

use super::Ledger;
use super::command::Command;
use super::define::check_compatible;
use super::limits::{MAX_BUCKETS, MAX_BUDGETS};
use crate::budget::{Budget, BudgetId};
use crate::overrides::Definition;
use crate::time::{DAY_MS, Timestamp};
use crate::window::Window;

/// A calendar that ends within this time is extended.
const EXTEND_AHEAD_MS: u64 = 7 * DAY_MS;
/// Above this many open buckets, retired budgets are deleted.
const EVICTION_THRESHOLD: usize = MAX_BUCKETS / 4 * 3;

impl Ledger {
    /// The commands to propose so that the ledger's budgets equal `desired`. Each desired budget must carry its
    /// calendar boundaries from `now` on. Overrides stay as they are.
    pub fn reconcile(&self, desired: Vec<Budget>, now: Timestamp) -> Vec<Command> {
        let now = now.max(self.now);
        let mut obsolete: BTreeMap<&str, (BudgetId, &Budget)> =
            self.budgets().map(|(id, budget)| (budget.name.as_str(), (id, budget))).collect();
        let count = desired.len();
        let mut changes = Vec::new();
        for budget in desired {
            let known = obsolete.remove(budget.name.as_str()).map(|(_, known)| known);
            reconcile_budget(known, budget, now, &mut changes);
        }
        let mut obsolete: Vec<(BudgetId, &Budget)> = obsolete.into_values().collect();
        obsolete.sort_by_key(|(id, _)| *id);
        let surplus = (count + obsolete.len()).saturating_sub(MAX_BUDGETS);
        let removals = obsolete.iter().enumerate().filter_map(|(index, (id, budget))| {
            let name = &budget.name;
            let has_capacity = index >= surplus && self.buckets.len() < EVICTION_THRESHOLD;
            if !budget.is_retired() {
                Some(Command::SetBudget(Box::new(budget.retired())))
            } else if has_capacity && (self.budgets[id].open_buckets > 0 || self.is_advanced(*id)) {
                None
            } else {
                Some(Command::DeleteBudget { name: name.clone() })
            }
        });
        // Removals come first, to free capacity for the desired budgets.
        removals.chain(changes).collect()
    }

    /// Like [`Ledger::reconcile`], but for the overrides too. A budget and its overrides change in one command.
    pub fn reconcile_definitions(&self, desired: Vec<Definition>, now: Timestamp) -> Vec<Command> {
        let mut commands = self.reconcile(desired.iter().map(|one| one.budget.clone()).collect(), now);
        for definition in desired {
            let name = definition.budget.name.as_str();
            let known =
                self.budget(name).filter(|(_, known)| check_compatible(known, &definition.budget).is_ok());
            if known.map(|(id, _)| self.overrides(id)).unwrap_or_default() != definition.overrides {
                commands
                    .retain(|command| !matches!(command, Command::SetBudget(budget) if budget.name == name));
                commands.push(Command::Define(Box::new(definition)));
            }
        }
        commands
    }
}

fn reconcile_budget(known: Option<&Budget>, desired: Budget, now: Timestamp, commands: &mut Vec<Command>) {
    let Some(known) = known else {
        commands.push(Command::SetBudget(Box::new(desired)));
        return;
    };
    if !is_equivalent(known, &desired) {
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
