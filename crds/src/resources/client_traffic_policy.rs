//! ClientTrafficPolicy (Envoy Gateway). Only the request body size limit is supported.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::reference::{PolicyTarget, TargetSelector};
use super::text::QuantityText;
use super::{ENVOY_GROUP, Resource};

/// Settings for the clients of Gateways. Unsupported fields are reported as not honoured. A policy that requires client
/// certificates disables its Gateways.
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
}

/// The supported fields.
pub(crate) const SUPPORTED_FIELDS: [&str; 4] = ["targetRef", "targetRefs", "targetSelectors", "connection"];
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

pub(super) fn definition() -> Definition {
    definition_of_spec("ClientTrafficPolicy", ENVOY_GROUP, &["v1alpha1"], Resource::ClientTrafficPolicy)
}
