//! ReferenceGrant (Gateway API): allows references from other namespaces.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::text::{Group, KindName, Namespace, ObjectName};
use super::{GATEWAY_GROUP, Resource};

/// Allows objects in other namespaces to refer to objects in this namespace.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ReferenceGrantSpec {
    /// The objects that may refer to this namespace. From 1 to 16.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) from: Vec<GrantFrom>,
    /// The objects that may be referenced. From 1 to 16.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) to: Vec<GrantTo>,
}

/// Objects that may refer to the grant's namespace.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GrantFrom {
    /// Group of the referring object.
    pub(crate) group: Group,
    /// Kind of the referring object.
    pub(crate) kind: KindName,
    /// Namespace of the referring object.
    pub(crate) namespace: Namespace,
}

/// Objects that may be referenced.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GrantTo {
    /// Group of the referenced object.
    pub(crate) group: Group,
    /// Kind of the referenced object.
    pub(crate) kind: KindName,
    /// Name of the referenced object. Defaults to all objects of the kind.
    pub(crate) name: Option<ObjectName>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("ReferenceGrant", GATEWAY_GROUP, &["v1beta1", "v1"], Resource::ReferenceGrant)
}
