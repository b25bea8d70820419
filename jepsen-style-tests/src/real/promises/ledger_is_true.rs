//! The property "the ledger is true". If every request that reached the provider got a complete response, the ledger
//! has each request once, with the provider's token count. Requests that a killed node had not recorded may count at
//! their maximum cost. Otherwise, the ledger has at least the complete responses, and nothing twice. Requests served in
//! the seconds before a node lost data may be missing.

use std::collections::{BTreeMap, BTreeSet};

use crate::real::history::{End, History, Request};

/// A node reports its usage to the cluster within this time.
const TOLD_MS: u64 = 5_000;

/// Lists the models whose ledger entries are wrong.
pub fn check(history: &History) -> Vec<String> {
    let mut whole: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for request in &history.requests {
        if let End::Served(tokens) = request.end {
            let (requests, sum) = whole.entry(&request.model).or_default();
            (*requests, *sum) = (*requests + 1, *sum + tokens);
        }
    }
    let lost = lost(history);
    let mut wrong = Vec::new();
    for (model, booked) in history.ledger.iter().filter(|(model, _)| !history.truth.contains_key(*model)) {
        if booked.requests > booked.estimated_requests {
            wrong.push(format!("{model}: in the ledger but unknown to the provider: {booked:?}"));
        }
    }
    for (model, truth) in &history.truth {
        let Some((requests, tokens)) = whole.get(model.as_str()).copied() else { continue };
        let booked = history.ledger.get(model).copied().unwrap_or_default();
        let known = booked.tokens - booked.unknown_tokens.min(booked.tokens);
        let is_true = if lost.contains(model.as_str()) {
            booked.requests <= truth.requests + booked.estimated_requests
        } else if requests == truth.requests && booked.estimated_requests == 0 {
            booked.requests == truth.requests && known <= truth.tokens && truth.tokens <= booked.tokens
        } else {
            let most = truth.requests + booked.estimated_requests;
            (requests..=most).contains(&booked.requests) && tokens <= booked.tokens
        };
        if !is_true {
            wrong.push(format!("{model}: {requests} full responses, {tokens} tokens, {truth:?}, {booked:?}"));
        }
    }
    wrong
}

/// The models whose usage may have been known only to a node that lost data.
fn lost(history: &History) -> BTreeSet<&str> {
    let lost: Vec<_> = history.faults.iter().filter(|fault| fault.lost_data).collect();
    let is_lost = |one: &&Request| {
        lost.iter().any(|fault| {
            let meanwhile = fault.from_ms <= one.until_ms + TOLD_MS && one.from_ms <= fault.until_ms;
            fault.nodes.contains(&one.node) && meanwhile
        })
    };
    history.requests.iter().filter(is_lost).map(|one| one.model.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::{Booked, Budget, Produced};
    use crate::real::promises::examples::request;

    #[test]
    fn each_complete_response_is_recorded_once() {
        let booked = |requests, tokens, unknown_tokens| Booked {
            requests,
            tokens,
            unknown_requests: unknown_tokens / 20,
            unknown_tokens,
            estimated_requests: 0,
        };
        let served = request(0, Budget::Ample, End::Served(20));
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
            let truth = Produced { requests: asked, tokens: asked * 20 };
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
