//! Builds the status of a Gateway: its conditions (Accepted, Programmed) and addresses, and each listener's conditions
//! (Accepted, Conflicted, Programmed, ResolvedRefs) and number of attached routes.
//!
//! A [`Problem`] is a configuration error. It has no code, so Gateway API's reasons are derived from its `field` (a
//! path in the object) and its `expected` (the explanation). `frontend` is the Gateway's `spec.tls.frontend`, which
//! says how client certificates are validated. `Condition::new` takes two reasons: one for a true condition, and one
//! for a false one.

use serde_json::{Value, json};
use tollgate_config::entry::name_of;
use tollgate_crds::{PortConflict, Problem, ProblemKind, ResourceName};

use super::object::Object;
use super::ownership::Ownership;
use super::status::{Condition, GATEWAY_GROUP, StatusInputs, Validation, problem_message, truncate_message};

const AI_GROUP: &str = "aigateway.envoyproxy.io";

/// The condition of a Gateway that admits clients without a valid certificate. It is absent otherwise.
const INSECURE_MODE: &str = "InsecureFrontendValidationMode";

/// A listener of a Gateway, and its problems.
struct ListenerState<'a> {
    listener: &'a Value,
    problems: Vec<&'a Problem>,
}

/// A Gateway whose problems are sorted by the listeners that they concern.
struct GatewayState<'a> {
    object: &'a Object,
    name: ResourceName,
    listeners: Vec<ListenerState<'a>>,
    /// The problems that concern no listener.
    own_problems: Vec<&'a Problem>,
}

/// Returns the `status` object of a Gateway.
pub(super) fn status(
    view: &StatusInputs<'_>,
    ownership: &Ownership,
    object: &Object,
    validation: &Validation<'_>,
) -> Value {
    let frontend = object.spec().map_or(&Value::Null, |spec| &spec["tls"]["frontend"]);
    let gateway = GatewayState::new(object, frontend, &validation.rejected);

    let accepted = gateway.accepted(validation.message());
    let programmed = gateway.programmed(view, &accepted);
    let mut conditions = vec![accepted, programmed];
    conditions.extend(insecure_mode(frontend));
    let conditions = view.serialize_conditions(&conditions, object.generation, &object.status["conditions"]);

    let listeners: Vec<Value> =
        gateway.listeners.iter().map(|state| gateway.listener_status(view, ownership, state)).collect();
    let addresses = view.exposure.of(&gateway.name).to_status();
    json!({"conditions": conditions, "listeners": listeners, "addresses": addresses})
}

impl<'a> GatewayState<'a> {
    fn new(object: &'a Object, frontend: &Value, rejected: &[&'a Problem]) -> Self {
        let specs = object.spec().and_then(|spec| spec["listeners"].as_array()).into_iter().flatten();
        let mut listeners: Vec<_> =
            specs.map(|listener| ListenerState { listener, problems: Vec::new() }).collect();

        let mut own_problems = Vec::new();
        for &problem in rejected {
            let mut is_own = true;
            for (index, state) in listeners.iter_mut().enumerate() {
                if concerns_listener(problem, index, state.listener, frontend) {
                    state.problems.push(problem);
                    is_own = false;
                }
            }
            if is_own {
                own_problems.push(problem);
            }
        }

        let name = ResourceName::new(&*object.key.namespace, &*object.key.name);
        Self { object, name, listeners, own_problems }
    }

    /// The Accepted condition. A Gateway with invalid listeners is still accepted if one listener is valid.
    fn accepted(&self, message: String) -> Condition {
        let valid_listeners = self.listeners.iter().filter(|state| state.problems.is_empty()).count();
        let (is_true, reason) =
            if self.own_problems.iter().any(|problem| problem.field.ends_with("parametersRef")) {
                (false, "InvalidParameters")
            } else if !self.own_problems.is_empty() {
                (false, "Invalid")
            } else if valid_listeners < self.listeners.len() {
                (valid_listeners > 0, "ListenersNotValid")
            } else {
                (true, "Accepted")
            };
        Condition { type_name: "Accepted", is_true, reason, message }
    }

    /// An accepted Gateway is programmed if clients can reach one of its valid listeners.
    fn programmed(&self, view: &StatusInputs<'_>, accepted: &Condition) -> Condition {
        let mut programmed = Condition::new(
            "Programmed",
            accepted.is_true,
            ("Programmed", "Invalid"),
            accepted.message.clone(),
        );
        let valid = self.listeners.iter().filter(|state| state.problems.is_empty());
        // For each valid listener, why it is unreachable, or `None` if clients can reach it.
        let mut reasons = valid.map(|state| self.unreachable_reason(view, state.listener));
        if accepted.is_true && reasons.clone().all(|reason| reason.is_some()) {
            programmed.is_true = false;
            programmed.reason = "AddressNotAssigned";
            if let Some(Some(first)) = reasons.next() {
                programmed.message.clone_from(first);
            }
        }
        programmed
    }

    /// One entry of `status.listeners`.
    fn listener_status(
        &self,
        view: &StatusInputs<'_>,
        ownership: &Ownership,
        state: &ListenerState<'_>,
    ) -> Value {
        let listener = state.listener;
        let mut conditions = listener_conditions(&state.problems, self.own_problems.is_empty());
        if let Some(reason) = self.unreachable_reason(view, listener)
            && let Some(programmed) =
                conditions.iter_mut().find(|one| one.type_name == "Programmed" && one.is_true)
        {
            programmed.is_true = false;
            programmed.reason = "Pending";
            programmed.message.clone_from(reason);
        }

        // Find the listener's conditions on the API server, so that unchanged ones keep their transition times.
        let mut current = self.object.status["listeners"].as_array().into_iter().flatten();
        let current = current.find(|item| item["name"] == listener["name"]);
        let current = current.map_or(&Value::Null, |item| &item["conditions"]);
        json!({
            "name": listener["name"],
            "attachedRoutes": attached_routes(view, ownership, self.object, state),
            "supportedKinds": supported_kinds(listener),
            "conditions": view.serialize_conditions(&conditions, self.object.generation, current),
        })
    }

    /// Why clients cannot reach a listener. `None` if they can.
    fn unreachable_reason<'v>(&self, view: &StatusInputs<'v>, listener: &Value) -> Option<&'v String> {
        let name = listener["name"].as_str()?;
        view.exposure.unreachable.get(&(self.name.clone(), name.to_owned()))
    }
}

/// The [`INSECURE_MODE`] condition, if the default or any port allows clients without a valid certificate.
fn insecure_mode(frontend: &Value) -> Option<Condition> {
    let per_port = frontend["perPort"].as_array().into_iter().flatten().map(|one| &one["tls"]);
    per_port
        .chain([&frontend["default"]])
        .find(|tls| tls["validation"]["mode"] == "AllowInsecureFallback")?;
    let message = "clients without a valid certificate are accepted".to_owned();
    Some(Condition { type_name: INSECURE_MODE, is_true: true, reason: "ConfigurationChanged", message })
}

/// Whether a Gateway's status has the [`INSECURE_MODE`] condition.
pub(super) fn is_marked_insecure(status: &Value) -> bool {
    status["conditions"].as_array().into_iter().flatten().any(|condition| condition["type"] == INSECURE_MODE)
}

/// The route kinds that a listener supports.
fn supported_kinds(listener: &Value) -> Vec<Value> {
    let wanted = listener["allowedRoutes"]["kinds"].as_array();
    let is_wanted = |group: &str, kind: &str| {
        let is_match =
            |item: &Value| item["kind"] == kind && item["group"].as_str().unwrap_or(GATEWAY_GROUP) == group;
        wanted.is_none_or(|wanted| wanted.is_empty() || wanted.iter().any(is_match))
    };
    let all = [(AI_GROUP, "AIGatewayRoute"), (GATEWAY_GROUP, "HTTPRoute"), (AI_GROUP, "MCPRoute")];
    let is_http = listener["protocol"] == "HTTP" || listener["protocol"] == "HTTPS";
    let supported = all.into_iter().filter(|(group, kind)| is_http && is_wanted(group, kind));
    supported.map(|(group, kind)| json!({"group": group, "kind": kind})).collect()
}

/// Whether the problem is an unresolved reference of a listener, rather than an invalid listener.
fn is_reference_problem(problem: &Problem) -> bool {
    ["certificateRefs", "caCertificateRefs", ".allowedRoutes.kinds"]
        .iter()
        .any(|field| problem.field.contains(field))
}

/// The Conflicted, Accepted, Programmed and ResolvedRefs conditions of a listener with these problems.
fn listener_conditions(problems: &[&Problem], gateway_valid: bool) -> [Condition; 4] {
    let (references, others): (Vec<&Problem>, Vec<&Problem>) =
        problems.iter().partition(|problem| is_reference_problem(problem));

    // One invalid CA reference invalidates them all.
    let ca_problem = references.iter().find(|problem| problem.field.contains("caCertificateRefs"));
    let not_accepted_reason = if problems.iter().any(|problem| problem.field.ends_with(".protocol")) {
        "UnsupportedProtocol"
    } else if ca_problem.is_some() {
        "NoValidCACertificate"
    } else {
        "Invalid"
    };
    let unresolved_reason = unresolved_reason(&references, ca_problem.copied());

    // An unresolved reference leaves a listener accepted, unless it is a reference to a CA.
    let invalid_by: Vec<&Problem> = others.iter().chain(ca_problem).copied().collect();
    let accepted_message = join_messages(&invalid_by, "the listener is valid");
    let is_programmed = gateway_valid && problems.is_empty();
    let programmed_message = join_messages(
        problems,
        if gateway_valid { "the listener is ready" } else { "the Gateway is invalid" },
    );
    let resolved_message = join_messages(&references, "all references are resolved");
    [
        conflicted(&others),
        Condition::new(
            "Accepted",
            invalid_by.is_empty(),
            ("Accepted", not_accepted_reason),
            accepted_message,
        ),
        Condition::new("Programmed", is_programmed, ("Programmed", "Invalid"), programmed_message),
        Condition::new(
            "ResolvedRefs",
            references.is_empty(),
            ("ResolvedRefs", unresolved_reason),
            resolved_message,
        ),
    ]
}

/// The Conflicted condition of a listener. `problems` are those that are not about references.
fn conflicted(problems: &[&Problem]) -> Condition {
    let kinds = || problems.iter().map(|problem| &problem.kind);
    let has_protocol_conflict =
        kinds().any(|kind| matches!(kind, ProblemKind::PortConflict(_, PortConflict::Protocol)));
    let has_hostname_conflict =
        kinds().any(|kind| matches!(kind, ProblemKind::PortConflict(_, PortConflict::Hostname(_))));
    let is_conflicted = has_protocol_conflict || has_hostname_conflict;
    let reason = if has_protocol_conflict { "ProtocolConflict" } else { "HostnameConflict" };
    let message = join_messages(if is_conflicted { problems } else { &[] }, "no port or hostname conflicts");
    Condition::new("Conflicted", is_conflicted, (reason, "NoConflicts"), message)
}

/// The reason of a listener's ResolvedRefs condition if it is false.
fn unresolved_reason(references: &[&Problem], ca_problem: Option<&Problem>) -> &'static str {
    if references.iter().any(|problem| problem.field.contains(".kinds")) {
        return "InvalidRouteKinds";
    }
    if references.iter().any(|problem| problem.kind == ProblemKind::MissingGrant) {
        return "RefNotPermitted";
    }
    match ca_problem {
        Some(problem) if problem.kind == ProblemKind::WrongKind => "InvalidCACertificateKind",
        Some(_) => "InvalidCACertificateRef",
        None => "InvalidCertificateRef",
    }
}

/// A condition's message: its problems, or `default_message` if there are none.
fn join_messages(problems: &[&Problem], default_message: &str) -> String {
    let messages: Vec<String> = problems.iter().map(|problem| problem_message(problem)).collect();
    if messages.is_empty() { default_message.to_owned() } else { truncate_message(&messages.join("; ")) }
}

/// Whether a problem concerns this listener and not the whole Gateway. Port conflicts identify the listener by name,
/// not by field path. `frontend` is the Gateway's `tls.frontend`.
fn concerns_listener(problem: &Problem, index: usize, listener: &Value, frontend: &Value) -> bool {
    // A problem with client CAs concerns the HTTPS listeners that use those settings: the entry for their port, or else
    // the default. A listener with its own `frontendValidation` uses neither.
    if let Some(settings) = problem.field.strip_prefix("spec.tls.frontend.")
        && settings.contains("caCertificateRefs")
    {
        let port_entry = frontend["perPort"]
            .as_array()
            .into_iter()
            .flatten()
            .position(|one| one["port"] == listener["port"]);
        let used_settings = match port_entry {
            Some(at) => format!("perPort[{at}]"),
            None => "default".to_owned(),
        };
        return listener["protocol"] == "HTTPS"
            && listener["tls"]["frontendValidation"].is_null()
            && settings.starts_with(&used_settings);
    }

    problem.field.starts_with(&format!("spec.listeners[{index}]"))
        || matches!(&problem.kind, ProblemKind::PortConflict(name, _) if listener["name"] == *name)
}

/// Counts the routes attached to a listener. A served listener has its count from compilation. For any other, this
/// counts the routes whose `parentRefs` select it and were not rejected.
fn attached_routes(
    view: &StatusInputs<'_>,
    ownership: &Ownership,
    gateway: &Object,
    ListenerState { listener, problems }: &ListenerState<'_>,
) -> usize {
    let name = ResourceName::new(&*gateway.key.namespace, &*gateway.key.name);
    if let Some(served) =
        view.listeners.iter().find(|one| one.gateway == name && listener["name"] == *one.name)
    {
        return served.attached_routes;
    }

    // Gateway API still counts routes as attached if a listener's only problems are unresolved references. The compiler
    // rejects those routes because the listener is not served, so that one problem is ignored below.
    let only_unresolved =
        !problems.is_empty() && problems.iter().all(|problem| is_reference_problem(problem));
    let is_attached = |route: &&std::sync::Arc<Object>| {
        let name = name_of(&route.key);
        let is_rejected = |index: usize| {
            let field = format!("spec.parentRefs[{index}]");
            let is_ignored =
                |problem: &Problem| only_unresolved && problem.kind == ProblemKind::NoServedListener;
            view.compile_problems
                .iter()
                .any(|problem| problem.resource == name && problem.field == field && !is_ignored(problem))
        };
        ownership
            .parents(route)
            .any(|(index, parent)| selects_listener(parent, route, gateway, listener) && !is_rejected(index))
    };
    let routes =
        ["AIGatewayRoute", "HTTPRoute", "MCPRoute"].iter().flat_map(|kind| view.mirror.objects(kind));
    routes.filter(is_attached).count()
}

/// Whether `parent`, an entry of the route's `parentRefs`, refers to this listener of the Gateway.
fn selects_listener(parent: &Value, route: &Object, gateway: &Object, listener: &Value) -> bool {
    let namespace = parent["namespace"].as_str().unwrap_or(&route.key.namespace);
    let is_this_gateway = parent["name"] == gateway.key.name.as_str() && namespace == gateway.key.namespace;
    let section = &parent["sectionName"];
    let port = &parent["port"];
    is_this_gateway
        && (section.is_null() || *section == listener["name"])
        && (port.is_null() || *port == listener["port"])
}
