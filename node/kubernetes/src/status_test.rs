//! Tests the status conditions derived from manifests and compile problems.

use std::sync::Arc;

use tollgate_config::entry::StoredResource;
use tollgate_config::revision::{CompileContext, revise};

use super::*;
use crate::addresses::Addresses;
use crate::mirror::Event;
use crate::mirror_plan::Plan;
use crate::object::ObjectParser;

#[path = "gateway_test.rs"]
mod gateways;

const NOW: &str = "2026-11-23T05:00:00Z";
const GATEWAY: &str = "gateway.networking.k8s.io/v1";
const AI: &str = "aigateway.envoyproxy.io/v1beta1";

/// A mirrored API server and the store built from it.
struct Fixture {
    mirror: Mirror,
    resources: ResourceMap,
    found: Vec<Problem>,
    refused: Vec<Problem>,
    exposure: Exposure,
}

/// Builds an object from its API version, kind, name and content.
fn object((api_version, kind): (&str, &str), name: &str, content: &Value) -> Value {
    let mut object = json!({
        "apiVersion": api_version, "kind": kind,
        "metadata": {"name": name, "namespace": "d", "uid": name, "resourceVersion": "5", "generation": 3},
    });
    object.as_object_mut().unwrap().extend(content.as_object().unwrap().clone());
    object
}

fn class(name: &str, controller: &str) -> Value {
    let mut class = object((GATEWAY, "GatewayClass"), name, &json!({"spec": {"controllerName": controller}}));
    class["metadata"].as_object_mut().unwrap().remove("namespace");
    class
}

fn gateway(listeners: &Value) -> Value {
    object((GATEWAY, "Gateway"), "g", &json!({"spec": {"gatewayClassName": "c", "listeners": listeners}}))
}

fn plain() -> Value {
    json!([{"name": "http", "port": 80, "protocol": "HTTP"}])
}

fn route(name: &str, parent: &Value, backend: &str) -> Value {
    let spec = json!({"spec": {"parentRefs": [parent], "rules": [{"backendRefs": [{"name": backend}]}]}});
    object((AI, "AIGatewayRoute"), name, &spec)
}

fn backend(name: &str) -> Value {
    let host = json!({"group": "tollgate.dev", "kind": "Host", "name": "127.0.0.1:9000"});
    object(
        (AI, "AIServiceBackend"),
        name,
        &json!({"spec": {"schema": {"name": "OpenAI"}, "backendRef": host}}),
    )
}

/// A policy whose CA certificate reference does not resolve.
fn tls_policy() -> Value {
    let spec = json!({"spec": {
        "targetRefs": [{"group": "gateway.envoyproxy.io", "kind": "Backend", "name": "x"}],
        "validation": {"hostname": "h.example", "caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "nowhere"}]},
    }});
    object((GATEWAY, "BackendTLSPolicy"), "t", &spec)
}

fn fixture(objects: &[Value]) -> Fixture {
    let kinds = tollgate_crds::kinds();
    let mut mirror = Mirror::new("tollgate.dev/gateway", kinds.iter().map(|kind| kind.kind));
    for kind in kinds {
        mirror.handle_event(kind.kind, Event::Init);
        for object in objects.iter().filter(|object| object["kind"] == kind.kind) {
            let read = ObjectParser {
                api_version: object["apiVersion"].as_str().unwrap(),
                kind: kind.kind,
                at_s: 7,
            };
            mirror.handle_event(
                kind.kind,
                Event::Listed(Box::new(read.parse(object.clone(), |_| None).unwrap())),
            );
        }
        mirror.handle_event(kind.kind, Event::InitDone);
    }
    let exposure = Exposure {
        shared: Addresses { hosts: vec!["10.0.0.1".to_owned()], ..Addresses::default() },
        ..Exposure::default()
    };
    let mut fixture =
        Fixture { exposure, mirror, resources: ResourceMap::new(), found: Vec::new(), refused: Vec::new() };
    fixture.store();
    fixture
}

impl Fixture {
    /// Applies the mirror's plan to the store.
    fn store(&mut self) {
        let Plan { changes, problems, .. } =
            self.mirror.plan(&self.resources, CompileContext::empty()).unwrap();
        for change in changes {
            match change.entry {
                Some(entry) => {
                    _ = self.resources.insert(change.key, Arc::new(StoredResource::parse(9, entry)));
                }
                None => _ = self.resources.remove(&change.key),
            }
        }
        self.refused = problems;
        self.found = revise(&self.resources, CompileContext::empty()).problems;
    }

    fn put(&mut self, object: &Value) {
        let kind = object["kind"].as_str().unwrap().to_owned();
        let read = ObjectParser { api_version: object["apiVersion"].as_str().unwrap(), kind: &kind, at_s: 7 };
        let object = Box::new(read.parse(object.clone(), |_| None).unwrap());
        self.mirror.handle_event(&kind, Event::Applied(object));
    }

    fn reports(&self) -> Vec<StatusUpdate> {
        self.reports_from(&mut StatusQueue::default())
    }

    fn reports_from(&self, queue: &mut StatusQueue) -> Vec<StatusUpdate> {
        let Self { mirror, resources, found, refused, exposure } = self;
        status_updates(
            &StatusInputs {
                mirror,
                resources,
                compile_problems: found,
                listeners: &revise(resources, CompileContext::empty()).snapshot.listeners,
                store_problems: refused,
                now: NOW,
                exposure,
                standby_of: None,
            },
            queue,
        )
    }

    /// Returns each condition of the object as location, type, status and reason.
    fn conditions(&self, kind: &str, name: &str) -> Vec<String> {
        let reports = self.reports();
        let report = reports.iter().find(|one| one.key.kind == kind && one.key.name == name);
        let mut conditions = Vec::new();
        if let Some(report) = report {
            walk("", &report.status, &mut conditions);
        }
        conditions
    }

    fn status(&self, kind: &str) -> Value {
        self.reports().into_iter().find(|one| one.key.kind == kind).unwrap().status
    }
}

fn walk(prefix: &str, status: &Value, conditions: &mut Vec<String>) {
    for condition in status["conditions"].as_array().into_iter().flatten() {
        assert_eq!(
            (&condition["observedGeneration"], condition["lastTransitionTime"].as_str()),
            (&json!(3), Some(NOW))
        );
        let text = |field: &str| condition[field].as_str().unwrap();
        conditions.push(format!("{prefix}{}={} {}", text("type"), text("status"), text("reason")));
    }
    for part in ["listeners", "ancestors"] {
        for one in status[part].as_array().into_iter().flatten() {
            let name = one["name"].as_str().or(one["ancestorRef"]["name"].as_str()).unwrap();
            walk(&format!("{name}: "), one, conditions);
        }
    }
}

fn ours() -> Value {
    class("c", "tollgate.dev/gateway")
}

fn to_gateway() -> Value {
    json!({"name": "g", "kind": "Gateway", "group": "gateway.networking.k8s.io"})
}

#[test]
fn valid_objects_are_accepted() {
    let world = fixture(&[ours(), gateway(&plain()), route("r", &to_gateway(), "b"), backend("b")]);
    assert_eq!(world.conditions("GatewayClass", "c"), ["Accepted=True Accepted"]);
    assert_eq!(world.conditions("AIGatewayRoute", "r"), ["Accepted=True ReconciliationSucceeded"]);
    assert_eq!(world.conditions("AIServiceBackend", "b"), ["Accepted=True ReconciliationSucceeded"]);
    assert_eq!(
        world.conditions("Gateway", "g"),
        [
            "Accepted=True Accepted",
            "Programmed=True Programmed",
            "http: Conflicted=False NoConflicts",
            "http: Accepted=True Accepted",
            "http: Programmed=True Programmed",
            "http: ResolvedRefs=True ResolvedRefs",
        ]
    );
    assert_eq!(world.status("Gateway")["listeners"][0]["attachedRoutes"], 1);
}

#[test]
fn invalid_objects_get_a_reason() {
    let mut world = fixture(&[ours(), gateway(&plain()), route("r", &to_gateway(), "b"), backend("b")]);
    world.put(&json!({"apiVersion": AI, "kind": "AIGatewayRoute", "metadata": {
        "name": "r", "namespace": "d", "uid": "r", "resourceVersion": "6", "generation": 3,
    }, "spec": {"parentRefs": [to_gateway()], "rules": [{"backendRefs": [{"name": "nobody"}]}]}}));
    assert_eq!(world.conditions("AIGatewayRoute", "r"), [""; 0], "not stored yet");
    world.store();
    assert_eq!(world.conditions("AIGatewayRoute", "r"), ["NotAccepted=False ReconciliationFailed"]);
    let message = world.status("AIGatewayRoute")["conditions"][0]["message"].as_str().unwrap().to_owned();
    let start = "spec.rules[0].backendRefs[0].name: expected an existing AIServiceBackend (d/nobody was not found), got nobody";
    assert_eq!(message, format!("{start}; the last good version keeps serving"));
}

#[test]
fn policy_status_is_per_gateway_and_keeps_other_controllers_entries() {
    let other =
        json!({"ancestorRef": {"name": "o"}, "controllerName": "example.com/other", "conditions": []});
    let mut policy = tls_policy();
    policy["status"] = json!({"ancestors": [other.clone()]});
    let world = fixture(&[ours(), gateway(&plain()), policy]);
    let conditions = world.conditions("BackendTLSPolicy", "t");
    assert_eq!(
        conditions,
        ["g: Accepted=False NoValidCACertificate", "g: ResolvedRefs=False InvalidCACertificateRef"]
    );
    let report = world.reports().into_iter().find(|one| one.key.kind == "BackendTLSPolicy").unwrap();
    assert_eq!(
        (&report.status["ancestors"][0], report.resource_version),
        (&other, Some(5)),
        "what others said stays"
    );
}

#[test]
fn an_unchanged_status_is_not_rewritten() {
    let objects = [ours(), gateway(&plain()), route("r", &to_gateway(), "b"), backend("b"), tls_policy()];
    let mut updated: Vec<Value> = objects.to_vec();
    for report in fixture(&objects).reports() {
        let one = updated.iter_mut().find(|one| one["kind"] == report.key.kind.as_str()).unwrap();
        one["status"] = report.status;
        // Adds a condition from another controller.
        if one["kind"] == "Gateway" {
            one["status"]["conditions"]
                .as_array_mut()
                .unwrap()
                .push(json!({"type": "Seen", "status": "True"}));
        }
    }
    assert_eq!(fixture(&updated).reports(), []);

    // The time is that of the last change of the condition's status.
    for one in &mut updated {
        one["metadata"]["generation"] = json!(4);
        if one["kind"] == "AIGatewayRoute" {
            one["status"]["conditions"][0]["lastTransitionTime"] = json!("2020-01-01T00:00:00Z");
        }
    }
    let again = fixture(&updated);
    let route = again.reports().into_iter().find(|one| one.key.kind == "AIGatewayRoute").unwrap();
    let condition = &route.status["conditions"][0];
    assert_eq!(
        (&condition["observedGeneration"], &condition["lastTransitionTime"]),
        (&json!(4), &json!("2020-01-01T00:00:00Z"))
    );
    assert_eq!(again.reports().len(), objects.len(), "every one has a new generation");
}

#[test]
fn objects_of_other_controllers_get_no_status() {
    let theirs = class("x", "gateway.envoyproxy.io/gatewayclass-controller");
    let mut objects = vec![theirs, gateway(&plain()), route("r", &to_gateway(), "b"), backend("b")];
    assert_eq!(fixture(&objects).reports(), [], "Envoy Gateway reports on objects that it may own");
    objects.push(ours());
    let kinds: Vec<String> =
        fixture(&objects).reports().into_iter().map(|report| report.key.kind.clone()).collect();
    assert_eq!(kinds, ["GatewayClass", "Gateway", "AIGatewayRoute"], "only our objects");
}

#[test]
fn a_backlog_of_consumers_is_reported_in_rounds_and_then_only_what_changes() {
    let consumer = |name: &str| object(("tollgate.dev/v1alpha1", "Consumer"), name, &json!({"spec": {}}));
    let spec = json!({"spec": {"match": {"consumer": "late"}, "unit": "requests", "limit": 1, "window": {"every": "day"}}});
    let mut objects: Vec<Value> = (0..1_200).map(|number| consumer(&format!("c{number}"))).collect();
    objects.push(object(("tollgate.dev/v1alpha1", "Budget"), "b", &spec));
    let mut fixture = fixture(&objects);
    let mut queue = StatusQueue::default();
    let mut rounds = Vec::new();
    for version in 6..10 {
        let updates = fixture.reports_from(&mut queue);
        rounds.push(updates.len());
        for update in updates {
            let mut written =
                objects.iter().find(|one| one["metadata"]["name"] == update.key.name).unwrap().clone();
            written["status"] = update.status;
            written["metadata"]["resourceVersion"] = version.to_string().into();
            fixture.put(&written);
        }
    }
    assert_eq!(rounds, [500, 500, 201, 0]);
    fixture.put(&consumer("late"));
    fixture.store();
    let names: Vec<String> =
        fixture.reports_from(&mut queue).into_iter().map(|update| update.key.name.clone()).collect();
    assert_eq!(names, ["b", "late"], "the Budget has lost its warning");
}

#[test]
fn a_pool_has_a_parent_for_each_gateway_that_routes_to_it() {
    let spec = json!({"selector": {"matchLabels": {"a": "b"}}, "targetPorts": [{"number": 80}], "endpointPickerRef": {"name": "x", "port": {"number": 1}}});
    let stale = |controller| json!({"parentRef": {"name": "deleted"}, "controllerName": controller});
    let status = json!({"parents": [stale("tollgate.dev/gateway"), stale("example.com/other")]});
    let pool = object(
        ("inference.networking.k8s.io/v1", "InferencePool"),
        "p",
        &json!({"spec": spec, "status": status}),
    );
    for (parent, reason) in
        [(to_gateway(), "Accepted"), (json!({"name": "g", "sectionName": "none"}), "HTTPRouteNotAccepted")]
    {
        let backend = json!({"group": "inference.networking.k8s.io", "kind": "InferencePool", "name": "p"});
        let route = json!({"spec": {"parentRefs": [parent], "rules": [{"backendRefs": [backend]}]}});
        let objects = [ours(), gateway(&plain()), pool.clone(), object((GATEWAY, "HTTPRoute"), "r", &route)];
        let parents = fixture(&objects).status("InferencePool")["parents"].take();
        assert_eq!((parents.as_array().unwrap().len(), &parents[0]), (2, &stale("example.com/other")));
        assert_eq!(parents[1]["conditions"][0]["reason"], reason);
        assert_eq!(parents[1]["conditions"][1]["reason"], "InvalidExtensionRef");
    }
}
