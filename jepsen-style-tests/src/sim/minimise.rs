//! Shrinks a failing plan by removing ever smaller chunks of actions for as long as the plan still fails.

use tollgate_ratelimit::fault::PlantedFault;

use super::plan::Plan;
use super::{Tracing, run};

/// Returns a shorter plan that violates the same property, using at most `max_runs` runs.
pub fn minimise(plan: &Plan, planted: Option<PlantedFault>, max_runs: usize) -> Plan {
    let Some(violation) = run(plan, planted, Tracing::Off).violation else { return plan.clone() };
    let mut shortest = plan.clone();
    let mut runs_left = max_runs;
    let mut chunk = shortest.actions.len().div_ceil(2);
    while chunk > 0 && runs_left > 0 {
        let count_before = shortest.actions.len();
        let mut start = 0;
        while start < shortest.actions.len() && runs_left > 0 {
            runs_left -= 1;
            let shorter = without(&shortest, start, chunk);
            let found = run(&shorter, planted, Tracing::Off).violation;
            let still_fails = found.is_some_and(|found| found.property == violation.property);
            if still_fails {
                shortest = shorter;
            } else {
                start += chunk;
            }
        }
        // The pass with single actions is repeated for as long as it removes any. Halving 1 ends the search.
        let repeats_pass = chunk == 1 && shortest.actions.len() < count_before;
        if !repeats_pass {
            chunk /= 2;
        }
    }
    shortest
}

/// A copy of `plan` without up to `count` actions from `start` on.
fn without(plan: &Plan, start: usize, count: usize) -> Plan {
    let mut shorter = plan.clone();
    let end = plan.actions.len().min(start + count);
    shorter.actions.drain(start..end);
    shorter
}
