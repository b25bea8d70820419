//! Detects a data folder that was copied from a running node. Two nodes with the same identity could vote twice and
//! would alternate in receiving the log, so the second node refuses to start.

use std::time::Duration;

use bytes::Bytes;
use openraft::StorageHelper;

use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Member, Types};
use crate::transport::{CallError, Lane, Method, Peers, Refusal, Target};

/// Long enough for a running node to respond, and short enough not to delay a node that moved after a crash.
const ANSWER: Duration = Duration::from_secs(1);

/// Returns this node's previous address if a node with the same identity responds there. Sends no request unless the
/// address has changed.
pub(super) async fn elsewhere(
    peers: &Peers,
    present: &Member,
    log: &mut LogStore<Types>,
    machine: &mut StateMachine,
) -> Result<Option<String>, String> {
    let here = peers.here();
    let members =
        StorageHelper::new(log, machine).get_membership().await.map_err(|error| error.to_string())?;
    let Some(before) = members.effective().get_node(&here) else { return Ok(None) };
    if before.address == present.address {
        return Ok(None);
    }
    let target = Target { node: here, address: before.address.clone(), lane: Lane::Control };
    let answer = peers.call(&target, Method::Inquire, Bytes::new(), ANSWER).await;
    peers.forget(here);
    // A node that refuses the call has presented this node's certificate, unless the refusal says that it is another
    // node.
    let runs = match answer {
        Ok(_) => true,
        Err(CallError::Refused(refusal)) => {
            !matches!(refusal, Refusal::OtherCluster { .. } | Refusal::OtherNode { .. })
        }
        Err(_nobody) => false,
    };
    Ok(runs.then_some(target.address))
}
