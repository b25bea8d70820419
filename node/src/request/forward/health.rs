//! Updates a backend's health from its response, and decides where the request may be retried.
//!
//! Rate limits and overloads are recorded per model. All other failures are recorded per endpoint.

use std::time::Duration;

use http::StatusCode;
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_api::exchange;
use tollgate_upstream::breaker::Breaker;
use tollgate_upstream::keys::InUse;

use super::prove::Call;
use super::{Again, Attempt, Did, Failed, milliseconds};
use crate::request::refusal::Refusal;

/// How long a model is avoided after a 429 without `Retry-After`.
const DEFAULT_PAUSE: Duration = Duration::from_secs(1);

impl Attempt<'_> {
    pub(super) fn succeeded(&self, breaker: &Breaker) {
        breaker.succeeded();
        breaker.models.succeeded(self.model, self.gateway.elapsed_ms());
    }

    /// Records an error status in the circuit breaker and returns the retry decision.
    pub(super) fn error_status(&self, call: &Call<'_>, status: StatusCode, pause: Option<Duration>) -> Again {
        let breaker = &call.endpoint.breaker;
        let again = match status.as_u16() {
            _ if let Some(again) = self.turned_away(call, status, pause) => again,
            429 => return self.rate_limited(breaker, call.proof.key(), pause),
            503 | 529 => return self.overloaded(breaker),
            // Not Implemented and HTTP Version Not Supported: retrying the same backend cannot help.
            501 | 505 => return Again::Elsewhere,
            408 | 500..=599 => return self.failed(breaker),
            status if self.plan.rule.trying.statuses.contains(&status) => Again::Anywhere,
            // Another backend may have the model that this one lacks.
            403 | 404 => Again::Elsewhere,
            // Bedrock returns 424 when the model failed but the service is healthy.
            424 => Again::Anywhere,
            _ => Again::Never,
        };
        self.succeeded(breaker);
        again
    }

    /// Records an error event that arrived before any output was sent to the client.
    pub(super) fn error_event(&self, breaker: &Breaker, key: Option<&InUse>, error: &ApiError) -> Failed {
        let mut texts = error.code.iter().chain([&error.message]);
        let is_too_long = texts.any(|text| exchange::exceeds_context(text.as_bytes()));
        let again = match error.kind {
            ErrorKind::InvalidRequest | ErrorKind::TooLarge | ErrorKind::Upstream if is_too_long => {
                self.succeeded(breaker);
                Again::WithLargerContext
            }
            ErrorKind::InvalidRequest | ErrorKind::TooLarge => {
                self.succeeded(breaker);
                Again::Never
            }
            ErrorKind::Authentication | ErrorKind::Permission | ErrorKind::NotFound => {
                self.succeeded(breaker);
                Again::Elsewhere
            }
            ErrorKind::RateLimited | ErrorKind::QuotaExhausted => self.rate_limited(breaker, key, None),
            ErrorKind::Overloaded => self.overloaded(breaker),
            ErrorKind::Timeout | ErrorKind::Upstream | ErrorKind::Internal => self.failed(breaker),
        };
        Failed { did: Did::Refuse, ..Failed::with(Refusal::FailedAtOnce(error.clone()), again) }
    }

    /// The retry decision for a prompt that exceeds the context window. If the rule has no context window fallback, a
    /// policy that retries this status still applies.
    pub(super) fn exceeds_context(&self, by_status: Again) -> Again {
        if by_status == Again::Never || self.failover.has_context_fallback() {
            Again::WithLargerContext
        } else {
            by_status
        }
    }

    fn rate_limited(&self, breaker: &Breaker, key: Option<&InUse>, pause: Option<Duration>) -> Again {
        let (now_ms, pause_ms) = (self.gateway.elapsed_ms(), milliseconds(pause.unwrap_or(DEFAULT_PAUSE)));
        breaker.succeeded();
        let keys =
            self.plan.config.upstream(self.candidate()).and_then(|upstream| upstream.proof.keys.as_ref());
        let Some((key, keys)) = key.zip(keys.filter(|keys| keys.are_several())) else {
            breaker.models.entry(self.model, now_ms).rest(now_ms, pause_ms);
            return Again::Elsewhere;
        };
        key.rate_limited(self.model, now_ms, pause_ms);
        if keys.all_rest(self.model, now_ms) { Again::Elsewhere } else { Again::WithAnotherKey }
    }

    fn overloaded(&self, breaker: &Breaker) -> Again {
        breaker.succeeded();
        self.failed(&breaker.models.entry(self.model, self.gateway.elapsed_ms()))
    }

    fn failed(&self, breaker: &Breaker) -> Again {
        breaker.failed(self.gateway.elapsed_ms());
        Again::Anywhere
    }
}
