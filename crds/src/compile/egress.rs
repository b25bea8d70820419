//! Resolves forward proxies. A GatewayConfig sets the proxy for all upstreams of its Gateways, and a backend can
//! override that proxy.
//!
//! Two annotations extend Envoy AI Gateway's resources. `SECRET_ANNOTATION` names a Secret, because GatewayConfig has
//! no field for proxy authentication. `PROXY_ANNOTATION` lets a backend bypass the Gateway's proxy, for example if the
//! backend is in the local network.

use std::collections::BTreeMap;

use super::attach::AttachedRoute;
use super::backends::{PreparedBackend, target};
use super::certificates::{self, secret};
use super::grants::Referrer;
use super::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, excerpt};
use crate::resources::{AI_GROUP, ForwardProxy, GatewayConfigSpec, SecretReference};
use crate::snapshot::{Egress, Proxy, ProxyCredentials, ResourceName};

/// GatewayConfig annotation that names the `kubernetes.io/basic-auth` Secret for proxy authentication.
const SECRET_ANNOTATION: &str = "tollgate.dev/forward-proxy-secret";
/// AIServiceBackend annotation that overrides the Gateway's proxy.
const PROXY_ANNOTATION: &str = "tollgate.dev/forward-proxy";

/// Compiles a GatewayConfig's proxy. `Err` means that a problem was reported, and traffic must not bypass the proxy.
pub(super) fn config_proxy(
    index: &Index<'_>,
    config: Entry<'_, GatewayConfigSpec>,
    problems: &mut Vec<Problem>,
) -> Result<Option<Proxy>, ()> {
    let Entry { loaded, spec } = config;
    let name = loaded.metadata().annotations.get(SECRET_ANNOTATION);
    let field = format!("metadata.annotations[{SECRET_ANNOTATION}]");
    let Some(ForwardProxy { address }) = &spec.forward_proxy else {
        if let Some(name) = name {
            let problem = loaded.ignored(&field, "spec.forwardProxy to be set as well");
            problems.push(Problem { value: excerpt(name), ..problem });
        }
        return Ok(None);
    };
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    if port.is_none_or(|port| port == 0) {
        let expected = "host:port with a port from 1 to 65535";
        problems.push(loaded.problem("spec.forwardProxy.address", excerpt(address), expected));
        return Err(());
    }
    let mut credentials = None;
    if let Some(name) = name {
        match read_credentials(index, loaded, name, problems) {
            Ok(read) => credentials = Some(read),
            Err(expected) => {
                problems.push(loaded.problem(&field, excerpt(name), expected));
                return Err(());
            }
        }
    }
    Ok(Some(Proxy { address: address.clone(), credentials }))
}

/// Reads the proxy's user name and password from the Secret `name`. An error is the `expected` text for the reference.
fn read_credentials(
    index: &Index<'_>,
    loaded: &Loaded,
    name: &str,
    problems: &mut Vec<Problem>,
) -> Result<ProxyCredentials, Expected> {
    let from = Referrer::new(AI_GROUP, "GatewayConfig", loaded.name.namespace.as_str());
    let secret = secret(index, from, &SecretReference::local(name))?;
    let user = certificates::text(secret, "username", problems)?;
    let password = certificates::text(secret, "password", problems)?;
    if user.expose().contains(':') {
        let expected = "a user name without a colon, as Basic authentication requires (RFC 7617)";
        let field = secret.spec.field_path("username");
        return Err(certificates::report_invalid(secret.loaded, &field, expected, problems));
    }
    Ok(ProxyCredentials { user: user.expose().to_owned(), password })
}

/// Resolves each backend's egress from its annotation, or else from the Gateways whose routes use it. If the Gateways
/// disagree, the first proxy applies, so that no traffic bypasses a configured proxy. The egress says whether the
/// backend is reached directly or through a proxy.
pub(super) fn by_backend(
    routes: &[AttachedRoute<'_>],
    prepared: &BTreeMap<ResourceName, PreparedBackend<'_>>,
    problems: &mut Vec<Problem>,
) -> BTreeMap<ResourceName, Egress> {
    // For each backend, the setting of every Gateway that uses it. `None` is a Gateway without a proxy.
    let mut proxies_by_backend: BTreeMap<ResourceName, Vec<&Option<Proxy>>> = BTreeMap::new();
    for route in routes {
        for reference in route.spec.rules.iter().flat_map(|rule| &rule.backend_refs) {
            if reference.kind.is_some() {
                continue; // InferencePool pods are in the cluster and need no proxy.
            }
            proxies_by_backend
                .entry(target(route.loaded, reference))
                .or_default()
                .extend(route.parents.iter().map(|parent| &parent.gateway.forward_proxy));
        }
    }
    let mut egress = BTreeMap::new();
    for (name, proxies) in proxies_by_backend {
        let Some(backend) = prepared.get(&name) else { continue };
        if let Some(own) = backend_override(backend.loaded, problems) {
            egress.insert(name, own);
            continue;
        }
        let first = proxies.iter().find_map(|candidate| (*candidate).clone());
        if proxies.iter().any(|candidate| **candidate != first) {
            let expected =
                "the same forward proxy on all Gateways that use this backend (the first proxy applies)";
            let problem = backend.loaded.ignored("", expected);
            let value = first.as_ref().map_or_default(|proxy| proxy.address.clone());
            problems.push(Problem { value, ..problem });
        }
        egress.insert(name, first.map_or(Egress::Direct, Egress::Proxy));
    }
    egress
}

/// Reads a backend's `PROXY_ANNOTATION`. Returns `None` if it is missing or invalid.
fn backend_override(loaded: &Loaded, problems: &mut Vec<Problem>) -> Option<Egress> {
    let own = loaded.metadata().annotations.get(PROXY_ANNOTATION)?;
    match own.as_str() {
        "none" => Some(Egress::Direct),
        "environment" => Some(Egress::Environment),
        other => {
            let expected =
                "`none`, or `environment` to use HTTPS_PROXY and NO_PROXY (the Gateway's setting applies)";
            let problem = loaded.ignored(&format!("metadata.annotations[{PROXY_ANNOTATION}]"), expected);
            problems.push(Problem { value: excerpt(other), ..problem });
            None
        }
    }
}
