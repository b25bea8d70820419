//! Queries other nodes for data that is not in the replicated state. Time and response size are limited, and the result
//! lists the nodes that did not respond.
//!
//! A *query* is opaque bytes with one response. A *relayed request* is a client's request that another node must serve,
//! and has a stream of responses. A *lane* is one of the separate connections to a node.

use std::fmt;
use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};

use super::fail_open::{self, FailOpen};
use crate::consensus::clock_check;
use crate::duplicate;
use crate::raft::replica::Replica;
use crate::transport::handlers::Messages;
use crate::transport::{CallError, Handlers, Lane, Method, Peers, Refusal, Target};

/// Maximum size of a response.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// Maximum number of nodes that are queried concurrently.
const MAX_CONCURRENT: usize = 32;
/// The number of connections to one node that carry relayed requests.
const RELAY_CONNECTIONS: u8 = 4;
/// Asks for the newest data format that a node accepts; the response is a decimal number. Earlier releases send and
/// expect exactly these bytes.
pub(super) const FORMAT_QUERY: &[u8] = br#"ledger:"Format""#;

/// Computes this node's response to a query.
pub type PeerQueryHandler = Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;

/// Serves a relayed request with a stream of responses. The stream is dropped when the caller disconnects.
pub type RelayHandler = Arc<dyn Fn(Bytes) -> BoxStream<'static, Bytes> + Send + Sync>;

/// Serves one lookup in this node's response cache, with a stream in each direction. The incoming one ends if the caller
/// disconnects.
pub type CacheHandler = Arc<dyn Fn(BoxStream<'static, Bytes>) -> BoxStream<'static, Bytes> + Send + Sync>;

/// Sends queries to other nodes and serves theirs.
#[derive(Clone)]
pub struct PeerQuery {
    peers: Peers,
    replica: Replica,
    handler: Arc<OnceLock<PeerQueryHandler>>,
    relay_handler: Arc<OnceLock<RelayHandler>>,
    cache_handler: Arc<OnceLock<CacheHandler>>,
}

/// The result of querying one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerQueryResult {
    /// The node's id.
    pub node: u64,
    /// The node's display name.
    pub name: String,
    /// The node's response, or the error of the call.
    pub response: Result<Bytes, CallError>,
}

impl PeerQuery {
    /// Creates an instance without a handler. It refuses queries until `set_handler` is called.
    pub fn new(peers: Peers, replica: Replica) -> Self {
        Self {
            peers,
            replica,
            handler: Arc::default(),
            relay_handler: Arc::default(),
            cache_handler: Arc::default(),
        }
    }

    /// Registers the RPCs for queries and for relayed requests. Queries that concern the cluster layer are answered
    /// here, and all others by the handler. `format` is the newest data format that this node accepts.
    pub fn serve(&self, handlers: &mut Handlers, format: u32, fail_open: Arc<FailOpen>) {
        let handler = Arc::clone(&self.handler);
        let responder = Responder { handler, replica: self.replica.clone(), fail_open, format };
        handlers.unary_with(Method::QueryPeer, responder, |responder, caller, query| async move {
            responder.respond(caller.node, query).await
        });

        let handler = Arc::clone(&self.relay_handler);
        handlers.streaming_with(Method::Relay, handler, |handler, _caller, mut messages| async move {
            let request = messages.next().await.ok_or_else(|| Refusal::failed("expected a request"))??;
            let handler = handler.get().ok_or_else(|| Refusal::busy("this node is starting"))?;
            Ok(Box::pin(handler(request).map(Ok)) as Messages)
        });

        let handler = Arc::clone(&self.cache_handler);
        handlers.streaming_with(Method::Cache, handler, |handler, _caller, messages| async move {
            let handler = handler.get().ok_or_else(|| Refusal::busy("this node is starting"))?;
            let messages = messages.filter_map(|message| ready(message.ok())).boxed();
            Ok(Box::pin(handler(messages).map(Ok)) as Messages)
        });
    }

    /// Sets the handler for relayed requests. Later calls are ignored.
    pub fn set_relay_handler(&self, handler: RelayHandler) {
        _ = self.relay_handler.set(handler);
    }

    /// Relays a request to one node and returns its responses. `within` applies only to opening the stream.
    pub async fn relay(
        &self,
        node: u64,
        request: Bytes,
        within: Duration,
    ) -> Result<BoxStream<'static, Result<Bytes, CallError>>, CallError> {
        let target = self.target(node, Lane::Relay(rand::random_range(0..RELAY_CONNECTIONS)))?;
        self.peers.stream(&target, Method::Relay, stream::iter([request]), within).await
    }

    /// Sets the handler for lookups in the response cache. Later calls are ignored.
    pub fn set_cache_handler(&self, handler: CacheHandler) {
        _ = self.cache_handler.set(handler);
    }

    /// Starts a lookup in one node's response cache. `within` applies only to opening the streams.
    pub async fn look_up(
        &self,
        node: u64,
        messages: BoxStream<'static, Bytes>,
        within: Duration,
    ) -> Result<BoxStream<'static, Result<Bytes, CallError>>, CallError> {
        self.peers.stream(&self.target(node, Lane::Cache)?, Method::Cache, messages, within).await
    }

    fn target(&self, node: u64, lane: Lane) -> Result<Target, CallError> {
        let address = self
            .replica
            .with_state(|state| state.nodes().node(node).map(|known| known.member.address.clone()));
        let Some(address) = address else {
            return Err(CallError::Unreachable { reason: format!("node {node} is not a member") });
        };
        Ok(Target { node, address, lane })
    }

    /// Sets the handler for queries from other nodes. Later calls are ignored.
    pub fn set_handler(&self, handler: PeerQueryHandler) {
        _ = self.handler.set(handler);
    }

    /// Whether the program has finished starting, which it signals by calling `set_handler`.
    pub(super) fn is_ready(&self) -> bool {
        self.handler.get().is_some()
    }

    /// Queries one node.
    pub async fn query(
        &self,
        (node, address): (u64, String),
        query: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        let target = Target { node, address, lane: Lane::Control };
        self.peers.call(&target, Method::QueryPeer, query, within).await
    }

    /// Queries one node for a large response. Uses the snapshot lane, so that urgent calls are not delayed.
    pub async fn fetch(
        &self,
        (node, address): (u64, String),
        query: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        let target = Target { node, address, lane: Lane::Snapshot };
        self.peers.call(&target, Method::QueryPeer, query, within).await
    }

    /// Queries all other nodes, with a timeout of `within` for each.
    pub async fn query_all(self, query: Bytes, within: Duration) -> Vec<PeerQueryResult> {
        let local_id = self.peers.local_id();
        let others: Vec<_> = self.replica.with_state(|state| {
            let others = state.nodes().all().filter(|(id, _)| *id != local_id);
            others.map(|(id, known)| (id, known.member.clone())).collect()
        });
        let calls = others.into_iter().map(|(node, member)| {
            let peers = self.peers.clone();
            let query = query.clone();
            async move {
                let target = Target { node, address: member.address, lane: Lane::Control };
                let response = peers.call(&target, Method::QueryPeer, query, within).await;
                PeerQueryResult { node, name: member.name, response }
            }
        });
        stream::iter(calls).buffer_unordered(MAX_CONCURRENT).collect().await
    }
}

/// The server side of queries.
#[derive(Clone)]
struct Responder {
    /// Empty while the program is starting.
    handler: Arc<OnceLock<PeerQueryHandler>>,
    replica: Replica,
    fail_open: Arc<FailOpen>,
    /// The newest data format that this node accepts.
    format: u32,
}

impl Responder {
    /// Answers a query from the node `caller`.
    async fn respond(self, caller: u64, query: Bytes) -> Result<Bytes, Refusal> {
        let Self { handler, replica, fail_open, format } = self;
        if query == duplicate::ADDRESS_QUERY {
            return Ok(duplicate::address_response(&replica, caller));
        }
        if let Some(order) = query.strip_prefix(fail_open::QUERY_PREFIX) {
            let order = order.to_vec();
            let response = tokio::task::spawn_blocking(move || fail_open.respond(&order)).await;
            return response.map_err(Refusal::failed)?.map_err(Refusal::failed);
        }
        if query == clock_check::QUERY {
            return Ok(clock_check::response());
        }
        // Until the handler is set, this node is starting, and could yet fail and be rolled back to an older release.
        // So it does not confirm a format, and the query is refused below as busy.
        if query == FORMAT_QUERY && handler.get().is_some() {
            return Ok(Bytes::from(format.to_string()));
        }

        // All other queries go to the program's handler, which may read from disk.
        let response = tokio::task::spawn_blocking(move || handler.get().map(|handler| handler(&query)));
        let Some(response) = response.await.map_err(Refusal::failed)? else {
            return Err(Refusal::busy("this node is starting"));
        };
        if response.len() > MAX_RESPONSE_BYTES {
            return Err(Refusal::failed(format!("the response is too large: {} bytes", response.len())));
        }
        Ok(Bytes::from(response))
    }
}

impl fmt::Debug for PeerQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerQuery(of node {})", self.peers.local_id())
    }
}
