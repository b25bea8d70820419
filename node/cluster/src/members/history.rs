//! Tracks the leader's observations of nodes over time. This is the only time-dependent part of the membership
//! controller.
//!
//! Each new leader starts with an empty history, so it waits the full time before it considers a node ready or lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Course, Follower, Health, Membership, NodeId, Place, Replication, Standing};
use crate::gossip::view::{Duty, View};

/// The thresholds used to classify nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// A node is responsive if it responded within this time.
    pub answer: Duration,
    /// A follower is caught up if it lags by fewer entries than this.
    pub lag: u64,
    /// A node is ready after it has been caught up for this long.
    pub ready: Duration,
    /// A node is lost after it has been unresponsive and absent from gossip for this long.
    pub lost: Duration,
    /// A node that drains for this long is not just restarting, and should stop voting.
    pub drain: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            answer: Duration::from_secs(2),
            lag: 100,
            ready: Duration::from_secs(3),
            lost: Duration::from_mins(10),
            drain: Duration::from_secs(30),
        }
    }
}

/// The leader's observations at one point in time.
#[derive(Clone, Copy, Debug)]
pub struct Sight<'a> {
    /// The live nodes according to gossip.
    pub view: &'a View,
    /// The current membership.
    pub membership: &'a Membership,
    /// The followers' replication progress.
    pub replication: &'a Replication,
    /// Nodes that an operator has forgotten. A node that leaves by itself announces that through gossip.
    pub leaving: &'a BTreeSet<NodeId>,
}

/// How long each node has been in its current condition.
#[derive(Clone, Debug, Default)]
pub struct History {
    patience: Patience,
    nodes: BTreeMap<NodeId, Since>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Since {
    close: Option<Duration>,
    gone: Option<Duration>,
    draining: Option<Duration>,
}

impl History {
    /// Creates an empty history.
    pub fn new(patience: Patience) -> Self {
        Self { patience, nodes: BTreeMap::new() }
    }

    /// Records an observation and returns each member's status. `now` is measured from any fixed point in time.
    pub fn observe(&mut self, sight: Sight<'_>, now: Duration) -> BTreeMap<NodeId, Standing> {
        let members = &sight.membership.nodes;
        self.nodes.retain(|node, _| members.contains_key(node));
        members.iter().map(|(&node, place)| (node, self.standing(node, place, sight, now))).collect()
    }

    fn standing(&mut self, node: NodeId, place: &Place, sight: Sight<'_>, now: Duration) -> Standing {
        let Patience { answer, lag, ready, lost, drain } = self.patience;
        let leads = node == sight.replication.leader;
        let follower = sight.replication.followers.get(&node).copied().unwrap_or_default();
        let Follower { matched, answered } = follower;
        let answers = leads || answered.is_some_and(|ago| ago <= answer);
        let peer = sight.view.get(&node);
        let close =
            leads || answers && peer.is_some() && sight.replication.last.saturating_sub(matched) < lag;
        let gone = !answers && peer.is_none();
        let duty = peer.map_or(Duty::Serving, |peer| peer.news.duty);
        let draining = duty == Duty::Draining;

        let since = self.nodes.entry(node).or_default();
        since.close = close.then(|| since.close.unwrap_or(now));
        since.gone = gone.then(|| since.gone.unwrap_or(now));
        since.draining = draining.then(|| since.draining.unwrap_or(now));
        let held =
            |since: Option<Duration>, long| since.is_some_and(|since| now.saturating_sub(since) >= long);
        let health = if leads || held(since.close, ready) {
            Health::Ready
        } else if answers {
            Health::Behind
        } else if held(since.gone, lost) {
            Health::Lost
        } else {
            Health::Silent
        };
        let course = if sight.leaving.contains(&node) || duty == Duty::Leaving {
            Course::Leaves
        } else if held(since.draining, drain) {
            Course::Drains
        } else if peer.is_some_and(|peer| peer.about.stays_learner) {
            Course::Serves
        } else {
            Course::Stays
        };
        Standing { place: place.clone(), health, course }
    }
}

#[cfg(test)]
#[path = "history_test.rs"]
mod tests;
