//! The headers about capacity: a provider's rate limits, a client's priority, and those for an endpoint picker.
//!
//! A *meter* is something that a provider limits per minute, such as requests or tokens. An *endpoint picker* is the
//! service that chooses a pod of an InferencePool for each request.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use tollgate_api::error::Malformed;
use tollgate_crds::{Backend, Quota};
use tollgate_ratelimit::capacity::{Counting, Meter, RateLimitStatus};

use crate::refusal::Refusal;

/// Lowers a request's priority.
const PRIORITY: &str = "x-tollgate-priority";
/// The headers of llm-d, and their former names in the Gateway API Inference Extension.
const OBJECTIVE: [&str; 2] = ["x-llm-d-inference-objective", "x-gateway-inference-objective"];
const FAIRNESS_ID: [&str; 2] = ["x-llm-d-inference-fairness-id", "x-gateway-inference-fairness-id"];

/// The headers for each meter's limit and remainder. Anthropic's `tokens` headers repeat its tightest limit.
/// <https://platform.openai.com/docs/guides/rate-limits> <https://docs.claude.com/en/api/rate-limits>
#[rustfmt::skip]
const RATE_LIMITS: [(Meter, &str, &str); 5] = [
    (Meter::Requests,     "x-ratelimit-limit-requests",              "x-ratelimit-remaining-requests"),
    (Meter::Tokens,       "x-ratelimit-limit-tokens",                "x-ratelimit-remaining-tokens"),
    (Meter::Requests,     "anthropic-ratelimit-requests-limit",      "anthropic-ratelimit-requests-remaining"),
    (Meter::InputTokens,  "anthropic-ratelimit-input-tokens-limit",  "anthropic-ratelimit-input-tokens-remaining"),
    (Meter::OutputTokens, "anthropic-ratelimit-output-tokens-limit", "anthropic-ratelimit-output-tokens-remaining"),
];
/// Azure's time to the end of its window, in seconds.
const AZURE_RESET: &str = "x-ratelimit-reset-tokens";

/// What a pool's endpoint picker learns about the caller. It replaces what the client has sent.
#[derive(Debug)]
pub(crate) struct PickerHeaders {
    /// The name of an InferenceObjective, the resource that gives a request its priority in a pool.
    pub(crate) objective: Option<Arc<str>>,
    /// The owner of the request, such as a team. The picker shares the pool fairly among owners.
    pub(crate) fairness_id: Arc<str>,
}

impl PickerHeaders {
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        replace(headers, OBJECTIVE, self.objective.as_deref().unwrap_or_default());
        replace(headers, FAIRNESS_ID, &self.fairness_id);
    }
}

/// Sets a header under both of its names. If the value is empty or invalid, removes the header instead.
fn replace(headers: &mut HeaderMap, names: [&'static str; 2], value: &str) {
    for name in names {
        let name = HeaderName::from_static(name);
        match HeaderValue::from_str(value) {
            Ok(value) if !value.is_empty() => headers.insert(name, value),
            _ => headers.remove(name),
        };
    }
}

/// The priority and the InferenceObjective of a request, given those of its class. Headers can only lower them.
pub(crate) fn requested_priority(
    headers: &HeaderMap,
    quota: &Quota,
    backend: &Backend,
    priority: i32,
    objective: Option<&Arc<str>>,
) -> Result<(i32, Option<Arc<str>>), Refusal> {
    // The objective that the client names. It is ignored if it is unknown, or has a higher priority than the class.
    let named =
        OBJECTIVE.iter().find_map(|name| quota.objective(backend, headers.get(*name)?.to_str().ok()?));
    let (mut priority, objective) = match named.filter(|named| named.priority <= priority) {
        Some(named) => (named.priority, Some(&named.name)),
        None => (priority, objective),
    };
    for value in headers.get_all(PRIORITY) {
        let invalid = || {
            Refusal::Malformed(Malformed::at(PRIORITY, format!("the header {PRIORITY} must be an integer")))
        };
        let requested = value.to_str().ok().and_then(|text| text.trim().parse().ok()).ok_or_else(invalid)?;
        priority = priority.min(requested);
    }
    Ok((priority, objective.cloned()))
}

/// The rate limits that a response states. Each of the backend's `keys` is assumed to have limits of its own.
/// So the numbers are multiplied by `keys`. `counting` is the provider's rule for counting tokens.
pub(super) fn rate_limits(
    headers: &HeaderMap,
    counting: Counting,
    keys: u64,
) -> impl Iterator<Item = (Meter, RateLimitStatus)> {
    let number = |name: &str| headers.get(name)?.to_str().ok()?.trim().parse::<u64>().ok();
    RATE_LIMITS.into_iter().filter_map(move |(meter, limit, remaining)| {
        let limit = number(limit)?.saturating_mul(keys);
        let remaining = number(remaining)?.saturating_mul(keys);
        let reset_ms = number(AZURE_RESET).map(|seconds| seconds.saturating_mul(1_000));
        Some((meter, RateLimitStatus::new(counting, meter, (limit, remaining), reset_ms)))
    })
}
