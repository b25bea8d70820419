//! Adapts and checks JSON schemas for the extra requirements of each API.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use serde_json::value::RawValue;

use super::anthropic_messages::NO_PARAMETERS;
use crate::canonical::{Json, JsonSchema, OutputFormat, Tool};
use crate::json::abridged;

/// A schema's members, unparsed.
type Members<'a> = BTreeMap<String, &'a RawValue>;

/// Adds `"type": "object"` if the type is missing. Anthropic rejects a tool schema without it.
pub(super) fn with_type(schema: &Json) -> Cow<'_, Json> {
    match members(schema.get()) {
        Some(members) if !members.contains_key("type") => {
            Cow::Owned(prepend_member(schema, r#""type":"object""#))
        }
        Some(_) | None => Cow::Borrowed(schema),
    }
}

/// A tool's typed schema, or an empty one, for APIs that require a schema.
pub(super) fn of_tool(tool: &Tool) -> Cow<'_, Json> {
    let empty_schema =
        || RawValue::from_string(NO_PARAMETERS.to_owned()).expect("NO_PARAMETERS is valid JSON");
    tool.schema.as_ref().map_or_else(|| Cow::Owned(Json(empty_schema())), with_type)
}

/// Adds empty `properties` to an object schema that has none. OpenAI rejects a tool schema without them.
pub(super) fn with_properties(schema: &Json) -> Cow<'_, Json> {
    match members(schema.get()) {
        Some(members) if is_object(&members) && !members.contains_key("properties") => {
            Cow::Owned(prepend_member(schema, r#""properties":{}"#))
        }
        Some(_) | None => Cow::Borrowed(schema),
    }
}

/// The output format for a client whose API always enforces the schema. It is strict only if the schema is closed (see
/// `is_closed`), because other providers reject strict mode otherwise.
pub(super) fn output_format(schema: Json) -> OutputFormat {
    let strict = Some(is_closed(&schema));
    OutputFormat::JsonSchema(JsonSchema { name: None, description: None, schema, strict })
}

/// Whether the schema meets OpenAI's rule for strict mode: the root is an object, and every object requires all its
/// properties and forbids others.
pub(crate) fn is_closed(schema: &Json) -> bool {
    let Ok(schema) = serde_json::from_str::<Value>(schema.get()) else { return false };
    schema["type"] == "object" && all_closed(&schema)
}

fn all_closed(schema: &Value) -> bool {
    match schema {
        Value::Object(members) => {
            let is_open = describes_object(schema) && !is_closed_object(schema);
            !is_open && members.iter().all(|(keyword, value)| keyword_is_closed(keyword, value))
        }
        Value::Array(schemas) => schemas.iter().all(all_closed),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => true,
    }
}

/// Checks the value of a keyword, which is a map of schemas, a literal, or one or more schemas.
fn keyword_is_closed(keyword: &str, value: &Value) -> bool {
    match (keyword, value) {
        ("properties" | "$defs" | "definitions", Value::Object(named)) => named.values().all(all_closed),
        ("enum" | "const" | "default" | "examples", _) => true,
        (_, schema) => all_closed(schema),
    }
}

fn describes_object(schema: &Value) -> bool {
    let kind = &schema["type"];
    let in_union = kind.as_array().is_some_and(|kinds| kinds.iter().any(|kind| kind == "object"));
    kind == "object" || in_union || schema.get("properties").is_some()
}

/// Whether an object schema requires all its properties and also forbids others.
fn is_closed_object(schema: &Value) -> bool {
    let required = schema["required"].as_array().into_iter().flatten();
    let required: BTreeSet<&str> = required.filter_map(Value::as_str).collect();
    let mut names = schema["properties"].as_object().into_iter().flat_map(serde_json::Map::keys);
    schema["additionalProperties"] == false && names.all(|name| required.contains(name.as_str()))
}

fn is_object(members: &Members<'_>) -> bool {
    members.get("type").is_some_and(|kind| kind.get() == r#""object""#)
}

/// Returns `None` if the schema is not an object, which is left for the upstream to validate.
fn members(json: &str) -> Option<Members<'_>> {
    // `abridged` shortens a long string, which the parser's error would otherwise quote in full.
    serde_json::from_str(abridged(json)).ok()
}

/// Inserts `member` at the start of the object `schema`.
fn prepend_member(schema: &Json, member: &str) -> Json {
    let rest = schema.get().trim_start_matches('{').trim_start();
    let comma = if rest == "}" { "" } else { "," };
    let text = format!("{{{member}{comma}{rest}");
    Json(RawValue::from_string(text).expect("prepending a member keeps the object valid JSON"))
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use serde_json::value::RawValue;

    use super::{Json, is_closed, with_properties, with_type};

    #[test]
    fn only_what_is_missing_is_added() {
        #[rustfmt::skip]
        let cases = [
            // schema                              with a type                                with properties
            ("{}",                                 r#"{"type":"object"}"#,                    "{}"),
            ("{ }",                                r#"{"type":"object"}"#,                    "{ }"),
            (r#"{"type":"object"}"#,               r#"{"type":"object"}"#,                    r#"{"properties":{},"type":"object"}"#),
            (r#"{ "type": "object"}"#,             r#"{ "type": "object"}"#,                  r#"{"properties":{},"type": "object"}"#),
            (r#"{"properties":{"type":{}}}"#,      r#"{"type":"object","properties":{"type":{}}}"#, r#"{"properties":{"type":{}}}"#),
            (r#"{"type":"object","properties":{}}"#, r#"{"type":"object","properties":{}}"#,  r#"{"type":"object","properties":{}}"#),
            (r#"{"type":"string"}"#,               r#"{"type":"string"}"#,                    r#"{"type":"string"}"#), // invalid, but left to the upstream
            ("[1]",                                "[1]",                                     "[1]"),
        ];
        for (schema, typed, propertied) in cases {
            let json = Json(RawValue::from_string(schema.to_owned()).unwrap());
            let text = |made: Cow<'_, Json>| made.get().to_owned();
            assert_eq!(text(with_type(&json)), typed, "{schema}");
            assert_eq!(text(with_properties(&json)), propertied, "{schema}");
        }
    }

    #[test]
    fn detects_closed_object_schemas() {
        #[rustfmt::skip]
        let cases = [
            (r#"{"type":"object","properties":{"a":{"type":"string"}},"required":["a"],"additionalProperties":false}"#, true),
            (r#"{"type":"object","additionalProperties":false}"#, true), // no properties, so none is missing
            (r#"{"type":"object","properties":{"a":{}},"required":["a"]}"#, false), // open to others
            (r#"{"type":"object","properties":{"a":{}},"required":["a"],"additionalProperties":{}}"#, false),
            (r#"{"type":"object","properties":{"a":{},"b":{}},"required":["a"],"additionalProperties":false}"#, false), // b is optional
            (r#"{"type":"object","properties":{"a":{"type":"array","items":{"type":"object"}}},"required":["a"],"additionalProperties":false}"#, false), // a nested object is open
            (r#"{"type":"object","properties":{"a":{"anyOf":[{"type":["object","null"]}]}},"required":["a"],"additionalProperties":false}"#, false),
            (r##"{"type":"object","properties":{"a":{"$ref":"#/$defs/x"}},"required":["a"],"additionalProperties":false,"$defs":{"x":{"properties":{"b":{}}}}}"##, false),
            (r#"{"type":"object","properties":{"properties":{"type":"string","default":{"type":"object"}}},"required":["properties"],"additionalProperties":false}"#, true), // a name and a value, no schemas
            ("{}", false), // OpenAI wants an object
            ("[]", false),
        ];
        for (schema, closed) in cases {
            let json = Json(RawValue::from_string(schema.to_owned()).unwrap());
            assert_eq!(is_closed(&json), closed, "{schema}");
        }
    }
}
