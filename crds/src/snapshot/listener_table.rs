//! Selects the listener for a request: among the listeners on its port, the one with the most specific hostname. Routes
//! attached only to other listeners are not considered.
//!
//! A node opens a port for each listener, and also has a listen address of its own, the *node address*. If no listener
//! uses the port of the node address, that address serves the listeners of all ports.

use std::collections::HashMap;
use std::fmt;

use foldhash::fast::RandomState;

use super::host::HostMap;
use super::{HostPattern, Listener, Protocol, Snapshot};

/// An index into [`Snapshot::listeners`].
pub type ListenerId = usize;

/// The port and protocol on which a client connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct InboundPort {
    /// The port that the client connected to.
    pub port: u16,
    /// The protocol of the connection.
    pub protocol: Protocol,
    /// Whether the client connected to the node's own listen address. If no listener uses that port, the address serves
    /// the listeners of all ports. If several of those have the same hostname, the first listener is used.
    pub is_node_address: bool,
}

/// Where the connections of a listener arrive at a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerAddress {
    /// At the listener's port and at the node's own address, together with those of other Gateways.
    Shared,
    /// Only at this port, to which the Gateway's own Service forwards. `None` until a port is assigned.
    Own(Option<u16>),
}

/// An index of the listeners by port and host.
#[derive(Debug, Default)]
pub struct ListenerTable {
    /// The listeners on each port that a node opens. If several have the same hostname, the first one is kept.
    by_port: HashMap<(u16, Protocol), HostMap<Option<ListenerId>>, RandomState>,
    /// The listeners that the node's own listen address serves, whatever their port.
    node_address: HashMap<Protocol, HostMap<Option<ListenerId>>, RandomState>,
}

/// Formats a list of listener IDs.
pub(super) struct ListenerIds<'a>(pub(super) &'a [ListenerId]);

impl ListenerTable {
    /// Indexes the listeners. Those from `first_tenant` on belong to tenants, which are the Kubernetes namespaces that
    /// are not part of the platform.
    pub(crate) fn new(listeners: &[Listener], first_tenant: ListenerId) -> Self {
        let mut table = Self::default();
        for (listener_id, listener @ Listener { protocol, hostname, .. }) in listeners.iter().enumerate() {
            let Some(port) = listener.node_port() else { continue };
            let by_host = table.by_port.entry((port, *protocol)).or_default();
            by_host.entry(hostname.as_ref()).get_or_insert(listener_id);

            // A listener behind its Gateway's own Service is reachable only at its own port.
            if listener.address != ListenerAddress::Shared {
                continue;
            }
            // So is a tenant's listener that would take requests from an earlier listener at the node address.
            let is_tenant = listener_id >= first_tenant;
            let is_shadowed = |earlier: &Listener| {
                earlier.address == ListenerAddress::Shared && listener.would_shadow(earlier)
            };
            if is_tenant && listeners[..listener_id].iter().any(is_shadowed) {
                continue;
            }
            let by_host = table.node_address.entry(*protocol).or_default();
            by_host.entry(hostname.as_ref()).get_or_insert(listener_id);
        }
        table
    }

    /// Returns the listener that serves `host` (lowercase, without a port).
    pub fn find(&self, inbound: InboundPort, host: &str) -> Option<ListenerId> {
        self.listeners_at(inbound)?.matching(host).find_map(|(_, listener_id)| *listener_id)
    }

    /// The listeners that serve a connection, by host. The listeners on its port win over those of the node address.
    fn listeners_at(
        &self,
        InboundPort { port, protocol, is_node_address }: InboundPort,
    ) -> Option<&HostMap<Option<ListenerId>>> {
        match self.by_port.get(&(port, protocol)) {
            Some(by_host) => Some(by_host),
            None if is_node_address => self.node_address.get(&protocol),
            None => None,
        }
    }
}

impl Listener {
    /// The port that a node opens for the listener.
    pub const fn node_port(&self) -> Option<u16> {
        match self.address {
            ListenerAddress::Shared => Some(self.port),
            ListenerAddress::Own(port) => port,
        }
    }

    /// The `InboundPort` of a connection to the listener's `node_port`.
    pub fn inbound(&self) -> Option<InboundPort> {
        Some(InboundPort { port: self.node_port()?, protocol: self.protocol, is_node_address: false })
    }

    /// Whether this listener, on the same port, would take requests from `earlier` in another namespace. It does if
    /// `earlier` accepts any host, or if its hostname covers this listener's, as `*.example.com` covers
    /// `a.example.com`.
    pub(crate) fn would_shadow(&self, earlier: &Self) -> bool {
        let is_covered =
            |pattern: &HostPattern| self.hostname.as_ref().is_some_and(|own| pattern.covers(own));
        self.protocol == earlier.protocol
            && self.gateway.namespace != earlier.gateway.namespace
            && earlier.hostname.as_ref().is_none_or(is_covered)
    }
}

impl Snapshot {
    /// Returns the listener that serves `host` (lowercase, without a port).
    pub fn find_listener(&self, inbound: InboundPort, host: &str) -> Option<ListenerId> {
        self.listener_table.find(inbound, host)
    }

    /// Whether every listener is reachable through the node's own listen address on the given port.
    pub fn serves_all_listeners_at(&self, node_port: u16) -> bool {
        (0..self.listeners.len()).all(|listener| self.is_reachable(listener, node_port, Some(node_port)))
    }

    /// Whether a listener is reachable at a port of a node whose own address has `own_port`.
    pub fn is_reachable(&self, listener: ListenerId, port: u16, own_port: Option<u16>) -> bool {
        let Listener { protocol, hostname, .. } = &self.listeners[listener];
        let inbound = InboundPort { port, protocol: *protocol, is_node_address: own_port == Some(port) };
        let Some(by_host) = self.listener_table.listeners_at(inbound) else { return false };
        let selected = by_host.get(hostname.as_ref()).copied().flatten();
        selected == Some(listener)
    }
}

impl fmt::Display for ListenerIds<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        write!(f, "listener {}", numbers.join(", "))
    }
}
