//! Carries gossip over the TCP connections between nodes, where UDP does not get through.
//!
//! A *tunnel* is a stream of datagrams to one node. Either side can open it, and both send on it, so it also works if
//! calls get through in one direction only. The datagrams are the same as on UDP, and may be lost too.
//!
//! chitchat knows only socket addresses. It reaches a node's tunnel at an address that stands for the node's ID.

use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::view::NodeId;
use crate::transport::handlers::Messages;
use crate::transport::{Handlers, Lane, Method, Peers, Target};

/// The upper half of a tunnel's address: `100::/64`, which RFC 6666 reserves for discarding. The lower half is the ID.
const ADDRESS_PREFIX: u64 = 0x0100 << 48;
/// A tunnel is closed if it does not open, or nothing arrives, for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The datagrams that may wait in one tunnel, and those that may wait for chitchat. Further ones are dropped.
const MAX_OUTGOING: usize = 8;
const MAX_INCOMING: usize = 256;

/// The address at which chitchat reaches `node` through a tunnel.
pub(crate) fn address_of(node: NodeId) -> SocketAddr {
    let ip = Ipv6Addr::from_bits(u128::from(ADDRESS_PREFIX) << 64 | u128::from(node));
    SocketAddr::from((ip, 1))
}

/// The inverse of [`address_of`]. `None` for a real address.
pub(super) fn node_at(address: SocketAddr) -> Option<NodeId> {
    let SocketAddr::V6(address) = address else { return None };
    let node = address.ip().to_bits() ^ (u128::from(ADDRESS_PREFIX) << 64);
    NodeId::try_from(node).ok()
}

/// A node's tunnels. Clones share them.
#[derive(Clone)]
pub(crate) struct Tunnels(Arc<Inner>);

struct Inner {
    peers: Peers,
    outgoing: Mutex<BTreeMap<NodeId, mpsc::Sender<Bytes>>>,
    arrived: mpsc::Sender<(NodeId, Bytes)>,
    incoming: tokio::sync::Mutex<mpsc::Receiver<(NodeId, Bytes)>>,
}

impl Tunnels {
    /// Registers the handler for the tunnels that other nodes open.
    pub(crate) fn serve(peers: Peers, handlers: &mut Handlers) -> Self {
        let (arrived, incoming) = mpsc::channel(MAX_INCOMING);
        let inner = Inner { peers, outgoing: Mutex::default(), arrived, incoming: incoming.into() };
        let tunnels = Self(Arc::new(inner));
        handlers.streaming_with(Method::Gossip, tunnels.clone(), |tunnels, caller, datagrams| async move {
            let outgoing = tunnels.register(caller.node);
            tokio::spawn(async move { tunnels.deliver(caller.node, datagrams).await });
            Ok(outgoing.map(Ok).boxed() as Messages)
        });
        tunnels
    }

    /// Sends a datagram, and opens a tunnel for it if there is none.
    pub(super) fn send(&self, node: NodeId, datagram: Bytes) {
        let is_open = self.0.outgoing.lock().get(&node).is_some_and(|tunnel| !tunnel.is_closed());
        if !is_open && let Some(address) = self.0.peers.address_of(node) {
            let target = Target { node, address, lane: Lane::Control };
            tokio::spawn(self.clone().open(target, self.register(node)));
        }
        if let Some(tunnel) = self.0.outgoing.lock().get(&node) {
            let _may_be_lost = tunnel.try_send(datagram);
        }
    }

    /// Waits for a datagram, and returns it with its sender. Cancel-safe.
    pub(super) async fn receive(&self) -> (NodeId, Bytes) {
        self.0.incoming.lock().await.recv().await.expect("`Inner` has the sender")
    }

    /// Makes the returned stream the one that carries the datagrams for `node`.
    fn register(&self, node: NodeId) -> impl Stream<Item = Bytes> + use<> {
        let (sender, mut receiver) = mpsc::channel(MAX_OUTGOING);
        let mut outgoing = self.0.outgoing.lock();
        outgoing.retain(|_, tunnel| !tunnel.is_closed());
        outgoing.insert(node, sender);
        stream::poll_fn(move |cx| receiver.poll_recv(cx))
    }

    async fn open(self, target: Target, outgoing: impl Stream<Item = Bytes> + Send + 'static) {
        // The connection may keep `outgoing` after the call has ended, so it is ended along with this function.
        let (_is_running, ended) = tokio::sync::oneshot::channel::<()>();
        let outgoing = outgoing.take_until(ended);
        match self.0.peers.stream(&target, Method::Gossip, outgoing, IDLE_TIMEOUT).await {
            Ok(datagrams) => self.deliver(target.node, datagrams).await,
            Err(error) => tracing::debug!(node = target.node, "cannot gossip over TCP: {error}"),
        }
    }

    /// Passes a tunnel's datagrams on to chitchat, until the tunnel ends or is idle.
    async fn deliver<E>(&self, node: NodeId, mut datagrams: impl Stream<Item = Result<Bytes, E>> + Unpin) {
        while let Ok(Some(Ok(datagram))) = timeout(IDLE_TIMEOUT, datagrams.next()).await {
            let _may_be_lost = self.0.arrived.try_send((node, datagram));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tunnels_address_names_a_node() {
        for node in [0, 1, 70_000, u64::MAX] {
            assert_eq!(node_at(address_of(node)), Some(node));
        }
        for real in ["10.0.0.1:1976", "[::1]:1976", "[fd00::7]:1976", "[100:0:0:1::7]:1"] {
            assert_eq!(node_at(real.parse().unwrap()), None, "{real}");
        }
    }
}
