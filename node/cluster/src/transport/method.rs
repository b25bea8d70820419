//! All RPC methods between nodes, with their limits.

use std::time::Duration;

use tollgate_ratelimit::wire::MAX_COMMAND_BYTES;

use super::peer_relay::MAX_CHUNK_BYTES as MAX_PEER_RELAY_BYTES;

/// An RPC method between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Method {
    /// A stream of pipelined log entries, acknowledged in order.
    Append,
    /// A single `AppendEntries` request, used for heartbeats.
    AppendOnce,
    /// A candidate requests a vote.
    Vote,
    /// A node checks whether it could win an election.
    PreVote,
    /// A non-resumable snapshot transfer, from or to an older version.
    Snapshot,
    /// The leader transfers leadership to another node.
    TransferLeader,
    /// A proposal forwarded to the leader.
    Write,
    /// Returns the log id that a follower must apply before it serves a linearizable read.
    ReadIndex,
    /// A wallet's stream: batches to the leader, responses and notifications back.
    Wallet,
    /// A query for a node's local data.
    QueryPeer,
    /// A tunnel to a node that the caller cannot reach directly.
    PeerRelay,
    /// Measures the round-trip time. The response lists the voters that the responder cannot call.
    Ping,
    /// The leader tells a follower that it needs a snapshot.
    Offer,
    /// Downloads a snapshot, starting at a given chunk.
    Fetch,
    /// A client's request that this node must serve, with a stream of responses.
    Relay,
    /// Gossip datagrams in both directions, between nodes that UDP does not connect.
    Gossip,
    /// Asks a small limit's home to count a request.
    Count,
    /// One lookup in the response cache of another node, and then the response that it lacked.
    Cache,
}

/// The path of the join RPC, the only one that needs no client certificate.
pub(crate) const JOIN_PATH: &str = "/tollgate.Join/Join";
/// Maximum size of a join request.
pub(crate) const MAX_JOIN_BYTES: usize = 8 << 10;
/// Maximum size of any response: the response to the largest command, plus framing.
pub(crate) const MAX_RESPONSE_BYTES: usize = tollgate_ratelimit::wire::MAX_RESPONSE_BYTES + FRAMING_BYTES;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;
/// Allowance for the framing around the largest payload.
const FRAMING_BYTES: usize = 64 * KIB;

/// A method's gRPC path and its limits.
struct MethodSpec {
    path: &'static str,
    max_request_bytes: usize,
    deadline_s: u64,
}

impl Method {
    pub(crate) const ALL: [Self; 18] = [
        Self::Append,
        Self::AppendOnce,
        Self::Vote,
        Self::PreVote,
        Self::Snapshot,
        Self::TransferLeader,
        Self::Write,
        Self::ReadIndex,
        Self::Wallet,
        Self::QueryPeer,
        Self::PeerRelay,
        Self::Ping,
        Self::Offer,
        Self::Fetch,
        Self::Relay,
        Self::Gossip,
        Self::Count,
        Self::Cache,
    ];

    /// Returns the method with this gRPC path.
    pub(crate) fn from_path(path: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|method| method.path() == path)
    }

    /// Returns the gRPC path, which is also the method's name in logs and metrics.
    pub fn path(self) -> &'static str {
        self.spec().path
    }

    /// Maximum size of a request message.
    pub(crate) fn max_request_bytes(self) -> usize {
        self.spec().max_request_bytes
    }

    /// The server-side timeout for one response. The caller's own timeout is often shorter.
    pub(crate) fn deadline(self) -> Duration {
        Duration::from_secs(self.spec().deadline_s)
    }

    /// Whether the response waits until log entries are replicated.
    pub(super) fn awaits_replication(self) -> bool {
        self == Self::Write
    }

    /// Maximum time without progress on a stream. `None` for streams that may be idle; HTTP/2 pings detect a
    /// partition there.
    pub(crate) fn idle_timeout(self) -> Option<Duration> {
        matches!(self, Self::Snapshot | Self::Fetch).then_some(Duration::from_secs(30))
    }

    fn spec(self) -> MethodSpec {
        let (path, max_request_bytes, deadline_s) = match self {
            // At least one entry always fits, because no entry is larger than a command.
            Self::Append => ("/tollgate.Raft/Append", 32 * MIB, 30),
            Self::AppendOnce => ("/tollgate.Raft/AppendOnce", 32 * MIB, 10),
            Self::Vote => ("/tollgate.Raft/Vote", 4 * KIB, 10),
            Self::PreVote => ("/tollgate.Raft/PreVote", 4 * KIB, 10),
            Self::Snapshot => ("/tollgate.Raft/Snapshot", 2 * MIB, 30),
            Self::TransferLeader => ("/tollgate.Raft/TransferLeader", 4 * KIB, 10),
            Self::Write => ("/tollgate.Forward/Write", MAX_COMMAND_BYTES + FRAMING_BYTES, 30),
            Self::ReadIndex => ("/tollgate.Forward/ReadIndex", 4 * KIB, 10),
            Self::Wallet => ("/tollgate.Wallet/Batches", MAX_COMMAND_BYTES + FRAMING_BYTES, 30),
            Self::QueryPeer => ("/tollgate.Node/Inquire", 4 * KIB, 10),
            Self::PeerRelay => ("/tollgate.Node/Detour", MAX_PEER_RELAY_BYTES, 30),
            Self::Ping => ("/tollgate.Node/Ping", 4 * KIB, 10),
            Self::Offer => ("/tollgate.Raft/Offer", 2 * MIB, 10),
            Self::Fetch => ("/tollgate.Raft/Fetch", 2 * MIB, 30),
            Self::Relay => ("/tollgate.Node/Relay", 64 * MIB, 30),
            Self::Gossip => ("/tollgate.Node/Gossip", 64 * KIB, 10),
            Self::Count => ("/tollgate.Wallet/Count", MIB, 10),
            Self::Cache => ("/tollgate.Node/Cache", 32 * MIB + FRAMING_BYTES, 10),
        };
        MethodSpec { path, max_request_bytes, deadline_s }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_leads_to_its_method() {
        for method in Method::ALL {
            assert_eq!(Method::from_path(method.path()), Some(method));
        }
        assert_eq!(Method::from_path(JOIN_PATH), None, "members cannot call join");
        assert!(Method::Append.max_request_bytes() > MAX_COMMAND_BYTES + FRAMING_BYTES);
    }
}
