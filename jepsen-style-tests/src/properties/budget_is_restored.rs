//! A budget that is removed from the configuration and later added again keeps its id if anything was spent in its
//! current window. This does not apply to budgets that an operator deletes by name, or to rolling windows.

use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::window::Window;

use super::Violation;
use crate::world::ground_truth::GroundTruth;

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
    let is_forgotten = |other| {
        let was_missing = truth.missing.contains(&other) && !truth.recreated.contains(&other);
        other != *id && was_missing && truth.budgets.get(&other).is_some_and(|one| one.name == budget.name)
    };
    let spent = truth.spent.iter().find(|(bucket, spent)| {
        // The quota state no longer knows of spend that a returned forfeit covered.
        let has_spend = spent.leased > truth.returned_to(bucket);
        bucket.start == window.start && has_spend && is_forgotten(bucket.name.budget)
    });
    match spent {
        None => Ok(()),
        Some((bucket, spent)) => {
            let detail = format!("{id:?} was recreated although {bucket:?} has spend: {spent:?}");
            Err(Violation::new("budget is restored", detail))
        }
    }
}
