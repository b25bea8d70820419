//! Measures how well a set of nodes is spread over regions and zones.

use std::collections::{BTreeMap, BTreeSet};

use super::{Location, MemberStatus, NodeId};

/// How many more voters the fullest region and the fullest zone have than a quorum can lose. At 0, a quorum survives
/// the loss of any one region or zone. For example, a quorum of five voters can lose two, so three voters in one region
/// give `regions: 1`. Lower is better, and regions are compared first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Concentration {
    regions: usize,
    zones: usize,
}

/// The number of other voters in a node's region and zone. Lower is better, and regions are compared first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Neighbours {
    in_region: usize,
    in_zone: usize,
}

impl Concentration {
    pub(super) fn of(voters: &BTreeSet<NodeId>, statuses: &BTreeMap<NodeId, MemberStatus>) -> Self {
        let mut regions: BTreeMap<&str, usize> = BTreeMap::new();
        let mut zones: BTreeMap<&Location, usize> = BTreeMap::new();
        for location in voters.iter().filter_map(|node| statuses.get(node)).map(|status| &status.location) {
            *regions.entry(&location.region).or_default() += 1;
            *zones.entry(location).or_default() += 1;
        }
        let may_fail = voters.len().saturating_sub(1) / 2;
        let excess = |largest: Option<usize>| largest.unwrap_or(0).saturating_sub(may_fail);
        Self { regions: excess(regions.into_values().max()), zones: excess(zones.into_values().max()) }
    }
}

impl Neighbours {
    pub(super) fn of(
        node: NodeId,
        voters: &BTreeSet<NodeId>,
        statuses: &BTreeMap<NodeId, MemberStatus>,
    ) -> Self {
        let mut neighbours = Self { in_region: 0, in_zone: 0 };
        let Some(location) = statuses.get(&node).map(|status| &status.location) else { return neighbours };
        let others = voters.iter().filter(|other| **other != node).filter_map(|other| statuses.get(other));
        for other in others.filter(|other| other.location.region == location.region) {
            neighbours.in_region += 1;
            neighbours.in_zone += usize::from(other.location.zone == location.zone);
        }
        neighbours
    }
}
