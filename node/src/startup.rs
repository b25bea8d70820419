//! Starts this node's cluster membership: it creates a cluster, joins one, or resumes from its data folder.
//!
//! This is separate from [`crate::member`] because it needs the admin API and Kubernetes, which both depend on the member.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::time::sleep;
use tollgate_cluster::identity::home::Home;
use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::run::{Door, Node, Settings, Wallets};
use tollgate_runtime::files;
use tollgate_runtime::stop::told_to_stop;

use crate::admin::starting::{Awaited, Starting};
use crate::kubernetes::{Entry, JoinSecret};
use crate::member::Member;
use crate::settings::{DEFAULT_CLUSTER, Run};

/// Consensus, gossip and the wallet's task share these.
const THREADS: usize = 2;
const MIN_FREE_BYTES: u64 = 1024 * 1024;
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the member: as the node of its data folder, the first of a new cluster, or a newcomer to one. Blocks until it may spend.
/// Also returns the Kubernetes Secret that holds the join token, if one is configured.
pub(crate) fn start(run: &Run, starting: &Starting) -> Result<(Member, Option<JoinSecret>), String> {
    let admin = starting.admin.local_addr().map_err(|error| error.to_string())?;
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(THREADS).thread_name("cluster").enable_all().build();
    let runtime = runtime.map_err(|error| format!("no runtime for the cluster: {error}"))?;
    let data = run.data()?;
    let mut token = JoinToken::given(run.join_token.as_deref(), run.join_token_file.as_deref())?;
    let mut join = run.join.clone();
    let secret = run.join_secret.as_deref().map(|name| runtime.block_on(JoinSecret::of(name))).transpose()?;
    // A node that belongs to a cluster starts without asking: the API server may be away. And before the door is open:
    // who only waits must not look like one who serves.
    if let Some(secret) = secret.as_ref().filter(|_| !Home::is_in(&data)) {
        match runtime.block_on(unless_stopped(secret.entry(run)))? {
            Entry::Found => join.clear(),
            Entry::Join(found) => token = Some(found),
        }
    }
    let settings = Settings {
        data: data.clone(),
        door: door(run)?,
        join,
        token,
        voters: run.voters(),
        stays_learner: run.learner,
        wants_no_group: run.no_region_quota,
        keep_format: run.keeping.keep_format,
        name: run.node(),
        region: run.region.clone(),
        zone: run.zone.clone(),
        admin: admin.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let (node, wallet) = runtime.block_on(unless_stopped(async {
        starting.during(Awaited::Room, room(&data)).await;
        let node = starting
            .during(Awaited::Cluster, Box::pin(Node::start(settings)))
            .await
            .map_err(|error| error.to_string())?;
        tracing::info!("cluster on {}, as node {}", node.member().address, node.id());
        let wallet = starting
            .during(Awaited::Leader(&node), Wallets::start(&node, &data))
            .await
            .map_err(|error| error.to_string())?;
        Ok::<_, String>((node, wallet))
    }))?;
    let founders = node.home().token().map_err(|error| error.to_string())?;
    if let (Some(secret), Some(token)) = (&secret, founders) {
        runtime.spawn(secret.clone().publish(token));
    }
    tracing::info!("data in {}", data.display());
    Ok((Member::new(node, wallet, runtime, data), secret))
}

/// Returns once the disk is not full. A start would only fail before.
async fn room(folder: &Path) {
    while files::free_bytes(folder).is_some_and(|free| free < MIN_FREE_BYTES) {
        sleep(DISK_POLL_INTERVAL).await;
    }
}

/// Others may be long in coming.
async fn unless_stopped<T>(starting: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let stop = told_to_stop()?;
    tokio::select! {
        started = starting => started,
        () = stop => Err("stopped before it was part of a cluster".to_owned()),
    }
}

/// The default port may be another node's: this one takes any other then, and says so. A port that was asked for is
/// insisted on.
fn door(run: &Run) -> Result<Door, String> {
    let failed = |address: SocketAddr| move |error: io::Error| format!("--cluster {address}: {error}");
    if let Some(address) = run.cluster {
        return Door::open(address, run.advertise.clone()).map_err(failed(address));
    }
    let usual: SocketAddr = DEFAULT_CLUSTER.parse().expect("the default is an address");
    Door::open(usual, run.advertise.clone())
        .or_else(|_taken| Door::open(SocketAddr::new(usual.ip(), 0), run.advertise.clone()))
        .map_err(failed(usual))
}
