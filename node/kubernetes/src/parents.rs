//! Builds `status.parents`, a list shared with other controllers. An HTTPRoute has one entry per parent reference. An
//! InferencePool has one per Gateway whose routes refer to it.
//!
//! `Validation::rejected` has the problems for which an object was rejected. A problem's `field` is its path in the
//! object, and `expected` is its explanation, from whose words Gateway API's reasons are derived.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tollgate_config::entry::name_of;
use tollgate_crds::{Problem, ProblemKind};

use super::object::Object;
use super::ownership::Ownership;
use super::status::{
    Condition, GATEWAY_GROUP, NO_PROBLEMS, StatusInputs, Validation, problem_message, truncate_message,
};

/// Gateway API's limit for `status.parents`.
const MAX_PARENTS: usize = 32;

/// Returns the status of an HTTPRoute, preserving the entries of other controllers.
pub(super) fn route_status(
    view: &StatusInputs<'_>,
    ownership: &Ownership,
    route: &Object,
    validation: &Validation<'_>,
) -> Value {
    let current = current_parents(route);
    let controller = view.mirror.controller();
    let others = current.iter().filter(|entry| entry["controllerName"] != controller);
    let mut entries: Vec<Value> = others.cloned().collect();

    let is_reference = |problem: &&&Problem| problem.field.contains("backendRefs");
    let (references, other_problems): (Vec<&Problem>, Vec<&Problem>) =
        validation.rejected.iter().partition(is_reference);
    for (index, parent) in ownership.parents(route) {
        let field = format!("spec.parentRefs[{index}]");
        let is_this_parent = |problem: &&&Problem| problem.field == field;
        let is_other_parent =
            |problem: &&Problem| problem.field.starts_with("spec.parentRefs[") && problem.field != field;
        // A problem with this parent reference takes precedence over one of the route as a whole.
        let parent_problem = other_problems.iter().find(is_this_parent).copied();
        let route_problem = other_problems.iter().find(|problem| !is_other_parent(problem)).copied();
        let reason = parent_problem.map_or("UnsupportedValue", rejection_reason);
        let conditions =
            [condition("Accepted", parent_problem.or(route_problem), reason), resolved_refs(&references)];
        let existing = current
            .iter()
            .find(|entry| entry["controllerName"] == controller && entry["parentRef"] == *parent);
        let previous = existing.map_or(&Value::Null, |entry| &entry["conditions"]);
        let conditions = view.serialize_conditions(&conditions, route.generation, previous);
        entries.push(json!({"parentRef": parent, "controllerName": controller, "conditions": conditions}));
    }
    entries.truncate(MAX_PARENTS);
    json!({"parents": entries})
}

/// The Gateway API reason for which a parent rejects a route.
fn rejection_reason(problem: &Problem) -> &'static str {
    if problem.kind == ProblemKind::NotAllowedByListeners {
        "NotAllowedByListeners"
    } else if problem.kind == ProblemKind::NoMatchingHostname {
        "NoMatchingListenerHostname"
    } else {
        "NoMatchingParent"
    }
}

/// The ResolvedRefs condition of a route with these problems in its `backendRefs`.
fn resolved_refs(references: &[&Problem]) -> Condition {
    let cause = references.first().copied();
    let reason = match cause {
        Some(problem) if problem.kind == ProblemKind::MissingGrant => "RefNotPermitted",
        Some(problem) if problem.kind == ProblemKind::WrongKind => "InvalidKind",
        Some(_) | None => "BackendNotFound",
    };
    condition("ResolvedRefs", cause, reason)
}

/// A condition that is false for `reason` if there is a `cause`. The reason of a true condition is its type.
fn condition(type_name: &'static str, cause: Option<&Problem>, reason: &'static str) -> Condition {
    let message =
        cause.map_or_else(|| NO_PROBLEMS.to_owned(), |problem| truncate_message(&problem_message(problem)));
    Condition::new(type_name, cause.is_none(), (type_name, reason), message)
}

/// Returns the status of an InferencePool, or `None` if it has no entries and needs none.
pub(super) fn pool_status(
    view: &StatusInputs<'_>,
    ownership: &Ownership,
    pool: &Object,
    validation: &Validation<'_>,
) -> Option<Value> {
    let current = current_parents(pool);

    // This controller's entries are rebuilt below. An entry for an owned Gateway counts as one too, because older CRDs
    // drop `controllerName`.
    let is_owned = |entry: &Value| {
        let text = |field: &str| entry["parentRef"][field].as_str();
        entry["controllerName"] == view.mirror.controller()
            || ownership.has_gateway(
                text("namespace").unwrap_or(&pool.key.namespace),
                text("name").unwrap_or_default(),
            )
    };
    let mut entries: Vec<Value> = current.iter().filter(|entry| !is_owned(entry)).cloned().collect();

    let missing = missing_picker(view, pool);
    // A problem in a reference, such as `endpointPickerRef`, fails `ResolvedRefs`. Any other fails `Accepted`.
    let unresolved = validation.rejected.iter().find(|problem| problem.field.contains("Ref")).copied();
    let invalid = validation.rejected.iter().find(|problem| !problem.field.contains("Ref")).copied();

    for ((namespace, name), route_problem) in gateways_using_pool(view, ownership, pool) {
        let reason = if invalid.is_some() { "NotSupportedByParent" } else { "HTTPRouteNotAccepted" };
        let conditions = [
            condition("Accepted", invalid.or(route_problem), reason),
            match &missing {
                Some(missing) if unresolved.is_none() => missing.clone(),
                _ => condition("ResolvedRefs", unresolved, "InvalidExtensionRef"),
            },
        ];
        let parent = json!({"group": GATEWAY_GROUP, "kind": "Gateway", "namespace": namespace, "name": name});
        let existing = current.iter().find(|entry| entry["parentRef"] == parent);
        let previous = existing.map_or(&Value::Null, |entry| &entry["conditions"]);
        let conditions = view.serialize_conditions(&conditions, pool.generation, previous);
        let controller = view.mirror.controller();
        entries.push(json!({"parentRef": parent, "controllerName": controller, "conditions": conditions}));
    }
    entries.truncate(MAX_PARENTS);
    (!entries.is_empty() || !current.is_empty()).then(|| json!({"parents": entries}))
}

/// A false ResolvedRefs condition if the Service of the pool's endpoint picker does not exist. This is checked here,
/// because the compiler looks only at the pools that a route uses.
fn missing_picker(view: &StatusInputs<'_>, pool: &Object) -> Option<Condition> {
    let name = format!("{}/{}", pool.key.namespace, pool.spec()?["endpointPickerRef"]["name"].as_str()?);
    let is_missing =
        view.mirror.is_authoritative("Service", view.resources) && view.mirror.service(&name).is_none();
    let message = format!("spec.endpointPickerRef.name: expected an existing Service ({name} was not found)");
    is_missing.then_some(Condition {
        type_name: "ResolvedRefs",
        is_true: false,
        reason: "InvalidExtensionRef",
        message,
    })
}

/// The namespace and name of each owned Gateway whose routes refer to the pool, with a problem if it accepts none of
/// them.
fn gateways_using_pool<'a>(
    view: &StatusInputs<'a>,
    ownership: &Ownership,
    pool: &Object,
) -> BTreeMap<(String, String), Option<&'a Problem>> {
    let mut gateways = BTreeMap::new();
    for route in ["AIGatewayRoute", "HTTPRoute"].iter().flat_map(|kind| view.mirror.objects(kind)) {
        let namespace = route.key.namespace.as_str();
        let is_this_pool = |reference: &Value| {
            reference["kind"] == "InferencePool"
                && reference["name"] == pool.key.name.as_str()
                && reference["namespace"].as_str().unwrap_or(namespace) == pool.key.namespace
        };
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let rules = route.spec().map_or_default(|spec| list(&spec["rules"]));
        if !rules.iter().any(|rule| list(&rule["backendRefs"]).iter().any(is_this_pool)) {
            continue;
        }
        for (index, parent) in ownership.parents(route) {
            let name = name_of(&route.key);
            let field = format!("spec.parentRefs[{index}]");
            let problem = view
                .compile_problems
                .iter()
                .find(|problem| problem.resource == name && problem.field == field);
            let text = |field: &str| parent[field].as_str();
            let gateway = (
                text("namespace").unwrap_or(namespace).to_owned(),
                text("name").unwrap_or_default().to_owned(),
            );
            // One accepted route clears the Gateway's problem.
            let gateway_problem = gateways.entry(gateway).or_insert(problem);
            if gateway_problem.is_some() {
                *gateway_problem = problem;
            }
        }
    }
    gateways
}

fn current_parents(object: &Object) -> &[Value] {
    object.status["parents"].as_array().map_or(&[], Vec::as_slice)
}
