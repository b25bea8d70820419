//! The JSON Schema of manifest files, for editors. It is derived from the schemas of the CRDs, and adds the short forms.
//!
//! It has no CEL rules and knows no other resources, so `tollgate validate` finds more.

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
    let qualify =
        |version: &&str| if group.is_empty() { (*version).to_owned() } else { format!("{group}/{version}") };
    let properties = &mut schema["properties"];
    properties["apiVersion"] = json!({"enum": versions.iter().map(qualify).collect::<Vec<_>>()});
    properties["kind"] = json!({});
    properties["metadata"] = json!({"$ref": "#/definitions/metadata"});
    properties["status"] = json!({});
    if *kind == "AIGatewayRoute" {
        properties["spec"]["properties"]["rules"]["maxItems"] = MAX_FILE_RULES.into();
    }
    let mut required = schema["required"].as_array().cloned().unwrap_or_default();
    required.push("metadata".into());
    schema["required"] = required.into();
    json!({"if": {"required": ["kind"], "properties": {"kind": {"const": kind}}}, "then": schema})
}

/// Converts the structural schema of the value at `path`.
fn convert(mut schema: Value, kind: &str, path: &str) -> Value {
    remove_marks(&mut schema);
    let Value::Object(mut fields) = schema else { return schema };
    let is_open = fields.contains_key("x-kubernetes-preserve-unknown-fields");
    if fields.contains_key("x-kubernetes-int-or-string") {
        fields.remove("anyOf");
        fields.insert("type".to_owned(), json!(["number", "string"]));
    }
    fields.retain(|name, _| {
        !name.starts_with("x-kubernetes-") && !["format", "nullable"].contains(&name.as_str())
    });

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
        fields.entry("additionalProperties").or_insert(is_open.into());
    }
    allow_file_spellings(fields)
}

/// Adds the short fields of a mapping, and stops requiring what they or a default fill in.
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

/// Lets a scalar be a variable, a quoted number or an unquoted amount, as in files.
fn allow_file_spellings(mut fields: Map<String, Value>) -> Value {
    let has = |keyword: &str| fields.contains_key(keyword);
    let mut others = vec![json!({"type": "string", "pattern": HAS_VARIABLE})];
    match fields.get("type").and_then(Value::as_str) {
        Some("integer") => others.push(json!({"type": "string", "pattern": "^-?[0-9]+$"})),
        Some("boolean") => others.push(json!({"type": "string", "pattern": "^(true|false)$"})),
        Some("string") if is_for_amounts(&fields) => others.push(json!({"type": "number"})),
        Some("string") if has("enum") || has("pattern") => {}
        Some(_) | None => return fields.into(),
    }
    // Editors show these only if they are outside the alternatives.
    let annotations = ["description", "default"].into_iter().filter_map(|name| fields.remove_entry(name));
    let mut schema: Map<String, Value> = annotations.collect();
    others.insert(0, fields.into());
    schema.insert("anyOf".to_owned(), others.into());
    schema.into()
}

fn is_for_amounts(fields: &Map<String, Value>) -> bool {
    let pattern = fields.get("pattern").and_then(Value::as_str).and_then(|text| regex::Regex::new(text).ok());
    pattern.is_some_and(|pattern| pattern.is_match("0.5") && !pattern.is_match("a"))
}
