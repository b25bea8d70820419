//! Online rotation of the join token and the gossip key.

use std::time::{Duration, SystemTime};

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::secrets::{GossipKeyRotated, NewJoinToken};
use tollgate_cluster::identity::secret::Purpose;
use tollgate_cluster::identity::token::{Fingerprint, JoinToken};
use tollgate_cluster::member::Member;
use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::cluster::{Change, Cluster, Setting};
use tollgate_cluster::state::{Applied, Proposal, Refused};
use tollgate_runtime::clock;

use super::admin_request::AdminRequest;
use super::consensus::{ClusterError, catch_up, wait_until, write_idempotent};
use super::params::{Parameter, Values};
use super::reply::{Json, JsonResult};
use super::{Admin, params};

/// How long to wait for reachable nodes to apply a rotation step. Other nodes read it from the log when they return.
pub(super) const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const HOUR: Duration = Duration::from_hours(1);

pub(super) const VALID_HOURS: Parameter = Parameter::new(
    "valid_hours",
    Values::PositiveInteger,
    "The token's lifetime. By default it does not expire.",
);
pub(super) const JOIN_TOKEN_PARAMETERS: [Parameter; 1] = [VALID_HOURS];

/// Rotates the join token. The previous token becomes invalid.
pub(super) async fn join_token(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<NewJoinToken> {
    let member = &admin.gateway.member;
    let expires = token_expiry(params::valid_hours(uri.query()).map_err(ApiError::bad_request)?)?;
    let settings = current_settings(member).await.map_err(ApiError::unavailable)?;
    let authority = settings.secrets.authority.as_ref();
    let authority = authority.ok_or_else(|| ApiError::unavailable("this cluster has no built-in CA"))?;

    let token = JoinToken::new(member.node.name().cluster, Fingerprint::of(&authority.certificate), expires);
    let setting = Setting::JoinToken(Some(token.hash().0));
    commit(member, &settings, setting).await.map_err(ApiError::unavailable)?;
    publish_join_token(&admin, &token);
    Ok(Json(NewJoinToken { join_token: token.to_string() }))
}

/// When a new join token expires, according to the parameter `valid_hours`.
pub(super) fn token_expiry(hours: Option<u32>) -> Result<Option<SystemTime>, ApiError> {
    let expires = hours.and_then(|hours| clock::system_time().checked_add(HOUR.checked_mul(hours)?));
    if hours.is_some() && expires.is_none() {
        return Err(ApiError::bad_request("valid_hours: value is too large"));
    }
    Ok(expires)
}

/// Stores a committed join token where new nodes and operators look for it.
pub(super) fn publish_join_token(admin: &Admin, token: &JoinToken) {
    let member = &admin.gateway.member;
    if let Err(error) = member.node.identity().save_token(token) {
        tracing::warn!(why = %error, "cannot save the new join token in the data directory");
    }
    // On Kubernetes, new nodes read the token from a Secret, which is updated in the background.
    if let Some(secret) = &admin.join_secret {
        member.runtime().spawn(secret.clone().replace(token.clone()));
    }
}

/// Rotates the gossip key in three steps: accept both keys, send with the new key, then drop the old key. All nodes can
/// communicate at every step.
pub(super) async fn gossip_key(AdminRequest { admin, .. }: AdminRequest) -> JsonResult<GossipKeyRotated> {
    let member = &admin.gateway.member;
    let settings = current_settings(member).await.map_err(ApiError::unavailable)?;
    let cluster = member.node.keyring().cluster();
    let secret = member.node.keyring().secret();
    let encrypt = |key: &[u8]| Ciphertext(secret.encrypt(cluster, Purpose::GossipKeys, key));
    // Until the first rotation, the key is derived from the cluster's secret.
    let stored = settings.secrets.gossip_keys.last().cloned();
    let old = stored.unwrap_or_else(|| encrypt(&secret.permanent_key(cluster, Purpose::GossipKeys)));
    let new = encrypt(&rand::random::<[u8; 32]>());

    // Nodes accept every key in a list, and send with the last one.
    let steps = [vec![new.clone(), old.clone()], vec![old, new.clone()], vec![new]];
    let mut lagging = Vec::new();
    for keys in steps {
        let settings = current_settings(member).await.map_err(ApiError::unavailable)?;
        let entry =
            commit(member, &settings, Setting::GossipKeys(keys)).await.map_err(ApiError::unavailable)?;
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

async fn current_settings(member: &Member) -> Result<Cluster, ChangeError> {
    catch_up(member).await?;
    member.node.replica().with_state(|state| state.cluster().cloned()).ok_or(ChangeError::NoCluster)
}

/// Commits a cluster setting, unless the settings have changed since `based_on`. Returns its log index.
async fn commit(member: &Member, based_on: &Cluster, setting: Setting) -> Result<u64, ChangeError> {
    let change = Change { expects: based_on.revision, setting: setting.clone() };
    match write_idempotent(member, Proposal::Change(Box::new(change))).await? {
        Applied::ClusterChanged { revision } => Ok(revision),
        // After a change of leader, a retry conflicts with its own first attempt.
        Applied::Refused(conflict @ Refused::Conflict { .. }) => {
            let now = current_settings(member).await?;
            let is_in_effect = setting == Setting::JoinToken(now.secrets.join_token)
                || setting == Setting::GossipKeys(now.secrets.gossip_keys);
            if is_in_effect { Ok(now.revision) } else { Err(ChangeError::Refused(conflict)) }
        }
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
