//! Selects a group's voters: three nodes of its region, spread over as many zones as possible. Uses the same steps as
//! the global membership ([`crate::members`]), except that a node is a member only while it votes or is about to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{Part, VOTERS};
use crate::gossip::view::{Duty, Peer, View};
use crate::members::Membership;
use crate::members::history::{History, Patience, Sight};
use crate::members::plan::{Scene, plan};
use crate::raft::membership::{COMMIT_MOST, carry_out, seen};

const BEAT: Duration = Duration::from_millis(250);
/// A group's state is small and its nodes are close together, so voters are replaced much sooner than in the global
/// group.
const READY: Duration = Duration::from_secs(1);
const LOST: Duration = Duration::from_secs(15);

/// Runs for as long as this node takes part in the group.
pub(super) async fn keep(part: Arc<Part>) {
    let (raft, begin, mut history) = (&part.consensus.raft, Instant::now(), None);
    loop {
        if part.is_founder() && raft.is_initialized().await == Ok(false) {
            let _tried_again =
                raft.initialize(BTreeMap::from([(part.setup.peers.here(), part.setup.member.clone())])).await;
        }
        sleep(BEAT).await;
        let Some(((membership, replication), region)) =
            seen(raft).zip(part.in_world(|group| group.region.clone()))
        else {
            history = None;
            continue;
        };
        let mut view = part.setup.gossip.peers().borrow().clone();
        view.retain(|_, peer| peer.news.groups.contains_key(&part.id.0));
        let mut leaving: BTreeSet<u64> = part.setup.world.look(|state| {
            let moved =
                state.nodes().all().filter(|(_, node)| node.member.region != region).map(|(id, _)| id);
            moved.chain(state.nodes().forgotten().map(|(id, _)| id)).collect()
        });
        let may_vote = |peer: &Peer| !peer.about.stays_learner && peer.news.duty == Duty::Serving;
        let fit = view
            .iter()
            .filter(|(id, peer)| may_vote(peer) && !leaving.contains(id))
            .map(|(id, _)| *id)
            .collect();
        if let Some(node) = newcomer(&membership, &fit, &view) {
            let added =
                timeout(COMMIT_MOST, raft.add_learner(node, view[&node].about.member.clone(), false)).await;
            if matches!(added, Ok(Ok(_))) {
                continue;
            }
        }
        leaving.extend(surplus(&membership, &fit));
        let sight =
            Sight { view: &view, membership: &membership, replication: &replication, leaving: &leaving };
        let patience = Patience { ready: READY, lost: LOST, ..Patience::default() };
        let standings = history.get_or_insert_with(|| History::new(patience)).observe(sight, begin.elapsed());
        let (leader, membership, standings) = (replication.leader, &membership, &standings);
        if let Some(change) = plan(Scene { leader, membership, standings, wanted: VOTERS, preferred: &[] })
            && carry_out(raft, &change).await.is_ok()
        {
            tracing::info!(group = part.id.0, "regional group membership: {}", change.step);
        }
    }
}

/// Returns the oldest node of the zone with the fewest members, if the group needs more members, or if two members
/// share a zone and that zone has none.
fn newcomer(membership: &Membership, fit: &BTreeSet<u64>, view: &View) -> Option<u64> {
    let (members, others): (Vec<u64>, Vec<u64>) =
        fit.iter().partition(|node| membership.nodes.contains_key(node));
    let zone = |node: &u64| &view[node].about.member.zone;
    let neighbours = |node: &u64| members.iter().filter(|member| zone(member) == zone(node)).count();
    let is_crowded = members.len() == VOTERS && members.iter().any(|member| neighbours(member) > 1);
    others
        .into_iter()
        .min_by_key(neighbours)
        .filter(|best| members.len() < VOTERS || is_crowded && neighbours(best) == 0)
}

/// Returns the learners that are ineligible or not needed as voters.
fn surplus(membership: &Membership, fit: &BTreeSet<u64>) -> Vec<u64> {
    let voters: BTreeSet<u64> = membership.voters.iter().flatten().copied().collect();
    let zones: BTreeSet<_> = voters.iter().filter_map(|voter| membership.nodes.get(voter)).collect();
    let is_whole = voters.intersection(fit).count() >= VOTERS;
    let learners = membership.nodes.iter().filter(|(node, _)| !voters.contains(node));
    let idle = learners.filter(|(node, place)| {
        !fit.contains(node) || is_whole && (zones.len() >= VOTERS || zones.contains(place))
    });
    idle.map(|(node, _)| *node).collect()
}
