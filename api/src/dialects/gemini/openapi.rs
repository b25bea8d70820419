//! Converts Gemini's schemas, a subset of OpenAPI 3.0, to the JSON Schema that other providers use.

use super::field_names::camel_name;
use crate::slice::Slice;

/// Deeper schemas are truncated. No API accepts them.
const MAX_DEPTH: usize = 64;

/// Converts a schema to JSON Schema. A value that is not an object is left for the upstream to validate.
pub(super) fn json_schema(schema: Slice<'_>) -> String {
    let mut text = String::with_capacity(schema.json.len());
    write(schema, MAX_DEPTH, &mut text);
    text
}

fn write(schema: Slice<'_>, depth: usize, out: &mut String) {
    let json = schema.json;
    let Some(members) = schema.members() else { return out.push_str(json) };
    let is_nullable = members.iter().any(|member| member == ("nullable", "true"));
    out.push('{');
    for (name, value) in members.each().take_while(|_| depth > 0) {
        let name = camel_name(name);
        let text = value.json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        if matches!(
            (&*name, text),
            // JSON Schema has no `propertyOrdering`, and expresses `nullable` in `type`.
            ("nullable" | "propertyOrdering", _) | ("type", Some("TYPE_UNSPECIFIED"))
        ) {
            continue;
        }
        write_name(&name, out);
        match (&*name, text) {
            ("type", _) if is_nullable => {
                out.extend(["[", &value.json.to_ascii_lowercase(), r#","null"]"#]);
            }
            ("type", Some(_)) => out.push_str(&value.json.to_ascii_lowercase()),
            ("properties" | "defs" | "$defs", _) => write_named(value, depth - 1, out),
            ("items" | "additionalProperties", _) => write(value, depth - 1, out),
            ("anyOf", _) => write_list(value, depth - 1, out),
            // Google encodes 64-bit integers as strings.
            (
                "minItems" | "maxItems" | "minLength" | "maxLength" | "minProperties" | "maxProperties",
                Some(number),
            ) if number.parse::<u64>().is_ok() => out.push_str(number),
            (_, _) => out.push_str(value.json),
        }
    }
    out.push('}');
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
        out.push_str(if index > 0 { "," } else { "" });
        write(schema, depth, out);
    }
    out.push(']');
}

/// Writes a member's name, preceded by a comma if needed.
fn write_name(name: &str, out: &mut String) {
    out.push_str(if out.ends_with('{') { "" } else { "," });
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
            ("[1]",                                                                  "[1]"),
        ];
        for (google, json) in cases {
            assert_eq!(json_schema(Slice::of(google).unwrap()), json, "{google}");
        }
    }
}
