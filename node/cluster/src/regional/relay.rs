//! Relays messages between the global log and a regional group's log. Runs on the group's leader. *Notices* go from the
//! global ledger to the group: they are read from the local replica of the global state and proposed to the group.
//! *Reports* go from the group to the global log. Both are committed state with sequence numbers, so two concurrent
//! leaders are harmless.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tollgate_ratelimit::Command;
use tollgate_ratelimit::ledger::command::NodeId;
use tollgate_ratelimit::ledger::regions::{Notices, RegionCommand};

use super::{LocalGroup, VOTERS};
use crate::clock::stamp;
use crate::consensus::Consensus;
use crate::raft::forward::Forward;
use crate::state::cluster::{Bootstrap, Secrets};
use crate::state::quota::REGIONS_FORMAT;
use crate::state::{Proposal, State};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_millis(100);
const FORGET_INTERVAL: Duration = Duration::from_secs(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs for as long as this node takes part in the group.
pub(super) async fn run(local_group: Arc<LocalGroup>) {
    tokio::join!(relay_notices(&local_group), relay_reports(&local_group), forget_nodes(&local_group));
}

async fn relay_notices(local_group: &LocalGroup) {
    let LocalGroup { setup, consensus: Consensus { replica, forward, .. }, .. } = local_group;
    loop {
        wait_until_leader(local_group, POLL_INTERVAL).await;
        if replica.with_state(|state| state.cluster().is_none()) {
            let (cluster, first) = (setup.global.with_state(State::cluster_id), setup.member.clone());
            let bootstrap =
                Bootstrap { cluster, format: REGIONS_FORMAT, first, voters: 3, secrets: Secrets::default() };
            let _retried = forward.write(Proposal::Bootstrap(Box::new(bootstrap)), WRITE_TIMEOUT).await;
            continue;
        }
        let now = stamp().max(replica.with_state(|state| state.quota().now()));
        let (received, is_due) = local_group
            .with_borrower(|borrower| (borrower.notices_applied, borrower.is_due(now)))
            .unwrap_or((0, true));
        let pending = local_group.with_global_record(|group| group.notices(received));
        let pending = pending.flatten().unwrap_or(Notices::none(received));
        if is_due || !pending.notices.is_empty() {
            write(forward, RegionCommand::ApplyNotices(pending).into()).await;
        }
    }
}

async fn relay_reports(local_group: &LocalGroup) {
    let LocalGroup { id, setup, consensus, .. } = local_group;
    let mut sent = 0;
    loop {
        wait_until_leader(local_group, POLL_INTERVAL).await;
        let report = local_group.with_borrower(|borrower| {
            borrower.report.as_ref().filter(|report| report.sequence > sent).cloned()
        });
        let Some(report) = report.flatten() else { continue };
        let voters: Vec<NodeId> = consensus.replica.position().1.voter_ids().map(NodeId).collect();
        let sequence = report.sequence;
        // The global ledger grants the group its advances when it receives the first report. Delay that report until
        // the group has all its voters, so that advances are never stored on only one node.
        let is_due = sequence > 1 || voters.len() >= VOTERS;
        let command = RegionCommand::Report { group: *id, voters, report };
        if is_due && write(&setup.global_forward, command.into()).await {
            sent = sequence;
        }
    }
}

/// Removes nodes from the group's ledger once the global state has forgotten them.
async fn forget_nodes(local_group: &LocalGroup) {
    let Consensus { replica, forward, .. } = &local_group.consensus;
    loop {
        wait_until_leader(local_group, FORGET_INTERVAL).await;
        let mut nodes: Vec<NodeId> =
            replica.with_state(|state| state.quota().sessions().map(|(_, node, ..)| node).collect());
        local_group.setup.global.with_state(|state| nodes.retain(|node| state.nodes().is_forgotten(node.0)));
        for node in nodes {
            write(forward, Command::ForgetNode { node }).await;
        }
    }
}

/// Sleeps for `pause`, then waits until this node is the group's leader.
async fn wait_until_leader(local_group: &LocalGroup, pause: Duration) {
    sleep(pause).await;
    while !local_group.consensus.is_leader() {
        sleep(FOLLOWER_POLL_INTERVAL).await;
    }
}

/// Proposes an idempotent command. Returns `true` if it is known to have been applied.
async fn write(forward: &Forward, command: Command) -> bool {
    let proposal = Proposal::Quota { at: stamp(), commands: vec![command] };
    let written = forward.write_idempotent(proposal, WRITE_TIMEOUT).await;
    written.inspect_err(|error| tracing::info!("cannot relay a regional group command: {error}")).is_ok()
}
