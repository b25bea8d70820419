//! Converts the JSON Schema from schemars to a Kubernetes structural schema: no references, no null types, enums as
//! value lists, integers with bounds, and no keywords that structural schemas forbid.

use schemars::{JsonSchema, generate::SchemaSettings};
use serde_json::{Map, Value, json};

/// Returns the structural schema of `T`.
pub(crate) fn schema_of<T: JsonSchema>() -> Value {
    let settings = SchemaSettings::openapi3().with(|settings| {
        settings.inline_subschemas = true;
        settings.meta_schema = None;
        settings.transforms.clear();
    });
    let mut schema = settings.into_generator().into_root_schema_for::<T>().to_value();
    normalise(&mut schema);
    schema
}

/// Converts a schema and all its nested schemas in place.
fn normalise(schema: &mut Value) {
    let Value::Object(fields) = schema else {
        // The schema `true` accepts any value.
        *schema = json!({"x-kubernetes-preserve-unknown-fields": true});
        return;
    };
    unwrap_optional(fields);
    collect_enum(fields);
    drop_null(fields);
    bound_integers(fields);
    for name in ["title", "$schema"] {
        fields.remove(name);
    }
    // Kubernetes has its own keyword for allowing unknown fields, and does not keep them by default.
    if fields.get("additionalProperties").is_some_and(Value::is_boolean) {
        let open = fields.remove("additionalProperties") == Some(Value::Bool(true));
        if open {
            fields.insert("x-kubernetes-preserve-unknown-fields".into(), Value::Bool(true));
        }
    }
    // An empty default means the same as a missing field.
    if fields.get("default").is_some_and(is_empty) {
        fields.remove("default");
    }
    if let Some(Value::String(text)) = fields.get_mut("description") {
        *text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    }
    if let Some(Value::Object(properties)) = fields.get_mut("properties") {
        properties.values_mut().for_each(normalise);
    }
    for name in ["items", "additionalProperties"] {
        if let Some(inner) = fields.get_mut(name) {
            normalise(inner);
        }
    }
}

/// Replaces `anyOf: [X, null]` or a single-item `allOf` with X. Sibling keywords take precedence over those of X.
fn unwrap_optional(fields: &mut Map<String, Value>) {
    for name in ["anyOf", "allOf"] {
        let Some(Value::Array(choices)) = fields.get(name) else { continue };
        let mut non_null = choices.iter().filter(|choice| choice.get("type") != Some(&json!("null")));
        if let Some(Value::Object(only)) = non_null.next().cloned()
            && non_null.next().is_none()
        {
            fields.remove(name);
            for (key, value) in only {
                fields.entry(key).or_insert(value);
            }
        }
    }
}

/// Flattens the `oneOf` that schemars emits for documented variants into one `enum` list.
fn collect_enum(fields: &mut Map<String, Value>) {
    let Some(Value::Array(variants)) = fields.get("oneOf") else { return };
    let values: Vec<Value> = variants
        .iter()
        .flat_map(|variant| match (variant.get("const"), variant.get("enum")) {
            (Some(value), _) => vec![value.clone()],
            (None, Some(Value::Array(values))) => values.clone(),
            (None, _) => Vec::new(),
        })
        .collect();
    fields.remove("oneOf");
    fields.insert("type".into(), json!("string"));
    fields.insert("enum".into(), Value::Array(values));
}

/// Removes null from the allowed types and values.
fn drop_null(fields: &mut Map<String, Value>) {
    fields.remove("nullable");
    if let Some(Value::Array(types)) = fields.get("type") {
        let first = types.iter().find(|name| **name != json!("null")).cloned();
        fields.insert("type".into(), first.unwrap_or_else(|| json!("object")));
    }
    if let Some(Value::Array(values)) = fields.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
}

/// OpenAPI has only the formats int32 and int64, so other integer types get explicit bounds.
fn bound_integers(fields: &mut Map<String, Value>) {
    if fields.get("type") != Some(&json!("integer")) {
        return;
    }
    let (format, bounds) = match fields.get("format").and_then(Value::as_str) {
        Some("uint16") => ("int32", Some((0, i64::from(u16::MAX)))),
        Some("uint32") => ("int64", Some((0, i64::from(u32::MAX)))),
        Some("int32") => ("int32", None),
        _ => ("int64", None),
    };
    fields.insert("format".into(), json!(format));
    if let Some((min, max)) = bounds {
        fields.entry("minimum").or_insert(json!(min));
        fields.entry("maximum").or_insert(json!(max));
    }
}

/// Whether a value is null, false, or an empty list or object.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(true) | Value::Number(_) | Value::String(_) => false,
    }
}
