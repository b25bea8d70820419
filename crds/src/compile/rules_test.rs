//! Tests how route rules are matched and applied to requests.

use http::HeaderMap;

use crate::{Problem, Rule, Snapshot, compile, parse};

const BASE: &str = "
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: tollgate.dev/gateway}
---
kind: Gateway
metadata: {name: g}
spec: {gatewayClassName: c, listeners: [{name: http, protocol: HTTP, port: 1975}]}
---
kind: AIServiceBackend
metadata: {name: b}
spec: {schema: {name: OpenAI}, backendRef: {group: tollgate.dev, kind: Host, name: '127.0.0.1:9000'}}
";

/// Compiles one route for each list of rules.
fn compiled(routes: &[&str]) -> (Snapshot, Vec<Problem>) {
    let routes = routes.iter().enumerate().map(|(index, rules)| {
        format!("---\nkind: AIGatewayRoute\nmetadata: {{name: r{index}}}\nspec: {{parentRefs: [{{name: g}}], rules: [{rules}]}}\n")
    });
    let (loaded, problems) =
        parse("in.yaml", &routes.fold(BASE.to_owned(), |all, one| all + &one), &|_| None);
    assert_eq!(problems, []);
    compile(&loaded)
}

fn rule_for<'a>(snapshot: &'a Snapshot, model: &str) -> &'a Rule {
    let headers = HeaderMap::from_iter([("x-team".parse().unwrap(), "a".parse().unwrap())]);
    snapshot.routes.find(0, "localhost", model, &headers).unwrap()
}

fn models(pattern: &str) -> String {
    format!("models: ['{pattern}']")
}

fn regex(pattern: &str) -> String {
    format!("matches: [{{headers: [{{name: x-ai-eg-model, type: RegularExpression, value: '{pattern}'}}]}}]")
}

#[test]
fn the_most_specific_model_wins_and_header_matches_keep_their_order() {
    let exact = || "matches: [{headers: [{name: x-ai-eg-model, value: house-4.1}]}]".to_owned();
    let team = || "matches: [{headers: [{name: x-team, value: a}]}]".to_owned();
    #[rustfmt::skip]
    let rows = [
        // first               second                  winner
        (models("*"),          models("house-*"),      1),
        (models("*"),          models("house-4.1"),    1),
        (models("house-*"),    models("house-4.*"),    1),
        (models("house-4.*"),  models("house-*"),      0),
        (models("house-4.1*"), models("house-4.1"),    1),
        (models("*house-*"),   models("house-*"),      1), // fewer wildcards
        (models("hou*"),       models("*4.1"),         0), // a tie
        (models("*"),          models("other-*"),      0), // specific, but no match
        (models("*"),          exact(),                1),
        (models("*"),          regex("(house|x)-.+"),  1),
        (regex(".+"),          models("house-*"),      1),
        (regex(".*"),          exact(),                0), // Gateway API's order
        (regex(".*"),          regex("house-.*"),      0),
        (team(),               models("house-4.1"),    0), // not a match on the model
        (models("*"),          team(),                 1), // any condition is narrower than none
    ];
    for (first, second, winner) in rows {
        let [first, second] = [first, second].map(|matches| format!("{{{matches}}}"));
        for (snapshot, _) in [compiled(&[&format!("{first}, {second}")]), compiled(&[&first, &second])] {
            assert_eq!(rule_for(&snapshot, "house-4.1").index, winner, "{first} before {second}");
        }
    }
}

#[test]
fn a_star_in_the_backends_model_is_what_the_wildcard_matched() {
    let several = || "models: ['*', 'a/*', a/exact]".to_owned();
    #[rustfmt::skip]
    let rows = [
        // rule                  model             requested          sent
        (models("openai/*"),     "*",              "openai/gpt-4.1",  "gpt-4.1"),
        (models("v1.*"),         "*",              "v1.x/y",          "x/y"),
        (models("aws/*"),        "us.*-v1:0",      "aws/nova",        "us.nova-v1:0"),
        (models("*/*"),          "*:*",            "a/b/c",           "a:b/c"),
        (models("a/*"),          "*",              "a/$1*",           "$1*"),     // the client's text stays text
        (models("a/*"),          "fixed",          "a/b",             "fixed"),
        (several(),              "*",              "a/b",             "b"),       // the most specific pattern
        (several(),              "x-*",            "a/exact",         "x-a/exact"),
        (regex("(a|b)/.+"),      "*",              "b/c",             "c"),
        (regex("a/.*|b/.*"),     "*",              "b/c",             "c"),
    ];
    for (matches, model, requested, sent) in rows {
        let (snapshot, _) =
            compiled(&[&format!("{{{matches}, backendRefs: [{{name: b, model: '{model}'}}]}}")]);
        assert_eq!(rule_for(&snapshot, requested).candidates[0].model(requested), sent, "{matches}");
    }
}

#[test]
fn default_timeouts_never_shorten_explicit_ones() {
    #[rustfmt::skip]
    let rows = [
        // written                          request, attempt, idle, headers in seconds; 0 is none
        ("",                                [ 0,  600,  600, 60]),
        ("timeouts: {}",                    [ 0,  600,  600, 60]),
        ("timeouts: {request: 30s}",        [30,    0,    0,  0]),
        ("timeouts: {request: 0s}",         [ 0,    0,    0,  0]),
        ("timeouts: {backendRequest: 2m}",  [ 0,  120,  600,  0]),
        ("timeouts: {backendRequest: 1h}",  [ 0, 3600, 3600,  0]),
        ("streamIdleTimeout: 5s",           [ 0,  600,    5,  0]),
        ("streamIdleTimeout: 0s",           [ 0,    0,    0,  0]),
    ];
    for (written, expected) in rows {
        let (snapshot, problems) = compiled(&[&format!("{{backendRefs: [{{name: b}}], {written}}}")]);
        let rule = rule_for(&snapshot, "m");
        let timeouts = [
            rule.request_timeout,
            rule.attempt_timeout,
            rule.stream_idle_timeout,
            rule.retry_policy.headers_timeout,
        ];
        assert_eq!(
            (timeouts.map(|one| one.unwrap_or_default().as_secs()), problems),
            (expected, vec![]),
            "{written}"
        );
    }
}

#[test]
fn a_context_window_fallback_needs_an_ordinary_backend() {
    let (_, problems) = compiled(&["{backendRefs: [{name: b, contextWindowFallback: true}]}"]);
    assert_eq!(problems[0].field, "spec.rules[0].backendRefs");
}

#[test]
fn the_models_of_a_rejected_route_do_not_fall_to_a_broader_rule() {
    let route = |kind: &str, name: &str, rule: &str| {
        format!(
            "---\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{parentRefs: [{{name: g}}], rules: [{{{rule}}}]}}\n"
        )
    };
    let public = route("AIGatewayRoute", "public", "models: ['*', house-open]");
    for private in [
        route("AiGatewayRoute", "private", "models: ['house-*']"),
        route("AIGatewayRoute", "private", "models: ['house-*', '*'], backendRef: []"),
        route("AIGatewayRoute", "No_Name", "models: 'house-*'"),
        route("AIGatewayRoute", "private", "model: ['house-*']"),
        route("AIGatewayRoute", "private", "Models: ['house-*']"),
        route("AIGatewayRoute", "private", "models: ['house-*']").replace("{name: g}", "{name: typo}"),
    ] {
        let (snapshot, _) = compile(&parse("in.yaml", &[BASE, &public, &private].concat(), &|_| None).0);
        let is_served = |model| snapshot.routes.find(0, "localhost", model, &HeaderMap::new()).is_some();
        assert_eq!(["house-a", "house-open", "gpt-5"].map(is_served), [false, true, true], "{private}");
    }
}
