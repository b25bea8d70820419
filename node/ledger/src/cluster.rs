//! Blocking access to the cluster for this crate's threads, and the ledger's requests between nodes.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tollgate_cluster::run::Node;
use tollgate_cluster::state::archive::Digest;
use tollgate_cluster::state::history::Record;
use tollgate_cluster::state::{Applied, Proposal, State};
use tollgate_logs::incidents::Search;
use tollgate_logs::pseudonym::Person;
use tollgate_logs::requests;
use tollgate_logs::session_spend::Subject;

/// The timeout of one call.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a call that rewrites files.
const REWRITE_TIMEOUT: Duration = Duration::from_mins(1);
/// Distinguishes ledger requests from other requests between nodes.
pub const PREFIX: &str = "ledger:";

/// A cluster node and the runtime that drives its connections.
#[derive(Clone)]
pub struct Cluster {
    /// The value that contains this process's `Node`. Use [`Cluster::node`] to read it.
    pub member: Arc<dyn AsRef<Node> + Send + Sync>,
    /// The node's runtime. This crate never blocks it.
    pub runtime: Handle,
}

/// A ledger request to a peer. An older version responds with an error or an unrelated response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LedgerRequest {
    /// Asks whether the peer has an intact copy of this segment.
    Has(Digest),
    /// Asks how many consecutive segments the peer has, starting with the first.
    Holds,
    /// Asks for a chunk of a segment, starting at an offset. The response is empty if the peer lacks the file.
    Piece(Digest, u64),
    /// Searches the peer's incidents.
    Incidents(Search),
    /// Pseudonymizes the peer's incidents, and waits until it has deleted replaced segments. The response is the number
    /// of changed incidents, or an error.
    Pseudonymize(Person),
    /// Pseudonymizes the peer's request log, and erases the person's stored prompts and responses. The response is the
    /// number of changed records and the number of erased entries, or an error.
    PseudonymizeLogs(Person),
    /// Searches the peer's request log.
    Requests(requests::Search),
    /// Asks whether the peer has content of the request with this ID.
    HasContent(String),
    /// Asks for a chunk of a request's encrypted content, starting at an offset. A chunk that is not full is the last.
    Content(String, usize),
    /// Asks for the peer's daily comparisons with providers' reports, without their lines.
    Checks,
    /// Asks for the agent sessions of this team, user or consumer that have spent the most in this hour.
    Sessions(Subject),
    /// Tells the peer that this hour's spend alert for the subject was delivered, so that a new leader does not repeat
    /// it.
    Alerted(Subject),
}

/// A peer's response.
pub struct PeerResponse<T> {
    /// The peer's ID.
    pub node: u64,
    /// The peer's name.
    pub name: String,
    /// The decoded response, or the error.
    pub response: Result<T, String>,
}

impl LedgerRequest {
    /// Encodes the request for the wire.
    pub fn encode(&self) -> Bytes {
        format!("{PREFIX}{}", serde_json::json!(self)).into()
    }
}

impl Cluster {
    /// This node.
    pub fn node(&self) -> &Node {
        (*self.member).as_ref()
    }

    /// Reads this node's replica. No Raft entry is applied during the call.
    pub fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.node().replica().with_state(read)
    }

    /// Appends a record to the history, which is part of the replicated state. Fails if an older member could not read
    /// it.
    pub fn record(&self, record: Record) -> Result<(), String> {
        if !self.with_state(State::keeps_history) {
            return Err(
                "the cluster uses data format 1 and cannot upgrade: a node is down, is outdated, or runs with --keep-format"
                    .to_owned(),
            );
        }
        self.write(Proposal::Record(record)).map(drop)
    }

    /// Submits a proposal and waits until the leader has applied it.
    pub fn write(&self, proposal: Proposal) -> Result<Applied, String> {
        let forward = self.node().forward().clone();
        let written = self.block_on(async move { forward.write(proposal, CALL_TIMEOUT).await })?;
        let applied = written.map_err(|error| error.to_string())?.applied;
        if let Applied::Refused(reason) = applied { Err(reason.to_string()) } else { Ok(applied) }
    }

    /// Waits until this node has applied all earlier writes.
    pub fn catch_up(&self) -> Result<(), String> {
        let forward = self.node().forward().clone();
        self.block_on(async move { forward.catch_up(CALL_TIMEOUT).await })?.map_err(|error| error.to_string())
    }

    /// Sends a request to all peers and collects their responses.
    pub fn broadcast<T: DeserializeOwned>(
        &self,
        request: &LedgerRequest,
    ) -> Result<Vec<PeerResponse<T>>, String> {
        let timeout =
            if matches!(request, LedgerRequest::Pseudonymize(_) | LedgerRequest::PseudonymizeLogs(_)) {
                REWRITE_TIMEOUT
            } else {
                CALL_TIMEOUT
            };
        let responses =
            self.block_on(self.node().peer_query().clone().query_all(request.encode(), timeout))?;
        let decode = |bytes: Bytes| {
            serde_json::from_slice(&bytes).map_err(|_| "the node runs another version".to_owned())
        };
        let decoded = responses.into_iter().map(|reply| PeerResponse {
            node: reply.node,
            name: reply.name,
            response: reply.response.map_err(|error| error.to_string()).and_then(decode),
        });
        Ok(decoded.collect())
    }

    /// Asks one peer, given by its ID and address, for a large response.
    pub fn fetch(&self, from: (u64, String), request: &LedgerRequest) -> Option<Bytes> {
        let peer_query = self.node().peer_query().clone();
        let request = request.encode();
        self.block_on(async move { peer_query.fetch(from, request, 2 * CALL_TIMEOUT).await }).ok()?.ok()
    }

    fn block_on<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, String> {
        let (done, result) = mpsc::sync_channel(1);
        self.runtime.spawn(async move { drop(done.send(task.await)) });
        result.recv().map_err(|_| "this node is shutting down".to_owned())
    }
}
