//! Failover: decides which candidate backend a request tries next, and when to give up.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tollgate_api::endpoint::Endpoint;

use super::error::RetryDecision;
use crate::call::choice::{Tried, choose};
use crate::call::plan::Routed;
use crate::call::response::ClientLink;

/// The max number of attempts after the first, unless a policy overrides it.
const DEFAULT_RETRIES: u32 = 3;
/// The max delay before a request is retried at the same backend. Jitter scales it to 50-100%.
const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// The failover state of one request.
pub(crate) struct Failover<'a> {
    pub(crate) routed: Routed<'a>,
    pub(crate) endpoint: Endpoint,
    pub(crate) client: &'a ClientLink,
    tried: Tried,
    attempts: u32,
    /// The prompt exceeded a context window, so only context window fallbacks are eligible.
    needs_larger_context: bool,
}

impl<'a> Failover<'a> {
    pub(crate) fn new(routed: Routed<'a>, endpoint: Endpoint, tried: Tried, client: &'a ClientLink) -> Self {
        Self { routed, endpoint, client, tried, attempts: 0, needs_larger_context: false }
    }

    pub(crate) fn begin_attempt(&mut self, index: usize) {
        self.tried[index] = true;
        self.attempts += 1;
    }

    /// A candidate that could take over from the current attempt.
    pub(crate) fn fallback(&self) -> Option<usize> {
        self.has_retries().then(|| {
            choose(self.routed.gateway, self.routed.plan, &self.routed.call.peek.model, &self.tried)
        })?
    }

    /// Whether the rule has context window fallbacks that are not in use yet.
    pub(crate) fn has_context_fallback(&self) -> bool {
        !self.needs_larger_context
            && self.routed.plan.rule.candidates.iter().any(|candidate| candidate.is_context_fallback)
    }

    /// Returns the candidate to try after the one at `index` failed, or `None` to give up.
    pub(crate) fn next(&mut self, index: usize, retry: RetryDecision) -> Option<usize> {
        match retry {
            RetryDecision::WithLargerContext if self.has_context_fallback() => {
                self.tried = self
                    .routed
                    .plan
                    .rule
                    .candidates
                    .iter()
                    .map(|candidate| !candidate.is_context_fallback)
                    .collect();
                (self.needs_larger_context, self.attempts) = (true, 0);
                self.fallback()
            }
            RetryDecision::WithLargerContext if self.needs_larger_context => self.fallback(),
            RetryDecision::WithLargerContext | RetryDecision::Never => None,
            RetryDecision::WithAnotherKey if self.attempts == 1 && self.has_retries() => Some(index),
            RetryDecision::OnAnotherConnection => self.has_retries().then_some(index),
            RetryDecision::WithAnotherKey | RetryDecision::OtherBackend => self.fallback(),
            // Retrying the same backend adds to its load, so it is paid from the retry budget.
            RetryDecision::AnyBackend => self.fallback().or_else(|| {
                (self.attempts == 1 && self.has_retries() && self.routed.gateway.retries.spend())
                    .then_some(index)
            }),
        }
    }

    fn has_retries(&self) -> bool {
        !self.client.is_gone.load(Ordering::Relaxed)
            && self.attempts <= self.routed.plan.rule.retry_policy.retries.unwrap_or(DEFAULT_RETRIES)
    }
}

pub(crate) async fn backoff() {
    let jitter = 0.5 + rand::random::<f64>() / 2.0;
    tokio::time::sleep(MAX_BACKOFF.mul_f64(jitter)).await;
}
