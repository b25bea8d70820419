//! ClientTrafficPolicy (Envoy Gateway). Its timeouts and protocol options are not supported.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::reference::{PolicyTarget, TargetSelector};
use super::text::{HeaderName, QuantityText};
use super::{ENVOY_GROUP, Resource};

/// Settings for the clients of Gateways. Unsupported fields are reported as not honoured.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct ClientTrafficPolicySpec {
    /// A single target, as used in older manifests.
    pub(crate) target_ref: Option<PolicyTarget>,
    /// The Gateways that the policy applies to. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) target_refs: Vec<PolicyTarget>,
    /// Selects the targets by label. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) target_selectors: Vec<TargetSelector>,
    /// Limits for client connections.
    pub(crate) connection: Option<ClientConnection>,
    /// How the client's address is found behind proxies.
    #[serde(rename = "clientIPDetection")]
    pub(crate) client_ip_detection: Option<ClientIpDetection>,
    /// TLS settings.
    pub(crate) tls: Option<ClientTls>,
    /// A path for the health checks of load balancers.
    pub(crate) health_check: Option<HealthCheck>,
}

/// The supported fields.
pub(crate) const SUPPORTED_FIELDS: [&str; 8] = [
    "targetRef",
    "targetRefs",
    "targetSelectors",
    "connection",
    "clientIPDetection",
    "headers",
    "healthCheck",
    "tls",
];
/// The only supported field of `connection`.
pub(crate) const SUPPORTED_CONNECTION_FIELD: &str = "bufferLimit";

/// Limits for client connections.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct ClientConnection {
    /// The max size of a request body, such as `50Mi`.
    pub(crate) buffer_limit: Option<QuantityText>,
}

/// How the client's address is found behind proxies.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("maxProperties" = 1))]
pub(crate) struct ClientIpDetection {
    /// From `X-Forwarded-For`.
    pub(crate) x_forwarded_for: Option<ForwardedFor>,
    /// From another header.
    pub(crate) custom_header: Option<CustomHeader>,
}

/// The proxies that append to `X-Forwarded-For`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.numTrustedHops) != has(self.trustedCIDRs)", "message": "must have exactly one of numTrustedHops, trustedCIDRs"},
]))]
pub(crate) struct ForwardedFor {
    /// Their number.
    pub(crate) num_trusted_hops: Option<u32>,
    /// Their address ranges.
    #[serde(rename = "trustedCIDRs")]
    #[schemars(length(min = 1, max = 1024))]
    pub(crate) trusted_cidrs: Option<Vec<String>>,
}

/// A header that a proxy sets to the client's address.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CustomHeader {
    /// Name of the header.
    pub(crate) name: HeaderName,
    /// If true, a request without an address in the header is refused.
    #[serde(default)]
    pub(crate) fail_closed: bool,
}

/// TLS settings for clients. Versions and cipher suites cannot be set.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct ClientTls {
    /// How client certificates are validated.
    pub(crate) client_validation: Option<super::ClientValidationSpec>,
}

/// A path for health checks.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HealthCheck {
    /// The path.
    #[schemars(length(min = 1, max = 1024))]
    pub(crate) path: String,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("ClientTrafficPolicy", ENVOY_GROUP, &["v1alpha1"], Resource::ClientTrafficPolicy)
}
