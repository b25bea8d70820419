//! Converts a request into a span with OpenTelemetry's GenAI attributes, and encodes it as OTLP JSON. A span never
//! contains a prompt, a response, or an error message that could quote either.

use std::time::{Instant, SystemTime};

use serde_json::{Value, json};
use tollgate_api::providers::provider;

use super::SpanIds;
use crate::identity::consumer::Consumer;
use crate::telemetry::context::{End, Trail};
use crate::telemetry::incidents::beginning;

const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;

/// A finished span. The request's worker copies it from the request context, and the exporter thread encodes it.
pub(super) struct Span {
    ids: SpanIds,
    name: String,
    /// The start and end time, in nanoseconds since the Unix epoch.
    times: (u128, u128),
    texts: Vec<(&'static str, String)>,
    numbers: Vec<(&'static str, u64)>,
    /// The time, backend and reason of each failed attempt.
    setbacks: Vec<(u128, String, &'static str)>,
    has_failed: bool,
}

impl Span {
    pub(super) fn of(ids: SpanIds, trail: &Trail) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let at = |then: Instant| now.saturating_sub(then.elapsed()).as_nanos();
        let (backend, has_failed) = (trail.backend(), trail.end != End::Whole);
        let backend_name = backend.map(|backend| backend.name.to_string());
        let route = trail.rule.as_ref().map(|rule| rule.route.to_string());
        let is_model = !trail.operation.is_empty();
        let texts = [
            ("gen_ai.operation.name", Some(trail.operation)),
            (
                "gen_ai.provider.name",
                backend.filter(|_| is_model).map(|backend| provider(backend.schema).name),
            ),
            ("gen_ai.request.model", Some(trail.request_model())),
            ("gen_ai.response.model", trail.response_model.as_deref()),
            ("gen_ai.original.model", Some(&*trail.original_model)),
            ("http.request.method", Some(trail.method.as_str())),
            ("url.path", Some(&*trail.path)),
            ("error.type", has_failed.then(|| trail.end.name())),
            ("tollgate.request_id", Some(trail.request_id())),
            ("tollgate.consumer", trail.consumer.as_ref().map(Consumer::name)),
            ("tollgate.route", route.as_deref()),
            ("tollgate.backend", backend_name.as_deref()),
            ("tollgate.budget", trail.budget.as_deref()),
        ];
        let usage = trail.usage.map(|(usage, _)| usage);
        let numbers = [
            ("gen_ai.usage.input_tokens", usage.map(|usage| usage.input)),
            ("gen_ai.usage.output_tokens", usage.map(|usage| usage.output)),
            ("http.response.status_code", Some(trail.status.as_u16().into())),
            ("tollgate.cost_nano_usd", trail.cost_nano_usd),
        ];
        let texts = texts.into_iter().filter_map(|(name, text)| Some((name, beginning(text?).to_owned())));
        let setbacks = trail.setbacks.iter().filter_map(|one| {
            Some((at(one.at), trail.backend_of(one.candidate)?.name.to_string(), one.reason))
        });
        Self {
            ids,
            name: if is_model {
                format!("{} {}", trail.operation, beginning(trail.request_model()))
            } else {
                trail.method.to_string()
            },
            times: (at(trail.started), now.as_nanos()),
            texts: texts.filter(|(_, text)| !text.is_empty()).collect(),
            numbers: numbers.into_iter().filter_map(|(name, number)| Some((name, number?))).collect(),
            setbacks: setbacks.collect(),
            has_failed,
        }
    }

    pub(super) fn encoded(&self) -> Value {
        let numbers = self
            .numbers
            .iter()
            .map(|(name, number)| json!({"key": name, "value": {"intValue": number.to_string()}}));
        let events = self.setbacks.iter().map(|(at, backend, reason)| {
            let attributes = [attribute("tollgate.backend", backend), attribute("error.type", reason)];
            json!({"timeUnixNano": at.to_string(), "name": "tollgate.not_served", "attributes": attributes})
        });
        let mut span = json!({
            "traceId": format!("{:032x}", self.ids.trace),
            "spanId": format!("{:016x}", self.ids.span),
            "parentSpanId": self.ids.parent.map(|span| format!("{span:016x}")).unwrap_or_default(),
            "name": self.name,
            "kind": KIND_SERVER,
            "startTimeUnixNano": self.times.0.to_string(),
            "endTimeUnixNano": self.times.1.to_string(),
            "status": {"code": if self.has_failed { STATUS_ERROR } else { 0 }},
        });
        span["attributes"] =
            self.texts.iter().map(|(name, text)| attribute(name, text)).chain(numbers).collect();
        span["events"] = events.collect();
        span
    }
}

pub(super) fn attribute(name: &str, text: &str) -> Value {
    json!({"key": name, "value": {"stringValue": text}})
}
