//! Describes a supported resource kind to the loader and the CRD generator.

use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Metadata, Resource};
use crate::schema::schema_of;

/// A supported kind: its names, schema and deserializer.
pub(crate) struct Definition {
    pub(crate) kind: &'static str,
    pub(crate) group: &'static str,
    /// The first entry is the storage version.
    pub(crate) versions: &'static [&'static str],
    pub(crate) namespaced: bool,
    pub(crate) crd: Option<Crd>,
    /// The structural schema of the storage version, without apiVersion, kind, metadata and status. Most commands
    /// use few kinds, so it is generated at first use.
    schema: LazyLock<Value>,
    deserialize: Box<dyn Fn(Value) -> Result<Resource, serde_json::Error> + Send + Sync>,
}

/// The names that a CustomResourceDefinition needs in addition to the schema.
pub(crate) struct Crd {
    pub(crate) plural: &'static str,
    pub(crate) short_names: &'static [&'static str],
}

/// Defines a kind whose content is under `spec`.
pub(crate) fn definition_of_spec<Spec: JsonSchema + DeserializeOwned + 'static>(
    kind: &'static str,
    group: &'static str,
    versions: &'static [&'static str],
    make: fn(Spec) -> Resource,
) -> Definition {
    let schema =
        || json!({"type": "object", "required": ["spec"], "properties": {"spec": schema_of::<Spec>()}});
    Definition {
        kind,
        group,
        versions,
        namespaced: true,
        crd: None,
        schema: LazyLock::new(schema),
        deserialize: Box::new(move |mut content| serde_json::from_value(content["spec"].take()).map(make)),
    }
}

/// Defines a core kind whose fields are at the top level, next to `metadata`.
pub(crate) fn definition_of_content<Content: JsonSchema + DeserializeOwned + 'static>(
    kind: &'static str,
    make: fn(Content) -> Resource,
) -> Definition {
    Definition {
        kind,
        group: "",
        versions: &["v1"],
        namespaced: true,
        crd: None,
        schema: LazyLock::new(schema_of::<Content>),
        deserialize: Box::new(move |content| serde_json::from_value(content).map(make)),
    }
}

impl Definition {
    pub(crate) fn with_crd(self, crd: Crd) -> Self {
        Self { crd: Some(crd), ..self }
    }

    /// Sets an API group other than the core group.
    pub(crate) fn with_group(self, group: &'static str) -> Self {
        Self { group, ..self }
    }

    pub(crate) fn cluster_scoped(self) -> Self {
        Self { namespaced: false, ..self }
    }

    /// Returns the schema of `version`. The versions are identical, except that a v1alpha1 BackendSecurityPolicy allows
    /// one property less, to exclude `credentialOverride`.
    pub(crate) fn schema_for(&self, version: &str) -> Value {
        let mut schema = self.schema.clone();
        if self.kind == "BackendSecurityPolicy" && version == "v1alpha1" {
            schema["properties"]["spec"]["maxProperties"] = json!(3);
        }
        schema
    }

    /// Whether the gateway reads the `status` of this kind.
    pub(crate) fn reads_status(&self) -> bool {
        self.schema["properties"].get("status").is_some()
    }

    /// Deserializes content that has passed schema validation.
    pub(crate) fn deserialize(&self, content: Value) -> Result<Resource, serde_json::Error> {
        (self.deserialize)(content)
    }
}

/// The structural schema of an object's metadata.
pub(crate) fn metadata_schema() -> Value {
    schema_of::<Metadata>()
}
