//! The property "the ledger is true", checked for each model name:
//!
//! - If every request that reached the provider got a complete response, the ledger has each request once, with the
//!   provider's token count. Requests that a killed node had not recorded may count at their maximum cost.
//! - If some responses were incomplete, the ledger has at least the complete responses, and no request twice.
//! - Requests that a node served in the seconds before it lost data may be missing.

use std::collections::{BTreeMap, BTreeSet};

use crate::real::history::{History, Request, RequestOutcome};

/// A node reports its usage to the cluster within this time.
const REPORT_DELAY_MS: u64 = 5_000;

/// Lists the models whose ledger entries are wrong.
pub fn check(history: &History) -> Vec<String> {
    let mut completed: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for request in &history.requests {
        if let RequestOutcome::Served(tokens) = request.end {
            let (requests, sum) = completed.entry(&request.model).or_default();
            (*requests, *sum) = (*requests + 1, *sum + tokens);
        }
    }
    let lost = lost_models(history);
    let mut violations = Vec::new();
    for (model, recorded) in history.ledger.iter().filter(|(model, _)| !history.truth.contains_key(*model)) {
        if recorded.requests > recorded.estimated_requests {
            violations.push(format!("{model}: in the ledger but unknown to the provider: {recorded:?}"));
        }
    }
    for (model, truth) in &history.truth {
        let Some((requests, tokens)) = completed.get(model.as_str()).copied() else { continue };
        let recorded = history.ledger.get(model).copied().unwrap_or_default();
        let known = recorded.tokens - recorded.unknown_tokens.min(recorded.tokens);
        let is_correct = if lost.contains(model.as_str()) {
            recorded.requests <= truth.requests + recorded.estimated_requests
        } else if requests == truth.requests && recorded.estimated_requests == 0 {
            recorded.requests == truth.requests && known <= truth.tokens && truth.tokens <= recorded.tokens
        } else {
            let max = truth.requests + recorded.estimated_requests;
            (requests..=max).contains(&recorded.requests) && tokens <= recorded.tokens
        };
        if !is_correct {
            violations.push(format!(
                "{model}: clients got {requests} complete responses with {tokens} tokens; {truth:?}; {recorded:?}"
            ));
        }
    }
    violations
}

/// The models whose usage may have been known only to a node that lost data.
fn lost_models(history: &History) -> BTreeSet<&str> {
    let lost: Vec<_> = history.faults.iter().filter(|fault| fault.lost_data).collect();
    let is_lost = |request: &&Request| {
        lost.iter().any(|fault| {
            let overlaps =
                fault.from_ms <= request.until_ms + REPORT_DELAY_MS && request.from_ms <= fault.until_ms;
            fault.nodes.contains(&request.node) && overlaps
        })
    };
    history.requests.iter().filter(is_lost).map(|request| request.model.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::{Budget, LedgerUsage, ProviderUsage};
    use crate::real::properties::examples::request;

    #[test]
    fn each_complete_response_is_recorded_once() {
        let booked = |requests, tokens, unknown_tokens| LedgerUsage {
            requests,
            tokens,
            unknown_requests: unknown_tokens / 20,
            unknown_tokens,
            estimated_requests: 0,
        };
        let served = request(0, Budget::Ample, RequestOutcome::Served(20));
        #[rustfmt::skip]
        let cases = [
            // sent, ledger, correct, reason
            (2, booked(2, 40, 0),   true),  // an exact match
            (2, booked(1, 20, 0),   false), // one is missing
            (2, booked(3, 60, 0),   false), // one is recorded twice
            (2, booked(2, 41, 0),   false), // one token too many
            (2, booked(2, 45, 25),  true),  // a node died, so an unrecorded request counts at its maximum
            (2, booked(2, 35, 20),  false), // the maximum is never below the actual usage
            (3, booked(2, 40, 0),   true),  // an interrupted request may be missing
            (3, booked(1, 20, 0),   false), // but a complete one may not
        ];
        for (asked, ledger, is_true) in cases {
            let model = served.model.clone();
            let truth = ProviderUsage { requests: asked, tokens: asked * 20 };
            let history = History {
                requests: vec![served.clone(), served.clone()],
                truth: [(model.clone(), truth)].into(),
                ledger: [(model, ledger)].into(),
                ..History::default()
            };
            assert_eq!(check(&history).is_empty(), is_true, "{truth:?} {ledger:?}");
        }
    }
}
