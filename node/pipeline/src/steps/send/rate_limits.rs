//! Acts on what a response says about the provider's rate limits.
//!
//! After a 429, the limit is *paused*: requests avoid it for a while. A pause covers only one model and service tier,
//! either at one address of the backend or for the API keys of one provider account. The returned `Cause` steers the
//! retry: `Key` tries another API key, and `Backend` means that no key of this backend would help.

use http::HeaderMap;
use tollgate_ratelimit::capacity::Throttle;
use tollgate_upstream::keys::KeyGuard;
use tollgate_upstream::monitor::Observation;
use tollgate_upstream::token_limits::TokenLimit;

use super::Attempt;
use super::auth::UpstreamCall;
use crate::call::preference;
use crate::state::limits::{RateLimited, stated};
use crate::steps::retry::{Cause, Remedy};

/// How long a limit is avoided if it is reached, and the provider states no wait.
pub(super) const DEFAULT_PAUSE_MS: u64 = 1_000;

impl Attempt<'_> {
    /// Records the key's account and the limit on tokens, if the response states them.
    pub(super) fn record_stated_limits(&self, call: &UpstreamCall<'_>, headers: &HeaderMap) {
        let has_several_keys = call.upstream.auth.keys.as_ref().is_some_and(|keys| keys.has_multiple());
        if has_several_keys
            && let Some(key) = call.credential.key()
            && let Some(account) = stated::account(headers)
        {
            key.record_account(account);
        }
        if let Some(limit) = stated::token_limit(headers)
            && !self.has_own_account()
        {
            call.upstream.capabilities.token_limits.record(
                self.health_name(),
                limit,
                self.gateway.elapsed_ms(),
            );
        }
    }

    /// Records a 429. Returns its cause, and what the capacity queues should learn of it.
    pub(super) fn record_rate_limit(
        &self,
        call: &UpstreamCall<'_>,
        rate_limited: RateLimited,
    ) -> (Cause, Option<RateLimited>) {
        match rate_limited {
            RateLimited::Throttled(throttle) => {
                self.record_throttle(call.observation, call.credential.key(), throttle)
            }
            // This backend can never take the request, but another one may.
            RateLimited::TooLarge => (Cause::Backend, Some(rate_limited)),
        }
    }

    /// Pauses the limit, and returns `Cause::Key` if another key can be tried. Otherwise also returns the 429 for the
    /// backend's capacity queues, in which the request may wait for the limit to pass.
    pub(super) fn record_throttle(
        &self,
        observation: &Observation,
        key: Option<&KeyGuard>,
        throttle: Throttle,
    ) -> (Cause, Option<RateLimited>) {
        let cause = self.pause_limit(observation, key, throttle);
        if cause != Cause::Backend {
            return (cause, None);
        }
        let is_about_one_replica = throttle.wait_ms.is_some() && self.has_ready_replica();
        let for_queues = if is_about_one_replica {
            // The next attempt can go to another replica at once, so the queues must not wait.
            Throttle { wait_ms: Some(0), is_contention: true, ..Throttle::default() }
        } else {
            throttle
        };
        (cause, Some(RateLimited::Throttled(for_queues)))
    }

    /// Pauses the key's account if the backend has several keys, and otherwise the address. Nothing is paused for a
    /// client's own account, or for a provider that is only briefly busy.
    fn pause_limit(&self, observation: &Observation, key: Option<&KeyGuard>, throttle: Throttle) -> Cause {
        // The 429 states neither a wait nor an exhausted limit.
        let may_be_brief = throttle.wait_ms.is_none() && !throttle.is_used_up;
        if self.has_own_account() || (may_be_brief && throttle.is_contention) {
            return Cause::Backend;
        }
        let pause_ms = throttle.wait_ms.unwrap_or(DEFAULT_PAUSE_MS);
        let keys =
            self.plan.config.upstream(self.candidate()).and_then(|upstream| upstream.auth.keys.as_ref());
        let Some((key, keys)) = key.zip(keys.filter(|keys| keys.has_multiple())) else {
            // A 429 that may be brief pauses no address. If it lasts, each further request costs only a quick refusal.
            return if may_be_brief { Cause::Backend } else { self.pause_address(observation, pause_ms) };
        };
        let now_ms = self.gateway.elapsed_ms();
        keys.record_rate_limit(key, self.health_name(), now_ms, pause_ms);
        if keys.all_paused(self.health_name(), now_ms) { Cause::Backend } else { Cause::Key }
    }

    /// Pauses the model at the address that has responded.
    pub(super) fn pause_address(&self, observation: &Observation, pause_ms: u64) -> Cause {
        observation.monitor().pauses.pause(self.health_name(), self.gateway.elapsed_ms(), pause_ms);
        Cause::Backend
    }

    /// Whether the backend has several addresses, and one of them is neither paused nor failing.
    fn has_ready_replica(&self) -> bool {
        let request = preference::health_request(self.plan, self.call, self.health_name());
        self.plan.config.upstream(self.candidate()).is_some_and(|upstream| {
            let now_ms = self.gateway.elapsed_ms();
            let has_several_keys = upstream.auth.keys.as_ref().is_some_and(|keys| keys.has_multiple());
            upstream.endpoints().len() > 1 && !has_several_keys && upstream.count_ready(&request, now_ms) > 0
        })
    }
}

/// A lower cap, if the output cap that the gateway has set (`cap`) is the reason for a 429.
pub(super) fn cap_remedy(cap: u64, rate_limited: RateLimited, headers: &HeaderMap) -> Option<Remedy> {
    let is_too_large = rate_limited == RateLimited::TooLarge;
    let Some(limit @ TokenLimit { remaining, .. }) = stated::token_limit(headers) else {
        // The limit is unknown, so the cap can only be halved.
        return (is_too_large && Remedy::can_halve(cap)).then_some(Remedy::SmallerCap(cap));
    };
    let fitting = limit.fitting_cap();
    let is_cap_at_fault = cap > remaining || is_too_large;
    let would_fit = fitting < cap && fitting <= remaining;
    (is_cap_at_fault && would_fit).then_some(Remedy::FittingCap(fitting))
}
