//! Tracks the leader's observations of nodes over time. This is the only time-dependent part of the membership
//! controller.
//!
//! Each new leader starts with an empty history, so it waits the full time before it considers a node ready or lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Health, Intent, Location, MemberStatus, Membership, NodeId, Replication};
use crate::gossip::view::{ServingState, View};

/// The thresholds used to classify nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds {
    /// A node is responsive if it responded within this time.
    pub response: Duration,
    /// A follower is caught up if it lags by fewer entries than this.
    pub lag: u64,
    /// A node is ready after it has been caught up for this long.
    pub ready: Duration,
    /// A node is lost after it has been unresponsive for this long, while gossip lacks it or shows it as unreachable.
    pub lost: Duration,
    /// A node is lost after this shorter time if another node of its region responds, because the region is then not
    /// merely cut off.
    pub lost_alone: Duration,
    /// A node that drains for this long is not just restarting, and should stop voting.
    pub drain: Duration,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            response: Duration::from_secs(2),
            lag: 100,
            ready: Duration::from_secs(3),
            lost: Duration::from_mins(10),
            lost_alone: Duration::from_secs(20),
            drain: Duration::from_secs(30),
        }
    }
}

/// The leader's observations at one point in time.
#[derive(Clone, Copy, Debug)]
pub struct Observation<'a> {
    /// The live nodes according to gossip.
    pub view: &'a View,
    /// The current membership.
    pub membership: &'a Membership,
    /// The followers' replication progress.
    pub replication: &'a Replication,
    /// Nodes that have expired, or that an operator removed. A node that leaves by itself announces that through
    /// gossip.
    pub leaving: &'a BTreeSet<NodeId>,
}

impl Observation<'_> {
    /// Whether a node is the leader, or has responded to it `within` this time.
    fn is_responsive(&self, node: NodeId, within: Duration) -> bool {
        let last_response = self.replication.followers.get(&node).and_then(|follower| follower.last_response);
        node == self.replication.leader || last_response.is_some_and(|ago| ago <= within)
    }

    /// Whether any node in the region of `location` is responsive.
    fn region_responds(&self, location: &Location, within: Duration) -> bool {
        let mut in_region = self.membership.nodes.iter().filter(|(_, other)| other.region == location.region);
        in_region.any(|(node, _)| self.is_responsive(*node, within))
    }
}

/// How long each node has been in its current condition.
#[derive(Clone, Debug, Default)]
pub struct History {
    thresholds: Thresholds,
    nodes: BTreeMap<NodeId, ConditionStarts>,
}

/// Since when a node has been in each condition. `None` if it is not in that condition now.
#[derive(Clone, Copy, Debug, Default)]
struct ConditionStarts {
    caught_up: Option<Duration>,
    unreachable: Option<Duration>,
    draining: Option<Duration>,
}

impl History {
    /// Creates an empty history.
    pub fn new(thresholds: Thresholds) -> Self {
        Self { thresholds, nodes: BTreeMap::new() }
    }

    /// Records an observation and returns each member's status. `now` is measured from any fixed point in time.
    pub fn observe(&mut self, observation: Observation<'_>, now: Duration) -> BTreeMap<NodeId, MemberStatus> {
        let members = &observation.membership.nodes;
        self.nodes.retain(|node, _| members.contains_key(node));
        members
            .iter()
            .map(|(&node, location)| (node, self.status_of(node, location, observation, now)))
            .collect()
    }

    /// Updates since when a node has been in each condition, and derives its health and intent from those durations.
    fn status_of(
        &mut self,
        node: NodeId,
        location: &Location,
        observation: Observation<'_>,
        now: Duration,
    ) -> MemberStatus {
        let Thresholds { response, lag, ready, lost, lost_alone, drain } = self.thresholds;
        let leads = node == observation.replication.leader;
        let matched = observation.replication.followers.get(&node).map_or(0, |follower| follower.matched);
        let is_responsive = observation.is_responsive(node, response);
        let peer = observation.view.get(&node);
        // `matched` is the follower's last log index, and `last` is the leader's.
        let is_close = observation.replication.last.saturating_sub(matched) < lag;
        let caught_up = leads || (is_responsive && peer.is_some() && is_close);
        let unreachable = !is_responsive && peer.is_none_or(|peer| peer.status.is_unreachable);
        let serving_state = peer.map_or(ServingState::Serving, |peer| peer.status.serving_state);
        let draining = serving_state == ServingState::Draining;

        let since = self.nodes.entry(node).or_default();
        // A condition keeps its start time while it holds, and loses it as soon as it does not.
        since.caught_up = caught_up.then(|| since.caught_up.unwrap_or(now));
        since.unreachable = unreachable.then(|| since.unreachable.unwrap_or(now));
        since.draining = draining.then(|| since.draining.unwrap_or(now));

        let lasted = |since: Option<Duration>, minimum| {
            since.is_some_and(|since| now.saturating_sub(since) >= minimum)
        };
        let is_lost_alone =
            lasted(since.unreachable, lost_alone) && observation.region_responds(location, response);
        let health = if leads || lasted(since.caught_up, ready) {
            Health::Ready
        } else if is_responsive {
            Health::Behind
        } else if is_lost_alone || lasted(since.unreachable, lost) {
            Health::Lost
        } else {
            Health::Unresponsive
        };
        let intent = if observation.leaving.contains(&node) || serving_state == ServingState::Leaving {
            Intent::Leave
        } else if lasted(since.draining, drain) {
            Intent::Drain
        } else if peer.is_some_and(|peer| peer.info.stays_learner) {
            Intent::LearnerOnly
        } else if draining {
            Intent::Stop
        } else {
            Intent::Stay
        };
        MemberStatus { location: location.clone(), health, intent }
    }
}

#[cfg(test)]
#[path = "history_test.rs"]
mod tests;
