//! Detects a data directory that was copied from a running node. Two nodes with the same identity could vote twice and
//! would alternate in receiving the log, so the second node refuses to start. See also [`crate::claim`].

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::Membership;

use crate::raft::replica::Replica;
use crate::raft::types::Member;
use crate::transport::{CallError, Lane, Method, Peers, Refusal, Target};

/// Asks for the address under which the caller is registered.
pub(crate) const ADDRESS_QUERY: &[u8] = br#""caller-address""#;
/// The prefix of the response to [`ADDRESS_QUERY`]. It distinguishes an address from an older version's error message.
const ADDRESS_PREFIX: &str = "address:";
/// Long enough for a running node to respond, and short enough not to delay a node that moved after a crash.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Tells the operator that `node` already runs at `address`.
pub(crate) fn explain(node: u64, address: &str) -> String {
    format!(
        "this data folder belongs to node {node}, which is running at {address}: a copy cannot run as a second node. Start \
         this node with an empty --data folder and --join, or stop the other node first"
    )
}

/// Returns the address of another process with this node's identity, if one responds. It may be where this data
/// directory last ran, or where the cluster has seen the node since.
pub(crate) async fn find_running(
    peers: &Peers,
    current: &Member,
    members: &Membership<u64, Member>,
) -> Option<String> {
    let previous = members.get_node(&peers.local_id()).map(|previous| previous.address.clone());
    let registered = registered_address(peers, members).await;
    let mut addresses: BTreeSet<String> = previous.into_iter().chain(registered).collect();
    addresses.remove(&current.address);
    for address in addresses {
        if is_running_at(peers, &address).await {
            return Some(address);
        }
    }
    None
}

/// This node's response to [`ADDRESS_QUERY`] from the node `caller`.
pub(crate) fn address_response(replica: &Replica, caller: u64) -> Bytes {
    let address = replica.with_state(|state| Some(state.nodes().node(caller)?.member.address.clone()));
    address.map_or_else(Bytes::new, |address| format!("{ADDRESS_PREFIX}{address}").into())
}

/// This node's address according to the first voter that knows it.
async fn registered_address(peers: &Peers, members: &Membership<u64, Member>) -> Option<String> {
    let voters = members.voter_ids().filter(|voter| *voter != peers.local_id());
    let calls = voters.map(|node| async move {
        let target = Target { node, address: members.get_node(&node)?.address.clone(), lane: Lane::Control };
        let query = Bytes::from_static(ADDRESS_QUERY);
        let response = peers.call(&target, Method::QueryPeer, query, PROBE_TIMEOUT).await.ok()?;
        Some(str::from_utf8(&response).ok()?.strip_prefix(ADDRESS_PREFIX)?.to_owned())
    });
    let mut responses: FuturesUnordered<_> = calls.collect();
    while let Some(response) = responses.next().await {
        if response.is_some() {
            return response;
        }
    }
    None
}

async fn is_running_at(peers: &Peers, address: &str) -> bool {
    let local_id = peers.local_id();
    let target = Target { node: local_id, address: address.to_owned(), lane: Lane::Control };
    let response = peers.call(&target, Method::QueryPeer, Bytes::new(), PROBE_TIMEOUT).await;
    // The connection was only for this probe.
    peers.forget(local_id);
    // A refusal also proves that the duplicate is running, because the peer presented this node's certificate. The
    // exception is a refusal that says that the peer is a different node.
    match response {
        Ok(_) => true,
        Err(CallError::Refused(refusal)) => {
            !matches!(refusal, Refusal::OtherCluster { .. } | Refusal::OtherNode { .. })
        }
        Err(_no_response) => false,
    }
}
