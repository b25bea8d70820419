//! Updates a backend's health from its response, and finds the cause of a failure.
//!
//! Health affects the routing of all callers, so a failure that one caller can provoke, for example with its own
//! provider key, must not mark the backend as unhealthy for the others. A rate limit pauses a model or a key, and is no
//! failure. Neither is a client error.
//!
//! The returned `Cause` steers the retry: `Key` tries another API key, `Backend` another backend, `Transient` may also
//! try the same backend again, and `Request` ends the call.

use std::time::Duration;

use http::StatusCode;
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_ratelimit::capacity::Throttle;
use tollgate_routing::health::{Outcome, Request};
use tollgate_upstream::Endpoint;
use tollgate_upstream::keys::KeyGuard;
use tollgate_upstream::monitor::Observation;

use super::auth::UpstreamCall;
use super::error::{AttemptError, AttemptProgress, Reported};
use super::{Attempt, milliseconds};
use crate::call::headers;
use crate::call::kind::Kind;
use crate::call::preference;
use crate::call::response::is_server_fault;
use crate::steps::retry::Cause;

/// How long a model is avoided after an account limit at a backend that has no API key to pause.
const KEYLESS_ACCOUNT_PAUSE: Duration = Duration::from_mins(1);

/// Whether an error status concerns only this request. OpenAI returns 401 for an endpoint that a restricted key lacks.
pub(crate) fn is_own_fault(status: StatusCode, body: &[u8]) -> bool {
    status == StatusCode::UNAUTHORIZED && memchr::memmem::find(body, b"Missing scopes").is_some()
}

impl Attempt<'_> {
    /// The name under which pauses are recorded. Token counting has a fixed one, because its rate limits are separate.
    pub(crate) fn health_name(&self) -> &str {
        Kind::Model(self.endpoint).health_name().unwrap_or(&self.health_name)
    }

    /// Whether the call uses a provider account of the client's, whose limits say nothing about the gateway's.
    pub(super) fn has_own_account(&self) -> bool {
        let backend = &self.candidate().backend;
        let client = &self.call.headers;
        headers::has_client_credentials(backend, client)
            || headers::forwards_key(&self.plan.rule, backend, client)
    }

    /// Whether the operator expects the backend to serve this call's model, so that a denial says something about the
    /// backend. If a rule passes any model name on, the denial may be due to the client's typo.
    pub(crate) fn is_configured_model(&self) -> bool {
        let is_named = !self.plan.rule.any_model || *self.model != *self.call.model.name();
        is_named && !self.endpoint.only_counts() && !self.has_own_account()
    }

    /// Starts to report a request to its address's health. Counting tokens shows only whether it can be reached.
    pub(crate) fn observe(&self, endpoint: &Endpoint) -> Observation {
        let request = if self.endpoint.only_counts() {
            Request::default()
        } else {
            preference::health_request(self.plan, self.call, &self.health_name)
        };
        endpoint.monitor.observe(&request)
    }

    /// Records an error status other than 429, if it is a failure, and returns the cause.
    pub(crate) fn record_error_status(
        &self,
        call: &UpstreamCall<'_>,
        status: StatusCode,
        retry_after: Option<Duration>,
    ) -> Cause {
        let observation = call.observation;
        let listed_statuses = &self.plan.rule.retry_policy.statuses;
        let is_listed = |status: u16| listed_statuses.iter().flatten().any(|range| range.contains(&status));
        if let Some(cause) = self.record_rejection(call, status, retry_after) {
            // The provider has rejected the gateway's credential. Unless another key is left, all requests fail.
            if cause == Cause::Backend && status == StatusCode::UNAUTHORIZED {
                self.record_failure(observation);
            }
            return cause;
        }
        match status.as_u16() {
            // Not Implemented and HTTP Version Not Supported: retrying the same backend cannot help.
            501 | 505 => Cause::Backend,
            408 | 500..=599 => self.record_failure(observation),
            status if is_listed(status) => Cause::Transient,
            // Another backend may have the credit or the model that this one lacks.
            402..=404 => Cause::Backend,
            // Bedrock returns 424 when the model failed but the service is healthy.
            424 => Cause::Transient,
            _ => Cause::Request,
        }
    }

    /// Records an error event that arrived before any output was sent to the client.
    pub(crate) fn record_error_event(
        &self,
        observation: &Observation,
        key: Option<&KeyGuard>,
        error: &ApiError,
    ) -> AttemptError {
        let mut for_queues = None;
        let cause = match error.kind {
            _ if is_server_fault(error) => self.record_failure(observation),
            ErrorKind::InvalidRequest | ErrorKind::TooLarge if error.is_context_overflow() => {
                Cause::ContextOverflow
            }
            ErrorKind::InvalidRequest | ErrorKind::TooLarge => Cause::Request,
            ErrorKind::Authentication | ErrorKind::Permission | ErrorKind::NotFound => Cause::Backend,
            ErrorKind::QuotaExhausted if error.is_account_limit() => {
                self.record_account_limit(observation, key)
            }
            ErrorKind::RateLimited | ErrorKind::QuotaExhausted => {
                let (cause, rate_limited) = self.record_throttle(observation, key, Throttle::default());
                for_queues = rate_limited.map(Reported::RateLimit).map(Box::new);
                cause
            }
            ErrorKind::Overloaded | ErrorKind::Timeout | ErrorKind::Upstream | ErrorKind::Internal => {
                Cause::Transient
            }
        };
        observation.end(Outcome::Rejected);
        // The error came within a 200 response, which may have been charged. That has a cause of its own.
        let cause = if cause == Cause::Key { Cause::KeyInResponse } else { cause };
        let refusal = self.event_refusal(key, error);
        AttemptError {
            progress: AttemptProgress::Rejected,
            reported: for_queues,
            ..AttemptError::new(refusal, cause)
        }
    }

    /// The cause to report for a prompt that exceeds the context window. `status_cause` is what the status alone gave.
    /// It is kept only if it allows a retry, because a policy lists the status, and the rule has no context window
    /// fallback left.
    pub(crate) fn retry_on_overflow(&self, status_cause: Cause) -> Cause {
        if status_cause == Cause::Request || self.failover.has_context_fallback() {
            Cause::ContextOverflow
        } else {
            status_cause
        }
    }

    /// Pauses the key of a provider account that has no credit or has reached a spend limit. If the backend has no key,
    /// pauses the model at this endpoint.
    pub(crate) fn record_account_limit(&self, observation: &Observation, key: Option<&KeyGuard>) -> Cause {
        let candidate = self.candidate();
        let now_ms = self.gateway.elapsed_ms();
        if self.has_own_account() {
            return Cause::Backend;
        }
        tracing::warn!(
            backend = %candidate.backend.name,
            "the provider account has no credit or has reached a spend limit"
        );
        let keys = self.plan.config.upstream(candidate).and_then(|upstream| upstream.auth.keys.as_ref());
        let Some((key, keys)) = key.zip(keys) else {
            return self.pause_address(observation, milliseconds(KEYLESS_ACCOUNT_PAUSE));
        };
        key.record_account_limit(now_ms);
        if keys.all_paused(self.health_name(), now_ms) { Cause::Backend } else { Cause::Key }
    }

    /// Counts a failure against the health of the model at its address.
    pub(crate) fn record_failure(&self, observation: &Observation) -> Cause {
        // A backend whose token counting fails may still serve model calls.
        observation.end(if self.endpoint.only_counts() { Outcome::Rejected } else { Outcome::Failed });
        Cause::Transient
    }
}
