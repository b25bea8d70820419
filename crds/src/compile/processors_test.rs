//! Tests which policy a request gets, and which policies disable their targets.

use http::HeaderMap;

use crate::{Problem, Snapshot, compile, parse};

const BASE: &str = "
kind: Gateway
metadata: {name: g}
spec:
  gatewayClassName: c
  listeners: [{name: first, protocol: HTTP, port: 1975}, {name: second, protocol: HTTP, port: 1976}]
---
kind: AIServiceBackend
metadata: {name: b}
spec: {schema: {name: OpenAI}, backendRef: {group: tollgate.dev, kind: Host, name: '127.0.0.1:9000'}}
---
kind: Backend
metadata: {name: p}
spec: {endpoints: [{ip: {address: 127.0.0.1, port: 9002}}]}
---
kind: AIGatewayRoute
metadata: {name: r}
spec:
  parentRefs: [{name: g}]
  rules: [{name: one, models: [one], backendRefs: [{name: b}]}, {models: [two], backendRefs: [{name: b}]}]
---
kind: AIGatewayRoute
metadata: {name: other}
spec: {parentRefs: [{name: g}], rules: [{models: [other], backendRefs: [{name: b}]}]}
";
const SERVICE: &str = "backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: p}]";
const ROUTE: &str = "kind: HTTPRoute, name: r";

/// `SERVICE` in `fields` stands for the reference to the processor.
fn policy(name: &str, target: &str, fields: &str) -> String {
    let target = format!("targetRefs: [{{group: gateway.networking.k8s.io, {target}}}]");
    let fields = fields.replace("SERVICE", SERVICE);
    format!("---\nkind: EnvoyExtensionPolicy\nmetadata: {{name: {name}}}\nspec: {{{target}, {fields}}}\n")
}

fn compiled(policies: &str) -> (Snapshot, Vec<Problem>) {
    let (loaded, mut problems) = parse("in.yaml", &(BASE.to_owned() + policies), &|_| None);
    let (snapshot, more) = compile(&loaded);
    problems.extend(more);
    (snapshot, problems)
}

#[test]
fn the_most_specific_policy_applies() {
    let processor = "extProc: [{SERVICE, processingMode: {request: {}}, shadowMode: false}]";
    let policies = [
        policy("gateway", "kind: Gateway, name: g", processor),
        policy("listener", "kind: Gateway, name: g, sectionName: second", processor),
        policy("route", ROUTE, processor),
        policy("exemption", "kind: HTTPRoute, name: r, sectionName: one", ""),
    ];
    let (snapshot, problems) = compiled(&policies.concat());
    assert_eq!(problems, []);
    #[rustfmt::skip]
    let rows = [
        (0, "one",     None),
        (1, "two",     Some("route")),
        (0, "other",   Some("gateway")),
        (1, "other",   Some("listener")),
        (0, "unknown", Some("gateway")),
    ];
    for (listener, model, expected) in rows {
        let rule = snapshot.routes.find(listener, "localhost", model, &HeaderMap::new());
        let policy = snapshot.processors.find(Some(listener), rule.map(AsRef::as_ref));
        assert_eq!(
            policy.map(|policy| policy.name.name.as_str()),
            expected,
            "{model} at listener {listener}"
        );
    }
    assert!(compiled(&policies[3]).0.processors.is_empty());
}

#[test]
fn what_cannot_be_applied_disables_the_targets_and_is_named() {
    let with_mode = |mode: &str| format!("extProc: [{{SERVICE, processingMode: {{{mode}}}}}]");
    let with = |field: &str| format!("extProc: [{{SERVICE, processingMode: {{request: {{}}}}, {field}}}]");
    #[rustfmt::skip]
    let rows = [
        ("wasm: [{name: w}]".to_owned(),                      "wasm is not supported"),
        ("lua: [{inline: x}]".to_owned(),                     "lua is not supported"),
        ("extproc: [{}]".to_owned(),                          "extproc is not supported"),
        (with_mode("request: {body: Streamed}"),              "request.body"),
        (with_mode("request: {body: BufferedPartial}"),       "request.body"),
        (with_mode("response: {body: FullDuplexStreamed}"),   "response.body"),
        (with_mode("request: {attributes: [request.path]}"),  "attributes is not supported"),
        (with_mode("reqest: {}"),                             "reqest is not supported"),
        (with_mode(""),                                       "sent nothing"),
        (with("shadowMode: true"),                            "shadowMode is not supported"),
        (with("metadata: {writableNamespaces: [a]}"),         "metadata is not supported"),
        (with("messageTimeout: 0s"),                          "messageTimeout"),
        (with("failOpen: maybe"),                             "failOpen"),
        (with_mode("request: {}").replace("SERVICE", "backendRefs: []"), "a Service or Backend"),
    ];
    let is_served =
        |snapshot: &Snapshot, model| snapshot.routes.find(0, "localhost", model, &HeaderMap::new()).is_some();
    for (fields, reason) in rows {
        let (snapshot, problems) = compiled(&policy("p", ROUTE, &fields));
        assert!(
            problems.iter().any(|problem| problem.to_string().contains(reason)),
            "{fields}: {problems:?}"
        );
        assert_eq!((is_served(&snapshot, "one"), is_served(&snapshot, "other")), (false, true), "{fields}");

        let (snapshot, _) = compiled(&policy("ai-eg-eep-g", ROUTE, &fields));
        assert!(
            is_served(&snapshot, "one") && snapshot.processors.is_empty(),
            "a generated policy with {fields}"
        );
    }
}
