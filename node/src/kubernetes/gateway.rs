//! Builds the status of a Gateway: its conditions (Accepted, Programmed) and addresses, and each listener's conditions
//! (Accepted, Conflicted, Programmed, ResolvedRefs) and number of attached routes.

use serde_json::{Value, json};
use tollgate_crds::Problem;

use super::object::Object;
use super::ours::Ours;
use super::status::{Condition, Verdict, View, cut, told};
use crate::config::entry::name_of;

const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";

/// Returns the `status` object of a Gateway.
pub(super) fn status(view: &View<'_>, (ours, object): (&Ours, &Object), verdict: &Verdict<'_>) -> Value {
    let listeners =
        object.spec().and_then(|spec| spec["listeners"].as_array()).map_or(&[][..], Vec::as_slice);
    let of_listener = |problem: &&&Problem| listeners.iter().enumerate().any(|one| is_about(problem, one));
    let (of_listeners, of_itself): (Vec<&Problem>, Vec<&Problem>) =
        verdict.rejected.iter().partition(|problem| of_listener(problem));
    let bad =
        |at: usize, listener: &Value| of_listeners.iter().any(|problem| is_about(problem, (at, listener)));
    let all_bad = listeners.iter().enumerate().all(|(at, listener)| bad(at, listener));
    let (holds, reason) = match (of_itself.is_empty(), of_listeners.is_empty()) {
        (true, true) => (true, "Accepted"),
        (true, false) => (true, "ListenersNotValid"),
        (false, _) if of_itself.iter().any(|problem| problem.field.ends_with("parametersRef")) => {
            (false, "InvalidParameters")
        }
        (false, _) => (false, "Invalid"),
    };
    let programmed = holds && !all_bad;
    let message = verdict.message();
    let conditions = [
        Condition { says: "Accepted", holds, reason, message: message.clone() },
        Condition {
            says: "Programmed",
            holds: programmed,
            reason: if programmed { "Programmed" } else { "Invalid" },
            message,
        },
    ];
    let told = listeners.iter().enumerate().map(|(at, listener)| {
        let problems: Vec<&Problem> =
            of_listeners.iter().copied().filter(|problem| is_about(problem, (at, listener))).collect();
        let conditions = listener_conditions(&problems, of_itself.is_empty());
        let known = object.status["listeners"].as_array().into_iter().flatten();
        let known = known.into_iter().find(|one| one["name"] == listener["name"]);
        let known = known.map_or(&Value::Null, |one| &one["conditions"]);
        json!({
            "name": listener["name"],
            "attachedRoutes": attached(view, (ours, object), (listener, &problems)),
            "supportedKinds": kinds(listener),
            "conditions": view.written(&conditions, (object.generation, known)),
        })
    });
    json!({
        "conditions": view.written(&conditions, (object.generation, &object.status["conditions"])),
        "listeners": told.collect::<Vec<_>>(),
        "addresses": view.addresses.iter().map(|ip| json!({"type": "IPAddress", "value": ip})).collect::<Vec<_>>(),
    })
}

/// The route kinds that a listener supports.
fn kinds(listener: &Value) -> Vec<Value> {
    let wanted = listener["allowedRoutes"]["kinds"].as_array();
    let is_wanted = |group: &str, kind: &str| {
        let is_it =
            |one: &Value| one["kind"] == kind && one["group"].as_str().unwrap_or(GATEWAY_GROUP) == group;
        wanted.is_none_or(|wanted| wanted.is_empty() || wanted.iter().any(is_it))
    };
    let all = [("aigateway.envoyproxy.io", "AIGatewayRoute"), (GATEWAY_GROUP, "HTTPRoute")];
    let taken = all.into_iter().filter(|(group, kind)| is_wanted(group, kind));
    taken.map(|(group, kind)| json!({"group": group, "kind": kind})).collect()
}

/// Whether the problem is an unresolved reference of a listener, rather than an invalid listener.
fn is_reference(problem: &Problem) -> bool {
    ["certificateRefs", ".allowedRoutes.kinds"].iter().any(|field| problem.field.contains(field))
}

fn listener_conditions(problems: &[&Problem], opens: bool) -> [Condition; 4] {
    let (references, others): (Vec<&Problem>, Vec<&Problem>) =
        problems.iter().partition(|problem| is_reference(problem));
    let words = |problems: &[&Problem], well: &str| {
        let words: Vec<String> = problems.iter().map(|problem| told(problem)).collect();
        if words.is_empty() { well.to_owned() } else { cut(&words.join("; ")) }
    };
    let granted = references.iter().all(|problem| !problem.expected.contains("ReferenceGrant"));
    let condition = |says, holds, (good, bad): (&'static str, &'static str), message| Condition {
        says,
        holds,
        reason: if holds { good } else { bad },
        message,
    };
    let accepted = if problems.iter().any(|problem| problem.field.ends_with(".protocol")) {
        "UnsupportedProtocol"
    } else {
        "Invalid"
    };
    let invalid = if references.iter().any(|problem| problem.field.contains(".kinds")) {
        "InvalidRouteKinds"
    } else if granted {
        "InvalidCertificateRef"
    } else {
        "RefNotPermitted"
    };
    // These prefixes must match the messages of `tollgate_crds::compile`.
    let says = |words: &str| others.iter().any(|problem| problem.expected.starts_with(words));
    let conflict = if says("the protocol ") {
        Some("ProtocolConflict")
    } else {
        says("another port or hostname ").then_some("HostnameConflict")
    };
    [
        Condition {
            says: "Conflicted",
            holds: conflict.is_some(),
            reason: conflict.unwrap_or("NoConflicts"),
            message: words(if conflict.is_some() { &others } else { &[] }, "no port or hostname conflicts"),
        },
        condition(
            "Accepted",
            others.is_empty(),
            ("Accepted", accepted),
            words(&others, "the listener is valid"),
        ),
        condition(
            "Programmed",
            opens && problems.is_empty(),
            ("Programmed", "Invalid"),
            words(problems, if opens { "the listener is ready" } else { "the Gateway is invalid" }),
        ),
        condition(
            "ResolvedRefs",
            references.is_empty(),
            ("ResolvedRefs", invalid),
            words(&references, "all references are resolved"),
        ),
    ]
}

/// Whether a problem concerns only this listener. Port conflicts identify the listener by name, not by field path.
fn is_about(problem: &Problem, (at, listener): (usize, &Value)) -> bool {
    let name = listener["name"].as_str().unwrap_or_default();
    let by_name = || {
        let listener = format!("listener {name}");
        problem.value.ends_with(&listener) || problem.expected.ends_with(&listener)
    };
    problem.field.starts_with(&format!("spec.listeners[{at}]"))
        || (problem.field == "spec.listeners" && by_name())
}

/// Counts the routes attached to a listener: those whose `parentRefs` select it and were not rejected.
fn attached(
    view: &View<'_>,
    (ours, gateway): (&Ours, &Object),
    (listener, problems): (&Value, &[&Problem]),
) -> usize {
    // A listener whose only problems are unresolved references still has attached routes.
    let only_lacks = !problems.is_empty() && problems.iter().all(|problem| is_reference(problem));
    let hangs = |route: &&std::sync::Arc<Object>| {
        let name = name_of(&route.key);
        let refused = |at: usize| {
            let field = format!("spec.parentRefs[{at}]");
            let counts =
                |problem: &Problem| !(only_lacks && problem.expected.contains("listener that is served"));
            view.found
                .iter()
                .any(|problem| problem.resource == name && problem.field == field && counts(problem))
        };
        ours.parents(route).any(|(at, parent)| {
            let namespace = parent["namespace"].as_str().unwrap_or(&route.key.namespace);
            let is_here = parent["name"] == gateway.key.name.as_str() && namespace == gateway.key.namespace;
            let section = &parent["sectionName"];
            let port = &parent["port"];
            is_here
                && (section.is_null() || *section == listener["name"])
                && (port.is_null() || *port == listener["port"])
                && !refused(at)
        })
    };
    let routes = ["AIGatewayRoute", "HTTPRoute"].iter().flat_map(|kind| view.mirror.objects(kind));
    routes.filter(hangs).count()
}
