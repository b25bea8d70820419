//! A running node: builds its components in dependency order, and drains them at the end.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::watch;
use tollgate_admin::{self as admin, Admin};
use tollgate_cluster::member::Member;
use tollgate_config::{self as config, Config, Reloader, Store};
use tollgate_crds::Locality;
use tollgate_history::History;
use tollgate_kubernetes::{self as kubernetes, DifferenceRequests, JoinSecret};
use tollgate_mcp::{self as mcp, McpGateway, McpState};
use tollgate_pipeline::jobs;
use tollgate_pipeline::state::gateway::{Gateway, GatewaySetup, Limits};
use tollgate_pipeline::state::{capacity, shared_health};
use tollgate_runtime::tasks::Tasks;
use tollgate_runtime::workers::{self, Workers};
use tollgate_runtime::{compute, files};
use tollgate_telemetry::Telemetry;
use tollgate_upstream::Upstreams;

use super::backups::start_backups;
use super::drain::end_requests;
use super::peer_queries::peer_handler;
use super::ports::{BoundListeners, client_port, exposure, serve_admin, serve_clients};
use super::sources::{require_usable_config, start_sources};
use super::telemetry::{metrics, reopen_on_hangup, telemetry};
use crate::dispatch::Services;
use crate::listen::{self, ListenerContext};
use crate::settings::Run;

/// How long a leaving node waits until another node has all of its ledger segments.
const SEGMENT_WAIT: Duration = Duration::from_secs(15);
const SEGMENT_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A running node.
pub(super) struct Node {
    /// The listeners and client connections, which a drain waits for.
    tasks: Tasks,
    services: Arc<Services>,
    workers: Workers,
    telemetry: Arc<Telemetry>,
    /// Set to true to tell the listeners and the admin API that the node is draining.
    drain: watch::Sender<bool>,
    /// Held only so that the configuration keeps being reloaded.
    _reloader: Reloader,
    /// Tasks that run until the process exits and are not drained.
    _background: Tasks,
}

impl Node {
    /// Builds the configuration store, telemetry and the gateway. Then starts the admin API, loads the configuration
    /// and accepts clients, in that order. `started` is when the process started.
    pub(super) fn start(
        settings: &Run,
        listeners: BoundListeners,
        member: Arc<Member>,
        join_secret: Option<JoinSecret>,
        started: Instant,
    ) -> Result<Self, Box<dyn Error>> {
        let BoundListeners { clients: listener, admin: admin_listener, admin_port } = listeners;
        let (metrics, attributes) = metrics(settings)?;
        let tasks = Tasks::default();
        let background = Tasks::default();
        let prometheus = metrics.handle();
        let gauges = metrics.gauges();
        let worker_count = settings.workers.map_or_else(workers::cores, usize::from);
        let workers = Workers::start(worker_count, &Handle::current())
            .map_err(|error| format!("cannot start the worker threads: {error}"))?;

        let config = Config::open(&settings.data()?)?;
        let store = Store::new(Arc::clone(&member), config::default_resources(), settings.compile_settings());
        let store = Arc::new(store);
        // Through this, the admin API asks the Kubernetes watcher how its cluster's resources differ from the served
        // ones.
        let differences = DifferenceRequests::default();
        member.runtime().spawn(Arc::clone(&store).encrypt_old_entries());
        let upstreams = upstreams(settings, worker_count, &member);
        let monitors = upstreams.monitors();

        let kubernetes = kubernetes::Setup {
            store: Arc::clone(&store),
            config: config.clone(),
            member: Arc::clone(&member),
            differences: differences.clone(),
        };
        let sources = start_sources(settings, kubernetes, &metrics, &background.spawner())?;
        let reloader_setup = config::Setup {
            sources,
            store: Arc::clone(&store),
            config: config.clone(),
            gauges: gauges.clone(),
            upstreams,
        };

        let history = History::start(settings.history_setup()?, &member, config.clone());
        let history = Arc::new(history.map_err(|error| error.to_string())?);
        let backups = start_backups(settings, &history)?;
        let telemetry = telemetry(settings, metrics, attributes, &history)?;
        background.spawner().spawn("SIGHUP", reopen_on_hangup(Arc::clone(&telemetry))?);
        let limits = limits(settings)?;
        let grants = tollgate_oauth::Grants::new(Arc::clone(&member), config.clone());
        let mcp = McpState::new(&member, grants, settings.files());
        let gateway_setup = GatewaySetup {
            config: config.clone(),
            member,
            history,
            telemetry: Arc::clone(&telemetry),
            limits,
            workers: workers.clone(),
            reverse_proxy: settings.network.reverse_proxy(),
            started,
        };
        let gateway = Arc::new(McpGateway { pipeline: Arc::new(Gateway::new(gateway_setup)), mcp });

        // How the node's ports can be reached, which the admin API and peers can ask for.
        let exposure = exposure(settings, &admin_port);
        spawn_background_tasks(settings, &gateway, monitors)?;
        let handler = peer_handler(&gateway, differences.clone(), exposure.clone());
        gateway.member.node.peer_query().set_handler(handler);

        let (drain, draining) = watch::channel(false);
        // `serve_clients` sets this to true at the end of startup.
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
            token: settings.loaded.admin_token.clone(),
            port: admin_port,
            exposure,
            join_secret,
            backups,
            data: settings.data()?,
            differences,
            price_imports: settings.prices.schedule(),
            expired_key_delay: settings.keys.delete_expired_keys,
            serves_litellm: settings.keys.litellm_api,
            client_port: client_port(settings, &listener)?,
            limits: admin::ConcurrencyLimits::default(),
            caches: admin::Caches::default(),
            mcp_grants: gateway.mcp.grants.clone(),
        };

        // The admin API reports "not ready" until startup finishes.
        let admin = serve_admin(admin_listener, admin_state)?;
        let services = Arc::new(Services { gateway, admin });
        let reloader = reloader_setup.start()?;
        require_usable_config(settings, &config)?;
        super::warnings::mention_ignored_file(settings);
        background
            .spawner()
            .spawn("open routes", super::warnings::watch_open_routes(config, settings.listen()));
        let spawner = tasks.spawner();
        // Raises the process's limit on open files, and returns the new limit.
        let open_files = files::raise_limit();
        let max_connections = listen::max_connections(settings.max_connections, open_files);
        let context = ListenerContext::new(Arc::clone(&services), spawner, draining, max_connections);
        serve_clients(settings, listener, context, &serving)?;
        Ok(Self { tasks, services, workers, telemetry, drain, _reloader: reloader, _background: background })
    }

    /// Makes this node leave the cluster when it stops, unless the cluster would lose its only voter or ledger data.
    pub(super) async fn leave_on_stop(&self) {
        let history = Arc::clone(&self.services.gateway.history);
        let deadline = Instant::now() + SEGMENT_WAIT;
        // A peer that has just joined may still be fetching the ledger's segments.
        let wait_for_copies = move || loop {
            let checked = history.archiver.check_can_leave();
            if checked.is_ok() || Instant::now() >= deadline {
                return checked;
            }
            std::thread::sleep(SEGMENT_POLL_INTERVAL);
        };
        let has_copies =
            tokio::task::spawn_blocking(wait_for_copies).await.unwrap_or_else(|error| Err(error.to_string()));
        match has_copies.and_then(|()| {
            self.services.gateway.member.request_leave_on_stop().map_err(|error| error.to_string())
        }) {
            Ok(()) => tracing::info!("leaving the cluster, because of --leave-on-stop"),
            Err(reason) => {
                tracing::error!("stopping without leaving the cluster, so keep the data folder: {reason}");
            }
        }
    }

    /// Stops accepting requests and waits up to `limit` for those in flight. Aborted requests are still settled.
    pub(super) async fn drain(self, limit: Duration) {
        end_requests(&self.services.gateway, &self.drain, self.tasks, limit).await;
        self.workers.stop();
        self.telemetry.flush();
        if let Err(error) = self.services.gateway.history.content.write(tollgate_runtime::clock::unix_ms()) {
            tracing::warn!("content log: {error}");
        }
        self.services.gateway.history.finish().await;
    }
}

fn spawn_background_tasks(
    settings: &Run,
    gateway: &Arc<McpGateway>,
    monitors: tollgate_upstream::Monitors,
) -> Result<(), String> {
    let Gateway { config, member, .. } = &*gateway.pipeline;
    member.runtime().spawn(config::budgets::reconcile(config.clone(), Arc::clone(member)));
    member.runtime().spawn(config::expiry::log_warnings(config.clone()));
    member.runtime().spawn(mcp::connection::maintain(Arc::clone(gateway)));
    member.node.peer_query().set_relay_handler(mcp::connection::relay_handler(Arc::clone(gateway)));
    member.runtime().spawn(shared_health::run(Arc::clone(&gateway.pipeline), monitors));
    member.runtime().spawn(capacity::reports::run(Arc::clone(&gateway.pipeline.queues)));
    // Reading the results of a batch takes CPU, which must not delay consensus.
    gateway.workers.next().spawn(compute::movable(jobs::poller::run(Arc::clone(&gateway.pipeline))));
    if settings.history.health_alerts {
        tollgate_pipeline::state::health_alerts::start(Arc::clone(&gateway.pipeline))?;
    }
    Ok(())
}

fn upstreams(settings: &Run, workers: usize, member: &Member) -> Upstreams {
    tollgate_upstream::connect::configure_ack_timeout(settings.backend_ack_timeout);
    let locality = Locality { region: settings.region.clone(), zone: settings.zone.clone() };
    // The closure below returns the current number of nodes.
    let peers = member.node.gossip().peers();
    Upstreams::new(workers, member.runtime().clone(), locality, Arc::new(move || peers.borrow().len() as u64))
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

#[cfg(test)]
#[path = "allocations_test.rs"]
mod tests;
