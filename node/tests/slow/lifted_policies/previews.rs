//! What a preview says about each kind of change, and that harmless changes name no policy.

use serde_json::Value;
use tollgate_admin_types::resources::WRITTEN_MEDIA_TYPE;
use tollgate_crds::Loaded;
use tollgate_harness::{Gateway, TestRequest};

use crate::every_route::{backend, consumer, resource};

const TO_OWN: &str = "backendRefs: [{name: own}]";
const LIMITED_KEY: &str = "{name: one, key: sk-one, limitedTo: {models: [small]}}";

fn route(name: &str, rules: &str) -> String {
    resource("AIGatewayRoute", name, &format!("rules: [{rules}]"))
}

fn budget(name: &str, fields: &str) -> String {
    resource("Budget", name, &format!("unit: requests, limit: 9, window: {{every: day}}, {fields}"))
}

fn ann(fields: &str) -> String {
    resource("Consumer", "ann", &format!("user: ann, {fields}, apiKeys: [{{key: sk-ann}}]"))
}

fn http_route(name: &str, path: &str) -> String {
    let to = "backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: web}]";
    resource("HTTPRoute", name, &format!("rules: [{{matches: [{{path: {path}}}], {to}}}]"))
}

fn configuration() -> String {
    let provider = |name| resource("AIServiceBackend", name, "url: 'http://127.0.0.1:1/v1'");
    let target =
        |name| format!("targetRefs: [{{group: gateway.networking.k8s.io, kind: HTTPRoute, name: {name}}}]");
    let office = "authorization: {defaultAction: Deny, rules: [{action: Allow, principal: {clientCIDRs: [10.0.0.0/8]}}]}";
    let rate = "rateLimit: {global: {rules: [{limit: {requests: 9, unit: Hour}}]}}";
    [
        provider("own"),
        provider("other"),
        backend("web", "127.0.0.1:1".parse().unwrap()),
        route("main", &format!("{{models: ['gpt-*', small, metered], {TO_OWN}}}")),
        route("second", "{models: [elsewhere], backendRefs: [{name: other}]}"),
        http_route("site", "{value: /site}"),
        budget("of-route", "match: {routes: [main]}"),
        budget("of-model", "match: {models: [gpt-large]}"),
        budget("of-teams", "match: {team: '*s*'}"),
        budget("per-model", "match: {models: [metered, again]}, per: [model]"),
        budget("per-key", "per: [apiKey]"),
        resource(
            "Guardrail",
            "of-label",
            "match: {labels: {tier: gold}}, rules: [{name: mail, detect: [email]}]",
        ),
        resource("Capacity", "of-backend", "match: {backends: [own]}, limits: {concurrency: 9}"),
        resource("SecurityPolicy", "office", &format!("{}, {office}", target("site"))),
        resource("BackendTrafficPolicy", "rate", &format!("{}, {rate}", target("second"))),
        resource("Team", "ads", "labels: {tier: gold}, limitedTo: {models: [small, 'cheap-*']}"),
        ann("team: ads, limitedTo: {addresses: [10.0.0.0/8]}"),
        resource("Consumer", "bot", &format!("apiKeys: [{LIMITED_KEY}]")),
    ]
    .concat()
}

/// A change, the policies that it lifts, and a description.
#[rustfmt::skip]
fn changes() -> Vec<(String, &'static [&'static str], &'static str)> {
    let main_with = |rule: &str| route("main", &format!("{{models: ['gpt-*', small, metered], {TO_OWN}}}, {rule}"));
    let alias = |name: &str, model: &str| format!("{{models: [{name}], backendRefs: [{{name: own, model: {model}}}]}}");
    let in_office = "team: ads, limitedTo: {addresses: [10.0.0.0/8]}";
    let by_header = format!("{{matches: [{{headers: [{{name: x-beta, value: 'yes'}}]}}], {TO_OWN}}}");
    let second_key = format!("apiKeys: [{LIMITED_KEY}, {{name: two, key: sk-two}}]");
    let renamed_key = format!("apiKeys: [{}]", LIMITED_KEY.replace("name: one", "name: renamed"));
    let mutation = r#"bodyMutation: {set: [{path: model, value: '"gpt-large"'}]}"#;
    vec![
        (main_with(&format!("{{models: [new], {TO_OWN}}}")), &[], "a model in its provider's route"),
        (main_with(&alias("fast", "small")), &[], "an alias in its model's route"),
        (budget("of-teams", "match: {team: '*'}"), &[], "a wider match"),
        (ann("team: ads, limitedTo: {addresses: [10.1.0.0/16]}"), &[], "a smaller network"),
        (consumer("bob", ""), &[], "a new consumer extends nobody"),
        (route("new", &format!("{{models: [new], {TO_OWN}}}")), &["Budget of-route"], "a model in a new route"),
        (route("new", &format!("{{models: [gpt-small], {TO_OWN}}}")), &["Budget of-route"], "a name out of a wildcard"),
        (route("new", &by_header), &["BackendTrafficPolicy rate", "Budget of-route"], "a header takes all models"),
        (main_with(&alias("big", "gpt-large")), &["Budget of-model"], "an alias for a model behind a wildcard"),
        (main_with(&alias("cheap-1", "gpt-tiny")), &["Team ads"], "an alias that a team's pattern allows"),
        (route("new", "{models: [more], backendRefs: [{name: other}]}"), &["BackendTrafficPolicy rate"], "Envoy's"),
        (http_route("new", "{type: Exact, value: /site/admin}"), &["SecurityPolicy office"], "a longer path"),
        (budget("of-teams", "match: {team: ads}"), &["Budget of-teams"], "a narrower match"),
        (budget("of-model", "match: {models: [gpt-large]}, enforcement: shadow"), &["Budget of-model"], "shadow"),
        (resource("Capacity", "of-backend", "match: {backends: [other]}, limits: {concurrency: 9}"), &["Capacity of-backend"], "moved"),
        (resource("Team", "ads", "limitedTo: {models: [small]}"), &["Guardrail of-label"], "a team without its label"),
        (ann("team: ads"), &["Consumer ann"], "no address limit"),
        (ann(&in_office.replace("ads", "search")), &["Guardrail of-label", "Team ads"], "another team"),
        (resource("Consumer", "bot", &second_key), &["The limitedTo of the other keys of Consumer bot"], "a second key"),
        (consumer("bob", "user: ann, team: ads"), &["Consumer ann"], "a second consumer of a user"),
        (main_with("{models: ['own/*'], backendRefs: [{name: own, model: '*'}]}"), &["Budget of-model", "Budget per-model"], "a prefix"),
        (route("new", "{models: [twin], backendRefs: [{name: other, model: gpt-large}]}"), &["BackendTrafficPolicy rate", "Budget of-model"], "a twin"),
        (main_with(&format!("{{models: [new], backendRefs: [{{name: own, {mutation}}}]}}")), &["Budget of-model"], "a mutation"),
        (main_with(&alias("again", "metered")), &["Budget per-model"], "an alias has a bucket of its own"),
        (resource("Consumer", "bot", &renamed_key), &["Budget per-key"], "so has a renamed key"),
        (resource("Consumer", "bot", &format!("team: Ads, apiKeys: [{LIMITED_KEY}]")), &["Team ads"], "an edited team"),
        (consumer("bob", "team: Ads"), &["Team ads"], "a team in another case"),
    ]
}

async fn apply(gateway: &Gateway, query: &str, manifest: &str) -> Value {
    let (loaded, _problems) = tollgate_crds::parse("test.yaml", manifest, &|_| None);
    let sources: Vec<_> = loaded.iter().map(Loaded::source).collect();
    let request = TestRequest::post(&format!("/v1/resources{query}"), serde_json::to_vec(&sources).unwrap());
    gateway.admin.send(&request.header("content-type", WRITTEN_MEDIA_TYPE)).await.expect(200).json()
}

#[tokio::test]
async fn a_preview_names_exactly_the_policies_that_a_change_lifts() {
    let gateway = Gateway::start("").await;
    apply(&gateway, "", &configuration()).await;
    for (manifest, expected, why) in changes() {
        let effects = apply(&gateway, "?dry-run=true", &manifest).await["effects"].take();
        let lifted = effects["lifted_policies"].as_array().unwrap().iter();
        let mut names: Vec<&str> = lifted.map(|one| one["policy"].as_str().unwrap()).collect();
        names.sort_unstable();
        let summary = effects["summary"].to_string();
        assert!(
            names.iter().all(|name| summary.contains(&format!("{name} would not apply to "))),
            "{why}: {summary}"
        );
        let names: Vec<String> = names.iter().map(|name| name.replace("default/", "")).collect();
        assert_eq!(names, expected, "{why}: {summary}");
    }
}

#[tokio::test]
async fn a_stored_change_warns_only_of_policies_that_it_does_not_edit() {
    let gateway = Gateway::start("").await;
    apply(&gateway, "", &configuration()).await;
    let change =
        route("new", &format!("{{models: [new], {TO_OWN}}}")) + &budget("of-teams", "match: {team: ads}");
    let warnings = apply(&gateway, "", &change).await["warnings"].take();
    assert_eq!(
        warnings,
        serde_json::json!(["Budget default/of-route does not apply to the model new at default/own."])
    );
}

#[tokio::test]
async fn each_of_many_lifted_policies_is_named() {
    let gateway = Gateway::start("").await;
    let names: Vec<String> = (10..60).map(|number| format!("many-{number}")).collect();
    let budgets: Vec<String> = names.iter().map(|name| budget(name, "match: {routes: [main]}")).collect();
    apply(&gateway, "", &(configuration() + &budgets.concat())).await;
    let warnings =
        apply(&gateway, "", &route("new", &format!("{{models: [new], {TO_OWN}}}"))).await["warnings"]
            .to_string();
    assert!(names.iter().all(|name| warnings.contains(name)), "{warnings}");
}
