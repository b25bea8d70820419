//! The admin endpoints that rotate the cluster key and the cluster's certificate authority (CA), and show their status.
//!
//! The cluster key encrypts the cluster's secrets, such as provider keys. Each rotation creates a new *version* of it,
//! which every node stores on its disk and then reports. A node's keys are *wrapped* if a key from outside its data
//! folder encrypts them there.

use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::secrets::{KeyStatus, KeysRotated, NodeKeys};
use tollgate_cluster::identity::token::JoinToken;
use tollgate_cluster::member::Member;
use tollgate_cluster::run::{Rotated, RotationError, RotationOrder};
use tollgate_cluster::state::State;
use tollgate_runtime::clock;

use super::admin_request::AdminRequest;
use super::consensus::wait_until;
use super::params::{self, ParamError, Parameter, Values};
use super::reply::{Json, JsonResult};
use super::{Admin, secrets};

const OVERLAP: Parameter = Parameter::new(
    "overlap_seconds",
    Values::PositiveInteger,
    "How long the sign-ins from before the rotation stay valid. By default they end at once.",
);
pub(super) const CLUSTER_KEY_PARAMETERS: [Parameter; 1] = [OVERLAP];
pub(super) const CA_PARAMETERS: [Parameter; 2] = [OVERLAP, secrets::VALID_HOURS];

pub(super) async fn show(AdminRequest { admin, .. }: AdminRequest) -> Json<KeyStatus> {
    Json(status(&admin.gateway.member))
}

pub(super) async fn rotate_cluster_key(
    AdminRequest { admin, uri, .. }: AdminRequest,
) -> JsonResult<KeysRotated> {
    let seconds = params::only(uri.query(), "overlap_seconds", params::positive_integer);
    let overlap = seconds.map_err(ApiError::bad_request)?.map(|seconds| Duration::from_secs(seconds.into()));
    rotate(&admin, RotationOrder { overlap, replaces_authority: false, token_expires: None }).await
}

/// Replaces the CA and the join token. This also rotates the cluster key, so that the keys on an old disk cannot
/// decrypt the new CA's private key.
pub(super) async fn rotate_ca(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<KeysRotated> {
    let mut order = RotationOrder { overlap: None, replaces_authority: true, token_expires: None };
    for (name, value) in params::pairs(uri.query()) {
        let number = || params::positive_integer(&name, &value).map_err(ApiError::bad_request);
        match &*name {
            "overlap_seconds" => order.overlap = Some(Duration::from_secs(number()?.into())),
            "valid_hours" => order.token_expires = secrets::token_expiry(Some(number()?))?,
            _ => {
                return Err(ApiError::bad_request(ParamError::unknown_name(
                    &name,
                    "overlap_seconds or valid_hours",
                )));
            }
        }
    }
    rotate(&admin, order).await
}

/// Commits the rotation, and waits until the running nodes have stored the new version.
async fn rotate(admin: &Admin, order: RotationOrder) -> JsonResult<KeysRotated> {
    let member = &admin.gateway.member;
    let own = Arc::clone(member);
    let rotated = member.runtime().spawn(async move { own.node.rotate(order).await }).await;
    let Rotated { version, join_token } = match rotated.map_err(ApiError::unavailable)? {
        Ok(rotated) => rotated,
        Err(error @ (RotationError::OldFormat | RotationError::NoPublicKey { .. })) => {
            return Err(ApiError::unprocessable(error.to_string()));
        }
        Err(error) => return Err(ApiError::unavailable(error)),
    };
    if let Some(token) = &join_token {
        secrets::publish_join_token(admin, token);
    }

    let running = member.node.gossip().peers();
    // A node that has reported no version yet has `None`, which is less than any version.
    let is_awaited =
        |node: &NodeKeys| node.version < Some(version) && running.borrow().contains_key(&node.id);
    wait_until(secrets::PROPAGATION_TIMEOUT, || !status(member).nodes.iter().any(is_awaited)).await;

    // Another operator may have rotated the join token meanwhile. The replaced token is then not returned.
    let is_replaced = |token: &JoinToken, state: &State| {
        let current = state.cluster().and_then(|cluster| cluster.secrets.join_token);
        state.keys().version() >= version && current != Some(token.hash().0)
    };
    let join_token =
        join_token.filter(|token| !member.node.replica().with_state(|state| is_replaced(token, state)));
    Ok(Json(KeysRotated { status: status(member), join_token: join_token.map(|token| token.to_string()) }))
}

/// The warnings for `tollgate doctor` about nodes whose keys are not wrapped or are out of date.
pub(super) fn warnings(member: &Member) -> Vec<String> {
    let KeyStatus { version, nodes, .. } = status(member);
    let names = |is_listed: &dyn Fn(&NodeKeys) -> bool| {
        let listed = nodes.iter().filter(|node| is_listed(node));
        listed.map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let mut warnings = Vec::new();
    let unwrapped = names(&|node| node.version.is_some() && !node.wrapped);
    if !unwrapped.is_empty() {
        warnings.push(format!(
            "a copy of the data folder gives the provider keys, because these nodes have no --wrapping-key-file or other wrapping key: {unwrapped}"
        ));
    }
    let behind = names(&|node| node.version.is_some_and(|stored| stored < version));
    if !behind.is_empty() {
        warnings.push(format!(
            "these nodes have not stored version {version} of the cluster key, but their disks can get it. Start them, or remove them and rotate again: {behind}"
        ));
    }
    warnings
}

/// The current key version, and the version that each node has stored.
fn status(member: &Member) -> KeyStatus {
    let own_id = member.node.id();
    let is_wrapped = member.node.identity().is_wrapped();
    let mut status = member.node.replica().with_state(replicated_status);
    // In an older data format, nodes report nothing. This node still knows whether its own keys are wrapped.
    for node in status.nodes.iter_mut().filter(|node| node.id == own_id) {
        node.wrapped = is_wrapped;
        node.version.get_or_insert(0);
    }
    status
}

fn replicated_status(state: &State) -> KeyStatus {
    let keys = state.keys();
    let nodes = state.nodes().all().map(|(id, node)| NodeKeys {
        id,
        name: node.member.name.clone(),
        version: keys.holder(id).map(|holder| holder.version),
        wrapped: keys.holder(id).is_some_and(|holder| holder.is_wrapped),
    });
    let overlap_until_ms = keys.latest().and_then(|rotation| rotation.overlap).map(|overlap| overlap.until.0);
    KeyStatus {
        version: keys.version(),
        rotated_ms: keys.latest().map(|rotation| rotation.at.0),
        ca_rotated_ms: keys.lineage().map(|lineage| lineage.at.0),
        overlap_until_ms: overlap_until_ms.filter(|until_ms| *until_ms > clock::unix_ms()),
        nodes: nodes.collect(),
    }
}
