//! Finds the addresses at which clients reach the Gateways of this Kubernetes cluster.

use std::net::{IpAddr, SocketAddr};

use serde_json::{Value, json};
use tollgate_config::clusters::Registry;

use super::Shared;
use super::mirror::Mirror;

/// Gateway API's limit for `status.addresses`.
const MAX_ADDRESSES: usize = 16;

/// The addresses of a Service or of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Addresses {
    /// IP addresses and hostnames.
    pub(super) hosts: Vec<String>,
    /// The ports of the Service. `None` for the nodes, which open the port of every listener.
    pub(super) ports: Option<Vec<u64>>,
}

impl Addresses {
    /// The addresses of the `--gateway-service`, or else of this cluster's nodes.
    pub(super) fn find(shared: &Shared, mirror: &Mirror, registry: &Registry) -> Self {
        let service = shared.options.gateway_service.as_ref().and_then(|name| mirror.service(name));
        service.map_or_else(|| Self::from_nodes(shared, registry), |service| service.addresses.clone())
    }

    /// Reads the addresses of a Service: its load balancer's, or else its external or cluster IPs.
    pub(super) fn from_service(spec: &Value, status: &Value) -> Self {
        let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
        let ingress = items(&status["loadBalancer"]["ingress"]);
        let ingress = ingress.iter().filter_map(|one| one.get("ip").or_else(|| one.get("hostname")).cloned());
        let mut lists =
            [ingress.collect(), items(&spec["externalIPs"]), items(&spec["clusterIPs"])].into_iter();
        let hosts = lists.find(|list| !list.is_empty()).unwrap_or_default();
        let hosts = hosts.iter().filter_map(Value::as_str).filter(|host| *host != "None").map(str::to_owned);
        let ports = items(&spec["ports"]).iter().filter_map(|port| port["port"].as_u64()).collect();
        Self { hosts: hosts.take(MAX_ADDRESSES).collect(), ports: Some(ports) }
    }

    fn from_nodes(shared: &Shared, registry: &Registry) -> Self {
        let (node, peers) = (&shared.member.node, shared.member.node.gossip().peers());
        let cluster = registry.cluster_of(node.id()).map(|(_, cluster)| cluster);
        let peers = peers.borrow();
        let local =
            peers.iter().filter(|(id, _)| cluster.is_none_or(|cluster| cluster.nodes.contains_key(id)));
        let mut all: Vec<IpAddr> = local
            .filter_map(|(_, peer)| Some(peer.info.member.address.parse::<SocketAddr>().ok()?.ip()))
            .collect();
        all.sort_unstable();
        all.dedup();
        Self { hosts: all.iter().take(MAX_ADDRESSES).map(IpAddr::to_string).collect(), ports: None }
    }

    /// The value of a Gateway's `status.addresses`.
    pub(super) fn to_status(&self) -> Vec<Value> {
        let kind = |host: &str| if host.parse::<IpAddr>().is_ok() { "IPAddress" } else { "Hostname" };
        self.hosts.iter().map(|host| json!({"type": kind(host), "value": host})).collect()
    }

    /// Whether clients can reach `port` at these addresses.
    pub(super) fn has_port(&self, port: &Value) -> bool {
        self.ports.as_ref().is_none_or(|ports| ports.iter().any(|own| port == own))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_balancer_is_preferred_to_the_cluster_ip() {
        let spec = json!({"clusterIPs": ["10.0.0.1"], "ports": [{"port": 80}]});
        #[rustfmt::skip]
        let rows = [
            (json!([]),                        "IPAddress", "10.0.0.1"),
            (json!([{"ip": "192.0.2.1"}]),     "IPAddress", "192.0.2.1"),
            (json!([{"hostname": "lb.test"}]), "Hostname",  "lb.test"),
        ];
        for (ingress, kind, value) in rows {
            let found = Addresses::from_service(&spec, &json!({"loadBalancer": {"ingress": ingress}}));
            assert_eq!(found.to_status(), [json!({"type": kind, "value": value})]);
            assert!(found.has_port(&json!(80)) && !found.has_port(&json!(1975)));
        }
    }
}
