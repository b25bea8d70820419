//! Detects conflicts between the listeners of all Gateways. The earlier listener wins.
//!
//! The node derives Gateway status conditions from the first and last words of these problem texts.
//!
//! A tenant is a namespace that is not one of the platform's. The node's listen address is its main port for clients,
//! `client_port`, which exists in addition to the listeners' own ports.

use std::collections::BTreeMap;

use super::index::Index;
use crate::load::Loaded;
use crate::problem::Problem;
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
        // The nodes keep some ports for themselves, and a range for Gateways with a Service of their own. A listener of
        // such a Gateway is not `Shared`: it is opened on an assigned port, so its own number does no harm.
        let is_reserved = (loaded.is_from_api_server() && index.settings.reserved_ports.contains(port))
            || index.settings.gateway_ports.as_ref().is_some_and(|own| own.range.contains(port));
        if is_reserved && listener.address == ListenerAddress::Shared {
            let expected = format!(
                "a port that the nodes do not use for their admin API, cluster traffic or other Gateways' Services in listener {name}"
            );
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
                expected,
            ));
            return false;
        }
        if let Some((other, reason)) = self.owner(index, loaded, listener) {
            let owner = if *other == loaded.name { String::new() } else { format!(" of Gateway {other}") };
            let expected = format!(
                "another port or hostname because an earlier listener{owner} {reason} listener {name}"
            );
            problems.push(loaded.problem("spec.listeners", format!("port {port}"), expected));
            return false;
        }
        self.protocols.insert(*port, *protocol);
        self.hosts.insert((*port, hostname.clone()), loaded.name.clone());
        self.all.push(listener.clone());
        true
    }

    /// The Gateway whose clients the listener would take, and the reason as a phrase for the problem's text.
    fn owner(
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

        // The node's listen address serves the listeners of all ports, as long as no listener has the port of that
        // address. The first listener with that port would therefore take the clients of the others.
        let takes_node_address = loaded.is_from_api_server()
            && index.settings.client_port == Some(listener.port)
            && !self.protocols.contains_key(&listener.port);
        if !takes_node_address {
            return None;
        }
        // This is a conflict only with an earlier listener of the same protocol in another namespace. If the new
        // listener is a tenant's, any such listener counts. If it is the platform's, only one on `SERVICE_PORTS` does.
        let loses_clients = |earlier: &&Listener| {
            earlier.protocol == listener.protocol
                && earlier.gateway.namespace != listener.gateway.namespace
                && (is_tenant || SERVICE_PORTS.contains(&earlier.port))
        };
        let earlier = self.all.iter().find(loses_clients)?;
        Some((&earlier.gateway, "gets its clients through the nodes' listen address, which has the port of"))
    }
}
