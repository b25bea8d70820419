//! The provider's token count for a strict budget never exceeds the highest limit submitted so far. A bounded budget
//! may exceed its limit by the per-node allowance for each run of a node, and once more if the node also leases from a
//! regional group. The per-minute budget holds in every minute.
//!
//! Four of the test's budgets are checked: `scarce` (strict, with a limit that is raised regularly), `inner` (strict,
//! with a fixed limit), `bounded`, and `brief` (strict, per minute).

use std::collections::BTreeMap;

use crate::real::history::{Budget, History, RequestOutcome, SpendSample};
use crate::real::load::{BOUNDED_LIMIT, BRIEF_LIMIT, INNER_LIMIT, PER_NODE};
use crate::real::regions;

const MINUTE_MS: u64 = 60_000;
/// A request may still be charged to the previous minute for this time, plus `BOUNDARY_ROUND_TRIPS` between regions.
/// A node's knowledge of the window's end is only as exact as the leader's response time.
const BOUNDARY_MS: u64 = 1_000;
const BOUNDARY_ROUND_TRIPS: u64 = 2;

/// Lists the cases of overspending.
pub fn check(history: &History) -> Vec<String> {
    let mut violations = check_scarce(history);
    let bounded_max = BOUNDED_LIMIT + (max_starts(history) + group_members(history)) * PER_NODE;
    for (budget, limit) in [(Budget::Inner, INNER_LIMIT), (Budget::Bounded, bounded_max)] {
        let tokens = provider_tokens(history, budget);
        if tokens > limit {
            violations.push(format!("{}: spent {tokens} tokens, limit {limit}", budget.name()));
        }
    }
    violations.extend(check_minutes(history));
    violations
}

/// The tokens that the provider had counted for a budget's requests by the end of the run.
fn provider_tokens(history: &History, budget: Budget) -> u64 {
    let paid_models = history.truth.iter().filter(|(model, _)| budget.pays(model));
    paid_models.map(|(_, usage)| usage.tokens).sum()
}

/// Checks the scarce budget, whose limit grows, at each sample of the provider's count and at the end of the run.
fn check_scarce(history: &History) -> Vec<String> {
    let mut violations = Vec::new();
    for &SpendSample { at_ms, tokens } in &history.spendings {
        let limit = highest_limit_by(history, at_ms);
        if tokens > limit {
            violations.push(format!("at {at_ms} ms: spent {tokens} tokens, limit {limit}"));
        }
    }
    let tokens = provider_tokens(history, Budget::Scarce);
    let limit = highest_limit_by(history, u64::MAX);
    if tokens > limit {
        violations.push(format!("at the end: spent {tokens} tokens, limit {limit}"));
    }
    violations
}

/// The highest limit of the scarce budget that had been submitted by `at_ms`, whether or not it was acknowledged.
fn highest_limit_by(history: &History, at_ms: u64) -> u64 {
    let submitted = history.changes.iter().filter(|change| change.from_ms <= at_ms);
    submitted.map(|change| change.limit).max().unwrap_or(0)
}

/// An upper bound on the number of node starts.
fn max_starts(history: &History) -> u64 {
    let restarts: usize =
        history.faults.iter().filter(|fault| fault.stops).map(|fault| fault.nodes.len()).sum();
    // A fault can start a node twice: once with its damaged data, and again as a replacement.
    (history.nodes + 2 * restarts) as u64
}

fn group_members(history: &History) -> u64 {
    regions::group_members(history.nodes, history.distance_ms).count() as u64
}

/// Checks the per-minute budget. It ignores requests near the boundary of a minute, which either minute may have paid.
fn check_minutes(history: &History) -> Vec<String> {
    let unix_minute = |at_ms: u64| (history.began_ms + at_ms) / MINUTE_MS;
    let round_trip_ms = 2 * history.distance_ms;
    let margin_ms = BOUNDARY_MS + BOUNDARY_ROUND_TRIPS * round_trip_ms;

    let mut spent_by_minute: BTreeMap<u64, u64> = BTreeMap::new();
    for request in history.requests.iter().filter(|request| request.budget == Budget::Brief) {
        let RequestOutcome::Served(tokens) = request.end else { continue };
        let earliest_minute = unix_minute(request.from_ms.saturating_sub(margin_ms));
        if earliest_minute == unix_minute(request.until_ms) {
            *spent_by_minute.entry(unix_minute(request.from_ms)).or_default() += tokens;
        }
    }

    let mut violations = Vec::new();
    for (minute, tokens) in spent_by_minute {
        if tokens > BRIEF_LIMIT {
            let minute_of_run = minute - unix_minute(0);
            violations
                .push(format!("brief: spent {tokens} tokens in minute {minute_of_run}, limit {BRIEF_LIMIT}"));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::{LimitChange, ProviderUsage};
    use crate::real::properties::examples::request;

    #[test]
    fn a_limit_applies_from_when_it_was_submitted() {
        let change = |from_ms, limit| LimitChange { from_ms, limit, ..LimitChange::default() };
        let mut history = History { changes: vec![change(0, 100), change(1_000, 200)], ..History::default() };
        history.spendings =
            vec![SpendSample { at_ms: 900, tokens: 100 }, SpendSample { at_ms: 1_100, tokens: 200 }];
        assert_eq!(check(&history), Vec::<String>::new());
        history.spendings[0].tokens = 101;
        assert_eq!(check(&history), ["at 900 ms: spent 101 tokens, limit 100"]);
        history.spendings.clear();
        history.truth.insert("ample.0.0".to_owned(), ProviderUsage { requests: 9, tokens: 900 });
        assert_eq!(check(&history), Vec::<String>::new());
        history.truth.insert("inner.0.0".to_owned(), ProviderUsage { requests: 9, tokens: 201 });
        assert_eq!(check(&history), ["at the end: spent 201 tokens, limit 200"]);
    }

    #[test]
    fn each_minute_has_its_own_limit() {
        let served = |from_ms| request(from_ms, Budget::Brief, RequestOutcome::Served(BRIEF_LIMIT));
        let of = |requests| check(&History { began_ms: 30_000, requests, ..History::default() });
        assert_eq!(of(vec![served(1_000), served(31_000)]), Vec::<String>::new());
        assert_eq!(of(vec![served(1_000), served(29_950)]), Vec::<String>::new(), "either minute may pay");
        assert_eq!(of(vec![served(1_000), served(2_000)]).len(), 1);
    }
}
