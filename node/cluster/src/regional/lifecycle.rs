//! Decides which regions have a regional group. Runs on the global leader, based on the registered nodes and the gossip
//! view.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Raft;
use tokio::time::sleep;
use tollgate_ratelimit::ledger::command::NodeId;
use tollgate_ratelimit::ledger::regions::{MAX_REGIONS, Phase, RegionCommand};

use super::{Setup, VOTERS};
use crate::clock::stamp;
use crate::gossip::view::{ServingState, View};
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::state::{Proposal, State};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// A single-region cluster gets a group at this many nodes, so that not every node has to apply every lease. The group
/// closes when the cluster has fewer than half this many nodes.
const SINGLE_REGION_MIN_NODES: usize = 32;

/// Runs for as long as the node does, and acts only while it is the global leader.
pub(crate) async fn run(raft: Raft<Types, StateMachine>, setup: Arc<Setup>) {
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok(term) = raft.as_leader().map(|leader| leader.term()) else { continue };
        let view = setup.gossip.peers().borrow().clone();
        for command in setup.global.with_state(|state| plan(state, &view)) {
            let proposal = Proposal::Quota { at: stamp(), commands: vec![command.clone().into()] };
            if setup.global_forward.write_as_leader(proposal, term, WRITE_TIMEOUT).await.is_ok() {
                tracing::info!("applied a regional group command: {command:?}");
            }
        }
    }
}

/// Node counts of one region.
#[derive(Default)]
struct RegionNodes {
    nodes: usize,
    /// Nodes that are eligible to vote, including those that gossip does not currently see.
    eligible: usize,
    /// Nodes that can vote now, oldest first.
    ready: Vec<u64>,
    /// Whether any node of the region disables the regional group.
    wants_no_group: bool,
}

fn plan(state: &State, view: &View) -> Vec<RegionCommand> {
    let (ledger, mut regions) = (state.quota(), nodes_by_region(state, view));
    let (is_multi_region, mut commands) = (regions.len() > 1, Vec::new());
    for (&group, known) in ledger.groups().iter().filter(|(_, group)| group.phase != Phase::Lost) {
        let RegionNodes { nodes, eligible, wants_no_group, .. } =
            regions.remove(&*known.region).unwrap_or_default();
        let remaining = known.voters.iter().filter(|voter| state.nodes().node(voter.0).is_some()).count();
        let is_wanted = eligible >= VOTERS
            && !wants_no_group
            && (is_multi_region || nodes >= SINGLE_REGION_MIN_NODES / 2);
        if !ledger.is_active(group) && (known.phase == Phase::Forming || 2 * remaining <= known.voters.len())
        {
            commands.push(RegionCommand::GiveUp { group });
        } else if !is_wanted && known.phase != Phase::Closing {
            commands.push(RegionCommand::Close { group });
        }
    }
    let may_create = state.supports_regions() && ledger.groups().len() < MAX_REGIONS;
    for (region, RegionNodes { nodes, ready, wants_no_group, .. }) in regions {
        if may_create
            && ready.len() >= VOTERS
            && !wants_no_group
            && (is_multi_region || nodes >= SINGLE_REGION_MIN_NODES)
        {
            let first_voter = NodeId(ready[0]);
            commands.push(RegionCommand::CreateGroup { region: region.to_owned(), first_voter });
        }
    }
    commands
}

fn nodes_by_region<'s>(state: &'s State, view: &View) -> BTreeMap<&'s str, RegionNodes> {
    let mut regions: BTreeMap<&str, RegionNodes> = BTreeMap::new();
    for (id, node) in state.nodes().all() {
        let (region, peer) = (regions.entry(&node.member.region).or_default(), view.get(&id));
        let is_eligible = peer.is_none_or(|peer| {
            !peer.info.stays_learner && peer.status.serving_state != ServingState::Leaving
        });
        region.nodes += 1;
        region.eligible += usize::from(is_eligible);
        region.ready.extend(
            peer.filter(|peer| is_eligible && peer.status.serving_state == ServingState::Serving).map(|_| id),
        );
        region.wants_no_group |= peer.is_some_and(|peer| peer.info.wants_no_group);
    }
    regions
}
