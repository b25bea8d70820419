//! Converts a deployment's extra headers and body fields into the mutations of a `backendRef`.

use http::{HeaderName, HeaderValue};
use serde_json::{Value, json};

use super::Import;
use super::fields::{Fields, scalar, texts};
use super::providers::{Api, Provider};
use super::report::Kind;
use super::variables::{Variables, escape, map_strings};

/// The limit of each list in a header or body mutation.
const MAX_MUTATIONS: usize = 16;

/// The header and body mutations of a `backendRef`.
pub(super) fn read(import: &mut Import<'_>, provider: &Provider, params: &mut Fields<'_>) -> Value {
    let is_openai = matches!(provider.api, Api::OpenAi | Api::Local | Api::Azure | Api::AzureAi);
    let organization = params.take_if("organization", |id| {
        scalar(id).filter(|id| provider.name() == "openai" && is_header_value(import.variables, id))
    });
    let mut headers: Vec<(String, String)> =
        organization.map(|id| ("openai-organization".to_owned(), id)).into_iter().collect();
    let variables = import.variables;
    for mut given in ["extra_headers", "headers"].map(|name| params.child(name)) {
        for name in given.names() {
            let lower = name.to_ascii_lowercase();
            let is_new = headers.len() < MAX_MUTATIONS && !headers.iter().any(|(known, _)| *known == lower);
            let is_valid =
                |text: &String| name.parse::<HeaderName>().is_ok() && is_header_value(variables, text);
            if is_new && let Some(text) = given.take_if(&name, |value| scalar(value).filter(is_valid)) {
                headers.push((lower, text));
            }
        }
        given.finish(&mut import.report);
    }

    // A placeholder would make the provider refuse every request. A header whose variable is not set is therefore left
    // out.
    headers.retain(|(name, value)| {
        let is_set = variables.evaluate(value).is_some();
        if !is_set {
            let path = format!("{} ({name})", params.path);
            import.report.add(
                Kind::Unset,
                path,
                "These headers are left out. Set their variables and import again",
            );
        }
        is_set
    });
    let header = |(name, value): (String, String)| json!({"name": name, "value": value});
    let headers: Vec<Value> = headers.into_iter().map(header).collect();

    let mut set = Vec::new();
    let mut remove = Vec::new();
    // Mutations apply to the translated body, so names from OpenAI's API are right only for backends with that API.
    if is_openai {
        let mut body = params.child("extra_body");
        for name in body.names().into_iter().filter(|name| !name.is_empty()).take(MAX_MUTATIONS) {
            let value = map_strings(body.take(&name).unwrap_or_default(), &|text| {
                variables.evaluate(text).unwrap_or_default()
            });
            set.push(json!({"path": name, "value": escape(&value.to_string())}));
        }
        body.finish(&mut import.report);
        let names = |value: &Value| texts(value).filter(|names| names.len() <= MAX_MUTATIONS);
        remove = params.take_if("additional_drop_params", names).unwrap_or_default();
        remove.sort();
        remove.dedup();
    }
    json!({"headerMutation": {"set": headers}, "bodyMutation": {"set": set, "remove": remove}})
}

/// Whether a template's value is valid in a header. A template whose variable is not set passes.
pub(super) fn is_header_value(variables: &Variables<'_>, template: &str) -> bool {
    variables
        .evaluate(template)
        .is_none_or(|text| !text.trim().is_empty() && text.trim().parse::<HeaderValue>().is_ok())
}
