//! The gRPC service for peers: authorizes each call, applies its limits and dispatches it to a handler.
//!
//! A `Progress` is the time at which a part of a large message last arrived. `progress::timeout` restarts on each such
//! arrival, so a slow transfer does not time out while it advances.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::metadata::MetadataMap;
use tonic::server::{Grpc, StreamingService, UnaryService};
use tonic::{Request, Response, Status, Streaming};

use super::codec::RawCodec;
use super::envelope::{CallHeader, GROUP_HEADER};
use super::handlers::{Caller, Handler, Handlers, MembershipCheck, Messages, StreamingHandler, UnaryHandler};
use super::incoming::PeerInfo;
use super::method::{MAX_RESPONSE_BYTES, Method};
use super::progress::{self, Progress};
use super::refusal::Refusal;
use super::tls::Keys;

/// The gRPC service for authenticated nodes.
#[derive(Clone)]
pub(super) struct PeerService {
    pub(super) keys: Keys,
    pub(super) handlers: Arc<Handlers>,
    pub(super) is_member: MembershipCheck,
}

impl Service<http::Request<Body>> for PeerService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move { Ok(service.dispatch(request).await) })
    }
}

impl PeerService {
    async fn dispatch(&self, request: http::Request<Body>) -> http::Response<Body> {
        let (method, caller) = match self.authorize(&request) {
            Ok(authorized) => authorized,
            Err(refusal) => {
                metrics::counter!("tollgate_cluster_calls_refused_total").increment(1);
                let address =
                    request.extensions().get::<PeerInfo>().map(|peer| tracing::field::display(peer.address));
                tracing::warn!(address, call = request.uri().path(), "refused a call: {refusal}");
                return refusal.status().into_http();
            }
        };
        let mut grpc = Grpc::new(RawCodec)
            .max_decoding_message_size(method.max_request_bytes())
            .max_encoding_message_size(MAX_RESPONSE_BYTES);
        let peer = request.extensions().get::<PeerInfo>();
        let connection = peer.map_or_default(|peer| peer.progress.clone());
        // This connection carries log entries, so its progress also extends the calls that wait for replication.
        if method == Method::Append {
            connection.include_in(&self.handlers.replication);
        }
        let handler = self.handler(&request, method);
        match handler {
            Ok(Some(Handler::Unary(handler))) => {
                let replication = method.awaits_replication().then(|| self.handlers.replication.clone());
                grpc.unary(Unary { handler, caller, deadline: method.deadline(), replication }, request).await
            }
            Ok(Some(Handler::Streaming(handler))) => {
                let idle_timeout = method.idle_timeout();
                grpc.streaming(Bidirectional { handler, caller, idle_timeout, connection }, request).await
            }
            Ok(None) => no_such_call(request.uri().path()).status().into_http(),
            Err(refusal) => refusal.status().into_http(),
        }
    }

    /// Finds the method's handler in the Raft group that the call is addressed to: the regional group in its header, or
    /// else the global group.
    fn handler(&self, request: &http::Request<Body>, method: Method) -> Result<Option<Handler>, Refusal> {
        let Some(group) = request.headers().get(GROUP_HEADER) else {
            return Ok(self.handlers.get(method).cloned());
        };
        let group: Option<u32> = group.to_str().ok().and_then(|text| text.parse().ok());
        let groups = self.handlers.groups().lock();
        let Some(handlers) = group.and_then(|group| groups.get(&group)) else {
            return Err(Refusal::busy("this node does not run that regional group"));
        };
        Ok(handlers.get(method).cloned())
    }

    /// Checks the call header against the caller's certificate and this node's identity. Returns the method and the
    /// caller.
    fn authorize(&self, request: &http::Request<Body>) -> Result<(Method, Caller), Refusal> {
        let name = request.extensions().get::<PeerInfo>().and_then(|peer| peer.name);
        let name = name.ok_or_else(|| Refusal::failed("the caller presented no node certificate"))?;
        let call = CallHeader::read(&MetadataMap::from_headers(request.headers().clone()))?;
        let local_name = self.keys.current().name;
        if call.cluster != local_name.cluster {
            return Err(Refusal::OtherCluster { local: local_name.cluster, requested: call.cluster });
        }
        if call.from != name.node {
            return Err(Refusal::IdentityMismatch { certificate: name.node, claimed: call.from });
        }
        if call.to != local_name.node {
            return Err(Refusal::OtherNode { local: local_name.node, requested: call.to });
        }
        if !(self.is_member)(call.from) {
            return Err(Refusal::Forgotten { node: call.from });
        }
        let path = request.uri().path();
        let method = Method::from_path(path).ok_or_else(|| no_such_call(path))?;
        Ok((method, Caller { node: call.from }))
    }
}

fn no_such_call(path: &str) -> Refusal {
    Refusal::NoSuchCall { path: path.to_owned() }
}

/// Adapts a unary handler to tonic, and applies the method's deadline.
struct Unary {
    handler: UnaryHandler,
    caller: Caller,
    deadline: Duration,
    /// The progress that extends the deadline, if the handler waits for replication.
    replication: Option<Progress>,
}

impl UnaryService<Bytes> for Unary {
    type Response = Bytes;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Bytes>, Status>> + Send>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let response = (self.handler)(self.caller, request.into_inner());
        let deadline = self.deadline;
        let replication = self.replication.clone();
        Box::pin(async move {
            match progress::timeout(replication.as_ref().as_slice(), deadline, response).await {
                Ok(Ok(response)) => Ok(Response::new(response)),
                Ok(Err(refusal)) => Err(refusal.status()),
                Err(_) => Err(Refusal::outcome_unknown(format!("no response within {deadline:?}")).status()),
            }
        })
    }
}

/// Adapts a streaming handler to tonic, and applies the method's idle timeout.
struct Bidirectional {
    handler: StreamingHandler,
    caller: Caller,
    idle_timeout: Option<Duration>,
    connection: Progress,
}

impl StreamingService<Bytes> for Bidirectional {
    type Response = Bytes;
    type ResponseStream = Pin<Box<dyn futures_util::Stream<Item = Result<Bytes, Status>> + Send>>;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Self::ResponseStream>, Status>> + Send>>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let messages = request_stream(request.into_inner(), self.idle_timeout, self.connection.clone());
        let response = (self.handler)(self.caller, messages);
        Box::pin(async move {
            let responses = response.await.map_err(|refusal| refusal.status())?;
            let responses = responses.map(|response| response.map_err(|refusal| refusal.status()));
            Ok(Response::new(Box::pin(responses) as Self::ResponseStream))
        })
    }
}

/// Wraps the caller's messages in an optional idle timeout. An error or a timeout ends the stream with a refusal.
fn request_stream(
    messages: Streaming<Bytes>,
    idle_timeout: Option<Duration>,
    connection: Progress,
) -> Messages {
    // The state `open` becomes `None` after an error, which ends the stream.
    Box::pin(stream::unfold(Some((messages, connection)), move |open| async move {
        let (mut messages, connection) = open?;
        let next = match idle_timeout {
            Some(limit) => match progress::timeout(&[&connection], limit, messages.message()).await {
                Ok(next) => next,
                Err(_elapsed) => {
                    let reason = format!("the stream was idle for {limit:?}");
                    return Some((Err(Refusal::OutcomeUnknown { reason }), None));
                }
            },
            None => messages.message().await,
        };
        match next.transpose()? {
            Ok(message) => Some((Ok(message), Some((messages, connection)))),
            Err(status) => Some((Err(Refusal::outcome_unknown(status)), None)),
        }
    }))
}
