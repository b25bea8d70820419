//! The node's side of admitting joining nodes. Any node can serve a join: the credentials are in the replicated state,
//! and the leader assigns the id.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::identity::ClusterId;
use crate::identity::authority::Authority;
use crate::identity::node_identity::NodeIdentity;
use crate::identity::token::TokenHash;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::state::nodes::Registration;
use crate::state::{Applied, Proposal};
use crate::sync::lock;
use crate::transport::{Applicant, JoinCredentials, JoinHooks, Refusal};

/// Timeout for registering a node. Long enough for any election that can succeed.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn join_hooks(
    replica: Replica,
    forward: Forward,
    identity: Arc<Mutex<NodeIdentity>>,
) -> JoinHooks {
    let credentials = move || join_credentials(&replica, &identity);
    let register = move |applicant| {
        let forward = forward.clone();
        Box::pin(async move { register(&forward, applicant).await }) as _
    };
    JoinHooks { credentials: Arc::new(credentials), register: Arc::new(register) }
}

fn join_credentials(replica: &Replica, identity: &Mutex<NodeIdentity>) -> Result<JoinCredentials, Refusal> {
    let secret = lock(identity).secret().clone();
    let authority = open_authority(replica, identity)?;
    let token = replica.with_state(|state| state.cluster().and_then(|cluster| cluster.secrets.join_token));
    let token = token.ok_or_else(|| Refusal::busy("this cluster has no join token, so no node can join"))?;
    Ok(JoinCredentials { token: TokenHash(token), authority: Arc::new(authority), secret })
}

/// Opens the cluster's CA. Every node can sign certificates: the CA key is in the replicated state, encrypted with the
/// cluster secret.
pub(super) fn open_authority(
    replica: &Replica,
    identity: &Mutex<NodeIdentity>,
) -> Result<Authority, Refusal> {
    let cluster = replica
        .with_state(|state| state.cluster().map(|cluster| (cluster.id, cluster.secrets.authority.clone())));
    let (id, stored) =
        cluster.ok_or_else(|| Refusal::busy("this node has not received the cluster state yet"))?;
    let id = ClusterId::from_bytes(id).ok_or_else(|| Refusal::failed("the stored cluster id is invalid"))?;
    let stored = stored.ok_or_else(|| Refusal::busy("this cluster has no built-in CA"))?;
    let secret = lock(identity).secret().clone();
    Authority::open(id, &stored.certificate, &stored.key.0, &secret).map_err(Refusal::failed)
}

async fn register(forward: &Forward, applicant: Applicant) -> Result<u64, Refusal> {
    let Applicant { request, member } = applicant;
    let description = member.to_string();
    let proposal = Proposal::Register(Box::new(Registration { request, member }));
    let written = forward.write_idempotent(proposal, REGISTER_TIMEOUT).await.map_err(Refusal::failed)?;
    if let Applied::Registered { node } = written.applied {
        tracing::info!(node, "{description} joined the cluster");
        return Ok(node);
    }
    Err(Refusal::failed(format!("expected a node id, got {:?}", written.applied)))
}
