//! Detects a data directory that was copied from a running node. Two nodes with the same identity could vote twice and
//! would alternate in receiving the log, so the second node refuses to start.

use std::time::Duration;

use bytes::Bytes;
use openraft::Membership;

use crate::raft::types::Member;
use crate::transport::{CallError, Lane, Method, Peers, Refusal, Target};

/// Long enough for a running node to respond, and short enough not to delay a node that moved after a crash.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns this node's previous address if a node with the same identity responds there. Sends no request unless the
/// address has changed.
pub(super) async fn find_running(
    peers: &Peers,
    current: &Member,
    members: &Membership<u64, Member>,
) -> Option<String> {
    let local_id = peers.local_id();
    let previous = members.get_node(&local_id).filter(|previous| previous.address != current.address)?;
    let target = Target { node: local_id, address: previous.address.clone(), lane: Lane::Control };
    let response = peers.call(&target, Method::QueryPeer, Bytes::new(), PROBE_TIMEOUT).await;
    peers.forget(local_id);
    // A refusal also proves that the duplicate is running, because the peer presented this node's certificate. The
    // exception is a refusal that says that the peer is a different node.
    let is_running = match response {
        Ok(_) => true,
        Err(CallError::Refused(refusal)) => {
            !matches!(refusal, Refusal::OtherCluster { .. } | Refusal::OtherNode { .. })
        }
        Err(_no_response) => false,
    };
    is_running.then_some(target.address)
}
