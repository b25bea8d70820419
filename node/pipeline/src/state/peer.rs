//! The requests that nodes send each other through [`tollgate_cluster::run::Node::peer_query`].
//!
//! Released versions use these encodings, so they must not change. The query for a node's data format uses the same
//! channel, but the cluster crate handles it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tollgate_config::revocation::RevocationRequest;
use tollgate_ledger::cluster::{LedgerRequest, PREFIX};
use tollgate_logs::handover::{Chunk, Offer};

/// A request from another node.
#[derive(Debug, Serialize, Deserialize)]
pub enum PeerRequest {
    /// A query for segments or incidents. Encoded as [`PREFIX`] followed by JSON.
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
    /// Asks a watcher what promoting its Kubernetes cluster would change.
    #[serde(rename = "kubernetes_difference")]
    KubernetesDifference,
    /// The receiving node replies `true` if the notice concerned it.
    #[serde(rename = "mcp_notice")]
    McpNotice(McpNotice),
    /// Asks for the findings of `tollgate doctor` that depend on the node's flags.
    #[serde(rename = "doctor")]
    Doctor,
    /// Fetches output items that a client refers to.
    #[serde(rename = "items")]
    Items(ItemQuery),
    /// Fetches the reports about these queues for provider capacity.
    #[serde(rename = "capacity")]
    Capacity(Vec<u64>),
    /// Asks for the state of all queues for provider capacity.
    #[serde(rename = "queues")]
    Queues,
    /// Asks for the agent run that a subagent belongs to.
    #[serde(rename = "session")]
    Session(String),
    /// Asks the receiving node for one step in taking over a log file of a node that leaves.
    #[serde(rename = "handover")]
    Handover(HandoverRequest),
    /// Fetches a chunk of that file. The response is its bytes, or empty after an error.
    #[serde(rename = "handover_chunk")]
    HandoverChunk(ChunkQuery),
    /// Concerns the turns that nodes keep for `previous_response_id`.
    #[serde(rename = "kept")]
    Kept(KeptRequest),
}

/// A request about kept turns. `owners` are those whose turns the client may use.
#[derive(Debug, Serialize, Deserialize)]
pub enum KeptRequest {
    /// Fetches a page of the part `id` and of the parts before it.
    Parts { owners: Vec<[u8; 8]>, id: String, offset: usize },
    /// The receiving node replies `true` if it had the turn.
    Delete { owners: Vec<[u8; 8]>, id: String },
    /// The receiving node replies `true` when it has fetched all entries.
    TakeOver(KeptOffer),
    /// Fetches a page of the entries that the node has offered.
    Page { offset: usize },
}

/// The offer of a node that stops.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct KeptOffer {
    pub(crate) from: u64,
    /// The number of erasures that it has applied to its entries.
    pub(crate) erasures: u64,
}

/// One step in passing a log file to another node. The response is a [`HandoverReply`].
#[derive(Debug, Serialize, Deserialize)]
pub struct HandoverRequest {
    /// The node that leaves.
    pub(crate) from: u64,
    /// The number of erasures that it has applied to the file.
    pub(crate) erasures: u64,
    pub(crate) offer: Offer,
    pub(crate) step: HandoverStep,
}

/// The steps of a handover, in their order.
#[derive(Debug, Serialize, Deserialize)]
pub enum HandoverStep {
    Begin,
    Fetch(Chunk),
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
    pub(crate) transfer: u64,
    pub(crate) chunk: Chunk,
}

/// Asks a node for some of its items. The result is a JSON object that maps IDs to items, and the reply is one page of
/// it.
#[derive(Debug, Serialize, Deserialize)]
pub struct ItemQuery {
    pub owners: Vec<[u8; 8]>,
    pub ids: Vec<String>,
    /// Where the page starts in the result. A page that is not full is the last.
    pub(crate) offset: usize,
}

/// Something that an MCP client did, and that any node may need to know.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum McpNotice {
    Cancelled { session: String, request: String },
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
