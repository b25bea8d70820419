//! Finds the regions whose recent usage is missing from this node's copy of the quota state.
//!
//! Usage reaches the quota state in reports from regional groups, and from nodes outside any group. If one of them has
//! gone silent, the totals that the admin API shows may be too low, so its responses name the region.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_admin_types::regions::MissingRegion;
use tollgate_cluster::member::Member;
use tollgate_cluster::state::nodes;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::quota_state::regions::Phase;
use tollgate_ratelimit::quota_state::{FENCED_AFTER_MS, VALIDITY_MS};
use tollgate_ratelimit::time::Timestamp;
use tollgate_runtime::clock::format_time;

use super::regions::describe_region;

/// A regional group is overdue after this time. It reports every second, and the rest leaves time for an election.
const GROUP_SILENT_MS: u64 = 5_000;
/// A node is overdue after this time. Even an idle node sends a heartbeat every third of the lease validity.
const NODE_SILENT_MS: u64 = VALIDITY_MS / 2;

/// The registered nodes by ID.
type Nodes<'a> = BTreeMap<u64, &'a nodes::Member>;

/// Returns the missing regions of a replica that has just caught up with the leader.
pub(super) fn in_current_state(member: &Member) -> Vec<MissingRegion> {
    with_quota_state(member, not_reporting)
}

/// Returns the missing regions of a replica that may be stale. If the replica is cut off from the leader, all regions
/// are missing, including this node's, because usage reaches a replica only through the leader.
pub(super) fn in_replica(member: &Member) -> Vec<MissingRegion> {
    // Heartbeats advance the quota state's time, so a long lag also reveals a partition that gossip does not see.
    let max_lag_ms = if member.partition_reason().is_some() { GROUP_SILENT_MS } else { FENCED_AFTER_MS };
    with_quota_state(member, |quota_state, nodes| {
        let mut missing = not_reporting(quota_state, nodes);
        if clock::stamp().since(quota_state.now()) > max_lag_ms {
            let regions: BTreeSet<&str> = nodes.values().map(|node| node.region.as_str()).collect();
            let cause = "this node cannot reach the cluster leader";
            missing.extend(
                regions.into_iter().map(|name| missing_region(name, "no_leader", quota_state.now(), cause)),
            );
        }
        missing
    })
}

fn with_quota_state<T>(member: &Member, read: impl FnOnce(&QuotaState, &Nodes<'_>) -> T) -> T {
    member.node.replica().with_state(|state| {
        let nodes: Nodes<'_> = state.nodes().all().map(|(id, known)| (id, &known.member)).collect();
        read(state.quota(), &nodes)
    })
}

/// The regions whose group is lost or overdue with its report, and then those with an overdue node.
fn not_reporting(quota_state: &QuotaState, nodes: &Nodes<'_>) -> Vec<MissingRegion> {
    let groups = quota_state.groups().iter().filter_map(|(id, group)| {
        let since = quota_state.last_seen_at(*id)?;
        let (reason, cause) = match group.phase {
            Phase::Lost => ("lost", "its regional group was lost"),
            Phase::Open | Phase::Closing if quota_state.now().since(since) > GROUP_SILENT_MS => {
                ("silent", "its regional group has not reported")
            }
            Phase::Forming | Phase::Open | Phase::Closing => return None,
        };
        Some(missing_region(&group.region, reason, since, cause))
    });
    groups.chain(with_silent_nodes(quota_state, nodes)).collect()
}

/// Returns the regions without a group in which a node has a session but does not report. A node that stops cleanly
/// closes its session.
fn with_silent_nodes(quota_state: &QuotaState, nodes: &Nodes<'_>) -> Vec<MissingRegion> {
    let mut last_seen: BTreeMap<u64, Timestamp> = BTreeMap::new();
    for (session, node, ..) in quota_state.sessions() {
        let newest = last_seen.entry(node.0).or_default();
        *newest = quota_state.last_seen_at(session).unwrap_or_default().max(*newest);
    }
    // The nodes of a group send no heartbeats to the cluster's quota state.
    let has_group = |region: &str| {
        let mut groups = quota_state.groups().values();
        groups.any(|group| group.region == region && matches!(group.phase, Phase::Open | Phase::Closing))
    };
    // For each region: the earliest last report among its overdue nodes, and their names.
    let mut silent: BTreeMap<&str, (Timestamp, Vec<&str>)> = BTreeMap::new();
    for (id, at) in last_seen {
        if let Some(node) = nodes.get(&id)
            && quota_state.now().since(at) > NODE_SILENT_MS
            && !has_group(&node.region)
        {
            let (since, names) = silent.entry(&node.region).or_insert((at, Vec::new()));
            *since = at.min(*since);
            names.push(&node.name);
        }
    }
    let regions = silent.into_iter().map(|(region, (since, names))| {
        missing_region(region, "silent", since, &format!("no report from {}", names.join(", ")))
    });
    regions.collect()
}

fn missing_region(region: &str, reason: &str, since: Timestamp, cause: &str) -> MissingRegion {
    let name = describe_region(region);
    let time = format_time(since.0);
    let message = format!("usage in {name} may be missing since {time}: {cause}");
    MissingRegion { region: region.to_owned(), reason: reason.to_owned(), since_ms: since.0, message }
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::Command;
    use tollgate_ratelimit::quota_state::command::NodeId;

    use super::*;

    #[test]
    fn a_node_is_missing_if_all_its_sessions_are_silent() {
        let members = [("a", "eu"), ("b", "us"), ("c", "us")].map(|(name, region)| nodes::Member {
            name: name.to_owned(),
            region: region.to_owned(),
            ..nodes::Member::default()
        });
        let nodes: Nodes<'_> = (1_u64..).zip(&members).collect();
        let mut quota_state = QuotaState::new(0);
        // Node 1 restarts, and node 3 has no session.
        for (node, incarnation, at_ms) in [(1, 1, 1_000), (2, 1, 2_000), (1, 2, 9_000)] {
            let open = Command::OpenSession { node: NodeId(node), incarnation };
            let _applied = quota_state.apply(&open, Timestamp(at_ms));
        }
        let mut messages_at = |at_ms: u64| {
            let _applied = quota_state.apply(&Command::Tick, Timestamp(at_ms));
            not_reporting(&quota_state, &nodes).into_iter().map(|missing| missing.message).collect::<Vec<_>>()
        };
        assert!(messages_at(2_000 + NODE_SILENT_MS).is_empty());
        assert_eq!(
            messages_at(2_001 + NODE_SILENT_MS),
            ["usage in region us may be missing since 1970-01-01T00:00:02Z: no report from b"]
        );
    }
}
