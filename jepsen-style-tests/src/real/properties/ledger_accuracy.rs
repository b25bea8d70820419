//! The property "the ledger is true". It compares three records: what clients received, what the provider counted
//! (`History::truth`), and the ledger. Clients use a separate model name for each budget, node and time slice, so each
//! name stands for a small set of requests. The rules apply to each name:
//!
//! - If every request that reached the provider got a complete response, the ledger has each request once, with the
//!   provider's token count. Requests that a killed node had not recorded may count at their maximum cost.
//! - A node that is killed after admitting a request cannot know whether it sent it. The ledger may have such a request
//!   as `unknown`, although the provider never saw it.
//! - If some responses were incomplete, the ledger has at least the complete responses, and no request twice.
//! - An upload has no model and no tokens, and is in the ledger at most once.
//! - Requests that a node served in the seconds before it lost data may be missing.

use std::collections::{BTreeMap, BTreeSet};

use crate::real::history::{History, LedgerUsage, ProviderUsage, Request, RequestOutcome};
use crate::real::load::batches;

/// A node reports its usage to the cluster within this time.
const REPORT_DELAY_MS: u64 = 5_000;

/// The complete responses that clients received for one model.
#[derive(Clone, Copy, Default)]
struct Completed {
    requests: u64,
    tokens: u64,
}

/// Lists the models whose ledger entries are wrong.
pub fn check(history: &History) -> Vec<String> {
    let mut violations = check_unknown_to_provider(history);
    violations.extend(check_known_to_provider(history));
    violations
}

/// Checks the models that are in the ledger although the provider never saw them.
fn check_unknown_to_provider(history: &History) -> Vec<String> {
    let mut violations = Vec::new();
    for (model, recorded) in &history.ledger {
        // Batches have their own property, `batches_are_booked`.
        if history.truth.contains_key(model) || model == batches::MODEL {
            continue;
        }
        let is_upload = model.is_empty();
        let is_too_much = if is_upload {
            recorded.requests > history.uploads || recorded.tokens > 0
        } else {
            recorded.requests > max_unsent_requests(history, model, recorded)
        };
        if is_too_much {
            violations.push(format!("{model}: in the ledger but unknown to the provider: {recorded:?}"));
        }
    }
    violations
}

/// Checks the models that the provider counted, and for which clients got at least one complete response.
fn check_known_to_provider(history: &History) -> Vec<String> {
    let completed_by_model = completed_by_model(history);
    let lost = lost_models(history);
    let mut violations = Vec::new();
    for (model, truth) in &history.truth {
        let Some(&completed) = completed_by_model.get(model.as_str()) else { continue };
        let recorded = history.ledger.get(model).copied().unwrap_or_default();

        let has_duplicates =
            recorded.requests > truth.requests + max_unsent_requests(history, model, &recorded);
        // If a node lost data, the ledger may lack requests. It still must not have any twice.
        let may_be_incomplete = lost.contains(model.as_str());
        let is_usage_right = may_be_incomplete || has_expected_usage(&recorded, truth, completed);
        if has_duplicates || !is_usage_right {
            let Completed { requests, tokens } = completed;
            violations.push(format!(
                "{model}: clients got {requests} complete responses with {tokens} tokens; {truth:?}; {recorded:?}"
            ));
        }
    }
    violations
}

/// Whether the ledger lacks no request of a model, and has the right number of tokens.
const fn has_expected_usage(recorded: &LedgerUsage, truth: &ProviderUsage, completed: Completed) -> bool {
    let all_completed = completed.requests == truth.requests && recorded.estimated_requests == 0;
    if !all_completed {
        // The usage of an interrupted request is uncertain, so only the complete responses give a lower bound.
        return recorded.requests >= completed.requests && recorded.tokens >= completed.tokens;
    }
    // Requests with unknown usage are charged their maximum. So the provider's count lies between the ledger's count
    // without them and its count with them. If there are no such requests, the counts must be equal.
    let known_tokens = recorded.tokens.saturating_sub(recorded.unknown_tokens);
    recorded.requests >= truth.requests && known_tokens <= truth.tokens && truth.tokens <= recorded.tokens
}

fn completed_by_model(history: &History) -> BTreeMap<&str, Completed> {
    let mut by_model: BTreeMap<&str, Completed> = BTreeMap::new();
    for request in &history.requests {
        if let RequestOutcome::Served(tokens) = request.end {
            let completed = by_model.entry(&request.model).or_default();
            completed.requests += 1;
            completed.tokens += tokens;
        }
    }
    by_model
}

/// The most requests that the ledger may have for a model although they never reached the provider. These are the
/// interrupted requests whose usage a node estimated, and the `unknown` requests that a killed node explains.
fn max_unsent_requests(history: &History, model: &str, recorded: &LedgerUsage) -> u64 {
    recorded.estimated_requests + recorded.unknown_requests.min(killed_requests(history, model))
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
            // The fault began before the node had to report the request, and ended after the request was sent.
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
    use crate::real::history::{Budget, FaultRecord};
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
