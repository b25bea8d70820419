//! Resolves upstream addresses from an Envoy Gateway Backend, a Service, or a plain host and port.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::grants::{Grants, Reference};
use super::index::{Entry, Index};
use super::pools;
use super::services;
use super::tls::{self, Outcome, Target};
use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{
    AI_GROUP, BackendEndpoint, BackendObjectReference, BackendSpec, BackendType, ENVOY_GROUP, GATEWAY_GROUP,
    HttpBackendRef, OWN_GROUP, POOL_GROUP,
};
use crate::snapshot::{Endpoint, Locality, Picking, ResourceName, Roots, UpstreamTls};

/// The endpoints of an upstream and its connection settings.
#[derive(Clone, Debug)]
pub(super) struct Site {
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) localities: Vec<Locality>,
    pub(super) tls: Option<UpstreamTls>,
    pub(super) h2: bool,
    pub(super) fallback: bool,
    pub(super) picking: Picking,
}

impl Site {
    /// An upstream with default settings: plaintext and round-robin.
    pub(super) fn at(endpoints: Vec<Endpoint>) -> Self {
        Self {
            endpoints,
            localities: Vec::new(),
            tls: None,
            h2: false,
            fallback: false,
            picking: Picking::InTurn,
        }
    }
}

/// Resolves backend references to upstreams and applies BackendTLSPolicies to them.
pub(super) struct Sites<'a, 'i> {
    index: &'i Index<'a>,
    backends: BTreeMap<&'a ResourceName, Result<Site, ()>>,
    policies: BTreeMap<Target, Outcome>,
}

/// The `appProtocol` values that select HTTP/2 with prior knowledge.
pub(super) const H2C: [&str; 2] = ["gateway.envoyproxy.io/h2c", "kubernetes.io/h2c"];
/// The standard HTTPS port.
const TLS_PORT: u16 = 443;

impl<'a, 'i> Sites<'a, 'i> {
    pub(super) fn new(index: &'i Index<'a>, problems: &mut Vec<Problem>) -> Self {
        let policies = tls::policies(index, problems);
        let mut backends = BTreeMap::new();
        for backend in index.backends.iter() {
            let name = &backend.loaded.name;
            if backend.spec.tls.is_some()
                && policies.keys().any(|(kind, of, _)| (*kind, of) == ("Backend", name))
            {
                let what = "no tls (the BackendTLSPolicy that targets this Backend overrides it)";
                problems.push(backend.loaded.not_honoured("spec.tls", what));
            }
            backends.insert(name, site(index, backend, problems));
        }
        Self { index, backends, policies }
    }

    /// Resolves the `spec.backendRef` of an AIServiceBackend.
    pub(super) fn find(
        &self,
        loaded: &Loaded,
        reference: &BackendObjectReference,
        problems: &mut Vec<Problem>,
    ) -> Result<Site, String> {
        let BackendObjectReference { group, kind, name, namespace, port } = reference;
        let own = loaded.name.namespace.as_str();
        let target = ResourceName::new(namespace.as_ref().map_or(own, |namespace| namespace), name);
        if &**group != OWN_GROUP {
            let reference =
                Reference { from: (AI_GROUP, "AIServiceBackend", own), to: (group, kind), target: &target };
            if !self.index.grants.permit(reference) {
                return Err(Grants::wanted(reference));
            }
        }
        match (&**group, &**kind) {
            (ENVOY_GROUP, "Backend") => {
                if port.is_some() {
                    problems.push(
                        loaded.not_honoured("spec.backendRef.port", "no port (the Backend sets its own)"),
                    );
                }
                self.of_backend(target)
            }
            ("", "Service") => self.of_service(&target, (*port, loaded)),
            (OWN_GROUP, "Host") => of_host(name),
            _ => Err(format!(
                "a Backend of group {ENVOY_GROUP}, a Service of the core group, or a Host of group {OWN_GROUP}"
            )),
        }
    }

    /// Resolves a backend reference of an HTTPRoute.
    pub(super) fn of_http(
        &self,
        loaded: &Loaded,
        reference: &HttpBackendRef,
        target: &ResourceName,
        problems: &mut Vec<Problem>,
    ) -> Result<Site, String> {
        let (group, kind) = (&*reference.group, &*reference.kind);
        let own = loaded.name.namespace.as_str();
        let permission = Reference { from: (GATEWAY_GROUP, "HTTPRoute", own), to: (group, kind), target };
        if !self.index.grants.permit(permission) {
            return Err(Grants::wanted(permission));
        }
        match (group, kind) {
            ("", "Service") => self.of_service(target, (reference.port, loaded)),
            (ENVOY_GROUP, "Backend") => self.of_backend(target.clone()),
            (POOL_GROUP, "InferencePool") => {
                let pool = self.index.pools.find(target).ok_or_else(|| self.index.missing(kind, target))?;
                pools::site((self.index, self), pool, problems)
                    .ok_or_else(|| format!("a valid InferencePool (see the problems reported for {target})"))
            }
            _ => Err(format!(
                "a Service of the core group, a Backend of group {ENVOY_GROUP}, or an InferencePool of group {POOL_GROUP}"
            )),
        }
    }

    /// Resolves a backend reference of an MCPRoute.
    pub(super) fn of_mcp(
        &self,
        (group, kind): (&str, &str),
        target: &ResourceName,
        service: (Option<u16>, &Loaded),
    ) -> Result<Site, String> {
        match (group, kind) {
            ("", "Service") => self.of_service(target, service),
            (ENVOY_GROUP, "Backend") => self.of_backend(target.clone()),
            _ => Err(format!("a Service of the core group, or a Backend of group {ENVOY_GROUP}")),
        }
    }

    fn of_backend(&self, name: ResourceName) -> Result<Site, String> {
        let site = match self.backends.get(&name) {
            None => return Err(self.index.missing("Backend", &name)),
            Some(Err(())) => {
                return Err(format!("a valid Backend (see the problems reported for {name})"));
            }
            Some(Ok(site)) => site.clone(),
        };
        let ports: Vec<String> = site
            .endpoints
            .iter()
            .filter_map(|endpoint| match endpoint {
                Endpoint::Host { port, .. } => Some(port.to_string()),
                Endpoint::Unix { .. } => None,
            })
            .collect();
        self.with_policy(("Backend", name), &ports, site)
    }

    /// Resolves a Service port and applies its BackendTLSPolicy.
    pub(super) fn of_service(
        &self,
        name: &ResourceName,
        (port, of): (Option<u16>, &Loaded),
    ) -> Result<Site, String> {
        let Some(port) = port else {
            return Err("a port in the reference to a Service".to_owned());
        };
        let (site, section) = services::site(self.index, name, (port, of))?;
        // Policies for other ports do not apply.
        let own = [Some(section), Some(port.to_string()), None];
        let outcome =
            own.into_iter().find_map(|section| self.policies.get(&("Service", name.clone(), section)));
        self.under(("Service", name), outcome, site)
    }

    /// Applies the BackendTLSPolicy of a Backend, whose sections are its ports. A policy with a `sectionName` must
    /// cover all endpoints. Otherwise it cannot be applied, and the Backend is not used.
    fn with_policy(
        &self,
        (kind, name): (&'static str, ResourceName),
        ports: &[String],
        site: Site,
    ) -> Result<Site, String> {
        let whole = (kind, name.clone(), None);
        let sections = self
            .policies
            .range((kind, name.clone(), None)..)
            .take_while(|((k, n, _), _)| *k == kind && *n == name);
        let mut outcome = self.policies.get(&whole);
        for ((_, _, section), of_section) in sections {
            let Some(section) = section else { continue };
            if !ports.is_empty()
                && ports.iter().all(|port| port == section)
                && ports.len() == site.endpoints.len()
            {
                outcome = Some(of_section);
            } else {
                return Err(format!(
                    "a BackendTLSPolicy that covers all endpoints of {kind} {name} (sectionName {section} is not the port of every endpoint)"
                ));
            }
        }
        self.under((kind, &name), outcome, site)
    }

    /// Applies a policy's TLS settings. An upstream whose policy is invalid is not used.
    fn under(
        &self,
        (kind, name): (&'static str, &ResourceName),
        outcome: Option<&Outcome>,
        site: Site,
    ) -> Result<Site, String> {
        match outcome {
            _ if self.index.without_tls.contains(&(kind.to_owned(), name.clone())) => {
                Err(format!("a valid BackendTLSPolicy for {kind} {name} (its policy was rejected)"))
            }
            None => Ok(site),
            Some(Ok(tls)) => Ok(Site { tls: Some(tls.clone()), ..site }),
            Some(Err(())) => Err(format!(
                "a valid BackendTLSPolicy for {kind} {name} (see the problems reported for its policy)"
            )),
        }
    }
}

/// Parses `host:port`. Port 443 implies TLS, so that credentials are not sent to it in plaintext.
fn of_host(address: &str) -> Result<Site, String> {
    let expected = || "host:port with a port from 1 to 65535".to_owned();
    let (host, port) = address.rsplit_once(':').ok_or_else(expected)?;
    let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(expected)?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let is_name = bare.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if bare.is_empty() || !(is_name || bare.parse::<IpAddr>().is_ok()) {
        return Err(expected());
    }
    let tls = (port == TLS_PORT).then(|| UpstreamTls {
        server_name: None,
        roots: Roots::System,
        alt_names: Vec::new(),
        skip_verify: false,
        offers_h2: true,
    });
    Ok(Site { tls, ..Site::at(vec![Endpoint::Host { host: bare.to_owned(), port }]) })
}

fn site(index: &Index<'_>, backend: Entry<'_, BackendSpec>, problems: &mut Vec<Problem>) -> Result<Site, ()> {
    let Entry { loaded, spec: BackendSpec { backend_type, endpoints, app_protocols, fallback, tls } } =
        backend;
    if *backend_type == BackendType::DynamicResolver {
        let what = "Endpoints (dynamic resolution is not supported)";
        problems.push(loaded.problem("spec.type", "DynamicResolver", what));
        return Err(());
    }
    let (mut found, mut localities) = (Vec::new(), Vec::new());
    for (at, endpoint) in endpoints.iter().flatten().enumerate() {
        let Some(address) = address(loaded, (at, endpoint), problems) else { continue };
        found.push(address);
        let own = Locality { zone: endpoint.zone.clone().unwrap_or_default(), ..Locality::default() };
        localities.push(own.or_labelled(&loaded.metadata.labels));
    }
    if found.is_empty() {
        problems.push(loaded.problem("spec.endpoints", "", "at least one valid endpoint"));
        return Err(());
    }
    let h2 = app_protocols.iter().any(|protocol| H2C.contains(&protocol.as_str()));
    for (at, protocol) in app_protocols.iter().enumerate() {
        if !H2C.contains(&protocol.as_str()) {
            let what = format!("one of {}", H2C.join(", "));
            problems.push(loaded.not_honoured(&format!("spec.appProtocols[{at}]"), what));
        }
    }
    let tls = tls.as_ref().map(|tls| tls::of_backend(index, loaded, tls, problems)).transpose()?;
    Ok(Site { localities, tls, h2, fallback: fallback.unwrap_or(false), ..Site::at(found) })
}

fn address(
    loaded: &Loaded,
    (at, endpoint): (usize, &BackendEndpoint),
    problems: &mut Vec<Problem>,
) -> Option<Endpoint> {
    let BackendEndpoint { fqdn, ip, unix, zone: _, hostname } = endpoint;
    let path = format!("spec.endpoints[{at}]");
    if hostname.is_some() {
        problems.push(
            loaded
                .not_honoured(&format!("{path}.hostname"), "no hostname (there are no active health checks)"),
        );
    }
    match (fqdn, ip, unix) {
        (Some(fqdn), _, _) => Some(Endpoint::Host { host: fqdn.hostname.to_string(), port: fqdn.port }),
        (None, Some(ip), _) => {
            let Ok(address) = ip.address.parse::<IpAddr>() else {
                problems.push(loaded.problem(
                    &format!("{path}.ip.address"),
                    shown(&ip.address),
                    "an IP address",
                ));
                return None;
            };
            Some(Endpoint::Host { host: address.to_string(), port: ip.port })
        }
        (None, None, Some(unix)) => Some(Endpoint::Unix { path: unix.path.clone() }),
        (None, None, None) => None,
    }
}
