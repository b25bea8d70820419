//! The ledger has each accepted batch once, with the provider's token count, and batches do not exceed their strict
//! budget. A batch whose node died while creating it may be missing or count as `unknown`.

use crate::real::history::History;
use crate::real::load::batches::{MODEL, REQUESTS_PER_BATCH, limit};

/// Lists what is wrong.
pub fn check(history: &History) -> Vec<String> {
    let billed = history.truth.get(MODEL).copied().unwrap_or_default();
    let recorded = history.ledger.get(MODEL).copied().unwrap_or_default();
    let requests = recorded.requests - recorded.unknown_requests;
    let tokens = recorded.tokens - recorded.unknown_tokens;
    let accepted = history.batches * REQUESTS_PER_BATCH;
    let limit = limit(history.lasted_ms);
    // All requests are the same, so each has the same tokens.
    let is_correct = (accepted..=billed.requests).contains(&requests)
        && tokens * billed.requests == billed.tokens * requests;
    let wrong = (!is_correct).then(|| format!("{accepted} requests were accepted; {billed:?}; {recorded:?}"));
    let overspent = (billed.tokens > limit).then(|| format!("spent {} tokens, limit {limit}", billed.tokens));
    wrong.into_iter().chain(overspent).collect()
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
