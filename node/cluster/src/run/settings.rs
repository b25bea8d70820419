//! The startup settings of a node, and its cluster port.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use crate::identity::token::JoinToken;
use crate::identity::wrapping::Wrapping;
use crate::state::cluster::FORMAT;

/// Maximum number of retries to find a port that is free for both TCP and UDP.
const MAX_BIND_RETRIES: usize = 32;

/// The startup settings of a node.
#[derive(Debug)]
pub struct Settings {
    /// The directory for the node's durable data.
    pub data: PathBuf,
    /// The keys that protect the secrets in that directory.
    pub wrapping: Wrapping,
    /// The listener for connections from other nodes.
    pub listener: ClusterListener,
    /// Nodes of the cluster to join, as `host:port`. If empty, the node bootstraps a new cluster. An existing member
    /// uses these addresses only to discover peers.
    pub join: Vec<String>,
    /// How long a new node retries the addresses in `join`.
    pub join_timeout: Duration,
    /// The token that authorizes the join.
    pub token: Option<JoinToken>,
    /// The desired number of voters, or `None` to leave it unchanged.
    pub voters: Option<u8>,
    /// Whether this node stays a learner, which serves traffic and never votes.
    pub stays_learner: bool,
    /// Whether this node disables the regional group of its region.
    pub wants_no_group: bool,
    /// Whether this node prevents upgrades of the data format, so that a rollback stays possible.
    pub keep_format: bool,
    /// The node's display name.
    pub name: String,
    /// The node's region.
    pub region: String,
    /// The node's zone: a failure domain within the region.
    pub zone: String,
    /// The address of the node's admin API.
    pub admin: String,
    /// The program's version.
    pub version: String,
}

impl Settings {
    /// The usual `join_timeout`. It is long enough for nodes that start together to find each other.
    pub const JOIN_TIMEOUT: Duration = Duration::from_mins(2);

    /// The newest data format that this node agrees to upgrade to; 0 if it agrees to none.
    pub(super) const fn max_format(&self) -> u32 {
        if self.keep_format { 0 } else { FORMAT }
    }
}

/// The bound cluster port: TCP for RPCs, and the UDP port with the same number for gossip.
#[derive(Debug)]
pub struct ClusterListener {
    pub(super) tcp: TcpListener,
    pub(super) udp: UdpSocket,
    pub(super) listen: SocketAddr,
    pub(super) advertise: Option<String>,
}

impl ClusterListener {
    /// Binds the port; 0 selects a free one. `advertise` is the `host:port` that peers connect to, if it differs from
    /// `listen`.
    pub fn bind(listen: SocketAddr, advertise: Option<String>) -> io::Result<Self> {
        let mut retries = 0;
        loop {
            let listener = TcpListener::bind(listen)?;
            let bound = listener.local_addr()?;
            match UdpSocket::bind(bound) {
                Ok(udp) => {
                    udp.set_nonblocking(true)?;
                    listener.set_nonblocking(true)?;
                    return Ok(Self { tcp: listener, udp, listen: bound, advertise });
                }
                Err(_in_use) if listen.port() == 0 && retries < MAX_BIND_RETRIES => retries += 1,
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the `host:port` that peers connect to.
    pub fn address(&self) -> Result<String, MissingAdvertiseAddress> {
        match &self.advertise {
            Some(address) => Ok(address.clone()),
            None if self.listen.ip().is_unspecified() => Err(MissingAdvertiseAddress { listen: self.listen }),
            None => Ok(self.listen.to_string()),
        }
    }

    /// Whether the listener is bound to a loopback address.
    pub fn is_loopback(&self) -> bool {
        self.listen.ip().is_loopback()
    }
}

/// The node listens on all interfaces and has no advertised address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{listen} is a wildcard address: set the address that other nodes connect to, for example --advertise 10.0.0.1:{}",
    .listen.port()
)]
pub struct MissingAdvertiseAddress {
    listen: SocketAddr,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gossip_port_is_held_from_the_start() {
        let listener = ClusterListener::bind("127.0.0.1:0".parse().unwrap(), None).unwrap();
        assert_eq!(UdpSocket::bind(listener.listen).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
