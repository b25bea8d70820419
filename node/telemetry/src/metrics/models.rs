//! The metrics of model calls. They use OpenTelemetry's GenAI names with the labels and buckets of Envoy AI Gateway.
//!
//! Looking up instruments by six labels would cost more than serving the request, so the handles for each label set are
//! cached. Clients choose model names, so `model_names` limits which of them become labels.

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use hashbrown::{Equivalent, HashMap, HashSet};
use metrics::{Counter, Histogram, Key, Label, Recorder};
use metrics_exporter_prometheus::PrometheusRecorder;
use parking_lot::Mutex;
use tollgate_crds::Rule;
use tollgate_identity::consumer::Consumer;

use super::model_names::{Evidence, ModelNames};
use super::{COST, METADATA, REQUEST_DURATION, TIME_PER_OUTPUT_TOKEN, TIME_TO_FIRST_TOKEN, TOKEN_USAGE};
use crate::context::{EndReason, RequestContext};
use crate::extra_labels::ExtraLabels;

/// The label value for models beyond the limits in `model_names`.
const OTHER_MODEL: &str = "_other";
/// OpenTelemetry's fallback value for `error.type`.
const OTHER_ERROR: &str = "_OTHER";

/// The instruments of each label set.
#[derive(Default)]
pub(super) struct ModelMetrics {
    instruments: ArcSwap<HashMap<OwnedLabels, Arc<Instruments>>>,
    /// This lock also serializes the changes to `instruments`.
    limits: Mutex<ModelLimits>,
}

/// Tracks which model names are labels.
#[derive(Default)]
struct ModelLimits {
    names: ModelNames,
    /// The label sets that `names` has allowed, without extra labels.
    allowed: HashSet<OwnedLabels>,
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

/// The histograms of a label set, by name and token type.
const HISTOGRAMS: [(&str, Option<&str>); 8] = [
    (REQUEST_DURATION, None),
    (TIME_TO_FIRST_TOKEN, None),
    (TIME_PER_OUTPUT_TOKEN, None),
    (TOKEN_USAGE, Some("input")),
    (TOKEN_USAGE, Some("output")),
    (TOKEN_USAGE, Some("cached_input")),
    (TOKEN_USAGE, Some("cache_creation_input")),
    (TOKEN_USAGE, Some("reasoning")),
];

// Positions in `HISTOGRAMS`.
const DURATION_INDEX: usize = 0;
const FIRST_TOKEN_INDEX: usize = 1;
const PER_TOKEN_INDEX: usize = 2;
const TOKEN_USAGE_INDEX: usize = 3;

/// The metric handles of one label set.
struct Instruments {
    labels: Vec<Label>,
    failed: bool,
    /// In the order of [`HISTOGRAMS`].
    histograms: [OnceLock<Histogram>; HISTOGRAMS.len()],
    cost: Counter,
}

impl ModelMetrics {
    /// Records a finished model call. `extra` is the request's values of the operator's extra labels, in one string.
    pub(super) fn record(
        &self,
        recorder: &PrometheusRecorder,
        extra_labels: &ExtraLabels,
        context: &RequestContext,
        extra: &str,
    ) {
        // HTTPRoute and MCP requests have no operation, so they get no GenAI metrics.
        if context.attempts == 0 || context.operation.is_empty() {
            return;
        }
        let Some(rule) = &context.rule else { return };
        let candidate = &rule.candidates[context.candidate];
        let failed = context.end != EndReason::Complete;

        // Bedrock's Converse API names no model, so Envoy AI Gateway reports the requested one.
        let is_converse = candidate.backend.schema == tollgate_api::endpoint::Schema::AwsBedrock;
        let default_response_model = if is_converse && !failed { context.request_model() } else { "" };
        let labels = Labels {
            operation: context.operation,
            provider: tollgate_api::providers::provider(candidate.backend.schema).name,
            original_model: context.original_model.as_str(),
            request_model: context.request_model(),
            response_model: context.response_model.as_deref().unwrap_or(default_response_model),
            backend_namespace: candidate.backend.name.namespace.as_str(),
            backend_name: candidate.backend.name.name.as_str(),
            failed,
            extra,
        };

        match self.instruments.load().get(&labels) {
            Some(instruments) => instruments.record(recorder, context),
            None => self
                .get_or_register((recorder, extra_labels), labels, rule, context)
                .record(recorder, context),
        }
    }

    /// The slow path, for labels that are not cached. It replaces values beyond the limits with `_other`, and registers
    /// the resulting label set if it is new.
    fn get_or_register(
        &self,
        (recorder, extra_labels): (&PrometheusRecorder, &ExtraLabels),
        labels: Labels<&str>,
        rule: &Rule,
        context: &RequestContext,
    ) -> Arc<Instruments> {
        let mut guard = self.limits.lock();
        let current = self.instruments.load_full();
        let evidence = model_evidence(&labels, rule, context);
        let consumer =
            context.consumer.as_ref().and_then(Consumer::authenticated).map(|known| &*known.full_name);

        // Models and extra labels have separate limits, so that neither crowds out the other.
        let ModelLimits { names, allowed } = &mut *guard;
        let base = Labels { extra: "", ..labels };
        let is_model_allowed =
            allowed.contains(&base) || names.allow(base.original_model, evidence, consumer);
        let base = if is_model_allowed { base } else { base.with_other_model() };
        allowed.get_or_insert_with(&base, |base| base.map(|text| (*text).to_owned()));
        let extra = extra_labels.admit(&base, labels.extra, context);
        let labels = Labels { extra: &*extra, ..base };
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

/// What shows that the requested model exists. Names with weak evidence have a lower limit.
fn model_evidence(labels: &Labels<&str>, rule: &Rule, context: &RequestContext) -> Evidence {
    if rule.models.contains(&context.original_model) {
        Evidence::Route
    } else if labels.failed {
        Evidence::None
    } else if labels.response_model.starts_with(labels.request_model) {
        Evidence::Response
    } else {
        Evidence::Success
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
        let cost = recorder.register_counter(&Key::from_parts(COST, common.clone()), &METADATA);
        let instruments =
            Self { labels: common, failed: labels.failed, histograms: Default::default(), cost };
        // A label set without extra labels exports all its histograms at once, even empty ones. Extra labels multiply
        // the series, so with them a histogram is exported only after its first value.
        if extra_labels.labels(labels.extra).next().is_none() {
            for index in 0..HISTOGRAMS.len() {
                instruments.histogram(recorder, index);
            }
        }
        instruments
    }

    /// Returns one of [`HISTOGRAMS`], registering it at its first use.
    fn histogram(&self, recorder: &PrometheusRecorder, index: usize) -> &Histogram {
        self.histograms[index].get_or_init(|| {
            let (name, token_type) = HISTOGRAMS[index];
            let token_type = token_type.map(|kind| Label::from_static_parts("gen_ai.token.type", kind));
            let error_type = self.failed.then(|| Label::from_static_parts("error.type", OTHER_ERROR));
            // Token histograms have a token type. Only the others have an error type.
            let labels: Vec<Label> = self.labels.iter().cloned().chain(token_type.or(error_type)).collect();
            recorder.register_histogram(&Key::from_parts(name, labels), &METADATA)
        })
    }

    fn record(&self, recorder: &PrometheusRecorder, context: &RequestContext) {
        let observe = |index: usize, value: f64| self.histogram(recorder, index).record(value);
        observe(DURATION_INDEX, context.started.elapsed().as_secs_f64());

        let Some((usage, _)) = context.usage else { return };
        self.cost.increment(context.cost_nano_usd.unwrap_or_default());

        if context.streamed {
            if let Some(time) = context.timing.time_to_first(context.started) {
                observe(FIRST_TOKEN_INDEX, time.as_secs_f64());
            }
            if let Some(time) = context.timing.time_per_token(usage.output) {
                observe(PER_TOKEN_INDEX, time.as_secs_f64());
            }
        }

        // In the order of the token histograms in `HISTOGRAMS`.
        let tokens =
            [usage.input, usage.output, usage.cached_input, usage.cache_creation_input, usage.reasoning];
        for (offset, count) in tokens.into_iter().enumerate() {
            if count > 0 {
                #[expect(clippy::cast_precision_loss, reason = "token counts are far below 2^52")]
                let count = count as f64;
                observe(TOKEN_USAGE_INDEX + offset, count);
            }
        }
    }
}
