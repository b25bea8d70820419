//! The server side of joining a cluster. Joining nodes have no certificate, so the service has a single RPC with a
//! small size limit, closes slow connections, and reveals nothing about the cluster until the token is verified.
//!
//! The joining node sends the token's secret itself, after it has authenticated the cluster by the CA fingerprint. The
//! cluster stores only a hash, so reading its state is not enough to join. The node need not prove possession of its
//! private key, because a certificate for someone else's key is useless to it.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, UnaryService};
use tonic::{Request, Response, Status};

use super::codec::RawCodec;
use super::envelope::{pack, unpack};
use super::handlers::HandlerFuture;
use super::incoming::PeerInfo;
use super::method::{JOIN_PATH, MAX_JOIN_BYTES};
use super::refusal::Refusal;
use super::tls::Keys;
use crate::clock;
use crate::identity::JoinGrant;
use crate::identity::authority::Authority;
use crate::identity::secret::{ClusterSecret, Key};
use crate::identity::token::{JoinSecret, TokenHash};
use crate::state::nodes::Member;

/// Timeout for serving a join request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The callbacks that the join service needs from the node.
#[derive(Clone)]
pub struct JoinHooks {
    /// Returns the current join credentials. Fails until this node has caught up with the cluster.
    pub credentials: Arc<dyn Fn() -> Result<JoinCredentials, Refusal> + Send + Sync>,
    /// Assigns a node id through a proposal to the leader. A repeated request gets the same id. Afterwards,
    /// `credentials` must be at least as new as the registration.
    pub register: Arc<dyn Fn(Applicant) -> HandlerFuture<u64> + Send + Sync>,
}

/// The credentials needed to admit a joining node.
#[derive(Clone, Debug)]
pub struct JoinCredentials {
    /// The hash of the current join token.
    pub token: TokenHash,
    /// The CA that signs node certificates.
    pub authority: Arc<Authority>,
    /// The secret that all nodes of the cluster share.
    pub secret: ClusterSecret,
}

/// A joining node whose token is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applicant {
    /// A random request id, which stays the same across retries.
    pub request: [u8; 16],
    /// The node's name, address, region and zone.
    pub member: Member,
}

/// The request of the join RPC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JoinRequest {
    pub(super) join_secret: JoinSecret,
    pub(super) request: [u8; 16],
    pub(super) public_key: Vec<u8>,
    pub(super) member: Member,
}

/// The response of the join RPC.
///
/// Each key rotation adds a version to the cluster secret. Before the first rotation, the message is this struct alone,
/// which earlier releases can read. After it, the message is a pair of this struct and the later versions.
#[derive(Serialize, Deserialize)]
struct JoinResponse {
    node: u64,
    certificate: Vec<u8>,
    authority: Vec<u8>,
    /// The first version of the cluster secret.
    first_version: Key,
}

fn pack_grant(JoinGrant { node, certificate, authority, secret }: JoinGrant) -> Bytes {
    let response = JoinResponse { node, certificate, authority, first_version: secret.first() };
    if secret.later().is_empty() { pack(&response) } else { pack(&(response, secret.later())) }
}

pub(super) fn unpack_grant(message: &[u8]) -> Result<JoinGrant, Refusal> {
    let (response, later): (JoinResponse, Vec<Key>) = match unpack(message) {
        Ok(response) => (response, Vec::new()),
        // Trailing bytes are an error, so try the longer form of the message.
        Err(_) => unpack(message)?,
    };
    let JoinResponse { node, certificate, authority, first_version } = response;
    Ok(JoinGrant {
        node,
        certificate,
        authority,
        secret: ClusterSecret::from_versions(first_version, &later),
    })
}

/// The gRPC service for joining nodes.
#[derive(Clone)]
pub(super) struct JoinService {
    pub(super) keys: Keys,
    pub(super) hooks: Option<JoinHooks>,
}

impl Service<http::Request<Body>> for JoinService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move {
            if request.uri().path() != JOIN_PATH {
                let path = request.uri().path().to_owned();
                return Ok(Refusal::NoSuchCall { path }.status().into_http());
            }
            let mut grpc = Grpc::new(RawCodec).max_decoding_message_size(MAX_JOIN_BYTES);
            Ok(grpc.unary(service, request).await)
        })
    }
}

impl UnaryService<Bytes> for JoinService {
    type Response = Bytes;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Bytes>, Status>> + Send>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move {
            let address =
                request.extensions().get::<PeerInfo>().map(|peer| tracing::field::display(peer.address));
            let admitted = timeout(JOIN_TIMEOUT, service.admit(request.get_ref())).await;
            let admitted = admitted.unwrap_or_else(|_| {
                Err(Refusal::outcome_unknown(format!("no node id was assigned within {JOIN_TIMEOUT:?}")))
            });
            match &admitted {
                Ok(admission) => tracing::info!(address, "admitted node {} to the cluster", admission.node),
                Err(refusal) => tracing::warn!(address, "refused a join request: {refusal}"),
            }
            admitted.map(|admission| Response::new(pack_grant(admission))).map_err(|refusal| refusal.status())
        })
    }
}

impl JoinService {
    /// Verifies the join token, registers the node and issues its certificate.
    async fn admit(&self, message: &[u8]) -> Result<JoinGrant, Refusal> {
        let JoinRequest { join_secret, request, public_key, member } = unpack(message)?;
        let cluster = self.keys.current().name.cluster;
        let hooks = self.hooks.as_ref().ok_or_else(|| Refusal::failed("this node does not accept joins"))?;
        let authorize = || {
            let credentials = (hooks.credentials)()?;
            credentials
                .token
                .verify(&join_secret, cluster, clock::system_time())
                .map_err(Refusal::TokenRejected)?;
            Ok::<_, Refusal>(credentials)
        };
        authorize()?;
        let node = (hooks.register)(Applicant { request, member }).await?;
        // Read the credentials again, because a key rotation may have happened just before the registration. Such a
        // rotation does not deliver its new secret to the joining node, and may have replaced the token.
        let JoinCredentials { authority, secret, .. } = authorize()?;
        let certificate =
            authority.issue(node, &public_key, clock::system_time()).map_err(Refusal::malformed)?.to_vec();
        Ok(JoinGrant { node, certificate, authority: authority.certificate().to_vec(), secret })
    }
}
