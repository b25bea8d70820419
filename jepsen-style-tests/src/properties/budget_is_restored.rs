//! A property of the quota simulator: removing a budget from the configuration and adding it again does not reset its
//! spend.
//!
//! Spend is stored under the budget's ID. So if anything was spent in the current window, the budget must get its old
//! ID back. This does not apply to budgets that an operator deletes by name, or to rolling windows.

use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::window::Window;

use super::Violation;
use crate::world::ground_truth::GroundTruth;

/// If `command` sets a budget, checks that no earlier budget of that name, with another ID, has spend in this window.
pub(super) fn check(
    command: &Command,
    outcome: &Outcome,
    truth: &GroundTruth,
    quota_state: &QuotaState,
) -> Result<(), Violation> {
    let (Command::SetBudget(budget), Outcome::BudgetSet { budget: id }) = (command, outcome) else {
        return Ok(());
    };
    let Some(window) = budget.window.span_at(quota_state.now()) else { return Ok(()) };
    if matches!(budget.window, Window::Rolling(_)) {
        return Ok(());
    }
    for (bucket, spent) in &truth.spent {
        let other_id = bucket.name.budget;
        let is_predecessor = other_id != *id && was_removed(other_id, &budget.name, truth);
        // The quota state no longer knows of spend that a returned forfeit covered.
        let has_spend = spent.leased > truth.returned_to(bucket);
        if is_predecessor && bucket.start == window.start && has_spend {
            let detail = format!("{id:?} was recreated although {bucket:?} has spend: {spent:?}");
            return Err(Violation::new("budget is restored", detail));
        }
    }
    Ok(())
}

/// Whether the budget `id` had this name, and left the configuration without being deleted by an operator.
fn was_removed(id: BudgetId, name: &str, truth: &GroundTruth) -> bool {
    truth.missing.contains(&id)
        && !truth.recreated.contains(&id)
        && truth.budgets.get(&id).is_some_and(|budget| budget.name == name)
}
