//! Resolves the timeouts of an AIGatewayRoute rule. The rule's own settings take precedence, then those of its
//! BackendTrafficPolicy, then defaults suited to language models.

use std::time::Duration;

use super::rules::timeout_limit;
use super::traffic_policies::TrafficSettings;
use crate::resources::{GatewayDuration, RouteRule};

/// The default attempt and idle timeout. It equals `DEFAULT_TIMEOUT` in the Python SDKs of OpenAI and Anthropic.
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(10);
/// The default timeout for response headers. It applies only if the headers normally arrive before the output is
/// generated, as for a stream, and another backend is available for failover.
const DEFAULT_HEADERS_TIMEOUT: Duration = Duration::from_mins(1);

/// The resolved timeouts. `None` means no limit.
pub(super) struct ModelTimeouts {
    pub(super) request: Option<Duration>,
    pub(super) attempt: Option<Duration>,
    pub(super) idle: Option<Duration>,
    pub(super) headers: Option<Duration>,
    pub(super) first_output: Option<Duration>,
}

/// Resolves the timeouts. A default never ends a request earlier than an explicit timeout would.
pub(super) fn resolve(rule: &RouteRule, policy: &TrafficSettings) -> ModelTimeouts {
    let own = rule.timeouts.as_ref();
    let request = own.and_then(|own| own.request.as_ref()).or(policy.request.as_ref());
    let own_attempt = own.and_then(|own| own.backend_request.as_ref());
    // A rule's `backendRequest: 0s` applies only if the policy sets no timeout for attempts.
    let attempt = match own_attempt {
        Some(timeout) if timeout_limit(timeout).is_some() => own_attempt,
        Some(_) | None => policy.attempt.as_ref().or(own_attempt),
    };
    let idle = rule.stream_idle_timeout.as_ref().or(policy.idle.as_ref());

    // A request timeout already ends every attempt, so attempts and pauses then need no default timeout.
    let default = if request.is_some() { None } else { default_timeout(&[attempt, idle]) };
    let has_explicit = request.is_some() || attempt.is_some() || idle.is_some();
    ModelTimeouts {
        request: request.and_then(timeout_limit),
        attempt: attempt.map_or(default, timeout_limit),
        idle: idle.map_or(default, timeout_limit),
        headers: if has_explicit { None } else { Some(DEFAULT_HEADERS_TIMEOUT) },
        first_output: rule.first_output_timeout.as_ref().and_then(timeout_limit),
    }
}

/// The value for an attempt or idle timeout that is not set. It must not undercut the one that is set, so it is the
/// longest of `DEFAULT_TIMEOUT` and the explicit timeouts, or `None` if one of those has no limit.
fn default_timeout(explicit: &[Option<&GatewayDuration>]) -> Option<Duration> {
    let mut longest = DEFAULT_TIMEOUT;
    for timeout in explicit.iter().flatten() {
        longest = longest.max(timeout_limit(timeout)?);
    }
    Some(longest)
}
