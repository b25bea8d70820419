//! Parses the manifests that a program sends to the admin API.
//!
//! They may have the short forms of files, and may be what the API has returned. Their text is literal, except for the
//! variables that the stored resource has in the same fields. The node's own environment is never read.

use std::collections::{BTreeMap, BTreeSet};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::resource_map::key;
use tollgate_identity::person;

use serde_json::{Value, json};
use tollgate_config::entry::ResourceMap;
use tollgate_crds::{Document, Loaded, Problem, ResourceSource, Severity, escape_variables};

/// The fields that say where a resource's secrets are sent.
const ADDRESS_FIELDS: [&str; 4] = ["url", "provider", "backend", "backendRef"];

/// Parses YAML or JSON. Problems refer to `file`.
pub(super) fn parse(file: &str, text: &str, resources: &ResourceMap) -> (Vec<Loaded>, Vec<Problem>) {
    let unwrapped = objects_of_response(text);
    let mut all = (Vec::new(), Vec::new());
    for document in tollgate_crds::documents(file, unwrapped.as_deref().unwrap_or(text)) {
        let (loaded, problems) = parse_document(file, document, resources);
        all.0.extend(loaded);
        all.1.extend(problems);
    }
    all
}

/// If the text is a whole response of `GET /v1/resources`, or one of its entries, returns the resources in it.
fn objects_of_response(text: &str) -> Option<String> {
    if !text.trim_start().starts_with('{') || !text.contains("\"object\"") {
        return None;
    }
    let response: Value = serde_json::from_str(text).ok()?;
    let entries = response["resources"].as_array().map_or(std::slice::from_ref(&response), Vec::as_slice);
    let objects = entries.iter().map(|entry| entry.get("object").map(|object| format!("---\n{object:#}\n")));
    objects.collect()
}

fn parse_document(
    file: &str,
    document: Document<'_>,
    resources: &ResourceMap,
) -> (Vec<Loaded>, Vec<Problem>) {
    let (loaded, problems) = document.parse_as_is();
    let stored_of = |object: &Value| {
        let stored = possible_keys(object).iter().find_map(|key| resources.get(key));
        stored.map(|stored| &stored.entry.written)
    };
    let has_escapes = document.text.contains("${") || document.text.contains("$$");
    let is_valid = problems.iter().all(|problem| problem.severity != Severity::Rejected);
    if is_valid && !has_escapes {
        return (loaded, problems);
    }
    let Some(mut object) = ResourceSource::plain(file, document.text).to_raw_json() else {
        return (loaded, problems);
    };
    let stored = stored_of(&object);
    if is_valid && !stored.is_some_and(ResourceSource::substitutes) {
        return (loaded, problems);
    }

    // A stored secret is not sent to a new address.
    let has_same_addresses = |stored: &&ResourceSource| {
        stored.to_raw_json().is_some_and(|before| addresses(&before) == addresses(&object))
    };
    let variables: BTreeMap<_, _> =
        stored.filter(has_same_addresses).into_iter().flat_map(ResourceSource::variables).collect();
    let variable = |name: &str| variables.get(&name.to_owned()).map(|value| (*value).clone());
    if !has_escapes {
        return document.parse(&variable);
    }
    escape_new_strings(&mut object, stored);
    tollgate_crds::parse(file, &format!("{object:#}\n"), &variable)
}

/// The values of all `ADDRESS_FIELDS` in a manifest.
fn addresses(value: &Value) -> Vec<Value> {
    let in_items = value.as_array().into_iter().flatten().flat_map(addresses);
    let in_fields = value.as_object().into_iter().flatten().flat_map(|(name, field)| {
        if ADDRESS_FIELDS.contains(&name.as_str()) { vec![json!([name, field])] } else { addresses(field) }
    });
    in_items.chain(in_fields).collect()
}

/// The keys under which a manifest may be stored. A kind without a namespace is stored under an empty one.
pub(super) fn possible_keys(object: &Value) -> [ResourceKey; 2] {
    let kind = object["kind"].as_str().unwrap_or_default();
    let namespace = object["metadata"]["namespace"].as_str().unwrap_or(person::NAMESPACE);
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    [key(kind, namespace, name), key(kind, "", name)]
}

/// Escapes the strings that the form has added or changed, so that they stay literal. A string that `stored` already
/// has in a field of the same name is left alone, so that its variables and escapes keep their meaning.
pub(super) fn escape_new_strings(object: &mut Value, stored: Option<&ResourceSource>) {
    let mut stored_strings = BTreeSet::new();
    let uses_substitution =
        |source: &&ResourceSource| source.has_variables() || source.constant_document().is_some();
    if let Some(mut before) = stored.filter(uses_substitution).and_then(ResourceSource::to_raw_json) {
        visit_strings("", &mut before, &mut |field, text| {
            stored_strings.insert((field.to_owned(), text.clone()));
        });
    }
    visit_strings("", object, &mut |field, text| {
        if text.contains('$') && !stored_strings.contains(&(field.to_owned(), text.clone())) {
            let mut literal = Value::from(std::mem::take(text));
            escape_variables(&mut literal);
            text.push_str(literal.as_str().unwrap_or_default());
        }
    });
}

/// Calls `visit` with each string below `value`, and with the name of the field that holds it.
fn visit_strings(field: &str, value: &mut Value, visit: &mut dyn FnMut(&str, &mut String)) {
    match value {
        Value::String(text) => visit(field, text),
        Value::Array(items) => items.iter_mut().for_each(|item| visit_strings(field, item, visit)),
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(name, child)| visit_strings(name, child, visit));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
