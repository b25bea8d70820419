//! Kubernetes integration. One node in each Kubernetes cluster, its watcher, mirrors resources into the store and
//! writes their status back to the API server.
//!
//! ```text
//!  API server ─ watch (per kind) ──▶ Mirror ─ plan ─▶ Store, while it is the watcher ────▶ … every node …
//!      ▲                                │                                                  │
//!      └── report ◀────────────────── status ◀─────────── compilation problems ◀───────────┘
//! ```
//!
//! The *store* is Tollgate's replicated configuration, and the *mirror* is an in-memory copy of the API server's
//! objects. A *plan* lists the changes that make the store match the mirror.
//!
//! This runs on a dedicated thread, because large lists must not delay consensus. While the API server is unreachable,
//! the current configuration keeps serving.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod addresses;
mod admin_secret;
mod appointment;
mod client;
mod discover;
mod first_sync;
mod gateway;
mod join_secret;
mod mirror;
mod mirror_plan;
mod object;
mod ownership;
mod parents;
pub mod pod;
mod report;
mod service_writer;
mod services;
mod session;
mod standby;
mod status;
mod status_queue;
mod watch;
mod watched_kind;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use kube::core::ApiResource;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tollgate_cluster::member::Member;
use tollgate_config::{Config, Store};
use tollgate_telemetry::kubernetes::KubernetesMetrics;
use tollgate_telemetry::metrics::Metrics;

use appointment::{Appointment, Registration};
use client::{Activity, Connection};

pub use admin_secret::{AdminSecret, AdminTokenError};
pub use client::{ClusterIdError, ConnectError};
pub use join_secret::{JoinSecret, JoinSecretError, JoinSettings, StartAction};
pub use services::ServiceOptions;
pub use standby::{Difference, DifferenceError, DifferenceRequests};

/// Timeout of one store operation.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to check whether this node is the watcher.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Kubernetes sets this environment variable in every pod.
const SERVICE_HOST_VAR: &str = "KUBERNETES_SERVICE_HOST";

/// The node components that the controller needs.
pub struct Setup {
    pub store: Arc<Store>,
    pub config: Config,
    pub member: Arc<Member>,
    /// Operators' requests for what would change if this cluster became the one whose resources are served.
    pub differences: DifferenceRequests,
}

/// The settings of the controller.
pub struct Options {
    /// `None` enables it only inside a pod.
    pub is_enabled: Option<bool>,
    /// The `controllerName` of the GatewayClasses that this node serves.
    pub controller: String,
    /// The name of this node's Kubernetes cluster.
    pub kubernetes_cluster: Option<String>,
    pub platform_namespaces: BTreeSet<String>,
    /// The `namespace/name` of the Service that the Gateways share.
    pub gateway_service: Option<String>,
    pub service_per_gateway: Option<ServiceOptions>,
    /// The name of this node's StatefulSet pod.
    pub pod: Option<String>,
}

/// Why the controller did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot start the Kubernetes thread: {0}")]
    Spawn(#[source] io::Error),
    #[error("the Kubernetes thread exited")]
    Exited,
    #[error("--kubernetes: {0}")]
    Connect(#[source] ConnectError),
}

/// State shared by the controller's tasks.
struct Shared {
    store: Arc<Store>,
    config: Config,
    member: Arc<Member>,
    controller: String,
    options: Options,
    /// The namespace and name of this node's StatefulSet pod.
    pod: Option<String>,
    differences: DifferenceRequests,
    connection: Connection,
    activity: Activity,
    metrics: KubernetesMetrics,
    /// The discovered API resource of each kind.
    resources: Mutex<BTreeMap<&'static str, ApiResource>>,
}

/// Whether to watch Kubernetes: as `--kubernetes` specifies, and by default only inside a pod.
fn is_enabled(options: &Options) -> bool {
    let is_pod = || std::env::var_os(SERVICE_HOST_VAR).is_some_and(|host| !host.is_empty());
    options.is_enabled.unwrap_or_else(is_pod)
}

/// Starts the controller thread, which watches Kubernetes whenever this node is the watcher. Returns false if the
/// controller is disabled. Fails if it was explicitly enabled and no API client can be created.
pub fn start(options: Options, setup: Setup, metrics: &Metrics) -> Result<bool, StartError> {
    let store = Arc::clone(&setup.store);
    let node = setup.member.node.id();
    let is_started = is_enabled(&options) && start_thread(options, setup, metrics)?;
    if !is_started {
        // An earlier run of this node may have registered it, perhaps as a watcher.
        store.runtime().clone().spawn(appointment::deregister(store, node));
    }
    Ok(is_started)
}

/// Spawns the controller thread, and waits until it has an API client. Returns false if it has none and needs none.
fn start_thread(options: Options, setup: Setup, metrics: &Metrics) -> Result<bool, StartError> {
    let Setup { store, config, member, differences } = setup;
    let metrics = metrics.kubernetes(tollgate_crds::kinds().iter().map(|kind| kind.kind));
    let controller = options.controller.clone();
    let is_optional = options.is_enabled.is_none();
    let (started_tx, started_rx) = mpsc::sync_channel(1);
    let run = move || {
        let activity = Activity::default();
        let resources = Mutex::default();
        let (runtime, connection) = match connect(&activity) {
            Ok(connected) => connected,
            Err(error) => {
                let _receiver_gone = started_tx.send(Err(error));
                return;
            }
        };
        config.is_awaiting_kubernetes.store(true, Ordering::Relaxed);
        let _receiver_gone = started_tx.send(Ok(()));
        let pod =
            options.pod.as_ref().map(|name| format!("{}/{name}", connection.client.default_namespace()));
        let shared = Arc::new(Shared {
            store,
            config,
            member,
            controller,
            options,
            pod,
            differences,
            connection,
            activity,
            metrics,
            resources,
        });
        runtime.spawn(Registration::new(Arc::clone(&shared)).run());
        runtime.spawn(first_sync::wait(Arc::clone(&shared)));
        runtime.block_on(run_while_appointed(&shared));
    };
    std::thread::Builder::new().name("kubernetes".to_owned()).spawn(run).map_err(StartError::Spawn)?;
    match started_rx.recv().map_err(|_| StartError::Exited)? {
        // A pod may intentionally have no API access.
        Err(error) if is_optional => {
            tracing::warn!("not watching Kubernetes: {error}");
            Ok(false)
        }
        connected => connected.map(|()| true).map_err(StartError::Connect),
    }
}

/// Creates the controller's runtime and API client. The API server need not be reachable.
fn connect(activity: &Activity) -> Result<(Runtime, Connection), ConnectError> {
    let runtime = Builder::new_current_thread().enable_all().build().map_err(ConnectError::Runtime)?;
    let connection = runtime.block_on(client::connect(activity))?;
    Ok((runtime, connection))
}

async fn run_while_appointed(shared: &Arc<Shared>) {
    loop {
        if let Some(appointment) = Appointment::current(shared, &shared.store.view()) {
            shared.metrics.watching.set(1.0);
            let session = Arc::clone(shared);
            // A separate task, so that a panic caused by one object does not stop the controller.
            let session = tokio::spawn(async move { session::run(&session, appointment).await });
            if let Err(error) = session.await {
                tracing::error!("the Kubernetes controller failed and will restart: {error}");
            }
            shared.metrics.watching.set(0.0);
            shared.metrics.kinds.values().for_each(|of_kind| of_kind.event_age_s.set(0.0));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Shared {
    /// Runs `task` on the runtime that owns the cluster connections. Returns `None` if the node is shutting down.
    async fn on_cluster_runtime<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.store.runtime().spawn(task).await.ok()
    }

    fn resource(&self, kind: &str) -> Option<ApiResource> {
        self.resources.lock().get(kind).cloned()
    }
}
