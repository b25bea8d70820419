//! Resolves forward proxies. A GatewayConfig sets one for all upstreams of its Gateways, and a backend can override it.
//!
//! Two annotations extend Envoy AI Gateway's resources. One names a Secret, because GatewayConfig has no field for
//! proxy authentication. The other lets a backend, such as one in the local network, bypass the Gateway's proxy.

use std::collections::BTreeMap;

use super::attach::AttachedRoute;
use super::backends::{Prepared, target};
use super::certificates::{self, secret};
use super::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{AI_GROUP, ForwardProxy, GatewayConfigSpec, SecretReference};
use crate::snapshot::{Egress, Login, Proxy, ResourceName};

/// GatewayConfig annotation that names the `kubernetes.io/basic-auth` Secret for proxy authentication.
const SECRET: &str = "tollgate.dev/forward-proxy-secret";
/// AIServiceBackend annotation that overrides the Gateway's proxy.
const OWN_WAY: &str = "tollgate.dev/forward-proxy";

/// Compiles a GatewayConfig's proxy. `Err` means that a problem was reported, and traffic must not bypass the proxy.
pub(super) fn of_config(
    index: &Index<'_>,
    config: Entry<'_, GatewayConfigSpec>,
    problems: &mut Vec<Problem>,
) -> Result<Option<Proxy>, ()> {
    let Entry { loaded, spec } = config;
    let name = loaded.metadata.annotations.get(SECRET);
    let field = format!("metadata.annotations[{SECRET}]");
    let Some(ForwardProxy { address }) = &spec.forward_proxy else {
        if let Some(name) = name {
            problems.push(Problem {
                value: shown(name),
                ..loaded.not_honoured(&field, "spec.forwardProxy to be set as well")
            });
        }
        return Ok(None);
    };
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    if port.is_none_or(|port| port == 0) {
        let what = "host:port with a port from 1 to 65535";
        problems.push(loaded.problem("spec.forwardProxy.address", shown(address), what));
        return Err(());
    }
    let login = name.map(|name| {
        login(index, loaded, name, problems)
            .map_err(|what| problems.push(loaded.problem(&field, shown(name), what)))
    });
    Ok(Some(Proxy { address: address.clone(), login: login.transpose()? }))
}

fn login(
    index: &Index<'_>,
    loaded: &Loaded,
    name: &str,
    problems: &mut Vec<Problem>,
) -> Result<Login, String> {
    let from = (AI_GROUP, "GatewayConfig", loaded.name.namespace.as_str());
    let secret = secret(index, from, &SecretReference::local(name))?;
    let user = certificates::text(secret, "username", problems)?;
    let password = certificates::text(secret, "password", problems)?;
    if user.expose().contains(':') {
        let what = "a user name without a colon, as Basic authentication requires (RFC 7617)";
        return Err(certificates::unusable(secret.loaded, &secret.spec.field("username"), what, problems));
    }
    Ok(Login { user: user.expose().to_owned(), password })
}

/// Resolves each backend's egress from its annotation, or else from the Gateways whose routes use it. If the Gateways
/// disagree, the first proxy applies, so that no traffic bypasses a configured proxy.
pub(super) fn of_backends(
    routes: &[AttachedRoute<'_>],
    prepared: &BTreeMap<ResourceName, Prepared<'_>>,
    problems: &mut Vec<Problem>,
) -> BTreeMap<ResourceName, Egress> {
    let mut wanted: BTreeMap<ResourceName, Vec<&Option<Proxy>>> = BTreeMap::new();
    for route in routes {
        for reference in route.spec.rules.iter().flat_map(|rule| &rule.backend_refs) {
            if reference.kind.is_some() {
                continue; // InferencePool pods are in the cluster and need no proxy.
            }
            wanted
                .entry(target(route.loaded, reference))
                .or_default()
                .extend(route.hangs.iter().map(|hanging| &hanging.gateway.forward_proxy));
        }
    }
    let mut ways = BTreeMap::new();
    for (name, wishes) in wanted {
        let Some(backend) = prepared.get(&name) else {
            continue;
        };
        if let Some(own) = own_way(backend.loaded, problems) {
            ways.insert(name, own);
            continue;
        }
        let first = wishes.iter().find_map(|wish| (*wish).clone());
        if wishes.iter().any(|wish| **wish != first) {
            let what =
                "the same forward proxy on all Gateways that use this backend (the first proxy applies)";
            let problem = backend.loaded.not_honoured("", what);
            let value = first.as_ref().map(|proxy| proxy.address.clone()).unwrap_or_default();
            problems.push(Problem { value, ..problem });
        }
        ways.insert(name, first.map_or(Egress::Straight, Egress::Proxy));
    }
    ways
}

fn own_way(loaded: &Loaded, problems: &mut Vec<Problem>) -> Option<Egress> {
    let own = loaded.metadata.annotations.get(OWN_WAY)?;
    match own.as_str() {
        "none" => Some(Egress::Straight),
        "environment" => Some(Egress::Surroundings),
        other => {
            let what =
                "`none`, or `environment` to use HTTPS_PROXY and NO_PROXY (the Gateway's setting applies)";
            let problem = loaded.not_honoured(&format!("metadata.annotations[{OWN_WAY}]"), what);
            problems.push(Problem { value: shown(other), ..problem });
            None
        }
    }
}
