//! The request headers about capacity: a client's priority and timeout, and those for an endpoint picker.
//!
//! An *endpoint picker* is the service that chooses a pod of an InferencePool for each request.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use tollgate_api::error::Malformed;
use tollgate_crds::{Backend, Quota};

use crate::refusal::Refusal;

/// Lowers a request's priority.
const PRIORITY: &str = "x-tollgate-priority";
/// The headers of llm-d, and their former names in the Gateway API Inference Extension.
const OBJECTIVE: [&str; 2] = ["x-llm-d-inference-objective", "x-gateway-inference-objective"];
const FAIRNESS_ID: [&str; 2] = ["x-llm-d-inference-fairness-id", "x-gateway-inference-fairness-id"];

/// The headers in which clients state their timeout, each with its unit in seconds. The first two are from the SDKs of
/// OpenAI and Anthropic, the third is from Google's, and the last is from an Envoy in front of the gateway.
const TIMEOUTS: [(&str, f64); 4] = [
    ("x-stainless-timeout", 1.0),
    ("x-stainless-read-timeout", 1.0),
    ("x-server-timeout", 1.0),
    ("x-envoy-expected-rq-timeout-ms", 0.001),
];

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
        match HeaderValue::from_bytes(value.as_bytes()) {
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

/// The shortest timeout that the client states. Values such as `None` and 0 mean that it has none.
pub(crate) fn stated_timeout(headers: &HeaderMap) -> Option<Duration> {
    let timeout = |(name, unit): (&str, f64)| {
        let number: f64 = headers.get(name)?.to_str().ok()?.trim().parse().ok()?;
        Duration::try_from_secs_f64(number * unit).ok().filter(|timeout| !timeout.is_zero())
    };
    TIMEOUTS.into_iter().filter_map(timeout).min()
}
