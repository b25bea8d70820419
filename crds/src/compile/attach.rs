//! Attaches routes to listeners by parent reference, `allowedRoutes` and hostname, as Gateway API specifies.
//!
//! An [`Attachment`] is one listener together with one host that both the listener and the route accept. A Gateway's
//! `entries` are its listeners. A *default* Gateway is one that takes routes which do not name it.
//!
//! `Loaded` is a resource with its source location. `loaded.problem(field, value, expected)` builds an error, and an
//! empty `field` means the whole resource.

use std::collections::{BTreeMap, BTreeSet};

use super::gateways::{ALL, CompiledGateway, CompiledListener};
use super::index::{Entries, Entry, Index};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, ProblemKind, Severity, excerpt};
use crate::resources::{
    AI_GROUP, AiGatewayRouteSpec, GATEWAY_GROUP, Hostname, HttpRouteSpec, McpRouteSpec, ParentReference,
    Untyped,
};
use crate::snapshot::{Attachment, HostPattern, Listener, ListenerAddress, ListenerId, ResourceName};

/// A route and the Gateways that it is attached to.
#[derive(Debug)]
pub(super) struct AttachedRoute<'a, Spec = AiGatewayRouteSpec> {
    pub(super) loaded: &'a Loaded,
    pub(super) spec: &'a Spec,
    /// In the order of the parent references. Empty if the route is not attached.
    pub(super) parents: Vec<AttachedParent<'a>>,
}

/// A Gateway and those of its listeners that a route is attached to.
#[derive(Debug)]
pub(super) struct AttachedParent<'a> {
    pub(super) gateway: &'a CompiledGateway,
    pub(super) attachments: Vec<Attachment>,
}

/// All listeners, and the hostnames of each port.
struct ListenerIndex<'a> {
    gateways: &'a [CompiledGateway],
    hostnames: BTreeMap<PortKey<'a>, BTreeSet<&'a HostPattern>>,
}

/// Identifies the listeners that compete for hostnames. It is the port, plus the Gateway if that Gateway has an address
/// of its own.
type PortKey<'a> = (u16, Option<&'a ResourceName>);

fn port_key(listener: &Listener) -> PortKey<'_> {
    (listener.port, (listener.address != ListenerAddress::Shared).then_some(&listener.gateway))
}

/// Attaches every route of one kind. The result is in Gateway API precedence order: oldest first, then by name.
pub(super) fn routes<'a, Spec: Attachable>(
    index: &Index<'_>,
    routes: &Entries<'a, Spec>,
    gateways: &'a [CompiledGateway],
    problems: &mut Vec<Problem>,
) -> Vec<AttachedRoute<'a, Spec>> {
    let listeners = ListenerIndex::new(gateways);
    let mut attached: Vec<AttachedRoute<'a, Spec>> = Vec::new();
    for Entry { loaded, spec } in routes.iter() {
        if Spec::KIND == HttpRouteSpec::KIND && index.routes.find(&loaded.name).is_some() {
            // Envoy AI Gateway generates an HTTPRoute for each AIGatewayRoute. Serving it would bypass that route's
            // checks.
            let expected = "a name that no AIGatewayRoute has (the AIGatewayRoute is served instead)";
            problems.push(loaded.ignored("metadata.name", expected));
            continue;
        }
        let parents = attach(index, &listeners, loaded, spec, problems);
        attached.push(AttachedRoute { loaded, spec, parents });
    }
    attached.sort_by_cached_key(|route| route.loaded.precedence());
    attached
}

/// Lists the ID of a listener once for each route that is attached to it, so that the caller can count its routes.
pub(super) fn listener_ids<Spec>(routes: &[AttachedRoute<'_, Spec>]) -> Vec<ListenerId> {
    let of_route = |route: &AttachedRoute<'_, Spec>| -> BTreeSet<ListenerId> {
        route.parents.iter().flat_map(|parent| &parent.attachments).map(|one| one.listener_id).collect()
    };
    routes.iter().flat_map(of_route).collect()
}

/// The attachment fields that all route kinds share.
pub(super) trait Attachable {
    /// The API group and the kind.
    const KIND: (&'static str, &'static str);
    fn parents(&self) -> &[ParentReference];
    fn hosts(&self) -> &[Hostname];
    /// Whether the route attaches to every default Gateway.
    fn uses_default_gateways(&self, _loaded: &Loaded) -> bool {
        self.parents().is_empty()
    }
}

impl Attachable for AiGatewayRouteSpec {
    const KIND: (&'static str, &'static str) = (AI_GROUP, "AIGatewayRoute");
    fn parents(&self) -> &[ParentReference] {
        &self.parent_refs
    }
    fn hosts(&self) -> &[Hostname] {
        &self.hostnames
    }
}

impl Attachable for McpRouteSpec {
    const KIND: (&'static str, &'static str) = (AI_GROUP, "MCPRoute");
    fn parents(&self) -> &[ParentReference] {
        &self.parent_refs
    }
    fn hosts(&self) -> &[Hostname] {
        &self.hostnames
    }
}

impl Attachable for HttpRouteSpec {
    const KIND: (&'static str, &'static str) = (GATEWAY_GROUP, "HTTPRoute");
    fn parents(&self) -> &[ParentReference] {
        &self.parent_refs
    }
    /// Without `useDefaultGateways`, a route that has no parents uses the default Gateways only if it comes from a
    /// file. In Kubernetes, such a route may not be meant for Tollgate.
    fn uses_default_gateways(&self, loaded: &Loaded) -> bool {
        let is_implied = self.parent_refs.is_empty() && !loaded.is_from_api_server();
        match &self.use_default_gateways {
            Some(Untyped(scope)) => scope == ALL,
            None => is_implied,
        }
    }
    fn hosts(&self) -> &[Hostname] {
        &self.hostnames
    }
}

/// Attaches one route. Returns the Gateways that accept it, and reports the parents that do not.
fn attach<'a, Spec: Attachable>(
    index: &Index<'_>,
    listeners: &ListenerIndex<'a>,
    loaded: &Loaded,
    spec: &Spec,
    problems: &mut Vec<Problem>,
) -> Vec<AttachedParent<'a>> {
    // A route is never served without its SecurityPolicy, which may target it under any of these kinds.
    if index.has_unenforceable_policy(&["HTTPRoute", "AIGatewayRoute", loaded.kind], &loaded.name) {
        let expected = "a valid SecurityPolicy or EnvoyExtensionPolicy (the route is not served until its policy is fixed)";
        problems.push(loaded.problem("", "", expected));
        return Vec::new();
    }

    let hosts: Vec<HostPattern> = spec.hosts().iter().map(|host| HostPattern::parse(host)).collect();
    let mut parents: Vec<AttachedParent<'a>> = Vec::new();
    let mut refused = Vec::new();
    for (i, parent) in spec.parents().iter().enumerate() {
        let field = format!("spec.parentRefs[{i}]");
        match parent_attachments(index, listeners, loaded, &hosts, Spec::KIND, parent) {
            Ok((gateway, attachments)) => add(&mut parents, gateway, attachments),
            Err(expected) => refused.push(loaded.problem(&field, excerpt(&parent.name), expected)),
        }
    }

    // A route with at least one attachment is served. An HTTPRoute has a status per parent, but an AIGatewayRoute or
    // MCPRoute has a single status, so its failed parents must not mark it as rejected.
    let (group, _kind) = Spec::KIND;
    if group == AI_GROUP && !parents.is_empty() {
        for problem in &mut refused {
            problem.severity = Severity::Ignored;
        }
    }
    problems.extend(refused);

    // A tenant's default Gateway takes only the routes of its own namespace.
    let is_default = |gateway: &&CompiledGateway| {
        gateway.is_default && (!gateway.is_tenant || gateway.name.namespace == loaded.name.namespace)
    };
    if spec.uses_default_gateways(loaded) {
        for gateway in listeners.gateways.iter().filter(is_default) {
            // A default Gateway that does not allow this route is skipped silently.
            if let Ok(attachments) =
                gateway_attachments(index, listeners, loaded, &hosts, Spec::KIND, gateway, |_| true)
            {
                add(&mut parents, gateway, attachments);
            }
        }
    }

    if spec.parents().is_empty() && parents.is_empty() {
        let expected = "at least one parent, or a Gateway with defaultScope: All (the route is not served)";
        problems.push(loaded.problem("spec.parentRefs", "none", expected));
    }
    parents
}

/// Adds attachments to a Gateway's entry in `parents`, which is created if it is missing.
fn add<'a>(parents: &mut Vec<AttachedParent<'a>>, gateway: &'a CompiledGateway, added: Vec<Attachment>) {
    let i = parents.iter().position(|parent| parent.gateway.name == gateway.name).unwrap_or(parents.len());
    if i == parents.len() {
        parents.push(AttachedParent { gateway, attachments: Vec::new() });
    }
    let attachments = &mut parents[i].attachments;
    attachments.extend(added);
    attachments.sort();
    attachments.dedup();
}

/// Resolves one parent reference to a Gateway and the route's attachments to it. An error says what was expected.
fn parent_attachments<'a>(
    index: &Index<'_>,
    listeners: &ListenerIndex<'a>,
    loaded: &Loaded,
    hosts: &[HostPattern],
    route_kind: (&str, &str),
    parent: &ParentReference,
) -> Result<(&'a CompiledGateway, Vec<Attachment>), Expected> {
    let ParentReference { group, kind, namespace, name, section_name, port } = parent;
    if &**group != GATEWAY_GROUP || &**kind != "Gateway" {
        return Err(format!("a Gateway of group {GATEWAY_GROUP}").into());
    }
    let own_ns = loaded.name.namespace.as_str();
    let target = ResourceName::new(namespace.as_ref().map_or(own_ns, |namespace| namespace), &**name);
    let Some(gateway) = listeners.gateways.iter().find(|gateway| gateway.name == target) else {
        return Err(match index.gateways.find(&target) {
            Some(_) => Expected::valid("Gateway", &target),
            None => index.missing("Gateway", &target),
        });
    };
    let is_named = |entry: &CompiledListener| {
        section_name.as_ref().is_none_or(|section| **section == *entry.listener.name)
            && port.is_none_or(|port| port == entry.listener.port)
    };
    Ok((gateway, gateway_attachments(index, listeners, loaded, hosts, route_kind, gateway, is_named)?))
}

/// The route's attachments to the listeners of a Gateway that `is_named` selects.
fn gateway_attachments(
    index: &Index<'_>,
    listeners: &ListenerIndex<'_>,
    loaded: &Loaded,
    hosts: &[HostPattern],
    route_kind: (&str, &str),
    gateway: &CompiledGateway,
    is_named: impl Fn(&CompiledListener) -> bool,
) -> Result<Vec<Attachment>, Expected> {
    let own_ns = loaded.name.namespace.as_str();
    let mut entries: Vec<&CompiledListener> =
        gateway.entries.iter().filter(|entry| is_named(entry)).collect();
    if entries.is_empty() {
        return Err(ProblemKind::NoServedListener.expecting("the name and port of a listener that is served"));
    }
    let (group, kind) = route_kind;
    entries.retain(|entry| entry.allowed.contains(index, own_ns) && entry.allows_kind(group, kind));
    if entries.is_empty() {
        let expected = format!("a listener whose allowedRoutes accept {kind}s from namespace {own_ns}");
        return Err(ProblemKind::NotAllowedByListeners.expecting(expected));
    }
    let attachments: Vec<Attachment> =
        entries.into_iter().flat_map(|entry| listeners.attachments(entry, hosts)).collect();
    if attachments.is_empty() {
        let expected = "a listener whose hostname matches spec.hostnames (hosts of a more specific listener on the same port are excluded)";
        return Err(ProblemKind::NoMatchingHostname.expecting(expected));
    }
    Ok(attachments)
}

impl<'a> ListenerIndex<'a> {
    fn new(gateways: &'a [CompiledGateway]) -> Self {
        let mut hostnames: BTreeMap<PortKey<'_>, BTreeSet<&HostPattern>> = BTreeMap::new();
        for entry in gateways.iter().flat_map(|gateway| &gateway.entries) {
            hostnames.entry(port_key(&entry.listener)).or_default().extend(&entry.listener.hostname);
        }
        Self { gateways, hostnames }
    }

    /// Intersects the hostnames of a listener and a route, excluding hosts of a more specific listener on the same
    /// port.
    fn attachments(&self, entry: &CompiledListener, hosts: &[HostPattern]) -> Vec<Attachment> {
        let listener_host = entry.listener.hostname.as_ref();
        // These are the hosts that both accept. `None` stands for any host.
        let shared: Vec<Option<HostPattern>> = match (listener_host, hosts) {
            (listener_host, []) => vec![listener_host.cloned()],
            (None, hosts) => hosts.iter().cloned().map(Some).collect(),
            (Some(listener_host), hosts) => {
                hosts.iter().filter_map(|host| listener_host.intersection(host)).map(Some).collect()
            }
        };
        // A request goes to the listener with the most specific hostname. So a listener for `*.example.com` never gets
        // `api.example.com` if another listener on the port has that name.
        let is_more_specific = |other: &HostPattern| match listener_host {
            Some(own) => own != other && own.covers(other),
            None => true,
        };
        let on_same_port = self.hostnames.get(&port_key(&entry.listener)).into_iter().flatten().copied();
        let more_specific: Vec<&HostPattern> = on_same_port.filter(|other| is_more_specific(other)).collect();
        let is_taken = |host: &HostPattern| more_specific.iter().any(|other| other.covers(host));
        shared
            .into_iter()
            .filter(|host| !host.as_ref().is_some_and(is_taken))
            .map(|host| Attachment { host, listener_id: entry.id })
            .collect()
    }
}

#[cfg(test)]
#[path = "attach_test.rs"]
mod tests;
