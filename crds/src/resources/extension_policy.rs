//! EnvoyExtensionPolicy (Envoy Gateway): extensions that inspect requests. Tollgate does not run extensions, so it
//! reads only the policy's targets and disables them.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::reference::{PolicyTarget, TargetSelector};
use super::{ENVOY_GROUP, Resource};

/// The targets of an EnvoyExtensionPolicy.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
#[expect(clippy::struct_field_names, reason = "the names match the manifest fields")]
pub struct ExtensionPolicySpec {
    /// A single target, as used in older manifests.
    pub(crate) target_ref: Option<PolicyTarget>,
    /// The resources that the policy applies to. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) target_refs: Vec<PolicyTarget>,
    /// Selects the targets by label. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) target_selectors: Vec<TargetSelector>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("EnvoyExtensionPolicy", ENVOY_GROUP, &["v1alpha1"], Resource::ExtensionPolicy)
}
