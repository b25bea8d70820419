//! GatewayClass (Gateway API). Every class loaded from a file is accepted. In Kubernetes, the watcher filters classes
//! by controller name.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::text::{Group, KindName, Namespace, ObjectName};
use super::{GATEWAY_GROUP, Resource};

/// Names the controller that manages Gateways of this class.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GatewayClassSpec {
    /// Name of the controller, as `domain/path`.
    #[schemars(
        length(min = 1, max = 253),
        regex(
            pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*\/[A-Za-z0-9\/\-._~%!$&'()*+,;=:]+$"
        )
    )]
    #[expect(dead_code, reason = "any controller name is accepted")]
    pub(crate) controller_name: String,
    /// A reference to controller parameters. Not supported.
    pub(crate) parameters_ref: Option<ParametersReference>,
    /// A human-readable description. At most 64 characters.
    #[schemars(length(max = 64))]
    #[expect(dead_code, reason = "informational only")]
    pub(crate) description: Option<String>,
}

/// A reference to controller parameters.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "typed to reject unknown fields; the parent field is reported as unsupported")]
pub(crate) struct ParametersReference {
    /// Group of the object.
    pub(crate) group: Group,
    /// Kind of the object.
    pub(crate) kind: KindName,
    /// Name of the object.
    pub(crate) name: ObjectName,
    /// Namespace of the object.
    pub(crate) namespace: Option<Namespace>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("GatewayClass", GATEWAY_GROUP, &["v1", "v1beta1"], Resource::GatewayClass)
        .cluster_scoped()
}
