//! External authorization over HTTP and gRPC, for model requests, HTTPRoutes and MCP.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use tokio::sync::SetOnce;

use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::mock::{Framing, Mock, Script, Step};
use tollgate_harness::{Gateway, MockProvider, TestRequest};

const PATHS: [&str; 3] = ["/v1/chat/completions", "/files/a", "/mcp"];

/// One route of each kind, protected by the given `extAuth`. `AUTH` stands for the reference to the service.
fn manifest(mock_provider: &MockProvider, service: &Mock, ext_auth: &str) -> String {
    let reference =
        |name| format!("backendRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}]");
    let backend = |name, address: String| {
        let (host, port) = address.split_once(':').unwrap();
        format!(
            "---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {{name: {name}}}
spec: {{endpoints: [{{ip: {{address: {host}, port: {port}}}}}]}}
"
        )
    };
    let upstream = reference("upstream");
    let ext_auth = ext_auth.replace("AUTH", &reference("auth"));
    let rest = format!(
        "---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {{name: files}}
spec: {{parentRefs: [{{name: tollgate}}], rules: [{{matches: [{{path: {{value: /files}}}}], {upstream}}}]}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: MCPRoute
metadata: {{name: tools}}
spec: {{parentRefs: [{{name: tollgate}}], {upstream}, securityPolicy: {{extAuth: {{{ext_auth}}}}}}}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {{name: external}}
spec:
  targetRefs: [{{group: gateway.networking.k8s.io, kind: Gateway, name: tollgate}}]
  extAuth: {{{ext_auth}}}
"
    );
    GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("gpt", "{name: openai}", ""))
        + &backend("upstream", mock_provider.address())
        + &backend("auth", service.address.to_string())
        + &rest
}

fn request(path: &str, token: &str) -> TestRequest {
    let body = r#"{"model": "gpt", "messages": [{"role": "user", "content": "hi"}]}"#;
    TestRequest::post(path, body).header("authorization", token).header("x-user", "forged")
}

/// Allows the token `good`, fails for `broken`, never responds to `slow`, and denies all others.
fn http_service(request: &Request<Bytes>) -> Script {
    match request.headers().get("authorization").map(|token| token.to_str().unwrap()) {
        Some("good") => {
            Script { headers: vec![("x-user", "ann"), ("x-other", "1")], ..Script::json(200, "") }
        }
        Some("broken") => Script::json(500, ""),
        Some("slow") => Script::json(200, "").with(0, Step::Gate(Arc::new(SetOnce::new()))),
        _ => Script { headers: vec![("www-authenticate", "Bearer realm=x")], ..Script::json(401, "who?") },
    }
}

#[tokio::test]
async fn an_http_service_decides_for_every_kind_of_request() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(http_service).await;
    let settings = "http: {AUTH, path: /check, headersToBackend: [x-user]}";
    let gateway = Gateway::start(&manifest(&mock_provider, &service, settings)).await;
    for path in PATHS {
        let denied = gateway.send(&request(path, "bad")).await.expect(401);
        assert_eq!(denied.header("www-authenticate"), Some("Bearer realm=x"), "{path}");
        assert_eq!(denied.text(), "who?", "{path}");
        let checks = service.take_requests();
        assert_eq!(checks[0].uri().path(), format!("/check{path}"));
        assert!(checks[0].body().is_empty() && !checks[0].headers().contains_key("x-user"), "{checks:?}");
        gateway.send(&request(path, "broken")).await.expect(403);
        service.take_requests();
    }
    gateway.send(&TestRequest::get("/v1/models")).await.expect(401);
    assert_eq!(mock_provider.request_count("gpt").await, 0);

    gateway.send(&request(PATHS[0], "good")).await.expect(200);
    let headers = mock_provider.last_request().await["headers"].take();
    assert_eq!((headers["x-user"].as_str(), headers.get("x-other")), (Some("ann"), None));
    drop(service);
    let refused = gateway.send(&request(PATHS[0], "good")).await.expect(403);
    assert!(refused.text().contains("authorization service failed"), "{refused:?}");
}

#[tokio::test]
async fn a_failure_allows_a_request_only_with_fail_open() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(http_service).await;
    let start = async |settings| Gateway::start(&manifest(&mock_provider, &service, settings)).await;
    let closed = start("http: {AUTH}, timeout: 100ms, statusOnError: 503").await;
    closed.send(&request(PATHS[0], "slow")).await.expect(503);

    let open = start("http: {AUTH, headersToBackend: [x-user]}, failOpen: true").await;
    open.send(&request(PATHS[0], "bad")).await.expect(401);
    open.send(&request(PATHS[0], "broken")).await.expect(200);
    assert_eq!(mock_provider.last_request().await["headers"].get("x-user"), None, "the client cannot set it");
}

#[tokio::test]
async fn the_body_is_sent_up_to_its_limit() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(http_service).await;
    let settings = "http: {AUTH}, bodyToExtAuth: {maxRequestBytes: 200}";
    let gateway = Gateway::start(&manifest(&mock_provider, &service, settings)).await;
    gateway.send(&request(PATHS[0], "good")).await.expect(200);
    assert!(service.take_requests()[0].body().starts_with(br#"{"model": "gpt""#));
    gateway.send(&request(PATHS[0], "good").with("user", "x".repeat(200))).await.expect(413);
}

/// A short, length-delimited protobuf field.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, u8::try_from(content.len()).unwrap()], content].concat()
}

fn contains(request: &Request<Bytes>, bytes: &[u8]) -> bool {
    request.body().windows(bytes.len()).any(|window| window == bytes)
}

/// Encodes the messages of Envoy's `external_auth.proto` without the gateway's own definitions.
fn grpc_service(request: &Request<Bytes>) -> Script {
    let pair = |name: &str, value: &str| [field(1, name.as_bytes()), field(2, value.as_bytes())].concat();
    let has_token = |token| contains(request, &field(3, &pair("authorization", token)));
    let message = if has_token("good") {
        [field(1, &[]), field(3, &field(2, &field(1, &pair("x-user", "ann"))))].concat()
    } else if has_token("empty") {
        Vec::new()
    } else {
        let permission_denied = [8, 7];
        let status_402 = [8, 0x92, 3];
        [field(1, &permission_denied), field(2, &[field(1, &status_402), field(3, b"pay")].concat())].concat()
    };
    let body = [&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], &message[..]].concat();
    let framing = if has_token("broken") { Framing::Chunked } else { Framing::Grpc };
    Script { headers: vec![("content-type", "application/grpc")], framing, ..Script::json(200, body) }
}

#[tokio::test]
async fn a_grpc_service_decides_for_every_kind_of_request() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(grpc_service).await;
    let settings = "grpc: {AUTH}, contextExtensions: [{name: tier, type: Value, value: gold}]";
    let gateway = Gateway::start(&manifest(&mock_provider, &service, settings)).await;
    for path in PATHS {
        assert_eq!(gateway.send(&request(path, "bad")).await.expect(402).text(), "pay");
        let check = service.take_requests().remove(0);
        assert_eq!(check.uri().path(), "/envoy.service.auth.v3.Authorization/Check");
        let context = field(10, &[field(1, b"tier"), field(2, b"gold")].concat());
        assert!(contains(&check, &field(4, path.as_bytes())) && contains(&check, &context), "{check:?}");
        for token in ["empty", "broken"] {
            gateway.send(&request(path, token)).await.expect(403);
        }
        service.take_requests();
    }
    gateway.send(&request(PATHS[0], "good")).await.expect(200);
    assert_eq!(mock_provider.last_request().await["headers"]["x-user"], "ann");
}

#[tokio::test]
async fn a_grpc_service_gets_a_binary_body_unchanged() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(grpc_service).await;
    let settings = "grpc: {AUTH}, bodyToExtAuth: {maxRequestBytes: 200}";
    let gateway = Gateway::start(&manifest(&mock_provider, &service, settings)).await;
    for (body, number) in [(&b"text"[..], 11), (b"\x89PNG\xff", 12)] {
        gateway.send(&TestRequest::post(PATHS[1], body).header("authorization", "bad")).await.expect(402);
        assert!(contains(&service.take_requests()[0], &field(number, body)), "field {number}");
    }
}

/// An Envoy Gateway policy for `target`, which is a kind and a name.
fn policy(kind: &str, target: &str, settings: &str) -> String {
    let (target_kind, name) = target.split_once(' ').unwrap();
    let reference = format!("{{group: gateway.networking.k8s.io, kind: {target_kind}, name: {name}}}");
    format!(
        "---\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{targetRefs: [{reference}], {settings}}}\n"
    )
}

#[tokio::test]
async fn a_route_policy_keeps_the_gateways_check_only_with_merge_type() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(http_service).await;
    let base = manifest(&mock_provider, &service, "http: {AUTH}");
    let mcp_policy = base.lines().find_map(|line| line.split_once("securityPolicy: ")).unwrap().1;
    for merge_type in ["mergeType: StrategicMerge,", "mergeType: JSONMerge,", ""] {
        let own = format!(
            "{merge_type} apiKeyAuth: {{credentialRefs: [{{name: app}}], extractFrom: [{{headers: [x-key]}}]}}"
        );
        let text = base.replace(mcp_policy, &format!("{{{own}}}}}"))
            + "---\n{kind: Secret, metadata: {name: app}, stringData: {app: sk-app}}\n"
            + &policy("SecurityPolicy", "HTTPRoute all", &own)
            + &policy("SecurityPolicy", "HTTPRoute files", &own);
        let gateway = Gateway::start(&text).await;
        for path in PATHS {
            let response = gateway.send(&request(path, "bad").header("x-key", "sk-app")).await;
            assert_eq!(
                response.text() == "who?",
                !merge_type.is_empty(),
                "{merge_type} {path}: {response:?}"
            );
            gateway.send(&request(path, "good")).await.expect(401);
        }
        gateway.send(&request(PATHS[0], "good").header("x-key", "sk-app")).await.expect(200);
    }
}

#[tokio::test]
async fn a_policy_that_cannot_protect_an_mcp_route_closes_only_that_route() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(http_service).await;
    let deny = policy("SecurityPolicy", "MCPRoute tools", "authorization: {defaultAction: Deny}");
    let gateway = Gateway::start(&(manifest(&mock_provider, &service, "http: {AUTH}") + &deny)).await;
    gateway.send(&request("/mcp", "good")).await.expect(404);
    gateway.send(&request(PATHS[0], "good")).await.expect(200);
}

#[tokio::test]
async fn csrf_refuses_only_requests_from_other_sites() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(http_service).await;
    let base = manifest(&mock_provider, &service, "http: {AUTH}");
    let from = |path, origin| request(path, "good").header("host", "own.test:81").header("origin", origin);
    let gateway =
        Gateway::start(&format!("{base}  csrf: {{additionalOrigins: ['https://*.app.test']}}\n")).await;
    for path in PATHS {
        gateway.send(&from(path, "https://other.test")).await.expect(403);
    }
    for (origin, status) in
        [("http://own.test:81", 200), ("http://a.app.test", 200), ("http://own.test", 403), ("null", 403)]
    {
        gateway.send(&from(PATHS[0], origin)).await.expect(status);
    }
    gateway.send(&request(PATHS[0], "good")).await.expect(200);

    let dry_run = Gateway::start(&format!("{base}  csrf: {{shadowFraction: {{numerator: 100}}}}\n")).await;
    dry_run.send(&from(PATHS[0], "https://other.test")).await.expect(200);
}

#[tokio::test]
async fn early_header_changes_keep_a_forged_header_from_the_service() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(http_service).await;
    let base = manifest(&mock_provider, &service, "http: {AUTH}, headersToExtAuth: [x-user]");
    #[rustfmt::skip]
    let rows = [
        ("remove: [X-User]",                              None),
        ("removeOnMatch: [{type: Prefix, value: x-us}]",  None),
        ("set: [{name: x-user, value: guest}]",           Some("guest")),
        ("set: [{name: x-user, value: '%REQ(x-name)%'}]", None),
        ("remove: [x-use]",                               Some("forged")),
    ];
    for (changes, expected) in rows {
        let settings = format!("headers: {{earlyRequestHeaders: {{{changes}}}}}");
        let gateway =
            Gateway::start(&(base.clone() + &policy("ClientTrafficPolicy", "Gateway tollgate", &settings)))
                .await;
        gateway.send(&request(PATHS[0], "good")).await.expect(200);
        let checks = service.take_requests();
        assert_eq!(
            checks[0].headers().get("x-user").map(|value| value.to_str().unwrap()),
            expected,
            "{changes}"
        );
    }
}

#[tokio::test]
async fn a_misspelled_client_validation_serves_no_client_without_a_certificate() {
    let mock_provider = MockProvider::start(&[]).await;
    let service = Mock::start(http_service).await;
    let base = manifest(&mock_provider, &service, "http: {AUTH}");
    #[rustfmt::skip]
    let rows = [
        ("tls: {clientValidaton: {caCertificateRefs: [{name: ca}]}}", false),
        ("clientValidation: {caCertificateRefs: [{name: ca}]}",       false),
        ("tls: {minVersion: '1.2'}",                                  true),
    ];
    for (settings, is_served) in rows {
        let text = base.clone() + &policy("ClientTrafficPolicy", "Gateway tollgate", settings);
        let response = Gateway::start(&text).await.send(&request(PATHS[0], "good")).await;
        assert_eq!(response.status == 200, is_served, "{settings}: {response:?}");
    }
}
