//! This node's probes, metrics and status.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use axum::response::Response;
use http::StatusCode;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::resources::ConfigProblem;
use tollgate_admin_types::status::{ConfigStatus, Status};
use tollgate_cluster::cluster_metrics;

use tollgate_config::{ActiveConfig, expiry};
use tollgate_crds::Severity;
use tollgate_pipeline::state::readiness::Readiness as NodeReadiness;

use super::admin_request::AdminRequest;
use super::reply::{Content, Json, Reply, response};
use super::{Admin, backend_health};

const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Metrics in the Prometheus text format.
pub(super) struct Metrics(String);

impl Reply for Metrics {
    fn into_response(self) -> Response {
        response(StatusCode::OK, PROMETHEUS, self.0)
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        vec![(StatusCode::OK, Content::of::<String>(PROMETHEUS))]
    }
}

/// The readiness probe. Succeeds if the node is serving and can admit requests.
pub(super) async fn ready(AdminRequest { admin, .. }: AdminRequest) -> Result<String, ApiError> {
    let config = admin.gateway.config.latest();

    if *admin.draining.borrow() {
        return Err(ApiError::unavailable("draining: this node is shutting down"));
    }
    if config.revision == 0 {
        return Err(still_starting(&admin, "no configuration yet"));
    }
    if !*admin.is_serving.borrow() {
        return Err(still_starting(&admin, "starting: this node does not accept clients yet"));
    }
    match admin.gateway.readiness() {
        NodeReadiness::Ready => Ok(format!("ready\n{}", warnings(&config))),
        NodeReadiness::Partitioned(cause) => Ok(format!("ready\n{cause}\n{}", warnings(&config))),
        NodeReadiness::NotReady(reason) => Err(ApiError::unavailable(reason)),
    }
}

/// The readiness error of a node that is still starting. It also names a missing quorum, which will outlast the start.
fn still_starting(admin: &Admin, reason: &str) -> ApiError {
    match admin.gateway.member.node.quorum_problem() {
        Some(problem) => ApiError::unavailable(format!("{reason}; {problem}")),
        None => ApiError::unavailable(reason),
    }
}

/// The liveness probe. Fails only if the node needs a restart.
pub(super) async fn healthy(AdminRequest { admin, .. }: AdminRequest) -> Result<String, ApiError> {
    match admin.gateway.restart_reason() {
        Some(failure) => Err(ApiError::unavailable(format!("this node must be restarted: {failure}"))),
        None => Ok("ok\n".to_owned()),
    }
}

/// Returns warnings that do not affect readiness. The probe is unauthenticated, so they contain counts and kinds but no
/// names.
fn warnings(config: &ActiveConfig) -> String {
    let rejected = config.problems.iter().filter(|problem| problem.severity == Severity::Rejected);
    let mut kinds: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for problem in rejected {
        // A resource is named `Kind namespace/name`.
        let kind = problem.resource.split(' ').next().unwrap_or_default();
        kinds.entry(kind).or_default().insert(&problem.resource);
    }
    let rejected =
        kinds.into_iter().map(|(kind, all)| format!("{kind}: {} rejected in whole or in part\n", all.len()));
    let mut text: String = rejected.collect();
    let expiring = expiry::expiring_soon(&config.snapshot).len();
    if expiring > 0 {
        let _infallible = writeln!(text, "keys and certificates: {expiring} expired or expiring soon");
    }
    if !text.is_empty() {
        text.push_str("GET /v1/status lists them\n");
    }
    text
}

#[expect(clippy::cast_precision_loss, reason = "running requests are far below 2^52")]
pub(super) async fn metrics(AdminRequest { admin, .. }: AdminRequest) -> Metrics {
    admin.gauges.in_flight.set(admin.gateway.slots.used() as f64);
    let member = &admin.gateway.member;
    cluster_metrics::observe(&member.node, &member.wallet);
    let recorded = admin.prometheus.render() + &cluster_metrics::render_followers(&member.node);
    let budgets = super::budget_metrics::render(&admin.gateway.history);
    let machine = super::machine_metrics::render(&admin);
    let backends = backend_health::render_metrics(&admin.gateway.config.latest(), admin.gateway.elapsed_ms());
    Metrics(admin.metric_names.apply(&recorded) + &budgets + &machine + &backends)
}

pub(super) async fn status(AdminRequest { admin, .. }: AdminRequest) -> Json<Status> {
    let config = admin.gateway.config.latest();
    let now_ms = admin.gateway.elapsed_ms();
    let backends =
        config.snapshot.backends.iter().map(|backend| backend_health::status(&config, &backend.name, now_ms));
    Json(Status {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: admin.commit.to_owned(),
        data_format: admin.gateway.member.node.replica().with_state(|state| Some(state.cluster()?.format)),
        uptime_s: now_ms / 1_000,
        draining: *admin.draining.borrow(),
        running_requests: admin.gateway.slots.used() as u64,
        most_running_requests: admin.gateway.slots.limit() as u64,
        config: ConfigStatus {
            revision: config.revision,
            problems: config.problems.iter().map(ConfigProblem::from).collect(),
        },
        ending: expiry::expiring_soon(&config.snapshot).iter().map(expiry::Expiry::to_json).collect(),
        backends: backends.collect(),
        cluster: super::nodes::summary(&admin.gateway.member),
    })
}
