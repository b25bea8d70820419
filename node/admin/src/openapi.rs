//! Generates the OpenAPI 3.1 document and the plain-text index from the route table.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Value, json};
use tollgate_admin_types::error::ErrorResponse;

use super::params::{Parameter, Values};
use super::reply::{Content, JSON};
use super::route::{Access, Route};

/// An OpenAPI 3.1 document.
#[derive(Serialize, JsonSchema)]
pub(super) struct OpenApi {
    openapi: &'static str,
    info: Value,
    paths: Value,
    components: Value,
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
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut generators = Generators {
        request: settings.clone().with(|settings| settings.inline_subschemas = true).into_generator(),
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
    let schemas = generators.response.take_definitions(true);
    OpenApi {
        openapi: "3.1.0",
        info: json!({"title": "Tollgate admin API", "version": env!("CARGO_PKG_VERSION")}),
        paths,
        components: json!({"schemas": schemas, "securitySchemes": {"adminToken": token}}),
        security: json!([{"adminToken": []}]),
    }
}

/// The defaults of a response exist only so that the CLI can read older nodes. They say nothing about this node.
fn remove_default(schema: &mut Schema) {
    schema.remove("default");
}

fn operation(route: &Route, generators: &mut Generators) -> Value {
    let mut operation = json!({"summary": route.summary, "parameters": parameters(route)});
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
