//! Assembles, starts and stops a node.
//!
//! ```text
//! settings ─▶ telemetry ─▶ cluster member ─▶ configuration ─▶ gateway ─▶ admin (its own thread) ─▶ listeners ─▶ SIGTERM ─▶ drain
//! ```

use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Semaphore, watch};
use tollgate_cluster::run::Knows;
use tollgate_crds::Locality;
use tollgate_ratelimit::Slots;
use tollgate_runtime::files;
use tollgate_runtime::stop::told_to_stop;
use tollgate_runtime::tasks::{Spawner, Tasks};
use tollgate_runtime::workers::Workers;
use tollgate_upstream::Upstreams;
use tollgate_upstream::retry::RetryBudget;

use crate::admin::starting::Starting;
use crate::admin::{self, Admin};
use crate::config::{self, Config, Follower, Given, Store, environment};
use crate::history::History;
use crate::identity::key_sets::KeySets;
use crate::kubernetes::{self, JoinSecret};
use crate::listen::{self, Address, Lobby};
use crate::member::Member;
use crate::peer::PeerRequest;
use crate::request::accept::body_memory::BodyMemory;
use crate::request::gateway::{Gateway, Limits};
use crate::request::mcp::McpState;
use crate::request::mcp::stdio;
use crate::settings::Run;
use crate::shared_health;
use crate::startup;
use crate::telemetry::metrics::{Gauges, Metrics};
use crate::telemetry::{AccessLog, Sink, Telemetry};

/// Why a node stopped.
pub(crate) enum Ended {
    /// It received a stop signal or was asked to leave.
    Told,
    /// It had a failure that a restart repairs.
    ToBeStartedAnew,
}

/// Runs a node until it is stopped or needs a restart.
pub(crate) fn run(settings: &Run) -> Result<Ended, String> {
    // This runtime only accepts connections and watches the configuration. Requests run on the workers.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let started = Instant::now();
    // Install the signal handlers before serving, so that a stop signal is never missed.
    let stop = runtime.block_on(async { told_to_stop() })?;
    let _a_failed_write_tells = runtime.block_on(async { signal(SignalKind::from_raw(FILE_TOO_LARGE)) });
    let doors = runtime.block_on(async { Doors::bind(settings) })?;
    let starting = doors.starting(settings).map_err(|error| error.to_string())?;
    let (member, join_secret) = match startup::start(settings, &starting) {
        Ok((member, join_secret)) => (Arc::new(member), join_secret),
        Err(why) => return runtime.block_on(again_if_full(why, stop)),
    };
    drop(starting);
    let outcome = runtime.block_on(async {
        let node = match Node::start(settings, doors, Arc::clone(&member), join_secret, started) {
            Ok(node) => node,
            Err(why) => return again_if_full(why, stop).await,
        };
        tracing::info!(ready_ms = started.elapsed().as_millis(), "ready");
        let ended = tokio::select! {
            () = stop => Ended::Told,
            () = member.told_to_leave() => Ended::Told,
            failure = member.to_be_started_anew() => {
                tracing::error!("restarting to recover from a failure: {failure}");
                Ended::ToBeStartedAnew
            }
        };
        member.say_draining();
        node.drain(settings.drain_timeout).await;
        Ok(ended)
    });
    runtime.shutdown_background();
    member.stop(STOP);
    outcome
}

/// Requests a restart if startup failed because the disk was full.
async fn again_if_full(why: String, stop: impl Future<Output = ()>) -> Result<Ended, String> {
    if !why.contains(&std::io::Error::from_raw_os_error(NO_SPACE).to_string()) {
        return Err(why);
    }
    tracing::error!("restarting because the disk is full: {why}");
    let stopped = tokio::time::timeout(Duration::from_secs(1), stop).await;
    Ok(if stopped.is_ok() { Ended::Told } else { Ended::ToBeStartedAnew })
}

/// ENOSPC.
const NO_SPACE: i32 = 28;
/// SIGXFSZ. It is handled so that a file size limit fails the write instead of killing the node.
const FILE_TOO_LARGE: i32 = 25;
/// Time allowed for reporting usage to the cluster after draining.
const STOP: Duration = Duration::from_secs(10);
/// One in this many request slots may wait longer for budget that other requests have reserved.
const PATIENT: u64 = 4;

/// The client and admin listeners. They are bound first, so that a wrong address fails immediately.
struct Doors {
    clients: TcpListener,
    admin: std::net::TcpListener,
}

impl Doors {
    fn bind(settings: &Run) -> Result<Self, String> {
        admin::check(settings.admin, settings.admin_token.as_deref())?;
        let admin = std::net::TcpListener::bind(settings.admin)
            .map_err(|error| format!("--admin {}: {error}", settings.admin))?;
        Ok(Self { clients: bind("--listen", settings.listen())?, admin })
    }

    fn starting(&self, settings: &Run) -> std::io::Result<Starting> {
        Ok(Starting {
            admin: self.admin.try_clone()?,
            clients: self.clients.as_fd().try_clone_to_owned()?.into(),
            token: settings.admin_token.clone().filter(|token| !token.is_empty()),
        })
    }
}

/// A running node.
struct Node {
    tasks: Tasks,
    workers: Workers,
    telemetry: Arc<Telemetry>,
    drain: watch::Sender<bool>,
    _follower: Follower,
    /// Tasks that run until the process exits and are not drained.
    _background: Tasks,
}

impl Node {
    fn start(
        settings: &Run,
        doors: Doors,
        member: Arc<Member>,
        join_secret: Option<JoinSecret>,
        started: Instant,
    ) -> Result<Self, String> {
        let Doors { clients: door, admin: admin_door } = doors;
        let metrics = Metrics::new()?;
        metrics.install()?;
        let (prometheus, gauges) = (metrics.handle(), metrics.gauges());
        let (tasks, background) = (Tasks::default(), Tasks::default());
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let workers =
            Workers::start(count).map_err(|error| format!("cannot start the worker threads: {error}"))?;
        let config = Config::default();
        let store = Arc::new(Store::new(Arc::clone(&member), config::offered()));
        let upstreams = upstreams(settings, count, &member);
        let breakers = upstreams.breakers();
        let kubernetes = kubernetes::Setup {
            store: Arc::clone(&store),
            config: config.clone(),
            member: Arc::clone(&member),
        };
        let follows_kubernetes = kubernetes::start(settings, kubernetes, &metrics)?;
        let given = if follows_kubernetes {
            given_beside_kubernetes(settings)
        } else {
            given(settings, &background.spawner())?
        };
        let setup = config::Setup {
            given,
            store: Arc::clone(&store),
            config: config.clone(),
            gauges: gauges.clone(),
            upstreams,
        };
        member.runtime().spawn(config::budgets::keep(config.clone(), Arc::clone(&member)));
        member.runtime().spawn(config::endings::tell(config.clone()));
        member.runtime().spawn(stdio::run(settings.files()));
        let history = Arc::new(History::start(settings, &member, config.clone())?);
        let telemetry =
            Telemetry::new(metrics, access_log(settings, &gauges)?, Arc::clone(&history.incidents))?;
        let mcp = McpState::new(&member);
        let gateway = Arc::new(Gateway {
            config: config.clone(),
            member,
            history,
            slots: Slots::new(settings.max_running),
            telemetry: Arc::clone(&telemetry),
            retries: RetryBudget::default(),
            limits: limits(settings)?,
            key_sets: KeySets::default(),
            mcp,
            started,
        });
        gateway.member.runtime().spawn(shared_health::share(Arc::clone(&gateway), breakers));
        gateway.member.node.inquiry().answer_with(peer_handler(&gateway));
        let (drain, draining) = watch::channel(false);
        let token = settings.admin_token.clone().filter(|token| !token.is_empty());
        let shown = Admin {
            gateway: Arc::clone(&gateway),
            prometheus,
            gauges,
            draining: draining.clone(),
            store,
            token,
            join_secret,
            room: admin::Room::default(),
        };
        // The admin API reports "not ready" until startup finishes.
        open_admin(admin_door, shown)?;
        let follower = setup.start()?;
        refuse_nothing(settings, &config)?;
        let lobby = Lobby::new(gateway, workers.clone(), tasks.spawner(), draining, files::raise_limit());
        open_doors(settings, door, lobby)?;
        Ok(Self { tasks, workers, telemetry, drain, _follower: follower, _background: background })
    }

    /// Stops accepting requests and waits up to `limit` for those in flight. Aborted requests are still settled.
    async fn drain(self, limit: Duration) {
        tracing::info!(
            limit_s = limit.as_secs(),
            "draining: finishing in-flight requests and accepting no new ones"
        );
        let _everybody_hears = self.drain.send(true);
        if tokio::time::timeout(limit, self.tasks.ended()).await.is_err() {
            tracing::warn!("drain timeout expired; aborting the remaining requests");
        }
        self.workers.stop();
        self.telemetry.flush();
    }
}

fn upstreams(settings: &Run, workers: usize, member: &Member) -> Upstreams {
    let here = Locality { region: settings.region.clone(), zone: settings.zone.clone() };
    let seen = member.node.gossip().peers();
    Upstreams::new(workers, member.runtime().clone(), here, Arc::new(move || seen.borrow().len() as u64))
}

fn open_admin(door: std::net::TcpListener, shown: Admin) -> Result<(), String> {
    let address = door.local_addr().map_err(|error| error.to_string())?;
    std::thread::Builder::new()
        .name("admin".to_owned())
        .spawn(move || admin::serve(door, shown))
        .map_err(|error| format!("cannot start the admin API thread: {error}"))?;
    tracing::info!("admin on http://{address}");
    Ok(())
}

fn open_doors(settings: &Run, door: TcpListener, lobby: Lobby) -> Result<(), String> {
    let address = door.local_addr().map_err(|error| error.to_string())?;
    let (_never, closed) = watch::channel(false);
    let spawner = lobby.spawner.clone();
    spawner.spawn(
        "door",
        listen::serve(door, Address { port: address.port(), is_own: true }, lobby.clone(), closed),
    );
    let ports = if settings.opens_all_ports() { listen::Ports::All } else { listen::Ports::AsNeeded };
    spawner.spawn("gateways", listen::follow_gateways(address, ports, lobby));
    tracing::info!("clients on http://{address}");
    Ok(())
}

fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener, String> {
    listen::bind(address).map_err(|error| format!("{flag} {address}: {error}"))
}

/// Fails startup if the configuration files have problems and nothing was loaded from them.
fn refuse_nothing(settings: &Run, config: &Config) -> Result<(), String> {
    let config = config.latest();
    if settings.files().is_empty() {
        return Ok(()); // Stored resources can be fixed through the admin API.
    }
    let nothing = config.snapshot.backends.is_empty() && config.snapshot.listeners.is_empty();
    if nothing && !config.problems.is_empty() {
        let files: Vec<String> = settings.files().iter().map(|path| path.display().to_string()).collect();
        return Err(format!("no usable configuration in {}; see the problems above", files.join(", ")));
    }
    Ok(())
}

/// Handles the requests of other nodes.
fn peer_handler(gateway: &Gateway) -> Knows {
    let (questions, history) = (gateway.mcp.questions.clone(), Arc::clone(&gateway.history));
    Arc::new(move |request: &[u8]| match PeerRequest::decode(request) {
        Ok(PeerRequest::Ledger(query)) => history.respond(query),
        Ok(PeerRequest::McpResponse(response)) => questions.deliver_from_peer(&response),
        Ok(PeerRequest::Refusals(consumer)) => {
            admin::refusals::for_older_peer(&history.incidents, consumer.as_deref())
        }
        // The sender cannot parse an empty reply, and reports that this node runs another version.
        Err(_unknown) => Vec::new(),
    })
}

/// With Kubernetes, no default routes are generated: nothing is served until it is configured.
fn given_beside_kubernetes(settings: &Run) -> Given {
    Given { files: settings.files(), made: String::new() }
}

fn given(settings: &Run, background: &Spawner) -> Result<Given, String> {
    let files = settings.files();
    if !files.is_empty() && !config::leaves_routes_out(&files) {
        return Ok(Given { files, made: String::new() });
    }
    let demo = bind("demo model", SocketAddr::from(([127, 0, 0, 1], 0)))?;
    let address = demo.local_addr().map_err(|error| error.to_string())?;
    let served =
        tollgate_simulator::serve(demo, tollgate_simulator::Behaviour::demo(), std::future::pending());
    background.spawn("demo model", async move {
        if let Err(error) = served.await {
            tracing::error!(%error, "the demo model stopped");
        }
    });
    let made = environment::manifests(&|name| std::env::var(name).ok(), address)?;
    let providers =
        if made.providers.is_empty() { "none (no key is set)".to_owned() } else { made.providers.join(", ") };
    tracing::info!(%providers, demo = environment::DEMO_MODEL, "routes generated from the environment");
    Ok(Given { files, made: made.manifest })
}

fn limits(settings: &Run) -> Result<Limits, String> {
    let Run { max_body, body_memory, .. } = *settings;
    if body_memory < max_body {
        return Err(format!(
            "--body-memory {body_memory} is less than --max-body {max_body}: a body of that size could never be buffered"
        ));
    }
    let patient = usize::try_from(settings.max_running / PATIENT).unwrap_or(usize::MAX);
    Ok(Limits {
        body_bytes: max_body,
        body_memory: BodyMemory::new(body_memory),
        client_timeout: settings.client_timeout,
        admission_wait: settings.admission_wait(),
        held_wait: settings.held_wait(),
        patient: Semaphore::new(patient.min(Semaphore::MAX_PERMITS)),
    })
}

fn access_log(settings: &Run, gauges: &Gauges) -> Result<AccessLog, String> {
    AccessLog::open(&sink(&settings.access_log), gauges.log_lines_dropped.clone())
        .map_err(|error| format!("--access-log {}: {error}", settings.access_log))
}

fn sink(name: &str) -> Sink {
    match name {
        "off" => Sink::Off,
        "stdout" => Sink::Stdout,
        path => Sink::File(PathBuf::from(path)),
    }
}
