//! Converts a request into a span with OpenTelemetry's GenAI attributes, and encodes it as OTLP JSON. A span never
//! contains a prompt, a response, or an error message that could quote either.

use std::time::{Instant, SystemTime};

use serde_json::{Value, json};
use tollgate_api::providers::provider;

use super::SpanIds;
use crate::identity::consumer::Consumer;
use crate::telemetry::context::{EndReason, RequestContext};
use crate::telemetry::incidents::truncate;

const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;

/// A finished span. The request's worker copies it from the request context, and the exporter thread encodes it.
pub(super) struct Span {
    ids: SpanIds,
    name: String,
    /// The start and end time, in nanoseconds since the Unix epoch.
    times: (u128, u128),
    string_attributes: Vec<(&'static str, String)>,
    int_attributes: Vec<(&'static str, u64)>,
    /// The time, backend and reason of each failed attempt.
    failed_attempts: Vec<(u128, String, &'static str)>,
    has_failed: bool,
}

impl Span {
    pub(super) fn new(ids: SpanIds, context: &RequestContext) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let unix_nanos = |instant: Instant| now.saturating_sub(instant.elapsed()).as_nanos();
        let (backend, has_failed) = (context.backend(), context.end != EndReason::Complete);
        let backend_name = backend.map(|backend| backend.name.to_string());
        let route = context.rule.as_ref().map(|rule| rule.route.to_string());
        let is_model = !context.operation.is_empty();
        let provider_name = backend.filter(|_| is_model).map(|backend| provider(backend.schema).name);
        let strings = [
            ("gen_ai.operation.name", Some(context.operation)),
            ("gen_ai.provider.name", provider_name),
            ("gen_ai.request.model", Some(context.request_model())),
            ("gen_ai.response.model", context.response_model.as_deref()),
            ("gen_ai.original.model", Some(&*context.original_model)),
            ("http.request.method", Some(context.method.as_str())),
            ("url.path", Some(&*context.path)),
            ("error.type", has_failed.then(|| context.end.name())),
            ("tollgate.request_id", Some(context.request_id())),
            ("tollgate.consumer", context.consumer.as_ref().map(Consumer::name)),
            ("tollgate.route", route.as_deref()),
            ("tollgate.backend", backend_name.as_deref()),
            ("tollgate.budget", context.budget.as_deref()),
        ];
        let usage = context.usage.map(|(usage, _)| usage);
        let numbers = [
            ("gen_ai.usage.input_tokens", usage.map(|usage| usage.input)),
            ("gen_ai.usage.output_tokens", usage.map(|usage| usage.output)),
            ("http.response.status_code", Some(context.status.as_u16().into())),
            ("tollgate.cost_nano_usd", context.cost_nano_usd),
        ];
        let strings = strings.into_iter().filter_map(|(name, text)| Some((name, truncate(text?).to_owned())));
        let failed_attempts = context.failed_attempts.iter().filter_map(|attempt| {
            let backend = context.backend_of(attempt.candidate)?;
            Some((unix_nanos(attempt.at), backend.name.to_string(), attempt.reason))
        });
        Self {
            ids,
            name: if is_model {
                format!("{} {}", context.operation, truncate(context.request_model()))
            } else {
                context.method.to_string()
            },
            times: (unix_nanos(context.started), now.as_nanos()),
            string_attributes: strings.filter(|(_, text)| !text.is_empty()).collect(),
            int_attributes: numbers.into_iter().filter_map(|(name, number)| Some((name, number?))).collect(),
            failed_attempts: failed_attempts.collect(),
            has_failed,
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let numbers = self
            .int_attributes
            .iter()
            .map(|(name, number)| json!({"key": name, "value": {"intValue": number.to_string()}}));
        let events = self.failed_attempts.iter().map(|(unix_nanos, backend, reason)| {
            let attributes = [attribute("tollgate.backend", backend), attribute("error.type", reason)];
            json!({"timeUnixNano": unix_nanos.to_string(), "name": "tollgate.not_served", "attributes": attributes})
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
            self.string_attributes.iter().map(|(name, text)| attribute(name, text)).chain(numbers).collect();
        span["events"] = events.collect();
        span
    }
}

pub(super) fn attribute(name: &str, text: &str) -> Value {
    json!({"key": name, "value": {"stringValue": text}})
}
