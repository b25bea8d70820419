//! Prometheus metrics. They use OpenTelemetry's GenAI names with the labels and buckets of Envoy AI Gateway, so that
//! its dashboards work unchanged. MCP metrics are defined in `mcp`, and cluster metrics in
//! `tollgate_cluster::cluster_metrics`.
//!
//! Looking up instruments by six labels would cost more than serving the request, so the handles for each label set are
//! cached. Clients choose model names, so `model_names` limits which of them become labels.

use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use hashbrown::{Equivalent, HashMap};
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Label, Level, Metadata, Recorder, SharedString};
use metrics_exporter_prometheus::{
    BuildError, Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder,
};
use tollgate_cluster::cluster_metrics;
use tollgate_crds::Rule;
use tollgate_identity::consumer::Consumer;

use super::context::{EndReason, RequestContext};
use super::guardrails::RuleResult;
use super::kubernetes::{KindMetrics, KubernetesMetrics};
use super::mcp;
use super::model_names::{Evidence, ModelNames};

const TOKEN_USAGE: &str = "gen_ai.client.token.usage";
const REQUEST_DURATION: &str = "gen_ai.server.request.duration";
const TIME_TO_FIRST_TOKEN: &str = "gen_ai.server.time_to_first_token";
const TIME_PER_OUTPUT_TOKEN: &str = "gen_ai.server.time_per_output_token";
const ADMISSION_DURATION: &str = "tollgate.admission.duration";
const REFUSALS: &str = "tollgate.refusals";
pub(super) const UNPRICED: &str = "tollgate.requests.unpriced";
pub(super) const UNKNOWN_USAGE: &str = "tollgate.usage.unknown";
pub(super) const DROPPED_FIELDS: &str = "tollgate.translation.dropped_fields";
pub(super) const OVERRUN: &str = "tollgate.budget.overrun";
pub(super) const CAPACITY_REQUESTS: &str = "tollgate.capacity.requests";
pub(super) const CAPACITY_WAIT: &str = "tollgate.capacity.wait.duration";
pub(super) const CAPACITY_WAITING: &str = "tollgate.capacity.waiting";
const GUARDRAIL_RESULTS: &str = "tollgate.guardrail.results";
const IN_FLIGHT: &str = "tollgate.requests.in_flight";
const CONFIG_PROBLEMS: &str = "tollgate.config.problems";
const CONFIG_REVISION: &str = "tollgate.config.revision";
const KUBERNETES_WATCHING: &str = "tollgate.kubernetes.watching";
const KUBERNETES_EVENT_AGE: &str = "tollgate.kubernetes.event_age";
const KUBERNETES_LISTS: &str = "tollgate.kubernetes.lists";
const KUBERNETES_EXPIRED: &str = "tollgate.kubernetes.expired";
const KUBERNETES_ERRORS: &str = "tollgate.kubernetes.errors";
const KUBERNETES_PROPOSALS: &str = "tollgate.kubernetes.proposals";
const KUBERNETES_STATUS_WRITES: &str = "tollgate.kubernetes.status_writes";
const LOG_LINES_DROPPED: &str = "tollgate.access_log.lines_dropped";
const COST: &str = "tollgate.cost.nano_usd";
pub(super) const SPANS_DROPPED: &str = "tollgate.traces.spans_dropped";

// Names and descriptions of the metrics that are computed at each scrape.
pub const BUDGET_LIMIT: (&str, &str) =
    ("tollgate.budget.limit", "The bucket's limit for the current window.");
pub const BUDGET_SPENT: (&str, &str) = ("tollgate.budget.spent", "The bucket's spent amount.");
pub const BUDGET_LEFT: (&str, &str) =
    ("tollgate.budget.left", "The bucket's unspent amount, including leases.");
pub const BUDGET_FORECAST: (&str, &str) =
    ("tollgate.budget.forecast", "The bucket's projected spend by window end, at its recent rate.");
pub const WARNINGS_WAITING: (&str, &str) =
    ("tollgate.budget.warnings_waiting", "Budget warnings not yet delivered to the webhook.");
pub const LEDGER_ROWS: (&str, &str) = ("tollgate.ledger.rows", "Ledger rows held in memory.");
pub const VOLUMES: (&str, &str) = ("tollgate.ledger.volumes", "Closed ledger volumes in the cluster.");
pub const VOLUMES_MISSING: (&str, &str) =
    ("tollgate.ledger.volumes_missing", "Ledger volumes that are missing on this node.");
pub const VOLUMES_UNEXPORTED: (&str, &str) =
    ("tollgate.ledger.volumes_unexported", "Ledger volumes that this node has not exported yet.");
pub const RECONCILIATION_SUCCESS: (&str, &str) = (
    "tollgate.reconciliation.success",
    "1 if the leader's last daily comparison with a provider's reports succeeded, or else 0.",
);
pub const RECONCILIATION_BILLED: (&str, &str) =
    ("tollgate.reconciliation.billed_usd", "What the provider has billed for the last seven closed days.");
pub const RECONCILIATION_DIFFERENCE: (&str, &str) = (
    "tollgate.reconciliation.difference_usd",
    "The provider's amount minus the ledger's for the last seven closed days, by cause.",
);
pub const FILES_DAMAGED: (&str, &str) = (
    "tollgate.ledger.files_damaged",
    "Volumes, summaries and rollups that failed verification on this node.",
);
pub const REQUESTS_DROPPED: (&str, &str) = (
    "tollgate.request_log.dropped",
    "Records of the request log that were dropped because they could not be stored.",
);
pub const CONTENT_DROPPED: (&str, &str) = (
    "tollgate.content_log.dropped",
    "Prompts and responses that were dropped because they could not be stored.",
);
pub const INCIDENTS_DROPPED: (&str, &str) =
    ("tollgate.incidents.dropped", "Incidents that were dropped because they could not be stored.");

/// Powers of four from 1 to 4^13, as OpenTelemetry recommends for token counts.
const TOKEN_BUCKETS: [f64; 14] = [
    1.0,
    4.0,
    16.0,
    64.0,
    256.0,
    1_024.0,
    4_096.0,
    16_384.0,
    65_536.0,
    262_144.0,
    1_048_576.0,
    4_194_304.0,
    16_777_216.0,
    67_108_864.0,
];
const DURATION_BUCKETS_S: [f64; 14] =
    [0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.64, 1.28, 2.56, 5.12, 10.24, 20.48, 40.96, 81.92];
const FIRST_TOKEN_BUCKETS_S: [f64; 21] = [
    0.001, 0.005, 0.01, 0.02, 0.04, 0.06, 0.08, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0, 15.0, 20.0,
    30.0, 45.0, 60.0,
];
const PER_TOKEN_BUCKETS_S: [f64; 12] = [0.01, 0.025, 0.05, 0.075, 0.1, 0.15, 0.2, 0.3, 0.4, 0.5, 0.75, 2.5];

/// Admission takes microseconds if the node's leases cover it. Otherwise it waits for a Raft commit.
const ADMISSION_BUCKETS_S: [f64; 17] = [
    0.000_001, 0.000_002, 0.000_005, 0.000_01, 0.000_02, 0.000_05, 0.000_1, 0.000_2, 0.000_5, 0.001, 0.002,
    0.005, 0.01, 0.02, 0.05, 0.1, 0.25,
];
/// For commit and flush latencies, from under a millisecond to seconds.
const CLUSTER_BUCKETS_S: [f64; 14] =
    [0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 5.0];

/// The label value for models beyond these limits.
const OTHER_MODEL: &str = "_other";
/// OpenTelemetry's fallback value for `error.type`.
const OTHER_ERROR: &str = "_OTHER";

/// The node's metrics registry.
pub struct Metrics {
    recorder: Arc<PrometheusRecorder>,
    admission: Histogram,
    instruments: ArcSwap<HashMap<OwnedLabels, Arc<Instruments>>>,
    /// Also serializes the changes to `instruments`.
    model_names: Mutex<ModelNames>,
}

/// Instruments that other modules update.
#[derive(Clone)]
pub struct Gauges {
    pub in_flight: Gauge,
    pub config_problems: Gauge,
    pub config_revision: Gauge,
    pub log_lines_dropped: Counter,
}

/// The key of the instrument cache. It is stored with `String` and looked up with `&str`.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Labels<Text> {
    operation: &'static str,
    provider: &'static str,
    original_model: Text,
    request_model: Text,
    response_model: Text,
    backend_namespace: Text,
    backend_name: Text,
    failed: bool,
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

/// The process has a global recorder already.
#[derive(Debug, thiserror::Error)]
#[error("metrics recorder already set")]
pub struct RecorderAlreadySet;

impl Metrics {
    /// Registers buckets and descriptions.
    pub fn new() -> Result<Self, BuildError> {
        let buckets: [(&str, &[f64]); 8] = [
            (CAPACITY_WAIT, &DURATION_BUCKETS_S),
            (mcp::DURATION, &DURATION_BUCKETS_S),
            (mcp::INITIALIZATION, &DURATION_BUCKETS_S),
            (ADMISSION_DURATION, &ADMISSION_BUCKETS_S),
            (TOKEN_USAGE, &TOKEN_BUCKETS),
            (REQUEST_DURATION, &DURATION_BUCKETS_S),
            (TIME_TO_FIRST_TOKEN, &FIRST_TOKEN_BUCKETS_S),
            (TIME_PER_OUTPUT_TOKEN, &PER_TOKEN_BUCKETS_S),
        ];
        let mut builder = PrometheusBuilder::new().with_recommended_naming(true);
        for (name, values) in buckets {
            let matcher = Matcher::Full(name.to_owned());
            builder = builder.set_buckets_for_metric(matcher, values)?;
        }
        let cluster_matcher = Matcher::Suffix(".seconds".to_owned());
        let recorder = builder.set_buckets_for_metric(cluster_matcher, &CLUSTER_BUCKETS_S)?.build_recorder();
        for (name, help) in [
            (CAPACITY_WAIT, "Seconds that requests waited for provider capacity."),
            (TOKEN_USAGE, "Tokens per request, by token type."),
            (REQUEST_DURATION, "Seconds from the request headers to the last response byte."),
            (TIME_TO_FIRST_TOKEN, "Seconds from the request headers to the first output."),
            (TIME_PER_OUTPUT_TOKEN, "Seconds per output token after the first."),
            (ADMISSION_DURATION, "Seconds taken to reserve a request's cost from its budgets."),
        ] {
            recorder.describe_histogram(KeyName::from_const_str(name), None, help.into());
        }
        let descriptions = [
            (REFUSALS, "Refused requests, by reason."),
            (COST, "Cost of requests, in billionths of a US dollar."),
            (SPANS_DROPPED, "Spans dropped because the queue was full or the export failed."),
            (UNPRICED, "Requests to models that have no price."),
            (UNKNOWN_USAGE, "Responses with a usage field or service tier that has no known price."),
            (DROPPED_FIELDS, "Request fields that a translation dropped, by backend and field."),
            (OVERRUN, "Usage charged beyond its reservation, in tokens or billionths of a US dollar."),
            (CAPACITY_REQUESTS, "Requests that a Capacity covers, by outcome and by what they waited for."),
            (CAPACITY_WAITING, "Requests that wait for provider capacity."),
            (GUARDRAIL_RESULTS, "Requests and responses that a Guardrail's rule has read, by result."),
            (IN_FLIGHT, "Requests in flight."),
            (CONFIG_PROBLEMS, "Errors in the current configuration."),
            (CONFIG_REVISION, "Increases each time a new configuration takes effect."),
            (KUBERNETES_WATCHING, "1 on the node that watches the Kubernetes API server."),
            (KUBERNETES_EVENT_AGE, "Seconds since the API server last sent data, by kind."),
            (KUBERNETES_LISTS, "Full list requests to the API server, by kind."),
            (KUBERNETES_EXPIRED, "Watches whose resource version had expired, by kind."),
            (KUBERNETES_ERRORS, "API server and connection errors, by kind."),
            (KUBERNETES_PROPOSALS, "Configuration changes proposed to the cluster, by outcome."),
            (KUBERNETES_STATUS_WRITES, "Status updates sent to the API server, by outcome."),
            (LOG_LINES_DROPPED, "Access log lines dropped due to a full buffer or a write error."),
        ];
        for (name, help) in descriptions.into_iter().chain(cluster_metrics::DESCRIPTIONS) {
            let (name, help) = (KeyName::from_const_str(name), SharedString::const_str(help));
            recorder.describe_gauge(name, None, help);
        }
        mcp::describe(&recorder);
        let admission = recorder.register_histogram(&Key::from_static_name(ADMISSION_DURATION), &METADATA);
        Ok(Self {
            admission,
            recorder: Arc::new(recorder),
            instruments: ArcSwap::default(),
            model_names: Mutex::default(),
        })
    }

    /// Installs this registry as the process's global recorder. It can be called only once.
    pub fn install(&self) -> Result<(), RecorderAlreadySet> {
        let recorder = Arc::clone(&self.recorder);
        metrics::set_global_recorder(recorder).map_err(|_taken| RecorderAlreadySet)
    }

    /// The handle that renders `/metrics` and runs the periodic upkeep that bounds histogram memory.
    pub fn handle(&self) -> PrometheusHandle {
        self.recorder.handle()
    }

    /// Registers the instruments that other modules update.
    pub fn gauges(&self) -> Gauges {
        let gauge = |name| self.recorder.register_gauge(&Key::from_static_name(name), &METADATA);
        let counter = |name| self.recorder.register_counter(&Key::from_static_name(name), &METADATA);
        Gauges {
            in_flight: gauge(IN_FLIGHT),
            config_problems: gauge(CONFIG_PROBLEMS),
            config_revision: gauge(CONFIG_REVISION),
            log_lines_dropped: counter(LOG_LINES_DROPPED),
        }
    }

    /// Registers the Kubernetes controller's metrics for these resource kinds.
    pub fn kubernetes(&self, kinds: impl Iterator<Item = &'static str>) -> KubernetesMetrics {
        let key = |name, label, value| Key::from_parts(name, vec![Label::from_static_parts(label, value)]);
        let counter =
            |name, label, value| self.recorder.register_counter(&key(name, label, value), &METADATA);
        let kind_metrics = |kind: &'static str| {
            let instruments = KindMetrics {
                event_age_s: self
                    .recorder
                    .register_gauge(&key(KUBERNETES_EVENT_AGE, "kind", kind), &METADATA),
                lists: counter(KUBERNETES_LISTS, "kind", kind),
                expired: counter(KUBERNETES_EXPIRED, "kind", kind),
                errors: counter(KUBERNETES_ERRORS, "kind", kind),
            };
            (kind, instruments)
        };
        let watching = Key::from_static_name(KUBERNETES_WATCHING);
        KubernetesMetrics {
            kinds: kinds.map(kind_metrics).collect(),
            watching: self.recorder.register_gauge(&watching, &METADATA),
            proposals_written: counter(KUBERNETES_PROPOSALS, "outcome", "written"),
            proposals_failed: counter(KUBERNETES_PROPOSALS, "outcome", "failed"),
            status_written: counter(KUBERNETES_STATUS_WRITES, "outcome", "written"),
            status_failed: counter(KUBERNETES_STATUS_WRITES, "outcome", "failed"),
        }
    }

    /// Records a finished request.
    pub fn record(&self, context: &RequestContext) {
        if let EndReason::Refused(reason) = context.end {
            let key = Key::from_parts(REFUSALS, vec![Label::from_static_parts("reason", reason)]);
            self.recorder.register_counter(&key, &METADATA).increment(1);
        }
        for RuleResult { rule, phase, result } in context.guardrails.all() {
            let labels = vec![
                Label::new("rule", Arc::clone(rule)),
                Label::new("phase", *phase),
                Label::new("result", *result),
            ];
            self.recorder
                .register_counter(&Key::from_parts(GUARDRAIL_RESULTS, labels), &METADATA)
                .increment(1);
        }
        if let Some(duration) = context.admission_duration {
            self.admission.record(duration);
        }
        if let Some(info) = &context.mcp {
            mcp::record(&self.recorder, info, context);
        }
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
        };

        match self.instruments.load().get(&labels) {
            Some(instruments) => instruments.record(context),
            None => self.get_or_register(labels, rule, context).record(context),
        }
    }

    fn get_or_register(
        &self,
        labels: Labels<&str>,
        rule: &Rule,
        context: &RequestContext,
    ) -> Arc<Instruments> {
        let mut names = self.model_names.lock().unwrap_or_else(PoisonError::into_inner);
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
        let has_label =
            current.contains_key(&labels) || names.allow(labels.original_model, evidence, consumer);
        let labels = if has_label { labels } else { labels.with_other_model() };
        if let Some(instruments) = current.get(&labels) {
            return Arc::clone(instruments);
        }

        let instruments = Arc::new(Instruments::register(&self.recorder, &labels));
        let mut updated = HashMap::clone(&current);
        updated.insert(labels.map(|text| (*text).to_owned()), Arc::clone(&instruments));
        self.instruments.store(Arc::new(updated));
        instruments
    }
}

pub static METADATA: Metadata<'static> = Metadata::new("tollgate", Level::INFO, None);

impl Instruments {
    fn register(recorder: &PrometheusRecorder, labels: &Labels<&str>) -> Self {
        let common = vec![
            Label::new("gen_ai.operation.name", labels.operation),
            Label::new("gen_ai.provider.name", labels.provider),
            Label::new("gen_ai.original.model", labels.original_model.to_owned()),
            Label::new("gen_ai.request.model", labels.request_model.to_owned()),
            Label::new("gen_ai.response.model", labels.response_model.to_owned()),
            Label::new("gen_ai.backend", format!("{}/{}", labels.backend_namespace, labels.backend_name)),
        ];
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
