//! A gateway with every kind of route in front of one mock upstream, shared by `matrix` and `isolation`.

pub(crate) mod socket;
pub(crate) mod upstream;

use std::net::SocketAddr;

use serde_json::Value;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, TestRequest};

use upstream::Upstream;

/// The reference of an HTTPRoute or MCPRoute to the upstream.
pub(crate) const TO_UPSTREAM: &str =
    "backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: upstream}]";
/// The only model that a rule names exactly. The others are behind wildcards.
pub(crate) const LISTED_MODEL: &str = "command-listed";

/// One backend and one rule for each provider, the HTTPRoute `/plain` and the MCPRoute `/mcp`.
pub(crate) fn routes(upstream: &Upstream) -> String {
    #[rustfmt::skip]
    let providers = [
        // backend    schema         prefix    models
        ("openai",    "OpenAI",      "v1",     "'gpt-*'"),
        ("anthropic", "Anthropic",   "v1",     "'claude-*'"),
        ("google",    "GCPVertexAI", "v1beta", "'gemini-*'"),
        ("cohere",    "Cohere",      "v2",     LISTED_MODEL),
        ("typesafe",  "TypeSafe",    "v1",     "'jev-*'"),
    ];
    let backends = providers.map(|(name, schema, prefix, _)| {
        let url = format!("http://{}/{prefix}", upstream.address);
        resource("AIServiceBackend", name, &format!("url: '{url}', apiKey: k, schema: {{name: {schema}}}"))
    });
    let rules = providers
        .map(|(name, .., models)| format!("{{models: [{models}], backendRefs: [{{name: {name}}}]}}"));
    let parent = "parentRefs: [{name: tollgate}]";
    let plain = format!("{parent}, rules: [{{matches: [{{path: {{value: /plain}}}}], {TO_UPSTREAM}}}]");
    [
        GATEWAY,
        &backends.concat(),
        &backend("upstream", upstream.address),
        &resource("AIGatewayRoute", "models", &format!("{parent}, rules: [{}]", rules.join(", "))),
        &resource("HTTPRoute", "plain", &plain),
        &resource("MCPRoute", "tools", &format!("{parent}, {TO_UPSTREAM}")),
    ]
    .concat()
}

/// `spec` is in YAML's flow style, without its braces.
pub(crate) fn resource(kind: &str, name: &str, spec: &str) -> String {
    format!("---\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

pub(crate) fn backend(name: &str, address: SocketAddr) -> String {
    let ip = address.ip();
    let port = address.port();
    resource("Backend", name, &format!("endpoints: [{{ip: {{address: {ip}, port: {port}}}}}]"))
}

/// A Consumer whose key is `sk-NAME`. `fields` are further fields of its spec.
pub(crate) fn consumer(name: &str, fields: &str) -> String {
    resource("Consumer", name, &format!("apiKeys: [{{key: sk-{name}}}], {fields}"))
}

pub(crate) fn post(path: &str, body: &Value) -> TestRequest {
    TestRequest::post(path, body.to_string())
}

/// Adds the key `sk-NAME`.
pub(crate) fn signed(name: &str, request: TestRequest) -> TestRequest {
    request.header("authorization", &format!("Bearer sk-{name}"))
}

pub(crate) fn upload(content: &str) -> TestRequest {
    form("/v1/files", &[("purpose", "user_data")], ("file", content.as_bytes()))
}

/// Returns the ID of the object that a request creates.
pub(crate) async fn create(gateway: &Gateway, name: &str, request: TestRequest) -> String {
    gateway.send(&signed(name, request)).await.expect(200).json()["id"].as_str().unwrap().to_owned()
}
