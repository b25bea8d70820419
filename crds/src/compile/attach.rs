//! Attaches routes to listeners by parent reference, `allowedRoutes` and hostname, as Gateway API specifies.

use std::collections::{BTreeMap, BTreeSet};

use super::gateways::{ALL, CompiledGateway, Way};
use super::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{Problem, Severity, shown};
use crate::resources::{
    AI_GROUP, AiGatewayRouteSpec, GATEWAY_GROUP, Hostname, HttpRouteSpec, McpRouteSpec, ParentReference,
    Untyped,
};
use crate::schema::seconds;
use crate::snapshot::{Attachment, HostPattern, ResourceName};

/// A route and the Gateways that it is attached to.
#[derive(Debug)]
pub(super) struct AttachedRoute<'a, Spec = AiGatewayRouteSpec> {
    pub(super) loaded: &'a Loaded,
    pub(super) spec: &'a Spec,
    /// In the order of the parent references. Empty if the route is not attached.
    pub(super) hangs: Vec<Hanging<'a>>,
    pub(super) created_at_s: u64,
}

/// A Gateway and those of its listeners that a route is attached to.
#[derive(Debug)]
pub(super) struct Hanging<'a> {
    pub(super) gateway: &'a CompiledGateway,
    pub(super) attachments: Vec<Attachment>,
}

/// All listeners, and the hostnames of each port.
struct Ways<'a> {
    gateways: &'a [CompiledGateway],
    hostnames: BTreeMap<u16, BTreeSet<&'a HostPattern>>,
}

/// Attaches every AIGatewayRoute. The result is in Gateway API precedence order: oldest first, then by name.
pub(super) fn routes<'a>(
    index: &Index<'a>,
    gateways: &'a [CompiledGateway],
    problems: &mut Vec<Problem>,
) -> Vec<AttachedRoute<'a>> {
    let ways = Ways::new(gateways);
    let mut routes: Vec<AttachedRoute<'a>> =
        index.routes.iter().map(|route| attach(index, &ways, route, problems)).collect();
    routes.sort_by(|a, b| (a.created_at_s, &a.loaded.name).cmp(&(b.created_at_s, &b.loaded.name)));
    routes
}

/// Attaches every HTTPRoute, ordered like [`routes`].
pub(super) fn http_routes<'a>(
    index: &Index<'a>,
    gateways: &'a [CompiledGateway],
    problems: &mut Vec<Problem>,
) -> Vec<AttachedRoute<'a, HttpRouteSpec>> {
    let ways = Ways::new(gateways);
    let mut routes = Vec::new();
    for route in index.http_routes.iter() {
        if index.routes.find(&route.loaded.name).is_some() {
            // Envoy AI Gateway generates an HTTPRoute for each AIGatewayRoute. Serving it would bypass that route's
            // checks.
            let what = "a name that no AIGatewayRoute has (the AIGatewayRoute is served instead)";
            problems.push(route.loaded.not_honoured("metadata.name", what));
            continue;
        }
        routes.push(attach(index, &ways, route, problems));
    }
    routes.sort_by(|a, b| (a.created_at_s, &a.loaded.name).cmp(&(b.created_at_s, &b.loaded.name)));
    routes
}

/// Attaches every MCPRoute, ordered like [`routes`].
pub(super) fn mcp_routes<'a>(
    index: &Index<'a>,
    gateways: &'a [CompiledGateway],
    problems: &mut Vec<Problem>,
) -> Vec<AttachedRoute<'a, McpRouteSpec>> {
    let ways = Ways::new(gateways);
    let routes = index.mcp_routes.iter().map(|route| attach(index, &ways, route, problems));
    let mut routes: Vec<_> = routes.collect();
    routes.sort_by(|a, b| (a.created_at_s, &a.loaded.name).cmp(&(b.created_at_s, &b.loaded.name)));
    routes
}

/// The attachment fields that all route kinds share.
trait Hangs {
    const KIND: (&'static str, &'static str);
    fn parents(&self) -> &[ParentReference];
    /// Whether the route attaches to every default Gateway.
    fn wants_default(&self) -> bool;
    fn hosts(&self) -> &[Hostname];
}

impl Hangs for AiGatewayRouteSpec {
    const KIND: (&'static str, &'static str) = (AI_GROUP, "AIGatewayRoute");
    fn parents(&self) -> &[ParentReference] {
        &self.parent_refs
    }
    fn wants_default(&self) -> bool {
        self.parent_refs.is_empty()
    }
    fn hosts(&self) -> &[Hostname] {
        &self.hostnames
    }
}

impl Hangs for McpRouteSpec {
    const KIND: (&'static str, &'static str) = (AI_GROUP, "MCPRoute");
    fn parents(&self) -> &[ParentReference] {
        &self.parent_refs
    }
    fn wants_default(&self) -> bool {
        self.parent_refs.is_empty()
    }
    fn hosts(&self) -> &[Hostname] {
        &self.hostnames
    }
}

impl Hangs for HttpRouteSpec {
    const KIND: (&'static str, &'static str) = (GATEWAY_GROUP, "HTTPRoute");
    fn parents(&self) -> &[ParentReference] {
        &self.parent_refs
    }
    fn wants_default(&self) -> bool {
        self.use_default_gateways.as_ref().is_some_and(|Untyped(scope)| scope == ALL)
    }
    fn hosts(&self) -> &[Hostname] {
        &self.hostnames
    }
}

fn attach<'a, Spec: Hangs>(
    index: &Index<'_>,
    ways: &Ways<'a>,
    route: Entry<'a, Spec>,
    problems: &mut Vec<Problem>,
) -> AttachedRoute<'a, Spec> {
    let Entry { loaded, spec } = route;
    if index.is_unguarded(&["HTTPRoute", "AIGatewayRoute"], &loaded.name) {
        let what = "a valid SecurityPolicy (the route is not served until its policy is fixed)";
        problems.push(loaded.problem("", "", what));
        let created_at_s = created(loaded);
        return AttachedRoute { loaded, spec, hangs: Vec::new(), created_at_s };
    }
    let hosts: Vec<HostPattern> = spec.hosts().iter().map(|host| HostPattern::parse(host)).collect();
    let mut hangs: Vec<Hanging<'a>> = Vec::new();
    let mut refused = Vec::new();
    for (at, parent) in spec.parents().iter().enumerate() {
        let field = format!("spec.parentRefs[{at}]");
        match parent_attachments(index, ways, (loaded, &hosts, Spec::KIND), parent) {
            Ok((gateway, places)) => add(&mut hangs, gateway, places),
            Err(what) => refused.push(loaded.problem(&field, shown(&parent.name), what)),
        }
    }
    // A route with at least one attachment is served. An HTTPRoute has a status per parent, but an AI route has a
    // single status, so its failed parents must not mark it as rejected.
    if Spec::KIND.0 == AI_GROUP && !hangs.is_empty() {
        for problem in &mut refused {
            problem.severity = Severity::NotHonoured;
        }
    }
    problems.extend(refused);
    for gateway in ways.gateways.iter().filter(|gateway| spec.wants_default() && gateway.is_default) {
        // A default Gateway that does not allow this route is skipped silently.
        if let Ok(places) = places_at((index, ways), (loaded, &hosts, Spec::KIND), gateway, |_| true) {
            add(&mut hangs, gateway, places);
        }
    }
    if spec.parents().is_empty() && hangs.is_empty() {
        problems.push(loaded.problem(
            "spec.parentRefs",
            "none",
            "at least one parent, or a Gateway with defaultScope: All (the route is not served)",
        ));
    }
    AttachedRoute { loaded, spec, hangs, created_at_s: created(loaded) }
}

fn add<'a>(hangs: &mut Vec<Hanging<'a>>, gateway: &'a CompiledGateway, places: Vec<Attachment>) {
    let at = hangs.iter().position(|hanging| hanging.gateway.name == gateway.name);
    let at = at.unwrap_or_else(|| {
        hangs.push(Hanging { gateway, attachments: Vec::new() });
        hangs.len() - 1
    });
    let attachments = &mut hangs[at].attachments;
    attachments.extend(places);
    attachments.sort();
    attachments.dedup();
}

/// The object's creation time in Unix seconds, or 0 if it is unknown, as for objects from files.
pub(super) fn created(loaded: &Loaded) -> u64 {
    loaded.metadata.creation_timestamp.as_deref().and_then(seconds).unwrap_or(0)
}

fn parent_attachments<'a>(
    index: &Index<'_>,
    all: &Ways<'a>,
    (loaded, hosts, of): (&Loaded, &[HostPattern], (&str, &str)),
    parent: &ParentReference,
) -> Result<(&'a CompiledGateway, Vec<Attachment>), String> {
    let ParentReference { group, kind, namespace, name, section_name, port } = parent;
    if &**group != GATEWAY_GROUP || &**kind != "Gateway" {
        return Err(format!("a Gateway of group {GATEWAY_GROUP}"));
    }
    let own = loaded.name.namespace.as_str();
    let target = ResourceName::new(namespace.as_ref().map_or(own, |namespace| namespace), &**name);
    let Some(gateway) = all.gateways.iter().find(|gateway| gateway.name == target) else {
        return Err(match index.gateways.find(&target) {
            Some(_) => format!("a valid Gateway (see the problems reported for {target})"),
            None => index.missing("Gateway", &target),
        });
    };
    let is_named = |way: &Way| {
        section_name.as_ref().is_none_or(|section| **section == *way.listener.name)
            && port.is_none_or(|port| port == way.listener.port)
    };
    Ok((gateway, places_at((index, all), (loaded, hosts, of), gateway, is_named)?))
}

/// The route's attachments to the listeners of a Gateway that `is_named` selects.
fn places_at(
    (index, all): (&Index<'_>, &Ways<'_>),
    (loaded, hosts, of): (&Loaded, &[HostPattern], (&str, &str)),
    gateway: &CompiledGateway,
    is_named: impl Fn(&Way) -> bool,
) -> Result<Vec<Attachment>, String> {
    let own = loaded.name.namespace.as_str();
    let ways: Vec<&Way> = gateway.entries.iter().filter(|way| is_named(way)).collect();
    if ways.is_empty() {
        return Err("the name and port of a listener that is served".to_owned());
    }
    let ways: Vec<&Way> =
        ways.into_iter().filter(|way| way.allowed.contains(index, own) && way.takes(of)).collect();
    if ways.is_empty() {
        return Err(format!("a listener whose allowedRoutes accept {}s from namespace {own}", of.1));
    }
    let places: Vec<Attachment> = ways.into_iter().flat_map(|way| all.places(way, hosts)).collect();
    if places.is_empty() {
        let what = "a listener whose hostname matches spec.hostnames (hosts of a more specific listener on the same port are excluded)";
        return Err(what.to_owned());
    }
    Ok(places)
}

impl<'a> Ways<'a> {
    fn new(gateways: &'a [CompiledGateway]) -> Self {
        let mut hostnames: BTreeMap<u16, BTreeSet<&HostPattern>> = BTreeMap::new();
        for way in gateways.iter().flat_map(|gateway| &gateway.entries) {
            hostnames.entry(way.listener.port).or_default().extend(&way.listener.hostname);
        }
        Self { gateways, hostnames }
    }

    /// Intersects the hostnames of a listener and a route, excluding hosts of a more specific listener on the same
    /// port.
    fn places(&self, way: &Way, hosts: &[HostPattern]) -> Vec<Attachment> {
        let own = way.listener.hostname.as_ref();
        let both: Vec<Option<HostPattern>> = match (own, hosts) {
            (own, []) => vec![own.cloned()],
            (None, hosts) => hosts.iter().cloned().map(Some).collect(),
            (Some(own), hosts) => hosts.iter().filter_map(|host| own.intersection(host)).map(Some).collect(),
        };
        let others = self.hostnames.get(&way.listener.port).into_iter().flatten();
        let narrower: Vec<&HostPattern> = others
            .copied()
            .filter(|other| own.is_none_or(|own| own != *other && own.covers(other)))
            .collect();
        both.into_iter()
            .filter(|host| host.as_ref().is_none_or(|host| !narrower.iter().any(|other| other.covers(host))))
            .map(|host| Attachment { host, door: way.door })
            .collect()
    }
}

#[cfg(test)]
#[path = "attach_test.rs"]
mod tests;
