//! The destination of a call: a node and one of its connections.

/// One of the separate connections to a node. Large or slow traffic has its own connections, so that it cannot delay
/// heartbeats and cause an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Log entries.
    Log,
    /// Heartbeats and votes.
    Heartbeat,
    /// Snapshots.
    Snapshot,
    /// Proposals, reads, wallets, and gossip where UDP is blocked.
    Control,
    /// Client requests that another node serves. Several connections share them, because each can stay open for long.
    Relay(u8),
    /// Lookups in the response cache.
    Cache,
}

/// A node to call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The node id, which the peer's certificate must contain.
    pub node: u64,
    /// `host:port`. The host is resolved for each new connection.
    pub address: String,
    /// The connection to use.
    pub lane: Lane,
}
