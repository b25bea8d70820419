//! Converts a request into a span with OpenTelemetry's GenAI attributes. A span has no error
//! message, which could quote a prompt, and has content only if a ContentLog says so.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use opentelemetry::trace::{Event, SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};
use tollgate_api::providers::provider;
use tollgate_logs::pseudonym::Pseudonymizer;
use tollgate_runtime::clock;

use super::attribution::Attribution;
use super::{SpanContent, SpanIds};
use crate::attributes::{Attributes, Signal};
use crate::context::{CacheUse, EndReason, RequestContext};
use crate::text::truncate;

/// A finished span. The request's worker copies it from the request context, and the exporter thread encodes it.
pub(super) struct Span {
    ids: SpanIds,
    name: String,
    start_time: SystemTime,
    end_time: SystemTime,
    string_attributes: Vec<(&'static str, String)>,
    int_attributes: Vec<(&'static str, u64)>,
    attribution: Attribution,
    header_attributes: Attributes,
    /// The time, backend and reason of each failed attempt.
    failed_attempts: Vec<(SystemTime, String, &'static str)>,
    has_failed: bool,
    content: Option<Arc<SpanContent>>,
}

impl Span {
    pub(super) fn new(ids: SpanIds, context: &RequestContext) -> Self {
        let now = clock::system_time();
        let time_of = |instant: Instant| now.checked_sub(instant.elapsed()).unwrap_or(now);
        let backend = context.backend();
        let has_failed = context.end != EndReason::Complete;
        let backend_name = backend.map(|backend| backend.name.to_string());
        let route = context.rule.as_ref().map(|rule| rule.route.to_string());
        // Only a request to a model has a GenAI operation, such as `chat`.
        let is_model = !context.operation.is_empty();
        let provider_name =
            if is_model { backend.map(|backend| provider(backend.schema).name) } else { None };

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
            ("tollgate.route", route.as_deref()),
            ("tollgate.backend", backend_name.as_deref()),
            ("tollgate.cache", context.cache.map(CacheUse::name)),
        ];
        let usage = context.usage.map(|(usage, _)| usage);
        let numbers = [
            ("gen_ai.usage.input_tokens", usage.map(|usage| usage.input)),
            ("gen_ai.usage.output_tokens", usage.map(|usage| usage.output)),
            ("gen_ai.usage.cache_read.input_tokens", usage.map(|usage| usage.cached_input)),
            ("gen_ai.usage.cache_creation.input_tokens", usage.map(|usage| usage.cache_creation_input)),
            ("gen_ai.usage.reasoning.output_tokens", usage.map(|usage| usage.reasoning)),
            ("http.response.status_code", Some(context.status.as_u16().into())),
            ("tollgate.cost_nano_usd", context.cost_nano_usd),
        ];
        let strings = strings.into_iter().filter_map(|(name, text)| Some((name, truncate(text?).to_owned())));
        let failed_attempts = context.failed_attempts.iter().filter_map(|attempt| {
            let backend = context.backend_of(attempt.candidate)?;
            Some((time_of(attempt.at), backend.name.to_string(), attempt.reason))
        });
        Self {
            ids,
            name: if is_model {
                format!("{} {}", context.operation, truncate(context.request_model()))
            } else {
                context.method.to_string()
            },
            start_time: time_of(context.started),
            end_time: now,
            string_attributes: strings.filter(|(_, text)| !text.is_empty()).collect(),
            int_attributes: numbers.into_iter().filter_map(|(name, number)| Some((name, number?))).collect(),
            attribution: Attribution::new(context),
            header_attributes: context.attributes.clone(),
            failed_attempts: failed_attempts.collect(),
            has_failed,
            content: context.span_content.clone(),
        }
    }

    /// How many spans without content this span counts as in a batch.
    pub(super) const fn weight(&self) -> usize {
        if self.content.is_some() { super::BATCH_SIZE / super::BATCH_SIZE_WITH_CONTENT } else { 1 }
    }

    pub(super) fn into_data(self, pseudonyms: Option<&Pseudonymizer>) -> SpanData {
        let Self {
            ids,
            name,
            start_time,
            end_time,
            string_attributes,
            int_attributes,
            mut attribution,
            header_attributes,
            failed_attempts,
            has_failed,
            content,
        } = self;
        let strings = string_attributes.into_iter().map(|(name, text)| KeyValue::new(name, text));
        let numbers = int_attributes
            .into_iter()
            .map(|(name, number)| KeyValue::new(name, i64::try_from(number).unwrap_or(i64::MAX)));
        if let Some(names) = pseudonyms {
            attribution.pseudonymize(names);
        }
        let mut attributes: Vec<_> = strings.chain(attribution.fixed()).chain(numbers).collect();
        let from_headers = header_attributes
            .of(Signal::Span)
            .map(|(name, value)| KeyValue::new(name.to_owned(), value.to_owned()));
        // Of several attributes with one name, the first counts.
        for attribute in from_headers.chain(attribution.defaults(start_time)) {
            if attributes.iter().all(|known| known.key != attribute.key) {
                attributes.push(attribute);
            }
        }
        if let Some(content) = content {
            content.add_to(&mut attributes);
        }

        let mut events = SpanEvents::default();
        events.events.extend(failed_attempts.into_iter().map(|(time, backend, reason)| {
            let attributes =
                vec![KeyValue::new("tollgate.backend", backend), KeyValue::new("error.type", reason)];
            // The last argument is the number of dropped attributes.
            Event::new("tollgate.not_served", time, attributes, 0)
        }));
        SpanData {
            // `false` means that the span is not remote.
            span_context: SpanContext::new(
                ids.trace.into(),
                ids.span.into(),
                TraceFlags::SAMPLED,
                false,
                TraceState::NONE,
            ),
            parent_span_id: ids.parent.map_or(SpanId::INVALID, SpanId::from),
            parent_span_is_remote: ids.parent.is_some(),
            span_kind: SpanKind::Server,
            name: name.into(),
            start_time,
            end_time,
            attributes,
            dropped_attributes_count: 0,
            events,
            links: SpanLinks::default(),
            // The description is empty, because an error message could quote a prompt.
            status: if has_failed { Status::error("") } else { Status::Unset },
            instrumentation_scope: InstrumentationScope::builder("tollgate")
                .with_version(env!("CARGO_PKG_VERSION"))
                .build(),
        }
    }
}
