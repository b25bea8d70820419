//! Converts the extra headers and body fields of a *deployment*, an entry of LiteLLM's `model_list`, into the
//! mutations of a `backendRef`.
//!
//! A *template* is a string that may refer to environment variables, as in `${NAME}` (see `variables`).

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
    let headers = read_headers(import, provider, params);
    let mut set = Vec::new();
    let mut remove = Vec::new();
    // Mutations apply to the translated body, so names from OpenAI's API are right only for backends with that API.
    if matches!(provider.api, Api::OpenAi | Api::Local | Api::Azure | Api::AzureAi) {
        set = read_extra_body(import, params);
        remove = read_dropped_params(params);
    }
    json!({"headerMutation": {"set": headers}, "bodyMutation": {"set": set, "remove": remove}})
}

/// The headers to set. One that is invalid, repeated or over the limit stays unread, so that it is reported.
fn read_headers(import: &mut Import<'_>, provider: &Provider, params: &mut Fields<'_>) -> Vec<Value> {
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

    let mut mutations = Vec::new();
    for (name, value) in headers {
        // A placeholder would make the provider refuse every request, so a header whose variable is unset is left out.
        if variables.evaluate(&value).is_some() {
            mutations.push(json!({"name": name, "value": value}));
        } else {
            let reason = "These headers are left out. Set their variables and import again";
            import.report.add(Kind::Unset, format!("{} ({name})", params.path), reason);
        }
    }
    mutations
}

/// The body fields to set, with the current values of their variables.
fn read_extra_body(import: &mut Import<'_>, params: &mut Fields<'_>) -> Vec<Value> {
    let variables = import.variables;
    let mut body = params.child("extra_body");
    let mut set = Vec::new();
    for name in body.names().into_iter().filter(|name| !name.is_empty()).take(MAX_MUTATIONS) {
        let template = body.take(&name).unwrap_or_default();
        let value = map_strings(template, &|text| variables.evaluate(text).unwrap_or_default());
        set.push(json!({"path": name, "value": escape(&value.to_string())}));
    }
    body.finish(&mut import.report);
    set
}

/// The names of the body fields to remove.
fn read_dropped_params(params: &mut Fields<'_>) -> Vec<String> {
    let within_limit = |value: &Value| texts(value).filter(|names| names.len() <= MAX_MUTATIONS);
    let mut names = params.take_if("additional_drop_params", within_limit).unwrap_or_default();
    names.sort();
    names.dedup();
    names
}

/// Whether a template's value is valid in a header. A template whose variable is not set passes.
pub(super) fn is_header_value(variables: &Variables<'_>, template: &str) -> bool {
    variables
        .evaluate(template)
        .is_none_or(|text| !text.trim().is_empty() && HeaderValue::from_bytes(text.trim().as_bytes()).is_ok())
}
