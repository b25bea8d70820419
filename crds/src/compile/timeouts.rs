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
}

/// Resolves the timeouts. A default never ends a request earlier than an explicit timeout would.
pub(super) fn resolve(rule: &RouteRule, policy: &TrafficSettings) -> ModelTimeouts {
    let own = rule.timeouts.as_ref();
    let request = own.and_then(|own| own.request.as_ref()).or(policy.request.as_ref());
    let own_attempt = own.and_then(|own| own.backend_request.as_ref());
    let attempt =
        own_attempt.filter(|own| timeout_limit(own).is_some()).or(policy.attempt.as_ref()).or(own_attempt);
    let idle = rule.stream_idle_timeout.as_ref().or(policy.idle.as_ref());

    let mut explicit = attempt.into_iter().chain(idle);
    let longest =
        explicit.try_fold(DEFAULT_TIMEOUT, |longest, timeout| Some(longest.max(timeout_limit(timeout)?)));
    let or_default =
        |set: Option<&GatewayDuration>| set.map_or(longest.filter(|_| request.is_none()), timeout_limit);
    ModelTimeouts {
        request: request.and_then(timeout_limit),
        attempt: or_default(attempt),
        idle: or_default(idle),
        headers: request.or(attempt).or(idle).is_none().then_some(DEFAULT_HEADERS_TIMEOUT),
    }
}
