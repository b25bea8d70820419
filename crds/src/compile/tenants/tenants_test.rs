//! Compiles a platform's resources together with newer ones of tenants, and checks who gets each request.

use http::{HeaderMap, Method};

use crate::compile::{CompileSettings, compile_with};
use crate::load::{API_SERVER, parse_as_is};
use crate::problem::Problem;
use crate::snapshot::{HttpMatchInput, InboundPort, Protocol, Snapshot};

const NODE_PORT: u16 = 1975;

/// An object from the API server. Those in `default` are the oldest, followed by those in `old`.
fn object(kind: &str, name: &str, spec: &str) -> String {
    let (namespace, name) = name.split_once('/').unwrap();
    let known = crate::kinds().iter().find(|known| known.kind == kind).unwrap();
    let year = 2020 + ["default", "old"].iter().position(|older| *older == namespace).unwrap_or(2);
    format!(
        "---\napiVersion: {}/{}\nkind: {kind}\nmetadata: {{namespace: {namespace}, name: {name}, \
         creationTimestamp: '{year}-01-01T00:00:00Z'}}\nspec: {{{spec}}}\n",
        known.group, known.versions[0]
    )
}

fn gateway(name: &str, listener: &str) -> String {
    let allowed = "allowedRoutes: {namespaces: {from: All}}";
    object(
        "Gateway",
        name,
        &format!("gatewayClassName: a, listeners: [{{name: a, protocol: HTTP, {allowed}, {listener}}}]"),
    )
}

/// A backend and a route for `model` on the Gateway `default/front`.
fn route(namespace: &str, model: &str, fields: &str) -> String {
    let backend =
        "schema: {name: OpenAI}, backendRef: {group: tollgate.dev, kind: Host, name: '127.0.0.1:1'}";
    let header = format!("{{name: x-ai-eg-model, {model}}}");
    let rules = format!("rules: [{{matches: [{{headers: [{header}]}}], backendRefs: [{{name: b}}]}}]");
    object("AIServiceBackend", &format!("{namespace}/b"), backend)
        + &object("AIGatewayRoute", &format!("{namespace}/r"), &format!("{PARENT}, {rules}, {fields}"))
}

const PARENT: &str = "parentRefs: [{namespace: default, name: front}]";

fn compile(text: &str, platform: &[&str]) -> (Snapshot, Vec<Problem>) {
    let (loaded, problems) = parse_as_is(API_SERVER, text);
    assert_eq!(problems, []);
    let platform_namespaces = platform.iter().map(|name| (*name).to_owned()).collect();
    compile_with(
        &loaded,
        &CompileSettings {
            platform_namespaces,
            client_port: Some(NODE_PORT),
            reserved_ports: vec![1064],
            gateway_ports: None,
        },
    )
}

fn rejected(problems: &[Problem]) -> Vec<&str> {
    problems.iter().map(|problem| &*problem.resource).collect()
}

#[test]
fn a_newer_gateway_takes_no_clients_from_another_namespace() {
    #[rustfmt::skip]
    let rows = [
        // the platform   the newer listener              serves a.test  is rejected
        (&["default"][..], "port: 1975",                   "default",     true),   // the node's listen address
        (&[],              "port: 1975",                   "default",     true),
        (&["default"],     "port: 80, hostname: a.test",   "default",     true),
        (&["default"],     "port: 81, hostname: a.test",   "default",     false),  // reachable at its own port
        (&[],              "port: 80, hostname: a.test",   "apps",        false),  // as Gateway API specifies
        (&[],              "port: 1064",                   "default",     true),   // the admin port
    ];
    for (platform, listener, owner, is_rejected) in rows {
        let (snapshot, problems) =
            compile(&(gateway("apps/front", listener) + &gateway("default/front", "port: 80")), platform);
        let inbound = InboundPort { port: NODE_PORT, protocol: Protocol::Http, is_node_address: true };
        let serving = &snapshot.listeners[snapshot.find_listener(inbound, "a.test").unwrap()];
        assert_eq!(serving.gateway.namespace, owner, "{platform:?} {listener}");
        assert_eq!(rejected(&problems), &["Gateway apps/front"][..usize::from(is_rejected)], "{listener}");
    }
}

#[test]
fn a_more_specific_route_of_a_tenant_takes_no_model() {
    let exact = "value: m";
    let any = "type: RegularExpression, value: '.*'";
    #[rustfmt::skip]
    let rows = [
        // older route         newer route    its other fields        serves m
        (("default", exact),   exact,         "hostnames: [a.test]",  "default"),
        (("default", any),     exact,         "",                     "default"),
        (("old", exact),       any,           "hostnames: [a.test]",  "old"),
        (("old", "value: n"),  exact,         "hostnames: [a.test]",  "apps"),
    ];
    for ((namespace, older), newer, fields, owner) in rows {
        let text = gateway("default/front", "port: 80")
            + &route("apps", newer, fields)
            + &route(namespace, older, "");
        let (snapshot, problems) = compile(&text, &["default"]);
        assert_eq!(snapshot.routes.find(0, "a.test", "m", &HeaderMap::new()).unwrap().route.namespace, owner);
        assert_eq!(
            rejected(&problems),
            &["AIGatewayRoute apps/r"][..usize::from(owner != "apps")],
            "{older} {newer}"
        );
    }
}

#[test]
fn a_longer_path_of_a_tenant_takes_no_requests() {
    let route = |name: &str, path: &str| {
        let redirect = "filters: [{type: RequestRedirect, requestRedirect: {hostname: b.test}}]";
        object(
            "HTTPRoute",
            name,
            &format!("{PARENT}, rules: [{{matches: [{{path: {{value: {path}}}}}], {redirect}}}]"),
        )
    };
    for (older, owner) in [("/docs", "default"), ("/doc", "apps")] {
        let text =
            gateway("default/front", "port: 80") + &route("default/r", older) + &route("apps/r", "/docs/a");
        let snapshot = compile(&text, &["default"]).0;
        let headers = &HeaderMap::new();
        let request = HttpMatchInput {
            listener_id: 0,
            host: "a",
            method: &Method::GET,
            path: "/docs/a",
            query: "",
            headers,
        };
        assert_eq!(snapshot.http.find(&request).unwrap().rule.rule.route.namespace, owner);
    }
}

#[test]
fn a_tenant_prices_only_its_own_backends() {
    let prices = object("PriceList", "apps/p", "builtIn: Drop, prices: [{models: ['*'], perRequest: '9'}]");
    let text = gateway("default/front", "port: 80")
        + &route("default", "value: m", "")
        + &route("apps", "value: n", "")
        + &prices;
    for (platform, expected) in [(&["default"][..], ["apps/p", "built-in"]), (&[], ["apps/p", "apps/p"])] {
        let (snapshot, _) = compile(&text, platform);
        let list = |backend: &std::sync::Arc<_>| {
            let version = &snapshot.quota.prices.find(backend, "gpt-4o", 20_000).unwrap().version;
            if version.starts_with("apps/p") { "apps/p" } else { "built-in" }
        };
        assert_eq!(snapshot.backends.iter().map(list).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_tenant_cannot_use_the_cloud_identity_of_the_nodes() {
    let target = "targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: b}]";
    let all = [
        "AWSCredentials, awsCredentials: {region: a}",
        "AzureCredentials, azureCredentials: {clientID: a, tenantID: a}",
        "GCPCredentials, gcpCredentials: {projectName: a, region: a}",
    ];
    for (credentials, platform) in all.iter().flat_map(|one| [(one, "default"), (one, "apps")]) {
        let policy = object("BackendSecurityPolicy", "apps/p", &format!("{target}, type: {credentials}"));
        let (_, problems) = compile(
            &(gateway("default/front", "port: 80") + &route("apps", "value: m", "") + &policy),
            &[platform],
        );
        let is_refused = problems.iter().any(|problem| problem.expected == super::OWN_CREDENTIALS);
        assert_eq!(is_refused, platform == "default", "{credentials}: {problems:?}");
    }
}

#[test]
fn the_older_consumer_keeps_its_key_and_shared_scopes_are_reported() {
    let key = "apiKeys: [{name: k, hash: 'sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad'}]";
    let text = object("Consumer", "apps/c", key) + &object("Consumer", "old/c", key);
    for (platform, owner, warnings) in [(&[][..], "old", 2), (&["default"], "old", 0), (&["apps"], "apps", 0)]
    {
        let (snapshot, problems) = compile(&text, platform);
        assert_eq!(snapshot.consumers.find(b"abc", 0).unwrap().consumer.name.namespace, owner);
        assert_eq!(
            problems.iter().filter(|problem| problem.expected.contains("platformNamespaces")).count(),
            warnings
        );
    }
}

#[test]
fn a_policy_reports_the_key_that_its_secret_lacks() {
    let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {api-key: a}\n";
    let target = "targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: b}]";
    let policy = object(
        "BackendSecurityPolicy",
        "default/p",
        &format!("{target}, type: APIKey, apiKey: {{secretRef: {{name: s}}}}"),
    );
    let (_, problems) = compile(&(route("default", "value: m", "") + secret + &policy), &[]);
    let of_policy =
        problems.iter().find(|problem| problem.resource.starts_with("BackendSecurityPolicy")).unwrap();
    assert!(of_policy.expected.contains("apiKey"), "{of_policy}");
}

#[test]
fn only_the_platform_can_ask_users_to_sign_in_to_an_mcp_server() {
    let sign_in = "issuer: 'https://a.test', clientID: a, url: 'https://b.test', roles: [{role: member}]";
    let server = "{name: b, group: gateway.envoyproxy.io, kind: Backend, securityPolicy: {userSignIn: {}}}";
    let tools = |namespace: &str| {
        let route = format!("{PARENT}, path: /{namespace}, backendRefs: [{server}]");
        object("Backend", &format!("{namespace}/b"), "endpoints: [{fqdn: {hostname: c.test, port: 80}}]")
            + &object("MCPRoute", &format!("{namespace}/tools"), &route)
    };
    let text = gateway("default/front", "port: 80")
        + &object("SignIn", "default/company", sign_in)
        + &tools("default")
        + &tools("apps");
    let (snapshot, problems) = compile(&text, &["default"]);
    assert_eq!(rejected(&problems), ["MCPRoute apps/tools"]);
    let servers = snapshot.http.user_sign_ins().map(|server| format!("{} {}", server.name, server.resource));
    assert_eq!(servers.collect::<Vec<_>>(), ["default/b http://c.test/mcp"]);
}
