//! Starts this node's cluster membership: it creates a cluster, joins one, or resumes from its data directory.
//!
//! This is separate from [`tollgate_cluster::member`] because it needs the admin API and Kubernetes, which both depend on the
//! member.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::time::sleep;
use tollgate_admin::starting::{StartupServer, WaitingFor};
use tollgate_cluster::identity::node_identity::NodeIdentity;
use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::member::Member;
use tollgate_cluster::run::{ClusterListener, Node, Settings, Wallets};
use tollgate_kubernetes::{JoinSecret, StartAction, pod};
use tollgate_runtime::files;
use tollgate_runtime::stop::shutdown_signal;

use crate::settings::{DEFAULT_CLUSTER, Run};

/// Worker threads shared by consensus, gossip and the wallet's task.
const THREADS: usize = 2;
const MIN_FREE_BYTES: u64 = 1024 * 1024;
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Resumes from the data directory, creates a cluster or joins one. Blocks until the wallet is ready.
/// Also returns the Kubernetes Secret that holds the join token, if one is configured.
pub(crate) fn start(run: &Run, starting: &StartupServer) -> Result<(Member, Option<JoinSecret>), String> {
    let admin = starting.admin.local_addr().map_err(|error| error.to_string())?;
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(THREADS).thread_name("cluster").enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the cluster runtime: {error}"))?;

    let data = run.data()?;
    let is_pod = run.in_kubernetes.pod.is_some();
    // A pod whose node was removed from the cluster sets its old data aside, and starts as a new node.
    if is_pod {
        pod::archive_removed_node(&data).map_err(|error| error.to_string())?;
    }

    let mut token = JoinToken::load(run.join_token.as_deref(), run.join_token_file.as_deref())?;
    let mut join = run.join.clone();
    let secret = run.join_secret.as_deref().map(|name| runtime.block_on(JoinSecret::connect(name)));
    let secret = secret.transpose().map_err(|error| error.to_string())?;
    // An existing member skips the Secret, because the API server may be down. A new node reads it before opening the
    // cluster port, so that it does not look like a running member while it waits.
    if let Some(secret) = &secret
        && !NodeIdentity::exists_in(&data)
    {
        let action =
            async { secret.start_action(&run.join_settings()).await.map_err(|error| error.to_string()) };
        match runtime.block_on(unless_stopped(action))? {
            // Without addresses to join, the node creates a new cluster.
            StartAction::Bootstrap => join.clear(),
            StartAction::Join(found) => token = Some(found),
        }
    }

    // Nothing outside this node says that it may found a cluster. It may be a member that has lost its disk.
    let founds_unasked = !NodeIdentity::exists_in(&data) && join.is_empty() && secret.is_none();

    let settings = Settings {
        data: data.clone(),
        listener: bind_cluster_port(run)?,
        join,
        token,
        voters: run.voters(),
        stays_learner: run.learner,
        wants_no_group: run.no_region_quota,
        keep_format: run.history.keep_format,
        name: run.node(),
        region: run.region.clone(),
        zone: run.zone.clone(),
        admin: admin.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };

    // `during` runs a step while the temporary server tells callers what the node is waiting for.
    let (node, wallet) = runtime.block_on(unless_stopped(async {
        starting.during(WaitingFor::DiskSpace, wait_for_disk_space(&data)).await;
        let node = starting
            .during(WaitingFor::Cluster, Node::start(settings))
            .await
            .map_err(|error| error.to_string())?;
        tracing::info!("cluster on {}, as node {}", node.member().address, node.id());
        if founds_unasked {
            node.probation().begin().map_err(|error| format!("{}: {error}", data.display()))?;
        }
        if let Some(rules) = run.partition_timeout {
            node.set_region_rules(rules);
        }
        let wallet = tokio::select! {
            wallet = starting.during(WaitingFor::Leader(&node), Wallets::start(&node, &data)) => {
                wallet.map_err(|error| error.to_string())?
            }
            error = pod::wait_for_removal(&node, &data), if is_pod => return Err(error),
        };
        Ok::<_, String>((node, wallet))
    }))?;

    let bootstrap_token = node.identity().token().map_err(|error| error.to_string())?;
    // A node that has the cluster's join token writes it to the Secret, where new pods find it.
    if let (Some(secret), Some(token)) = (&secret, bootstrap_token) {
        runtime.spawn(secret.clone().publish(token));
    }
    tracing::info!("data in {}", data.display());
    Ok((Member::new(node, wallet, runtime, data), secret))
}

/// Waits until the disk has free space, because starting on a full disk would fail.
async fn wait_for_disk_space(directory: &Path) {
    while files::free_bytes(directory).is_some_and(|free| free < MIN_FREE_BYTES) {
        sleep(DISK_POLL_INTERVAL).await;
    }
}

/// Runs `starting` unless a stop signal arrives first. Waiting for other nodes can take a long time.
async fn unless_stopped<T>(starting: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let stop = shutdown_signal()?;
    tokio::select! {
        started = starting => started,
        () = stop => Err("stopped before joining a cluster".to_owned()),
    }
}

/// Binds the cluster port. If the default port is in use, any free port is used instead. An explicit `--cluster`
/// address has no fallback.
fn bind_cluster_port(run: &Run) -> Result<ClusterListener, String> {
    let failed = |address: SocketAddr| move |error: io::Error| format!("--cluster {address}: {error}");
    let bind = |address| ClusterListener::bind(address, run.advertise.clone());
    if let Some(address) = run.cluster {
        return bind(address).map_err(failed(address));
    }
    let default: SocketAddr = DEFAULT_CLUSTER.parse().expect("the default is an address");
    bind(default).or_else(|_taken| bind(SocketAddr::new(default.ip(), 0))).map_err(failed(default))
}
