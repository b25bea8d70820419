//! HTTPRoutes forward requests with any method and body unchanged, alongside model routes, and cannot be used to bypass
//! authentication.

use http::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use tollgate_harness::manifest::{GATEWAY, backend, route, rule};
use tollgate_harness::stub::StubServer;
use tollgate_harness::{Gateway, MockProvider, TestRequest};

/// An HTTPRoute to an address. `spec` is the inside of its one rule in YAML's flow style.
fn http_route(name: &str, host: &str, (port, spec): (u16, &str)) -> String {
    format!(
        "---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {{name: {name}}}
spec: {{endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {{name: {name}}}
spec:
  parentRefs: [{{name: tollgate}}]
  hostnames: [{host}]
  rules: [{{backendRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}]{spec}}}]
"
    )
}

#[tokio::test]
async fn non_model_requests_are_forwarded_unchanged() {
    let mock_provider = MockProvider::start(&["--no-auth"]).await;
    let filters = ", matches: [{path: {value: /inner}}], filters: [
        {type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /simulate}}},
        {type: ResponseHeaderModifier, responseHeaderModifier: {set: [{name: x-by, value: us}]}}]";
    let elsewhere =
        ", filters: [{type: RequestRedirect, requestRedirect: {scheme: https, hostname: new.test}}]";
    let manifest = GATEWAY.to_owned()
        + &backend("models", "{name: OpenAI}", &mock_provider.address())
        + &route("models", "  hostnames: [\"*.test\"]\n", &rule("m", "{name: models}", ""))
        + &http_route("app", "\"*.test\"", (mock_provider.port(), ""))
        + &http_route("near", "near.test", (mock_provider.port(), ""))
        + &http_route("inner", "inner.test", (mock_provider.port(), filters))
        + &http_route("old", "old.test", (mock_provider.port(), elsewhere));
    let gateway = Gateway::start(&manifest).await;
    let to = |host: &str, request: TestRequest| request.header("host", host);

    let stats = gateway.send(&to("app.test", TestRequest::get("/simulate/stats?x=1"))).await.expect(200);
    assert!(stats.json()["total"].is_object(), "{stats:?}");
    let put = TestRequest { method: Method::PUT, ..TestRequest::post("/nowhere", "x".repeat(100_000)) };
    gateway.send(&to("app.test", put)).await.expect(404);
    let chat = gateway.send(&to("near.test", TestRequest::chat("whatever").streamed())).await.expect(200);
    assert!(chat.text().contains("[DONE]"), "the HTTPRoute's hostname is more specific");
    gateway.send(&to("app.test", TestRequest::chat("whatever"))).await.expect(404);
    gateway.send(&to("app.test", TestRequest::chat("m"))).await.expect(200);

    let inner = gateway.send(&to("inner.test", TestRequest::get("/inner/stats"))).await.expect(200);
    assert_eq!(inner.header("x-by"), Some("us"));
    gateway.send(&to("inner.test", TestRequest::get("/simulate/stats"))).await.expect(200);
    let moved = gateway.send(&to("old.test", TestRequest::get("/a?b=c"))).await.expect(302);
    assert_eq!(moved.header("location"), Some("https://new.test/a?b=c"));
    gateway.send(&to("other", TestRequest::get("/simulate/stats"))).await.expect(404);
}

#[tokio::test]
async fn the_backend_gets_the_clients_host_in_either_http_version() {
    let echo = StubServer::start(|request| (200, request.header("host").unwrap().to_owned())).await;
    let port = echo.url().rsplit(':').next().unwrap().parse().unwrap();
    let gateway = Gateway::start(&(GATEWAY.to_owned() + &http_route("app", "app.test", (port, "")))).await;
    let request = TestRequest::get("/").header("host", "app.test:81");
    assert_eq!(gateway.send(&request).await.text(), "app.test:81");
    assert_eq!(gateway.client.send_h2(&request).await.text(), "app.test:81");
    let head = gateway.send(&TestRequest { method: Method::HEAD, ..TestRequest::get("/") }).await.expect(404);
    assert_eq!(head.header("content-type"), None, "there is no JSON to parse");
}

const CONSUMER: &str = "---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: alice}
spec: {organization: acme, user: alice, apiKeys: [{name: k, secretRef: {name: alice, key: k}}]}
---
apiVersion: v1
kind: Secret
metadata: {name: alice}
stringData: {k: alices-key}
---
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata: {name: calls}
spec: {match: {organization: acme}, unit: requests, limit: 2, window: {lifetime: true}, enforcement: strict}
---
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata: {name: money}
spec: {match: {organization: acme}, unit: cost, limit: \"1.00 USD\", window: {lifetime: true}, enforcement: strict}
";

#[tokio::test]
async fn requests_are_authenticated_and_count_towards_budgets() {
    let mock_provider = MockProvider::start(&["--no-auth"]).await;
    let manifest = GATEWAY.to_owned() + &http_route("app", "app.test", (mock_provider.port(), "")) + CONSUMER;
    let gateway = Gateway::start(&manifest).await;
    let request = TestRequest::get("/simulate/requests").header("host", "app.test");
    // Some clients send the key in every supported header.
    let known =
        request.clone().header("authorization", "Bearer alices-key").header("x-api-key", "alices-key");
    gateway.send(&request).await.expect(401);
    gateway.send(&request.header("authorization", "Bearer another")).await.expect(401);
    for _ in 0..2 {
        let response = gateway.send(&known).await.expect(200);
        assert!(!response.text().contains("alices-key"), "the key must not be forwarded");
    }
    gateway.send(&known).await.expect(429);
}

const GUARD: &str = "---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {name: admins}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: admin}]
  apiKeyAuth: {credentialRefs: [{name: admins}], extractFrom: [{headers: [x-key]}]}
---
apiVersion: v1
kind: Secret
metadata: {name: admins}
stringData: {one: key-of-one}
";

/// Most upstreams read all of these as `/simulate/stats`.
#[tokio::test]
async fn alternative_path_spellings_do_not_bypass_authentication() {
    let mock_provider = MockProvider::start(&["--no-auth"]).await;
    let guarded = ", matches: [{path: {value: /simulate}}]";
    let manifest = GATEWAY.to_owned()
        + &http_route("app", "app.test", (mock_provider.port(), ""))
        + &http_route("admin", "app.test", (mock_provider.port(), guarded))
        + GUARD;
    let gateway = Gateway::start(&manifest).await;
    let to = |path: &str| TestRequest::get(path).header("host", "app.test");
    gateway.send(&to("/nowhere")).await.expect(404);
    for path in [
        "/simulate/stats",
        "//simulate/stats",
        "/./simulate/stats",
        "/x/../simulate/stats",
        "/x/%2e%2E/simulate/stats",
        "/%73imulate/stats",
    ] {
        gateway.send(&to(path)).await.expect(401);
        gateway.send(&to(path).header("x-key", "key-of-one")).await.expect(200);
    }
    for path in ["/x/..%2Fsimulate/stats", "/%5csimulate/stats"] {
        let refused = gateway.send(&to(path)).await.expect(404);
        assert!(refused.text().contains("error"), "{path}: the gateway itself must refuse: {refused:?}");
    }
}

/// A WebSocket upgrade: after the handshake, the gateway relays bytes in both directions.
#[tokio::test]
async fn protocol_upgrades_are_proxied() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let upstream = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        let agreed = b"HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-accept: x\r\n\r\n";
        stream.write_all(agreed).await.unwrap();
        let mut word = [0; 4];
        stream.read_exact(&mut word).await.unwrap();
        word.reverse();
        stream.write_all(&word).await.unwrap();
        String::from_utf8(head).unwrap().to_lowercase()
    });
    let gateway = Gateway::start(&(GATEWAY.to_owned() + &http_route("app", "app.test", (port, "")))).await;
    let mut client = TcpStream::connect(gateway.client.address).await.unwrap();
    let handshake = b"GET /chat HTTP/1.1\r\nhost: app.test\r\nconnection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-key: k\r\n\r\n";
    client.write_all(handshake).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await.unwrap());
    }
    let head = String::from_utf8(head).unwrap().to_lowercase();
    assert!(head.starts_with("http/1.1 101 ") && head.contains("upgrade: websocket"), "{head}");
    client.write_all(b"ping").await.unwrap();
    let mut word = [0; 4];
    client.read_exact(&mut word).await.unwrap();
    assert_eq!(&word, b"gnip");
    let seen = upstream.await.unwrap();
    assert!(seen.contains("upgrade: websocket") && seen.contains("sec-websocket-key: k"), "{seen}");
}
