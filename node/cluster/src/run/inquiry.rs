//! Queries other nodes for data that is not in the replicated state. Time and response size are limited, and the result
//! lists the nodes that did not respond.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};

use crate::raft::replica::Replica;
use crate::transport::{CallError, Handlers, Lane, Method, Peers, Refusal, Target};

/// Maximum size of a response.
const MOST_ANSWER_BYTES: usize = 1 << 20;
/// Maximum number of nodes that are queried concurrently.
const AT_ONCE: usize = 32;
/// Asks for the newest data format that a node accepts; the response is a decimal number. Released versions send and expect
/// exactly these bytes.
pub(super) const FORMAT_QUERY: &[u8] = br#"ledger:"Format""#;

/// Computes this node's response to a query.
pub type Knows = Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;

/// Sends queries to other nodes and serves theirs.
#[derive(Clone)]
pub struct Inquiry {
    peers: Peers,
    replica: Replica,
    knows: Arc<OnceLock<Knows>>,
}

/// The result of querying one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
    /// The node's id.
    pub node: u64,
    /// The node's display name.
    pub name: String,
    /// The node's response, or the error of the call.
    pub answer: Result<Bytes, CallError>,
}

impl Inquiry {
    /// Creates an instance without a handler. It refuses queries until `set_handler` is called.
    pub fn new(peers: Peers, replica: Replica) -> Self {
        Self { peers, replica, knows: Arc::default() }
    }

    /// Registers the RPC that serves queries. `format` is the newest data format that this node accepts.
    pub fn serve(&self, handlers: &mut Handlers, format: u32) {
        let knows = Arc::clone(&self.knows);
        handlers.once(Method::Inquire, move |_caller, question| {
            let knows = Arc::clone(&knows);
            async move {
                if question == FORMAT_QUERY && knows.get().is_some() {
                    return Ok(Bytes::from(format.to_string()));
                }
                // The handler may read from disk.
                let answer = tokio::task::spawn_blocking(move || knows.get().map(|knows| knows(&question)));
                match answer.await.map_err(Refusal::failed)? {
                    Some(answer) if answer.len() <= MOST_ANSWER_BYTES => Ok(Bytes::from(answer)),
                    Some(answer) => Err(Refusal::Failed {
                        why: format!("the response is too large: {} bytes", answer.len()),
                    }),
                    None => Err(Refusal::Busy { what: "this node is starting".to_owned() }),
                }
            }
        });
    }

    /// Sets the handler for queries from other nodes. Later calls are ignored.
    pub fn answer_with(&self, knows: Knows) {
        let _it_is_said_once = self.knows.set(knows);
    }

    /// Whether the program has finished starting, which it signals by calling `set_handler`.
    pub(super) fn is_ready(&self) -> bool {
        self.knows.get().is_some()
    }

    /// Queries one node for a large response. Uses the snapshot lane, so that urgent calls are not delayed.
    pub async fn fetch(
        &self,
        (node, address): (u64, String),
        question: Bytes,
        within: Duration,
    ) -> Result<Bytes, CallError> {
        self.peers
            .call(&Target { node, address, lane: Lane::Snapshot }, Method::Inquire, question, within)
            .await
    }

    /// Queries all other nodes, with a timeout of `within` for each.
    pub async fn ask(self, question: Bytes, within: Duration) -> Vec<Heard> {
        let here = self.peers.here();
        let others: Vec<_> = self.replica.look(|state| {
            let others = state.nodes().all().filter(|(id, _)| *id != here);
            others.map(|(id, known)| (id, known.member.clone())).collect()
        });
        let asked = others.into_iter().map(|(node, member)| {
            let (peers, question) = (self.peers.clone(), question.clone());
            async move {
                let target = Target { node, address: member.address, lane: Lane::Control };
                let answer = peers.call(&target, Method::Inquire, question, within).await;
                Heard { node, name: member.name, answer }
            }
        });
        stream::iter(asked).buffer_unordered(AT_ONCE).collect().await
    }
}

impl fmt::Debug for Inquiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Inquiry(of node {})", self.peers.here())
    }
}
