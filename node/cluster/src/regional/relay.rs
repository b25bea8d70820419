//! Relays between the global log and a group's log, on the group's leader. Reads notices from the local replica of the
//! global state and proposes them to the group, and proposes the group's reports to the global log. Both are committed
//! state with sequence numbers, so two concurrent leaders are harmless.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tollgate_ratelimit::Command;
use tollgate_ratelimit::ledger::command::NodeId;
use tollgate_ratelimit::ledger::regions::{Notices, RegionCommand};

use super::{Part, VOTERS};
use crate::clock::stamp;
use crate::raft::forward::Forward;
use crate::state::cluster::{Founding, Secrets};
use crate::state::quota::REGIONS_FORMAT;
use crate::state::{Proposal, State};

const BEAT: Duration = Duration::from_millis(10);
const FOLLOWER_BEAT: Duration = Duration::from_millis(100);
const FORGET_BEAT: Duration = Duration::from_secs(1);
const WRITE: Duration = Duration::from_secs(10);

/// Runs for as long as this node takes part in the group.
pub(super) async fn keep(part: Arc<Part>) {
    tokio::join!(notices(&part), reports(&part), forget(&part));
}

async fn notices(part: &Part) {
    let (replica, forward) = (&part.consensus.replica, &part.consensus.forward);
    loop {
        leading(part, BEAT).await;
        if replica.look(|state| state.cluster().is_none()) {
            let (cluster, first) = (part.setup.world.look(State::cluster_id), part.setup.member.clone());
            let founding =
                Founding { cluster, format: REGIONS_FORMAT, first, voters: 3, secrets: Secrets::default() };
            let _tried_again = forward.write(Proposal::Found(Box::new(founding)), WRITE).await;
            continue;
        }
        let now = stamp().max(replica.look(|state| state.quota().now()));
        let (heard, is_due) =
            part.borrower(|borrower| (borrower.heard, borrower.is_due(now))).unwrap_or((0, true));
        let run = part.in_world(|group| group.notices(heard)).flatten().unwrap_or(Notices::none(heard));
        if is_due || !run.notices.is_empty() {
            write(forward, RegionCommand::Hear(run).into()).await;
        }
    }
}

async fn reports(part: &Part) {
    let mut sent = 0;
    loop {
        leading(part, BEAT).await;
        let report = part
            .borrower(|borrower| borrower.report.as_ref().filter(|report| report.sequence > sent).cloned());
        let Some(report) = report.flatten() else { continue };
        let voters: Vec<NodeId> = part.consensus.replica.position().1.voter_ids().map(NodeId).collect();
        let sequence = report.sequence;
        // The first report earns the group its advances. Delay it until all voters exist, so that advances are never
        // stored on only one node.
        if (sequence > 1 || voters.len() >= VOTERS)
            && write(&part.setup.to_world, RegionCommand::Report { group: part.id, voters, report }.into())
                .await
        {
            sent = sequence;
        }
    }
}

/// Removes nodes from the group's ledger once the global state has forgotten them.
async fn forget(part: &Part) {
    loop {
        leading(part, FORGET_BEAT).await;
        let mut nodes: Vec<NodeId> =
            part.consensus.replica.look(|state| state.quota().sessions().map(|(_, node, ..)| node).collect());
        part.setup.world.look(|state| nodes.retain(|node| state.nodes().is_forgotten(node.0)));
        for node in nodes {
            write(&part.consensus.forward, Command::ForgetNode { node }).await;
        }
    }
}

/// Sleeps for `pause`, then waits until this node is the group's leader.
async fn leading(part: &Part, pause: Duration) {
    sleep(pause).await;
    while !part.consensus.leads() {
        sleep(FOLLOWER_BEAT).await;
    }
}

/// Proposes an idempotent command. Returns `true` if it is known to have been applied.
async fn write(forward: &Forward, command: Command) -> bool {
    let written = forward.write_again(Proposal::Quota { at: stamp(), commands: vec![command] }, WRITE).await;
    written.inspect_err(|error| tracing::info!("cannot relay a regional group command: {error}")).is_ok()
}
