//! The client side of joining a cluster.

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
use super::codec::Raw;

use super::connect::{Answerer, DialError, connect};
use super::envelope::{pack, unpack};
use super::method::JOIN;
use super::reception::JoinRequest;
use super::refusal::Refusal;
use super::tls::{JOINERS, provider};
use super::verify::ClusterOfToken;
use crate::identity::token::JoinToken;
use crate::identity::{Admission, Admitted, Newcomer, reception};
use crate::state::nodes::Member;

/// Timeout of a join attempt at one node. Longer than the server's own timeout.
const ATTEMPT: Duration = Duration::from_secs(35);
/// Timeout for connecting, including TLS. A node that is still starting accepts TCP connections but does not respond.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// Tries to join at each address that the names in `addresses` resolve to, until a node admits this one. Stops at once
/// if the token is rejected.
pub async fn join(
    addresses: &[String],
    token: &JoinToken,
    newcomer: Newcomer,
    member: Member,
) -> Result<Admitted, JoinError> {
    let message = JoinRequest {
        pass: token.pass.clone(),
        request: newcomer.request,
        public_key: newcomer.public_key().to_vec(),
        member,
    };
    let (mut tried, mut others) = (Vec::new(), 0);
    for address in &places(addresses, &message.member.address).await {
        let asked = timeout(ATTEMPT, ask(address, token, &message)).await;
        let error = match asked.unwrap_or(Err(Unasked::Again(CallError::TimedOut { within: ATTEMPT }))) {
            Ok(admission) => {
                return newcomer.admitted(token, admission).map_err(|why| JoinError::Misled { why });
            }
            Err(Unasked::Again(CallError::Refused(Refusal::Barred(why)))) => {
                return Err(JoinError::Barred { address: address.clone(), why: why.to_string() });
            }
            Err(Unasked::Another(why)) => {
                others += 1;
                CallError::Unreachable { why }
            }
            Err(Unasked::Again(error)) => error,
        };
        tracing::warn!(address, "join attempt failed: {error}");
        tried.push((address.clone(), error));
    }
    Err(match tried.pop() {
        Some((address, why)) if others == tried.len() + 1 => {
            JoinError::Another { address, why: why.to_string() }
        }
        last => JoinError::Nobody { tried: tried.into_iter().chain(last).collect() },
    })
}

/// Resolves the names to all their addresses, in order. Excludes this node's own address, because one name may cover
/// all nodes.
async fn places(names: &[String], own: &str) -> Vec<String> {
    let (mut places, mut seen) = (Vec::new(), BTreeSet::new());
    for name in names {
        let found = match lookup_host(name).await {
            Ok(found) => found.map(|address| address.to_string()).collect(),
            // Keep the name, so that the connection attempt reports the lookup error.
            Err(_) => vec![name.clone()],
        };
        places.extend(found.into_iter().filter(|place| place != own && seen.insert(place.clone())));
    }
    places
}

/// Why a join attempt at one address failed.
enum Unasked {
    /// The call failed. A later attempt or another node may succeed.
    Again(CallError),
    /// The peer does not belong to the token's cluster.
    Another(String),
}

impl From<CallError> for Unasked {
    fn from(error: CallError) -> Self {
        Self::Again(error)
    }
}

impl From<DialError> for Unasked {
    fn from(error: DialError) -> Self {
        match error.who {
            Answerer::Nobody => Self::Again(CallError::Unreachable { why: error.to_string() }),
            Answerer::Another => Self::Another(error.to_string()),
        }
    }
}

async fn ask(address: &str, token: &JoinToken, message: &JoinRequest) -> Result<Admission, Unasked> {
    let connected =
        timeout(HANDSHAKE, connect(address, reception(token.cluster), Arc::new(config(token)))).await;
    let stream = connected.map_err(|_| CallError::TimedOut { within: HANDSHAKE })??;
    let channel = Endpoint::from_static("http://join").connect_with_connector_lazy(Made(Some(stream)));
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.map_err(|error| CallError::of(&Status::from_error(error.into())))?;
    let answer = grpc.unary(Request::new(pack(message)), PathAndQuery::from_static(JOIN), Raw).await;
    let answer = answer.map_err(|status| CallError::of(&status))?.into_inner();
    Ok(unpack(&answer).map_err(|why| CallError::Broken { why: why.to_string() })?)
}

/// A connector that returns an established connection once, and fails on a reconnect.
struct Made(Option<TlsStream<TcpStream>>);

impl Service<Uri> for Made {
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

fn config(token: &JoinToken) -> ClientConfig {
    let provider = provider();
    let named = ClusterOfToken {
        cluster: token.cluster,
        fingerprint: token.fingerprint,
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        // rustls requires `dangerous` for any custom verifier. This one trusts the CA that the token names.
        .dangerous()
        .with_custom_certificate_verifier(Verifier::new(named, provider))
        .with_no_client_auth();
    config.alpn_protocols = vec![JOINERS.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

/// Why a node could not join the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The cluster rejected the token.
    #[error("{address} refused to let this node join: {why}")]
    Barred {
        /// The node that rejected the token.
        address: String,
        /// The reason for the rejection.
        why: String,
    },
    /// The peers at all addresses belong to a different cluster than the token.
    #[error("expected a node of the join token's cluster at {address}: {why}")]
    Another {
        /// The last address that was tried.
        address: String,
        /// The TLS error.
        why: String,
    },
    /// The join response does not match the request.
    #[error("invalid join response: {why}")]
    Misled {
        /// What is wrong with the response.
        why: String,
    },
    /// No node could serve the request. The caller may retry.
    #[error("cannot join through any node:{}", list_failures(.tried))]
    Nobody {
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
