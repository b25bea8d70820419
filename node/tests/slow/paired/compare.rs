//! Compares what each team got in two runs with the harm that the changes may do.

use std::time::Duration;

use super::change::{Change, Harm};
use super::manifest::MONTHLY_USD;
use super::run::{CallResult, Results, TeamResult};

/// How much the mean waits of two equal runs may differ on a busy machine.
const WAIT_NOISE: Duration = Duration::from_secs(1);
/// A millionth of a team's monthly budget, in nano-dollars.
const BUDGET_PPM: u64 = MONTHLY_USD * 1_000;

/// Two runs that fail in the same way would be equal, so the control must have worked.
pub(super) fn assert_control_was_served(control: &Results, given: &[Change]) {
    for (team, result) in control {
        let is_unusual = |call: &&CallResult| {
            call.reply.as_ref().is_none_or(|reply| {
                reply.status != team.usual_status() || (reply.status == 200 && reply.finish_reason != "stop")
            })
        };
        let unusual: Vec<String> = result.calls.iter().filter(is_unusual).map(describe).collect();
        assert!(
            unusual.len() <= Harm::of(given, *team).responses,
            "{team:?} in the control run: {unusual:#?}"
        );
        assert_eq!(result.charged > 0, team.usual_status() == 200, "{team:?} in the control run's ledger");
    }
}

/// Describes all harm beyond what `causes` may do.
pub(super) fn excess_harm(control: &Results, changed: &Results, causes: &[Change]) -> Vec<String> {
    let mut excess = Vec::new();
    for (team, control) in control {
        let findings = compare_team(control, &changed[team], Harm::of(causes, *team));
        excess.extend(findings.iter().map(|finding| format!("{team:?}: {finding}")));
    }
    excess
}

fn compare_team(control: &TeamResult, changed: &TeamResult, allowed: Harm) -> Vec<String> {
    let mut findings = Vec::new();
    let mut other_responses = Vec::new();
    let mut may_cost_more = false;
    for (before, after) in control.calls.iter().zip(&changed.calls) {
        let was_rate_limited = before.reply.as_ref().is_some_and(|reply| reply.status == 429);
        if was_rate_limited && after.is_whole() {
            may_cost_more = true; // A Capacity retries the call, which is no harm.
            continue;
        }
        let number = before.call.number;
        let ended_with_machine = after.was_on_lost_machine && after.reply.is_none();
        if after.reply != before.reply && !ended_with_machine {
            other_responses.push(format!(
                "call {number} got {} instead of {}",
                describe(after),
                describe(before)
            ));
        }
        if after.billed_tokens > before.billed_tokens {
            findings.push(format!(
                "the provider billed {} tokens for call {number} instead of {}",
                after.billed_tokens, before.billed_tokens
            ));
        }
    }

    // A call that failed costs less, and a lost machine takes its unreported usage with it.
    let may_cost_less =
        !other_responses.is_empty() || changed.calls.iter().any(|call| call.was_on_lost_machine);
    if (changed.charged > control.charged && !may_cost_more)
        || (changed.charged < control.charged && !may_cost_less)
    {
        findings.push(format!("charged {} nano-dollars instead of {}", changed.charged, control.charged));
    }
    if changed.forfeited > control.forfeited + allowed.budget_ppm * BUDGET_PPM {
        findings.push(format!("lost {} millionths of its budget", changed.forfeited.div_ceil(BUDGET_PPM)));
    }
    if mean_wait(changed) > mean_wait(control) + allowed.wait + WAIT_NOISE {
        findings.push(format!(
            "waited {:?} on average instead of {:?}: {}",
            mean_wait(changed),
            mean_wait(control),
            late_calls(control, changed)
        ));
    }
    if other_responses.len() > allowed.responses {
        findings.extend(other_responses);
    }
    findings
}

fn mean_wait(result: &TeamResult) -> Duration {
    let total: Duration = result.calls.iter().map(|call| call.wait).sum();
    total / u32::try_from(result.calls.len()).unwrap()
}

/// Lists the calls that took clearly longer with the changes.
fn late_calls(control: &TeamResult, changed: &TeamResult) -> String {
    let mut late = Vec::new();
    for (before, after) in control.calls.iter().zip(&changed.calls) {
        let delay = after.wait.saturating_sub(before.wait);
        if delay > WAIT_NOISE {
            late.push(format!("call {} on node {} was {delay:.1?} late", after.call.number, after.node));
        }
    }
    late.join(", ")
}

fn describe(result: &CallResult) -> String {
    match &result.reply {
        None => "a broken connection".to_owned(),
        Some(reply) if reply.status == 200 => {
            format!("`{:.70}` ({} bytes, {})", reply.text, reply.text.len(), reply.finish_reason)
        }
        Some(reply) => format!("{} {}", reply.status, result.error_body),
    }
}
