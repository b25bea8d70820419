//! Keeps the values of header and body mutations from following a provider to a new address.
//!
//! Such a value may be a key. A form neither shows it nor has a field for it. Dropping it is no safer, because it may
//! be a restriction, such as a header that turns the provider's logging off.

use serde_json::Value;
use tollgate_admin_types::error::ApiError;
use tollgate_config::entry::{ResourceMap, name_of};
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{Backend, ResourceName};

use super::draft::{BACKEND, Draft};
use super::presets::{self, URL};

/// Fails if `draft` gives `backend` another address, to which a mutation would send a possible secret.
pub(super) fn check_address(
    resources: &ResourceMap,
    backend: &Backend,
    draft: &Draft,
) -> Result<(), ApiError> {
    let places = places_with_secrets(resources, &backend.name);
    if places.is_empty() {
        return Ok(());
    }
    let changed = draft.clone().compile(&backend.name)?;
    if presets::settings(&changed).get(URL) == presets::settings(backend).get(URL) {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "nothing was changed: the new address would get the values of {}, which may be secret. Remove them first, \
         or change the address with `tollgate apply`",
        places.join(" and ")
    )))
}

/// Names the mutations that send a possible secret to a backend: its own, and those of the routes to it.
fn places_with_secrets(resources: &ResourceMap, backend: &ResourceName) -> Vec<String> {
    let is_backend = |namespace: &str, name: &str| namespace == backend.namespace && name == backend.name;
    let mut places = Vec::new();
    for (key, stored) in of_kind(resources, BACKEND).chain(of_kind(resources, "AIGatewayRoute")) {
        let Some(loaded) = stored.good.as_ref().or(stored.written.as_ref()) else { continue };
        let object = loaded.to_json();
        let spec = &object["spec"];
        let own = (key.kind == BACKEND && is_backend(&key.namespace, &key.name)).then_some(spec);
        let references = items(&spec["rules"]).flat_map(|rule| items(&rule["backendRefs"]));
        let to_backend = references.filter(|reference| {
            let namespace = reference["namespace"].as_str().unwrap_or(&key.namespace);
            is_backend(namespace, reference["name"].as_str().unwrap_or_default())
        });
        if let Some(field) = own.into_iter().chain(to_backend).find_map(field_with_secret) {
            places.push(format!("`{field}` in {}", name_of(key)));
        }
    }
    places
}

/// The mutation of a backend or of a route's reference that may hold a secret.
fn field_with_secret(parent: &Value) -> Option<&'static str> {
    if items(&parent["headerMutation"]["set"]).next().is_some() {
        return Some("headerMutation");
    }
    // A value is a JSON literal. One without a string, such as `0.2` or `false`, is no key.
    let has_string = |field: &Value| field["value"].as_str().is_some_and(|literal| literal.contains('"'));
    items(&parent["bodyMutation"]["set"]).any(has_string).then_some("bodyMutation")
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
