//! Finds the addresses at which clients reach the Gateways of this Kubernetes cluster.
//!
//! Either all Gateways share one Service (`--gateway-service`), or each has its own (`--service-per-gateway`).
//!
//! The *mirror* is this node's copy of the API server's objects. A *node* is a Tollgate node, and a *node port* is a
//! port that the nodes listen on for one Gateway, not a Kubernetes NodePort. The *client port* is the port of the
//! nodes' own listen address. [`Shared`] is the controller's state, and is unrelated to the shared Service.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde_json::{Value, json};
use tollgate_config::ActiveConfig;
use tollgate_config::clusters::Registry;
use tollgate_crds::{ListenerAddress, ResourceName, Snapshot};

use super::mirror::Mirror;
use super::{Shared, services};

/// Gateway API's limit for `status.addresses`.
const MAX_ADDRESSES: usize = 16;

/// Why a listener of a Gateway with its own Service cannot be reached.
const NO_NODE_PORT: &str =
    "no node port is assigned: service.gatewayPorts or the tenant's share of it may be used up";
const PORT_NOT_IN_SERVICE: &str =
    "the Gateway's Service does not have this port yet; the watcher's log has any error";

/// The addresses of a Service or of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Addresses {
    /// IP addresses and hostnames.
    pub(super) hosts: Vec<String>,
    /// Maps each port of the Service to its `targetPort`, which is `None` if it is a name. The whole map is `None` if
    /// these are the nodes' addresses, because nodes open the port of every listener.
    pub(super) ports: Option<BTreeMap<u16, Option<u16>>>,
    /// The Service's pod selector.
    pub(super) selector: Value,
}

/// Where clients reach each Gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Exposure {
    /// The addresses of all Gateways, unless each has its own Service.
    pub(super) shared: Addresses,
    /// The addresses of the Gateways that have their own Service.
    pub(super) own: BTreeMap<ResourceName, Addresses>,
    /// The listeners that are valid but cannot be reached, by Gateway and name, with the reason.
    pub(super) unreachable: BTreeMap<(ResourceName, String), String>,
}

impl Exposure {
    /// Reads the addresses of every Gateway from its Service or, without one, from the nodes.
    pub(super) fn find(shared: &Shared, mirror: &Mirror, active: &ActiveConfig) -> Self {
        let name = shared.options.gateway_service.as_deref();
        let registry = &active.view.registry;
        let of_service = |name: &str| mirror.service(name).map(|service| service.addresses.clone());

        let mut exposure = Self::default();
        // The registry assigns node ports only with `--service-per-gateway`.
        if registry.gateway_ports.is_none() {
            exposure.shared =
                name.and_then(of_service).unwrap_or_else(|| Addresses::from_nodes(shared, registry));
        }
        // Look up each Gateway's own Service, whose name is derived from the shared Service's. If it does not exist
        // yet, the Gateway has no addresses.
        for listener in active.snapshot.listeners.iter().filter(|one| one.address != ListenerAddress::Shared)
        {
            let own =
                name.and_then(|name| of_service(&services::name_of(name, &listener.gateway.to_string())));
            exposure.own.insert(listener.gateway.clone(), own.unwrap_or_default());
        }
        exposure.check(&active.snapshot, active.view.settings.client_port);
        exposure
    }

    /// The addresses of a Gateway: those of its own Service, or else the shared ones.
    pub(super) fn of(&self, gateway: &ResourceName) -> &Addresses {
        self.own.get(gateway).unwrap_or(&self.shared)
    }

    /// Fills `unreachable` with the listeners to which their Gateway's Service forwards no port.
    pub(super) fn check(&mut self, snapshot: &Snapshot, client_port: Option<u16>) {
        for (id, listener) in snapshot.listeners.iter().enumerate() {
            // A listener on the client port may be exposed under any number. Any other needs its own number.
            let is_exposed_at = |port: u16| port == listener.port || Some(listener.port) == client_port;
            // A target port that is a name is taken to be the client port.
            let is_served_at = |target: Option<u16>| {
                target.or(client_port).is_some_and(|target| snapshot.is_reachable(id, target, client_port))
            };
            let service_ports = self.of(&listener.gateway).ports.as_ref();
            let mut forwards = service_ports.into_iter().flatten();
            if forwards.any(|(port, target)| is_exposed_at(*port) && is_served_at(*target)) {
                continue;
            }

            let reason = match (listener.address, service_ports) {
                // Without a Service, clients connect to the nodes, which open every listener's port.
                (ListenerAddress::Shared, None) => continue,
                (ListenerAddress::Shared, Some(_)) => format!(
                    "the Service at the Gateway's address does not forward port {} to this listener; set the \
                     chart's service.ports or service.perGateway",
                    listener.port
                ),
                (ListenerAddress::Own(None), _) => NO_NODE_PORT.to_owned(),
                (ListenerAddress::Own(Some(_)), _) => PORT_NOT_IN_SERVICE.to_owned(),
            };
            self.unreachable.insert((listener.gateway.clone(), listener.name.clone()), reason);
        }
    }
}

impl Addresses {
    /// Reads the addresses of a Service: its load balancer's, or else its external or cluster IPs.
    pub(super) fn from_service(spec: &Value, status: &Value) -> Self {
        let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
        let ingress = items(&status["loadBalancer"]["ingress"]);
        let ingress = ingress.iter().filter_map(|one| one.get("ip").or_else(|| one.get("hostname")).cloned());
        let mut lists =
            [ingress.collect(), items(&spec["externalIPs"]), items(&spec["clusterIPs"])].into_iter();
        let hosts = lists.find(|list| !list.is_empty()).unwrap_or_default();
        // A headless Service has the cluster IP `None`.
        let hosts = hosts.iter().filter_map(Value::as_str).filter(|host| *host != "None").map(str::to_owned);

        let number = |port: &Value| u16::try_from(port.as_u64()?).ok();
        let port_and_target = |entry: &Value| {
            let target = entry.get("targetPort").unwrap_or(&entry["port"]);
            Some((number(&entry["port"])?, number(target)))
        };
        let ports = Some(items(&spec["ports"]).iter().filter_map(port_and_target).collect());
        Self { hosts: hosts.take(MAX_ADDRESSES).collect(), ports, selector: spec["selector"].clone() }
    }

    /// The IP addresses of the nodes in this node's Kubernetes cluster, or of all nodes if this one is not registered
    /// yet.
    fn from_nodes(shared: &Shared, registry: &Registry) -> Self {
        let node = &shared.member.node;
        let peers = shared.member.node.gossip().peers();
        let cluster = registry.cluster_of(node.id()).map(|(_, cluster)| cluster);
        let peers = peers.borrow();
        let local =
            peers.iter().filter(|(id, _)| cluster.is_none_or(|cluster| cluster.nodes.contains_key(id)));
        let mut all: Vec<IpAddr> = local
            .filter_map(|(_, peer)| Some(peer.info.member.address.parse::<SocketAddr>().ok()?.ip()))
            .collect();
        all.sort_unstable();
        all.dedup();
        Self { hosts: all.iter().take(MAX_ADDRESSES).map(IpAddr::to_string).collect(), ..Self::default() }
    }

    /// The value of a Gateway's `status.addresses`.
    pub(super) fn to_status(&self) -> Vec<Value> {
        let kind = |host: &str| if host.parse::<IpAddr>().is_ok() { "IPAddress" } else { "Hostname" };
        self.hosts.iter().map(|host| json!({"type": kind(host), "value": host})).collect()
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
            assert_eq!(found.ports, Some([(80, Some(80))].into()));
        }
    }
}
