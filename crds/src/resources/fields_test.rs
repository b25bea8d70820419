//! Generates the field reference page from the schemas. `UPDATE_GOLDEN=1` rewrites the page; review the diff.
#![expect(clippy::disallowed_methods, reason = "the page is a file")]

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use serde_json::Value;

use super::*;
use crate::resources::TOLLGATE_GROUP;

const INTRODUCTION: &str = "\
# Resource fields

The fields under `spec` of Tollgate's and Envoy AI Gateway's resources. An asterisk marks a required field. Files may use [shorter forms](configure.md#short-forms).
This page is generated from the schemas: `UPDATE_GOLDEN=1 cargo test -p tollgate-crds fields`.
";

#[test]
fn the_manual_has_every_field() {
    let mut page = INTRODUCTION.to_owned();
    let mut kinds: Vec<(Definition, Value)> = definitions()
        .into_iter()
        .filter_map(|definition| {
            let document = crd_document(&definition, definition.crd.as_ref()?);
            Some((definition, document))
        })
        .collect();
    kinds.sort_by_key(|(definition, _)| (definition.group != TOLLGATE_GROUP, definition.kind));
    for (definition, document) in &kinds {
        let stored = &document["spec"]["versions"][0];
        write!(
            page,
            "\n## {}\n\n`apiVersion: {}/{}`",
            definition.kind, definition.group, definition.versions[0]
        )
        .unwrap();
        let about = stored["schema"]["openAPIV3Schema"]["description"].as_str().unwrap_or_default();
        write!(page, ". {about}\n\n| Field | Type | Description |\n| --- | --- | --- |\n").unwrap();
        rows(&mut page, "", &stored["schema"]["openAPIV3Schema"]["properties"]["spec"]);
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/docs/fields.md");
    if std::env::var("UPDATE_GOLDEN").is_ok() {
        std::fs::write(path, page).unwrap();
        return;
    }
    assert_eq!(page, std::fs::read_to_string(path).unwrap());
}

fn rows(page: &mut String, path: &str, schema: &Value) {
    let required = schema["required"].as_array();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let star = if required.is_some_and(|names| names.iter().any(|one| one == name)) { "\\*" } else { "" };
        let (inner, list) = match field["type"].as_str() {
            Some("array") => (&field["items"], "[]"),
            _ => (field, ""),
        };
        let description =
            field["description"].as_str().unwrap_or_default().replace('|', "\\|").replace('\n', " ");
        let path = format!("{path}{name}{list}");
        writeln!(page, "| `{path}`{star} | {} | {description} |", type_name(inner, field)).unwrap();
        rows(page, &format!("{path}."), inner);
    }
}

/// Returns a short description of the field's type.
fn type_name(inner: &Value, field: &Value) -> String {
    let choices = inner["enum"].as_array().map(|all| {
        let all: Vec<String> = all
            .iter()
            .filter(|one| !one.is_null())
            .map(|one| format!("`{}`", one.to_string().trim_matches('"')))
            .collect();
        all.join(", ")
    });
    let kind = match inner["type"].as_str() {
        _ if choices.is_some() => choices.unwrap_or_default(),
        Some("string") => "string".to_owned(),
        Some("integer" | "number") => "number".to_owned(),
        Some("boolean") => "boolean".to_owned(),
        Some("object") => String::new(),
        Some(_) | None => "string or number".to_owned(),
    };
    match field.get("default").filter(|default| !default.is_array() && !default.is_object()) {
        Some(default) => format!("{kind}; default `{}`", default.to_string().trim_matches('"')),
        None => kind,
    }
}

/// A field that the gateway does not apply must not let more clients in. The manual's table says why it does not.
#[test]
fn every_unsupported_field_is_classified() {
    let mut unsupported = BTreeSet::new();
    for definition in definitions() {
        for version in definition.versions {
            let mut names = BTreeSet::new();
            find_unsupported(&definition.schema_for(version), &mut names);
            unsupported.extend(names.iter().map(|name| format!("{} {name}", definition.kind)));
        }
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/docs/from-envoy-ai-gateway.md");
    let mut classified = BTreeSet::new();
    for row in std::fs::read_to_string(path).unwrap().lines() {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let ["", kinds, fields, "Ignored" | "Fails closed", _reason, ""] = cells[..] else { continue };
        for kind in kinds.split(", ") {
            classified.extend(fields.split(", ").map(|field| format!("{kind} {}", field.trim_matches('`'))));
        }
    }
    let missing: Vec<_> = unsupported.difference(&classified).collect();
    assert!(missing.is_empty(), "from-envoy-ai-gateway.md must classify {missing:#?}");
}

/// Collects the fields that are described as unsupported, and `others` if an object accepts unknown fields.
fn find_unsupported(schema: &Value, names: &mut BTreeSet<String>) {
    const MARKS: [&str; 5] =
        ["Not supported.", "Not supported:", "Not supported as", "Has no effect", "Ignored"];
    if schema["type"] == "object" && schema["x-kubernetes-preserve-unknown-fields"] == true {
        names.insert("others".to_owned());
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let description = field["description"].as_str().unwrap_or_default().replace('\n', " ");
        if MARKS.iter().any(|mark| description.contains(mark)) {
            names.insert(name.clone());
        } else {
            find_unsupported(field.get("items").unwrap_or(field), names);
        }
    }
}
