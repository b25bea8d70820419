//! A web page of another origin cannot use a gateway, unless a policy or a key admits it.

use serde_json::json;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{openai, route, rule};
use tollgate_harness::mock::Mock;
use tollgate_harness::{Gateway, TestRequest};

use super::{consumer, provider, routes};
use crate::every_route::{backend, resource};

type Headers<'a> = &'a [(&'a str, &'a str)];

const FOREIGN: Headers<'_> = &[("origin", "https://other.example")];
const REBOUND: Headers<'_> = &[("host", "other.example:1975"), ("origin", "http://other.example:1975")];

/// A gateway on which every entry point leads to `provider`. It trusts `X-Forwarded-For`.
async fn start(provider: &Mock, resources: &str) -> Gateway {
    let to_app = "backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: app}]";
    let add_key =
        "{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: x-api-key, value: secret}]}}";
    let rules = format!(
        "{{matches: [{{path: {{value: /plain}}}}], {to_app}}}, \
         {{matches: [{{path: {{value: /paid}}}}], filters: [{add_key}], {to_app}}}"
    );
    let manifest = routes(provider)
        + &backend("app", provider.address)
        + &resource("HTTPRoute", "app", &format!("parentRefs: [{{name: tollgate}}], rules: [{rules}]"))
        + &resource("MCPRoute", "tools", &format!("parentRefs: [{{name: tollgate}}], {to_app}"))
        + resources;
    let arguments = &["--trusted-proxy", "127.0.0.1/32"];
    Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await
}

fn policy(spec: &str) -> String {
    let target = "targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: tollgate}]";
    resource("SecurityPolicy", "pages", &format!("{target}, {spec}"))
}

/// One request for each entry point, with its status if it is served.
fn entry_points() -> Vec<(TestRequest, u16)> {
    let handshake = TestRequest::get("/v1/responses")
        .header("connection", "Upgrade")
        .header("upgrade", "websocket")
        .header("sec-websocket-version", "13")
        .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
    vec![
        (TestRequest::chat("gpt").header("content-type", "text/plain"), 200),
        (TestRequest::get("/v1/models"), 200),
        (TestRequest::get("/v1/files"), 200),
        (TestRequest::post("/plain", "{}"), 200),
        (TestRequest::post("/paid", "{}"), 200),
        (handshake, 101),
        (ping(), 200),
    ]
}

fn ping() -> TestRequest {
    TestRequest::post("/mcp", json!({"jsonrpc": "2.0", "id": 1, "method": "ping"}).to_string())
}

async fn status(gateway: &Gateway, request: &TestRequest, headers: Headers<'_>) -> u16 {
    let request = headers.iter().fold(request.clone(), |request, (name, value)| request.header(name, value));
    gateway.client.open(&request).await.head.status.as_u16()
}

#[tokio::test]
async fn every_entry_point_refuses_the_same_pages() {
    let provider = provider().await;
    let gateway = start(&provider, "").await;
    let cross_site = ("sec-fetch-site", "cross-site");
    #[rustfmt::skip]
    let rows: [(Headers<'_>, bool, &str); 17] = [
        (FOREIGN,                                                                 false, "another site"),
        (&[("origin", "null")],                                                   false, "a sandboxed frame"),
        (&[("origin", "file://")],                                                false, "a downloaded page"),
        (&[("origin", "http://localhost.other.example")],                         false, "a name that looks local"),
        (REBOUND,                                                                 false, "DNS rebinding"),
        (&[("host", "app.example"), ("origin", "https://app.example:8443")],      false, "another port"),
        (&[cross_site, ("sec-fetch-mode", "no-cors"), ("sec-fetch-dest", "image")], false, "an image has no origin"),
        (&[],                                                                     true,  "a program"),
        (&[("host", "gateway.example")],                                          true,  "a program that uses a name"),
        (&[("host", "192.0.2.7:1975"), ("origin", "http://192.0.2.7:1975")],    true,  "the gateway's own page"),
        (&[("origin", "http://localhost:5173")],                                  true,  "a page from this machine"),
        (&[("origin", "app://obsidian.md")],                                      true,  "a desktop app"),
        (&[cross_site, ("sec-fetch-mode", "cors")],                               true,  "a desktop app without an origin"),
        (&[cross_site, ("sec-fetch-mode", "navigate"), ("sec-fetch-dest", "document")], true, "a link"),
        (&[("host", "app.example"), ("origin", "https://app.example")],           true,  "behind a local TLS proxy"),
        (&[("origin", "https://app.example"), ("sec-fetch-site", "same-origin")], true,  "a proxy that rewrites the host"),
        (&[REBOUND[0], REBOUND[1], ("x-forwarded-for", "192.0.2.1")],             true,  "its own page on another machine"),
    ];
    for (headers, is_served, why) in rows {
        for (request, served) in entry_points() {
            let expected = if is_served { served } else { 403 };
            assert_eq!(status(&gateway, &request, headers).await, expected, "{why}: {}", request.path);
        }
        assert_eq!(provider.take_requests().is_empty(), !is_served, "{why}");
    }

    let refused = gateway.send(&TestRequest::chat("gpt").header("origin", "null")).await;
    assert!(gateway.logged(&refused).await.to_string().contains("foreign_origin"));
}

#[tokio::test]
async fn a_cors_policy_admits_only_its_origins() {
    let provider = provider().await;
    let gateway = start(&provider, &policy("cors: {allowOrigins: ['https://app.example']}")).await;
    for (request, served) in entry_points() {
        let allowed = status(&gateway, &request, &[("origin", "https://app.example")]).await;
        assert_eq!((allowed, status(&gateway, &request, FOREIGN).await), (served, 403), "{}", request.path);
    }
}

#[tokio::test]
async fn a_key_admits_a_page_except_to_websockets_and_mcp() {
    let provider = provider().await;
    let gateway = start(&provider, &consumer("ann", "")).await;
    for (request, served) in entry_points() {
        let request = request.header("authorization", "Bearer sk-ann");
        let is_mcp = request.path == "/mcp";
        let foreign = if is_mcp || served == 101 { 403 } else { served };
        assert_eq!(status(&gateway, &request, FOREIGN).await, foreign, "{}", request.path);
        let rebound = if is_mcp { 403 } else { served };
        assert_eq!(status(&gateway, &request, REBOUND).await, rebound, "{}", request.path);
    }
}

#[tokio::test]
async fn a_csrf_policy_admits_only_the_origins_that_it_lists() {
    let provider = provider().await;
    let listed: Headers<'_> = &[("origin", "https://app.example")];
    for shadow in ["", ", shadowFraction: {numerator: 100}"] {
        let csrf = format!("csrf: {{additionalOrigins: ['https://app.example']{shadow}}}");
        let gateway = start(&provider, &policy(&csrf)).await;
        for (headers, expected) in [(listed, 200), (FOREIGN, 403), (REBOUND, 403)] {
            assert_eq!(
                status(&gateway, &TestRequest::chat("gpt"), headers).await,
                expected,
                "{csrf}: {headers:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_configured_hostname_is_not_taken_for_rebinding() {
    let provider = provider().await;
    let named = openai("two", &provider.address.to_string())
        + &route("named", "  hostnames: [app.example]\n", &rule("gpt", "{name: two}", ""));
    let gateway = start(&provider, &named).await;
    let own: Headers<'_> = &[("host", "app.example:1975"), ("origin", "http://app.example:1975")];
    for (headers, expected) in [(own, 200), (REBOUND, 403)] {
        assert_eq!(status(&gateway, &TestRequest::chat("gpt"), headers).await, expected, "{headers:?}");
    }
}

#[tokio::test]
async fn a_published_backend_judges_origins_itself_unless_the_gateway_adds_a_credential() {
    let provider = provider().await;
    let gateway = start(&provider, "").await;
    let remote = &[FOREIGN[0], ("x-forwarded-for", "192.0.2.1")];
    for (request, served) in entry_points() {
        let expected = if request.path == "/plain" { served } else { 403 };
        assert_eq!(status(&gateway, &request, remote).await, expected, "{}", request.path);
    }
}
