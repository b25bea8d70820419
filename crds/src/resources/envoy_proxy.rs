//! EnvoyProxy (Envoy Gateway): Envoy deployment settings. Tollgate runs no Envoy, but an EnvoyProxy that a Gateway
//! references must exist.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::{ENVOY_GROUP, Resource};

/// The spec of an EnvoyProxy. All fields are ignored.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct EnvoyProxySpec {}

pub(super) fn definition() -> Definition {
    definition_of_spec("EnvoyProxy", ENVOY_GROUP, &["v1alpha1"], Resource::EnvoyProxy)
}
