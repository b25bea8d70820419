//! Sends a request about the logs to the other nodes, without waiting for those that have stopped cleanly.

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use serde::de::DeserializeOwned;
use tollgate_cluster::gossip::view::ServingState;
use tollgate_ledger::cluster::{LedgerRequest, PeerResponse};

use super::History;

const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a request that rewrites files.
const REWRITE_TIMEOUT: Duration = Duration::from_mins(1);
/// The max number of nodes that are queried concurrently.
const MAX_CONCURRENT: usize = 32;

/// What the other nodes have responded.
pub struct LogResponses<T> {
    /// The response or the error of each node that should be running.
    pub running: Vec<PeerResponse<T>>,
    pub stopped: Vec<StoppedNode>,
}

/// A member that has stopped cleanly, and has not started again.
pub struct StoppedNode {
    pub node: u64,
    pub name: String,
}

struct Target {
    node: u64,
    name: String,
    address: String,
    is_stopped: bool,
}

impl<T> LogResponses<T> {
    /// One response for each node. A stopped node gets an error as its response.
    pub fn into_all(self) -> Vec<PeerResponse<T>> {
        let mut all = self.running;
        for StoppedNode { node, name } in self.stopped {
            all.push(PeerResponse { node, name, response: Err("it is stopped".to_owned()) });
        }
        all
    }
}

impl History {
    /// Sends a request to the other nodes, and collects their responses. Blocks.
    pub fn query_logs<T: DeserializeOwned>(&self, request: &LedgerRequest) -> io::Result<LogResponses<T>> {
        let rewrites = matches!(request, LedgerRequest::Pseudonymize(_) | LedgerRequest::PseudonymizeLogs(_));
        let timeout = if rewrites { REWRITE_TIMEOUT } else { SEARCH_TIMEOUT };
        let query = request.encode();

        let mut stopped = Vec::new();
        let mut calls = Vec::new();
        for target in self.other_members() {
            // A node that restarts without a quorum cannot record its start, but gossip shows it.
            if target.is_stopped && !self.is_serving(target.node) {
                stopped.push(StoppedNode { node: target.node, name: target.name });
                continue;
            }
            let peer_query = self.member.node.peer_query().clone();
            let query = query.clone();
            calls.push(async move {
                let response = peer_query.query((target.node, target.address.clone()), query, timeout).await;
                (target, response)
            });
        }
        let results =
            self.block_on(stream::iter(calls).buffer_unordered(MAX_CONCURRENT).collect::<Vec<_>>())?;

        let mut running = Vec::new();
        for (Target { node, name, is_stopped, .. }, response) in results {
            match response {
                Ok(bytes) => {
                    let decoded = serde_json::from_slice(&bytes);
                    let response = decoded.map_err(|_| "the node runs another version".to_owned());
                    running.push(PeerResponse { node, name, response });
                }
                // The node is recorded as stopped. It was asked only because gossip was out of date.
                Err(_) if is_stopped => stopped.push(StoppedNode { node, name }),
                Err(error) => running.push(PeerResponse { node, name, response: Err(error.to_string()) }),
            }
        }
        Ok(LogResponses { running, stopped })
    }

    /// Runs a task on the cluster's runtime, and blocks this thread until it ends.
    pub(super) fn block_on<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let (done, result) = mpsc::sync_channel(1);
        self.member.runtime().spawn(async move { drop(done.send(task.await)) });
        result.recv().map_err(|_| io::Error::other("this node is shutting down"))
    }

    fn other_members(&self) -> Vec<Target> {
        let own_id = self.member.node.id();
        self.cluster.with_state(|state| {
            let nodes = state.nodes();
            let others = nodes.all().filter(|(id, _)| *id != own_id);
            let targets = others.map(|(node, known)| Target {
                node,
                name: known.member.name.clone(),
                address: known.member.address.clone(),
                is_stopped: nodes.is_stopped(node),
            });
            targets.collect()
        })
    }

    fn is_serving(&self, node: u64) -> bool {
        let view = self.member.node.gossip().peers();
        view.borrow().get(&node).is_some_and(|peer| peer.status.serving_state == ServingState::Serving)
    }
}
