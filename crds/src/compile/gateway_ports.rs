//! Assigns ports to the Gateways that have a Kubernetes Service of their own. For each listener port of such a Gateway,
//! all nodes open one port, called its node port here. That is how a node tells the Gateways apart.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::snapshot::ResourceName;

/// A tenant, which is a namespace that is not one of the platform's, gets at most an eighth of the range.
const TENANT_SHARE: usize = 8;

/// The assigned ports. They are stored, so that they are the same in all clusters and survive restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayPorts {
    /// The ports that can be assigned.
    pub range: RangeInclusive<u16>,
    /// For each Gateway as `namespace/name`, the node port of each listener port.
    pub assigned: BTreeMap<String, BTreeMap<u16, u16>>,
    /// The latest assignment. A freed port is reused as late as possible, because a Service may still point to it.
    last: u16,
}

impl GatewayPorts {
    /// Creates a table without assignments.
    pub const fn new(range: RangeInclusive<u16>) -> Self {
        Self { range, assigned: BTreeMap::new(), last: 0 }
    }

    /// The node port of a listener port.
    pub fn find(&self, gateway: &ResourceName, port: u16) -> Option<u16> {
        self.assigned.get(&gateway.to_string())?.get(&port).copied()
    }

    /// Frees the ports that are not `wanted`, which lists the listener ports of each Gateway, and assigns the missing
    /// ones. A port stays unassigned if the range is full or its tenant has reached its limit.
    pub fn assign(&mut self, wanted: &BTreeMap<String, BTreeSet<u16>>, is_tenant: impl Fn(&str) -> bool) {
        self.free_unwanted(wanted);

        let mut used: BTreeSet<u16> = self.assigned.values().flat_map(BTreeMap::values).copied().collect();
        let tenant_limit = self.range.len().div_ceil(TENANT_SHARE);
        for (gateway, ports) in wanted {
            let namespace = namespace_of(gateway);
            for port in ports {
                let is_assigned = self.assigned.get(gateway).is_some_and(|ports| ports.contains_key(port));
                if is_assigned || used.len() == self.range.len() {
                    continue;
                }
                if is_tenant(namespace) && self.count_in(namespace) >= tenant_limit {
                    continue;
                }

                let Some(node_port) = self.next_free(&used) else { return };
                self.assigned.entry(gateway.clone()).or_default().insert(*port, node_port);
                used.insert(node_port);
                self.last = node_port;
            }
        }
    }

    /// Removes the assignments that are not wanted, or whose node port is outside the range.
    fn free_unwanted(&mut self, wanted: &BTreeMap<String, BTreeSet<u16>>) {
        for (gateway, ports) in &mut self.assigned {
            ports.retain(|port, node_port| {
                self.range.contains(node_port) && wanted.get(gateway).is_some_and(|all| all.contains(port))
            });
        }
        self.assigned.retain(|_, ports| !ports.is_empty());
    }

    /// Returns the number of node ports that the Gateways of a namespace have.
    fn count_in(&self, namespace: &str) -> usize {
        let in_namespace = self.assigned.iter().filter(|(gateway, _)| namespace_of(gateway) == namespace);
        in_namespace.map(|(_, ports)| ports.len()).sum()
    }

    /// Returns the first free port after the latest assignment, or else the first free port of the range.
    fn next_free(&self, used: &BTreeSet<u16>) -> Option<u16> {
        let free = || self.range.clone().filter(|port| !used.contains(port));
        free().find(|port| *port > self.last).or_else(|| free().next())
    }
}

/// Returns the first part of `namespace/name`.
fn namespace_of(gateway: &str) -> &str {
    gateway.split('/').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_stable_bounded_and_reused_last() {
        let mut ports = GatewayPorts::new(10..=13);
        #[rustfmt::skip]
        let steps = [
            ("p/b p/c",             "p/b=10 p/c=11",               "in order"),
            ("p/a p/c",             "p/a=12 p/c=11",               "c keeps its port, and b's rests"),
            ("p/a p/c t/a t/b",     "p/a=12 p/c=11 t/a=13",        "a tenant has its share"),
            ("p/a p/c p/d p/e t/a", "p/a=12 p/c=11 p/d=10 t/a=13", "until none is left"),
        ];
        for (gateways, expected, why) in steps {
            let wanted = gateways.split(' ').map(|name| (name.to_owned(), [80].into())).collect();
            ports.assign(&wanted, |namespace| namespace == "t");
            let assigned: Vec<_> =
                ports.assigned.iter().map(|(name, ports)| format!("{name}={}", ports[&80])).collect();
            assert_eq!(assigned.join(" "), expected, "{why}");
        }
    }
}
