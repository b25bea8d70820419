//! The node ports behind the Services of single Gateways. Each listener port of a Gateway gets a port of its own on all
//! nodes, which is how a node tells the Gateways apart.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::snapshot::ResourceName;

/// A tenant gets at most this fraction of the ports.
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
    /// No assignments.
    pub const fn new(range: RangeInclusive<u16>) -> Self {
        Self { range, assigned: BTreeMap::new(), last: 0 }
    }

    /// The node port of a listener port.
    pub fn find(&self, gateway: &ResourceName, port: u16) -> Option<u16> {
        self.assigned.get(&gateway.to_string())?.get(&port).copied()
    }

    /// Frees the ports that are not `wanted`, and assigns the missing ones while there are any.
    pub fn assign(&mut self, wanted: &BTreeMap<String, BTreeSet<u16>>, is_tenant: impl Fn(&str) -> bool) {
        for (gateway, ports) in &mut self.assigned {
            ports.retain(|port, own| {
                self.range.contains(own) && wanted.get(gateway).is_some_and(|all| all.contains(port))
            });
        }
        self.assigned.retain(|_, ports| !ports.is_empty());
        let mut used: BTreeSet<u16> = self.assigned.values().flat_map(BTreeMap::values).copied().collect();
        for (gateway, port) in
            wanted.iter().flat_map(|(name, ports)| ports.iter().map(move |port| (name, port)))
        {
            let is_assigned = self.assigned.get(gateway).is_some_and(|ports| ports.contains_key(port));
            if is_assigned || used.len() == self.range.len() {
                continue;
            }
            let namespace = gateway.split('/').next().unwrap_or_default();
            let own = self.assigned.iter().filter(|(name, _)| name.split('/').next() == Some(namespace));
            let held: usize = own.map(|(_, ports)| ports.len()).sum();
            if is_tenant(namespace) && held >= self.range.len().div_ceil(TENANT_SHARE) {
                continue;
            }
            let free = self.range.clone().filter(|own| !used.contains(own));
            let Some(next) = free.min_by_key(|own| *own <= self.last) else { return };
            self.assigned.entry(gateway.clone()).or_default().insert(*port, next);
            used.insert(next);
            self.last = next;
        }
    }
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
