//! Namespace (core API group). Listeners use its labels to select the routes that may attach.

use schemars::JsonSchema;
use serde::Deserialize;

use super::Resource;
use super::definition::{Definition, definition_of_content};

/// The content of a Namespace. Only the metadata is used.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct NamespaceContent {}

pub(super) fn definition() -> Definition {
    definition_of_content("Namespace", Resource::Namespace).cluster_scoped()
}
