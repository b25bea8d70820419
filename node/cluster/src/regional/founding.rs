//! Decides which regions have a group. Runs on the global leader, based on the registered nodes and the gossip view.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Raft;
use tokio::time::sleep;
use tollgate_ratelimit::ledger::command::NodeId;
use tollgate_ratelimit::ledger::regions::{MOST_REGIONS, Phase, RegionCommand};

use super::{Setup, VOTERS};
use crate::clock::stamp;
use crate::gossip::view::{Duty, View};
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::state::{Proposal, State};

const BEAT: Duration = Duration::from_millis(500);
const WRITE: Duration = Duration::from_secs(5);
/// A single-region cluster gets a group at this many nodes, so that not every node has to apply every lease. The group
/// closes below half this number.
const MANY: usize = 32;

/// Runs for as long as the node does, and acts only while it is the global leader.
pub(crate) async fn keep(raft: Raft<Types, StateMachine>, setup: Arc<Setup>) {
    loop {
        sleep(BEAT).await;
        let Ok(term) = raft.as_leader().map(|leader| leader.term()) else { continue };
        let view = setup.gossip.peers().borrow().clone();
        for command in setup.world.look(|state| plan(state, &view)) {
            let proposal = Proposal::Quota { at: stamp(), commands: vec![command.clone().into()] };
            if setup.to_world.write_as_leader(proposal, term, WRITE).await.is_ok() {
                tracing::info!("applied a regional group command: {command:?}");
            }
        }
    }
}

/// Node counts of one region.
#[derive(Default)]
struct Census {
    nodes: usize,
    /// Nodes that are eligible to vote, including those that gossip does not currently see.
    staying: usize,
    /// Nodes that can vote now, oldest first.
    ready: Vec<u64>,
    wants_no_group: bool,
}

fn plan(state: &State, view: &View) -> Vec<RegionCommand> {
    let (ledger, mut regions) = (state.quota(), census(state, view));
    let (is_spread, mut commands) = (regions.len() > 1, Vec::new());
    for (&group, known) in ledger.groups().iter().filter(|(_, group)| group.phase != Phase::Lost) {
        let Census { nodes, staying, wants_no_group, .. } =
            regions.remove(&*known.region).unwrap_or_default();
        let left = known.voters.iter().filter(|voter| state.nodes().node(voter.0).is_some()).count();
        let is_wanted = staying >= VOTERS && !wants_no_group && (is_spread || nodes >= MANY / 2);
        if !ledger.speaks(group) && (known.phase == Phase::Forming || 2 * left <= known.voters.len()) {
            commands.push(RegionCommand::GiveUp { group });
        } else if !is_wanted && known.phase != Phase::Closing {
            commands.push(RegionCommand::Close { group });
        }
    }
    let may_found = state.knows_regions() && ledger.groups().len() < MOST_REGIONS;
    for (region, Census { nodes, ready, wants_no_group, .. }) in regions {
        if may_found && ready.len() >= VOTERS && !wants_no_group && (is_spread || nodes >= MANY) {
            commands.push(RegionCommand::Found { region: region.to_owned(), founder: NodeId(ready[0]) });
        }
    }
    commands
}

fn census<'s>(state: &'s State, view: &View) -> BTreeMap<&'s str, Census> {
    let mut regions: BTreeMap<&str, Census> = BTreeMap::new();
    for (id, node) in state.nodes().all() {
        let (region, peer) = (regions.entry(&node.member.region).or_default(), view.get(&id));
        let stays = peer.is_none_or(|peer| !peer.about.stays_learner && peer.news.duty != Duty::Leaving);
        region.nodes += 1;
        region.staying += usize::from(stays);
        region.ready.extend(peer.filter(|peer| stays && peer.news.duty == Duty::Serving).map(|_| id));
        region.wants_no_group |= peer.is_some_and(|peer| peer.about.wants_no_group);
    }
    regions
}
