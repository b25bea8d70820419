//! Lists the Kubernetes clusters, promotes one to config cluster, and removes one. The config cluster supplies the
//! resources, and the others are standbys. A cluster's watcher is the node that reads its API server.

use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::kubernetes::{ClusterSummary, Difference, Promotion};
use tollgate_config::clusters::{ClusterNumber, KubernetesCluster, Registry};
use tollgate_config::store::{StoreView, StoreWriteError};
use tollgate_history::peer::PeerRequest;
use tollgate_kubernetes::DifferenceError;

use super::Admin;
use super::admin_request::AdminRequest;
use super::consensus::{ClusterError, on_cluster_runtime};
use super::reply::{Json, JsonResult};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than the watcher's own timeout.
const DIFFERENCE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn list(AdminRequest { admin, .. }: AdminRequest) -> JsonResult<Vec<ClusterSummary>> {
    Ok(Json(summaries(&admin, &admin.store.view().registry)))
}

/// Shows what promoting the cluster named in the path would change.
pub(super) async fn difference(AdminRequest { admin, path, .. }: AdminRequest) -> JsonResult<Promotion> {
    preview(&admin, &*current_view(&admin).await?, &path[0]).await.map(Json)
}

/// Makes the cluster named in the path the config cluster. Returns what that changes.
pub(super) async fn promote(AdminRequest { admin, path, .. }: AdminRequest) -> JsonResult<Promotion> {
    let view = current_view(&admin).await?;
    let promotion = preview(&admin, &view, &path[0]).await?;
    let mut registry = view.registry.clone();
    let (number, _) = find(&view.registry, &path[0])?;
    registry.promote(number);
    write(&admin, view, registry).await?;
    Ok(Json(Promotion { promoted: true, ..promotion }))
}

/// Removes a standby cluster. Returns the remaining clusters.
pub(super) async fn forget(
    AdminRequest { admin, path, .. }: AdminRequest,
) -> JsonResult<Vec<ClusterSummary>> {
    let view = current_view(&admin).await?;
    let name = &path[0];
    let (number, cluster) = find(&view.registry, name)?;
    if number == view.registry.config {
        return Err(ApiError::conflict(format!("{name} is the config cluster: promote another one first")));
    } else if cluster.nodes.keys().any(|node| is_running(&admin, *node)) {
        return Err(ApiError::conflict(format!("{name} has running nodes: stop them first")));
    }
    let mut registry = view.registry.clone();
    registry.clusters.remove(&number);
    write(&admin, view, registry.clone()).await?;
    Ok(Json(summaries(&admin, &registry)))
}

fn summaries(admin: &Admin, registry: &Registry) -> Vec<ClusterSummary> {
    let replica = admin.gateway.member.node.replica();
    let name_of = |node| replica.with_state(|state| Some(state.nodes().node(node)?.member.name.clone()));
    let summary = |(number, cluster): (&ClusterNumber, &KubernetesCluster)| {
        let problem = if cluster.nodes.is_empty() {
            Some("no node uses this API server any more, for example because it was rebuilt")
        } else if !cluster.watcher.is_some_and(|node| is_running(admin, node)) {
            Some("the watcher is unreachable")
        } else {
            cluster.is_unreachable.then_some("the API server is unreachable")
        };
        ClusterSummary {
            name: cluster.name.clone(),
            role: if *number == registry.config { "config" } else { "standby" }.to_owned(),
            region: cluster.region.clone(),
            nodes: cluster.nodes.len(),
            watcher: cluster.watcher.and_then(name_of),
            problem: problem.map(str::to_owned),
        }
    };
    registry.clusters.iter().map(summary).collect()
}

/// Whether gossip currently sees the node.
fn is_running(admin: &Admin, node: u64) -> bool {
    admin.gateway.member.node.gossip().peers().borrow().contains_key(&node)
}

fn find<'r>(registry: &'r Registry, name: &str) -> Result<(ClusterNumber, &'r KubernetesCluster), ApiError> {
    let unknown = || format!("no Kubernetes cluster is named `{name}`: see `tollgate kubernetes list`");
    registry.find(name).ok_or_else(|| ApiError::not_found(unknown()))
}

/// Why a standby cluster cannot be compared with the config cluster.
#[derive(Debug, thiserror::Error)]
enum CompareError {
    #[error("it has no watcher")]
    NoWatcher,
    #[error(transparent)]
    Local(#[from] DifferenceError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
    /// Nodes send each other only the message of an error.
    #[error("{message}")]
    Remote { message: String },
}

/// Says what a promotion would change.
async fn preview(admin: &Admin, view: &StoreView, name: &str) -> Result<Promotion, ApiError> {
    let (_, cluster) = find(&view.registry, name)?;
    let difference = ask_watcher(admin, cluster).await;
    Ok(Promotion {
        config_cluster: view.registry.config_name().to_owned(),
        platform_namespaces: view.registry.platform_namespaces.iter().cloned().collect(),
        difference: difference
            .map_err(|error| ApiError::unavailable(format!("cannot compare {name}: {error}")))?,
        promoted: false,
    })
}

/// Asks the node that watches a cluster how its resources differ from the stored ones.
async fn ask_watcher(admin: &Admin, cluster: &KubernetesCluster) -> Result<Difference, CompareError> {
    let member = &admin.gateway.member;
    let watcher = cluster.watcher.ok_or(CompareError::NoWatcher)?;
    if watcher == member.node.id() {
        let requests = admin.differences.clone();
        let task = member.runtime().spawn_blocking(move || requests.request());
        let difference = task.await.map_err(ClusterError::Task)??;
        // The watcher's type has private fields, and the same JSON as the API's type.
        return Ok(serde_json::from_value(serde_json::to_value(difference)?)?);
    }

    let address =
        member.node.replica().with_state(|state| Some(state.nodes().node(watcher)?.member.address.clone()));
    let peer_query = member.node.peer_query().clone();
    let target = (watcher, address.unwrap_or_default());
    let query = async move {
        peer_query.query(target, PeerRequest::KubernetesDifference.encode(), DIFFERENCE_TIMEOUT).await
    };
    let result: Result<Difference, String> =
        serde_json::from_slice(&on_cluster_runtime(member, query).await?)?;
    result.map_err(|message| CompareError::Remote { message })
}

/// Catches up with the leader, and returns the latest view of the store.
async fn current_view(admin: &Admin) -> Result<Arc<StoreView>, ApiError> {
    let store = Arc::clone(&admin.store);
    let caught_up = admin.store.runtime().spawn(async move { store.catch_up(TIMEOUT).await }).await;
    let caught_up = caught_up.map_err(|error| ApiError::unavailable(error.to_string()))?;
    caught_up.map_err(|error| ApiError::unavailable(format!("nothing was changed: {error}")))?;
    Ok(admin.store.view())
}

/// Stores a changed registry. Fails with a conflict if the clusters have changed since `view` was read.
async fn write(admin: &Admin, view: Arc<StoreView>, registry: Registry) -> Result<(), ApiError> {
    let store = Arc::clone(&admin.store);
    let written =
        admin.store.runtime().spawn(async move { store.write_registry(&view, &registry, TIMEOUT).await });
    match written.await.map_err(|error| ApiError::unavailable(error.to_string()))? {
        Ok(_) => Ok(()),
        Err(StoreWriteError::Conflict(_)) => {
            Err(ApiError::conflict("the clusters changed meanwhile: try again"))
        }
        Err(StoreWriteError::Refused(reason) | StoreWriteError::Unreachable(reason)) => {
            Err(ApiError::unavailable(reason))
        }
    }
}
