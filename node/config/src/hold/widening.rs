//! Tells whether an edit of a resource grants more access, and builds a Consumer that has only its earlier access.
//!
//! While a policy is broken, the parent module holds back such *widening* edits, and lets all others take effect.
//! `limitedTo` is the field in which a Consumer, an API key or a Team restricts its access.

use serde_json::Value;
use tollgate_crds::{Loaded, ResourceSource};
use tollgate_ratelimit::selector::matches;

use crate::fail_closed::CONSUMER;

/// The fields of a Consumer that decide which policies apply to it.
const ATTRIBUTES: [&str; 5] = ["organization", "team", "user", "labels", "trustedForEndUsers"];

/// Whether `new` may allow a request that `old` does not, or may bring it under other policies.
pub(super) fn widens(old: &Loaded, new: &Loaded) -> bool {
    if new.is_rejected() {
        return false;
    }
    if old.is_rejected() {
        return true;
    }
    let old_spec = &old.to_json()["spec"];
    let new_spec = &new.to_json()["spec"];
    let adds_to =
        |field: &str| items(&new_spec[field]).any(|item| !items(&old_spec[field]).any(|old| old == item));
    match new.kind {
        // The edit widens access if undoing its widening parts changes anything.
        CONSUMER => with_earlier_access(old_spec, new_spec) != *new_spec,
        "AIGatewayRoute" | "HTTPRoute" => {
            let known = route_matches(old_spec);
            adds_to("parentRefs")
                || adds_to("hostnames")
                || route_matches(new_spec).iter().any(|one| !known.contains(one))
        }
        "MCPRoute" => adds_to("parentRefs") || adds_to("backendRefs"),
        "Team" => {
            !is_within(&new_spec["limitedTo"], &old_spec["limitedTo"])
                || ["name", "labels", "modelAliases"].iter().any(|field| old_spec[field] != new_spec[field])
        }
        "Gateway" => adds_to("listeners"),
        "SignIn" => old_spec["issuer"] != new_spec["issuer"],
        // A policy whose `match` changes may stop applying to some requests.
        _ => old_spec["match"] != new_spec["match"],
    }
}

/// Returns `current` with the access of `earlier`. It has the current credentials, so revocations and rotations apply.
pub(super) fn merge_consumer(earlier: &Loaded, current: &Loaded) -> Option<Loaded> {
    if earlier.is_rejected() {
        return None;
    }
    let mut object = current.to_json().into_owned();
    object["spec"] = with_earlier_access(&earlier.to_json()["spec"], &object["spec"]);
    let mut source = ResourceSource::plain(&current.source().file, &object.to_string());
    source.line = current.source().line;
    let (merged, _problems) = source.load();
    let mut merged = merged?;
    merged.stored_identity = current.stored_identity;
    Some(merged)
}

/// Returns the spec `new` with the attributes of `old`, and with each `limitedTo` of `old` that `new` has widened.
fn with_earlier_access(old: &Value, new: &Value) -> Value {
    let mut spec = new.clone();
    for field in ATTRIBUTES {
        copy_field(old, &mut spec, field);
    }
    keep_limits(old, &mut spec);
    for key in spec.get_mut("apiKeys").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(earlier) = items(&old["apiKeys"]).find(|earlier| earlier["name"] == key["name"]) {
            keep_limits(earlier, key);
        }
    }
    spec
}

/// Puts the `limitedTo` of `old` back into `new`, if `new` allows more.
fn keep_limits(old: &Value, new: &mut Value) {
    if !is_within(&new["limitedTo"], &old["limitedTo"]) {
        copy_field(old, new, "limitedTo");
    }
}

/// Whether the `limitedTo` in `new`, or a part of it, allows nothing that `old` forbids.
fn is_within(new: &Value, old: &Value) -> bool {
    match old {
        // There was no restriction.
        Value::Null => true,
        Value::Object(fields) => fields.iter().all(|(name, old)| is_within(&new[name], old)),
        // An empty list allows everything.
        Value::Array(patterns) if patterns.is_empty() => true,
        // The new list must not be empty, and an old pattern must match each of its items.
        Value::Array(patterns) => {
            items(new).next().is_some()
                && items(new).all(|one| patterns.iter().any(|old| is_within(one, old)))
        }
        Value::String(pattern) => new.as_str().is_some_and(|text| matches(pattern, text)),
        Value::Number(max) => new.as_u64().is_some_and(|number| Some(number) <= max.as_u64()),
        Value::Bool(_) => new == old,
    }
}

fn copy_field(from: &Value, to: &mut Value, field: &str) {
    let Some(fields) = to.as_object_mut() else { return };
    match from.get(field) {
        Some(value) => fields.insert(field.to_owned(), value.clone()),
        None => fields.remove(field),
    };
}

/// The matches of all rules. A rule without any has `Null`, which stands for all requests.
fn route_matches(spec: &Value) -> Vec<&Value> {
    let mut all = Vec::new();
    for rule in items(&spec["rules"]) {
        match rule["matches"].as_array() {
            Some(matches) if !matches.is_empty() => all.extend(matches),
            Some(_) | None => all.push(&Value::Null),
        }
    }
    all
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
