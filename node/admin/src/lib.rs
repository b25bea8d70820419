//! The admin API: probes, metrics, status and management operations. It has its own thread and runtime, so it stays
//! responsive when the data plane is overloaded.
//!
//! [`routes`] lists every operation. [`router`] and [`openapi`] are built from that table. The requests
//! and responses are in [`tollgate_admin_types`], which the CLI uses too.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod adjustments;
mod admin_request;
mod audit;
mod backend_health;
mod backends;
mod backup;
mod bucket_values;
mod budget_form;
mod budget_metrics;
mod budgets;
mod capacities;
mod change;
mod client_calls;
mod cluster_health;
mod cluster_keys;
mod consensus;
mod console;
mod content;
pub mod doctor;
mod effects;
mod explain;
mod export;
mod fail_open;
mod forecast;
mod forfeits;
mod forms;
pub mod guardrails;
mod history;
mod incidents;
mod inventory;
mod keys;
mod kubernetes;
mod limit_budgets;
mod limits;
mod listing;
mod litellm;
mod local_revocations;
mod machine_metrics;
mod manifest_text;
mod mcp_connections;
mod me;
mod missing_regions;
pub mod models;
mod names;
mod nodes;
mod offboard;
mod openapi;
mod own_requests;
mod params;
pub mod port;
mod price_form;
pub mod prices;
mod principal;
mod providers;
mod pseudonymize;
mod quoted_errors;
mod reconciliation;
pub mod refusals;
mod regions;
mod repairs;
mod reply;
mod requests;
mod resources;
mod retention;
mod retirements;
pub mod revocation;
mod route;
mod router;
mod routes;
mod routing;
mod secrets;
mod segments;
mod selection;
mod sent_manifests;
mod shared_token;
mod sign_in;
mod spending;
pub mod starting;
mod status;
mod stored_token;
mod teams;
pub mod tls;
mod tokens;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tollgate_config::Store;
use tollgate_kubernetes::JoinSecret;
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_telemetry::metrics::Gauges;

pub use self::client_calls::ClientCalls;
pub use self::keys::expiry;
pub use self::limits::ConcurrencyLimits;
pub use self::providers::preset_names;
pub use self::shared_token::{SharedToken, UnprotectedAddress, check_address};
pub use self::spending::request::grouping_names;

/// The backoff after `accept` fails, for example when file descriptors run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Pings detect dead HTTP/2 clients. HTTP/1 has a header read timeout instead.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// State shared by the admin handlers.
pub struct Admin {
    pub gateway: Arc<Gateway>,
    pub prometheus: PrometheusHandle,
    pub metric_names: tollgate_telemetry::metric_names::MetricNames,
    pub gauges: Gauges,
    /// The commit that the binary was built from.
    pub commit: &'static str,
    /// Set once the node accepts client connections.
    pub is_serving: watch::Receiver<bool>,
    pub draining: watch::Receiver<bool>,
    pub store: Arc<Store>,
    /// If set, required even on loopback, because the host may have other users or a reverse proxy.
    pub token: Option<SharedToken>,
    pub port: port::AdminPort,
    /// How this node's ports can be reached, for `tollgate doctor`.
    pub exposure: doctor::Exposure,
    /// The Kubernetes Secret from which new nodes read the join token.
    pub join_secret: Option<JoinSecret>,
    /// Asks this node's Kubernetes watcher how its cluster's resources differ from the stored ones.
    pub differences: tollgate_kubernetes::DifferenceRequests,
    /// Set by `--prices-from`.
    pub price_imports: Option<prices::Schedule>,
    /// Set by `--delete-expired-keys`: how long an expired key is kept.
    pub expired_key_delay: Option<Duration>,
    /// Set by `--litellm-api`.
    pub serves_litellm: bool,
    pub client_port: models::ClientPort,
    pub limits: ConcurrencyLimits,
    pub caches: Caches,
    /// The tokens of users who have signed in to MCP servers.
    pub mcp_grants: tollgate_oauth::Grants,
    /// Set if this node has a backup schedule.
    pub backups: Option<Arc<tollgate_ledger::backup::ScheduleStatus>>,
    /// The node's data directory.
    pub data: std::path::PathBuf,
}

/// Results that are expensive to compute for each request.
#[derive(Default)]
pub struct Caches {
    discovery: sign_in::DiscoveryCache,
    callers: selection::CallerCache,
    readers: quoted_errors::Readers,
    retirements: retirements::Cache,
}

/// Starts the admin thread, which serves until the process exits.
pub fn start(listener: std::net::TcpListener, admin: Admin) -> std::io::Result<ClientCalls> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let admin = Arc::new(admin);
    let calls = ClientCalls::new(Arc::clone(&admin), runtime.handle().clone());
    std::thread::Builder::new().name("admin".to_owned()).spawn(move || serve(&runtime, listener, admin))?;
    Ok(calls)
}

fn serve(runtime: &Runtime, listener: std::net::TcpListener, admin: Arc<Admin>) -> std::io::Result<()> {
    let prometheus = admin.prometheus.clone();
    let port = admin.port.clone();
    let router = router::new(Arc::clone(&admin));
    if let Some(schedule) = admin.price_imports.clone() {
        runtime.spawn(prices::run(Arc::clone(&admin), schedule));
    }
    if let Some(delay) = admin.expired_key_delay {
        runtime.spawn(keys::collection::run(Arc::clone(&admin), delay));
    }
    if let Some(webhook) = admin.gateway.history.webhook.clone() {
        runtime.spawn(retirements::announce(Arc::clone(&admin), webhook));
    }
    let handle = runtime.handle().clone();
    // This thread spreads and commits the key revocations that were made without a leader.
    std::thread::Builder::new()
        .name("revocations".to_owned())
        .spawn(move || local_revocations::run(&admin, &handle))?;
    runtime.block_on(async move {
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        tokio::spawn(upkeep(prometheus));
        loop {
            let (stream, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Errors such as too many open files are transient. Keep listening so that probes succeed later.
                    tracing::warn!(%error, "the admin API could not accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            let router = router.clone();
            let port = port.clone();
            tokio::spawn(async move {
                let Some((stream, link)) = port.accept(stream).await else { return };
                let service = service_fn(move |request| {
                    router::respond(router.clone(), request, peer, link)
                        .map(Ok::<_, std::convert::Infallible>)
                });
                let mut builder = Builder::new(TokioExecutor::new());
                builder.http1().timer(TokioTimer::new());
                builder
                    .http2()
                    .timer(TokioTimer::new())
                    .keep_alive_interval(PING_INTERVAL)
                    .keep_alive_timeout(PING_TIMEOUT);
                let _disconnected = builder.serve_connection(TokioIo::new(stream), service).await;
            });
        }
    })
}

/// Drains raw histogram samples, which would otherwise accumulate until the next scrape.
async fn upkeep(prometheus: PrometheusHandle) {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        prometheus.run_upkeep();
    }
}
