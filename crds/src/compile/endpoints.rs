//! Resolves upstream addresses from an Envoy Gateway Backend, a Service, or a plain host and port.
//!
//! An `Err(String)` in this file says what was expected, such as "a valid Backend". The caller reports it as a problem
//! of the reference. `loaded` and `referrer` are the resource that contains the reference.

use std::collections::BTreeMap;
use std::net::IpAddr;

use tollgate_api_types::endpoint::Schema;

use super::grants::{self, Referrer};
use super::index::{Entry, Index};
use super::tls::{self, CompiledTls, Target};
use super::{pools, services};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, ProblemKind, excerpt};
use crate::resources::{
    AI_GROUP, BackendEndpoint, BackendObjectReference, BackendSpec, BackendType, ENVOY_GROUP, GATEWAY_GROUP,
    HttpBackendRef, POOL_GROUP, TOLLGATE_GROUP,
};
use crate::snapshot::{Backend, Egress, Endpoint, LoadBalancing, Locality, ResourceName, Roots, UpstreamTls};

/// The endpoints of an upstream and its connection settings. The default is plaintext and round-robin.
#[derive(Clone, Debug, Default)]
pub(super) struct Upstream {
    pub(super) endpoints: Vec<Endpoint>,
    /// The region and zone of each endpoint, in the same order.
    pub(super) localities: Vec<Locality>,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) tls: Option<UpstreamTls>,
    /// Use HTTP/2 without negotiation.
    pub(super) h2: bool,
    /// Whether the Backend sets `fallback: true`, which lowers its default priority.
    pub(super) fallback: bool,
    pub(super) load_balancing: LoadBalancing,
}

impl Upstream {
    /// Builds a backend with the OpenAI schema, without credentials or a proxy. Only model requests use the schema.
    pub(super) fn into_backend(self, name: ResourceName) -> Backend {
        let Self { endpoints, localities, labels, tls, h2, fallback: _, load_balancing } = self;
        Backend {
            name,
            labels,
            schema: Schema::OpenAi,
            version: None,
            prefix: None,
            endpoints,
            localities,
            tls,
            h2,
            needs_client_host: false,
            credential: None,
            google: None,
            aws: None,
            azure: None,
            openai: None,
            load_balancing,
            credential_override: None,
            egress: Egress::Direct,
            beta_filters: Vec::new(),
            is_chat_only: false,
            cache_markers: crate::CacheMarkers::Auto,
            preset: None,
            on_disconnect: None,
            price_region: crate::catalog::PriceRegion::Global,
        }
    }
}

/// Resolves backend references to upstreams and applies BackendTLSPolicies to them.
pub(super) struct UpstreamResolver<'a, 'i> {
    index: &'i Index<'a>,
    /// The compiled Backends. `Err` marks an invalid one, whose problems have been reported.
    backends: BTreeMap<&'a ResourceName, Result<Upstream, ()>>,
    /// The BackendTLSPolicies by target: its kind, its name, and the optional `sectionName`.
    policies: BTreeMap<Target, CompiledTls>,
}

/// The `appProtocol` values that select HTTP/2 with prior knowledge.
pub(super) const H2C: [&str; 2] = ["gateway.envoyproxy.io/h2c", "kubernetes.io/h2c"];
/// The standard HTTPS port.
const TLS_PORT: u16 = 443;

impl<'a, 'i> UpstreamResolver<'a, 'i> {
    pub(super) fn new(index: &'i Index<'a>, problems: &mut Vec<Problem>) -> Self {
        let policies = tls::policies(index, problems);
        let mut backends = BTreeMap::new();
        for backend in index.backends.iter() {
            let name = &backend.loaded.name;
            if backend.spec.tls.is_some()
                && policies.keys().any(|(kind, target, _)| (*kind, target) == ("Backend", name))
            {
                let expected = "no tls (the BackendTLSPolicy that targets this Backend overrides it)";
                problems.push(backend.loaded.ignored("spec.tls", expected));
            }
            backends.insert(name, compile_backend(index, backend, problems));
        }
        Self { index, backends, policies }
    }

    /// Resolves the `spec.backendRef` of an AIServiceBackend.
    pub(super) fn resolve(
        &self,
        loaded: &Loaded,
        reference: &BackendObjectReference,
        problems: &mut Vec<Problem>,
    ) -> Result<Upstream, Expected> {
        let BackendObjectReference { group, kind, name, namespace, port } = reference;
        let own_ns = loaded.name.namespace.as_str();
        let target = ResourceName::new(namespace.as_ref().map_or(own_ns, |namespace| namespace), name);
        let group = &**group;
        let kind = &**kind;
        // A reference into another namespace needs a ReferenceGrant. A Host is only an address, and has no namespace.
        if group != TOLLGATE_GROUP {
            let from = Referrer::new(AI_GROUP, "AIServiceBackend", own_ns);
            grants::check(self.index, from, group, kind, &target)?;
        }
        match (group, kind) {
            (ENVOY_GROUP, "Backend") => {
                if port.is_some() {
                    let expected = "no port (the Backend sets its own)";
                    problems.push(loaded.ignored("spec.backendRef.port", expected));
                }
                self.resolve_backend(&target)
            }
            ("", "Service") => self.resolve_service(&target, *port, loaded),
            (TOLLGATE_GROUP, "Host") => {
                let inline = loaded.inline();
                let mut upstream = parse_host(name, inline.is_https)?;
                for address in &inline.more_addresses {
                    upstream.endpoints.extend(parse_host(address, inline.is_https)?.endpoints);
                }
                Ok(upstream)
            }
            _ => Err(ProblemKind::WrongKind.expecting(format!(
                "a Backend of group {ENVOY_GROUP}, a Service of the core group, or a Host of group {TOLLGATE_GROUP}"
            ))),
        }
    }

    /// Resolves a backend reference of an HTTPRoute.
    pub(super) fn resolve_http(
        &self,
        loaded: &Loaded,
        reference: &HttpBackendRef,
        target: &ResourceName,
        problems: &mut Vec<Problem>,
    ) -> Result<Upstream, Expected> {
        let group = &*reference.group;
        let kind = &*reference.kind;
        let own_ns = loaded.name.namespace.as_str();
        let from = Referrer::new(GATEWAY_GROUP, "HTTPRoute", own_ns);
        grants::check(self.index, from, group, kind, target)?;

        match (group, kind) {
            ("", "Service") => self.resolve_service(target, reference.port, loaded),
            (ENVOY_GROUP, "Backend") => self.resolve_backend(target),
            (POOL_GROUP, "InferencePool") => {
                let pool = self.index.pools.find(target).ok_or_else(|| self.index.missing(kind, target))?;
                pools::resolve(self.index, self, pool, problems)
                    .ok_or_else(|| Expected::valid("InferencePool", target))
            }
            _ => Err(ProblemKind::WrongKind.expecting(format!(
                "a Service of the core group, a Backend of group {ENVOY_GROUP}, or an InferencePool of group {POOL_GROUP}"
            ))),
        }
    }

    /// Resolves a backend reference of an MCPRoute.
    pub(super) fn resolve_mcp(
        &self,
        group: &str,
        kind: &str,
        target: &ResourceName,
        port: Option<u16>,
        referrer: &Loaded,
    ) -> Result<Upstream, Expected> {
        match (group, kind) {
            ("", "Service") => self.resolve_service(target, port, referrer),
            (ENVOY_GROUP, "Backend") => self.resolve_backend(target),
            _ => Err(ProblemKind::WrongKind
                .expecting(format!("a Service of the core group, or a Backend of group {ENVOY_GROUP}"))),
        }
    }

    /// Resolves a Backend and applies its BackendTLSPolicy. For a Backend, a policy's `sectionName` is a port number.
    /// If some endpoints use another port, the policy cannot be applied, and the Backend is not used.
    pub(super) fn resolve_backend(&self, name: &ResourceName) -> Result<Upstream, Expected> {
        let upstream = match self.backends.get(name) {
            None => return Err(self.index.missing("Backend", name)),
            Some(Err(())) => return Err(Expected::valid("Backend", name)),
            Some(Ok(upstream)) => upstream.clone(),
        };
        // The policies of one Backend are adjacent in the map, starting at this key.
        let first: Target = ("Backend", name.clone(), None);
        let policies = self.policies.range(first..);
        let policies = policies.take_while(|((kind, target, _), _)| *kind == "Backend" && target == name);
        // A policy without a `sectionName` sorts first, so a policy with a `sectionName` overrides it.
        let mut policy_tls = None;
        for ((_, _, section), tls) in policies {
            if let Some(section) = section
                && !upstream.endpoints.iter().all(|endpoint| has_port(endpoint, section))
            {
                return Err(format!(
                    "a BackendTLSPolicy that covers all endpoints of Backend {name} (sectionName {section} is not the port of every endpoint)"
                ).into());
            }
            policy_tls = Some(tls);
        }
        self.apply_tls("Backend", name, policy_tls, upstream)
    }

    /// Resolves a Service port and applies its BackendTLSPolicy.
    pub(super) fn resolve_service(
        &self,
        name: &ResourceName,
        port: Option<u16>,
        referrer: &Loaded,
    ) -> Result<Upstream, Expected> {
        let port = port.ok_or("a port in the reference to a Service")?;
        // `section` is the `sectionName` by which a policy refers to this port.
        let (upstream, section) = services::resolve(self.index, name, port, referrer)?;
        // The most specific policy applies: for the port's name, then for its number, then for the whole Service.
        let sections = [Some(section), Some(port.to_string()), None];
        let policy_tls =
            sections.into_iter().find_map(|section| self.policies.get(&("Service", name.clone(), section)));
        self.apply_tls("Service", name, policy_tls, upstream)
    }

    /// Applies a policy's TLS settings. An upstream whose policy is invalid is not used.
    fn apply_tls(
        &self,
        kind: &'static str,
        name: &ResourceName,
        policy_tls: Option<&CompiledTls>,
        upstream: Upstream,
    ) -> Result<Upstream, Expected> {
        if self.index.without_tls.contains(&(kind.to_owned(), name.clone())) {
            return Err(
                format!("a valid BackendTLSPolicy for {kind} {name} (its policy was rejected)").into()
            );
        }

        match policy_tls {
            None => Ok(upstream),
            Some(Ok(tls)) => Ok(Upstream { tls: Some(tls.clone()), ..upstream }),
            Some(Err(())) => {
                Err(Expected::valid(&format!("BackendTLSPolicy for {kind} {name}"), "its policy"))
            }
        }
    }
}

fn has_port(endpoint: &Endpoint, section: &str) -> bool {
    matches!(endpoint, Endpoint::Host { port, .. } if port.to_string() == section)
}

/// Parses `host:port`. `is_https` is set if the address was written as a URL. Otherwise port 443 implies TLS, so that
/// credentials are not sent to it in plaintext.
fn parse_host(address: &str, is_https: Option<bool>) -> Result<Upstream, String> {
    let expected = || "host:port with a port from 1 to 65535".to_owned();
    let (host, port) = address.rsplit_once(':').ok_or_else(expected)?;
    let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(expected)?;
    // An IPv6 address is written in brackets.
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let is_name = bare.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if bare.is_empty() || !(is_name || bare.parse::<IpAddr>().is_ok()) {
        return Err(expected());
    }
    let tls = is_https.unwrap_or(port == TLS_PORT).then(|| UpstreamTls {
        server_name: None,
        roots: Roots::System,
        alt_names: Vec::new(),
        skip_verify: false,
        offers_h2: true,
    });
    let endpoints = vec![Endpoint::Host { host: bare.to_owned(), port }];
    Ok(Upstream { endpoints, tls, ..Upstream::default() })
}

/// Compiles a Backend from its valid endpoints. `Err` means that it is unusable, and that the reason was reported.
fn compile_backend(
    index: &Index<'_>,
    backend: Entry<'_, BackendSpec>,
    problems: &mut Vec<Problem>,
) -> Result<Upstream, ()> {
    let Entry { loaded, spec: BackendSpec { backend_type, endpoints, app_protocols, fallback, tls } } =
        backend;
    if *backend_type == BackendType::DynamicResolver {
        let expected = "Endpoints (dynamic resolution is not supported)";
        problems.push(loaded.problem("spec.type", "DynamicResolver", expected));
        return Err(());
    }
    let mut found = Vec::new();
    let mut localities = Vec::new();
    for (i, endpoint) in endpoints.iter().flatten().enumerate() {
        let Some(address) = address(loaded, i, endpoint, problems) else { continue };
        found.push(address);
        // The endpoint's own zone takes precedence over the Backend's labels.
        let own = Locality { zone: endpoint.zone.clone().unwrap_or_default(), ..Locality::default() };
        localities.push(own.or_from_labels(&loaded.metadata().labels));
    }
    if found.is_empty() {
        problems.push(loaded.problem("spec.endpoints", "", "at least one valid endpoint"));
        return Err(());
    }
    let h2 = app_protocols.iter().any(|protocol| H2C.contains(&protocol.as_str()));
    for (i, protocol) in app_protocols.iter().enumerate() {
        if !H2C.contains(&protocol.as_str()) {
            let expected = format!("one of {}", H2C.join(", "));
            problems.push(loaded.ignored(&format!("spec.appProtocols[{i}]"), expected));
        }
    }
    let tls = tls.as_ref().map(|tls| tls::read_backend_tls(index, loaded, tls, problems)).transpose()?;
    let fallback = fallback.unwrap_or(false);
    Ok(Upstream {
        endpoints: found,
        localities,
        labels: loaded.metadata().labels.clone(),
        tls,
        h2,
        fallback,
        ..Upstream::default()
    })
}

/// Compiles the Backend's endpoint number `i`. Returns `None` if it has no valid address.
fn address(
    loaded: &Loaded,
    i: usize,
    endpoint: &BackendEndpoint,
    problems: &mut Vec<Problem>,
) -> Option<Endpoint> {
    let BackendEndpoint { fqdn, ip, unix, zone: _, hostname } = endpoint;
    let path = format!("spec.endpoints[{i}]");
    if hostname.is_some() {
        let expected = "no hostname (set it in the healthCheck of a BackendTrafficPolicy)";
        problems.push(loaded.ignored(&format!("{path}.hostname"), expected));
    }
    match (fqdn, ip, unix) {
        (Some(fqdn), _, _) => Some(Endpoint::Host { host: fqdn.hostname.to_string(), port: fqdn.port }),
        (None, Some(ip), _) => {
            let Ok(address) = ip.address.parse::<IpAddr>() else {
                let field = format!("{path}.ip.address");
                problems.push(loaded.problem(&field, excerpt(&ip.address), "an IP address"));
                return None;
            };
            Some(Endpoint::Host { host: address.to_string(), port: ip.port })
        }
        (None, None, Some(unix)) => Some(Endpoint::Unix { path: unix.path.clone() }),
        (None, None, None) => None,
    }
}
