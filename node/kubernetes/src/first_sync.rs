//! Delays the readiness of a starting node until its API keys are current.
//!
//! Keys may have been deleted in Kubernetes while Tollgate was down. The *watcher*, the node that copies a Kubernetes
//! cluster's objects into the replicated store, therefore records when it has first copied them. The record is in the
//! *registry*, the replicated list of Kubernetes clusters, and a starting node waits for it. The node gives up if it
//! cannot reach its API server or the leader.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tollgate_cluster::formats;
use tollgate_config::store::{StoreView, StoreWriteError};

use super::appointment::Appointment;
use super::mirror::is_mirrored;
use super::{POLL_INTERVAL, STORE_TIMEOUT, Shared};

/// How often a waiting node checks that its API server is still reachable.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node waits without a leader. Nodes that restart together find each other within this time.
const MAX_PARTITIONED_WAIT: Duration = Duration::from_secs(15);

/// Waits until this node's keys are current, or cannot become so, and then lets the node be ready.
pub(super) async fn wait(shared: Arc<Shared>) {
    tokio::select! {
        () = until_current(&shared) => {}
        () = until_unreachable(&shared) => {}
    }
    shared.config.is_awaiting_kubernetes.store(false, Ordering::Relaxed);
}

async fn until_current(shared: &Shared) {
    let started = Instant::now();
    loop {
        let is_over = if shared.store.has_caught_up() {
            // The active configuration counts, because the store may be ahead of it.
            let active = shared.config.latest();
            let may_lack_record = !shared.store.has_format(formats::FIRST_SYNC);
            may_lack_record || (active.revision > 0 && is_current(shared, &active.view))
        } else {
            started.elapsed() >= MAX_PARTITIONED_WAIT && shared.store.is_partitioned()
        };
        if is_over {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn until_unreachable(shared: &Shared) {
    while shared.connection.cluster_id().await.is_ok() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Whether `view` has no keys that this node's API server may have deleted.
fn is_current(shared: &Shared, view: &StoreView) -> bool {
    let node = &shared.member.node;
    if !view.resources.values().any(|stored| is_mirrored(stored)) {
        return true;
    }
    let Some((number, cluster)) = view.registry.cluster_of(node.id()) else { return false };
    // Only the config cluster supplies keys.
    if number != view.registry.config {
        return true;
    }
    // The record must come from the current run of the current watcher, not from before a restart.
    let Some((watcher, incarnation)) = cluster.synced_by else { return false };
    let running_incarnation = if watcher == node.id() {
        Some(node.identity().incarnation())
    } else if node.gossip().peers().borrow().contains_key(&watcher) {
        node.replica().with_state(|state| Some(state.nodes().node(watcher)?.incarnation))
    } else {
        None
    };
    cluster.watcher == Some(watcher) && running_incarnation == Some(incarnation)
}

/// Records that this node, as the watcher, has mirrored its cluster's keys.
pub(super) async fn record(shared: &Shared, appointment: Appointment) -> Result<(), StoreWriteError> {
    let node = &shared.member.node;
    let view = shared.store.view();
    let mut registry = view.registry.clone();
    let is_watcher = Appointment::current(shared, &view) == Some(appointment);
    if let Some(cluster) = registry.clusters.get_mut(&appointment.cluster()) {
        cluster.synced_by = Some((node.id(), node.identity().incarnation()));
    }
    if !is_watcher || registry == view.registry || !shared.store.has_format(formats::FIRST_SYNC) {
        return Ok(());
    }
    let store = Arc::clone(&shared.store);
    let write = async move { store.write_registry(&view, &registry, STORE_TIMEOUT).await.map(drop) };
    // `None` means that the node is shutting down.
    shared.on_cluster_runtime(write).await.unwrap_or(Ok(()))
}
