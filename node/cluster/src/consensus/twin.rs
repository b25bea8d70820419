//! A data folder that was copied while its node runs. Two nodes of one identity would vote twice and both be followed in turns, so
//! the later one doesn't start.

use std::time::Duration;

use bytes::Bytes;
use openraft::StorageHelper;

use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Member, Types};
use crate::transport::{CallError, Lane, Method, Peers, Refusal, Target};

/// Who runs answers by then; who moved after a crash is not kept waiting for long.
const ANSWER: Duration = Duration::from_secs(1);

/// Where this node was, if it still answers from there. Asks nobody unless the address has changed.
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
    // Whoever refuses has shown the certificate of this very node, unless it says that it is another one.
    let runs = match answer {
        Ok(_) => true,
        Err(CallError::Refused(refusal)) => {
            !matches!(refusal, Refusal::OtherCluster { .. } | Refusal::OtherNode { .. })
        }
        Err(_nobody) => false,
    };
    Ok(runs.then_some(target.address))
}
