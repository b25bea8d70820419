//! The node's side of admitting joining nodes. Any node can serve a join: the credentials are in the replicated state,
//! and the leader assigns the id.

use std::sync::Arc;
use std::time::Duration;

use crate::identity::authority::Authority;
use crate::identity::token::{TokenHash, TokenRejection};
use crate::keyring::Keyring;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::state::nodes::Registration;
use crate::state::{Applied, Proposal};
use crate::transport::{Applicant, JoinCredentials, JoinHooks, Refusal};

/// Timeout for each step of registering a node. Long enough for any election that can succeed.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn join_hooks(replica: Replica, forward: Forward, keyring: Keyring) -> JoinHooks {
    let credentials = {
        let replica = replica.clone();
        move || join_credentials(&replica, &keyring)
    };
    let register = move |applicant| {
        let forward = forward.clone();
        let replica = replica.clone();
        Box::pin(async move { register(&forward, &replica, applicant).await }) as _
    };
    JoinHooks { credentials: Arc::new(credentials), register: Arc::new(register) }
}

fn join_credentials(replica: &Replica, keyring: &Keyring) -> Result<JoinCredentials, Refusal> {
    let authority = open_authority(replica, keyring)?;
    let token = join_token(replica);
    let token = token.ok_or_else(|| Refusal::busy("this cluster has no join token, so no node can join"))?;
    Ok(JoinCredentials { token, authority: Arc::new(authority), secret: keyring.secret() })
}

fn join_token(replica: &Replica) -> Option<TokenHash> {
    replica.with_state(|state| state.cluster()?.secrets.join_token.map(TokenHash))
}

/// Opens the cluster's CA. Every node can sign certificates: the CA key is in the replicated state, encrypted with the
/// cluster secret.
pub(super) fn open_authority(replica: &Replica, keyring: &Keyring) -> Result<Authority, Refusal> {
    let stored = replica.with_state(|state| state.cluster().map(|cluster| cluster.secrets.authority.clone()));
    let stored = stored.ok_or_else(|| Refusal::busy("this node has not received the cluster state yet"))?;
    let stored = stored.ok_or_else(|| Refusal::busy("this cluster has no built-in CA"))?;
    Authority::open(keyring.cluster(), &stored.certificate, &stored.key.0, &keyring.secret())
        .map_err(Refusal::failed)
}

async fn register(forward: &Forward, replica: &Replica, applicant: Applicant) -> Result<u64, Refusal> {
    // The applicant's token was checked against this node's replica, which may be stale. Catch up, and refuse if the
    // token has been replaced.
    let accepted = join_token(replica);
    forward.catch_up(REGISTER_TIMEOUT).await.map_err(Refusal::failed)?;
    if join_token(replica) != accepted {
        return Err(Refusal::TokenRejected(TokenRejection::Unknown));
    }

    let Applicant { request, member } = applicant;
    let description = member.to_string();
    let proposal = Proposal::Register(Box::new(Registration { request, member }));
    let written = forward.write_idempotent(proposal, REGISTER_TIMEOUT).await.map_err(Refusal::failed)?;
    let Applied::Registered { node } = written.applied else {
        return Err(Refusal::failed(format!("expected a node id, got {:?}", written.applied)));
    };
    tracing::info!(node, "{description} joined the cluster");
    forward.catch_up(REGISTER_TIMEOUT).await.map_err(Refusal::outcome_unknown)?;
    Ok(node)
}
