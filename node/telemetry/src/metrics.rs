//! The registry of Prometheus metrics, with their names and histogram buckets. The modules `models` and `mcp` record
//! the metrics of requests, and `tollgate_cluster::cluster_metrics` records those of the cluster.

mod mcp;
mod model_names;
mod models;

use std::sync::Arc;

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Label, Level, Metadata, Recorder, SharedString};
use metrics_exporter_prometheus::{
    BuildError, Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder,
};

use self::models::ModelMetrics;
use super::context::guardrails::RuleResult;
use super::context::{EndReason, RequestContext};
use super::extra_labels::ExtraLabels;
use super::kubernetes::{KindMetrics, KubernetesMetrics};

pub(super) const TOKEN_USAGE: &str = "gen_ai.client.token.usage";
pub(super) const REQUEST_DURATION: &str = "gen_ai.server.request.duration";
pub(super) const TIME_TO_FIRST_TOKEN: &str = "gen_ai.server.time_to_first_token";
pub(super) const TIME_PER_OUTPUT_TOKEN: &str = "gen_ai.server.time_per_output_token";
const ADMISSION_DURATION: &str = "tollgate.admission.duration";
pub const UPSTREAM_FAILURES: &str = "tollgate.upstream.failures";
pub const UPSTREAM_RESENDS: &str = "tollgate.upstream.resends";
pub const MCP_TOKEN_REFRESHES: &str = "tollgate.mcp.token_refreshes";
const REFUSALS: &str = "tollgate.refusals";
pub(super) const UNPRICED: &str = "tollgate.requests.unpriced";
pub(super) const UNKNOWN_USAGE: &str = "tollgate.usage.unknown";
pub(super) const DROPPED_FIELDS: &str = "tollgate.translation.dropped_fields";
pub(super) const OVERRUN: &str = "tollgate.budget.overrun";
pub(super) const CAPACITY_REQUESTS: &str = "tollgate.capacity.requests";
pub(super) const CAPACITY_WAIT: &str = "tollgate.capacity.wait.duration";
pub(super) const CAPACITY_WAITING: &str = "tollgate.capacity.waiting";
const GUARDRAIL_RESULTS: &str = "tollgate.guardrail.results";
const CACHE_REQUESTS: &str = "tollgate.cache.requests";
const CACHE_SAVED: &str = "tollgate.cache.saved_nano_usd";
pub const PROCESSOR_FAILURES: &str = "tollgate.processor.failures";
const IN_FLIGHT: &str = "tollgate.requests.in_flight";
pub const CLIENT_CONNECTIONS: &str = "tollgate.client.connections";
const CONFIG_PROBLEMS: &str = "tollgate.config.problems";
const CONFIG_REVISION: &str = "tollgate.config.revision";
const KUBERNETES_WATCHING: &str = "tollgate.kubernetes.watching";
const KUBERNETES_EVENT_AGE: &str = "tollgate.kubernetes.event_age";
const KUBERNETES_LISTS: &str = "tollgate.kubernetes.lists";
const KUBERNETES_EXPIRED: &str = "tollgate.kubernetes.expired";
const KUBERNETES_ERRORS: &str = "tollgate.kubernetes.errors";
const KUBERNETES_PROPOSALS: &str = "tollgate.kubernetes.proposals";
const KUBERNETES_STATUS_WRITES: &str = "tollgate.kubernetes.status_writes";
const ACCESS_LOG_LINES_DROPPED: &str = "tollgate.access_log.lines_dropped";
pub(super) const COST: &str = "tollgate.cost.nano_usd";
pub(super) const SPANS_DROPPED: &str = "tollgate.traces.spans_dropped";

// Names and descriptions of the metrics that are computed at each scrape.
pub const BUDGET_LIMIT: (&str, &str) =
    ("tollgate.budget.limit", "The bucket's limit for the current window.");
pub const BUDGET_SPENT: (&str, &str) = ("tollgate.budget.spent", "The bucket's spent amount.");
pub const BUDGET_FORFEITED: (&str, &str) =
    ("tollgate.budget.forfeited", "The part of the budget's spent amount that lost nodes forfeited.");
pub const BUDGET_LEFT: (&str, &str) =
    ("tollgate.budget.left", "The bucket's unspent amount, including leases.");
pub const BUDGET_FORECAST: (&str, &str) =
    ("tollgate.budget.forecast", "The bucket's projected spend by window end, at its recent rate.");
pub const WARNINGS_WAITING: (&str, &str) =
    ("tollgate.budget.warnings_waiting", "Budget warnings not yet delivered to the webhook.");
pub const LEDGER_ROWS: (&str, &str) = ("tollgate.ledger.rows", "Ledger rows held in memory.");
pub const LEDGER_ROWS_CLOSING: (&str, &str) =
    ("tollgate.ledger.rows_closing", "Ledger rows whose segment is not on a majority of the voters yet.");
pub const SEGMENTS: (&str, &str) = ("tollgate.ledger.volumes", "Closed ledger volumes in the cluster.");
pub const SEGMENTS_MISSING: (&str, &str) =
    ("tollgate.ledger.volumes_missing", "Ledger volumes that are missing on this node.");
pub const SEGMENTS_UNEXPORTED: (&str, &str) =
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
pub const CACHE_BYTES: (&str, &str) =
    ("tollgate.cache.bytes", "Memory of the cached responses on this node.");
pub const INCIDENTS_DROPPED: (&str, &str) =
    ("tollgate.incidents.dropped", "Incidents that were dropped because they could not be stored.");
pub const BACKUP_INTERVAL: (&str, &str) =
    ("tollgate.backup.interval_seconds", "The configured time between two scheduled backups.");
pub const BACKUP_AGE: (&str, &str) =
    ("tollgate.backup.age_seconds", "The age of the newest scheduled backup (leader only).");
pub const BACKUP_FAILURES: (&str, &str) =
    ("tollgate.backup.failures", "Failed attempts to make a scheduled backup or to delete expired ones.");
pub const DISK_FREE: (&str, &str) =
    ("tollgate.disk.free_bytes", "Free space on the file system of the data directory.");
pub const CERTIFICATE_EXPIRY: (&str, &str) =
    ("tollgate.certificate.expiry_timestamp_seconds", "The Unix time at which a certificate expires.");
pub const CLOCK_CORRECTION: (&str, &str) = (
    "tollgate.clock.correction_seconds",
    "What this node adds to its system clock, because that disagrees with the other nodes.",
);
pub const BACKEND_STATE: (&str, &str) = (
    "tollgate.backend.state",
    "1 for the health state that a backend has on this node, and 0 for the others.",
);
pub const BACKEND_DISABLED: (&str, &str) =
    ("tollgate.backend.disabled", "1 if an operator has disabled the backend.");
pub const BACKEND_ERROR_RATIO: (&str, &str) =
    ("tollgate.backend.error_ratio", "The share of a backend's recent attempts that have failed.");
pub const BACKEND_LATENCY: (&str, &str) = (
    "tollgate.backend.first_output_seconds",
    "The median time to first output of a backend's last attempts.",
);
pub const WORKER_LAG: (&str, &str) =
    ("tollgate.worker.lag_seconds", "The longest recent wait of a task that was ready to run on a worker.");
pub const COMPUTE_JOBS: (&str, &str) =
    ("tollgate.compute.jobs", "Long jobs, such as scans, that run on a compute thread or wait for one.");
pub const LOG_LINES_DROPPED: (&str, &str) =
    ("tollgate.log.lines_dropped", "Lines of the node's log that were dropped because nothing read them.");
pub const CLUSTER_TIME_AHEAD: (&str, &str) =
    ("tollgate.cluster.time_ahead_seconds", "How far cluster time is ahead of this node's corrected clock.");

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
const PER_TOKEN_BUCKETS_S: [f64; 13] =
    [0.01, 0.025, 0.05, 0.075, 0.1, 0.15, 0.2, 0.3, 0.4, 0.5, 0.75, 1.0, 2.5];
/// Envoy AI Gateway's buckets for MCP.
const MCP_BUCKETS_S: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// Admission takes microseconds if the node's leases cover it. Otherwise it waits for a Raft commit.
const ADMISSION_BUCKETS_S: [f64; 17] = [
    0.000_001, 0.000_002, 0.000_005, 0.000_01, 0.000_02, 0.000_05, 0.000_1, 0.000_2, 0.000_5, 0.001, 0.002,
    0.005, 0.01, 0.02, 0.05, 0.1, 0.25,
];
/// For commit and flush latencies, from under a millisecond to seconds.
const CLUSTER_BUCKETS_S: [f64; 14] =
    [0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 5.0];

/// The node's metrics registry.
pub struct Metrics {
    recorder: Arc<PrometheusRecorder>,
    admission: Histogram,
    models: ModelMetrics,
    /// The labels that the operator has added to the metrics of requests, such as the value of a header.
    extra_labels: ExtraLabels,
}

/// Instruments that other modules update.
#[derive(Clone)]
pub struct Gauges {
    pub in_flight: Gauge,
    pub config_problems: Gauge,
    pub config_revision: Gauge,
    pub log_lines_dropped: Counter,
}

/// The process has a global recorder already.
#[derive(Debug, thiserror::Error)]
#[error("metrics recorder already set")]
pub struct RecorderAlreadySet;

impl Metrics {
    /// Registers buckets and descriptions. `cluster_descriptions` has the name and help text of each cluster metric.
    pub fn new(
        extra_labels: ExtraLabels,
        cluster_descriptions: &[(&'static str, &'static str)],
    ) -> Result<Self, BuildError> {
        let mut mcp_buckets = [&DURATION_BUCKETS_S[..], &MCP_BUCKETS_S].concat();
        mcp_buckets.sort_by(f64::total_cmp);
        mcp_buckets.dedup();
        let buckets: [(&str, &[f64]); 9] = [
            (CAPACITY_WAIT, &DURATION_BUCKETS_S),
            (mcp::DURATION, &mcp_buckets),
            (mcp::SERVER_INITIALIZATION, &MCP_BUCKETS_S),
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
        // The names of the cluster's histograms end in `.seconds`.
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
            (UPSTREAM_FAILURES, "Upstream requests that got no response, by backend and cause."),
            (
                UPSTREAM_RESENDS,
                "Upstream requests that were sent again, because the server had not processed them.",
            ),
            (MCP_TOKEN_REFRESHES, "Refreshes of users' tokens for MCP servers, by outcome."),
            (COST, "Cost of requests, in billionths of a US dollar."),
            (SPANS_DROPPED, "Spans dropped because the queue was full or the export failed."),
            (UNPRICED, "Requests to models that have no price."),
            (UNKNOWN_USAGE, "Responses with a usage field or service tier that has no known price."),
            (DROPPED_FIELDS, "Request fields that a translation dropped, by backend and field."),
            (OVERRUN, "Usage charged beyond its reservation, in tokens or billionths of a US dollar."),
            (CAPACITY_REQUESTS, "Requests that a Capacity covers, by outcome and by what they waited for."),
            (CAPACITY_WAITING, "Requests that wait for provider capacity."),
            (GUARDRAIL_RESULTS, "Requests and responses that a Guardrail's rule has read, by result."),
            (CACHE_REQUESTS, "Requests that a ResponseCache covers, by result."),
            (CACHE_SAVED, "What the responses from the cache would have cost, in billionths of a US dollar."),
            (PROCESSOR_FAILURES, "Requests for which an external processor has failed, by processor."),
            (IN_FLIGHT, "Requests in flight."),
            (CLIENT_CONNECTIONS, "Open client connections."),
            (CONFIG_PROBLEMS, "Errors in the current configuration."),
            (CONFIG_REVISION, "Increases each time a new configuration takes effect."),
            (KUBERNETES_WATCHING, "1 on the node that watches the Kubernetes API server."),
            (KUBERNETES_EVENT_AGE, "Seconds since the API server last sent data, by kind."),
            (KUBERNETES_LISTS, "Full list requests to the API server, by kind."),
            (KUBERNETES_EXPIRED, "Watches whose resource version had expired, by kind."),
            (KUBERNETES_ERRORS, "API server and connection errors, by kind."),
            (KUBERNETES_PROPOSALS, "Configuration changes proposed to the cluster, by outcome."),
            (KUBERNETES_STATUS_WRITES, "Status updates sent to the API server, by outcome."),
            (ACCESS_LOG_LINES_DROPPED, "Access log lines dropped due to a full buffer or a write error."),
        ];
        for (name, help) in descriptions.into_iter().chain(cluster_descriptions.iter().copied()) {
            let name = KeyName::from_const_str(name);
            let help = SharedString::const_str(help);
            // The exporter stores descriptions by name alone, so this call also serves for counters.
            recorder.describe_gauge(name, None, help);
        }
        mcp::describe(&recorder);
        let admission = recorder.register_histogram(&Key::from_static_name(ADMISSION_DURATION), &METADATA);
        Ok(Self { admission, recorder: Arc::new(recorder), models: ModelMetrics::default(), extra_labels })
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
            log_lines_dropped: counter(ACCESS_LOG_LINES_DROPPED),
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
        let extra = self.extra_labels.values(context);
        if let EndReason::Refused(reason) = context.end {
            let mut labels = vec![Label::from_static_parts("reason", reason)];
            // `admit` bounds the number of distinct label sets, by replacing values with `_other` beyond the limit.
            let admitted = self.extra_labels.admit(&reason, &extra, context);
            labels.extend(self.extra_labels.labels(&admitted));
            let key = Key::from_parts(REFUSALS, labels);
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
        if let Some(cache) = context.cache {
            let key = Key::from_parts(CACHE_REQUESTS, vec![Label::from_static_parts("result", cache.name())]);
            self.recorder.register_counter(&key, &METADATA).increment(1);
            let saved = self.recorder.register_counter(&Key::from_static_name(CACHE_SAVED), &METADATA);
            saved.increment(cache.saved_nano_usd().unwrap_or(0));
        }
        if let Some(duration) = context.admission_duration {
            self.admission.record(duration);
        }
        if let Some(info) = &context.mcp {
            mcp::record(&self.recorder, info, context, (&self.extra_labels, &extra));
        }
        self.models.record(&self.recorder, &self.extra_labels, context, &extra);
    }
}

pub static METADATA: Metadata<'static> = Metadata::new("tollgate", Level::INFO, None);
