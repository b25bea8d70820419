//! The RPC client for other nodes. Connections are reused, and re-established after a failure.
//!
//! Each node is reached over several connections, one per [`Lane`], so that large transfers cannot delay heartbeats.
//!
//! A call's timeout restarts whenever a part of a large message arrives, so a slow transfer does not fail. A
//! `Progress` records those moments. A *peer relay* is a tunnel through a third node, for a node that cannot be
//! reached directly.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

use super::Method;
use super::call::CallError;
use super::codec::RawCodec;
use super::connect::{Connector, MissingNodes, connect};
use super::envelope::{CallHeader, GROUP_HEADER};
use super::lane::{Lane, Target};
use super::method::MAX_RESPONSE_BYTES;
use super::monitor::{HYPER_PING_TIMEOUT, PING_INTERVAL};
use super::peer_relay::PeerRelays;
use super::progress::{self, Progress};
use super::rtt::RoundTripTimes;
use super::server::{CONNECTION_WINDOW, STREAM_WINDOW};
use super::tls::Keys;
use crate::identity::NodeName;

/// Maximum number of calls queued on one connection.
const MAX_QUEUED_CALLS: usize = 1024;

/// The RPC client for other nodes. Clones share their connections.
#[derive(Clone)]
pub struct Peers {
    /// This node's name and TLS credentials.
    keys: Keys,
    channels: Arc<Mutex<Channels>>,
    /// Tunnels to nodes that cannot be reached directly. `PeerRelays::members` is the second client that opens them, so
    /// `forget` and `set_addresses` update it too. In that client, this field is `None`.
    peer_relays: Option<Arc<PeerRelays>>,
    round_trips: Arc<RoundTripTimes>,
    /// See `set_missing`.
    missing: MissingNodes,
    /// The combined progress of all connections that carry log entries.
    replication: Progress,
    /// The regional group that calls are addressed to, or `None` for the global group.
    group: Option<u32>,
}

#[derive(Default)]
struct Channels {
    /// The open channels, by node and lane.
    open: BTreeMap<(u64, Lane), OpenLink>,
    /// See `Peers::set_addresses`.
    addresses: BTreeMap<u64, String>,
    /// See `Peers::set_nearby`.
    nearby: Vec<u64>,
}

/// A link and the address that it connects to.
struct OpenLink {
    address: String,
    link: Link,
}

/// A channel, and the progress of its successive connections.
#[derive(Clone)]
struct Link {
    channel: Channel,
    progress: Progress,
}

impl Peers {
    /// Creates a client. Each new connection uses the credentials that `keys` holds at that time.
    pub fn new(keys: Keys) -> Self {
        // A peer relay needs a client to reach the third node. That client has separate channels and no peer relays, so
        // tunnels never nest.
        let direct = Self {
            keys,
            channels: Arc::default(),
            peer_relays: None,
            round_trips: Arc::default(),
            missing: MissingNodes::default(),
            replication: Progress::default(),
            group: None,
        };
        Self {
            channels: Arc::default(),
            peer_relays: Some(Arc::new(PeerRelays::new(direct.clone()))),
            ..direct
        }
    }

    /// Returns a client that shares these connections and addresses its calls to a regional group. It has its own
    /// round-trip times, because the group has other voters.
    #[must_use]
    pub fn for_group(&self, group: u32) -> Self {
        Self { group: Some(group), round_trips: Arc::default(), ..self.clone() }
    }

    /// Returns the regional group that calls are addressed to, or `None` for the global group.
    pub const fn group(&self) -> Option<u32> {
        self.group
    }

    /// Sets the nodes that gossip does not see. After prolonged connection failures, these are dialed less often.
    pub fn set_missing(&self, nodes: BTreeSet<u64>) {
        *self.missing.lock() = nodes;
    }

    /// Sets the nodes from which this node can fetch a snapshot within its region: those that gossip sees and that have
    /// applied entries.
    pub fn set_nearby(&self, nodes: Vec<u64>) {
        self.channels.lock().nearby = nodes;
    }

    /// Returns the nodes set by `set_nearby`. Empty for a regional group: all nodes of its region are nearby, but few
    /// of them have the group's state.
    pub fn nearby(&self) -> Vec<u64> {
        if self.group.is_some() { Vec::new() } else { self.channels.lock().nearby.clone() }
    }

    /// Returns the measured round-trip times to the voters.
    pub fn round_trips(&self) -> &RoundTripTimes {
        &self.round_trips
    }

    /// Returns this node's id.
    pub fn local_id(&self) -> u64 {
        self.keys.current().name.node
    }

    /// Closes the connections to a removed node.
    pub fn forget(&self, node: u64) {
        if let Some(peer_relays) = &self.peer_relays {
            peer_relays.members().forget(node);
        }
        let mut channels = self.channels.lock();
        channels.open.retain(|(peer, _), _| *peer != node);
        channels.addresses.remove(&node);
    }

    /// Sets the latest known addresses. They override the addresses in the Raft membership, which are stale for a node
    /// that moved while there was no leader. A wrong address is harmless, because TLS verifies the peer's identity.
    pub fn set_addresses(&self, addresses: BTreeMap<u64, String>) {
        if let Some(peer_relays) = &self.peer_relays {
            peer_relays.members().set_addresses(addresses.clone());
        }
        self.channels.lock().addresses = addresses;
    }

    #[cfg(test)]
    pub(super) const fn peer_relays(&self) -> Option<&Arc<PeerRelays>> {
        self.peer_relays.as_ref()
    }

    /// Returns the addresses set by `set_addresses`.
    pub(super) fn addresses(&self) -> BTreeMap<u64, String> {
        self.channels.lock().addresses.clone()
    }

    /// Returns the latest known address of a member.
    pub(crate) fn address_of(&self, node: u64) -> Option<String> {
        self.channels.lock().addresses.get(&node).cloned()
    }

    /// Whether a new connection to `node` succeeds without a peer relay. The caller limits the time.
    pub(crate) async fn connects_directly(&self, node: u64, address: &str) -> bool {
        let tls = self.keys.current();
        let name = NodeName { node, cluster: tls.name.cluster };
        connect(address, name.server_name(), Arc::clone(&tls.client)).await.is_ok()
    }

    /// Returns the progress of the connection to `target`: when a part of a large message last arrived over it.
    pub(crate) fn progress(&self, target: &Target) -> Progress {
        self.link(target).progress
    }

    /// Returns the progress of the log entries that this node sends and receives.
    pub(crate) const fn replication(&self) -> &Progress {
        &self.replication
    }

    /// Makes a unary call, which times out after `within` without progress.
    pub(crate) async fn call(
        &self,
        target: &Target,
        method: Method,
        message: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        if message.len() > method.max_request_bytes() {
            return Err(CallError::TooLarge { bytes: message.len(), max: method.max_request_bytes() });
        }
        // The request has no gRPC deadline, because that would limit the total time. None is needed: the server stops
        // its handler when this call is dropped.
        let request = self.build_request(target, message);
        let mut grpc = self.grpc(target, method);
        let response = async {
            grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
            grpc.unary(request, PathAndQuery::from_static(method.path()), RawCodec).await
        };
        let connection = self.progress(target);
        // A forwarded write is answered only after replication, so progress in replication also extends its timeout.
        let sources: &[&Progress] =
            if method.awaits_replication() { &[&connection, &self.replication] } else { &[&connection] };
        match progress::timeout(sources, within, response).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(CallError::from_status(&status)),
            Err(_elapsed) => Err(CallError::TimedOut { within }),
        }
    }

    /// Opens a bidirectional stream. `within` applies only to opening it; the caller must apply [`progress::timeout`]
    /// to the responses.
    pub(crate) async fn stream(
        &self,
        target: &Target,
        method: Method,
        messages: impl Stream<Item = Bytes> + Send + 'static,
        within: Duration,
    ) -> Result<ResponseStream, CallError> {
        let request = self.build_request(target, messages);
        let mut grpc = self.grpc(target, method);
        let responses = async {
            grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
            grpc.streaming(request, PathAndQuery::from_static(method.path()), RawCodec).await
        };
        match progress::timeout(&[&self.progress(target)], within, responses).await {
            Ok(Ok(responses)) => Ok(response_stream(responses.into_inner())),
            Ok(Err(status)) => Err(CallError::from_status(&status)),
            Err(_elapsed) => Err(CallError::TimedOut { within }),
        }
    }

    /// Adds the headers that name the cluster, the sender, the receiver and any regional group.
    fn build_request<T>(&self, target: &Target, message: T) -> Request<T> {
        let local_name = self.keys.current().name;
        let mut request = Request::new(message);
        CallHeader { cluster: local_name.cluster, from: local_name.node, to: target.node }
            .write(request.metadata_mut());
        if let Some(group) = self.group {
            request.metadata_mut().insert(GROUP_HEADER, group.into());
        }
        request
    }

    fn grpc(&self, target: &Target, method: Method) -> Grpc<Channel> {
        Grpc::new(self.link(target).channel)
            .max_decoding_message_size(MAX_RESPONSE_BYTES)
            .max_encoding_message_size(method.max_request_bytes())
    }

    /// Returns the link to `target`. Opens a new one if there is none, or if the node's address has changed.
    fn link(&self, target: &Target) -> Link {
        let mut channels = self.channels.lock();
        let address = channels.addresses.get(&target.node).unwrap_or(&target.address).clone();
        let key = (target.node, target.lane);
        if let Some(open) = channels.open.get(&key)
            && open.address == address
        {
            return open.link.clone();
        }

        let progress = Progress::default();
        // Whatever moves on a connection for log entries also counts as progress in replication.
        if target.lane == Lane::Log {
            progress.include_in(&self.replication);
        }
        let channel = self.open(target, address.clone(), progress.clone());
        let link = Link { channel, progress };
        channels.open.insert(key, OpenLink { address, link: link.clone() });
        link
    }

    /// Creates a channel that connects on the first call.
    fn open(&self, target: &Target, address: String, progress: Progress) -> Channel {
        let connector = Connector {
            keys: self.keys.clone(),
            node: target.node,
            lane: target.lane,
            address,
            peer_relays: self.peer_relays.clone(),
            last_error: Arc::default(),
            missing: Arc::clone(&self.missing),
            round_trips: Arc::clone(&self.round_trips),
            attempts: Arc::default(),
            progress,
        };
        // The URI is a placeholder: `Connector` has the address and performs TLS, so tonic must see "http".
        Endpoint::from_static("http://node")
            .buffer_size(MAX_QUEUED_CALLS)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(HYPER_PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .connect_with_connector_lazy(connector)
    }
}

/// The responses of a streaming call. The stream ends after the first error.
pub(crate) type ResponseStream = stream::BoxStream<'static, Result<Bytes, CallError>>;

fn response_stream(responses: Streaming<Bytes>) -> ResponseStream {
    // The state becomes `None` after an error, which ends the stream.
    let responses = stream::unfold(Some(responses), |responses| async move {
        let mut responses = responses?;
        match responses.message().await.transpose()? {
            Ok(response) => Some((Ok(response), Some(responses))),
            Err(status) => Some((Err(CallError::from_status(&status)), None)),
        }
    });
    responses.boxed()
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Peers(of {:?})", self.keys)
    }
}

#[cfg(test)]
#[path = "client_test.rs"]
mod tests;
