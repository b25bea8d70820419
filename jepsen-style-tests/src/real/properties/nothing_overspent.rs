//! The provider's token count for a strict budget never exceeds the highest limit submitted so far. A bounded budget
//! may exceed its limit by the per-node allowance for each run of a node. The per-minute budget holds in every minute.

use std::collections::BTreeMap;

use crate::real::history::{Budget, History, RequestOutcome, SpendSample};
use crate::real::load::{BOUNDED_LIMIT, BRIEF_LIMIT, INNER_LIMIT, PER_NODE};

const MINUTE_MS: u64 = 60_000;
/// How long after a minute starts a request may still be charged to the previous minute. A node's knowledge of the
/// window's end is only as exact as the leader's response time.
const BOUNDARY_MS: u64 = 1_000;

/// Lists the cases of overspending.
pub fn check(history: &History) -> Vec<String> {
    let produced = |budget: Budget| {
        let of = history.truth.iter().filter(|(model, _)| budget.pays(model));
        of.map(|(_, produced)| produced.tokens).sum::<u64>()
    };
    let mut violations = check_scarce(history, produced(Budget::Scarce));
    for (budget, limit) in
        [(Budget::Inner, INNER_LIMIT), (Budget::Bounded, BOUNDED_LIMIT + max_starts(history) * PER_NODE)]
    {
        let tokens = produced(budget);
        if tokens > limit {
            violations.push(format!("{}: spent {tokens} tokens, limit {limit}", budget.name()));
        }
    }
    violations.extend(check_minutes(history));
    violations
}

/// Checks the scarce budget, whose limit grows.
fn check_scarce(history: &History, final_tokens: u64) -> Vec<String> {
    let last = SpendSample { at_ms: u64::MAX, tokens: final_tokens };
    let over = history.spendings.iter().chain([&last]).filter_map(|sample| {
        let known = history.changes.iter().filter(|change| change.from_ms <= sample.at_ms);
        let limit = known.map(|change| change.limit).max().unwrap_or(0);
        let when = if sample.at_ms == u64::MAX {
            "at the end".to_owned()
        } else {
            format!("at {} ms", sample.at_ms)
        };
        (sample.tokens > limit).then(|| format!("{when}: spent {} tokens, limit {limit}", sample.tokens))
    });
    over.collect()
}

/// An upper bound on the number of node starts.
fn max_starts(history: &History) -> u64 {
    let restarts: usize =
        history.faults.iter().filter(|fault| fault.stops).map(|fault| fault.nodes.len()).sum();
    // A node that is replaced starts twice.
    (history.nodes + 2 * restarts) as u64
}

/// Checks the per-minute budget, counting only requests that started and ended within one minute.
fn check_minutes(history: &History) -> Vec<String> {
    let mut spent: BTreeMap<u64, u64> = BTreeMap::new();
    let minute = |at_ms: u64| (history.began_ms + at_ms) / MINUTE_MS;
    for request in history.requests.iter().filter(|request| request.budget == Budget::Brief) {
        if let RequestOutcome::Served(tokens) = request.end
            && minute(request.from_ms.saturating_sub(BOUNDARY_MS + 4 * history.distance_ms))
                == minute(request.until_ms)
        {
            *spent.entry(minute(request.from_ms)).or_default() += tokens;
        }
    }
    let first = minute(0);
    let over = spent.into_iter().filter(|(_, tokens)| *tokens > BRIEF_LIMIT);
    over.map(|(minute, tokens)| {
        format!("brief: spent {tokens} tokens in minute {}, limit {BRIEF_LIMIT}", minute - first)
    })
    .collect()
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
