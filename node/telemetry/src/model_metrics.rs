//! The metrics of model calls. They use OpenTelemetry's GenAI names with the labels and buckets of Envoy AI Gateway.
//!
//! Looking up instruments by six labels would cost more than serving the request, so the handles for each label set are
//! cached. Clients choose model names, so `model_names` limits which of them become labels.

use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use hashbrown::{Equivalent, HashMap, HashSet};
use metrics::{Counter, Histogram, Key, Label, Recorder};
use metrics_exporter_prometheus::PrometheusRecorder;
use tollgate_crds::Rule;
use tollgate_identity::consumer::Consumer;

use super::context::{EndReason, RequestContext};
use super::extra_labels::ExtraLabels;
use super::metrics::{
    COST, METADATA, REQUEST_DURATION, TIME_PER_OUTPUT_TOKEN, TIME_TO_FIRST_TOKEN, TOKEN_USAGE,
};
use super::model_names::{Evidence, ModelNames};

/// The label value for models beyond these limits.
const OTHER_MODEL: &str = "_other";
/// OpenTelemetry's fallback value for `error.type`.
const OTHER_ERROR: &str = "_OTHER";

/// The instruments of each label set.
#[derive(Default)]
pub(super) struct ModelMetrics {
    instruments: ArcSwap<HashMap<OwnedLabels, Arc<Instruments>>>,
    /// With the label sets that they have allowed, without extra labels. Also serializes the changes to `instruments`.
    model_names: Mutex<(ModelNames, HashSet<OwnedLabels>)>,
}

/// The key of the instrument cache. It is stored with `String` and looked up with `&str`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Labels<Text> {
    operation: &'static str,
    provider: &'static str,
    original_model: Text,
    request_model: Text,
    response_model: Text,
    backend_namespace: Text,
    backend_name: Text,
    failed: bool,
    /// See [`ExtraLabels::values`].
    extra: Text,
}

type OwnedLabels = Labels<String>;

impl Equivalent<OwnedLabels> for Labels<&str> {
    fn equivalent(&self, other: &OwnedLabels) -> bool {
        *self == other.map(String::as_str)
    }
}

impl<Text> Labels<Text> {
    fn map<'a, Other>(&'a self, text: impl Fn(&'a Text) -> Other) -> Labels<Other> {
        Labels {
            operation: self.operation,
            provider: self.provider,
            original_model: text(&self.original_model),
            request_model: text(&self.request_model),
            response_model: text(&self.response_model),
            backend_namespace: text(&self.backend_namespace),
            backend_name: text(&self.backend_name),
            failed: self.failed,
            extra: text(&self.extra),
        }
    }
}

impl Labels<&str> {
    fn with_other_model(self) -> Self {
        Self { original_model: OTHER_MODEL, request_model: OTHER_MODEL, response_model: OTHER_MODEL, ..self }
    }
}

struct Instruments {
    duration: Histogram,
    first_token: Histogram,
    per_token: Histogram,
    input: Histogram,
    output: Histogram,
    cached_input: Histogram,
    cache_creation_input: Histogram,
    reasoning: Histogram,
    cost: Counter,
}

impl ModelMetrics {
    pub(super) fn record(
        &self,
        recorder: &PrometheusRecorder,
        extra_labels: &ExtraLabels,
        context: &RequestContext,
        extra: &str,
    ) {
        // HTTPRoute and MCP requests have no operation, so they get no GenAI metrics.
        let is_model_call = context.attempts > 0 && !context.operation.is_empty();
        let Some(rule) = context.rule.as_ref().filter(|_| is_model_call) else {
            return;
        };
        let candidate = &rule.candidates[context.candidate];
        let failed = context.end != EndReason::Complete;

        let labels = Labels {
            operation: context.operation,
            provider: tollgate_api::providers::provider(candidate.backend.schema).name,
            original_model: context.original_model.as_str(),
            request_model: context.request_model(),
            response_model: context.response_model.as_deref().unwrap_or_default(),
            backend_namespace: candidate.backend.name.namespace.as_str(),
            backend_name: candidate.backend.name.name.as_str(),
            failed,
            extra,
        };

        match self.instruments.load().get(&labels) {
            Some(instruments) => instruments.record(context),
            None => self.get_or_register((recorder, extra_labels), labels, rule, context).record(context),
        }
    }

    fn get_or_register(
        &self,
        (recorder, extra_labels): (&PrometheusRecorder, &ExtraLabels),
        labels: Labels<&str>,
        rule: &Rule,
        context: &RequestContext,
    ) -> Arc<Instruments> {
        let mut guard = self.model_names.lock().unwrap_or_else(PoisonError::into_inner);
        let current = self.instruments.load_full();
        let evidence = if rule.models.contains(&context.original_model) {
            Evidence::Route
        } else if labels.failed {
            Evidence::None
        } else if labels.response_model.starts_with(labels.request_model) {
            Evidence::Response
        } else {
            Evidence::Success
        };
        let consumer =
            context.consumer.as_ref().and_then(Consumer::authenticated).map(|known| &*known.full_name);
        // Models and extra labels have separate limits, so that neither crowds out the other.
        let (names, allowed) = &mut *guard;
        let base = Labels { extra: "", ..labels };
        let has_label = allowed.contains(&base) || names.allow(base.original_model, evidence, consumer);
        let base = if has_label { base } else { base.with_other_model() };
        allowed.get_or_insert_with(&base, |base| base.map(|text| (*text).to_owned()));
        let labels = Labels { extra: extra_labels.admit(&base, labels.extra, context), ..base };
        if let Some(instruments) = current.get(&labels) {
            return Arc::clone(instruments);
        }

        let instruments = Arc::new(Instruments::register(recorder, &labels, extra_labels));
        let mut updated = HashMap::clone(&current);
        updated.insert(labels.map(|text| (*text).to_owned()), Arc::clone(&instruments));
        self.instruments.store(Arc::new(updated));
        instruments
    }
}

impl Instruments {
    fn register(recorder: &PrometheusRecorder, labels: &Labels<&str>, extra_labels: &ExtraLabels) -> Self {
        let mut common = vec![
            Label::new("gen_ai.operation.name", labels.operation),
            Label::new("gen_ai.provider.name", labels.provider),
            Label::new("gen_ai.original.model", labels.original_model.to_owned()),
            Label::new("gen_ai.request.model", labels.request_model.to_owned()),
            Label::new("gen_ai.response.model", labels.response_model.to_owned()),
            Label::new("gen_ai.backend", format!("{}/{}", labels.backend_namespace, labels.backend_name)),
        ];
        common.extend(extra_labels.labels(labels.extra));
        let histogram = |name: &'static str, extra: Option<Label>| {
            let labels: Vec<Label> = common.iter().cloned().chain(extra).collect();
            recorder.register_histogram(&Key::from_parts(name, labels), &METADATA)
        };
        let tokens = |kind| histogram(TOKEN_USAGE, Some(Label::from_static_parts("gen_ai.token.type", kind)));
        let error_type = labels.failed.then(|| Label::from_static_parts("error.type", OTHER_ERROR));
        Self {
            input: tokens("input"),
            output: tokens("output"),
            cached_input: tokens("cached_input"),
            cache_creation_input: tokens("cache_creation_input"),
            reasoning: tokens("reasoning"),
            cost: recorder.register_counter(&Key::from_parts(COST, common.clone()), &METADATA),
            duration: histogram(REQUEST_DURATION, error_type.clone()),
            first_token: histogram(TIME_TO_FIRST_TOKEN, error_type.clone()),
            per_token: histogram(TIME_PER_OUTPUT_TOKEN, error_type),
        }
    }

    fn record(&self, context: &RequestContext) {
        self.duration.record(context.started.elapsed());
        let Some((usage, _)) = context.usage else {
            return;
        };
        self.cost.increment(context.cost_nano_usd.unwrap_or_default());
        let kinds = [
            (&self.input, usage.input),
            (&self.output, usage.output),
            (&self.cached_input, usage.cached_input),
            (&self.cache_creation_input, usage.cache_creation_input),
            (&self.reasoning, usage.reasoning),
        ];
        for (histogram, tokens) in kinds {
            if tokens > 0 {
                #[expect(clippy::cast_precision_loss, reason = "token counts are far below 2^52")]
                histogram.record(tokens as f64);
            }
        }
        if context.streamed {
            if let Some(first) = context.timing.time_to_first(context.started) {
                self.first_token.record(first);
            }
            if let Some(per_token) = context.timing.time_per_token(usage.output) {
                self.per_token.record(per_token);
            }
        }
    }
}
