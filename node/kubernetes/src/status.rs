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
//!
//! The *mirror* has the objects as they are on the API server, and the *store* has those that Tollgate has replicated.
//! The *config cluster* supplies all resources. A *standby* cluster has copies, whose statuses say whether they match.

use serde_json::{Value, json};
use tollgate_cluster::state::resources::{KeyParts, ResourceKey};
use tollgate_config::clusters::is_local_kind;
use tollgate_config::entry::{ResourceMap, name_of};
use tollgate_crds::{Listener, Problem, ProblemKind, Severity};

use super::addresses::Exposure;
use super::gateway;
use super::mirror::{Mirror, is_dependency_kind, is_mirrored};
use super::object::Object;
use super::ownership::Ownership;
use super::status_queue::{QUEUED_KINDS, StatusQueue};
use super::{parents, standby};

/// Longer messages are truncated for readability. The API server's limit is 32 KiB.
const MAX_MESSAGE_CHARS: usize = 2_000;
/// Gateway API's limit for `status.ancestors`.
const MAX_ANCESTORS: usize = 16;
/// The condition message of an object without problems.
pub(super) const NO_PROBLEMS: &str = "no problems found";
pub(super) const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";

/// The inputs from which statuses are built.
pub(crate) struct StatusInputs<'a> {
    pub(crate) mirror: &'a Mirror,
    /// The stored resources that were compiled.
    pub resources: &'a ResourceMap,
    /// The problems found by compiling them.
    pub(crate) compile_problems: &'a [Problem],
    /// The listeners that they define.
    pub(crate) listeners: &'a [Listener],
    /// Problems of objects that could not be stored.
    pub(crate) store_problems: &'a [Problem],
    /// The current time in RFC 3339 format.
    pub now: &'a str,
    pub(crate) exposure: &'a Exposure,
    /// The name of the config cluster, if the mirror is of a standby cluster.
    pub(crate) standby_of: Option<&'a str>,
}

/// A status to write, because it differs from the one on the API server.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StatusUpdate {
    pub key: ResourceKey,
    pub(crate) api_version: String,
    pub(crate) uid: String,
    pub status: Value,
    /// Set if the status is a list shared with other controllers, to make the write conditional. `None` uses
    /// server-side apply.
    pub(crate) resource_version: Option<u64>,
}

/// The `supportedFeatures` of a GatewayClass, sorted by name as Gateway API requires.
const FEATURES: [&str; 27] = [
    "BackendTLSPolicy",
    "Gateway",
    "GatewayFrontendClientCertificateValidation",
    "GatewayFrontendClientCertificateValidationInsecureFallback",
    "GatewayHTTPListenerIsolation",
    "GatewayPort8080",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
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
    pub(super) type_name: &'static str,
    pub(super) is_true: bool,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

/// The reason of a condition if it is true, and if it is false.
pub(super) type Reasons = (&'static str, &'static str);

/// The problems of one object.
pub(super) struct Validation<'a> {
    /// The problems for which the object, or a part of it, is not served.
    pub(super) rejected: Vec<&'a Problem>,
    /// The problems about fields that are ignored. The object is served despite them.
    ignored: Vec<&'a Problem>,
    /// The object was rejected, and an older version of it is still serving.
    serves_older_version: bool,
    /// The name of the config cluster, if the object is a standby copy that matches the one there.
    copy_of: Option<&'a str>,
}

/// Returns the status updates for the objects that this controller owns. Most kinds are checked in full on each call.
/// The `QUEUED_KINDS` can have very many objects, so `queue` supplies only the changed ones, a batch at a time.
pub(crate) fn status_updates(view: &StatusInputs<'_>, queue: &mut StatusQueue) -> Vec<StatusUpdate> {
    let ownership = Ownership::compute(view.mirror, view.resources);
    let mut updates = Vec::new();
    for kind in tollgate_crds::kinds()
        .iter()
        .filter(|kind| !is_dependency_kind(kind.kind) && !QUEUED_KINDS.contains(&kind.kind))
    {
        let objects = view.mirror.objects(kind.kind).filter(|object| ownership.contains(object));
        updates.extend(objects.filter_map(|object| status_update(view, &ownership, object)));
    }
    queue.add_changes(view);
    updates.extend(queue.next_updates(|key| status_update(view, &ownership, view.mirror.object(key)?)));
    updates
}

/// Builds an object's status. Returns `None` if there is nothing to write.
fn status_update(view: &StatusInputs<'_>, ownership: &Ownership, object: &Object) -> Option<StatusUpdate> {
    let mismatch = view.standby_of.and_then(|name| standby::mismatch(object, view.resources, name));
    let validation = view.validation(object, mismatch.as_ref())?;
    // A status that is shared with other controllers is written only if the object still has this version.
    let version = Some(object.origin.resource_version);
    let (status, resource_version) = match object.key.kind.as_str() {
        "ReferenceGrant" | "EnvoyProxy" | "InferenceObjective" => return None,

        // Leave these to the Envoy controllers. Otherwise both sides would keep overwriting each other.
        _ if ownership.has_envoy_gateway && is_written_by_envoy(object) => return None,
        "GatewayClass" | "Backend" => {
            let accepted = validation.condition("Accepted", ("Accepted", "Invalid"));
            let mut status = view.conditions_status(object, &[accepted]);
            if object.key.kind == "GatewayClass" {
                status["supportedFeatures"] = FEATURES.iter().map(|name| json!({"name": name})).collect();
            }
            (status, None)
        }
        "Gateway" => (gateway::status(view, ownership, object, &validation), None),
        "HTTPRoute" => (parents::route_status(view, ownership, object, &validation), version),
        "InferencePool" => (parents::pool_status(view, ownership, object, &validation)?, version),
        "BackendTLSPolicy"
        | "BackendTrafficPolicy"
        | "ClientTrafficPolicy"
        | "EnvoyExtensionPolicy"
        | "SecurityPolicy" => (policy_status(view, ownership, object, &validation), version),
        _ => (view.conditions_status(object, &[validation.accepted_or_not()]), None),
    };
    if is_already_written(&status, object) {
        return None;
    }
    let key = object.key.clone();
    let api_version = object.api_version.clone();
    let uid = object.origin.uid.clone();
    Some(StatusUpdate { key, api_version, uid, status, resource_version })
}

/// Whether the object on the API server already has this status.
fn is_already_written(status: &Value, object: &Object) -> bool {
    // These kinds may also have conditions that Tollgate did not write.
    let allows_extra_conditions =
        matches!(object.key.kind.as_str(), "GatewayClass" | "Backend" | "Gateway" | "GatewayConfig");
    // An outdated `InsecureFrontendValidationMode` condition would pass as such an extra, so it has its own check.
    contains_status(&without_pruned_fields(status, object), &object.status, !allows_extra_conditions)
        && gateway::is_marked_insecure(status) == gateway::is_marked_insecure(&object.status)
}

/// Removes the fields that older CRDs lack: `controllerName` of InferencePools and `supportedFeatures` of
/// GatewayClasses. The API server drops them, so the status would never compare equal, and would be written forever.
fn without_pruned_fields(status: &Value, object: &Object) -> Value {
    let mut status = status.clone();
    // Conditions without `supportedFeatures` show that a write has happened, and that the field was dropped.
    let has_conditions = || object.status["conditions"].as_array().is_some_and(|entries| !entries.is_empty());
    if object.key.kind == "GatewayClass" && object.status["supportedFeatures"].is_null() && has_conditions() {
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
fn is_written_by_envoy(object: &Object) -> bool {
    let KeyParts { group, kind, .. } = &*object.key;
    kind == "Backend"
        || (group == "aigateway.envoyproxy.io" && !matches!(kind.as_str(), "AIGatewayRoute" | "MCPRoute"))
}

impl<'a> StatusInputs<'a> {
    /// Collects an object's problems. Returns `None` if its current version has not been compiled yet. In a standby
    /// cluster, `mismatch` says how the object differs from the config cluster's.
    fn validation(&self, object: &Object, mismatch: Option<&'a Problem>) -> Option<Validation<'a>> {
        let name = name_of(&object.key);
        let stored = self.resources.get(&object.key);
        let for_object = |problems: &'a [Problem]| {
            problems.iter().filter(|item| item.resource == name).collect::<Vec<_>>()
        };
        // Store problems are the reasons why this version is not in the store. If one rejects the object, the
        // compiler's problems are about another version and are left out.
        let store_problems = [for_object(self.store_problems), mismatch.into_iter().collect()].concat();
        let has_store_problems = !store_problems.is_empty();
        let mut problems = store_problems;
        if problems.iter().all(|problem| problem.severity != Severity::Rejected) {
            problems.extend(for_object(self.compile_problems));
        }

        // Local kinds, such as InferencePools, belong to each cluster itself, so they are never copies.
        let standby_of = if is_local_kind(&object.key.kind) { None } else { self.standby_of };
        // Whether the store has this version of the object. `entry.written` is the latest manifest, valid or not.
        let is_stored = || {
            let versions = stored.zip(object.resource.as_ref());
            versions.is_some_and(|(stored, read)| match standby_of {
                Some(_) => standby::is_same(stored, read),
                None => is_mirrored(stored) && stored.entry.written == read.entry.written,
            })
        };
        let is_awaiting_store = !has_store_problems && !is_stored();
        if is_awaiting_store {
            return None;
        }

        let (rejected, ignored): (Vec<_>, Vec<_>) =
            problems.into_iter().partition(|problem| problem.severity == Severity::Rejected);
        // An older version serves if the new one could not be stored, or if the store has kept the last valid one in
        // `entry.good`. A standby copy that differs from the config cluster's is not such a case.
        let has_older_version = stored
            .is_some_and(|stored| is_mirrored(stored) && (has_store_problems || stored.entry.good.is_some()));
        let is_differing_copy = has_store_problems && standby_of.is_some();
        let serves_older_version = has_older_version && !rejected.is_empty() && !is_differing_copy;
        Some(Validation {
            serves_older_version,
            copy_of: if has_store_problems { None } else { standby_of },
            rejected,
            ignored,
        })
    }

    /// Builds a status that has only `conditions`.
    fn conditions_status(&self, object: &Object, conditions: &[Condition]) -> Value {
        let conditions =
            self.serialize_conditions(conditions, object.generation, &object.status["conditions"]);
        json!({"conditions": conditions})
    }

    /// Serializes conditions. A condition whose status is unchanged keeps its `lastTransitionTime`.
    pub(super) fn serialize_conditions(
        &self,
        conditions: &[Condition],
        generation: i64,
        current: &Value,
    ) -> Vec<Value> {
        let written = |Condition { type_name, is_true, reason, message }: &Condition| {
            let status = if *is_true { "True" } else { "False" };
            let existing = current.as_array().into_iter().flatten();
            let mut same = existing.filter(|item| item["type"] == *type_name && item["status"] == status);
            let transition_time =
                same.next().and_then(|item| item["lastTransitionTime"].as_str()).unwrap_or(self.now);
            json!({
                "type": type_name, "status": status, "reason": reason, "message": message,
                "observedGeneration": generation, "lastTransitionTime": transition_time,
            })
        };
        conditions.iter().map(written).collect()
    }
}

impl Condition {
    pub(super) fn new(type_name: &'static str, is_true: bool, reasons: Reasons, message: String) -> Self {
        let (true_reason, false_reason) = reasons;
        Self { type_name, is_true, reason: if is_true { true_reason } else { false_reason }, message }
    }
}

impl Validation<'_> {
    /// A condition that is true unless the object was rejected.
    fn condition(&self, type_name: &'static str, reasons: Reasons) -> Condition {
        Condition::new(type_name, self.rejected.is_empty(), reasons, self.message())
    }

    /// The single condition that Envoy AI Gateway uses.
    fn accepted_or_not(&self) -> Condition {
        let type_name = if self.rejected.is_empty() { "Accepted" } else { "NotAccepted" };
        let lacks_grant = |problem: &&Problem| {
            problem.resource.starts_with("QuotaPolicy ") && problem.kind == ProblemKind::MissingGrant
        };
        let failure =
            if self.rejected.iter().any(lacks_grant) { "RefNotPermitted" } else { "ReconciliationFailed" };
        self.condition(type_name, ("ReconciliationSucceeded", failure))
    }

    /// Joins the problems into a condition message.
    pub(super) fn message(&self) -> String {
        let mut messages: Vec<String> =
            self.rejected.iter().map(|problem| problem_message(problem)).collect();
        if self.serves_older_version {
            messages.push("the last good version keeps serving".to_owned());
        }
        messages.extend(self.ignored.iter().map(|problem| problem_message(problem)));
        if messages.is_empty() {
            messages.push(NO_PROBLEMS.to_owned());
        }
        messages
            .extend(self.copy_of.map(|name| format!("this standby copy matches the config cluster {name}")));
        truncate_message(&messages.join("; "))
    }
}

/// Formats a problem without its location and resource name, which are redundant in the object's own status.
pub(super) fn problem_message(problem: &Problem) -> String {
    let text = Problem { location: None, ..problem.clone() }.to_string();
    text.strip_prefix(&format!("{}: ", problem.resource)).map_or(text.clone(), str::to_owned)
}

pub(super) fn truncate_message(message: &str) -> String {
    let mut truncated: String = message.chars().take(MAX_MESSAGE_CHARS).collect();
    if truncated.len() < message.len() {
        truncated.push('…');
    }
    truncated
}

/// Builds a policy's status: one entry per affected Gateway, preserving the entries of other controllers.
fn policy_status(
    view: &StatusInputs<'_>,
    ownership: &Ownership,
    object: &Object,
    validation: &Validation<'_>,
) -> Value {
    let current = object.status["ancestors"].as_array().map_or(&[][..], Vec::as_slice);
    let controller = view.mirror.controller();
    let mut entries: Vec<Value> =
        current.iter().filter(|item| item["controllerName"] != controller).cloned().collect();
    let conditions = policy_conditions(object, validation);
    for (namespace, name) in affected_gateways(ownership, object) {
        let reference =
            json!({"group": GATEWAY_GROUP, "kind": "Gateway", "namespace": namespace, "name": name});
        let existing = current
            .iter()
            .find(|item| item["controllerName"] == controller && item["ancestorRef"] == reference);
        let existing = existing.map_or(&Value::Null, |item| &item["conditions"]);
        let conditions = view.serialize_conditions(&conditions, object.generation, existing);
        entries
            .push(json!({"ancestorRef": reference, "controllerName": controller, "conditions": conditions}));
    }
    entries.truncate(MAX_ANCESTORS);
    json!({"ancestors": entries})
}

/// Accepted and ResolvedRefs. A BackendTLSPolicy has reasons of its own, and is accepted if one of its CAs is valid.
fn policy_conditions(policy: &Object, validation: &Validation<'_>) -> [Condition; 2] {
    let rejected = &validation.rejected;
    let is_conflict = |problem: &Problem| problem.kind == ProblemKind::OlderPolicyApplies;
    let has_conflict = rejected.iter().any(|problem| is_conflict(problem));
    let unresolved = rejected.iter().find(|problem| problem.field.contains("Ref") && !is_conflict(problem));
    let mut accepted =
        validation.condition("Accepted", ("Accepted", if has_conflict { "Conflicted" } else { "Invalid" }));

    let is_about_cas = |problem: &&Problem| problem.field.contains("caCertificateRefs");
    let has_ca_problem = policy.key.kind == "BackendTLSPolicy" && rejected.iter().any(is_about_cas);
    if has_ca_problem {
        // A problem with the list as a whole means that no CA is valid. Problems with single entries leave the policy
        // accepted, unless it has others.
        if rejected.iter().any(|problem| problem.field.ends_with("caCertificateRefs")) {
            accepted.reason = "NoValidCACertificate";
        } else if rejected.iter().all(is_about_cas) {
            accepted.is_true = true;
            accepted.reason = "Accepted";
        }
    }

    let reason = if has_ca_problem { unresolved_ca_reason(policy) } else { "RefNotFound" };
    let message = unresolved.map_or_else(
        || "all references are resolved".to_owned(),
        |one| truncate_message(&problem_message(one)),
    );
    [accepted, Condition::new("ResolvedRefs", unresolved.is_none(), ("ResolvedRefs", reason), message)]
}

/// The reason of a false ResolvedRefs condition, for a BackendTLSPolicy with an invalid CA reference.
fn unresolved_ca_reason(policy: &Object) -> &'static str {
    let references = policy.spec().and_then(|spec| spec["validation"]["caCertificateRefs"].as_array());
    let is_known =
        |one: &Value| one["group"] == "" && (one["kind"] == "ConfigMap" || one["kind"] == "Secret");
    if references.into_iter().flatten().all(is_known) { "InvalidCACertificateRef" } else { "InvalidKind" }
}

/// The Gateways that a policy targets. A policy with any other kind of target affects all owned Gateways.
fn affected_gateways<'a>(ownership: &'a Ownership, object: &'a Object) -> Vec<(&'a str, &'a str)> {
    let spec = object.spec();
    let several = spec.and_then(|spec| spec["targetRefs"].as_array()).into_iter().flatten();
    let targets: Vec<&Value> =
        several.chain(spec.map(|spec| &spec["targetRef"]).filter(|item| item.is_object())).collect();
    let namespace = object.key.namespace.as_str();
    if !targets.is_empty() && targets.iter().all(|target| target["kind"] == "Gateway") {
        let named = targets.iter().filter_map(|target| target["name"].as_str());
        return named
            .filter(|name| ownership.has_gateway(namespace, name))
            .map(|name| (namespace, name))
            .collect();
    }
    ownership.gateways().map(|(namespace, name)| (namespace.as_str(), name.as_str())).collect()
}

/// Whether `current` already contains `desired`. Extra conditions are allowed unless `is_exact` is set.
fn contains_status(desired: &Value, current: &Value, is_exact: bool) -> bool {
    match (desired, current) {
        (Value::Object(desired), Value::Object(current)) => desired.iter().all(|(name, desired)| {
            // Only a list of conditions may have extra entries.
            let is_exact = is_exact || name != "conditions";
            current.get(name).is_some_and(|current| contains_status(desired, current, is_exact))
        }),
        (Value::Array(desired), Value::Array(current)) => {
            let is_present =
                |item: &Value| current.iter().any(|current| contains_status(item, current, false));
            (!is_exact || desired.len() == current.len()) && desired.iter().all(is_present)
        }
        (desired, current) => desired == current,
    }
}

#[cfg(test)]
#[path = "status_test.rs"]
mod tests;
