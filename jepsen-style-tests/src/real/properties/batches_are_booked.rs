//! The property "batches are booked once". A client creates batch jobs (`/v1/batches`) throughout a run, all with one
//! model name and under one strict budget. At the end:
//!
//! - The ledger has each accepted batch once, with the provider's token count. A batch whose node died while creating
//!   it may be missing, or be recorded with unknown usage.
//! - The provider's token count does not exceed the budget's limit.

use crate::real::history::History;
use crate::real::load::batches::{MODEL, REQUESTS_PER_BATCH, limit};

/// Lists the violations of the two rules.
pub fn check(history: &History) -> Vec<String> {
    let billed = history.truth.get(MODEL).copied().unwrap_or_default();
    let recorded = history.ledger.get(MODEL).copied().unwrap_or_default();
    let known_requests = recorded.requests - recorded.unknown_requests;
    let known_tokens = recorded.tokens - recorded.unknown_tokens;
    let accepted = history.batches * REQUESTS_PER_BATCH;
    let limit = limit(history.lasted_ms);

    // The ledger has at least the requests that nodes accepted, and at most those that the provider billed. All
    // requests are identical, so both must have the same tokens per request. The ratios are cross-multiplied.
    let is_ledger_correct = (accepted..=billed.requests).contains(&known_requests)
        && known_tokens * billed.requests == billed.tokens * known_requests;

    let mut violations = Vec::new();
    if !is_ledger_correct {
        violations.push(format!("{accepted} requests were accepted; {billed:?}; {recorded:?}"));
    }
    if billed.tokens > limit {
        violations.push(format!("spent {} tokens, limit {limit}", billed.tokens));
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::{LedgerUsage, ProviderUsage};

    #[test]
    fn a_lost_repeated_or_unaffordable_batch_is_found() {
        // Two batches were accepted, and the provider also ran a third.
        for (billed, requests, tokens, found) in
            [(60, 4, 40, 0), (60, 6, 60, 0), (60, 2, 20, 1), (60, 8, 80, 1), (60, 4, 41, 1), (600, 6, 600, 1)]
        {
            let truth = [(MODEL.to_owned(), ProviderUsage { requests: 6, tokens: billed })].into();
            let ledger =
                [(MODEL.to_owned(), LedgerUsage { requests, tokens, ..LedgerUsage::default() })].into();
            assert_eq!(
                check(&History { batches: 2, truth, ledger, ..History::default() }).len(),
                found,
                "{requests}, {tokens}"
            );
        }
    }
}
