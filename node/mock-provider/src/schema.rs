//! Generates a minimal value that matches a JSON Schema, for structured output and tool arguments.
//!
//! Supports what clients generate: types, required properties, enums and constants, bounds, formats, local `$ref`,
//! `anyOf`, `oneOf` and `allOf`. Other keywords are ignored.

use std::cell::Cell;

use serde_json::{Map, Value, json};

use super::request::array_items;

/// Max nesting depth, which is more than any real schema needs. Stops the expansion of recursive schemas.
const MAX_DEPTH: u32 = 24;
/// Max values in one response, because a schema of a few lines can require billions of values.
const MAX_VALUES: u32 = 10_000;
/// The limit on array items and string characters, regardless of the schema.
const MAX_LENGTH: u64 = 1000;

/// Returns a value that matches `schema`.
pub(crate) fn example(schema: &Value) -> Value {
    let remaining = Cell::new(MAX_VALUES);
    Generator { root: schema, remaining }.generate(schema, 0)
}

struct Generator<'a> {
    root: &'a Value,
    /// The number of values that may still be generated.
    remaining: Cell<u32>,
}

impl Generator<'_> {
    fn generate(&self, schema: &Value, depth: u32) -> Value {
        let remaining = self.remaining.get();
        self.remaining.set(remaining.saturating_sub(1));
        if depth > MAX_DEPTH || remaining == 0 {
            return Value::Null;
        }
        if let Some(fixed) = fixed_value(schema) {
            return fixed.clone();
        }
        if let Some(target) = schema["$ref"].as_str() {
            let target = target.strip_prefix('#').and_then(|path| self.root.pointer(path));
            return target.map_or(Value::Null, |target| self.generate(target, depth + 1));
        }
        for union in ["anyOf", "oneOf"] {
            if let Some(first) = schema[union].get(0) {
                return self.generate(first, depth + 1);
            }
        }
        match kind(schema) {
            "object" => self.object(schema, depth),
            "array" => self.array(schema, depth),
            "string" => Value::String(string(schema)),
            "integer" | "number" => number(schema),
            "boolean" => Value::Bool(true),
            _ => Value::Null,
        }
    }

    fn object(&self, schema: &Value, depth: u32) -> Value {
        let mut object = Map::new();
        for part in array_items(&schema["allOf"]) {
            if let Value::Object(fields) = self.generate(part, depth + 1) {
                object.extend(fields);
            }
        }
        for name in array_items(&schema["required"]).filter_map(Value::as_str) {
            if self.remaining.get() == 0 {
                break;
            }
            let value = match schema["properties"].get(name) {
                Some(property) => self.generate(property, depth + 1),
                // A required name without a schema here keeps the value that `allOf` gave it.
                None => object.remove(name).unwrap_or(Value::Null),
            };
            object.insert(name.to_owned(), value);
        }
        Value::Object(object)
    }

    fn array(&self, schema: &Value, depth: u32) -> Value {
        let length = schema["minItems"].as_u64().unwrap_or(0).min(MAX_LENGTH);
        let indices = (0..length).take_while(|_| self.remaining.get() > 0);
        indices.map(|_| self.generate(&schema["items"], depth + 1)).collect()
    }
}

fn fixed_value(schema: &Value) -> Option<&Value> {
    schema.get("const").or_else(|| schema["enum"].get(0)).or_else(|| schema.get("default"))
}

/// Returns the schema's type: the first non-null one if there are several, or one inferred from other keywords if there
/// is none.
fn kind(schema: &Value) -> &str {
    match &schema["type"] {
        Value::String(kind) => kind,
        Value::Array(kinds) => {
            kinds.iter().filter_map(Value::as_str).find(|kind| *kind != "null").unwrap_or("null")
        }
        _ if schema.get("items").is_some() => "array",
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => "object",
    }
}

fn string(schema: &Value) -> String {
    let known = match schema["format"].as_str() {
        Some("date-time") => "2026-01-01T00:00:00Z",
        Some("date") => "2026-01-01",
        Some("time") => "00:00:00Z",
        Some("email") => "ada@example.com",
        Some("uuid") => "00000000-0000-4000-8000-000000000000",
        Some("uri") => "https://example.com/",
        Some(_) | None => "example",
    };
    let min_length = schema["minLength"].as_u64().unwrap_or(0).min(MAX_LENGTH);
    let max_length = schema["maxLength"].as_u64().unwrap_or(MAX_LENGTH);
    let mut text: String = known.chars().take(usize::try_from(max_length).unwrap_or(usize::MAX)).collect();
    while (text.len() as u64) < min_length {
        text.push('e');
    }
    text
}

/// Returns 1, unless the schema's bounds or `multipleOf` suggest another number.
fn number(schema: &Value) -> Value {
    if let Some(step) = schema.get("multipleOf")
        && schema.get("minimum").is_none()
    {
        return step.clone();
    }
    if let Some(minimum) = schema.get("minimum") {
        return minimum.clone();
    }
    if let Some(bound) = schema["exclusiveMinimum"].as_i64() {
        return json!(bound.saturating_add(1));
    }
    match schema.get("maximum") {
        Some(maximum) if maximum.as_f64().is_some_and(|maximum| maximum < 1.0) => maximum.clone(),
        Some(_) | None => json!(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn satisfies_schemas() {
        #[rustfmt::skip]
        let cases = [
            // Each row is a schema and the expected example value.
            (json!({}),                                                     json!({})),
            (json!({"type": "string"}),                                     json!("example")),
            (json!({"type": "string", "maxLength": 3}),                     json!("exa")),
            (json!({"type": "string", "minLength": 9}),                     json!("exampleee")),
            (json!({"type": "string", "format": "date"}),                   json!("2026-01-01")),
            (json!({"type": "string", "enum": ["b", "a"]}),                 json!("b")),
            (json!({"const": 7}),                                           json!(7)),
            (json!({"type": "integer"}),                                    json!(1)),
            (json!({"type": "integer", "minimum": 5}),                      json!(5)),
            (json!({"type": "integer", "exclusiveMinimum": 5}),             json!(6)),
            (json!({"type": "number", "maximum": -2}),                      json!(-2)),
            (json!({"type": ["null", "boolean"]}),                          json!(true)),
            (json!({"type": "array", "items": {"type": "integer"}}),        json!([])),
            (json!({"type": "array", "minItems": 2, "items": {"const": 3}}), json!([3, 3])),
            (json!({"type": "object", "required": ["a"],
                    "properties": {"a": {"type": "string"}, "b": {}}}),     json!({"a": "example"})),
            (json!({"$ref": "#/$defs/x", "$defs": {"x": {"const": 1}}}),    json!(1)),
            (json!({"anyOf": [{"type": "integer"}, {"type": "null"}]}),     json!(1)),
            (json!({"allOf": [{"required": ["a"], "properties": {"a": {"const": 1}}}]}), json!({"a": 1})),
            (json!({"$ref": "#/nowhere"}),                                  json!(null)),
        ];
        for (schema, expected) in cases {
            assert_eq!(example(&schema), expected, "{schema}");
        }
    }

    #[test]
    fn output_is_bounded_for_an_exponential_schema() {
        let both = json!({"required": ["a", "b"], "properties": {"a": {"$ref": "#"}, "b": {"$ref": "#"}}});
        let items = json!({"type": "array", "minItems": 1000, "items": {"$ref": "#"}});
        for schema in [both, items] {
            let text = example(&schema).to_string();
            assert!(text.len() < 1_000_000, "{} bytes", text.len());
        }
    }

    #[test]
    fn a_recursive_schema_ends() {
        let schema = json!({"required": ["next"], "properties": {"next": {"$ref": "#"}}});
        assert!(example(&schema).is_object());
    }
}
