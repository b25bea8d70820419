//! Starts this node's cluster membership: it founds a cluster, joins one, or resumes from its data directory.
//!
//! A new node needs a join token and the addresses of members. They come from flags, from a Kubernetes Secret
//! (`--join-secret`), or from a *join store* (`--join-store`), a shared location where members publish both. The Secret
//! and the store also decide which of several new nodes founds the cluster.
//!
//! This is separate from [`tollgate_cluster::member`] because it needs the admin API and Kubernetes, which both depend
//! on the member.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::time::sleep;
use tollgate_admin::starting::{StartupServer, WaitingFor};
use tollgate_cluster::identity::node_identity::NodeIdentity;
use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::member::Member;
use tollgate_cluster::run::{ClusterListener, Node, Settings, StartError, Wallets};
use tollgate_cluster::transport::join::JoinError;
use tollgate_kubernetes::{JoinSecret, StartAction, pod};
use tollgate_runtime::files;
use tollgate_runtime::stop::shutdown_signal;

use crate::join_store::{FirstStart, Founding, JoinStore, OpenStore};
use crate::settings::{DEFAULT_CLUSTER, Run};

/// Worker threads shared by consensus, gossip and the wallet's task.
const THREADS: usize = 2;
const MIN_FREE_BYTES: u64 = 1024 * 1024;
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A new node reads its join store again after it has tried the addresses in it for this long.
const STORE_JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A node that has become a member of its cluster.
pub(crate) struct Started {
    pub(crate) member: Arc<Member>,
    /// The Kubernetes Secret that holds the join token, if one is configured.
    pub(crate) join_secret: Option<JoinSecret>,
    /// The join store, if one is configured. The node must not advertise itself there before it is ready.
    pub(crate) join_store: Option<OpenStore>,
}

/// How a node reaches its cluster.
struct Joining {
    /// The nodes to join through. Without any, a new node founds a cluster.
    addresses: Vec<String>,
    token: Option<JoinToken>,
    secret: Option<JoinSecret>,
    store: Option<OpenStore>,
}

/// Resumes from the data directory, creates a cluster or joins one. Blocks until the wallet is ready.
pub(crate) fn start(run: &Run, starting: &StartupServer) -> Result<Started, String> {
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(THREADS).thread_name("cluster").enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the cluster runtime: {error}"))?;

    let data = run.data()?;
    // Pods and nodes with `--leave-on-stop` are expected to be removed from the cluster and replaced.
    let is_disposable = run.in_kubernetes.pod.is_some() || run.leave_on_stop;
    // A machine whose node was removed from the cluster sets its old data aside, and starts as a new node.
    if is_disposable || run.join_store.is_some() {
        pod::archive_removed_node(&data).map_err(|error| error.to_string())?;
    }

    // `during` runs a step while the temporary server tells callers what the node is waiting for.
    let (node, joining, wallet) = runtime.block_on(unless_stopped(async {
        let (node, joining) = start_node(run, &data, starting).await?;
        tracing::info!("cluster on {}, as node {}", node.member().address, node.id());
        if let Some(rules) = run.partition_timeout {
            node.set_region_rules(rules);
        }
        if let Some(remove_after) = run.remove_after {
            node.set_remove_after(remove_after);
        }
        let wallet = tokio::select! {
            wallet = starting.during(WaitingFor::Leader(&node), Wallets::start(&node, &data)) => {
                wallet.map_err(|error| error.to_string())?
            }
            error = pod::wait_for_removal(&node, &data), if is_disposable => return Err(error),
        };
        Ok::<_, String>((node, joining, wallet))
    }))?;

    let bootstrap_token = node.identity().token().map_err(|error| error.to_string())?;
    // A node that has the cluster's join token writes it to the Secret, where new pods find it.
    if let (Some(secret), Some(token)) = (&joining.secret, bootstrap_token) {
        runtime.spawn(secret.clone().publish(token));
    }
    tracing::info!("data in {}", data.display());
    let member = Arc::new(Member::new(node, wallet, runtime, data));
    Ok(Started { member, join_secret: joining.secret, join_store: joining.store })
}

/// Starts the cluster node. With a join store, tries until one of the nodes that the store lists responds.
async fn start_node(run: &Run, data: &Path, starting: &StartupServer) -> Result<(Node, Joining), String> {
    let admin = starting.admin.local_addr().map_err(|error| error.to_string())?;
    loop {
        // A new node decides this before it opens the cluster port, so that it does not look like a running member
        // while it waits.
        let joining = joining(run, data, starting).await?;
        let has_store = joining.store.is_some();
        // A new node without addresses founds a cluster. Without a Secret or a store, nothing confirms that it should:
        // it may be a member that has lost its disk.
        let is_unconfirmed_founder = !NodeIdentity::exists_in(data)
            && joining.addresses.is_empty()
            && joining.secret.is_none()
            && !has_store;

        let settings = Settings {
            data: data.to_owned(),
            wrapping: run.loaded.wrapping.clone(),
            listener: bind_cluster_port(run)?,
            join: joining.addresses.clone(),
            join_timeout: if has_store { STORE_JOIN_TIMEOUT } else { Settings::JOIN_TIMEOUT },
            token: joining.token.clone(),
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
        starting.during(WaitingFor::DiskSpace, wait_for_disk_space(data)).await;
        let node = match starting.during(WaitingFor::Cluster, Node::start(settings)).await {
            Ok(node) => node,
            Err(StartError::Join(JoinError::Unavailable { .. })) if has_store => {
                tracing::warn!(
                    "no node in --join-store responds. If that cluster no longer exists, delete `join` in the store"
                );
                continue;
            }
            Err(error) => return Err(error.to_string()),
        };
        if is_unconfirmed_founder {
            // During probation, the new cluster stops serving if members of another cluster call this address.
            node.probation().begin().map_err(|error| format!("{}: {error}", data.display()))?;
        }
        return Ok((node, joining));
    }
}

/// Combines the flags with what the Secret or the store says. An existing member does not depend on either.
async fn joining(run: &Run, data: &Path, starting: &StartupServer) -> Result<Joining, String> {
    let is_new = !NodeIdentity::exists_in(data);
    // Only a new node loads the token. A member does not need it, and its token file may no longer exist.
    let token = if is_new {
        JoinToken::load(run.join_token.as_deref(), run.join_token_file.as_deref())?
    } else {
        None
    };
    let mut joining = Joining { addresses: run.join.clone(), token, secret: None, store: None };

    if let Some(name) = &run.join_secret {
        let secret = JoinSecret::connect(name).await.map_err(|error| error.to_string())?;
        if is_new {
            match secret.start_action(&run.join_settings()).await.map_err(|error| error.to_string())? {
                StartAction::Bootstrap => joining.addresses.clear(),
                StartAction::Join(token) => joining.token = Some(token),
            }
        }
        joining.secret = Some(secret);
    }

    let Some(location) = &run.join_store else { return Ok(joining) };
    let store = match JoinStore::open(location) {
        Ok(store) => store,
        Err(reason) if is_new => return Err(reason),
        Err(reason) => {
            tracing::error!("{reason}; this node starts without it, and will not keep it current");
            return Ok(joining);
        }
    };
    let mut is_founder = false;
    if is_new {
        let founding = if run.learner { Founding::Never } else { Founding::Allowed };
        match starting.during(WaitingFor::Cluster, store.first_start(data, founding)).await? {
            // This node is the one that founds the cluster.
            FirstStart::Found => {
                is_founder = true;
                joining.addresses.clear();
            }
            FirstStart::Join { token, addresses } => {
                joining.token = Some(token);
                joining.addresses.extend(addresses);
            }
        }
    } else {
        joining.addresses.extend(store.seeds().await);
    }
    joining.store = Some(OpenStore::new(store, data, is_founder));
    Ok(joining)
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
