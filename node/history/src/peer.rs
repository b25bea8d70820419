//! The requests that one node sends to another through [`tollgate_cluster::run::Node::peer_query`]. The receiving node
//! decodes and dispatches them in `node/src/wiring/peer_queries.rs`.
//!
//! Most are a single request and reply. Two are protocols of several steps, which their types describe:
//! [`HandoverRequest`] moves log files, and [`KeptRequest`] moves the conversations that nodes keep in memory.
//!
//! Released versions use these encodings, so they must not change. The query for a node's data format uses the same
//! channel, but the cluster crate handles it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tollgate_config::revocation::RevocationRequest;
use tollgate_ledger::cluster::{LedgerRequest, PREFIX};
use tollgate_logs::handover::{Chunk, Offer};

/// Identifies a capacity queue on all nodes.
pub type QueueId = u64;

/// The bytes of an `Owner`: a keyed hash of the consumer or team that stored data belongs to.
type OwnerBytes = [u8; 8];

/// A request from another node.
#[derive(Debug, Serialize, Deserialize)]
pub enum PeerRequest {
    /// A query for the node's ledger segments or logs. Encoded as [`PREFIX`] followed by JSON.
    #[serde(skip)]
    Ledger(LedgerRequest),
    /// An MCP client's response to a server's request, sent to the node that waits for it. The receiving node replies
    /// `true` if it was waiting.
    #[serde(rename = "mcp_answer")]
    McpResponse(Box<RawValue>),
    /// A query for the refusals of one consumer or of all. Only version 0.1.0 sends it.
    #[serde(rename = "consumer")]
    Refusals(Option<String>),
    /// Spreads or confirms the revocation of an API key.
    #[serde(rename = "revocation")]
    Revocation(RevocationRequest),
    /// Asks a node that watches a Kubernetes cluster what promoting that cluster would change.
    #[serde(rename = "kubernetes_difference")]
    KubernetesDifference,
    /// Tells all nodes what an MCP client did. A node replies `true` if the notice concerned it.
    #[serde(rename = "mcp_notice")]
    McpNotice(McpNotice),
    /// Asks for the findings of `tollgate doctor` that depend on the node's flags.
    #[serde(rename = "doctor")]
    Doctor,
    /// Asks the node to probe its links to the other nodes, for `tollgate doctor`.
    #[serde(rename = "links")]
    Links,
    /// Fetches output items of earlier responses, which a client has referred to by ID.
    #[serde(rename = "items")]
    Items(ItemQuery),
    /// Asks which requests wait in the node's queues for provider capacity, so that all nodes order theirs alike.
    #[serde(rename = "capacity")]
    Capacity(Vec<QueueId>),
    /// Asks for an overview of the node's queues for provider capacity, for the admin API.
    #[serde(rename = "queues")]
    Queues,
    /// Asks which agent run the subagent with this session ID belongs to.
    #[serde(rename = "session")]
    Session(String),
    /// Sent by a node that leaves the cluster, to the node that takes over one of its log files.
    #[serde(rename = "handover")]
    Handover(HandoverRequest),
    /// Sent back to the leaving node, to fetch a chunk of that file. The reply is the bytes, or empty after an error.
    #[serde(rename = "handover_chunk")]
    HandoverChunk(ChunkQuery),
    /// Fetches, deletes or hands over the conversations that nodes keep for `previous_response_id`.
    #[serde(rename = "kept")]
    Kept(KeptRequest),
}

/// A request about the Responses API conversations that nodes keep in memory (see `kept`).
///
/// A *turn* is one request with its response. It is kept as two *halves*, the input and the output, and each half names
/// the half before it. `owners` are the client's consumer and team, and only their turns are found.
///
/// A long result is fetched in *pages*: the sender repeats the request with the next byte `offset`, until it gets a
/// page that is not full.
#[derive(Debug, Serialize, Deserialize)]
pub enum KeptRequest {
    /// A client continues a conversation that the sender lacks. Fetches the half `id` and the halves before it.
    #[serde(rename = "Parts")]
    Halves { owners: Vec<OwnerBytes>, id: String, offset: usize },
    /// A client deletes the turn `id`. The receiving node replies `true` if it had the turn.
    Delete { owners: Vec<OwnerBytes>, id: String },
    /// The sender is stopping, and offers what it keeps. The receiving node fetches that with `Page` requests, and
    /// then replies `true`.
    TakeOver(KeptOffer),
    /// Sent back during a `TakeOver` or a `Keep`, to fetch one page of the transfer.
    Page {
        offset: usize,
        #[serde(default)]
        transfer: u64,
    },
    /// Like [`PeerRequest::Items`], but the result says whose each item is. Older releases reply with nothing.
    Items(ItemQuery),
    /// Asks what the receiving node may keep. Older releases reply with nothing.
    Policy,
    /// Like `TakeOver`, for new entries that residency forbids the sender to keep.
    Keep { from: u64, transfer: u64 },
}

/// A stopping node's offer to hand over the conversations that it keeps.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct KeptOffer {
    /// The ID of the stopping node.
    pub(crate) from: u64,
    /// Like the field of the same name in [`HandoverRequest`].
    pub(crate) erasures: u64,
    /// Identifies the offered entries. Older releases neither send nor read it.
    #[serde(default)]
    pub(crate) transfer: u64,
}

/// One step in passing a log file from a node that leaves the cluster to one that stays. The leaving node sends the
/// steps one by one, and gets a [`HandoverReply`] for each.
#[derive(Debug, Serialize, Deserialize)]
pub struct HandoverRequest {
    /// The ID of the leaving node.
    pub(crate) from: u64,
    /// How many erasures (runs of `tollgate pseudonymize`) the sender has applied to the data. A receiver that has
    /// applied more refuses the data, because it may name a person who has since been erased.
    pub(crate) erasures: u64,
    /// Describes the file.
    pub(crate) offer: Offer,
    pub(crate) step: HandoverStep,
}

/// What the receiver of a log file must do, in this order.
#[derive(Debug, Serialize, Deserialize)]
pub enum HandoverStep {
    /// Prepare to receive the file, or decline it.
    Begin,
    /// Fetch this chunk with a [`ChunkQuery`]. The step is repeated for each chunk.
    Fetch(Chunk),
    /// Add the complete file to the node's own logs.
    Install,
}

/// The outcome of a [`HandoverRequest`]. The texts say why the step was not taken.
#[derive(Debug, Serialize, Deserialize)]
pub enum HandoverReply {
    Done,
    /// The step can be repeated soon.
    Busy(String),
    /// The node cannot take this file, but may take others.
    Declined(String),
    Failed(String),
}

/// Asks a node that leaves for a chunk of the file that it has offered.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ChunkQuery {
    /// Identifies the file. It is the `transfer` of the [`Offer`].
    pub(crate) transfer: u64,
    pub(crate) chunk: Chunk,
}

/// Asks a node for some of the *items* that it keeps: elements of the `output` of a Responses API response. The result
/// is a JSON object that maps IDs to items, and the reply is one page of it (see [`KeptRequest`]).
#[derive(Debug, Serialize, Deserialize)]
pub struct ItemQuery {
    /// The client's consumer and team. Only their items are found.
    pub owners: Vec<OwnerBytes>,
    pub ids: Vec<String>,
    /// Where the page starts in the result. A page that is not full is the last.
    pub(crate) offset: usize,
}

/// Something that an MCP client did, and that any node may need to know.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum McpNotice {
    /// The client has cancelled the request with this JSON-RPC ID.
    Cancelled { session: String, request: String },
    /// The client has ended this session.
    SessionEnded(String),
}

impl PeerRequest {
    /// Fails for a request that only a newer version knows.
    pub fn decode(bytes: &[u8]) -> serde_json::Result<Self> {
        match bytes.strip_prefix(PREFIX.as_bytes()) {
            Some(query) => serde_json::from_slice(query).map(Self::Ledger),
            None => serde_json::from_slice(bytes),
        }
    }

    pub fn encode(&self) -> Bytes {
        match self {
            Self::Ledger(query) => query.encode(),
            Self::McpResponse(_)
            | Self::McpNotice(_)
            | Self::Items(_)
            | Self::Kept(_)
            | Self::Capacity(_)
            | Self::Queues
            | Self::Session(_)
            | Self::Handover(_)
            | Self::HandoverChunk(_)
            | Self::Refusals(_)
            | Self::Revocation(_)
            | Self::KubernetesDifference
            | Self::Links
            | Self::Doctor => serde_json::to_vec(self).expect("these variants are plain JSON").into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_encodings_are_unchanged() {
        let digest = format!("{:?}", [7; 32]).replace(' ', "");
        let search = r#"{"filters":[["kind","cut"]],"near_ms":null,"since_ms":1,"until_ms":2}"#;
        let key = r#"{"hash":"sha256:00","revision":9,"by":"a","node":"b","at_ms":1}"#;
        #[rustfmt::skip]
        let rows = [
            (r#"ledger:"Holds""#,                        "Ledger(Holds"),
            (&format!(r#"ledger:{{"Has":{digest}}}"#),       "Ledger(Has("),
            (&format!(r#"ledger:{{"Piece":[{digest},9]}}"#), "Ledger(Piece("),
            (&format!(r#"ledger:{{"Incidents":{search}}}"#), "Ledger(Incidents("),
            (r#"{"mcp_answer":{"id":"a","result":{}}}"#, "McpResponse("),
            (r#"{"consumer":"a/b"}"#,                    "Refusals(Some("),
            (r#"{"consumer":null}"#,                     "Refusals(None"),
            (&format!(r#"{{"revocation":{{"add":{key}}}}}"#), "Revocation(Add("),
            (r#"{"revocation":"list"}"#,                 "Revocation(List"),
            (r#"{"revocation":{"confirm":9}}"#,          "Revocation(Confirm("),
        ];
        for (bytes, variant) in rows {
            let request = PeerRequest::decode(bytes.as_bytes()).unwrap();
            assert!(format!("{request:?}").starts_with(variant), "{bytes}: {request:?}");
            assert_eq!(request.encode(), bytes);
        }
        for unknown in [r#"ledger:"Newer""#, r#"{"newer":1}"#, ""] {
            assert!(PeerRequest::decode(unknown.as_bytes()).is_err(), "{unknown}");
        }
    }
}
