//! Detects conflicts between the listeners of all Gateways. The earlier listener wins.
//!
//! A listener conflicts if its port is reserved for the nodes, if its port already has another protocol, or if it would
//! take clients away from an earlier listener. The rules are stricter for a *tenant*, which is a namespace that
//! `platformNamespaces` does not list.
//!
//! The node derives Gateway status conditions from the first and last words of the problem texts in this file.

use std::collections::BTreeMap;

use super::index::Index;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::problem::{PortConflict, ProblemKind};
use crate::snapshot::{HostPattern, Listener, ListenerAddress, Protocol, ResourceName};

/// The ports that the Helm chart's Service sends to the node's listen address by default.
const SERVICE_PORTS: [u16; 2] = [80, 443];

/// The listeners accepted so far.
#[derive(Default)]
pub(super) struct PortClaims {
    /// The protocol of each port that is in use.
    protocols: BTreeMap<u16, Protocol>,
    /// The Gateway that has each combination of port and hostname.
    hosts: BTreeMap<(u16, Option<HostPattern>), ResourceName>,
    all: Vec<Listener>,
}

impl PortClaims {
    /// Accepts the listener, or reports its conflict and returns false.
    pub(super) fn claim(
        &mut self,
        index: &Index<'_>,
        loaded: &Loaded,
        listener: &Listener,
        problems: &mut Vec<Problem>,
    ) -> bool {
        let Listener { port, protocol, hostname, name, .. } = listener;
        let conflict = |cause| ProblemKind::PortConflict(name.clone(), cause);
        if uses_reserved_port(index, loaded, listener) {
            let expected = format!(
                "a port that the nodes do not use for their admin API, cluster traffic or other Gateways' Services in listener {name}"
            );
            let expected = conflict(PortConflict::Reserved).expecting(expected);
            problems.push(loaded.problem("spec.listeners", format!("port {port}"), expected));
            return false;
        }
        if let Some(claimed) = self.protocols.get(port)
            && claimed != protocol
        {
            let expected = format!("the protocol {claimed}, which an earlier listener uses on port {port}");
            problems.push(loaded.problem(
                "spec.listeners",
                format!("{protocol} of listener {name}"),
                conflict(PortConflict::Protocol).expecting(expected),
            ));
            return false;
        }
        if let Some((other, reason)) = self.displaced_gateway(index, loaded, listener) {
            let owner = if *other == loaded.name { String::new() } else { format!(" of Gateway {other}") };
            let expected = format!(
                "another port or hostname because an earlier listener{owner} {reason} listener {name}"
            );
            let expected = conflict(PortConflict::Hostname(other.to_string())).expecting(expected);
            problems.push(loaded.problem("spec.listeners", format!("port {port}"), expected));
            return false;
        }
        self.protocols.insert(*port, *protocol);
        self.hosts.insert((*port, hostname.clone()), loaded.name.clone());
        self.all.push(listener.clone());
        true
    }

    /// The Gateway whose clients the listener would take, and the reason as a phrase for the problem's text.
    fn displaced_gateway(
        &self,
        index: &Index<'_>,
        loaded: &Loaded,
        listener: &Listener,
    ) -> Option<(&ResourceName, &'static str)> {
        if let Some(other) = self.hosts.get(&(listener.port, listener.hostname.clone())) {
            return Some((other, "uses the same port and hostname as"));
        }
        let is_tenant = index.is_tenant(loaded);
        let mut same_port = self.all.iter().filter(|earlier| earlier.port == listener.port);
        if is_tenant && let Some(earlier) = same_port.find(|earlier| listener.would_shadow(earlier)) {
            return Some((&earlier.gateway, "already serves the port and hostname of"));
        }

        let earlier = self.displaced_from_node_address(index, loaded, listener)?;
        Some((&earlier.gateway, "gets its clients through the nodes' listen address, which has the port of"))
    }

    /// An earlier listener that would lose the clients which reach it through the node's listen address.
    ///
    /// The listen address (`client_port`) is the node's main port for clients, in addition to the listeners' own ports.
    /// It serves the listeners of all ports, but only as long as no listener has `client_port` itself. The first
    /// listener with that port therefore takes the clients of the others.
    fn displaced_from_node_address(
        &self,
        index: &Index<'_>,
        loaded: &Loaded,
        listener: &Listener,
    ) -> Option<&Listener> {
        let takes_node_address = loaded.is_from_api_server()
            && index.settings.client_port == Some(listener.port)
            && !self.protocols.contains_key(&listener.port);
        if !takes_node_address {
            return None;
        }

        // This is a conflict only with an earlier listener of the same protocol in another namespace. If the new
        // listener is a tenant's, any such listener counts. Otherwise only one on `SERVICE_PORTS` does.
        let is_tenant = index.is_tenant(loaded);
        self.all.iter().find(|earlier| {
            earlier.protocol == listener.protocol
                && earlier.gateway.namespace != listener.gateway.namespace
                && (is_tenant || SERVICE_PORTS.contains(&earlier.port))
        })
    }
}

/// Whether the listener would open a port that the nodes keep for themselves, or for the Gateways that have a
/// Kubernetes Service of their own.
fn uses_reserved_port(index: &Index<'_>, loaded: &Loaded, listener: &Listener) -> bool {
    if listener.address != ListenerAddress::Shared {
        // The Gateway has its own Service. The listener opens a port that is assigned to it, and not `listener.port`.
        return false;
    }
    let settings = &index.settings;
    let is_used_by_nodes = loaded.is_from_api_server() && settings.reserved_ports.contains(&listener.port);
    let is_assignable =
        settings.gateway_ports.as_ref().is_some_and(|ports| ports.range.contains(&listener.port));
    is_used_by_nodes || is_assignable
}
