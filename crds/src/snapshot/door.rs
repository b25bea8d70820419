//! Selects the listener for a request: among the listeners on its port, the one with the most specific hostname. Routes
//! attached only to other listeners are not considered.

use std::collections::HashMap;
use std::fmt;

use super::host::ByHost;
use super::{Listener, Protocol, Snapshot};

/// An index into [`Snapshot::listeners`].
pub type Door = usize;

/// The port and protocol on which a client connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entrance {
    /// The port that the client connected to.
    pub port: u16,
    /// The protocol of the connection.
    pub protocol: Protocol,
    /// Whether this is the node's own listen address. If no listener uses its port, that address serves the listeners
    /// of all ports. Among listeners with the same hostname, it serves the first.
    pub is_own: bool,
}

/// An index of the listeners by port and host.
#[derive(Debug, Default)]
pub struct DoorTable {
    by_port: HashMap<(u16, Protocol), ByHost<Option<Door>>>,
    own: HashMap<Protocol, ByHost<Option<Door>>>,
}

/// Formats a list of listener IDs.
pub(super) struct Doors<'a>(pub(super) &'a [Door]);

impl DoorTable {
    pub(crate) fn new(listeners: &[Listener]) -> Self {
        let mut table = Self::default();
        for (door, Listener { port, protocol, hostname, .. }) in listeners.iter().enumerate() {
            let of_port = table.by_port.entry((*port, *protocol)).or_default();
            of_port.entry(hostname.as_ref()).get_or_insert(door);
            table.own.entry(*protocol).or_default().entry(hostname.as_ref()).get_or_insert(door);
        }
        table
    }

    /// Returns the listener that serves `host` (lowercase, without a port).
    pub fn find(&self, entrance: Entrance, host: &str) -> Option<Door> {
        let Entrance { port, protocol, is_own } = entrance;
        let own = || self.own.get(&protocol).filter(|_| is_own);
        let here = self.by_port.get(&(port, protocol)).or_else(own)?;
        here.near(host).find_map(|(_, door)| *door)
    }
}

impl Snapshot {
    /// Returns the listener that serves `host` (lowercase, without a port).
    pub fn door(&self, entrance: Entrance, host: &str) -> Option<Door> {
        self.doors.find(entrance, host)
    }

    /// Whether every listener is reachable through the node's own listen address on the given port.
    pub fn is_whole_at(&self, own: u16) -> bool {
        self.listeners.iter().enumerate().all(|(door, Listener { port, protocol, hostname, .. })| {
            let stands_for_all = || !self.doors.by_port.contains_key(&(own, *protocol));
            let first = || self.doors.own.get(protocol)?.get(hostname.as_ref()).copied().flatten();
            *port == own || (stands_for_all() && first() == Some(door))
        })
    }
}

impl fmt::Display for Doors<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        write!(f, "listener {}", numbers.join(", "))
    }
}
