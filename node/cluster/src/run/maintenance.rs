//! Background tasks of a node: membership reconciliation on the leader, and peer address tracking on every node.
//!
//! A node is *registered* in the replicated state when it joins, and *forgotten* or *expired* when it is removed. The
//! controller makes Raft's own membership follow that registry.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{ChangeMembers, Raft};
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::consensus::Changes;
use crate::gossip::view::View;
use crate::members::history::{History, Observation, Thresholds};
use crate::members::plan::{PlanInput, plan};
use crate::members::{Membership, Step};
use crate::raft::membership::{COMMIT_TIMEOUT, apply_change, leader_status};
use crate::raft::replica::Replica;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Member, Types};
use crate::state::State;
use crate::transport::Peers;

/// Time between two runs of the membership controller.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(500);

/// The membership controller.
#[derive(Clone)]
pub(super) struct Controller {
    pub(super) raft: Raft<Types, StateMachine>,
    pub(super) replica: Replica,
    /// The live nodes according to gossip.
    pub(super) view: watch::Receiver<View>,
}

/// What the replicated state says that the membership should be.
struct Desired {
    /// The members that have expired or were forgotten, and must leave.
    removed: BTreeSet<u64>,
    voter_count: u8,
    /// The nodes that an operator prefers as voters.
    preferred: Vec<u64>,
}

impl Desired {
    fn read(state: &State, membership: &Membership) -> Self {
        let members = membership.nodes.keys().copied();
        let cluster = state.cluster();
        Self {
            removed: members.filter(|node| state.nodes().is_removed(*node)).collect(),
            voter_count: cluster.map_or(1, |cluster| cluster.voters),
            preferred: cluster.map_or_else(Vec::new, |cluster| cluster.preferred.clone()),
        }
    }
}

impl Controller {
    /// Runs for as long as the node does, and acts only while it is the leader. Each pass makes at most one change: it
    /// follows the registry or, if that needs nothing, takes the planner's next step.
    pub(super) async fn run(self) {
        let started = Instant::now();
        // Tracks how long each node has been in its current state, from which its health follows.
        let mut history = None;
        let mut ticker = interval(RECONCILE_INTERVAL);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            let Some((membership, replication)) = leader_status(&self.raft) else {
                history = None; // A new leader waits the full time before it considers a node ready or lost.
                continue;
            };
            if self.sync_members().await {
                continue; // The membership has changed.
            }

            let Desired { removed, voter_count, preferred } =
                self.replica.with_state(|state| Desired::read(state, &membership));
            let leader = replication.leader;
            let history = history.get_or_insert_with(|| History::new(Thresholds::default()));
            let statuses = {
                let view = self.view.borrow();
                let observation = Observation {
                    view: &view,
                    membership: &membership,
                    replication: &replication,
                    leaving: &removed,
                };
                history.observe(observation, started.elapsed())
            };

            let input = PlanInput {
                leader,
                membership: &membership,
                statuses: &statuses,
                voter_count: voter_count.into(),
                preferred: &preferred,
            };
            let Some(change) = plan(input) else { continue };
            // The planner also removes a node that has announced through gossip that it is leaving. Postpone that until
            // the node is forgotten, because it still needs the log to close its regional group.
            if matches!(change.step, Step::Remove(node) if !removed.contains(&node)) {
                continue;
            }
            match apply_change(&self.raft, &change).await {
                Ok(()) => tracing::info!("membership: {}", change.step),
                Err(error) => tracing::info!("membership: {}: {error}", change.step),
            }
        }
    }

    /// Adds registered nodes as learners and updates the addresses of members that moved. Returns whether the
    /// membership changed.
    async fn sync_members(&self) -> bool {
        let members = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        let registered: BTreeMap<u64, Member> = self
            .replica
            .with_state(|state| state.nodes().all().map(|(id, node)| (id, node.member.clone())).collect());
        let mut moved = BTreeMap::new();
        for (node, registered_as) in &registered {
            // Gossip has the node's current address and location, which may be newer than the registered ones.
            let gossiped = self.view.borrow().get(node).map(|peer| peer.info.member.clone());
            let current = gossiped.as_ref().unwrap_or(registered_as);
            match members.get_node(node) {
                None => return self.add_learner(*node, current.clone()).await,
                Some(known) if known != current => {
                    moved.insert(*node, current.clone());
                }
                Some(_) => {}
            }
        }
        if moved.is_empty() {
            return false;
        }
        // This is safe because the peer at the new address must still present the node's certificate. `true` would keep
        // removed voters as learners, but this change removes none.
        let change = self.raft.change_membership(ChangeMembers::SetNodes(moved), true);
        log_change("update addresses", &timeout(COMMIT_TIMEOUT, change).await)
    }

    async fn add_learner(&self, node: u64, member: Member) -> bool {
        let description = format!("add {member} as node {node}");
        // `false` means that the call does not wait for the learner to catch up.
        let change = self.raft.add_learner(node, member, false);
        log_change(&description, &timeout(COMMIT_TIMEOUT, change).await)
    }
}

/// Logs the result of a membership change. Returns whether it succeeded.
fn log_change<T, E: Display>(description: &str, result: &Result<Result<T, E>, Elapsed>) -> bool {
    match result {
        Ok(Ok(_)) => tracing::info!("membership: {description}"),
        Ok(Err(error)) => tracing::info!("membership: {description}: postponed: {error}"),
        Err(_elapsed) => tracing::info!("membership: {description}: not committed within {COMMIT_TIMEOUT:?}"),
    }
    matches!(result, Ok(Ok(_)))
}

/// Keeps the transport's peer addresses current. Prefers the address from gossip and falls back to the registered one,
/// because gossip cannot see a node that was offline during a gossip key rotation.
pub(super) async fn track_addresses(
    mut view: watch::Receiver<View>,
    (replica, mut changes): (Replica, watch::Receiver<Changes>),
    peers: Peers,
) {
    let local_id = peers.local_id();
    let mut known_before = BTreeSet::new();
    loop {
        changes.mark_unchanged();
        let mut known: BTreeMap<u64, String> = replica.with_state(|state| {
            state.nodes().all().map(|(id, node)| (id, node.member.address.clone())).collect()
        });
        known.extend(
            view.borrow_and_update().iter().map(|(id, peer)| (*id, peer.info.member.address.clone())),
        );
        known.remove(&local_id);
        let known_now: BTreeSet<u64> = known.keys().copied().collect();
        for removed in known_before.difference(&known_now) {
            peers.forget(*removed);
        }
        known_before = known_now;
        // Nodes that gossip does not see are dialed less often after repeated failures.
        peers.set_missing(known.keys().copied().filter(|node| !view.borrow().contains_key(node)).collect());
        peers.set_addresses(known);
        // These nodes can serve a snapshot without a transfer between regions.
        peers.set_nearby(nodes_in_region(&view.borrow(), local_id));
        let is_closed = tokio::select! {
            view_changed = view.changed() => view_changed.is_err(),
            state_changed = changes.changed() => state_changed.is_err(),
        };
        if is_closed {
            return;
        }
    }
}

/// The live nodes in this node's region that have applied any of the log.
fn nodes_in_region(view: &View, local_id: u64) -> Vec<u64> {
    let region = view.get(&local_id).map(|own| &own.info.member.region);
    view.iter()
        .filter(|(_, peer)| peer.applied > 0 && Some(&peer.info.member.region) == region)
        .map(|(node, _)| *node)
        .collect()
}
