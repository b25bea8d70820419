//! Tests which store changes the mirror proposes for sequences of API server events and leadership terms.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tollgate_config::entry::{Entry, MAX_ENTRY_BYTES};
use tollgate_config::plan::{Change, precondition};

use super::*;
use crate::object::ObjectParser;
use Step::{Begin, Gone, Is, List, Put, Stored, Term};

const CONTROLLER: &str = "tollgate.dev/gateway-controller";
const AI: &str = "aigateway.envoyproxy.io/v1beta1";
const GATEWAY: &str = "gateway.networking.k8s.io/v1";
const KINDS: [&str; 6] =
    ["GatewayClass", "Gateway", "AIGatewayRoute", "AIServiceBackend", "BackendSecurityPolicy", "Secret"];

/// One event in a test scenario.
enum Step {
    /// A new leadership term starts.
    Term,
    List(&'static str, Vec<Value>),
    /// A list operation that has started but not finished.
    Begin(&'static str, Vec<Value>),
    Put(Value),
    Gone(Value),
    Is(&'static str, fn() -> Event),
    /// Another source wrote the object to the store.
    Stored(Value, Source),
}

struct Fixture {
    mirror: Mirror,
    resources: ResourceMap,
    revision: u64,
}

fn mirror() -> Mirror {
    Mirror::new(CONTROLLER, KINDS.into_iter())
}

fn read(value: &Value) -> Box<Object> {
    let text = |field: &str| value[field].as_str().unwrap();
    let read = ObjectParser { api_version: text("apiVersion"), kind: text("kind"), at_s: 7 };
    Box::new(read.parse(value.clone(), |_| None).unwrap())
}

impl Fixture {
    /// A mirror of only the kinds that define keys, all of them listed.
    fn of_keys() -> Self {
        let kinds = ["Consumer", "Budget", "Secret"];
        let mirror = Mirror::new(CONTROLLER, kinds.into_iter());
        let mut fixture = Self { mirror, resources: ResourceMap::new(), revision: 1 };
        for kind in kinds {
            fixture.step(List(kind, Vec::new()));
        }
        fixture
    }

    /// Runs the step and returns whether the mirror reported a change that affects the store.
    fn step(&mut self, step: Step) -> bool {
        match step {
            Term => self.mirror = mirror(),
            List(kind, objects) => {
                self.step(Begin(kind, objects));
                return self.mirror.handle_event(kind, Event::InitDone);
            }
            Begin(kind, objects) => {
                self.mirror.handle_event(kind, Event::Init);
                for object in &objects {
                    self.mirror.handle_event(kind, Event::Listed(read(object)));
                }
            }
            Put(object) => {
                let kind = object["kind"].as_str().unwrap();
                return self.mirror.handle_event(kind, Event::Applied(read(&object)));
            }
            Gone(object) => {
                let kind = object["kind"].as_str().unwrap();
                return self.mirror.handle_event(kind, Event::Deleted(read(&object)));
            }
            Is(kind, event) => return self.mirror.handle_event(kind, event()),
            Stored(object, source) => {
                let object = read(&object);
                let entry = Entry { source, ..object.resource.as_ref().unwrap().entry.clone() };
                self.resources.insert(object.key, Arc::new(StoredResource::parse(1, entry)));
            }
        }
        true
    }

    /// Applies the proposed changes and returns a summary: `+` created, `~` updated, `-` deleted, `!` has a fallback
    /// version, `^` rolled back, `?` problem, `…` no plan yet.
    fn settle(&mut self) -> String {
        let Some(plan) = self.mirror.plan(&self.resources, CompileContext::empty()) else {
            return "…".to_owned();
        };
        let mut summary: Vec<String> = plan.rolled_back.iter().map(|key| format!("^{}", key.name)).collect();
        for Change { key, expects, entry } in plan.changes {
            let there = self.resources.get(&key);
            assert_eq!(expects, precondition(there), "{key}");
            self.revision += 1;
            let sign = match (&entry, there) {
                (None, _) => "-",
                (Some(entry), _) if entry.good.is_some() => "!",
                (Some(_), None) => "+",
                (Some(_), Some(_)) => "~",
            };
            summary.push(format!("{sign}{}", key.name));
            match entry {
                Some(entry) => {
                    _ = self.resources.insert(key, Arc::new(StoredResource::parse(self.revision, entry)));
                }
                None => _ = self.resources.remove(&key),
            }
        }
        summary.extend(plan.problems.iter().map(|problem| format!("?{}", problem.resource)));
        summary.join(" ")
    }
}

fn check(rows: Vec<(Vec<Step>, &str, &str)>) {
    let mut fixture = Fixture { mirror: mirror(), resources: ResourceMap::new(), revision: 1 };
    for (steps, want, why) in rows {
        let has_changed = steps.into_iter().fold(false, |has_changed, step| fixture.step(step) | has_changed);
        assert!(has_changed || !want.contains(['+', '-', '~', '!']), "change not signalled: {why}");
        assert_eq!(fixture.settle(), want, "{why}");
        assert!(want == "…" || !fixture.settle().contains(['+', '-', '~', '!']), "not idempotent: {why}");
    }
}

/// An object; `at` is its uid, a dot and its resourceVersion.
fn object(kind: (&str, &str), (name, at): (&str, &str), content: &Value) -> Value {
    let (uid, version) = at.split_once('.').unwrap();
    let mut object = json!({
        "apiVersion": kind.0, "kind": kind.1,
        "metadata": {"name": name, "namespace": "d", "uid": uid, "resourceVersion": version, "generation": 1},
    });
    object.as_object_mut().unwrap().extend(content.as_object().unwrap().clone());
    object
}

fn class(name: &str, at: &str, controller: &str) -> Value {
    let mut class =
        object((GATEWAY, "GatewayClass"), (name, at), &json!({"spec": {"controllerName": controller}}));
    class["metadata"].as_object_mut().unwrap().remove("namespace");
    class
}

fn gateway(name: &str, at: &str, class: &str) -> Value {
    let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP"}]);
    let spec = json!({"spec": {"gatewayClassName": class, "listeners": listeners}});
    object((GATEWAY, "Gateway"), (name, at), &spec)
}

fn route(name: &str, at: &str, (gateway, backend): (&str, &str)) -> Value {
    let spec = json!({"spec": {
        "parentRefs": [{"name": gateway, "kind": "Gateway", "group": "gateway.networking.k8s.io"}],
        "rules": [{"backendRefs": [{"name": backend}]}],
    }});
    object((AI, "AIGatewayRoute"), (name, at), &spec)
}

fn backend(name: &str, at: &str) -> Value {
    let host = json!({"group": "tollgate.dev", "kind": "Host", "name": "127.0.0.1:9000"});
    let spec = json!({"spec": {"schema": {"name": "OpenAI"}, "backendRef": host}});
    object((AI, "AIServiceBackend"), (name, at), &spec)
}

fn policy(name: &str, at: &str, (backend, secret): (&str, &str)) -> Value {
    let spec = json!({"spec": {
        "targetRefs": [{"group": "aigateway.envoyproxy.io", "kind": "AIServiceBackend", "name": backend}],
        "type": "APIKey", "apiKey": {"secretRef": {"name": secret}},
    }});
    object((AI, "BackendSecurityPolicy"), (name, at), &spec)
}

fn secret(name: &str, at: &str, key: &str) -> Value {
    object(("v1", "Secret"), (name, at), &json!({"stringData": {"apiKey": key}}))
}

/// A complete configuration, with one list per kind.
fn everything() -> Vec<Step> {
    vec![
        List("GatewayClass", vec![class("c", "1.1", CONTROLLER)]),
        List("Gateway", vec![gateway("g", "2.2", "c")]),
        List("AIGatewayRoute", vec![route("r", "3.3", ("g", "b"))]),
        List("AIServiceBackend", vec![backend("b", "4.4")]),
        List("BackendSecurityPolicy", vec![policy("p", "5.5", ("b", "s"))]),
        List("Secret", vec![secret("s", "6.6", "sk-1"), secret("z", "7.7", "other")]),
    ]
}

fn first(count: usize) -> Vec<Step> {
    everything().into_iter().take(count).collect()
}

fn last() -> Step {
    everything().pop().unwrap()
}

const ALL: &str = "+s +c +p +g +b +r";

#[test]
#[rustfmt::skip]
fn api_server_objects_are_mirrored() {
    check(vec![
        (first(5), "…", "one kind is not known: it may hold what the others need"),
        (vec![Begin("Secret", vec![secret("s", "6.6", "sk-1")])], "…", "a list that is not over says nothing"),
        (vec![last()], ALL, "all at once, what is referred to first; Secret z is unreferenced"),
        (vec![Put(route("r", "3.9", ("g", "b")))], "", "a status was written, or nothing"),
        (vec![Put(policy("p", "5.10", ("b", "z")))], "+z ~p -s", "the policy references another Secret"),
        (vec![Put(secret("z", "7.11", "new"))], "~z", "a key was rotated"),
        (vec![Put(secret("s", "6.12", "new"))], "", "no longer referenced"),
        (vec![Put(route("r", "3.13", ("g", "gone")))], "!r", "it was broken: the version before it is kept"),
        (vec![Put(route("r", "3.14", ("g", "b")))], "~r", "it was fixed"),
        (vec![Put(route("r", "3.9", ("g", "x")))], "", "an old event does not come back"),
        (vec![Gone(route("r", "3.15", ("g", "b")))], "-r", "deleted there, deleted here"),
        (vec![Put(route("r", "8.16", ("g", "b"))), Gone(route("r", "3.15", ("g", "b")))], "+r", "the one of that name is another one"),
        (vec![Begin("AIServiceBackend", vec![])], "", "a new list has begun: known objects stay"),
        (vec![Is("AIServiceBackend", || Event::InitDone)], "-b", "it was deleted between watches"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_new_leader_deletes_nothing_until_all_kinds_are_listed() {
    let again = |without: &'static str| first(6).into_iter().filter(move |step| !matches!(step, List(kind, _) if *kind == without));
    check(vec![
        (first(6), ALL, "the leader before it"),
        (vec![Term, List("Gateway", vec![])], "…", "nothing is known of the others"),
        (vec![Term].into_iter().chain(again("Secret")).collect(), "…", "only the Secrets are not known"),
        (vec![Is("Secret", || Event::Stalled)], "", "Secrets are unavailable: what was there stays"),
        (vec![List("AIServiceBackend", vec![backend("n", "8.8")])], "+n", "what is new comes, what is gone stays"),
        (vec![last()], "-b", "all is known"),
        (vec![Term, Is("Secret", || Event::Stalled)].into_iter().chain(again("Secret")).collect(), "+b", "it came back; n may be anywhere"),
        (vec![Is("Secret", || Event::Forbidden)], "-n", "it will never be known: that does not stop the others"),
        (vec![Put(policy("p", "5.20", ("b", "z")))], "!p", "z was forbidden to be seen: s stays, and with it what serves"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_secret_is_kept_while_possible_referrers_are_unlisted() {
    let known = |without: &'static str| first(6).into_iter().filter(move |step| !matches!(step, List(kind, _) if *kind == without));
    check(vec![
        (first(6), ALL, "the leader before it"),
        (vec![Term, Is("AIServiceBackend", || Event::Stalled)].into_iter().chain(known("AIServiceBackend"))
            .chain([Put(policy("p", "5.9", ("b", "z")))]).collect(), "+z ~p", "s may be taken by a backend that is not known"),
        (first(4).drain(3..).collect(), "-s", "it is not"),
    ]);
}

#[test]
fn a_new_route_waits_for_a_slow_list_of_consumers_or_budgets() {
    for slow in ["Consumer", "Budget", "SecurityPolicy"] {
        let mirror = Mirror::new(CONTROLLER, KINDS.into_iter().chain([slow]));
        let mut fixture = Fixture { mirror, resources: ResourceMap::new(), revision: 1 };
        for step in first(6).into_iter().chain([Is(slow, || Event::Stalled)]) {
            fixture.step(step);
        }
        assert!(!fixture.settle().contains("+r"), "{slow}");
        fixture.step(List(slow, Vec::new()));
        assert!(fixture.settle().contains("+r"), "{slow}");
    }
}

#[test]
#[rustfmt::skip]
fn missing_kinds_are_not_an_error() {
    check(vec![
        (vec![Is("BackendSecurityPolicy", || Event::Missing)], "…", "the others are not known"),
        (first(4), "…", "the Secrets are not"),
        (vec![last()], "+c +g +b +r", "without policies no Secret is referenced"),
        (vec![List("BackendSecurityPolicy", vec![policy("p", "5.5", ("b", "s"))])], "+s +p", "it was installed"),
        (vec![Is("BackendSecurityPolicy", || Event::Missing)], "", "a server that starts does not know all kinds"),
        (vec![Is("BackendSecurityPolicy", || Event::Missing)], "-p -s", "it was taken away"),
        (vec![Term, Is("AIServiceBackend", || Event::Missing), Is("BackendSecurityPolicy", || Event::Missing)]
            .into_iter().chain(first(3)).chain([last()]).collect(), "", "a new leader can't know yet"),
        (vec![Is("AIServiceBackend", || Event::Missing)], "-b", "and then does"),
    ]);
}

#[test]
#[rustfmt::skip]
fn resources_of_other_owners_are_not_changed() {
    let api = || Source::Api;
    check(vec![
        (vec![Stored(backend("b", "0.0"), api()), Stored(backend("a", "0.0"), api())], "…", "somebody was here before"),
        (first(6), "+s +c +p +g +r ?AIServiceBackend d/b", "the existing backend stays, and the conflict is reported"),
        (vec![Put(class("x", "8.8", "example.com/other")), Put(gateway("h", "9.9", "x")), Put(route("q", "10.10", ("h", "b")))],
            "?AIServiceBackend d/b", "another controller's"),
        (vec![Put(route("q", "10.11", ("nowhere", "b")))], "?AIServiceBackend d/b", "nobody's"),
        (vec![Put(route("q", "10.12", ("g", "b")))], "+q ?AIServiceBackend d/b", "ours now"),
        (vec![Put(class("c", "1.13", "example.com/other"))], "-q -r -g -c ?AIServiceBackend d/b", "the class was given away"),
        (vec![List("AIServiceBackend", vec![])], "", "the admin API's backends stay"),
    ]);
}

#[test]
#[rustfmt::skip]
fn an_api_server_rollback_is_followed() {
    check(vec![
        (first(6), ALL, "before"),
        (vec![Put(route("r", "3.90", ("g", "gone")))], "!r", "much happened"),
        (vec![List("AIGatewayRoute", vec![route("r", "3.3", ("g", "b"))])], "^r ~r", "numbers ran backwards: the list counts"),
        (vec![Put(route("r", "3.4", ("g", "gone")))], "!r", "and what comes after it"),
        (vec![List("AIGatewayRoute", vec![route("r", "11.2", ("g", "b"))])], "~r", "another one of that name has its own numbers"),
    ]);
}

#[test]
fn irrelevant_events_do_not_signal_a_change() {
    let mut fixture = Fixture { mirror: mirror(), resources: ResourceMap::new(), revision: 1 };
    for step in first(6) {
        fixture.step(step);
    }
    fixture.settle();
    let mut with_status = route("r", "3.9", ("g", "b"));
    with_status["status"] = json!({"conditions": []});
    #[rustfmt::skip]
    let rows = [
        (Put(with_status.clone()),                            false), // its status was written
        (Put(route("r", "3.9", ("g", "b"))),           false), // the same event twice
        (Put(secret("z", "7.9", "new")),                false), // unreferenced
        (Gone(secret("z", "7.10", "new")),              false),
        (Put(secret("s", "6.9", "new")),                true),  // a policy does
        (Put(route("r", "3.10", ("g", "c"))),          true),  // it refers to another backend
        (Put(route("r", "8.11", ("g", "c"))),          true),  // another one of that name
        (Gone(route("r", "8.12", ("g", "c"))),         true),
    ];
    for (at, (step, has_changed)) in rows.into_iter().enumerate() {
        assert_eq!(fixture.step(step), has_changed, "row {at}");
        if at == 0 {
            let route = fixture.mirror.objects("AIGatewayRoute").next().unwrap();
            assert_eq!(route.status, with_status["status"], "status reporting needs the update");
        }
    }
}

#[test]
fn an_oversized_object_is_reported() {
    let mut fixture = Fixture { mirror: mirror(), resources: ResourceMap::new(), revision: 1 };
    for step in first(6) {
        fixture.step(step);
    }
    fixture.step(Put(secret("s", "6.9", &"x".repeat(MAX_ENTRY_BYTES))));
    assert!(fixture.settle().contains("?Secret d/s"));
}

#[test]
fn a_large_list_is_stored_in_parts_with_each_budget_beside_its_consumer() {
    let tollgate = |kind, name: usize, spec: Value| {
        let mut object =
            object(("tollgate.dev/v1alpha1", kind), (&format!("n{name}"), "1.1"), &json!({"spec": spec}));
        object["metadata"]["annotations"] = json!({"tollgate.dev/note": "x".repeat(200_000)});
        object
    };
    let budget = |name| json!({"match": {"consumer": format!("n{name}")}, "unit": "requests", "limit": 1, "window": {"every": "day"}});
    let mut fixture = Fixture::of_keys();
    fixture.step(List("Consumer", (0..40).map(|name| tollgate("Consumer", name, json!({}))).collect()));
    fixture.step(List("Budget", (0..40).map(|name| tollgate("Budget", name, budget(name))).collect()));
    let plan = fixture.mirror.plan(&fixture.resources, CompileContext::empty()).unwrap();
    let parts = tollgate_config::batches::split_changes(&plan.changes, &plan.after);
    assert_eq!(parts.iter().map(Vec::len).collect::<Vec<_>>(), [12, 12, 12, 12, 12, 12, 8]);
    for part in parts {
        let names = |kind| {
            part.iter()
                .filter(|change| change.key.kind == kind)
                .map(|change| &change.key.name)
                .collect::<Vec<_>>()
        };
        assert_eq!(names("Consumer"), names("Budget"));
    }
}

/// One random event of a Consumer, Budget or Secret, some of which are invalid or depend on each other.
fn random_step(rng: &mut StdRng, version: u32) -> Step {
    let name = rng.random_range(0..5);
    let other = rng.random_range(0..5);
    let (kind, spec) = match rng.random_range(0..14) {
        8..11 => {
            let secret = secret(&format!("s{name}"), &format!("1.{version}"), &format!("sk-{other}"));
            return if rng.random_ratio(1, 4) { Gone(secret) } else { Put(secret) };
        }
        11.. => (
            "Consumer",
            json!({"apiKeys": [{"name": "k", "secretRef": {"name": format!("s{other}"), "key": "apiKey"}}]}),
        ),
        0 => ("Consumer", json!({"apiKeys": 7})),
        1..4 => ("Consumer", json!({"apiKeys": [{"name": "k", "hash": format!("sha256:{other:064}")}]})),
        4 => ("Budget", json!({"unit": "requests", "limit": "many"})),
        _ => (
            "Budget",
            json!({"match": {"consumer": format!("n{other}")}, "unit": "requests", "limit": version, "window": {"every": "day"}}),
        ),
    };
    let at = format!("{}.{version}", rng.random_range(0..9) / 8);
    let object = object(("tollgate.dev/v1alpha1", kind), (&format!("n{name}"), &at), &json!({"spec": spec}));
    if rng.random_ratio(1, 4) { Gone(object) } else { Put(object) }
}

#[test]
fn a_plan_of_the_changed_keys_equals_a_plan_of_all_objects() {
    let mut narrow_plans = 0;
    for seed in 0..50 {
        let mut fixtures = [(); 2].map(|()| (Fixture::of_keys(), StdRng::seed_from_u64(seed)));
        for version in 1..40 {
            for (fixture, rng) in &mut fixtures {
                fixture.step(random_step(rng, version));
            }
            let [(narrow, _), (full, _)] = &mut fixtures;
            narrow_plans += usize::from(narrow.mirror.since_plan.is_some());
            full.mirror.since_plan = None;
            assert_eq!(narrow.settle(), full.settle(), "seed {seed}, step {version}");
        }
    }
    assert!(narrow_plans > 1_500, "{narrow_plans}");
}
