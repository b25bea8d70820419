//! Remembers the tokens-per-minute limits that a provider reports in its responses, by model.
//!
//! Such a provider counts a request's *output cap* (`max_tokens`) toward the limit, however little is generated. A cap
//! that the gateway adds to a request must therefore be small enough, or the provider would refuse the request.

use hashbrown::HashMap;
use parking_lot::RwLock;

const MINUTE_MS: u64 = 60_000;
/// Higher limits are not stored, because any output cap is small compared with them.
const LARGEST_TIGHT_LIMIT: u64 = 1_000_000;
/// Clients choose model names, so the number of stored limits is bounded.
const MAX_MODELS: usize = 256;
/// A cap takes at most this fraction of what remains, so that the next requests fit too.
const REMAINING_DIVISOR: u64 = 4;
/// A cap is not lowered below this fraction of the limit, or below `MIN_CAP`, because it would cut most responses.
const LIMIT_DIVISOR: u64 = 8;
const MIN_CAP: u64 = 1_024;

/// A limit on tokens per minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenLimit {
    /// The tokens per minute.
    pub limit: u64,
    /// What is left of them.
    pub remaining: u64,
}

/// The last stated limit of each model, and when it was stated.
#[derive(Debug, Default)]
pub struct TokenLimits {
    by_model: RwLock<HashMap<String, (TokenLimit, u64)>>,
}

impl TokenLimit {
    /// The largest output cap that leaves room for other requests.
    pub fn fitting_cap(self) -> u64 {
        (self.remaining / REMAINING_DIVISOR).max(self.limit / LIMIT_DIVISOR).max(MIN_CAP)
    }
}

impl TokenLimits {
    /// Records the limit that a response states.
    pub fn record(&self, model: &str, stated: TokenLimit, now_ms: u64) {
        if stated.limit > LARGEST_TIGHT_LIMIT {
            return;
        }
        let mut by_model = self.by_model.write();
        if let Some(known) = by_model.get_mut(model) {
            *known = (stated, now_ms);
            return;
        }
        if by_model.len() >= MAX_MODELS {
            by_model.clear();
        }
        by_model.insert(model.to_owned(), (stated, now_ms));
    }

    /// The limit of a model, with what has refilled since it was stated. It is forgotten after an hour.
    pub fn get(&self, model: &str, now_ms: u64) -> Option<TokenLimit> {
        let by_model = self.by_model.read();
        let &(TokenLimit { limit, remaining }, stated_ms) = by_model.get(model)?;
        let age_ms = now_ms.saturating_sub(stated_ms);
        if age_ms > 60 * MINUTE_MS {
            return None;
        }
        let refilled = limit * age_ms / MINUTE_MS;
        Some(TokenLimit { limit, remaining: remaining.saturating_add(refilled).min(limit) })
    }
}
