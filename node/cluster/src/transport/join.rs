//! The client side of joining a cluster.
//!
//! A new node has no certificate yet, only a *join token*. The token names the cluster's CA, by which the node verifies
//! the server, and has a secret, by which the server verifies the node. The server responds with a *grant*: the node's
//! ID, its certificate and the cluster secret.

use std::collections::BTreeSet;
use std::future::{Ready, ready};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::version::TLS13;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tollgate_runtime::certificates::Verifier;
use tonic::client::Grpc;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Request, Status};

use super::call::CallError;
use super::codec::RawCodec;
use super::connect::{DialError, DialErrorKind, connect};
use super::envelope::pack;
use super::join_service::{JoinRequest, unpack_grant};
use super::method::JOIN_PATH;
use super::refusal::Refusal;
use super::tls::{JOIN_ALPN, provider};
use super::verify::JoinTokenVerifier;
use crate::identity::token::JoinToken;
use crate::identity::{Admitted, JoinGrant, JoiningNode, join_server_name};
use crate::state::nodes::Member;

/// Timeout of a join attempt at one node. Longer than the server's own timeout.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(35);
/// Timeout for connecting, including TLS. A node that is still starting accepts TCP connections but does not respond.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Tries to join at each address that the names in `addresses` resolve to, until a node admits this one. Stops at once
/// if the token is rejected.
pub async fn join(
    addresses: &[String],
    token: &JoinToken,
    joining_node: JoiningNode,
    member: Member,
) -> Result<Admitted, JoinError> {
    let message = JoinRequest {
        join_secret: token.secret.clone(),
        // A random ID, by which the cluster recognizes a retry.
        request: joining_node.request,
        public_key: joining_node.public_key().to_vec(),
        member,
    };
    let mut tried = Vec::new();
    let mut wrong_clusters = 0;
    for address in &resolve_all(addresses, &message.member.address).await {
        let result = timeout(ATTEMPT_TIMEOUT, attempt_join(address, token, &message)).await;
        let timed_out = CallError::TimedOut { within: ATTEMPT_TIMEOUT };
        let error = match result.unwrap_or(Err(AttemptError::Call(timed_out))) {
            Ok(grant) => {
                // `accept` checks that the grant matches the token and this node's key.
                return joining_node
                    .accept(token, grant)
                    .map_err(|reason| JoinError::InvalidResponse { reason });
            }
            Err(AttemptError::Call(CallError::Refused(Refusal::TokenRejected(reason)))) => {
                return Err(JoinError::Forbidden { address: address.clone(), reason: reason.to_string() });
            }
            Err(AttemptError::WrongCluster(reason)) => {
                wrong_clusters += 1;
                CallError::Unreachable { reason }
            }
            Err(AttemptError::Call(error)) => error,
        };
        tracing::warn!(address, "join attempt failed: {error}");
        tried.push((address.clone(), error));
    }

    // If every peer belongs to another cluster, a retry cannot help. If no address was tried, `pop` finds nothing.
    let all_wrong_clusters = wrong_clusters == tried.len();
    if all_wrong_clusters && let Some((address, reason)) = tried.pop() {
        return Err(JoinError::WrongCluster { address, reason: reason.to_string() });
    }
    Err(JoinError::Unavailable { tried })
}

/// Resolves the names to all their addresses, in order and without duplicates. Excludes this node's own address,
/// because one DNS name may resolve to all nodes, including this one.
async fn resolve_all(names: &[String], own: &str) -> Vec<String> {
    let mut resolved = Vec::new();
    let mut seen = BTreeSet::new();
    for name in names {
        let found: Vec<String> = match lookup_host(name).await {
            Ok(found) => found.map(|address| address.to_string()).collect(),
            // Keep the name, so that the connection attempt reports the lookup error.
            Err(_) => vec![name.clone()],
        };
        for address in found {
            if address != own && !seen.contains(&address) {
                seen.insert(address.clone());
                resolved.push(address);
            }
        }
    }
    resolved
}

/// Why a join attempt at one address failed.
enum AttemptError {
    /// The call failed. A later attempt or another node may succeed.
    Call(CallError),
    /// The peer does not belong to the token's cluster.
    WrongCluster(String),
}

impl From<CallError> for AttemptError {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl From<DialError> for AttemptError {
    fn from(error: DialError) -> Self {
        match error.kind {
            DialErrorKind::Unreachable => Self::Call(CallError::Unreachable { reason: error.to_string() }),
            DialErrorKind::WrongPeer => Self::WrongCluster(error.to_string()),
        }
    }
}

/// Connects to one address and sends the join request.
async fn attempt_join(
    address: &str,
    token: &JoinToken,
    message: &JoinRequest,
) -> Result<JoinGrant, AttemptError> {
    let connecting = connect(address, join_server_name(token.cluster), Arc::new(config(token)));
    let connected = timeout(HANDSHAKE_TIMEOUT, connecting).await;
    let stream = connected.map_err(|_| CallError::TimedOut { within: HANDSHAKE_TIMEOUT })??;
    // The URI is a placeholder, because the connection is already established.
    let channel =
        Endpoint::from_static("http://join").connect_with_connector_lazy(ExistingConnection(Some(stream)));
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.map_err(|error| CallError::from_status(&Status::from_error(error.into())))?;
    let response =
        grpc.unary(Request::new(pack(message)), PathAndQuery::from_static(JOIN_PATH), RawCodec).await;
    let response = response.map_err(|status| CallError::from_status(&status))?.into_inner();
    Ok(unpack_grant(&response).map_err(CallError::broken)?)
}

/// A connector that returns an established connection once, and fails on a reconnect.
struct ExistingConnection(Option<TlsStream<TcpStream>>);

impl Service<Uri> for ExistingConnection {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _uri: Uri) -> Self::Future {
        let stream = self.0.take().map(TokioIo::new);
        ready(stream.ok_or_else(|| io::Error::new(io::ErrorKind::ConnectionReset, "the connection broke")))
    }
}

/// The TLS configuration for joining. The ALPN protocol tells the server not to require a client certificate.
fn config(token: &JoinToken) -> ClientConfig {
    let provider = provider();
    let cluster_verifier = JoinTokenVerifier {
        cluster: token.cluster,
        fingerprint: token.fingerprint,
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        // rustls requires `dangerous` for any custom verifier. This one trusts the CA that the token names.
        .dangerous()
        .with_custom_certificate_verifier(Verifier::new(cluster_verifier, provider))
        .with_no_client_auth();
    config.alpn_protocols = vec![JOIN_ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

/// Why a node could not join the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The cluster rejected the token.
    #[error("{address} refused to let this node join: {reason}")]
    Forbidden {
        /// The node that rejected the token.
        address: String,
        /// The reason for the rejection.
        reason: String,
    },
    /// The peers at all addresses belong to a different cluster than the token.
    #[error("expected a node of the join token's cluster at {address}: {reason}")]
    WrongCluster {
        /// The last address that was tried.
        address: String,
        /// The TLS error.
        reason: String,
    },
    /// The join response does not match the request.
    #[error("invalid join response: {reason}")]
    InvalidResponse {
        /// What is wrong with the response.
        reason: String,
    },
    /// No node could serve the request. The caller may retry.
    #[error("cannot join through any node:{}", list_failures(.tried))]
    Unavailable {
        /// Each address with its error.
        tried: Vec<(String, CallError)>,
    },
}

fn list_failures(tried: &[(String, CallError)]) -> String {
    tried.iter().map(|(address, error)| format!(" {address}: {error};")).collect::<Vec<_>>().concat()
}

#[cfg(test)]
#[path = "join_test.rs"]
mod tests;
