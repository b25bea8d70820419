//! Builds `status.parents`, a list shared with other controllers. An HTTPRoute has one entry per parent reference. An
//! InferencePool has one per Gateway whose routes refer to it.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tollgate_crds::Problem;

use super::object::Object;
use super::ours::Ours;
use super::status::{Condition, Verdict, View, cut, told};

/// Gateway API's limit for `status.parents`.
const MOST: usize = 32;
const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";

/// Returns the status of an HTTPRoute, preserving the entries of other controllers.
pub(super) fn of_route(view: &View<'_>, (ours, route): (&Ours, &Object), verdict: &Verdict<'_>) -> Value {
    let there = known(route);
    let controller = view.mirror.controller();
    let others = there.iter().filter(|one| one["controllerName"] != controller);
    let mut all: Vec<Value> = others.cloned().collect();
    let is_reference = |problem: &&&Problem| problem.field.contains("backendRefs");
    let (references, rest): (Vec<&Problem>, Vec<&Problem>) = verdict.rejected.iter().partition(is_reference);
    for (at, parent) in ours.parents(route) {
        let field = format!("spec.parentRefs[{at}]");
        let here = |problem: &&&Problem| problem.field == field;
        let is_elsewhere =
            |problem: &&Problem| problem.field.starts_with("spec.parentRefs[") && problem.field != field;
        let refused = rest.iter().find(here).copied();
        let invalid = rest.iter().find(|problem| !is_elsewhere(problem)).copied();
        let (why, reason) = match (refused, invalid) {
            (Some(why), _) => (Some(why), refusal(why)),
            (None, Some(why)) => (Some(why), "UnsupportedValue"),
            (None, None) => (None, "Accepted"),
        };
        let conditions = [condition("Accepted", why, reason), resolved(&references)];
        let same =
            there.iter().find(|one| one["controllerName"] == controller && one["parentRef"] == *parent);
        let since = same.map_or(&Value::Null, |one| &one["conditions"]);
        let conditions = view.written(&conditions, (route.generation, since));
        all.push(json!({"parentRef": parent, "controllerName": controller, "conditions": conditions}));
    }
    all.truncate(MOST);
    json!({"parents": all})
}

/// The Gateway API reason for which a parent rejects a route.
fn refusal(problem: &Problem) -> &'static str {
    if problem.expected.contains("allowedRoutes") {
        "NotAllowedByListeners"
    } else if problem.expected.contains("hostname") {
        "NoMatchingListenerHostname"
    } else {
        "NoMatchingParent"
    }
}

fn resolved(references: &[&Problem]) -> Condition {
    let why = references.first().copied();
    let reason = match why {
        None => "ResolvedRefs",
        Some(problem) if problem.expected.contains("ReferenceGrant") => "RefNotPermitted",
        Some(problem) if problem.expected.contains("of the core group") => "InvalidKind",
        Some(_) => "BackendNotFound",
    };
    condition("ResolvedRefs", why, reason)
}

fn condition(says: &'static str, why: Option<&Problem>, reason: &'static str) -> Condition {
    let message = why.map_or_else(|| "no problems found".to_owned(), |problem| cut(&told(problem)));
    Condition { says, holds: why.is_none(), reason, message }
}

/// Returns the status of an InferencePool, or `None` if it has no entries and needs none.
pub(super) fn of_pool(
    view: &View<'_>,
    (ours, pool): (&Ours, &Object),
    verdict: &Verdict<'_>,
) -> Option<Value> {
    let there = known(pool);
    let reference = |(namespace, name): &(String, String)| json!({"group": GATEWAY_GROUP, "kind": "Gateway", "namespace": namespace, "name": name});
    let is_ours = |one: &Value| {
        let text = |field: &str| one["parentRef"][field].as_str();
        ours.has_gateway(text("namespace").unwrap_or(&pool.key.namespace), text("name").unwrap_or_default())
    };
    let mut all: Vec<Value> = there.iter().filter(|one| !is_ours(one)).cloned().collect();
    let unresolved = verdict.rejected.iter().find(|problem| problem.field.contains("Ref")).copied();
    let invalid = verdict.rejected.iter().find(|problem| !problem.field.contains("Ref")).copied();
    let conditions = [
        condition("Accepted", invalid, if invalid.is_none() { "Accepted" } else { "NotSupportedByParent" }),
        condition(
            "ResolvedRefs",
            unresolved,
            if unresolved.is_none() { "ResolvedRefs" } else { "InvalidExtensionRef" },
        ),
    ];
    for gateway in leading_to(view, ours, pool) {
        let parent = reference(&gateway);
        let same = there.iter().find(|one| one["parentRef"] == parent);
        let since = same.map_or(&Value::Null, |one| &one["conditions"]);
        let conditions = view.written(&conditions, (pool.generation, since));
        all.push(json!({"parentRef": parent, "controllerName": view.mirror.controller(), "conditions": conditions}));
    }
    all.truncate(MOST);
    (!all.is_empty() || !there.is_empty()).then(|| json!({"parents": all}))
}

/// The namespace and name of each owned Gateway whose routes refer to the pool.
fn leading_to(view: &View<'_>, ours: &Ours, pool: &Object) -> BTreeSet<(String, String)> {
    let mut gateways = BTreeSet::new();
    for route in ["AIGatewayRoute", "HTTPRoute"].iter().flat_map(|kind| view.mirror.objects(kind)) {
        let namespace = route.key.namespace.as_str();
        let is_it = |reference: &Value| {
            reference["kind"] == "InferencePool"
                && reference["name"] == pool.key.name.as_str()
                && reference["namespace"].as_str().unwrap_or(namespace) == pool.key.namespace
        };
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let rules = route.spec().map(|spec| list(&spec["rules"])).unwrap_or_default();
        if !rules.iter().any(|rule| list(&rule["backendRefs"]).iter().any(is_it)) {
            continue;
        }
        gateways.extend(ours.parents(route).map(|(_, parent)| {
            let text = |field: &str| parent[field].as_str();
            (text("namespace").unwrap_or(namespace).to_owned(), text("name").unwrap_or_default().to_owned())
        }));
    }
    gateways
}

fn known(object: &Object) -> &[Value] {
    object.status["parents"].as_array().map_or(&[], Vec::as_slice)
}
