//! Gateway (Gateway API): a set of listeners.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::reference::SecretReference;
use super::text::{Group, Hostname, KindName, ObjectName, SectionName, Untyped};
use super::{GATEWAY_GROUP, Resource};

/// A set of listeners that accept client connections.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GatewaySpec {
    /// Name of the GatewayClass.
    pub(crate) gateway_class_name: ObjectName,
    /// The listeners. From 1 to 64 entries.
    #[schemars(length(min = 1, max = 64), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.all(l, !(l.protocol in ['HTTP', 'TCP', 'UDP']) || !has(l.tls))",
        "message": "tls must not be set for the protocols HTTP, TCP, UDP",
    }, {
        "rule": "self.all(l, l.protocol != 'HTTPS' || !has(l.tls) || l.tls.mode == 'Terminate')",
        "message": "tls.mode must be Terminate for the protocol HTTPS",
    }, {
        "rule": "self.all(l, !(l.protocol in ['TCP', 'UDP']) || !has(l.hostname))",
        "message": "hostname must not be set for the protocols TCP, UDP",
    }]))]
    pub(crate) listeners: Vec<GatewayListener>,
    /// Requested network addresses. Not supported: the node's settings determine the listen address.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) addresses: Vec<Untyped>,
    /// Settings for provisioned infrastructure. Not supported.
    pub(crate) infrastructure: Option<Untyped>,
    /// The ListenerSets that may add listeners. Not supported.
    pub(crate) allowed_listeners: Option<Untyped>,
    /// Gateway-wide TLS settings.
    pub(crate) tls: Option<GatewayTls>,
    /// If `All`, routes can attach without naming this Gateway.
    pub(crate) default_scope: Option<String>,
}

/// Gateway-wide TLS settings.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GatewayTls {
    /// Settings for clients.
    pub(crate) frontend: Option<super::FrontendTls>,
    /// A client certificate for backends. Not supported.
    pub(crate) backend: Option<Untyped>,
}

/// A listener of a Gateway.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GatewayListener {
    /// Name of the listener.
    pub(crate) name: SectionName,
    /// The hostname to serve. Defaults to all hostnames.
    pub(crate) hostname: Option<Hostname>,
    /// The TCP port to listen on.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: u16,
    /// The protocol. Only HTTP and HTTPS are supported.
    #[schemars(length(min = 1, max = 255))]
    pub(crate) protocol: String,
    /// TLS settings of the listener.
    pub(crate) tls: Option<ListenerTls>,
    /// The routes that may attach to the listener.
    #[serde(default)]
    pub(crate) allowed_routes: AllowedRoutes,
}

/// TLS settings of a listener.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.mode != 'Terminate' || (has(self.certificateRefs) && self.certificateRefs.size() > 0) || (has(self.options) && self.options.size() > 0)",
    "message": "certificateRefs or options are required when mode is Terminate",
}]))]
pub(crate) struct ListenerTls {
    /// The TLS mode. Only Terminate, the default, is supported.
    #[serde(default)]
    pub(crate) mode: TlsMode,
    /// Secrets of type kubernetes.io/tls that hold the server certificates. At most 64.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) certificate_refs: Vec<SecretReference>,
    /// Implementation-specific options. None are supported.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 16))]
    pub(crate) options: BTreeMap<String, String>,
    /// Client certificate validation, where Gateway API had it before version 1.4.
    pub(crate) frontend_validation: Option<super::FrontendValidation>,
}

/// Where TLS is terminated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum TlsMode {
    /// At the gateway.
    #[default]
    Terminate,
    /// At the backend.
    Passthrough,
}

/// The routes that may attach to a listener.
#[derive(Clone, Debug, Default, Deserialize, serde::Serialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AllowedRoutes {
    /// The namespaces from which routes may attach. Defaults to the Gateway's namespace.
    #[serde(default)]
    pub(crate) namespaces: RouteNamespaces,
    /// The route kinds that may attach. At most 8.
    #[serde(default)]
    #[schemars(length(max = 8))]
    pub(crate) kinds: Vec<RouteKind>,
}

/// The namespaces from which routes may attach.
#[derive(Clone, Debug, Default, Deserialize, serde::Serialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RouteNamespaces {
    /// How the namespaces are selected. Defaults to Same.
    #[serde(default)]
    pub(crate) from: FromNamespaces,
    /// A label selector for namespaces, used when `from` is Selector.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) selector: Option<serde_json::Map<String, serde_json::Value>>,
}

/// How the allowed namespaces are selected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum FromNamespaces {
    /// The Gateway's namespace.
    #[default]
    Same,
    /// All namespaces.
    All,
    /// The namespaces that match the label selector.
    Selector,
    /// No namespace: routes cannot attach.
    None,
}

/// A kind of route.
#[derive(Clone, Debug, Deserialize, serde::Serialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RouteKind {
    /// Group of the route.
    #[serde(default = "super::reference::gateway_group")]
    pub(crate) group: Group,
    /// Kind of the route.
    pub(crate) kind: KindName,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("Gateway", GATEWAY_GROUP, &["v1", "v1beta1"], Resource::Gateway)
}
