//! Online rotation of the join token and the gossip key.

use std::time::Duration;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::secrets::{GossipKeyRotated, NewJoinToken};
use tollgate_cluster::identity::secret::Purpose;
use tollgate_cluster::member::Member;
use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::cluster::{Change, Setting};
use tollgate_cluster::state::{Applied, Proposal, Refused};
use tollgate_runtime::clock;

use super::admin_request::AdminRequest;
use super::consensus::{ClusterError, catch_up, wait_until, write};
use super::params;
use super::params::{Parameter, Values};
use super::reply::{Json, JsonResult};

/// How long to wait for reachable nodes to apply a rotation step. Other nodes read it from the log when they return.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const HOUR: Duration = Duration::from_hours(1);

pub(super) const JOIN_TOKEN_PARAMETERS: [Parameter; 1] = [Parameter::new(
    "valid_hours",
    Values::PositiveInteger,
    "The token's lifetime. By default it does not expire.",
)];

/// Rotates the join token. The previous token becomes invalid.
pub(super) async fn join_token(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<NewJoinToken> {
    let member = &admin.gateway.member;
    let hours = params::valid_hours(uri.query()).map_err(ApiError::bad_request)?;
    let expires = hours.and_then(|hours| clock::system_time().checked_add(HOUR.checked_mul(hours)?));
    if hours.is_some() && expires.is_none() {
        return Err(ApiError::bad_request("valid_hours: value is too large"));
    }

    let token = member.node.identity().new_token(expires);
    change(member, Setting::JoinToken(Some(token.hash().0))).await.map_err(ApiError::unavailable)?;
    if let Err(error) = member.node.identity().save_token(&token) {
        tracing::warn!(why = %error, "cannot save the new join token in the data directory");
    }
    // On Kubernetes, new nodes read the token from a Secret, which is updated in the background.
    if let Some(secret) = &admin.join_secret {
        member.runtime().spawn(secret.clone().replace(token.clone()));
    }
    Ok(Json(NewJoinToken { join_token: token.to_string() }))
}

/// Rotates the gossip key in three steps: accept both keys, send with the new key, then drop the old key. All nodes can
/// communicate at every step.
pub(super) async fn gossip_key(AdminRequest { admin, .. }: AdminRequest) -> JsonResult<GossipKeyRotated> {
    let member = &admin.gateway.member;
    let (old, new) = {
        let identity = member.node.identity();
        let cluster = identity.name().cluster;
        let secret = identity.secret().clone();
        let encrypt = |key: &[u8]| Ciphertext(secret.encrypt(cluster, Purpose::GossipKeys, key));
        let stored =
            member.node.replica().with_state(|state| state.cluster()?.secrets.gossip_keys.last().cloned());
        // Until the first rotation, the key is derived from the cluster's secret.
        let old = stored.unwrap_or_else(|| encrypt(&secret.key(cluster, Purpose::GossipKeys)));
        (old, encrypt(&rand::random::<[u8; 32]>()))
    };

    // Nodes accept every key in a list, and send with the last one.
    let steps = [vec![new.clone(), old.clone()], vec![old, new.clone()], vec![new]];
    let mut lagging = Vec::new();
    for keys in steps {
        let entry = change(member, Setting::GossipKeys(keys)).await.map_err(ApiError::unavailable)?;
        lagging = wait_until_applied(member, entry).await;
    }
    Ok(Json(GossipKeyRotated { replaced: "gossip-key".to_owned(), away: lagging }))
}

/// Waits until all reachable nodes have applied `entry`. Returns the members that have not applied it.
async fn wait_until_applied(member: &Member, entry: u64) -> Vec<u64> {
    let peers = member.node.gossip().peers();
    wait_until(PROPAGATION_TIMEOUT, || peers.borrow().values().all(|peer| peer.applied >= entry)).await;
    let ids: Vec<u64> =
        member.node.replica().with_state(|state| state.nodes().all().map(|(id, _)| id).collect());
    let has_applied = |id: &u64| peers.borrow().get(id).is_some_and(|peer| peer.applied >= entry);
    ids.into_iter().filter(|id| *id != member.node.id() && !has_applied(id)).collect()
}

/// Why a cluster setting may not have changed.
#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("there is no cluster yet")]
    NoCluster,
    #[error(transparent)]
    Refused(Refused),
    #[error("unexpected response from the cluster")]
    UnexpectedResponse,
}

/// Commits a cluster setting and returns its log index.
async fn change(member: &Member, setting: Setting) -> Result<u64, ChangeError> {
    catch_up(member).await?;
    // The change is refused if the settings no longer have this revision when it is applied.
    let expects = member.node.replica().with_state(|state| state.cluster().map(|cluster| cluster.revision));
    let expects = expects.ok_or(ChangeError::NoCluster)?;
    match write(member, Proposal::Change(Box::new(Change { expects, setting }))).await? {
        Applied::ClusterChanged { revision } => Ok(revision),
        Applied::Refused(error) => Err(ChangeError::Refused(error)),
        Applied::Nothing
        | Applied::Quota(_)
        | Applied::Bootstrapped
        | Applied::Registered { .. }
        | Applied::StartRecorded
        | Applied::Forgotten
        | Applied::ResourcesEdited { .. } => Err(ChangeError::UnexpectedResponse),
    }
}
