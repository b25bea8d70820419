//! Selects the listener for a request: among the listeners on its port, the one with the most specific hostname. Routes
//! attached only to other listeners are not considered.

use std::collections::HashMap;
use std::fmt;

use foldhash::fast::RandomState;

use super::host::HostMap;
use super::{HostPattern, Listener, Protocol, Snapshot};

/// An index into [`Snapshot::listeners`].
pub type ListenerId = usize;

/// The port and protocol on which a client connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InboundPort {
    /// The port that the client connected to.
    pub port: u16,
    /// The protocol of the connection.
    pub protocol: Protocol,
    /// Whether the client connected to the node's own listen address. If no listener uses that port, the address serves
    /// the listeners of all ports. If several of those have the same hostname, the first listener is used.
    pub is_node_address: bool,
}

/// An index of the listeners by port and host.
#[derive(Debug, Default)]
pub struct ListenerTable {
    by_port: HashMap<(u16, Protocol), HostMap<Option<ListenerId>>, RandomState>,
    node_address: HashMap<Protocol, HostMap<Option<ListenerId>>, RandomState>,
}

/// Formats a list of listener IDs.
pub(super) struct ListenerIds<'a>(pub(super) &'a [ListenerId]);

impl ListenerTable {
    /// Indexes the listeners. Those from `first_tenant` on belong to tenants.
    pub(crate) fn new(listeners: &[Listener], first_tenant: ListenerId) -> Self {
        let mut table = Self::default();
        for (listener_id, listener @ Listener { port, protocol, hostname, .. }) in
            listeners.iter().enumerate()
        {
            let by_host = table.by_port.entry((*port, *protocol)).or_default();
            by_host.entry(hostname.as_ref()).get_or_insert(listener_id);
            if listener_id >= first_tenant
                && listeners[..listener_id].iter().any(|one| listener.would_shadow(one))
            {
                continue; // It is reachable only at its own port.
            }
            let by_host = table.node_address.entry(*protocol).or_default();
            by_host.entry(hostname.as_ref()).get_or_insert(listener_id);
        }
        table
    }

    /// Returns the listener that serves `host` (lowercase, without a port).
    pub fn find(&self, inbound: InboundPort, host: &str) -> Option<ListenerId> {
        let InboundPort { port, protocol, is_node_address } = inbound;
        let fallback = || self.node_address.get(&protocol).filter(|_| is_node_address);
        let by_host = self.by_port.get(&(port, protocol)).or_else(fallback)?;
        by_host.matching(host).find_map(|(_, listener_id)| *listener_id)
    }
}

impl Listener {
    /// Whether this listener, on the same port, would take requests from `earlier` in another namespace.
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
        self.listeners.iter().enumerate().all(|(listener_id, Listener { port, protocol, hostname, .. })| {
            let serves_all_ports = || !self.listener_table.by_port.contains_key(&(node_port, *protocol));
            let first =
                || self.listener_table.node_address.get(protocol)?.get(hostname.as_ref()).copied().flatten();
            *port == node_port || (serves_all_ports() && first() == Some(listener_id))
        })
    }
}

impl fmt::Display for ListenerIds<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        write!(f, "listener {}", numbers.join(", "))
    }
}
