//! Gives each region the regional group that it should have, and sets the rules for groups. Runs on the global leader,
//! based on the registered nodes and the gossip view.
//!
//! `setup.global` is this node's replica of the cluster-wide state, and `setup.global_forward` sends writes to its
//! leader. The *rules* are the settings that all groups share, such as the partition timeout.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use openraft::Raft;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::{NodeFacts, NodeState, RegionCommand, Rules};

use super::voters::may_vote;
use super::{Setup, VOTERS};
use crate::clock::{self, stamp};
use crate::formats;
use crate::gossip::view::{Peer, ServingState, View};
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::state::{Proposal, State};

/// Time between two plans of the groups.
/// Larger: groups form and close later. Smaller: the leader wakes more often.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of a planned command.
/// Larger: a lost quorum stalls the plan. Smaller: a slow commit is proposed again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// A region gets a pair once it has had two nodes for this long.
/// Larger: its requests wait for the leader longer. Smaller: a region that is starting three nodes gets a pair first.
const PAIR_DELAY: Duration = Duration::from_secs(3);

/// Runs for as long as the node does, and acts only while it is the global leader.
pub(crate) async fn run(raft: Raft<Types, StateMachine>, setup: Arc<Setup>) {
    // By region, since when it has been ready for a pair.
    let mut pairs_since = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok(term) = raft.as_leader().map(|leader| leader.term()) else { continue };
        // If the rules seem to be missing, catch up first. A new leader may not have applied them yet, and must not
        // replace them with the default.
        if setup.global.with_state(lacks_rules) && setup.global_forward.catch_up(WRITE_TIMEOUT).await.is_err()
        {
            continue;
        }
        let view = setup.gossip.peers().borrow().clone();
        let mut commands = setup.global.with_state(|state| plan(state, &view));
        delay_pairs(&mut commands, &view, &mut pairs_since);
        for command in commands {
            let proposal = Proposal::Quota { at: stamp(), commands: vec![command.clone().into()] };
            if setup.global_forward.write_as_leader(proposal, term, WRITE_TIMEOUT).await.is_ok() {
                log_applied(&command);
            }
        }
    }
}

/// Removes the commands that would create a pair before `PAIR_DELAY` has passed.
fn delay_pairs(commands: &mut Vec<RegionCommand>, view: &View, since: &mut BTreeMap<String, Instant>) {
    let before = mem::take(since);
    commands.retain(|command| {
        let RegionCommand::CreateGroup { region, .. } = command else { return true };
        let ready = view.values().filter(|peer| peer.info.member.region == *region && may_vote(peer));
        if ready.count() >= VOTERS {
            return true;
        }
        let ready_at = before.get(region).copied().unwrap_or_else(Instant::now);
        since.insert(region.clone(), ready_at);
        ready_at.elapsed() >= PAIR_DELAY
    });
}

fn log_applied(command: &RegionCommand) {
    if let RegionCommand::CreateGroup { region, .. } = command {
        tracing::info!(region, "created a regional group");
    } else if let RegionCommand::Close { group } = command {
        tracing::info!(group = group.0, "closing a regional group");
    } else if let RegionCommand::GiveUp { group } = command {
        tracing::info!(group = group.0, "gave up a regional group that has lost its quorum");
    } else {
        tracing::debug!(?command, "applied a regional group command");
    }
}

/// Replaces the cluster's rules for regional groups, such as the partition timeout. Waits until the leader has set the
/// default rules, which requires data format 4, and retries until the new ones are applied.
pub(crate) async fn set_rules(setup: Arc<Setup>, rules: Rules) {
    loop {
        if setup.global.with_state(|state| state.quota().rules().is_some()) {
            let proposal =
                Proposal::Quota { at: stamp(), commands: vec![RegionCommand::Configure(rules).into()] };
            match setup.global_forward.write_idempotent(proposal, WRITE_TIMEOUT).await {
                Ok(_) => return,
                Err(error) => tracing::info!("cannot set the partition timeout yet: {error}"),
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the data format has rules for regional groups, but none are set yet.
fn lacks_rules(state: &State) -> bool {
    state.quota().rules().is_none()
        && state.cluster().is_some_and(|cluster| cluster.format >= formats::REGIONAL_RULES)
}

/// The commands that the global leader should propose now.
fn plan(state: &State, view: &View) -> Vec<RegionCommand> {
    if lacks_rules(state) {
        return vec![RegionCommand::Configure(Rules::default())];
    }
    if !state.supports_regions() {
        return Vec::new();
    }

    // If a wrong clock has moved the cluster's time far ahead, no region should have a group. A group's own clock would
    // disagree with the cluster's windows, and the cluster's time cannot be set back while a group exists.
    let is_time_ahead = state.has_format(formats::REWIND) && clock::is_far_ahead(state);
    // A node that gossip does not see is `Away`: it cannot vote now, but may return.
    let nodes = state.nodes().all().map(|(id, node)| {
        let peer = view.get(&id);
        NodeFacts {
            id: NodeId(id),
            region: &node.member.region,
            state: peer.map_or(NodeState::Away, voting_state),
            wants_no_group: is_time_ahead || peer.is_some_and(|peer| peer.info.wants_no_group),
        }
    });
    state.quota().plan_groups(&nodes.collect::<Vec<_>>())
}

/// Whether a live node can vote in a group.
fn voting_state(peer: &Peer) -> NodeState {
    if peer.info.stays_learner {
        return NodeState::Ineligible;
    }
    match peer.status.serving_state {
        ServingState::Serving => NodeState::Ready,
        ServingState::Draining => NodeState::Away,
        ServingState::Leaving => NodeState::Ineligible,
    }
}
