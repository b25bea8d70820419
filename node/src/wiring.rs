//! Assembles, starts and stops a node.
//!
//! ```text
//! settings ─▶ telemetry ─▶ cluster member ─▶ configuration ─▶ gateway ─▶ admin (its own thread) ─▶ listeners ─▶ SIGTERM ─▶ drain
//! ```

use std::error::Error;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tollgate_admin::doctor::Exposure;
use tollgate_admin::port::AdminPort;
use tollgate_admin::starting::StartupServer;
use tollgate_admin::{self as admin, Admin};
use tollgate_cluster::run::PeerQueryHandler;
use tollgate_config::{self as config, Config, ConfigSources, Reloader, Store, environment};
use tollgate_crds::Locality;
use tollgate_kubernetes::{self as kubernetes, DifferenceRequests, JoinSecret};
use tollgate_mcp::{self as mcp, McpGateway, McpState};
use tollgate_member::Member;
use tollgate_pipeline::gateway::{Gateway, GatewaySetup, Limits};
use tollgate_pipeline::history::History;
use tollgate_pipeline::peer::PeerRequest;
use tollgate_pipeline::{capacity, items, jobs, shared_health};
use tollgate_runtime::files;
use tollgate_runtime::stop::shutdown_signal;
use tollgate_runtime::tasks::{Spawner, Tasks};
use tollgate_runtime::workers::Workers;
use tollgate_telemetry::attributes::HeaderAttributes;
use tollgate_telemetry::extra_labels::ExtraLabels;
use tollgate_telemetry::metrics::{Gauges, Metrics};
use tollgate_telemetry::{AccessLog, Sink, Telemetry};
use tollgate_upstream::Upstreams;

use crate::listen::{self, Address, ListenerContext};
use crate::settings::Run;
use crate::startup;

/// Why a node stopped.
pub(crate) enum ExitReason {
    /// It received a stop signal or was asked to leave.
    Stopped,
    /// It had a failure that a restart repairs.
    Restart,
}

/// Runs a node until it is stopped or needs a restart.
pub(crate) fn run(settings: &Run) -> Result<ExitReason, String> {
    // This runtime only accepts connections and watches the configuration. Requests run on the workers.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let started = Instant::now();
    // Install the signal handlers before serving, so that a stop signal is never missed.
    let stop = runtime.block_on(async { shutdown_signal() })?;
    let _sigxfsz_handler = runtime.block_on(async { signal(SignalKind::from_raw(SIGXFSZ)) });
    let listeners = runtime.block_on(async { BoundListeners::bind(settings) })?;
    let starting = listeners.starting(settings).map_err(|error| error.to_string())?;
    let (member, join_secret) = match startup::start(settings, &starting) {
        Ok((member, join_secret)) => (Arc::new(member), join_secret),
        Err(message) => return runtime.block_on(restart_if_disk_full(message, stop)),
    };
    drop(starting);
    let outcome = runtime.block_on(async {
        let node = match Node::start(settings, listeners, Arc::clone(&member), join_secret, started) {
            Ok(node) => node,
            Err(error) => return restart_if_disk_full(error.to_string(), stop).await,
        };
        tracing::info!(ready_ms = started.elapsed().as_millis(), "ready");
        let exit_reason = tokio::select! {
            () = stop => {
                leave_if_scaled_down(settings, &member).await;
                ExitReason::Stopped
            }
            () = member.wait_for_leave() => ExitReason::Stopped,
            failure = member.wait_for_restart() => {
                tracing::error!("restarting to recover from a failure: {failure}");
                ExitReason::Restart
            }
        };
        member.announce_draining();
        node.drain(settings.drain_timeout).await;
        Ok(exit_reason)
    });
    runtime.shutdown_background();
    member.stop(STOP_TIMEOUT);
    outcome
}

/// Requests a restart if startup failed because the disk was full.
async fn restart_if_disk_full(message: String, stop: impl Future<Output = ()>) -> Result<ExitReason, String> {
    if !message.contains(&std::io::Error::from_raw_os_error(ENOSPC).to_string()) {
        return Err(message);
    }
    tracing::error!("restarting because the disk is full: {message}");
    let stopped = tokio::time::timeout(Duration::from_secs(1), stop).await;
    Ok(if stopped.is_ok() { ExitReason::Stopped } else { ExitReason::Restart })
}

const ENOSPC: i32 = 28;
/// SIGXFSZ. It is handled so that a file size limit fails the write instead of killing the node.
const SIGXFSZ: i32 = 25;
/// Time between two checks for in-flight requests while draining.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time allowed for reporting usage to the cluster after draining.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The client and admin listeners. They are bound first, so that a wrong address fails immediately.
struct BoundListeners {
    clients: TcpListener,
    admin: std::net::TcpListener,
    admin_port: AdminPort,
}

impl BoundListeners {
    fn bind(settings: &Run) -> Result<Self, String> {
        admin::check_address(settings.admin, settings.admin_token.as_deref())
            .map_err(|error| error.to_string())?;
        let admin = std::net::TcpListener::bind(settings.admin)
            .map_err(|error| format!("--admin {}: {error}", settings.admin))?;
        let admin_port = settings.network.admin_port().map_err(|error| format!("admin TLS: {error}"))?;
        Ok(Self { clients: bind("--listen", settings.listen())?, admin, admin_port })
    }

    fn starting(&self, settings: &Run) -> std::io::Result<StartupServer> {
        Ok(StartupServer {
            admin: self.admin.try_clone()?,
            clients: self.clients.as_fd().try_clone_to_owned()?.into(),
            token: settings.admin_token.clone().filter(|token| !token.is_empty()),
            admin_port: self.admin_port.clone(),
        })
    }
}

/// A running node.
struct Node {
    tasks: Tasks,
    gateway: Arc<McpGateway>,
    workers: Workers,
    telemetry: Arc<Telemetry>,
    drain: watch::Sender<bool>,
    _reloader: Reloader,
    /// Tasks that run until the process exits and are not drained.
    _background: Tasks,
}

impl Node {
    fn start(
        settings: &Run,
        listeners: BoundListeners,
        member: Arc<Member>,
        join_secret: Option<JoinSecret>,
        started: Instant,
    ) -> Result<Self, Box<dyn Error>> {
        let BoundListeners { clients: listener, admin: admin_listener, admin_port } = listeners;
        let metrics = metrics(settings)?;
        let tasks = Tasks::default();
        let background = Tasks::default();
        let prometheus = metrics.0.handle();
        let gauges = metrics.0.gauges();
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let workers =
            Workers::start(count).map_err(|error| format!("cannot start the worker threads: {error}"))?;
        let config = Config::open(&settings.data()?)?;
        let store = Store::new(Arc::clone(&member), config::default_resources(), settings.compile_settings());
        let store = Arc::new(store);
        let differences = DifferenceRequests::default();
        member.runtime().spawn(Arc::clone(&store).encrypt_old_entries());
        let upstreams = upstreams(settings, count, &member);
        let breakers = upstreams.breakers();
        let kubernetes = kubernetes::Setup {
            store: Arc::clone(&store),
            config: config.clone(),
            member: Arc::clone(&member),
            differences: differences.clone(),
        };
        let sources = start_sources(settings, kubernetes, &metrics.0, &background.spawner())?;
        let setup = config::Setup {
            sources,
            store: Arc::clone(&store),
            config: config.clone(),
            gauges: gauges.clone(),
            upstreams,
        };
        let history = History::start(settings.history_setup()?, &member, config.clone());
        let history = Arc::new(history.map_err(|error| error.to_string())?);
        let telemetry = telemetry(settings, metrics, &history)?;
        let limits = limits(settings)?;
        let mcp = McpState::new(&member, settings.files());
        let parts = GatewaySetup {
            config: config.clone(),
            member,
            history,
            telemetry: Arc::clone(&telemetry),
            limits,
            reverse_proxy: settings.network.reverse_proxy(),
            started,
        };
        let gateway = Arc::new(McpGateway { pipeline: Arc::new(Gateway::new(parts)), mcp });
        let exposure = exposure(settings, &admin_port);
        spawn_background_tasks(&gateway, &workers, breakers);
        let handler = peer_handler(&gateway, differences.clone(), exposure.clone());
        gateway.member.node.peer_query().set_handler(handler);
        let (drain, draining) = watch::channel(false);
        let (serving, is_serving) = watch::channel(false);
        let admin_state = Admin {
            commit: crate::settings::COMMIT,

            gateway: Arc::clone(&gateway.pipeline),
            prometheus,
            metric_names: settings.metrics.metric_names,
            gauges,
            is_serving,
            draining: draining.clone(),
            store,
            token: settings.admin_token.clone().filter(|token| !token.is_empty()),
            port: admin_port,
            exposure,
            join_secret,
            differences,
            client_port: client_port(settings, &listener, &workers)?,
            limits: admin::ConcurrencyLimits::default(),
            caches: admin::Caches::default(),
        };
        // The admin API reports "not ready" until startup finishes.
        serve_admin(admin_listener, admin_state)?;
        let reloader = setup.start()?;
        require_usable_config(settings, &config)?;
        let spawner = tasks.spawner();
        let files = files::raise_limit();
        let context = ListenerContext::new(Arc::clone(&gateway), workers.clone(), spawner, draining, files);
        serve_clients(settings, listener, context, &serving)?;
        Ok(Self { tasks, gateway, workers, telemetry, drain, _reloader: reloader, _background: background })
    }

    /// Stops accepting requests and waits up to `limit` for those in flight. Aborted requests are still settled.
    async fn drain(self, limit: Duration) {
        tracing::info!(
            limit_s = limit.as_secs(),
            "draining: finishing in-flight requests and accepting no new ones"
        );
        let _receivers_may_be_gone = self.drain.send(true);
        self.gateway.mcp.start_drain();
        let finished = async {
            self.tasks.wait_for_all().await;
            // A request can outlive its connection, for example to read the usage of an abandoned response.
            while self.gateway.slots.used() > 0 || self.gateway.mcp.pool.serves_peers() {
                tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(limit, finished).await.is_err() {
            tracing::warn!("drain timeout expired; aborting the remaining requests");
        }
        self.gateway.mcp.pool.shut_down().await;
        self.workers.stop();
        self.telemetry.flush();
        if let Err(error) = self.gateway.history.content.write(tollgate_runtime::clock::unix_ms()) {
            tracing::warn!("content log: {error}");
        }
    }
}

fn spawn_background_tasks(
    gateway: &Arc<McpGateway>,
    workers: &Workers,
    breakers: tollgate_upstream::Breakers,
) {
    let Gateway { config, member, .. } = &*gateway.pipeline;
    member.runtime().spawn(config::budgets::reconcile(config.clone(), Arc::clone(member)));
    member.runtime().spawn(config::expiry::log_warnings(config.clone()));
    member.runtime().spawn(mcp::connection::maintain(Arc::clone(gateway)));
    member.node.peer_query().set_relay_handler(mcp::connection::relay_handler(Arc::clone(gateway)));
    member.runtime().spawn(shared_health::run(Arc::clone(&gateway.pipeline), breakers));
    member.runtime().spawn(capacity::reports::run(Arc::clone(&gateway.pipeline.queues)));
    // Reading the results of a batch takes CPU, which must not delay consensus.
    workers.next().spawn(jobs::poller::run(Arc::clone(&gateway.pipeline)));
}

/// Makes the node leave the cluster if its pod will not be restarted.
async fn leave_if_scaled_down(settings: &Run, member: &Member) {
    if let Some(pod) = &settings.in_kubernetes.pod
        && kubernetes::pod::is_scaled_down(pod).await
    {
        match member.request_leave() {
            Ok(()) => tracing::info!("this pod was scaled down: leaving the cluster"),
            Err(reason) => {
                tracing::error!("this pod was scaled down, but cannot leave the cluster: {reason}");
            }
        }
    }
}

fn upstreams(settings: &Run, workers: usize, member: &Member) -> Upstreams {
    let locality = Locality { region: settings.region.clone(), zone: settings.zone.clone() };
    let peers = member.node.gossip().peers();
    Upstreams::new(workers, member.runtime().clone(), locality, Arc::new(move || peers.borrow().len() as u64))
}

fn serve_admin(listener: std::net::TcpListener, admin_state: Admin) -> Result<(), String> {
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    let scheme = if admin_state.port.certificate().is_some() { "https" } else { "http" };
    std::thread::Builder::new()
        .name("admin".to_owned())
        .spawn(move || admin::serve(listener, admin_state))
        .map_err(|error| format!("cannot start the admin API thread: {error}"))?;
    tracing::info!("admin on {scheme}://{address}");
    Ok(())
}

fn serve_clients(
    settings: &Run,
    listener: TcpListener,
    context: ListenerContext,
    serving: &watch::Sender<bool>,
) -> Result<(), String> {
    let address = listener.local_addr().map_err(|error| error.to_string())?;
    admin::revocation::peers::fetch_at_startup(&context.gateway.pipeline);
    let (_never, closed) = watch::channel(false);
    let spawner = context.spawner.clone();
    let node_address = Address { port: address.port(), is_node_address: true };
    spawner.spawn("listener", listen::serve(listener, node_address, context.clone(), closed));
    let ports =
        if settings.opens_all_ports() { listen::PortPolicy::All } else { listen::PortPolicy::AsNeeded };
    spawner.spawn("gateways", listen::reconcile_gateways(address, ports, context));
    tracing::info!("clients on http://{address}");
    serving.send_replace(true);
    Ok(())
}

fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener, String> {
    listen::bind(address).map_err(|error| format!("{flag} {address}: {error}"))
}

/// Fails startup if the configuration files have problems and nothing was loaded from them.
fn require_usable_config(settings: &Run, config: &Config) -> Result<(), String> {
    let config = config.latest();
    if settings.files().is_empty() {
        return Ok(()); // Stored resources can be fixed through the admin API.
    }
    let is_empty = config.snapshot.backends.is_empty() && config.snapshot.listeners.is_empty();
    if is_empty && !config.problems.is_empty() {
        let files: Vec<String> = settings.files().iter().map(|path| path.display().to_string()).collect();
        return Err(format!("no usable configuration in {}; see the problems above", files.join(", ")));
    }
    Ok(())
}

fn client_port(
    settings: &Run,
    listener: &TcpListener,
    workers: &Workers,
) -> std::io::Result<admin::models::ClientPort> {
    let url = settings.network.client_url.clone();
    let port = listener.local_addr()?.port();
    Ok(admin::models::ClientPort { url, port, workers: workers.clone() })
}

fn exposure(settings: &Run, admin_port: &AdminPort) -> Exposure {
    let has_admin_token = settings.admin_token.as_ref().is_some_and(|token| !token.is_empty());
    Exposure {
        listen: settings.listen(),
        admin: settings.admin,
        has_admin_token,
        admin_port: admin_port.clone(),
    }
}

/// Handles the requests of other nodes.
fn peer_handler(
    gateway: &Arc<McpGateway>,
    differences: DifferenceRequests,
    exposure: Exposure,
) -> PeerQueryHandler {
    let history = Arc::clone(&gateway.history);
    let config = gateway.config.clone();
    let gateway = Arc::clone(gateway);
    Arc::new(move |request: &[u8]| match PeerRequest::decode(request) {
        Ok(PeerRequest::Ledger(query)) => history.respond(query),
        Ok(PeerRequest::McpResponse(response)) => {
            mcp::connection::deliver_response(&gateway, &response).to_string().into_bytes()
        }
        Ok(PeerRequest::McpNotice(notice)) => {
            mcp::connection::apply_notice(&gateway, notice).to_string().into_bytes()
        }
        Ok(PeerRequest::Refusals(consumer)) => {
            admin::refusals::for_older_peer(&history.incidents, consumer.as_deref())
        }
        Ok(PeerRequest::Revocation(request)) => admin::revocation::peers::respond(&config, request),
        Ok(PeerRequest::Capacity(ids)) => capacity::reports::respond(&gateway.queues, &ids),
        Ok(PeerRequest::Queues) => {
            serde_json::to_vec(&capacity::overview::of(&gateway.queues)).unwrap_or_default()
        }
        Ok(PeerRequest::Session(agent)) => gateway.lineage.respond(&agent),
        Ok(PeerRequest::Doctor) => exposure.respond(&gateway),
        Ok(PeerRequest::Items(query)) => items::respond(&gateway, &query),
        Ok(PeerRequest::KubernetesDifference) => {
            serde_json::to_vec(&differences.request().map_err(|error| error.to_string())).unwrap_or_default()
        }
        // The sender cannot parse an empty reply, and reports that this node runs another version.
        Err(_unknown) => Vec::new(),
    })
}

/// Starts the Kubernetes watcher, if there is one, and returns the other sources of resources.
fn start_sources(
    settings: &Run,
    kubernetes: kubernetes::Setup,
    metrics: &Metrics,
    background: &Spawner,
) -> Result<ConfigSources, Box<dyn Error>> {
    if kubernetes::start(settings.kubernetes_options(), kubernetes, metrics)? {
        // No default routes are generated: nothing is served until it is configured.
        return Ok(ConfigSources {
            files: settings.files(),
            generated: String::new(),
            data: settings.data()?,
        });
    }
    Ok(config_sources(settings, background)?)
}

fn config_sources(settings: &Run, background: &Spawner) -> Result<ConfigSources, String> {
    let files = settings.files();
    let data = settings.data()?;
    if !files.is_empty() && !config::omits_routing(&files) {
        return Ok(ConfigSources { files, generated: String::new(), data });
    }
    let demo = bind("demo model", SocketAddr::from(([127, 0, 0, 1], 0)))?;
    let address = demo.local_addr().map_err(|error| error.to_string())?;
    let served = tollgate_mock_provider::serve(
        demo,
        tollgate_mock_provider::Behaviour::demo(),
        std::future::pending(),
    );
    background.spawn("demo model", async move {
        if let Err(error) = served.await {
            tracing::error!(%error, "the demo model stopped");
        }
    });
    let generated = environment::manifests(&|name| std::env::var(name).ok(), address)
        .map_err(|error| error.to_string())?;
    let providers = if generated.providers.is_empty() {
        "none (no key is set)".to_owned()
    } else {
        generated.providers.join(", ")
    };
    tracing::info!(%providers, demo = environment::DEMO_MODEL, "routes generated from the environment");
    Ok(ConfigSources { files, generated: generated.manifest, data })
}

fn limits(settings: &Run) -> Result<Limits, String> {
    let Run { max_body, body_memory, .. } = *settings;
    if body_memory < max_body {
        return Err(format!(
            "--body-memory {body_memory} is less than --max-body {max_body}: a body of that size could never be buffered"
        ));
    }
    Ok(Limits {
        body_bytes: max_body,
        body_memory,
        requests: usize::try_from(settings.max_running).unwrap_or(usize::MAX),
        client_timeout: settings.client_timeout,
        admission_wait: settings.admission_wait,
        contention_wait: settings.reserved_budget_wait(),
    })
}

fn metrics(settings: &Run) -> Result<(Metrics, HeaderAttributes), Box<dyn Error>> {
    let attributes = HeaderAttributes::from_variables(&|name| std::env::var(name).ok());
    let metrics = Metrics::new(ExtraLabels::new(&settings.metrics.metric_labels, &attributes))?;
    metrics.install()?;
    Ok((metrics, attributes))
}

fn telemetry(
    settings: &Run,
    metrics: (Metrics, HeaderAttributes),
    history: &History,
) -> Result<Arc<Telemetry>, String> {
    let log = access_log(settings, &metrics.0.gauges())?;
    let stores = (Arc::clone(&history.requests), Arc::clone(&history.incidents));
    Ok(Telemetry::new(metrics, log, stores, history.sessions.clone())?)
}

fn access_log(settings: &Run, gauges: &Gauges) -> Result<AccessLog, String> {
    let sink = match settings.access_log.as_str() {
        "off" => Sink::Off,
        "stdout" => Sink::Stdout,
        path => Sink::File(PathBuf::from(path)),
    };
    AccessLog::open(&sink, gauges.log_lines_dropped.clone())
        .map_err(|error| format!("--access-log {}: {error}", settings.access_log))
}

#[cfg(test)]
#[path = "allocations_test.rs"]
mod tests;
