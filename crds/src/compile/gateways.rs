//! Compiles Gateways into listeners: protocols, certificates, allowed routes and GatewayConfig settings.
//!
//! `loaded.problem` reports an error in a field, and `loaded.ignored` a field that has no effect. Both take a text that
//! says what was expected. A function that returns `None` for invalid input has already reported why.

use std::collections::BTreeMap;

use super::certificates;
use super::client_traffic::ClientPolicies;
use super::client_validation::{self, Reader};
use super::costs;
use super::egress;
use super::gateway_ports::GatewayPorts;
use super::index::{Entry, Index};
use super::listener_conflicts::PortClaims;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{
    AI_GROUP, ExtProc, FromNamespaces, GATEWAY_GROUP, GatewayConfigSpec, GatewayListener, GatewaySpec,
    LabelSelector, Untyped,
};
use crate::snapshot::{
    Cost, HostPattern, Listener, ListenerAddress, ListenerId, Protocol, Proxy, ResourceName,
};

/// The annotation by which a Gateway names its GatewayConfig.
const CONFIG_ANNOTATION: &str = "aigateway.envoyproxy.io/gateway-config";

/// The value of a route's `useDefaultGateways` and a Gateway's `defaultScope` that lets the route attach without naming
/// the Gateway.
pub(super) const ALL: &str = "All";

/// A valid Gateway.
#[derive(Debug)]
pub(super) struct CompiledGateway {
    pub(super) name: ResourceName,
    /// Whether routes that ask for a default Gateway attach to it.
    pub(super) is_default: bool,
    /// Whether the Gateway is in a tenant's namespace, and not in one of the platform's.
    pub(super) is_tenant: bool,
    /// The valid listeners.
    pub(super) entries: Vec<CompiledListener>,
    /// The `globalLLMRequestCosts` of its GatewayConfig.
    pub(super) costs: Vec<Cost>,
    pub(super) forward_proxy: Option<Proxy>,
}

/// A listener, and which routes may attach to it.
#[derive(Debug)]
pub(super) struct CompiledListener {
    pub(super) listener: Listener,
    /// Unique across all Gateways.
    pub(super) id: ListenerId,
    pub(super) allowed: AllowedNamespaces,
    /// The allowed route kinds as (group, kind). Empty allows all kinds.
    kinds: Vec<(String, String)>,
}

/// The namespaces from which routes may attach.
#[derive(Clone, Debug)]
pub(super) enum AllowedNamespaces {
    All,
    One(String),
    Selected(LabelSelector),
    None,
}

/// A compiled GatewayConfig.
#[derive(Clone, Debug, Default)]
struct CompiledConfig {
    costs: Vec<Cost>,
    forward_proxy: Option<Proxy>,
}

impl CompiledListener {
    /// Whether routes of a kind may attach. Allowing HTTPRoute also allows the AI route kinds.
    pub(super) fn allows_kind(&self, group: &str, kind: &str) -> bool {
        let is_allowed = |(allowed_group, allowed_kind): &(String, String)| {
            (allowed_group == group && allowed_kind == kind)
                || (allowed_group == GATEWAY_GROUP && allowed_kind == "HTTPRoute")
        };
        self.kinds.is_empty() || self.kinds.iter().any(is_allowed)
    }
}

impl AllowedNamespaces {
    pub(super) fn contains(&self, index: &Index<'_>, namespace: &str) -> bool {
        match self {
            Self::All => true,
            Self::Selected(selector) => selector.matches(&index.labels_of(namespace)),
            Self::One(one) => one == namespace,
            Self::None => false,
        }
    }
}

/// Compiles every Gateway in precedence order. The earlier Gateway wins a port or hostname conflict.
pub(super) fn compile(
    index: &Index<'_>,
    client_policies: &ClientPolicies,
    problems: &mut Vec<Problem>,
) -> Vec<CompiledGateway> {
    // `None` marks an invalid GatewayConfig.
    let configs: BTreeMap<&ResourceName, Option<CompiledConfig>> = index
        .configs
        .iter()
        .map(|config| (&config.loaded.name, compile_config(index, config, problems)))
        .collect();
    let mut gateways = Vec::new();
    // The ports and hostnames that earlier listeners have taken.
    let mut shared_claims = PortClaims::default();
    let mut next_id = 0;
    let mut ordered: Vec<_> = index.gateways.iter().collect();
    ordered.sort_by_cached_key(|gateway| index.precedence(gateway.loaded));
    for gateway in ordered {
        let Some(mut compiled) = compile_gateway(index, gateway, &configs, problems) else { continue };
        // A Gateway with its own Service is checked only for conflicts among its own listeners.
        let has_service = own_ports(index, gateway.loaded).is_some();
        let mut own_claims = PortClaims::default();
        let claims = if has_service { &mut own_claims } else { &mut shared_claims };
        for mut entry in std::mem::take(&mut compiled.entries) {
            // A listener that conflicts with an earlier one is reported and dropped.
            if !claims.claim(index, gateway.loaded, &entry.listener, problems) {
                continue;
            }
            client_policies.apply(&mut entry.listener);
            entry.id = next_id;
            next_id += 1;
            compiled.entries.push(entry);
        }
        gateways.push(compiled);
    }
    gateways
}

/// Returns the table of assigned node ports if the Gateway has a Kubernetes Service of its own. Each of its listeners
/// is then opened on a node port from that table, so it cannot conflict with another Gateway.
fn own_ports<'a>(index: &'a Index<'_>, gateway: &Loaded) -> Option<&'a GatewayPorts> {
    if gateway.is_from_api_server() { index.settings.gateway_ports.as_ref() } else { None }
}

/// Compiles a GatewayConfig's costs and forward proxy. Returns `None` if the proxy is invalid. `egress::config_proxy`
/// reads the field `forward_proxy`.
fn compile_config(
    index: &Index<'_>,
    config: Entry<'_, GatewayConfigSpec>,
    problems: &mut Vec<Problem>,
) -> Option<CompiledConfig> {
    let GatewayConfigSpec { ext_proc, global_llm_request_costs, forward_proxy: _ } = config.spec;
    if let Some(ExtProc { kubernetes, metadata_forwarding_namespaces }) = ext_proc {
        if kubernetes.is_some() {
            let expected = "no container settings (Tollgate runs no ext_proc sidecar)";
            problems.push(config.loaded.ignored("spec.extProc.kubernetes", expected));
        }
        if !metadata_forwarding_namespaces.is_empty() {
            let expected = "no namespaces (dynamic metadata is not supported)";
            problems.push(config.loaded.ignored("spec.extProc.metadataForwardingNamespaces", expected));
        }
    }
    let costs =
        costs::compile(config.loaded, "spec.globalLLMRequestCosts", global_llm_request_costs, problems);
    Some(CompiledConfig { costs, forward_proxy: egress::config_proxy(index, config, problems).ok()? })
}

/// Compiles a Gateway with its valid listeners. Returns `None` if the Gateway must not be opened at all.
fn compile_gateway(
    index: &Index<'_>,
    gateway: Entry<'_, GatewaySpec>,
    configs: &BTreeMap<&ResourceName, Option<CompiledConfig>>,
    problems: &mut Vec<Problem>,
) -> Option<CompiledGateway> {
    let GatewaySpec {
        gateway_class_name,
        listeners,
        // `report_unsupported` and `compile_listener` read these.
        tls: _,
        addresses: _,
        allowed_listeners: _,
        default_scope,
        infrastructure,
    } = gateway.spec;
    let loaded = gateway.loaded;
    report_unsupported(index, gateway, problems);
    if index.has_unenforceable_policy(&["Gateway"], &loaded.name) {
        let expected = "a valid SecurityPolicy, ClientTrafficPolicy or EnvoyExtensionPolicy (the Gateway is not opened until its policy is fixed)";
        problems.push(loaded.problem("", "", expected));
        return None;
    }
    let class = ResourceName::new("", &**gateway_class_name);
    // Only a class that is defined but invalid stops the Gateway. An undefined class is accepted, because files need
    // not define one, and the Kubernetes watcher has already dropped Gateways with an unknown class.
    if index.classes.find(&class).is_none() && index.is_rejected("GatewayClass", &class) {
        let expected = index.missing("GatewayClass", &class);
        problems.push(loaded.problem("spec.gatewayClassName", excerpt(gateway_class_name), expected));
        return None;
    }
    let parameters = infrastructure.as_ref().map(|Untyped(settings)| &settings["parametersRef"]);
    if let Some(name) = parameters.and_then(|reference| missing_parameters(index, loaded, reference)) {
        let expected = "an existing EnvoyProxy or ConfigMap (the Gateway is not opened without it)";
        problems.push(loaded.problem("spec.infrastructure.parametersRef", excerpt(&name), expected));
        return None;
    }
    let CompiledConfig { costs, forward_proxy } = find_config(loaded, configs, problems)?;
    let mut entries = Vec::new();
    for (i, listener) in listeners.iter().enumerate() {
        entries.extend(compile_listener(index, gateway, i, listener, problems));
    }
    for entry in &mut entries {
        entry.listener.forward_proxy.clone_from(&forward_proxy);
    }
    let is_default = default_scope.as_deref() == Some(ALL);
    Some(CompiledGateway {
        name: loaded.name.clone(),
        is_default,
        is_tenant: index.is_tenant(loaded),
        entries,
        costs,
        forward_proxy,
    })
}

/// Returns the name in `parametersRef` if the API server has no such object. Gateways from files are not checked,
/// because files often omit the object and Tollgate ignores its content.
fn missing_parameters(index: &Index<'_>, loaded: &Loaded, reference: &serde_json::Value) -> Option<String> {
    if !loaded.is_from_api_server() {
        return None;
    }
    let name = reference["name"].as_str()?;
    let target = ResourceName::new(&*loaded.name.namespace, name);
    let exists = match reference["kind"].as_str() {
        Some("EnvoyProxy") => index.envoy_proxies.find(&target).is_some(),
        Some("ConfigMap") => index.config_map(&target).is_ok(),
        _ => false,
    };
    (!exists).then(|| name.to_owned())
}

fn report_unsupported(index: &Index<'_>, gateway: Entry<'_, GatewaySpec>, problems: &mut Vec<Problem>) {
    let Entry { loaded, spec } = gateway;
    let has_service = own_ports(index, loaded).is_some();
    let has_parameters = |Untyped(settings): &Untyped| !settings["parametersRef"].is_null();
    // Each row has the field, whether it is set, and what was expected.
    let unsupported = [
        (
            "spec.infrastructure.parametersRef",
            has_service && spec.infrastructure.as_ref().is_some_and(has_parameters),
            "no parameters (the chart's values decide about the Gateway's Service)",
        ),
        (
            "spec.addresses",
            !spec.addresses.is_empty(),
            "no addresses (listen addresses come from the node's settings)",
        ),
        (
            "spec.infrastructure",
            !has_service && spec.infrastructure.is_some(),
            "no infrastructure settings (Tollgate does not provision infrastructure)",
        ),
        ("spec.allowedListeners", spec.allowed_listeners.is_some(), "no ListenerSets (not supported)"),
        (
            "spec.tls.backend",
            spec.tls.as_ref().is_some_and(|tls| tls.backend.is_some()),
            "no client certificate (mTLS to upstreams is not supported)",
        ),
    ];
    for (field, is_set, expected) in unsupported {
        if is_set {
            problems.push(loaded.ignored(field, expected));
        }
    }
}

/// Returns `None` if the Gateway's GatewayConfig is missing or invalid. Serving without it could bypass a proxy or skip
/// charges.
fn find_config(
    loaded: &Loaded,
    configs: &BTreeMap<&ResourceName, Option<CompiledConfig>>,
    problems: &mut Vec<Problem>,
) -> Option<CompiledConfig> {
    let Some(name) = loaded.metadata().annotations.get(CONFIG_ANNOTATION) else {
        return Some(CompiledConfig::default());
    };
    let found = configs.get(&ResourceName::new(&loaded.name.namespace, name));
    if found.is_none() {
        let field = format!("metadata.annotations[{CONFIG_ANNOTATION}]");
        let expected =
            "the name of a valid GatewayConfig in the same namespace (the Gateway is not opened without it)";
        problems.push(loaded.problem(&field, excerpt(name), expected));
    }
    // An inner `None` is a GatewayConfig whose own problem `compile_config` has reported.
    found.cloned().flatten()
}

fn compile_listener(
    index: &Index<'_>,
    Entry { loaded, spec: gateway }: Entry<'_, GatewaySpec>,
    i: usize,
    spec: &GatewayListener,
    problems: &mut Vec<Problem>,
) -> Option<CompiledListener> {
    let GatewayListener { name, hostname, port, protocol, tls, allowed_routes } = spec;
    let path = format!("spec.listeners[{i}]");
    let protocol = match protocol.as_str() {
        "HTTP" => Protocol::Http,
        "HTTPS" => Protocol::Https,
        other => {
            problems.push(loaded.problem(&format!("{path}.protocol"), excerpt(other), "HTTP or HTTPS"));
            return None;
        }
    };
    let certificates = match (protocol, tls) {
        (Protocol::Http, _) => Vec::new(),
        (Protocol::Https, None) => {
            let expected = "tls with certificateRefs, which HTTPS requires";
            problems.push(loaded.problem(&format!("{path}.tls"), "", expected));
            return None;
        }
        (Protocol::Https, Some(tls)) => certificates::read(index, loaded, &path, tls, problems)?,
    };
    let client_validation = match client_validation::find(gateway, i, spec) {
        Some((path, spec)) => Some(Reader { index, loaded, path, problems }.read_gateway(spec).ok()?),
        None => None,
    };
    let kinds = read_kinds(loaded, &path, spec, problems);
    // The proxy, the client policy's settings and the route count are filled in later.
    let listener = Listener {
        gateway: loaded.name.clone(),
        name: name.to_string(),
        port: *port,
        address: match own_ports(index, loaded) {
            Some(ports) => ListenerAddress::Own(ports.find(&loaded.name, *port)),
            None => ListenerAddress::Shared,
        },
        protocol,
        hostname: hostname.as_ref().map(|host| HostPattern::parse(host)),
        certificates,
        forward_proxy: None,
        max_body_bytes: None,
        address_detection: None,
        client_validation,
        health_path: None,
        early_headers: None,
        attached_routes: 0,
    };
    let namespaces = &allowed_routes.namespaces;
    let allowed = match namespaces.from {
        FromNamespaces::Same => AllowedNamespaces::One(loaded.name.namespace.clone()),
        FromNamespaces::All => AllowedNamespaces::All,
        FromNamespaces::None => AllowedNamespaces::None,
        FromNamespaces::Selector => parse_selector(loaded, &path, namespaces.selector.as_ref(), problems),
    };
    // `compile` assigns the ID once the listener has passed the conflict check.
    Some(CompiledListener { listener, id: 0, allowed, kinds })
}

/// Returns the route kinds that a listener allows, as (group, kind). Unsupported kinds are reported but stay in the
/// list, because an empty list would allow all kinds.
fn read_kinds(
    loaded: &Loaded,
    path: &str,
    spec: &GatewayListener,
    problems: &mut Vec<Problem>,
) -> Vec<(String, String)> {
    let kinds = spec.allowed_routes.kinds.iter();
    let kinds: Vec<_> = kinds.map(|kind| (kind.group.to_string(), kind.kind.to_string())).collect();
    for (number, (group, kind)) in kinds.iter().enumerate() {
        let supported = [(GATEWAY_GROUP, "HTTPRoute"), (AI_GROUP, "AIGatewayRoute"), (AI_GROUP, "MCPRoute")];
        if !supported.contains(&(group, kind)) {
            let field = format!("{path}.allowedRoutes.kinds[{number}]");
            let expected = format!(
                "HTTPRoute of group {GATEWAY_GROUP}, or AIGatewayRoute or MCPRoute of group {AI_GROUP}"
            );
            problems.push(loaded.problem(&field, format!("{kind} of {group}"), expected));
        }
    }
    kinds
}

fn parse_selector(
    loaded: &Loaded,
    path: &str,
    selector: Option<&serde_json::Map<String, serde_json::Value>>,
    problems: &mut Vec<Problem>,
) -> AllowedNamespaces {
    let json = selector.cloned().map_or(serde_json::Value::Null, serde_json::Value::Object);
    match serde_json::from_value(json) {
        Ok(selector) => AllowedNamespaces::Selected(selector),
        Err(error) => {
            let field = format!("{path}.allowedRoutes.namespaces.selector");
            problems.push(loaded.problem(&field, "", format!("a valid label selector ({error})")));
            AllowedNamespaces::None
        }
    }
}
