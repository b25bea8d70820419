//! Builds the JSON Schema that editors use to complete and check manifest files.
//!
//! It is derived from the schemas of the CRDs, which are in Kubernetes' dialect of OpenAPI. Files allow more than the
//! CRDs do, so the conversion also adds:
//!
//! - the *short fields*, which are abbreviations such as `url` for `backendRef` and `schema` (see `short_fields`);
//! - other spellings of scalars, such as `${NAME}` or `"3"` for an integer.
//!
//! The result has no CEL rules and cannot check references, so `tollgate validate` finds more problems.

use serde_json::{Map, Value, json};

use super::object::MAX_FILE_RULES;
use super::short_fields;
use crate::resources::{Definition, definitions, metadata_schema};
use crate::schema::remove_marks;

/// Matches a text with a variable, whose value is known only to the process that reads the file.
const HAS_VARIABLE: &str = r"\$\{[^}]*\}";

/// Returns a schema of draft 7, which editors support best. It describes one document.
pub fn json_schema() -> Value {
    let all = definitions();
    let kinds: Vec<&str> = all.iter().map(|definition| definition.kind).collect();
    let mut branches: Vec<Value> = all.iter().map(branch).collect();
    // With an `apiVersion`, a document may be a list or belong to another project.
    branches.push(json!({
        "if": {"not": {"required": ["apiVersion"]}},
        "then": {"properties": {"kind": {"enum": kinds}}},
    }));
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Tollgate manifest",
        "type": "object",
        "required": ["kind"],
        "properties": {
            "apiVersion": {"type": "string", "description": "The kind's group and version. Files may leave it out."},
            "kind": {"type": "string", "description": "The kind of resource.", "examples": kinds},
        },
        "definitions": {"metadata": convert(metadata_schema(), "", "metadata")},
        "allOf": branches,
    })
}

/// The part of the schema that applies to one kind.
fn branch(definition: &Definition) -> Value {
    let Definition { kind, group, versions, .. } = definition;
    let mut schema = convert(definition.schema_for(versions[0]), kind, "");
    let api_version =
        |version: &&str| if group.is_empty() { (*version).to_owned() } else { format!("{group}/{version}") };
    let properties = &mut schema["properties"];
    properties["apiVersion"] = json!({"enum": versions.iter().map(api_version).collect::<Vec<_>>()});
    // The empty schema allows any value. `kind` and `status` are listed only so that they are not unknown fields.
    properties["kind"] = json!({});
    properties["metadata"] = json!({"$ref": "#/definitions/metadata"});
    properties["status"] = json!({});
    if *kind == "AIGatewayRoute" {
        // A route in a file may have more rules than its CRD allows.
        properties["spec"]["properties"]["rules"]["maxItems"] = MAX_FILE_RULES.into();
    }
    let mut required = schema["required"].as_array().cloned().unwrap_or_default();
    required.push("metadata".into());
    schema["required"] = required.into();
    json!({"if": {"required": ["kind"], "properties": {"kind": {"const": kind}}}, "then": schema})
}

/// Converts the CRD schema of one value, and of all values within it, to JSON Schema. `path` is the value's place in a
/// resource of `kind`, such as `spec.rules[].name`.
fn convert(mut schema: Value, kind: &str, path: &str) -> Value {
    // This removes `x-tollgate-secret`, which marks the secret fields and means nothing to an editor.
    remove_marks(&mut schema);
    let Value::Object(mut fields) = schema else { return schema };
    let allows_unknown_fields = fields.contains_key("x-kubernetes-preserve-unknown-fields");
    replace_kubernetes_keywords(&mut fields);

    if let Some(items) = fields.get_mut("items") {
        *items = convert(items.take(), kind, &format!("{path}[]"));
    }
    if let Some(values) = fields.get_mut("additionalProperties") {
        *values = convert(values.take(), kind, &format!("{path}.*"));
    }
    if let Some(Value::Object(properties)) = fields.get_mut("properties") {
        for (name, property) in properties {
            *property = convert(property.take(), kind, format!("{path}.{name}").trim_start_matches('.'));
        }
        add_short_fields(&mut fields, kind, path);
        // JSON Schema allows unknown fields by default, but Kubernetes does not.
        fields.entry("additionalProperties").or_insert(allows_unknown_fields.into());
    }
    allow_file_spellings(fields)
}

/// Removes the keywords of Kubernetes and OpenAPI. "Integer or string" becomes a list of types.
fn replace_kubernetes_keywords(fields: &mut Map<String, Value>) {
    if fields.contains_key("x-kubernetes-int-or-string") {
        fields.remove("anyOf");
        fields.insert("type".to_owned(), json!(["number", "string"]));
    }
    fields.retain(|name, _| {
        !name.starts_with("x-kubernetes-") && !["format", "nullable"].contains(&name.as_str())
    });
}

/// Adds the short fields to the schema of a mapping. A field is no longer required if a short form or a default can
/// fill it in.
fn add_short_fields(fields: &mut Map<String, Value>, kind: &str, path: &str) {
    let mut optional = Vec::new();
    for short in short_fields::at(kind, path) {
        fields["properties"][short.name] = (short.schema)();
        optional.extend(short.replaces);
    }
    match (kind, path) {
        // A limit in USD implies the unit.
        ("Budget", "spec") => optional.push("unit"),
        // A `url` implies the name.
        ("AIServiceBackend", "spec.schema") => optional.push("name"),
        _ => {}
    }
    if let Some(Value::Array(mut required)) = fields.remove("required") {
        let has_default = |name: &str| fields["properties"][name].get("default").is_some();
        required
            .retain(|name| name.as_str().is_some_and(|name| !optional.contains(&name) && !has_default(name)));
        fields.insert("required".to_owned(), required.into());
    }
}

/// Extends the schema of a scalar by the other ways in which a file may write it: as a variable, as a quoted integer
/// or boolean, or as an unquoted amount. The result is `anyOf: [original, variable, other spelling]`.
fn allow_file_spellings(mut fields: Map<String, Value>) -> Value {
    let is_restricted = fields.contains_key("enum") || fields.contains_key("pattern");
    let other_spelling = match fields.get("type").and_then(Value::as_str) {
        Some("integer") => Some(json!({"type": "string", "pattern": "^-?[0-9]+$"})),
        Some("boolean") => Some(json!({"type": "string", "pattern": "^(true|false)$"})),
        Some("string") if is_decimal_text(&fields) => Some(json!({"type": "number"})),
        // A string with a restricted form needs only the variable as an alternative.
        Some("string") if is_restricted => None,
        // Any other string accepts a variable already. The schemas of other types stay as they are.
        Some(_) | None => return fields.into(),
    };

    // Editors show these only if they are outside the alternatives.
    let annotations = ["description", "default"].into_iter().filter_map(|name| fields.remove_entry(name));
    let mut schema: Map<String, Value> = annotations.collect();
    let mut alternatives = vec![Value::Object(fields), json!({"type": "string", "pattern": HAS_VARIABLE})];
    alternatives.extend(other_spelling);
    schema.insert("anyOf".to_owned(), alternatives.into());
    schema.into()
}

/// Whether a string holds a decimal number, such as a price. The schema does not say so directly, so its pattern is
/// probed: it must accept a decimal number and reject a word.
fn is_decimal_text(fields: &Map<String, Value>) -> bool {
    let pattern = fields.get("pattern").and_then(Value::as_str).and_then(|text| regex::Regex::new(text).ok());
    pattern.is_some_and(|pattern| pattern.is_match("0.5") && !pattern.is_match("a"))
}
