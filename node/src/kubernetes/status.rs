//! Builds resource statuses from the problems found during compilation. The result is deterministic, so two nodes that
//! both write a status agree.
//!
//! | kinds | status |
//! | --- | --- |
//! | GatewayClass, Envoy Gateway's Backend | Accepted |
//! | Gateway | see [`gateway`] |
//! | HTTPRoute, InferencePool | see [`parents`] |
//! | BackendTLSPolicy, BackendTrafficPolicy, ClientTrafficPolicy, SecurityPolicy | Accepted and ResolvedRefs per affected Gateway |
//! | Envoy AI Gateway's and Tollgate's kinds | one condition, Accepted or NotAccepted, as in Envoy AI Gateway |

use std::net::IpAddr;

use serde_json::{Value, json};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Problem, Severity};

use super::gateway;
use super::mirror::{Mirror, is_content, is_mirrored};
use super::object::Object;
use super::ours::Ours;
use super::parents;
use crate::config::entry::{Holdings, name_of};

/// Longer messages are truncated for readability. The API server's limit is 32 KiB.
const MOST_MESSAGE_CHARS: usize = 2_000;
/// Gateway API's limit for `status.ancestors`.
const MOST_ANCESTORS: usize = 16;
/// The condition message of an object without problems.
const SERVED: &str = "no problems found";

/// The inputs from which statuses are built.
pub(crate) struct View<'a> {
    pub(crate) mirror: &'a Mirror,
    /// The stored resources that were compiled.
    pub(crate) holdings: &'a Holdings,
    /// The problems found by compiling them.
    pub(crate) found: &'a [Problem],
    /// Problems of objects that could not be stored.
    pub(crate) refused: &'a [Problem],
    /// The current time in RFC 3339 format.
    pub(crate) now: &'a str,
    /// The IP addresses of the nodes.
    pub(crate) addresses: &'a [IpAddr],
}

/// A status to write, because it differs from the one on the API server.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Report {
    pub(crate) key: ResourceKey,
    pub(crate) api_version: String,
    pub(crate) uid: String,
    pub(crate) status: Value,
    /// Set if the status is a list shared with other controllers, to make the write conditional. `None` uses
    /// server-side apply.
    pub(crate) read_at: Option<u64>,
}

/// The `supportedFeatures` of a GatewayClass, sorted by name as Gateway API requires.
const FEATURES: [&str; 17] = [
    "Gateway",
    "GatewayHTTPListenerIsolation",
    "GatewayPort8080",
    "HTTPRoute",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteSchemeRedirect",
    "ReferenceGrant",
];

/// A Kubernetes status condition.
#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) says: &'static str,
    pub(super) holds: bool,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

/// The problems of one object.
pub(super) struct Verdict<'a> {
    pub(super) rejected: Vec<&'a Problem>,
    not_honoured: Vec<&'a Problem>,
    /// The object was rejected, and an older version of it is still serving.
    is_kept_back: bool,
}

/// Returns the status updates for all owned objects.
pub(crate) fn reports(view: &View<'_>) -> Vec<Report> {
    let ours = Ours::find(view.mirror, view.holdings);
    let mut reports = Vec::new();
    for kind in tollgate_crds::kinds() {
        let objects = view.mirror.objects(kind.kind).filter(|object| ours.contains(object));
        reports.extend(objects.filter_map(|object| report(view, &ours, object)));
    }
    reports
}

fn report(view: &View<'_>, ours: &Ours, object: &Object) -> Option<Report> {
    let verdict = view.verdict(object)?;
    let (status, read_at) = match object.key.kind.as_str() {
        "ReferenceGrant" | "EnvoyProxy" => return None,
        kind if is_content(kind) => return None,
        // Leave these to the Envoy controllers. Otherwise both sides would keep overwriting each other.
        _ if ours.is_shared && is_theirs(object) => return None,
        "GatewayClass" | "Backend" => {
            let accepted = verdict.condition("Accepted", ("Accepted", "Invalid"));
            let mut status = view.conditions(object, &[accepted]);
            if object.key.kind == "GatewayClass" {
                status["supportedFeatures"] = FEATURES.iter().map(|name| json!({"name": name})).collect();
            }
            (status, None)
        }
        "Gateway" => (gateway::status(view, (ours, object), &verdict), None),
        "HTTPRoute" => {
            let status = parents::of_route(view, (ours, object), &verdict);
            (status, Some(object.origin.resource_version))
        }
        "InferencePool" => {
            let status = parents::of_pool(view, (ours, object), &verdict)?;
            (status, Some(object.origin.resource_version))
        }
        "BackendTLSPolicy"
        | "BackendTrafficPolicy"
        | "ClientTrafficPolicy"
        | "EnvoyExtensionPolicy"
        | "SecurityPolicy" => {
            let status = ancestors(view, (ours, object), &verdict);
            (status, Some(object.origin.resource_version))
        }
        _ => (view.conditions(object, &[verdict.accepted_or_not()]), None),
    };
    let is_exact =
        !matches!(object.key.kind.as_str(), "GatewayClass" | "Backend" | "Gateway" | "GatewayConfig");
    if is_said(&of_old_kinds(&status, object), &object.status, is_exact) {
        return None;
    }
    let Object { key, origin, api_version, .. } = object;
    Some(Report {
        key: key.clone(),
        api_version: api_version.clone(),
        uid: origin.uid.clone(),
        status,
        read_at,
    })
}

/// Removes the fields that older CRDs prune, so that the status compares equal after a write: `controllerName` of
/// InferencePools and `supportedFeatures` of GatewayClasses.
fn of_old_kinds(status: &Value, object: &Object) -> Value {
    let mut status = status.clone();
    let was_told = || object.status["conditions"].as_array().is_some_and(|all| !all.is_empty());
    if object.key.kind == "GatewayClass" && object.status["supportedFeatures"].is_null() && was_told() {
        status.as_object_mut().map(|status| status.remove("supportedFeatures"));
    }
    if object.key.kind == "InferencePool" {
        for parent in status["parents"].as_array_mut().into_iter().flatten() {
            parent.as_object_mut().map(|parent| parent.remove("controllerName"));
        }
    }
    status
}

/// Whether Envoy Gateway or Envoy AI Gateway writes the same status fields of this object.
fn is_theirs(object: &Object) -> bool {
    let ResourceKey { group, kind, .. } = &object.key;
    kind == "Backend"
        || (group == "aigateway.envoyproxy.io" && !matches!(kind.as_str(), "AIGatewayRoute" | "MCPRoute"))
}

impl<'a> View<'a> {
    /// Collects an object's problems. Returns `None` if its current version has not been compiled yet.
    fn verdict(&self, object: &Object) -> Option<Verdict<'a>> {
        let name = name_of(&object.key);
        let held = self.holdings.get(&object.key);
        let of_it =
            |problems: &'a [Problem]| problems.iter().filter(|one| one.resource == name).collect::<Vec<_>>();
        let refused = of_it(self.refused);
        let is_refused = !refused.is_empty();
        let problems = if is_refused { refused } else { of_it(self.found) };
        let is_stored = || {
            let same = |read: &std::sync::Arc<crate::config::entry::Held>| {
                held.is_some_and(|held| is_mirrored(held) && held.entry.written == read.entry.written)
            };
            object.held.as_ref().is_some_and(same)
        };
        if !is_refused && !is_stored() {
            return None;
        }
        let (rejected, not_honoured): (Vec<_>, Vec<_>) =
            problems.into_iter().partition(|problem| problem.severity == Severity::Rejected);
        let older = held.is_some_and(|held| is_mirrored(held) && (is_refused || held.entry.good.is_some()));
        Some(Verdict { is_kept_back: older && !rejected.is_empty(), rejected, not_honoured })
    }

    /// Builds a status that has only `conditions`.
    fn conditions(&self, object: &Object, conditions: &[Condition]) -> Value {
        json!({"conditions": self.written(conditions, (object.generation, &object.status["conditions"]))})
    }

    /// Serializes conditions. A condition whose status is unchanged keeps its `lastTransitionTime`.
    pub(super) fn written(&self, conditions: &[Condition], (generation, there): (i64, &Value)) -> Vec<Value> {
        let written = |Condition { says, holds, reason, message }: &Condition| {
            let status = if *holds { "True" } else { "False" };
            let known = there.as_array().into_iter().flatten();
            let mut same = known.filter(|one| one["type"] == *says && one["status"] == status);
            let since = same.next().and_then(|one| one["lastTransitionTime"].as_str()).unwrap_or(self.now);
            json!({
                "type": says, "status": status, "reason": reason, "message": message,
                "observedGeneration": generation, "lastTransitionTime": since,
            })
        };
        conditions.iter().map(written).collect()
    }
}

impl Verdict<'_> {
    /// A condition that is true unless the object was rejected.
    pub(super) fn condition(
        &self,
        says: &'static str,
        (good, bad): (&'static str, &'static str),
    ) -> Condition {
        let holds = self.rejected.is_empty();
        Condition { says, holds, reason: if holds { good } else { bad }, message: self.message() }
    }

    /// The single condition that Envoy AI Gateway uses.
    fn accepted_or_not(&self) -> Condition {
        let says = if self.rejected.is_empty() { "Accepted" } else { "NotAccepted" };
        self.condition(says, ("ReconciliationSucceeded", "ReconciliationFailed"))
    }

    /// Joins the problems into a condition message.
    pub(super) fn message(&self) -> String {
        let mut words: Vec<String> = self.rejected.iter().map(|problem| told(problem)).collect();
        if self.is_kept_back {
            words.push("the last good version keeps serving".to_owned());
        }
        words.extend(self.not_honoured.iter().map(|problem| told(problem)));
        if words.is_empty() {
            words.push(SERVED.to_owned());
        }
        cut(&words.join("; "))
    }
}

/// Formats a problem without its location and resource name, which are redundant in the object's own status.
pub(super) fn told(problem: &Problem) -> String {
    let own = Problem { at: None, ..problem.clone() }.to_string();
    own.strip_prefix(&format!("{}: ", problem.resource)).map_or(own.clone(), str::to_owned)
}

pub(super) fn cut(message: &str) -> String {
    let mut cut: String = message.chars().take(MOST_MESSAGE_CHARS).collect();
    if cut.len() < message.len() {
        cut.push('…');
    }
    cut
}

/// Builds a policy's status: one entry per affected Gateway, preserving the entries of other controllers.
fn ancestors(view: &View<'_>, (ours, object): (&Ours, &Object), verdict: &Verdict<'_>) -> Value {
    let there = object.status["ancestors"].as_array().map_or(&[][..], Vec::as_slice);
    let controller = view.mirror.controller();
    let mut all: Vec<Value> =
        there.iter().filter(|one| one["controllerName"] != controller).cloned().collect();
    let accepted = verdict.condition("Accepted", ("Accepted", "Invalid"));
    let is_reference = |problem: &&&Problem| problem.field.contains("Ref");
    let unresolved = verdict.rejected.iter().find(is_reference).map(|problem| told(problem));
    let resolved = Condition {
        says: "ResolvedRefs",
        holds: unresolved.is_none(),
        reason: if unresolved.is_none() { "ResolvedRefs" } else { "RefNotFound" },
        message: cut(unresolved.as_deref().unwrap_or("all references are resolved")),
    };
    for (namespace, name) in concerned(ours, object) {
        let reference = json!({
            "group": "gateway.networking.k8s.io", "kind": "Gateway", "namespace": namespace, "name": name,
        });
        let known =
            there.iter().find(|one| one["controllerName"] == controller && one["ancestorRef"] == reference);
        let known = known.map_or(&Value::Null, |one| &one["conditions"]);
        let conditions = view.written(&[accepted.clone(), resolved.clone()], (object.generation, known));
        all.push(json!({"ancestorRef": reference, "controllerName": controller, "conditions": conditions}));
    }
    all.truncate(MOST_ANCESTORS);
    json!({"ancestors": all})
}

/// The Gateways that a policy targets. A policy with any other kind of target affects all owned Gateways.
fn concerned<'a>(ours: &'a Ours, object: &'a Object) -> Vec<(&'a str, &'a str)> {
    let spec = object.spec();
    let several = spec.and_then(|spec| spec["targetRefs"].as_array()).into_iter().flatten();
    let targets: Vec<&Value> =
        several.chain(spec.map(|spec| &spec["targetRef"]).filter(|one| one.is_object())).collect();
    let namespace = object.key.namespace.as_str();
    if !targets.is_empty() && targets.iter().all(|target| target["kind"] == "Gateway") {
        let named = targets.iter().filter_map(|target| target["name"].as_str());
        return named
            .filter(|name| ours.has_gateway(namespace, name))
            .map(|name| (namespace, name))
            .collect();
    }
    ours.gateways().map(|(namespace, name)| (namespace.as_str(), name.as_str())).collect()
}

/// Whether `current` already contains `desired`. Extra conditions are allowed unless `is_exact` is set.
fn is_said(wanted: &Value, there: &Value, is_exact: bool) -> bool {
    match (wanted, there) {
        (Value::Object(wanted), Value::Object(there)) => wanted.iter().all(|(name, wanted)| {
            let is_exact = is_exact || name != "conditions";
            there.get(name).is_some_and(|there| is_said(wanted, there, is_exact))
        }),
        (Value::Array(wanted), Value::Array(there)) => {
            let said = |one: &Value| there.iter().any(|there| is_said(one, there, false));
            (!is_exact || wanted.len() == there.len()) && wanted.iter().all(said)
        }
        (wanted, there) => wanted == there,
    }
}

#[cfg(test)]
#[path = "status_test.rs"]
mod tests;
