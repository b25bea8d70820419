//! The node's side of admitting joining nodes. Any node can serve a join: the credentials are in the replicated state,
//! and the leader assigns the id.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::identity::ClusterId;
use crate::identity::authority::Authority;
use crate::identity::home::Home;
use crate::identity::token::TokenHash;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::state::nodes::Registration;
use crate::state::{Applied, Proposal};
use crate::transport::{Applicant, Batcher, Reception, Refusal};

/// Timeout for registering a node. Long enough for any election that can succeed.
const REGISTER: Duration = Duration::from_secs(20);

pub(super) fn reception(replica: Replica, forward: Forward, home: Arc<Mutex<Home>>) -> Reception {
    let batcher = move || batcher(&replica, &home);
    let register = move |applicant| {
        let forward = forward.clone();
        Box::pin(async move { register(&forward, applicant).await }) as _
    };
    Reception { batcher: Arc::new(batcher), register: Arc::new(register) }
}

fn batcher(replica: &Replica, home: &Mutex<Home>) -> Result<Batcher, Refusal> {
    let secret = home.lock().unwrap_or_else(PoisonError::into_inner).secret().clone();
    let authority = authority(replica, home)?;
    let token = replica.look(|state| state.cluster().and_then(|cluster| cluster.secrets.join_token));
    let token = token.ok_or_else(|| busy("this cluster has no join token, so no node can join"))?;
    Ok(Batcher { token: TokenHash(token), authority: Arc::new(authority), secret })
}

/// Opens the cluster's CA. Every node can sign certificates: the CA key is in the replicated state, encrypted with the
/// cluster secret.
pub(super) fn authority(replica: &Replica, home: &Mutex<Home>) -> Result<Authority, Refusal> {
    let cluster =
        replica.look(|state| state.cluster().map(|cluster| (cluster.id, cluster.secrets.authority.clone())));
    let (id, kept) = cluster.ok_or_else(|| busy("this node has not received the cluster state yet"))?;
    let id = ClusterId::from_bytes(id).ok_or_else(|| Refusal::failed("the stored cluster id is invalid"))?;
    let kept = kept.ok_or_else(|| busy("this cluster has no built-in CA"))?;
    let secret = home.lock().unwrap_or_else(PoisonError::into_inner).secret().clone();
    Authority::open(id, &kept.certificate, &kept.key.0, &secret).map_err(Refusal::failed)
}

async fn register(forward: &Forward, applicant: Applicant) -> Result<u64, Refusal> {
    let Applicant { request, member } = applicant;
    let named = member.to_string();
    let proposal = Proposal::Register(Box::new(Registration { request, member }));
    let written = forward.write_again(proposal, REGISTER).await.map_err(Refusal::failed)?;
    if let Applied::Registered { node } = written.applied {
        tracing::info!(node, "{named} joined the cluster");
        return Ok(node);
    }
    Err(Refusal::failed(format!("expected a node id, got {:?}", written.applied)))
}

fn busy(what: &str) -> Refusal {
    Refusal::Busy { what: what.to_owned() }
}
