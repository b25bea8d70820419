//! Tests who is served while a policy is broken, for sequences of edits to a file.

use super::*;
use crate::plan::{Change, FileText, PlanInput, plan};
use crate::revision::{CompileContext, Revision, revise};

const LIMIT: &str = "unit: requests, limit: 5, window: {every: day}";

fn resource(kind: &str, name: &str, spec: &str) -> String {
    format!("---\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

fn route(name: &str, models: &str) -> String {
    let spec =
        format!("parentRefs: [{{name: g}}], rules: [{{models: [{models}], backendRefs: [{{name: up}}]}}]");
    resource("AIGatewayRoute", name, &spec)
}

fn consumer(name: &str, key: &str, fields: &str) -> String {
    resource("Consumer", name, &format!("apiKeys: [{{key: {key}}}], {fields}"))
}

/// Stores a file, and compiles the result.
fn load_file(resources: &mut ResourceMap, number: u64, text: &str) -> Revision {
    let text = resource("GatewayClass", "c", "controllerName: example.com/c")
        + &resource("Gateway", "g", "gatewayClassName: c, listeners: [{name: h, protocol: HTTP, port: 1}]")
        + &resource("AIServiceBackend", "up", "url: 'http://127.0.0.1:9'")
        + text;
    let input = PlanInput {
        texts: &[FileText { name: "a.yaml".to_owned(), text: Ok(text), server_list: None }],
        directories: &[],
        variable: &|_| None,
        written_at_s: 0,
        context: CompileContext { next_revision: Some(number), ..CompileContext::empty() },
        past: None,
    };
    for Change { key, entry, .. } in plan(resources, &input).changes {
        match entry {
            Some(entry) => resources.insert(key, Arc::new(StoredResource::parse(number, entry))),
            None => resources.remove(&key),
        };
    }
    assert_eq!(plan(resources, &input).changes, [], "loading the file again changes nothing");
    revise(resources, CompileContext::empty())
}

/// Lists the `key:model` pairs that pass authentication, routing and the invalid policies, and then the budgets.
fn served(revision: &Revision) -> String {
    let snapshot = &revision.snapshot;
    let mut found = Vec::new();
    for key in ["a1", "a2", "b1"] {
        let Ok(record) = snapshot.consumers.find(key.as_bytes(), 0) else { continue };
        for rule in snapshot.routes.rules() {
            for model in rule.models.iter().filter(|model| record.consumer.allowlist.allows_model(model)) {
                let request = tollgate_crds::BudgetRequest {
                    consumer: Some(&record.consumer),
                    api_key: Some(&record.key),
                    model,
                    rule,
                    candidate: &rule.candidates[0],
                    headers: &http::HeaderMap::new(),
                    method: &http::Method::POST,
                    path: "/",
                    source: None,
                    session: None,
                };
                let is_refused = snapshot.quota.budgets.find_invalid(&request).is_some()
                    || snapshot.guardrails.iter().any(|one| one.rules.is_empty())
                    || snapshot.content_logs.iter().any(|log| log.retention.is_none());
                found.extend((!is_refused).then(|| format!("{key}:{model}")));
            }
        }
    }
    found.sort();
    found.extend(snapshot.quota.budgets.all().map(|budget| budget.budget.name.replace("default/", "$")));
    found.join(" ")
}

fn check(steps: &[(String, &str, &str)]) {
    let mut resources = ResourceMap::new();
    for (number, (text, want, why)) in (1..).zip(steps) {
        assert_eq!(served(&load_file(&mut resources, number, text)), *want, "{why}: {text}");
    }
}

#[test]
fn a_broken_policy_of_any_kind_closes_only_new_access() {
    let broken = [
        resource("Budget", "p", &format!("match: {{teams: chat}}, {LIMIT}")),
        resource("Budget", "p", &format!("mtach: {{team: chat}}, {LIMIT}")),
        resource("Budget", "p", "per: [team], unit: requests, limit: lots, window: {every: day}"),
        resource("budget", "p", LIMIT),
        resource("Guardrail", "p", "match: {teams: chat}, rules: [{name: r, words: [x]}]"),
        resource("Guardrail", "p", "rules: [{name: r, patterns: ['(']}]"),
        resource("ContentLog", "p", "match: {teams: chat}, onFull: Refuse"),
        resource("SecurityPolicy", "p", "targetRefz: [{kind: AIGatewayRoute, name: new}], cors: {}"),
    ];
    let old = route("r", "m") + &consumer("a", "a1", "");
    let more = route("r", "m, n") + &route("new", "o") + &consumer("a", "a2", "") + &consumer("b", "b1", "");
    for policy in broken {
        #[rustfmt::skip]
        check(&[
            (old.clone(),                  "a1:m",                          "the earlier state"),
            (old.clone() + &policy,        "a1:m",                          "it goes on as before"),
            (more.clone() + &policy,       "a2:m",                          "the rotation applies, and new access waits"),
            (route("r", "m") + &policy,    "",                              "a revocation applies"),
            (more.clone(),                 "a2:m a2:n a2:o b1:m b1:n b1:o", "the mistake is gone"),
            (more.clone() + &policy,       "a2:m a2:n a2:o b1:m b1:n b1:o", "the next one holds nothing of that"),
        ]);
        #[rustfmt::skip]
        check(&[
            (old.clone() + &policy,        "",                              "there is no earlier state"),
            (more.clone() + &policy,       "",                              "nor is there one later"),
        ]);
    }
    let unparsable = "---\nkind: Budget\nmetadata: {name: p\n";
    check(&[
        (old, "a1:m", "the earlier state"),
        (more + unparsable, "a2:m", "the policy has not even a name"),
    ]);
}

#[test]
fn a_mistake_never_widens_access() {
    let with = |fields: &str, policy: &str| route("r", "m, n") + &consumer("a", "a1", fields) + policy;
    let good = resource("Budget", "old", &format!("match: {{team: x}}, {LIMIT}"));
    let typo = |name| resource("Budget", name, &format!("match: {{teams: x}}, {LIMIT}"));
    let newcomer = consumer("b", "b1", "");
    let only = |model: &str| format!("team: x, limitedTo: {{models: [{model}]}}");
    #[rustfmt::skip]
    check(&[
        (with(&only("m"), &good),                          "a1:m $old",      "the earlier state"),
        (with(&only("m"), &typo("new")) + &newcomer,       "a1:m $old",      "the budget was renamed, so it stays"),
        (with(&only("m"), &typo("newer")) + &newcomer,     "a1:m $old",      "the newcomer waits for the new name too"),
        (with("team: x", &typo("newer")),                  "a1:m $old",      "a wider limit waits"),
        (with("team: x", &good.replace("old", "new")),     "a1:m a1:n $new", "the fix applies all of it"),
        (with(&only("n"), &typo("other")),                 "a1:n $new",      "a narrower limit applies"),
    ]);

    let unmatched = good.replace("team: x", "team: xx");
    let covers_x = |revision: &Revision| {
        let budget = revision.snapshot.quota.budgets.get("default/old").unwrap();
        budget.budget.covers.matchers[0].patterns == ["x"]
    };
    let mut resources = ResourceMap::new();
    load_file(&mut resources, 1, &with("team: x", &good));
    assert!(
        covers_x(&load_file(&mut resources, 2, &with("team: x", &unmatched))),
        "a typo in the team's name"
    );
    let moved = with("team: xx", &unmatched);
    assert!(!covers_x(&load_file(&mut resources, 3, &moved)), "the team exists after all");
}

#[test]
fn a_new_invalid_policy_refuses_what_its_match_names() {
    let old = route("r", "m") + &consumer("a", "a1", "team: x") + &consumer("b", "b1", "team: y");
    let policy =
        resource("Budget", "p", "match: {team: x}, unit: requests, limit: lots, window: {every: day}");
    #[rustfmt::skip]
    check(&[
        (old.clone(),                             "a1:m b1:m", "the earlier state"),
        (old.clone() + &policy,                   "b1:m",      "only its team is refused"),
        (old + &policy.replace("team:", "teem:"), "b1:m",      "a second mistake changes nothing"),
    ]);
}
