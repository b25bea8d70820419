//! Converts the schemas of a Gemini request to the JSON Schema that other providers use.
//!
//! Gemini's schemas are a subset of OpenAPI 3.0. For example, `{"type": "STRING", "nullable": true}` becomes `{"type":
//! ["string", "null"]}`. Google also accepts these spellings in its fields for JSON Schema, so those are converted too.

use std::borrow::Cow;

use super::field_names::camel_name;
use crate::slice::Slice;

/// Deeper schemas are truncated. No API accepts them.
const MAX_DEPTH: usize = 64;

/// The keywords whose value is a map of schemas, and those whose value is a schema or a list of schemas.
const MAPS: [&str; 5] = ["properties", "patternProperties", "dependentSchemas", "$defs", "definitions"];
#[rustfmt::skip]
const SUBSCHEMAS: [&str; 14] = [
    "items", "prefixItems", "additionalItems", "contains", "additionalProperties", "unevaluatedProperties",
    "propertyNames", "anyOf", "oneOf", "allOf", "not", "if", "then", "else",
];

/// Converts a schema to JSON Schema. A value that is not an object is left for the upstream to validate.
pub(super) fn json_schema(schema: Slice<'_>) -> String {
    let mut text = String::with_capacity(schema.json.len());
    write(schema, MAX_DEPTH, &mut text);
    text
}

/// Appends the converted schema. At a `depth` of zero, its members are left out.
fn write(schema: Slice<'_>, depth: usize, out: &mut String) {
    let json = schema.json;
    let Some(members) = schema.members() else { return out.push_str(json) };
    let is_nullable = members.iter().any(|member| member == ("nullable", "true"));
    let is_numeric = members.iter().any(|(name, kind)| {
        name == "type"
            && [r#""integer""#, r#""number""#].iter().any(|numeric| kind.eq_ignore_ascii_case(numeric))
    });
    // Adding null to `type` is not enough if another keyword rejects null. Such a schema is wrapped as
    // `{"anyOf": [{…}, {"type": "null"}]}`.
    let is_wrapped =
        is_nullable && members.iter().any(|(name, _)| ["enum", "anyOf", "$ref"].contains(&&*keyword(name)));
    let conversion = Conversion { adds_null_type: is_nullable && !is_wrapped, is_numeric };

    out.push_str(if is_wrapped { r#"{"anyOf":[{"# } else { "{" });
    if depth > 0 {
        for (name, value) in members.each() {
            let name = keyword(name);
            if !is_dropped(&name, value.json) {
                write_name(&name, out);
                conversion.write_value(&name, value, depth - 1, out);
            }
        }
    }
    out.push_str(if is_wrapped { r#"},{"type":"null"}]}"# } else { "}" });
}

/// What the conversion of a member needs to know about the other members of its schema.
#[derive(Clone, Copy)]
struct Conversion {
    /// Whether `"null"` is added to the schema's `type`.
    adds_null_type: bool,
    /// Whether the schema's type is `integer` or `number`.
    is_numeric: bool,
}

impl Conversion {
    /// Appends the converted value of the keyword `name`. `depth` applies to the schemas within the value.
    fn write_value(self, name: &str, value: Slice<'_>, depth: usize, out: &mut String) {
        let json = value.json;
        match (name, unquoted(json)) {
            // Google writes types in upper case. A nullable `"STRING"` becomes `["string","null"]`.
            ("type", Some(kind)) if self.adds_null_type && !kind.eq_ignore_ascii_case("null") => {
                out.extend(["[", &json.to_ascii_lowercase(), r#","null"]"#]);
            }
            ("type", _) if !json.starts_with('{') => out.push_str(&json.to_ascii_lowercase()),
            ("$ref", Some(_)) => out.push_str(&json.replacen("#/defs/", "#/$defs/", 1)),
            // Google's enums are lists of strings, also for numbers.
            ("enum", None) if self.is_numeric => {
                out.push_str(&numbers(json).unwrap_or_else(|| json.to_owned()));
            }
            // Google encodes 64-bit integers as strings.
            (
                "minItems" | "maxItems" | "minLength" | "maxLength" | "minProperties" | "maxProperties",
                Some(number),
            ) if number.parse::<u64>().is_ok() => out.push_str(number),
            _ if MAPS.contains(&name) => write_named(value, depth, out),
            _ if SUBSCHEMAS.contains(&name) && json.starts_with('[') => write_list(value, depth, out),
            _ if SUBSCHEMAS.contains(&name) => write(value, depth, out),
            _ => out.push_str(json),
        }
    }
}

/// Whether a member has no counterpart in JSON Schema. `nullable` is expressed in `type` or `anyOf` instead.
fn is_dropped(name: &str, json: &str) -> bool {
    matches!(
        (name, unquoted(json)),
        ("nullable" | "propertyOrdering", _) | ("type", Some("TYPE_UNSPECIFIED")) | ("format", Some("enum"))
    )
}

/// A JSON string without its quotes, or `None` for any other value.
fn unquoted(json: &str) -> Option<&str> {
    json.strip_prefix('"')?.strip_suffix('"')
}

/// The JSON Schema spelling of one of Google's keywords.
fn keyword(name: &str) -> Cow<'_, str> {
    match name {
        "ref" => Cow::Borrowed("$ref"),
        "defs" => Cow::Borrowed("$defs"),
        _ => camel_name(name),
    }
}

/// Converts a list of strings to the numbers that they spell.
fn numbers(list: &str) -> Option<String> {
    // `abridged` shortens a long string, which the parser's error would otherwise quote in full.
    let texts: Vec<String> = serde_json::from_str(crate::json::abridged(list)).ok()?;
    let numbers: Option<Vec<serde_json::Number>> = texts.iter().map(|text| text.parse().ok()).collect();
    serde_json::to_string(&numbers?).ok()
}

/// Writes a map of schemas. The keys are the client's names and are not converted.
fn write_named(schemas: Slice<'_>, depth: usize, out: &mut String) {
    let json = schemas.json;
    let Some(schemas) = schemas.members() else { return out.push_str(json) };
    out.push('{');
    for (name, schema) in schemas.each() {
        write_name(name, out);
        write(schema, depth, out);
    }
    out.push('}');
}

fn write_list(schemas: Slice<'_>, depth: usize, out: &mut String) {
    let json = schemas.json;
    let Some(schemas) = schemas.elements() else { return out.push_str(json) };
    out.push('[');
    for (index, schema) in schemas.into_iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        write(schema, depth, out);
    }
    out.push(']');
}

/// Writes a member's name, preceded by a comma if needed.
fn write_name(name: &str, out: &mut String) {
    if !out.ends_with('{') {
        out.push(',');
    }
    out.push_str(&serde_json::to_string(name).expect("a string always serializes"));
    out.push(':');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schemas_are_truncated_at_max_depth() {
        let schema = [r#"{"items":"#.repeat(1_000), "1".to_owned(), "}".repeat(1_000)].concat();
        let cut = [r#"{"items":"#.repeat(MAX_DEPTH), "{}".to_owned(), "}".repeat(MAX_DEPTH)].concat();
        assert_eq!(json_schema(Slice::of(&schema).unwrap()), cut);
    }

    #[test]
    fn google_schemas_become_json_schemas() {
        #[rustfmt::skip]
        let cases = [
            (r#"{"type":"STRING","nullable":true}"#,                                 r#"{"type":["string","null"]}"#),
            (r#"{"type":"OBJECT","properties":{"a_b":{"type":"INTEGER","format":"int32"}},"required":["a_b"],"property_ordering":["a_b"]}"#,
                                                                                     r#"{"type":"object","properties":{"a_b":{"type":"integer","format":"int32"}},"required":["a_b"]}"#), // names of properties stay
            (r#"{"type":"ARRAY","items":{"type":"NUMBER"},"min_items":"1"}"#,        r#"{"type":"array","items":{"type":"number"},"minItems":1}"#),
            (r#"{"anyOf":[{"type":"STRING"},{"type":"TYPE_UNSPECIFIED"}]}"#,         r#"{"anyOf":[{"type":"string"},{}]}"#),
            (r#"{"type":"STRING","enum":["A","B"],"nullable":false}"#,               r#"{"type":"string","enum":["A","B"]}"#),
            (r#"{"type":"object"}"#,                                                 r#"{"type":"object"}"#),
            (r#"{"type":["STRING","NULL"],"oneOf":[{"not":{"type":"ARRAY"}}]}"#,     r#"{"type":["string","null"],"oneOf":[{"not":{"type":"array"}}]}"#),
            (r##"{"ref":"#/defs/A","defs":{"A":{"type":"STRING"}}}"##,               r##"{"$ref":"#/$defs/A","$defs":{"A":{"type":"string"}}}"##),
            (r#"{"type":"INTEGER","format":"enum","enum":["1","2"]}"#,               r#"{"type":"integer","enum":[1,2]}"#),
            (r#"{"properties":{"type":{"const":{"type":"A"}}}}"#,                    r#"{"properties":{"type":{"const":{"type":"A"}}}}"#), // data stays
            (r#"{"type":"STRING","enum":["A"],"nullable":true}"#,                    r#"{"anyOf":[{"type":"string","enum":["A"]},{"type":"null"}]}"#),
            ("[1]",                                                                  "[1]"),
        ];
        for (google, json) in cases {
            assert_eq!(json_schema(Slice::of(google).unwrap()), json, "{google}");
        }
    }
}
