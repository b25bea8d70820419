//! Generates the CustomResourceDefinitions from the same schemas that validate manifest files.

use serde_json::{Value, json};

use super::definition::{Crd, Definition};
use super::definitions;
use crate::schema::yaml_of;

/// Returns the CRDs as multi-document YAML. The output is deterministic.
pub fn crd_yaml() -> String {
    let documents = definitions().into_iter().filter_map(|definition| {
        let crd = definition.crd.as_ref()?;
        Some(format!("---\n{}", yaml_of(&crd_document(&definition, crd))))
    });
    documents.collect()
}

fn crd_document(definition: &Definition, crd: &Crd) -> Value {
    let Crd { plural, short_names } = crd;
    let mut names = json!({
        "kind": definition.kind,
        "listKind": format!("{}List", definition.kind),
        "plural": plural,
        "singular": definition.kind.to_ascii_lowercase(),
    });
    if !short_names.is_empty() {
        names["shortNames"] = json!(short_names);
    }
    let versions: Vec<_> =
        definition.versions.iter().map(|version| version_entry(definition, version)).collect();
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{}", definition.group)},
        "spec": {
            "group": definition.group,
            "names": names,
            "scope": if definition.namespaced { "Namespaced" } else { "Cluster" },
            "versions": versions,
        },
    })
}

fn version_entry(definition: &Definition, version: &str) -> Value {
    let mut schema = super::crd_defaults::add(definition.kind, definition.schema_for(version));
    crate::schema::remove_marks(&mut schema);
    let descriptions =
        [("apiVersion", "API group and version of this object."), ("kind", "Kind of this object.")];
    for (name, description) in descriptions {
        schema["properties"][name] = json!({"type": "string", "description": description});
    }
    schema["properties"]["metadata"] = json!({"type": "object"}); // The API server forbids a description here.
    schema["properties"]["status"] = status_schema(definition.kind);
    schema["description"] = schema["properties"]["spec"]["description"].clone();
    let storage_version = definition.versions[0];
    let mut entry = json!({
        "name": version,
        "served": true,
        "storage": version == storage_version,
        "schema": {"openAPIV3Schema": schema},
        "subresources": {"status": {}},
        "additionalPrinterColumns": [{
            "name": "Status",
            "type": "string",
            "description": "Type of the latest condition.",
            "jsonPath": ".status.conditions[-1:].type",
        }],
    });
    if version != storage_version {
        let Definition { group, kind, .. } = definition;
        entry["deprecated"] = json!(true);
        entry["deprecationWarning"] =
            json!(format!("{group}/{version} {kind} is deprecated; use {storage_version}"));
    }
    entry
}

fn status_schema(kind: &str) -> Value {
    let mut conditions = json!({
        "type": "array",
        "description": "The conditions of the resource, with the latest one last.",
        "items": condition_schema(),
    });
    if kind == "GatewayConfig" {
        conditions["maxItems"] = json!(8);
        conditions["x-kubernetes-list-type"] = json!("map");
        conditions["x-kubernetes-list-map-keys"] = json!(["type"]);
    }
    json!({
        "type": "object",
        "description": "The status of the resource, set by the gateway.",
        "properties": {"conditions": conditions},
    })
}

/// Returns the schema of a Kubernetes `meta/v1` Condition.
fn condition_schema() -> Value {
    json!({
        "type": "object",
        "description": "One aspect of the resource's current state.",
        "required": ["lastTransitionTime", "message", "reason", "status", "type"],
        "properties": {
            "lastTransitionTime": {"type": "string", "format": "date-time", "description": "When the status last changed."},
            "message": {"type": "string", "maxLength": 32768, "description": "A human-readable explanation."},
            "observedGeneration": {"type": "integer", "format": "int64", "minimum": 0, "description": "The generation that the condition is based on."},
            "reason": {
                "type": "string", "minLength": 1, "maxLength": 1024,
                "pattern": "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$",
                "description": "A machine-readable reason.",
            },
            "status": {"type": "string", "enum": ["True", "False", "Unknown"], "description": "Status of the condition."},
            "type": {
                "type": "string", "maxLength": 316,
                "pattern": r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$",
                "description": "Type of the condition: Accepted or NotAccepted.",
            },
        },
    })
}

#[cfg(test)]
#[path = "fields_test.rs"]
mod fields;
#[cfg(test)]
#[path = "crd_test.rs"]
mod tests;
