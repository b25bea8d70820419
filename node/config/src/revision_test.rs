//! Applies sequences of valid and invalid edits, and checks the served models and the reported problems.

use std::io;

use tollgate_cluster::state::resources::Expected;

use super::*;
use crate::entry::{Entry, Source};
use crate::files::FileError;
use crate::plan::{Change, FileText, Plan, PlanInput, plan};

const GATEWAY: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: g}
spec:
  gatewayClassName: c
  listeners: [{name: http, protocol: HTTP, port: 1975}]
";

fn backend(name: &str) -> String {
    format!(
        "
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {{name: {name}}}
spec:
  schema: {{name: OpenAI}}
  backendRef: {{group: tollgate.dev, kind: Host, name: \"127.0.0.1:9000\"}}
"
    )
}

fn route(name: &str, model: &str, backend: &str, more: &str) -> String {
    format!(
        "
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {{name: {name}}}
spec:
  parentRefs: [{{name: g, kind: Gateway, group: gateway.networking.k8s.io}}]
  rules:
  - matches: [{{headers: [{{type: Exact, name: x-ai-eg-model, value: {model}}}]}}]
    backendRefs: [{{name: {backend}}}]
{more}"
    )
}

fn served(snapshot: &Snapshot) -> String {
    let models = snapshot.routes.models(0, "localhost");
    models.iter().map(|model| model.id.as_str()).collect::<Vec<_>>().join(" ")
}

fn revise(resources: &ResourceMap) -> Revision {
    super::revise(resources, CompileContext::empty())
}

/// A file's name, and its text or read error.
type File = (&'static str, Result<String, FileError>);

/// Applies the files to the resource map, and checks that a second application changes nothing.
fn apply_files(resources: &mut ResourceMap, files: &[File]) -> Plan {
    let texts: Vec<FileText> = files
        .iter()
        .map(|(name, text)| FileText { name: (*name).to_owned(), text: text.clone(), server_list: None })
        .collect();
    let files = PlanInput {
        texts: &texts,
        directories: &[],
        past: None,
        variable: &|_| None,
        written_at_s: 0,
        context: CompileContext::empty(),
    };
    let planned = plan(resources, &files);
    for Change { key, expects, entry } in planned.changes.clone() {
        let there = resources.get(&key).map(|stored| stored.revision);
        assert_eq!(expects, there.map_or(Expected::Absent, Expected::Revision), "{key}");
        match entry {
            Some(entry) => {
                let stored = StoredResource::parse(there.unwrap_or(1) + 1, entry);
                resources.insert(key, Arc::new(stored));
            }
            None => _ = resources.remove(&key),
        }
    }
    assert_eq!(plan(resources, &files).changes, [], "not idempotent");
    planned
}

/// Runs `steps` in order. Each is (files, served models, problem count, resources on an older version, reason).
fn check(steps: &[(Vec<File>, &str, usize, usize, &str)]) {
    let mut resources = ResourceMap::new();
    for (files, models, problems, kept_back, why) in steps {
        let planned = apply_files(&mut resources, files);
        let revision = revise(&resources);
        let messages: Vec<String> =
            planned.problems.iter().chain(&revision.problems).map(ToString::to_string).collect();
        assert_eq!(served(&revision.snapshot), *models, "{why}: {messages:#?}");
        assert_eq!(messages.len(), *problems, "{why}: {messages:#?}");
        assert_eq!(planned.retained + revision.fallbacks, *kept_back, "{why}");
    }
}

fn base() -> File {
    ("gateway.yaml", Ok(GATEWAY.to_owned() + &backend("b")))
}

#[test]
fn a_bad_edit_keeps_the_last_good_version_until_fixed_or_deleted() {
    let a = |model: &str| route("a", model, "b", "");
    let file = |text: String| vec![base(), ("routes.yaml", Ok(text))];
    let unknown_field = route("a", "two", "b", "    colour: red\n");
    let dangling = route("a", "two", "nobody", "");
    let other = route("z", "zed", "b", "");
    check(&[
        (file(a("one")), "one", 0, 0, "a good start"),
        (
            file(a("one") + "\n  rules: [}\n"),
            "one",
            1,
            1,
            "after invalid YAML the file's resources keep serving",
        ),
        (
            file(unknown_field.clone() + &other),
            "one zed",
            1,
            1,
            "an unknown field holds one resource back, its neighbour loads",
        ),
        (file(dangling + &other), "one zed", 1, 1, "so does a dangling reference"),
        (file(a("two") + &other), "two zed", 0, 0, "fixed"),
        (
            file(unknown_field),
            "two",
            1,
            1,
            "the last good version is the newest one; what was taken away is gone",
        ),
        (file(String::new()), "", 0, 0, "taken away"),
    ]);
}

#[test]
fn a_file_that_can_not_be_read_keeps_serving_and_one_that_is_gone_does_not() {
    let a = || ("a.yaml", Ok(route("a", "one", "b", "")));
    check(&[
        (vec![base(), a()], "one", 0, 0, "a good start"),
        (
            vec![base(), ("a.yaml", Err(io::Error::from(io::ErrorKind::PermissionDenied).into()))],
            "one",
            1,
            1,
            "unreadable",
        ),
        (vec![base(), a()], "one", 0, 0, "readable again"),
        (vec![base()], "", 0, 0, "no longer in the folder"),
    ]);
}

#[test]
fn a_resource_that_was_never_valid_does_not_affect_others() {
    let bad = || ("bad.yaml", Ok(route("bad", "two", "nobody", "")));
    let a = || ("a.yaml", Ok(route("a", "one", "b", "")));
    check(&[
        (
            vec![base(), bad(), a()],
            "one two",
            1,
            0,
            "a rule without backend stays in the table, and is refused by name",
        ),
        (
            vec![base(), ("bad.yaml", Ok("kind: [".to_owned())), a()],
            "one two",
            2,
            0,
            "what can't be read is not taken away: still refused by name",
        ),
    ]);
}

#[test]
fn an_unreadable_directory_keeps_its_resources() {
    let gone = || ("conf", Err(io::Error::from(io::ErrorKind::NotFound).into()));
    let gateway = || ("conf/gateway.yaml", Ok(GATEWAY.to_owned() + &backend("b")));
    let a = |model: &str| ("conf/a.yaml", Ok(route("a", model, "b", "")));
    let other = || ("conf-2/z.yaml", Ok(route("z", "zed", "b", "")));
    check(&[
        (vec![gateway(), a("one"), other()], "one zed", 0, 0, "a good start"),
        (vec![gone(), other()], "one zed", 1, 4, "moved away"),
        (vec![gone()], "one", 1, 4, "still missing; conf-2 only shares the prefix"),
        (vec![gateway(), a("two")], "two", 0, 0, "back, and changed"),
        (vec![gateway()], "", 0, 0, "a file that is taken out of a folder that is there is gone"),
    ]);
}

#[test]
fn a_broken_dependency_falls_back_without_its_dependents() {
    let key = |key: &str| {
        let text = format!(
            "
apiVersion: v1
kind: Secret
metadata: {{name: k}}
stringData: {{apiKey: \"{key}\"}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {{name: p}}
spec:
  targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: b}}]
  type: APIKey
  apiKey: {{secretRef: {{name: k}}}}
"
        );
        ("key.yaml", Ok(text))
    };
    let unset = |file: File| (file.0, file.1.map(|text| text.replace("name: k}}", "name: \"${UNSET}\"}}")));
    let a = |model: &str| ("a.yaml", Ok(route("a", model, "b", "")));
    let dangling = || ("a.yaml", Ok(route("a", "three", "nobody", "")));
    check(&[
        (vec![base(), key("sk-1"), a("one")], "one", 0, 0, "a good start"),
        (
            vec![base(), unset(key("sk-1")), a("one")],
            "one",
            1,
            1,
            "a policy whose variable is not set goes back too",
        ),
        (
            vec![base(), key(""), a("two")],
            "two",
            4,
            1,
            "the key falls back; its dependents are reported, and the route is updated",
        ),
        (
            vec![base(), key(""), dangling()],
            "two",
            4,
            2,
            "a bad route falls back to the previous step's version",
        ),
    ]);
}

#[test]
fn files_do_not_override_resources_from_other_sources() {
    let a = |model: &str| ("a.yaml", Ok(route("a", model, "b", "")));
    let mut resources = ResourceMap::new();
    apply_files(&mut resources, &[base(), a("one")]);
    let (key, stored) = resources.iter().find(|(key, _)| key.kind == "AIGatewayRoute").unwrap();
    let key = key.clone();
    let entry = Entry { source: Source::Api, ..stored.entry.clone() };
    resources.insert(key.clone(), Arc::new(StoredResource::parse(9, entry)));

    let planned = apply_files(&mut resources, &[base(), a("two")]);
    assert_eq!((planned.conflicts, planned.problems.len()), (1, 1));
    let messages = planned.problems[0].to_string();
    assert!(
        messages.contains("AIGatewayRoute default/a")
            && messages.contains("existing resource from api (a.yaml:2)"),
        "{messages}"
    );
    assert_eq!(served(&revise(&resources).snapshot), "one");
    apply_files(&mut resources, &[]);
    assert_eq!(resources.keys().collect::<Vec<_>>(), [&key], "files take away only what came from files");
}

#[test]
fn the_first_of_two_duplicates_wins() {
    let a = |file, model: &str| (file, Ok(route("a", model, "b", "")));
    check(&[
        (
            vec![base(), a("a.yaml", "one"), a("b.yaml", "two")],
            "one",
            1,
            0,
            "reported, and the first one serves",
        ),
        (vec![base(), a("b.yaml", "two")], "two", 0, 0, "the first one is gone"),
    ]);
}

#[test]
fn a_duplicate_route_name_never_sends_its_models_to_a_broader_rule() {
    let route = |name: &str, models: &str| {
        format!(
            "---\nkind: AIGatewayRoute\nmetadata: {{name: {name}}}\n\
             spec: {{parentRefs: [{{name: g}}], rules: [{{models: ['{models}'], backendRefs: [{{name: b}}]}}]}}\n"
        )
    };
    let mut resources = ResourceMap::new();
    for (second_name, expected, why) in [
        ("public", None, "it was never valid"),
        ("private", Some("private"), "fixed"),
        ("public", Some("private"), "a bad edit keeps the last valid version"),
    ] {
        let text = route("public", "*") + &route(second_name, "house-*");
        apply_files(&mut resources, &[base(), ("routes.yaml", Ok(text))]);
        let routes = revise(&resources).snapshot.routes;
        let route_of =
            |model| Some(&*routes.find(0, "localhost", model, &http::HeaderMap::new())?.route.name);
        assert_eq!((route_of("house-1"), route_of("gpt-5")), (expected, Some("public")), "{why}");
    }
}

#[test]
fn a_fallback_version_is_kept_only_while_needed() {
    let mut resources = ResourceMap::new();
    let a = |text: String| ("a.yaml", Ok(text));
    let goods =
        |resources: &ResourceMap| resources.values().filter(|stored| stored.entry.good.is_some()).count();
    apply_files(&mut resources, &[base(), a(route("a", "one", "b", ""))]);
    apply_files(&mut resources, &[base(), a(route("a", "two", "later", ""))]);
    assert_eq!(goods(&resources), 1);
    assert_eq!(served(&revise(&resources).snapshot), "one");
    apply_files(&mut resources, &[base(), a(route("a", "two", "later", "") + &backend("later"))]);
    assert_eq!((goods(&resources), &*served(&revise(&resources).snapshot)), (0, "two"));
}

#[test]
fn changing_a_budget_unit_keeps_the_previous_version() {
    let budget = |unit: &str| {
        let spec = format!("{{unit: {unit}, limit: 10, window: {{lifetime: true}}}}");
        let head = "apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {name: acme}\nspec: ";
        vec![FileText { name: "a.yaml".to_owned(), text: Ok(format!("{head}{spec}\n")), server_list: None }]
    };
    // The quota state has recorded this budget with the unit `requests`.
    let known = |kept: &CompiledBudget| {
        let is_known = kept.budget.unit == tollgate_ratelimit::unit::Unit::Requests;
        (!is_known).then(|| ("unit".to_owned(), "as it was".to_owned()))
    };
    let mut resources = ResourceMap::new();
    let units = |revision: &Revision| -> Vec<String> {
        let all = revision.snapshot.quota.budgets.all();
        all.map(|kept| format!("{:?}", kept.budget.unit)).collect()
    };
    #[rustfmt::skip]
    let steps = [
        // unit         in force            kept back  waits   why
        ("requests",    vec!["Requests"],   0,         false,  "as the quota state knows it"),
        ("totalTokens", vec!["Requests"],   1,         false,  "the version before it serves"),
    ];
    for (unit, in_force, kept_back, waits, why) in steps {
        let texts = budget(unit);
        let files = PlanInput {
            texts: &texts,
            directories: &[],
            past: None,
            variable: &|_| None,
            written_at_s: 0,
            context: CompileContext { check_budget: &known, ..CompileContext::empty() },
        };
        for Change { key, entry, .. } in plan(&resources, &files).changes {
            resources.insert(key, Arc::new(StoredResource::parse(1, entry.unwrap())));
        }
        let revision =
            super::revise(&resources, CompileContext { check_budget: &known, ..CompileContext::empty() });
        assert_eq!(
            (units(&revision), revision.fallbacks, revision.has_deferred_budget),
            (in_force.iter().map(ToString::to_string).collect(), kept_back, waits),
            "{why}"
        );
        let messages: Vec<String> = revision.problems.iter().map(ToString::to_string).collect();
        assert_eq!(messages.len(), kept_back, "{why}: {messages:?}");
        assert!(
            messages.iter().all(|one| one == "a.yaml:4: Budget default/acme: spec.unit: expected as it was"),
            "{messages:?}"
        );
    }
    // A budget that is recreated under the same name has no fallback version.
    for (key, stored) in resources.clone() {
        resources
            .insert(key, Arc::new(StoredResource::parse(2, Entry { good: None, ..stored.entry.clone() })));
    }
    let revision =
        super::revise(&resources, CompileContext { check_budget: &known, ..CompileContext::empty() });
    assert_eq!((units(&revision), revision.has_deferred_budget, revision.problems.len()), (vec![], true, 1));
}

#[test]
fn a_budget_outlives_a_typo_in_its_kind_or_syntax() {
    let good =
        "kind: Budget\nmetadata: {name: daily}\nspec: {unit: requests, limit: 7, window: {every: day}}\n";
    let typos = [
        good.replace("Budget", "budget"),
        good.replace("kind: Budget", "apiVersion: tollgate.dev/v1alpha1\nkind: Budgte"),
        good.replace("kind:", "apiVersion: tolgate.dev/v1alpha1\nkind:"),
        good.replace("}}", "}"),
    ];
    for typo in typos {
        let mut resources = ResourceMap::new();
        // The limits in force, and how many Budgets are stored. One that is stored without a limit refuses requests.
        for (text, limits) in [(&*typo, vec![]), (good, vec![7]), (&*typo, vec![7])] {
            apply_files(&mut resources, &[base(), ("budget.yaml", Ok(text.to_owned()))]);
            let snapshot = revise(&resources).snapshot;
            let in_force: Vec<_> = snapshot.quota.budgets.all().map(|kept| kept.budget.limit).collect();
            assert_eq!(
                (in_force, resources.keys().filter(|key| key.kind == "Budget").count()),
                (limits, 1),
                "{text}"
            );
        }
    }
}
