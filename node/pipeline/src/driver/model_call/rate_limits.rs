//! Connects a model call to the provider's rate limits.
//!
//! Before a request is sent, the output *cap* (`max_tokens`) that the gateway adds is lowered to fit the provider's
//! token limit. Afterwards, the response's rate limit headers and any 429 are reported to the backend's capacity
//! queues, which learn the limits from them. The call holds a *clearance* in each of those queues.

use std::time::{Duration, Instant};

use http::HeaderMap;
use tollgate_upstream::keys::AccountCount;

use super::ModelCall;
use crate::call::plan::Routed;
use crate::call::preference;
use crate::refusal::Refusal;
use crate::state::limits::RateLimited;
use crate::steps::retry::Cause;
use crate::steps::send::error::{AttemptError, Reported};

/// The upper limit of the delay after a 429. No queue lets a request wait this long, so it would be refused.
const MAX_DELAY: Duration = Duration::from_hours(24);

/// A candidate that has refused the call with 429.
#[derive(Clone, Copy)]
pub(super) struct Throttled {
    candidate: usize,
    /// When the candidate may be asked again.
    until: Instant,
}

impl ModelCall<'_> {
    /// Lowers the gateway's output cap, if there is one, so that it fits the token limit that the provider has stated.
    pub(super) fn fit_cap(&mut self, candidate: usize) {
        if !self.admission.has_cap() {
            return;
        }
        let Routed { gateway, plan, call } = self.routed;
        let candidate = &plan.rule.candidates[candidate];
        let Some(upstream) = plan.config.upstream(candidate) else { return };
        let name = preference::health_name(plan, call, candidate);
        if let Some(limit) = upstream.capabilities.token_limits.get(&name, gateway.elapsed_ms()) {
            self.admission.limit_cap(limit.fitting_cap());
        }
    }

    /// The time that must still pass before the candidate is asked again.
    pub(super) fn delay_at(&self, candidate: usize) -> Duration {
        match self.throttled {
            Some(throttled) if throttled.candidate == candidate => {
                throttled.until.saturating_duration_since(Instant::now())
            }
            Some(_) | None => Duration::ZERO,
        }
    }

    /// Passes a response's rate limit headers to the backend's capacity queues.
    pub(super) fn observe(&self, headers: &HeaderMap) {
        let plan = self.routed.plan;
        for clearance in &self.admission.clearances {
            let upstream = plan.config.upstream(&plan.rule.candidates[self.admission.candidate]);
            let keys = upstream.and_then(|upstream| upstream.auth.keys.as_ref());
            clearance.observe(headers, keys.map_or(AccountCount::ONE, |keys| keys.count_accounts()));
        }
    }

    /// Reports a failure to the backend's capacity queues. After a 429 that waiting can cure, the error's cause becomes
    /// `Throttled`, so that the request may wait in the queues again.
    pub(super) fn observe_failure(&mut self, mut error: AttemptError) -> AttemptError {
        if let Refusal::Upstream { headers, .. } = &error.refusal {
            self.observe(headers);
        }
        let Some(&Reported::RateLimit(rate_limited)) = error.reported.as_deref() else { return error };

        let mut may_wait = false;
        for clearance in &mut self.admission.clearances {
            may_wait |= clearance.record_rate_limit(rate_limited);
        }
        if may_wait && let RateLimited::Throttled(throttle) = rate_limited {
            error.cause = Cause::Throttled;
            let delay = Duration::from_millis(throttle.delay_ms()).min(MAX_DELAY);
            self.throttled =
                Some(Throttled { candidate: self.admission.candidate, until: Instant::now() + delay });
        }
        error
    }
}
