//! Injects firewall rules, and records what they block.

use super::{Deadline, FaultOutcome, FaultResult};
use crate::real::fleet::Fleet;
use crate::real::history::FirewallRecord;
use crate::real::hosts::{CLUSTER_PORT, PROVIDER_PORT};
use crate::real::network::{Host, PortRule};
use crate::real::schedule::Blocked;

/// Drops packets at the nodes `targets` until the deadline.
pub(super) async fn block(
    fleet: &Fleet,
    blocks: Blocked,
    targets: &[usize],
    deadline: Deadline,
) -> FaultResult {
    let testbed = &fleet.testbed;
    let rules = port_rules(testbed.nodes, blocks, targets);
    let mut record = FirewallRecord { voters: testbed.voters().await, ..FirewallRecord::default() };
    for rule in &rules {
        testbed.network.block_port(*rule)?;
        match rule.to {
            Host::Node(to) if rule.protocol == "tcp" => record.blocked_calls.push((rule.from, to)),
            Host::Provider => record.without_provider.push(rule.from),
            Host::Node(_) | Host::Clients => {}
        }
    }
    deadline.wait().await;
    rules.iter().try_for_each(|rule| testbed.network.unblock_port(*rule))?;
    Ok(Some(FaultOutcome { lost_data: false, firewall: Some(record) }))
}

fn port_rules(nodes: usize, blocks: Blocked, targets: &[usize]) -> Vec<PortRule> {
    let Blocked::ClusterPort(direction, protocols) = blocks else {
        let rule =
            |from: &usize| PortRule { from: *from, to: Host::Provider, protocol: "tcp", port: PROVIDER_PORT };
        return targets.iter().map(rule).collect();
    };
    let pairs = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    let mut rules = Vec::new();
    for (from, to) in pairs.filter(|(from, to)| from != to && direction.drops(targets, *from, *to)) {
        for protocol in protocols.names() {
            rules.push(PortRule { from, to: Host::Node(to), protocol, port: CLUSTER_PORT });
        }
    }
    rules
}
