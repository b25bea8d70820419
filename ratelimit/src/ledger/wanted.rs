//! Computes the commands that reconcile the ledger's budgets with the configured ones.
//!
//! A budget that is no longer configured is retired before it is deleted: it keeps its ID but matches no request. If it
//! returns a moment or a day later, it keeps its spend, and nodes keep their leases. It is deleted when it has no open
//! buckets, that is, when its windows have ended. It is deleted earlier only if capacity runs short, or if an
//! incompatible budget takes its name.

use std::collections::BTreeMap;

use super::Ledger;
use super::command::Command;
use super::define::can_become;
use super::limits::{MOST_BUCKETS, MOST_BUDGETS};
use crate::budget::{Budget, BudgetId};
use crate::time::{DAY_MS, Timestamp};
use crate::window::Window;

/// A calendar that ends within this time is extended.
const AHEAD_MS: u64 = 7 * DAY_MS;
/// Above this many open buckets, retired budgets are deleted.
const CROWDED: usize = MOST_BUCKETS / 4 * 3;

impl Ledger {
    /// The commands to propose so that the ledger's budgets equal `desired`. Each desired budget must carry its
    /// calendar boundaries from `now` on.
    pub fn towards(&self, wanted: Vec<Budget>, now: Timestamp) -> Vec<Command> {
        let now = now.max(self.now);
        let mut unwanted: BTreeMap<&str, (BudgetId, &Budget)> =
            self.budgets().map(|(id, budget)| (budget.name.as_str(), (id, budget))).collect();
        let count = wanted.len();
        let mut changes = Vec::new();
        for budget in wanted {
            let known = unwanted.remove(budget.name.as_str()).map(|(_, known)| known);
            change(known, budget, now, &mut changes);
        }
        let mut unwanted: Vec<(BudgetId, &Budget)> = unwanted.into_values().collect();
        unwanted.sort_by_key(|(id, _)| *id);
        let surplus = (count + unwanted.len()).saturating_sub(MOST_BUDGETS);
        let gone = unwanted.iter().enumerate().filter_map(|(place, (id, budget))| {
            let name = &budget.name;
            let has_room = place >= surplus && self.buckets.len() < CROWDED;
            if !budget.is_away() {
                Some(Command::SetBudget(Box::new(budget.put_away())))
            } else if has_room && self.budgets[id].open_buckets > 0 {
                None
            } else {
                Some(Command::DeleteBudget { name: name.clone() })
            }
        });
        // Removals come first, to free capacity for the desired budgets.
        gone.chain(changes).collect()
    }
}

fn change(known: Option<&Budget>, wanted: Budget, now: Timestamp, commands: &mut Vec<Command>) {
    let Some(known) = known else {
        commands.push(Command::SetBudget(Box::new(wanted)));
        return;
    };
    if !same(known, &wanted) {
        if known.is_away() && can_become(known, &wanted).is_err() {
            commands.push(Command::DeleteBudget { name: known.name.clone() });
        }
        commands.push(Command::SetBudget(Box::new(wanted)));
    } else if let Window::Fixed(fixed) = wanted.window
        && known.window.runs_out_before(now.plus(AHEAD_MS))
    {
        commands.push(Command::ExtendCalendar { name: wanted.name, boundaries: fixed.boundaries });
    }
}

/// Whether two definitions are equal, ignoring calendar boundaries, which depend on when they were computed.
fn same(known: &Budget, wanted: &Budget) -> bool {
    let without_boundaries = |budget: &Budget| {
        let mut budget = budget.clone();
        if let Window::Fixed(fixed) = &mut budget.window {
            fixed.boundaries.clear();
        }
        budget
    };
    without_boundaries(known) == without_boundaries(wanted)
}
