//! Adapts JSON schemas for Claude's structured outputs and strict tools, which support a smaller subset than OpenAI:
//! <https://platform.claude.com/docs/en/build-with-claude/structured-outputs/schema-rules>.
//!
//! | in the schema | becomes |
//! | --- | --- |
//! | an object that allows additional properties | an object with `additionalProperties: false` |
//! | limits on numbers, strings and arrays; unsupported formats and patterns | text in the description |
//! | `oneOf` | `anyOf` |
//! | arbitrary property names, recursive or external references, `not` | unsupported: see `UnsupportedSchema` |
//!
//! An unsupported response schema is sent in the system prompt instead, unless the client requires strict mode. A tool
//! with an unsupported schema loses `strict`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::canonical::{Json, OutputFormat, Request, Role, Turn};
use crate::error::Untranslatable;
use crate::json::abridged;

/// Limits recursion to protect the stack. Real schemas are not this deep.
const MAX_DEPTH: usize = 64;

/// Unsupported keywords that are moved to the description.
const UNSUPPORTED_CONSTRAINTS: [&str; 14] = [
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "exclusiveMaximum",
    "multipleOf",
    "minLength",
    "maxLength",
    "maxItems",
    "uniqueItems",
    "minContains",
    "maxContains",
    "minProperties",
    "maxProperties",
    "contentEncoding",
];

const SUPPORTED_FORMATS: [&str; 10] =
    ["date-time", "time", "date", "duration", "email", "hostname", "uri", "ipv4", "ipv6", "uuid"];

/// Regular expression syntax that Claude does not support.
const UNSUPPORTED_REGEX_SYNTAX: [&str; 8] = ["(?=", "(?!", "(?<", "\\b", "\\B", "\\1", "\\2", "\\p"];

/// The reason that Claude cannot enforce a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum UnsupportedSchema {
    #[error("the schema is recursive.")]
    Recursive,
    #[error("the schema has an object that allows arbitrary property names.")]
    ArbitraryProperties,
    #[error("the schema has a `$ref` that does not point to one of its definitions.")]
    ExternalReference,
    #[error("the schema uses `not` or a conditional keyword.")]
    Conditional,
    #[error("the schema is invalid or nested too deeply.")]
    Invalid,
    #[error("the schema has too many optional properties or union types.")]
    TooComplex,
}

/// Adapts the response schema and the schemas of strict tools. Fails if a strict response schema is unsupported.
pub(crate) fn adapt_schemas(request: &mut Request) -> Result<(), Untranslatable> {
    // These are Claude's limits on all strict schemas of one request together.
    let mut capacity = StrictCapacity { tools: 20, optional_properties: 24, unions: 16 };
    if let Some(OutputFormat::JsonSchema(response_schema)) = &mut request.format {
        match capacity.take(&response_schema.schema) {
            Ok(schema) => response_schema.schema = schema,
            Err(reason) if response_schema.strict == Some(true) => {
                return Err(Untranslatable::unsupported("response_format", &reason.to_string()));
            }
            Err(_) => {
                let instruction = "Answer with JSON that matches this schema, and nothing else:";
                let text = format!("{instruction}\n{}", response_schema.schema.get());
                request.turns.push(Turn::from_text(Role::System, text));
                request.format = None;
            }
        }
    }
    for tool in request.tools.iter_mut().filter(|tool| tool.strict == Some(true)) {
        let adapted = match &tool.schema {
            Some(schema) if capacity.tools > 0 => capacity.take(schema).ok(),
            Some(_) | None => None,
        };
        match adapted {
            Some(schema) => {
                tool.schema = Some(schema);
                capacity.tools -= 1;
            }
            None => tool.strict = None,
        }
    }
    Ok(())
}

/// What remains of Claude's per-request limits on strict schemas.
struct StrictCapacity {
    tools: usize,
    optional_properties: usize,
    unions: usize,
}

impl StrictCapacity {
    /// Adapts a schema, and subtracts what it uses from the limits.
    fn take(&mut self, schema: &Json) -> Result<Json, UnsupportedSchema> {
        let AdaptedSchema { schema, optional_properties, unions } = adapt(schema)?;
        if optional_properties > self.optional_properties || unions > self.unions {
            return Err(UnsupportedSchema::TooComplex);
        }
        self.optional_properties -= optional_properties;
        self.unions -= unions;
        Ok(schema)
    }
}

/// An adapted schema, and how much of the per-request limits it uses.
#[derive(Debug)]
struct AdaptedSchema {
    schema: Json,
    /// The number of optional properties.
    optional_properties: usize,
    /// The number of union types.
    unions: usize,
}

/// Adapts a schema. Property order is preserved, because the response follows it.
fn adapt(schema: &Json) -> Result<AdaptedSchema, UnsupportedSchema> {
    let mut adapter = SchemaAdapter::default();
    // Here and below, `abridged` shortens a string that stands in place of an object, so that serde's error stays
    // small.
    let root: Members<'_> =
        serde_json::from_str(abridged(schema.get())).map_err(|_| UnsupportedSchema::Invalid)?;
    for definitions in ["$defs", "definitions"] {
        if let Some(Members(named)) =
            root.get(definitions).and_then(|json| serde_json::from_str(abridged(json.get())).ok())
        {
            let at = |name: &str| format!("#/{definitions}/{name}");
            adapter.definitions.extend(named.into_iter().map(|(name, schema)| (at(&name), schema)));
        }
    }
    if adapter.is_recursive() {
        return Err(UnsupportedSchema::Recursive);
    }
    let text = adapter.schema(schema.0.as_ref(), 0)?;
    // If nothing but formatting changed, the client's bytes are kept. Both versions are compared as sorted JSON text,
    // because two parsed trees at once would take much more memory.
    let normalized = |text: &str| {
        let mut value: Value = serde_json::from_str(text).ok()?;
        value.sort_all_objects();
        Some(crate::dialects::to_sized_json(&value, text.len()))
    };
    let schema = if normalized(&text) == normalized(schema.get()) {
        schema.clone()
    } else {
        RawValue::from_string(text).map(Json).map_err(|_| UnsupportedSchema::Invalid)?
    };
    Ok(AdaptedSchema { schema, optional_properties: adapter.optional_properties, unions: adapter.unions })
}

/// The members of a JSON object, in order.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Members<'a> {
    fn get(&self, name: &str) -> Option<&'a RawValue> {
        self.0.iter().rfind(|(known, _)| known == name).map(|(_, value)| *value)
    }
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct InOrder;
        impl<'de> Visitor<'de> for InOrder {
            type Value = Members<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry::<String, &'de RawValue>()? {
                    members.push(member);
                }
                Ok(Members(members))
            }
        }
        deserializer.deserialize_map(InOrder)
    }
}

/// Rewrites a schema, and counts what it uses of the per-request limits.
#[derive(Default)]
struct SchemaAdapter<'a> {
    /// The schema's definitions, keyed by their `$ref` target, such as `#/$defs/name`.
    definitions: BTreeMap<String, &'a RawValue>,
    optional_properties: usize,
    unions: usize,
}

impl<'a> SchemaAdapter<'a> {
    /// Whether any definition refers to itself, directly or indirectly.
    fn is_recursive(&self) -> bool {
        let mut targets: BTreeMap<&str, Vec<String>> =
            self.definitions.iter().map(|(name, schema)| (name.as_str(), references(schema.get()))).collect();
        // Kahn's algorithm: repeatedly remove the definitions to which nothing refers. If any remain, there is a cycle.
        // `referrers` counts the references to each definition.
        let mut referrers: BTreeMap<&str, usize> = targets.keys().map(|name| (*name, 0)).collect();
        for target in targets.values().flatten() {
            if let Some(count) = referrers.get_mut(target.as_str()) {
                *count += 1;
            }
        }
        let mut unused: Vec<String> =
            referrers.iter().filter(|(_, count)| **count == 0).map(|(name, _)| (*name).to_owned()).collect();
        while let Some(name) = unused.pop() {
            for target in targets.remove(name.as_str()).unwrap_or_default() {
                if let Some(count) = referrers.get_mut(target.as_str()) {
                    *count -= 1;
                    if *count == 0 {
                        unused.push(target);
                    }
                }
            }
        }
        !targets.is_empty()
    }

    /// Adapts one schema and its subschemas, and returns the new JSON.
    fn schema(&mut self, schema: &'a RawValue, depth: usize) -> Result<String, UnsupportedSchema> {
        if depth > MAX_DEPTH {
            return Err(UnsupportedSchema::Invalid);
        }
        if matches!(schema.get(), "true" | "false") {
            return Ok(schema.get().to_owned());
        }
        let members: Members<'a> =
            serde_json::from_str(abridged(schema.get())).map_err(|_| UnsupportedSchema::Invalid)?;
        let has_properties = members.get("properties").is_some();
        let is_object = has_properties || is_type(&members, "object");
        let is_closed = members.get("additionalProperties").is_some_and(|open| open.get() == "false");
        // An open object without listed properties is a free-form map. Closing it would allow only `{}`.
        if is_object && !is_closed && !has_properties {
            return Err(UnsupportedSchema::ArbitraryProperties);
        }
        let has_union = members.get("anyOf").or(members.get("oneOf")).is_some();
        let mut builder = SchemaBuilder::default();
        for (name, value) in &members.0 {
            match name.as_str() {
                // Claude does not allow a union next to `properties`.
                "anyOf" | "oneOf" if has_properties => {
                    builder.describe_constraint(name, value);
                }
                // The alternatives of a union state their own types.
                "type" if has_union && !is_object => {}
                "properties" | "$defs" | "definitions" => builder.add(name, &self.adapt_map(value, depth)?),
                "items" | "anyOf" | "oneOf" | "allOf" | "prefixItems" => {
                    let adapted = self.adapt_one_or_many(value, depth)?;
                    let name = if name == "oneOf" { "anyOf" } else { name.as_str() };
                    self.unions += usize::from(name == "anyOf");
                    builder.add(name, &adapted);
                }
                "type" => {
                    self.unions += usize::from(value.get().starts_with('['));
                    builder.add(name, value.get());
                }
                "$ref" => {
                    self.check_reference(value)?;
                    builder.add(name, value.get());
                }
                // These two are skipped, because every object gets `additionalProperties: false` below.
                "additionalProperties" if value.get() == "false" => {}
                "additionalProperties" if has_properties && value.get() == "true" => {}
                "additionalProperties" | "patternProperties" | "propertyNames" => {
                    return Err(UnsupportedSchema::ArbitraryProperties);
                }
                "not" | "if" | "then" | "else" | "dependentSchemas" => {
                    return Err(UnsupportedSchema::Conditional);
                }
                // Claude enforces only some values of the next three keywords. Other values move to the description.
                "minItems" if matches!(value.get(), "0" | "1") => builder.add(name, value.get()),
                "format" if SUPPORTED_FORMATS.iter().any(|known| value.get() == format!("\"{known}\"")) => {
                    builder.add(name, value.get());
                }
                "pattern" if !UNSUPPORTED_REGEX_SYNTAX.iter().any(|part| text(value).contains(part)) => {
                    builder.add(name, value.get());
                }
                "minItems" | "format" | "pattern" => builder.describe_constraint(name, value),
                keyword if UNSUPPORTED_CONSTRAINTS.contains(&keyword) => {
                    builder.describe_constraint(name, value);
                }
                "description" => builder.description = text(value),
                _ => builder.add(name, value.get()),
            }
        }
        if is_object {
            builder.add("additionalProperties", "false");
            self.optional_properties += count_optional(&members);
        }
        Ok(builder.finish())
    }

    /// Accepts only a `$ref` to one of the schema's own definitions. `#` refers to the whole schema.
    fn check_reference(&self, value: &RawValue) -> Result<(), UnsupportedSchema> {
        let target: String = serde_json::from_str(value.get()).map_err(|_| UnsupportedSchema::Invalid)?;
        if target == "#" {
            return Err(UnsupportedSchema::Recursive);
        }
        if !self.definitions.contains_key(&target) {
            return Err(UnsupportedSchema::ExternalReference);
        }
        Ok(())
    }

    /// Adapts a map of named schemas.
    fn adapt_map(&mut self, value: &'a RawValue, depth: usize) -> Result<String, UnsupportedSchema> {
        let Members(named) =
            serde_json::from_str(abridged(value.get())).map_err(|_| UnsupportedSchema::Invalid)?;
        let mut builder = SchemaBuilder::default();
        for (name, schema) in named {
            builder.add(&name, &self.schema(schema, depth + 1)?);
        }
        Ok(builder.finish())
    }

    /// Adapts the value of a keyword that holds either one schema or a list of schemas.
    fn adapt_one_or_many(&mut self, value: &'a RawValue, depth: usize) -> Result<String, UnsupportedSchema> {
        let Ok(schemas) = serde_json::from_str::<Vec<&'a RawValue>>(abridged(value.get())) else {
            return self.schema(value, depth + 1);
        };
        let adapted: Result<Vec<String>, UnsupportedSchema> =
            schemas.into_iter().map(|schema| self.schema(schema, depth + 1)).collect();
        Ok(format!("[{}]", adapted?.join(",")))
    }
}

/// Builds the JSON text of an adapted schema.
#[derive(Default)]
struct SchemaBuilder {
    members: Vec<String>,
    description: String,
    constraints: Vec<String>,
}

impl SchemaBuilder {
    fn add(&mut self, name: &str, json: &str) {
        self.members.push(format!("{}:{json}", quoted(name)));
    }

    /// Keeps a constraint that Claude cannot enforce as text for the description, such as `(minimum: 1)`.
    fn describe_constraint(&mut self, name: &str, value: &RawValue) {
        self.constraints.push(format!("{name}: {}", text(value)));
    }

    fn finish(mut self) -> String {
        if !self.constraints.is_empty() {
            let space = if self.description.is_empty() { "" } else { " " };
            self.description = format!("{}{space}({})", self.description, self.constraints.join(", "));
        }
        if !self.description.is_empty() {
            let description = quoted(&self.description);
            self.add("description", &description);
        }
        format!("{{{}}}", self.members.join(","))
    }
}

fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a string always serializes")
}

/// A JSON string without its quotes, or the raw JSON of any other value.
fn text(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

fn is_type(members: &Members<'_>, kind: &str) -> bool {
    members.get("type").is_some_and(|value| value.get().contains(&format!("\"{kind}\"")))
}

/// Counts the properties that are not required.
fn count_optional(members: &Members<'_>) -> usize {
    let list = |name: &str| members.get(name).map(RawValue::get);
    let required: BTreeSet<String> =
        list("required").and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
    let properties = list("properties").and_then(|json| serde_json::from_str::<Members<'_>>(json).ok());
    let names = properties.into_iter().flat_map(|Members(named)| named);
    names.filter(|(name, _)| !required.contains(name)).count()
}

/// All `$ref` targets in a schema, at any depth.
fn references(schema: &str) -> Vec<String> {
    fn collect(value: &Value, found: &mut Vec<String>) {
        match value {
            Value::Object(members) => {
                found.extend(members.get("$ref").and_then(|target| target.as_str()).map(str::to_owned));
                members.values().for_each(|value| collect(value, found));
            }
            Value::Array(values) => values.iter().for_each(|value| collect(value, found)),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
    let mut found = Vec::new();
    collect(&serde_json::from_str(schema).unwrap_or_default(), &mut found);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adapt_text(schema: &str) -> Result<(String, usize, usize), UnsupportedSchema> {
        let schema = Json(RawValue::from_string(schema.to_owned()).unwrap());
        adapt(&schema).map(|AdaptedSchema { schema, optional_properties: optional, unions }| {
            (schema.get().to_owned(), optional, unions)
        })
    }

    #[test]
    fn unsupported_keywords_move_to_the_description() {
        #[rustfmt::skip]
        let rows = [
            (r#"{"type":"object","properties":{"b":{"type":"integer","minimum":0,"maximum":9},"a":{"type":"string","maxLength":9,"description":"A name."}},"required":["b"]}"#,
             r#"{"type":"object","properties":{"b":{"type":"integer","description":"(minimum: 0, maximum: 9)"},"a":{"type":"string","description":"A name. (maxLength: 9)"}},"required":["b"],"additionalProperties":false}"#, 1, 0),
            (r#"{"type":"array","items":{"type":"object","additionalProperties":false},"minItems":1}"#,
             r#"{"type":"array","items":{"type":"object","additionalProperties":false},"minItems":1}"#, 0, 0),
            (r#"{"oneOf":[{"type":"string","format":"uri"},{"type":"string","format":"color"}]}"#,
             r#"{"anyOf":[{"type":"string","format":"uri"},{"type":"string","description":"(format: color)"}]}"#, 0, 1),
            (r#"{"properties":{"pattern":{"type":["string","null"],"pattern":"^a(?=b)"}},"required":["pattern"]}"#,
             r#"{"properties":{"pattern":{"type":["string","null"],"description":"(pattern: ^a(?=b))"}},"required":["pattern"],"additionalProperties":false}"#, 0, 1), // a name and a keyword
            (r##"{"properties":{"a":{"$ref":"#/$defs/x"}},"required":["a"],"$defs":{"x":{"type":"object","properties":{}}}}"##,
             r##"{"properties":{"a":{"$ref":"#/$defs/x"}},"required":["a"],"$defs":{"x":{"type":"object","properties":{},"additionalProperties":false}},"additionalProperties":false}"##, 0, 0),
        ];
        for (schema, expected, optional, unions) in rows {
            let adapted = adapt_text(schema).unwrap();
            assert_eq!(adapted, (expected.to_owned(), optional, unions), "{schema}");
        }
    }

    #[test]
    fn strict_schemas_are_limited_per_request() {
        let strict = r#"{"type":"function","function":{"name":"f","strict":true,"parameters":{"type":"object","properties":{"a":{}}}}}"#;
        let open = r#"{"type":"object","additionalProperties":{}}"#;
        let adapt_request = |strict_format: &str| {
            let format = format!(
                r#"{{"type":"json_schema","json_schema":{{"name":"x","schema":{open},"strict":{strict_format}}}}}"#
            );
            let tools = [strict; 22].join(",");
            let body =
                format!(r#"{{"model":"m","messages":[],"response_format":{format},"tools":[{tools}]}}"#);
            let mut request = (crate::dialects::openai_chat::CODEC.decode_request)(body.as_bytes()).unwrap();
            adapt_schemas(&mut request).map(|()| request)
        };
        let request = adapt_request("false").unwrap();
        assert!(request.format.is_none() && format!("{:?}", request.turns).contains("additionalProperties"));
        assert_eq!(request.tools.iter().filter(|tool| tool.strict.is_some()).count(), 20);
        assert_eq!(adapt_request("true").unwrap_err().param.as_deref(), Some("response_format"));
    }

    #[test]
    fn reports_why_a_schema_is_unsupported() {
        #[rustfmt::skip]
        let rows = [
            (r##"{"properties":{"next":{"$ref":"#"}}}"##,                                                                          UnsupportedSchema::Recursive),
            (r##"{"$ref":"#/$defs/a","$defs":{"a":{"properties":{"b":{"$ref":"#/$defs/b"}}},"b":{"items":{"$ref":"#/$defs/a"}}}}"##, UnsupportedSchema::Recursive),
            (r#"{"type":"object","additionalProperties":{"type":"integer"}}"#,                                                     UnsupportedSchema::ArbitraryProperties),
            (r#"{"$ref":"https://example.com/a.json"}"#,                                                                           UnsupportedSchema::ExternalReference),
            (r#"{"not":{"type":"string"}}"#,                                                                                       UnsupportedSchema::Conditional),
            ("[]",                                                                                                                 UnsupportedSchema::Invalid),
        ];
        for (schema, reason) in rows {
            assert_eq!(adapt_text(schema).unwrap_err(), reason, "{schema}");
        }
        let deep = format!("{}{{}}{}", r#"{"items":"#.repeat(100), "}".repeat(100));
        assert_eq!(adapt_text(&deep).unwrap_err(), UnsupportedSchema::Invalid);
    }
}
