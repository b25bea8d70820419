//! The property "the ledger is true", checked for each model name:
//!
//! - If every request that reached the provider got a complete response, the ledger has each request once, with the
//!   provider's token count. Requests that a killed node had not recorded may count at their maximum cost.
//! - A node that is killed after admitting a request cannot know whether it sent it. The ledger may have such a request
//!   as `unknown`, although the provider never saw it.
//! - If some responses were incomplete, the ledger has at least the complete responses, and no request twice.
//! - An upload has no model and no tokens, and is in the ledger at most once.
//! - Requests that a node served in the seconds before it lost data may be missing.

use std::collections::{BTreeMap, BTreeSet};

use crate::real::history::{History, LedgerUsage, Request, RequestOutcome};
use crate::real::load::batches;

/// A node reports its usage to the cluster within this time.
const REPORT_DELAY_MS: u64 = 5_000;

/// Lists the models whose ledger entries are wrong.
pub fn check(history: &History) -> Vec<String> {
    let mut completed: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for request in &history.requests {
        if let RequestOutcome::Served(tokens) = request.end {
            let (requests, sum) = completed.entry(&request.model).or_default();
            *requests += 1;
            *sum += tokens;
        }
    }
    let lost = lost_models(history);
    let max_unsent = |model: &str, recorded: &LedgerUsage| {
        recorded.estimated_requests + recorded.unknown_requests.min(killed_requests(history, model))
    };
    let mut violations = Vec::new();
    let unseen = history.ledger.iter().filter(|(model, _)| !history.truth.contains_key(*model));
    for (model, recorded) in unseen.filter(|(model, _)| *model != batches::MODEL) {
        let is_too_much = if model.is_empty() {
            recorded.requests > history.uploads || recorded.tokens > 0
        } else {
            recorded.requests > max_unsent(model, recorded)
        };
        if is_too_much {
            violations.push(format!("{model}: in the ledger but unknown to the provider: {recorded:?}"));
        }
    }
    for (model, truth) in &history.truth {
        let Some((requests, tokens)) = completed.get(model.as_str()).copied() else { continue };
        let recorded = history.ledger.get(model).copied().unwrap_or_default();
        let known = recorded.tokens - recorded.unknown_tokens.min(recorded.tokens);
        let max = truth.requests + max_unsent(model, &recorded);
        let is_correct = if lost.contains(model.as_str()) {
            recorded.requests <= max
        } else if requests == truth.requests && recorded.estimated_requests == 0 {
            (truth.requests..=max).contains(&recorded.requests)
                && known <= truth.tokens
                && truth.tokens <= recorded.tokens
        } else {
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

/// The number of a model's requests that were in flight when their node was stopped, and got no response.
fn killed_requests(history: &History, model: &str) -> u64 {
    let was_killed = |request: &&Request| {
        request.model == model
            && request.end == RequestOutcome::Lost
            && history.is_stopped(request.node, (request.from_ms, request.until_ms), 0)
    };
    history.requests.iter().filter(was_killed).count() as u64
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
    use crate::real::history::{Budget, FaultRecord, ProviderUsage};
    use crate::real::properties::examples::request;

    #[test]
    fn only_a_killed_request_may_be_unknown_to_the_provider() {
        for (stops, unknown_requests, is_true) in [(true, 1, true), (false, 1, false), (true, 0, false)] {
            let served = request(0, Budget::Ample, RequestOutcome::Served(20));
            let lost = Request { end: RequestOutcome::Lost, ..served.clone() };
            let unknown_tokens = 20 * unknown_requests;
            let ledger = LedgerUsage {
                requests: 2,
                tokens: 40,
                unknown_requests,
                unknown_tokens,
                estimated_requests: 0,
            };
            let history = History {
                faults: vec![FaultRecord {
                    until_ms: 1_000,
                    nodes: vec![0],
                    stops,
                    ..FaultRecord::default()
                }],
                truth: [(served.model.clone(), ProviderUsage { requests: 1, tokens: 20 })].into(),
                ledger: [(served.model.clone(), ledger)].into(),
                requests: vec![served, lost],
                ..History::default()
            };
            assert_eq!(check(&history).is_empty(), is_true, "stops: {stops}, {ledger:?}");
        }
    }

    #[test]
    fn an_upload_is_recorded_at_most_once_and_without_tokens() {
        for (requests, tokens, is_true) in [(2, 0, true), (3, 0, false), (2, 1, false)] {
            let ledger = [(String::new(), LedgerUsage { requests, tokens, ..LedgerUsage::default() })].into();
            let history = History { uploads: 2, ledger, ..History::default() };
            assert_eq!(check(&history).is_empty(), is_true, "{requests} requests, {tokens} tokens");
        }
    }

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
