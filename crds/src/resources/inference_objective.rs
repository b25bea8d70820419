//! InferenceObjective (llm-d): a named priority for the requests to an InferencePool.

use schemars::JsonSchema;
use serde::Deserialize;

use super::Resource;
use super::definition::{Definition, definition_of_spec};
use super::text::{Group, KindName, ObjectName};

/// A priority that the classes of a Capacity can refer to.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct InferenceObjectiveSpec {
    /// Higher priorities go first. Defaults to 0, and may be negative.
    pub(crate) priority: Option<i32>,
    /// The pool that the objective is for, in the same namespace.
    pub(crate) pool_ref: PoolReference,
}

/// A reference to an InferencePool.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PoolReference {
    /// Group of the pool.
    #[expect(dead_code, reason = "only one kind of pool is supported")]
    pub(crate) group: Option<Group>,
    /// Kind of the pool. Defaults to `InferencePool`.
    #[expect(dead_code, reason = "only one kind of pool is supported")]
    pub(crate) kind: Option<KindName>,
    /// Name of the pool.
    pub(crate) name: ObjectName,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("InferenceObjective", "llm-d.ai", &["v1alpha2"], Resource::InferenceObjective)
}
