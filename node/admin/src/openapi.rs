//! Generates the OpenAPI 3.1 document and the plain-text index from the route table.

use std::collections::BTreeSet;

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Map, Value, json};
use tollgate_admin_types::error::ErrorResponse;

use super::params::{Parameter, Values};
use super::reply::{Content, JSON};
use super::route::{Access, Route};

const SCHEMAS: &str = "/components/schemas";
/// Where the schemas of requests are until they have their final names.
const REQUEST_SCHEMAS: &str = "/requests";

/// An OpenAPI 3.1 document.
#[derive(Serialize, JsonSchema)]
pub(super) struct OpenApi {
    openapi: &'static str,
    #[schemars(with = "Map<String, Value>")]
    info: Value,
    #[schemars(with = "Map<String, Value>")]
    paths: Value,
    #[schemars(with = "Map<String, Value>")]
    components: Value,
    #[schemars(with = "Vec<Map<String, Value>>")]
    security: Value,
}

/// Requests and responses need separate generators, because a field with a default is optional only in a request.
struct Generators {
    request: SchemaGenerator,
    response: SchemaGenerator,
}

/// Lists the operations, one on each line.
pub(super) fn index(routes: &[Route]) -> String {
    let lines = routes.iter().map(|Route { method, path, summary, query, .. }| {
        let names: Vec<&str> = query.iter().map(|parameter| parameter.name).collect();
        let query = if names.is_empty() { String::new() } else { format!(" Query: {}.", names.join(", ")) };
        format!("{path:<39} {:<6} {summary}{query}\n", method.as_str())
    });
    lines.collect::<Vec<_>>().concat()
}

pub(super) fn document(routes: &[Route]) -> OpenApi {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = SCHEMAS.into());
    let mut generators = Generators {
        request: settings
            .clone()
            .with(|settings| settings.definitions_path = REQUEST_SCHEMAS.into())
            .into_generator(),
        response: settings
            .for_serialize()
            .with_transform(RecursiveTransform(remove_default))
            .into_generator(),
    };
    let mut paths = json!({});
    for route in routes {
        paths[route.path][route.method.as_str().to_lowercase()] = operation(route, &mut generators);
    }

    let description = "The value of TOLLGATE_ADMIN_TOKEN, or a token with one of the operation's `x-roles`.";
    let token = json!({"type": "http", "scheme": "bearer", "description": description});
    // `true` applies the generator's transforms, which remove the defaults, to these schemas too.
    let mut schemas = generators.response.take_definitions(true);
    add_request_schemas(generators.request.take_definitions(true), &mut schemas, &mut paths);
    OpenApi {
        openapi: "3.1.0",
        info: json!({"title": "Tollgate admin API", "version": env!("CARGO_PKG_VERSION")}),
        paths,
        components: json!({"schemas": schemas, "securitySchemes": {"adminToken": token}}),
        security: json!([{"adminToken": []}]),
    }
}

/// Moves the schemas of requests among those of responses. One whose name is taken gets the suffix `Input`.
fn add_request_schemas(requests: Map<String, Value>, schemas: &mut Map<String, Value>, paths: &mut Value) {
    let taken: BTreeSet<String> = schemas.keys().cloned().collect();
    let renamed = |name: &str| if taken.contains(name) { format!("{name}Input") } else { name.to_owned() };
    for (name, mut schema) in requests {
        move_references(&mut schema, &renamed);
        schemas.insert(renamed(&name), schema);
    }
    move_references(paths, &renamed);
}

fn move_references(value: &mut Value, renamed: &dyn Fn(&str) -> String) {
    let reference = value.get("$ref").and_then(Value::as_str);
    if let Some(name) =
        reference.and_then(|path| path.strip_prefix('#')?.strip_prefix(REQUEST_SCHEMAS)?.strip_prefix('/'))
    {
        value["$ref"] = format!("#{SCHEMAS}/{}", renamed(name)).into();
    }
    match value {
        Value::Object(fields) => fields.values_mut().for_each(|field| move_references(field, renamed)),
        Value::Array(items) => items.iter_mut().for_each(|item| move_references(item, renamed)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// The defaults of a response exist only so that the CLI can read older nodes. They say nothing about this node.
fn remove_default(schema: &mut Schema) {
    schema.remove("default");
}

fn operation(route: &Route, generators: &mut Generators) -> Value {
    let mut operation =
        json!({"operationId": route.name, "summary": route.summary, "parameters": parameters(route)});
    for content in &route.body {
        operation["requestBody"]["required"] = json!(true);
        add_content(&mut operation["requestBody"], content, &mut generators.request);
    }
    for (status, content) in &route.responses {
        let response = &mut operation["responses"][status.as_str()];
        response["description"] = json!(status.canonical_reason());
        add_content(response, content, &mut generators.response);
    }
    let error = &mut operation["responses"]["default"];
    error["description"] = json!("Error");
    add_content(error, &Content::of::<ErrorResponse>(JSON), &mut generators.response);
    // An empty list overrides the document's requirement of a token.
    if route.access == Access::Public {
        operation["security"] = json!([]);
    } else {
        operation["x-roles"] = json!(route.access.roles());
    }
    operation
}

fn add_content(parent: &mut Value, content: &Content, generator: &mut SchemaGenerator) {
    parent["content"][content.media_type]["schema"] = (content.schema)(generator).to_value();
}

fn parameters(route: &Route) -> Vec<Value> {
    let names = route.path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
    let path =
        names.map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}));
    let query = route.query.iter().map(|Parameter { name, description, values, is_required }| {
        json!({
            "name": name,
            "in": "query",
            "description": description,
            "required": is_required,
            "schema": parameter_schema(name, *values),
        })
    });
    path.chain(query).collect()
}

fn parameter_schema(name: &str, values: Values) -> Value {
    match values {
        Values::Text => json!({"type": "string"}),
        Values::PositiveInteger => json!({"type": "integer", "minimum": 1}),
        Values::Boolean => json!({"type": "boolean"}),
        Values::OneOf(values) => json!({"type": "string", "enum": values}),
        // OpenAPI sends each property of an object as a query parameter of its own.
        Values::Prefixed => json!({
            "type": "object",
            "propertyNames": {"pattern": format!("^{name}.")},
            "additionalProperties": {"type": "string"},
        }),
    }
}
