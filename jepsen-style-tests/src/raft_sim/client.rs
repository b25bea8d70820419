//! Submits client proposals: picks a node, follows redirects to the leader, and retries until a response arrives. A
//! retry can reach the log twice, but it carries the same ids, so the state machine counts the proposal once.

use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_ratelimit::time::Timestamp;

use super::types::SimTypes;
use super::world::{World, sleep, with_timeout};

/// The network address of clients. Client links are never partitioned, but they lose messages like any other link.
const CLIENT: u64 = 0;
/// The timeout of one attempt.
const TIMEOUT_MS: u64 = 1_500;

/// The result of one attempt.
enum Attempt {
    Committed(ClientWriteResponse<SimTypes>),
    /// The node is not the leader. Contains the leader, if the node knows it.
    NotLeader(Option<u64>),
    /// No response. The proposal may have been applied, may be applied later, or may be lost.
    Unknown,
}

/// Retries a proposal until a response arrives. Each attempt rebuilds the proposal with the clock of the target node.
/// Returns the log index and the result, or `None` once the run has found a violation.
pub(super) async fn propose(
    world: &World,
    proposal: impl Fn(Timestamp) -> Proposal + Sync,
) -> Option<(u64, Applied)> {
    let mut leader = None;
    while !world.has_failed() {
        // Follow the last redirect, or else try any node. If all nodes are down, wait for one to restart.
        let Some(node) = leader.take().or_else(|| random_node(world)) else {
            sleep(100).await;
            continue;
        };
        let request = proposal(world.clock(node));
        match submit(world, node, request.clone()).await {
            Attempt::Committed(response) => {
                // The log must have this very proposal at the position that the response names.
                let in_log = world.with(|world| world.observer.check_acknowledged(response.log_id, &request));
                world.check(in_log);
                return Some((response.log_id.index, response.data));
            }
            Attempt::NotLeader(known) => {
                leader = known;
                sleep(world.with_rng(|rng| rng.between(1, 60))).await;
            }
            Attempt::Unknown => {
                world.with(|world| world.stats.unknown += 1);
                sleep(world.with_rng(|rng| rng.between(1, 200))).await;
            }
        }
    }
    None
}

/// The id of a random running node, or `None` if all are down.
fn random_node(world: &World) -> Option<u64> {
    let up = world.all_running();
    if up.is_empty() {
        return None;
    }
    let (node, _) = up[world.with_rng(|rng| rng.index(up.len()))];
    Some(node)
}

/// Sends a proposal to a node once. `World::transmit` waits for a message's latency and returns whether it arrived.
async fn submit(world: &World, node: u64, proposal: Proposal) -> Attempt {
    let attempt = with_timeout(TIMEOUT_MS, async {
        if !world.transmit(CLIENT, node).await {
            return Attempt::Unknown;
        }
        // A node that is down refuses the proposal, so the client knows that it was not applied.
        let Some(running) = world.running(node) else { return Attempt::NotLeader(None) };
        let result = running.raft.client_write(proposal).await;
        // The client gets no response if the node has crashed in the meantime, or if the network loses it.
        if !world.is_running(node, running.run) || !world.transmit(node, CLIENT).await {
            return Attempt::Unknown;
        }
        match result {
            Ok(response) => Attempt::Committed(response),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                Attempt::NotLeader(to.leader_id)
            }
            Err(_) => Attempt::Unknown,
        }
    });
    attempt.await.unwrap_or(Attempt::Unknown)
}
