//! ConfigMap (core API group).

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::Resource;
use super::definition::{Definition, definition_of_content};

/// A ConfigMap's content.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ConfigMapContent {
    /// String values by key.
    #[serde(default)]
    pub(crate) data: BTreeMap<String, String>,
    /// Base64-encoded values by key.
    #[serde(default)]
    #[expect(dead_code, reason = "accepted but unused")]
    pub(crate) binary_data: BTreeMap<String, String>,
    /// If true, the ConfigMap can be replaced but not updated.
    #[expect(dead_code, reason = "accepted but unused")]
    pub(crate) immutable: Option<bool>,
}

pub(super) fn definition() -> Definition {
    definition_of_content("ConfigMap", Resource::ConfigMap)
}
