//! Node status and membership operations. Any node can serve these endpoints.

use std::time::Duration;

use futures_util::future::Either;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::nodes::{
    BatcherStatus, ClusterStatus, Forgotten, JournalStatus, Leaving, NodeStatus, Promoted, PromotionPending,
    SnapshotWritten, WalletStatus,
};
use tollgate_cluster::gossip::view::{NodeStatus as GossipStatus, Peer, ServingState};
use tollgate_cluster::member::Member;
use tollgate_cluster::run::Node;
use tollgate_cluster::state::cluster::{Change, MAX_PREFERRED, Setting};
use tollgate_cluster::state::nodes::NodeRemoval;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::wallet::clock;

use super::admin_request::AdminRequest;
use super::consensus::{catch_up, wait_until, write, write_idempotent};
use super::reply::{Accepted, Json, JsonResult};

/// How long a request waits for a promotion, which takes up to two log entries.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(5);
/// A large snapshot takes seconds to write.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_mins(1);

/// A finished promotion, or the status 202 for one that is still pending.
type Promotion = Either<Json<Promoted>, Accepted<PromotionPending>>;

pub(super) async fn list(AdminRequest { admin, .. }: AdminRequest) -> Json<Vec<NodeStatus>> {
    Json(nodes(&admin.gateway.member))
}

/// Lists all nodes for `/v1/status` and `/v1/nodes`.
fn nodes(member: &Member) -> Vec<NodeStatus> {
    let node = &member.node;
    let metrics = node.metrics();
    let seen = node.gossip().peers().borrow().clone();
    node.replica().with_state(|state| {
        let all = state.nodes().all().map(|(id, known)| {
            let peer = seen.get(&id);
            NodeStatus {
                id,
                name: known.member.name.clone(),
                address: known.member.address.clone(),
                region: known.member.region.clone(),
                zone: known.member.zone.clone(),
                role: if is_voter(member, id) { "voter" } else { "learner" }.to_owned(),
                leader: metrics.current_leader == Some(id),
                stays_learner: peer.map(|peer| peer.info.stays_learner),
                // Whether gossip sees the node. The fields that come from `peer` are unknown otherwise.
                seen: peer.is_some(),
                stopped: state.nodes().is_stopped(id),
                duty: peer.map(|peer| duty(peer).to_owned()),
                admin: peer.map(|peer| peer.info.admin.clone()),
                version: peer.map(|peer| peer.info.version.clone()),
                applied: peer.map(|peer| peer.applied),
            }
        });
        all.collect()
    })
}

/// A live node's state. Wanting to serve is not enough, because the node also needs the Raft log.
fn duty(peer: &Peer) -> &'static str {
    match peer.status.serving_state {
        ServingState::Serving if peer.status.is_unreachable => "unreachable",
        ServingState::Serving if peer.applied == 0 => "joining",
        state @ (ServingState::Serving | ServingState::Draining | ServingState::Leaving) => state.name(),
    }
}

/// Returns the Raft, lease and journal state for `/v1/status`.
pub(super) fn summary(member: &Member) -> ClusterStatus {
    let node = &member.node;
    let stats = member.wallet.stats();
    let metrics = node.metrics();
    let batcher = node.batcher().stats();
    let applied = metrics.last_applied.as_ref().map_or(0, |at| at.index);
    let last = metrics.last_log_index.unwrap_or(0);
    ClusterStatus {
        id: node.name().cluster.to_string(),
        node: node.id(),
        name: node.member().name.clone(),
        address: node.member().address.clone(),
        leader: metrics.current_leader,
        failure: member
            .failure()
            .or_else(|| member.stuck_replica())
            .or_else(|| node.unreachable_reason())
            .or_else(|| member.partition_reason()),
        clock_correction_ms: clock::correction_ms(),
        term: metrics.current_term,
        last_entry: last,
        applied,
        lag: last.saturating_sub(applied),
        nodes: nodes(member),
        wallet: WalletStatus {
            from: if member.wallet.is_regional() { "region" } else { "cluster" }.to_owned(),
            leases: stats.wallet.leases,
            buckets: stats.wallet.local_buckets,
            held: stats.wallet.held,
            waiting: stats.wallet.waiting,
            waited: stats.waits,
            refused: stats.refused,
            batches: stats.batches,
            items: stats.items,
            round_trip_ms: stats.wallet.round_trip_ms,
        },
        journal: JournalStatus {
            bytes: stats.journal_bytes,
            flushes: stats.journal_flushes,
            failure: member.wallet.failure(),
        },
        // `desk` is the API's name for the batcher, which combines the nodes' batches into Raft log entries.
        desk: BatcherStatus { entries: batcher.entries, batches: batcher.batches },
    }
}

/// Permanently removes a stopped node.
pub(super) async fn forget(AdminRequest { admin, path, .. }: AdminRequest) -> JsonResult<Forgotten> {
    let member = &admin.gateway.member;
    // `path` has the route's path parameters, of which the node's ID is the only one.
    let node = node_id(&path[0])?;
    if is_serving(member, node) {
        let reason = format!(
            "node {node} is still serving: stop it first, or make it leave the cluster (tollgate node leave)"
        );
        return Err(ApiError::conflict(reason));
    }

    let proposal = Proposal::Forget(NodeRemoval { node, at: clock::stamp() });
    if let Applied::Refused(reason) =
        write_idempotent(member, proposal).await.map_err(ApiError::unavailable)?
    {
        return Err(ApiError::not_found(reason.to_string()));
    }
    member.node.peers().forget(node);
    Ok(Json(Forgotten { forgotten: node }))
}

/// Makes a node a voter, replacing another voter if necessary. After a timeout, the promotion stays pending.
pub(super) async fn promote(AdminRequest { admin, path, .. }: AdminRequest) -> Result<Promotion, ApiError> {
    let member = &admin.gateway.member;
    let node = node_id(&path[0])?;
    catch_up(member).await.map_err(ApiError::unavailable)?;
    // Gossip takes a moment to show a node that has just joined.
    wait_until(Node::DISCOVERY_TIMEOUT, || !member.node.unseen_members(None).contains(&node)).await;

    // A promotion puts the node first in the cluster's list of preferred voters, and the leader then acts on that list.
    // `expects` makes the change fail if the cluster's settings have changed in the meantime.
    let known = member.node.replica().with_state(|state| {
        state.nodes().check_registered(node).map_err(|refused| refused.to_string())?;
        let cluster = state.cluster().ok_or("there is no cluster yet")?;
        let others = cluster.preferred.iter().filter(|one| **one != node);
        let preferred: Vec<u64> = std::iter::once(node).chain(others.copied()).take(MAX_PREFERRED).collect();
        Ok::<_, String>(Change { expects: cluster.revision, setting: Setting::Preferred(preferred) })
    });
    let change = Proposal::Change(Box::new(known.map_err(ApiError::not_found)?));

    if !is_serving(member, node) {
        let reason = format!("node {node} is unreachable or leaving: only a serving node can vote");
        return Err(ApiError::conflict(reason));
    }
    if stays_learner(member, node) {
        let reason = format!("node {node} was started with --learner and cannot vote");
        return Err(ApiError::conflict(reason));
    }

    if let Applied::Refused(reason) = write(member, change).await.map_err(ApiError::unavailable)? {
        return Err(ApiError::conflict(reason.to_string()));
    }
    if wait_until(PROMOTION_TIMEOUT, || is_voter(member, node)).await {
        return Ok(Either::Left(Json(Promoted { promoted: node })));
    }
    let waits = "the node will vote once it has the full log and the number of voters would be odd";
    Ok(Either::Right(Json(PromotionPending { preferred: node, waits: waits.to_owned() })))
}

fn node_id(text: &str) -> Result<u64, ApiError> {
    text.parse().map_err(|_| ApiError::bad_request(format!("expected a node ID, got `{text}`")))
}

/// Asks this node to leave the cluster permanently, and responds before it has left. Fails if no other node has as many
/// ledger segments.
pub(super) async fn leave(AdminRequest { admin, .. }: AdminRequest) -> Result<Accepted<Leaving>, ApiError> {
    admin.gateway.history.archiver.check_can_leave().map_err(ApiError::conflict)?;
    let member = &admin.gateway.member;
    let warning = member.partition_reason().map(|reason| {
        format!(
            "{reason}. The node stops, but cannot leave the cluster without a quorum. Keep its data directory, \
             and start it again with the other nodes"
        )
    });
    member.request_leave().map_err(ApiError::conflict)?;
    Ok(Json(Leaving { leaving: member.node.id(), warning }))
}

/// Writes a Raft snapshot of the applied state. The node loads it on its next start.
pub(super) async fn snapshot(AdminRequest { admin, .. }: AdminRequest) -> JsonResult<SnapshotWritten> {
    let member = &admin.gateway.member;
    let written = || member.node.metrics().snapshot.as_ref().map_or(0, |at| at.index);
    let applied = member.node.metrics().last_applied.as_ref().map_or(0, |at| at.index);
    let raft = member.node.raft().clone();
    let triggered = member.runtime().spawn(async move { raft.trigger().snapshot().await }).await;
    // The outer error is the task's, and the inner one is Raft's.
    triggered.map_err(ApiError::unavailable)?.map_err(ApiError::unavailable)?;

    if !wait_until(SNAPSHOT_TIMEOUT, || written() >= applied).await {
        let timeout_s = SNAPSHOT_TIMEOUT.as_secs();
        let reason = format!("no snapshot includes entry {applied} after {timeout_s} s; see the node's log");
        return Err(ApiError::unavailable(reason));
    }
    Ok(Json(SnapshotWritten { node: member.node.id(), entry: written() }))
}

/// Whether the node is a voter. During joint consensus, it must be in both the old and the new configuration.
pub(super) fn is_voter(member: &Member, node: u64) -> bool {
    let metrics = member.node.metrics();
    let mut sets = metrics.membership_config.membership().get_joint_config().iter();
    sets.all(|voters| voters.contains(&node))
}

/// Whether the node is reachable and serving requests.
fn is_serving(member: &Member, node: u64) -> bool {
    let peers = member.node.gossip().peers();
    let is_serving =
        |status: &GossipStatus| status.serving_state == ServingState::Serving && !status.is_unreachable;
    peers.borrow().get(&node).is_some_and(|peer| is_serving(&peer.status))
}

fn stays_learner(member: &Member, node: u64) -> bool {
    member.node.gossip().peers().borrow().get(&node).is_some_and(|peer| peer.info.stays_learner)
}
