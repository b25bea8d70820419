//! An error that says nothing about the backend's model calls does not move other consumers to the fallback.

use http::Request;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tollgate_harness::manifest::{GATEWAY, KeyKind, key_with};
use tollgate_harness::{Gateway, TestRequest, until};

use super::{manifest, stall};
use crate::every_route::socket::Socket;
use crate::every_route::upstream::Upstream;
use crate::every_route::{backend, consumer, resource, signed};

/// More than it takes to open a circuit breaker.
const REPEATS: usize = 8;
const OWN_KEY: &str = "anns-own-key";

struct Fixture {
    preferred: Upstream,
    fallback: Upstream,
    gateway: Gateway,
}

/// The preferred backend serves every model call that has the gateway's key.
fn errors(request: &Request<String>) -> Option<(u16, Value)> {
    let has_own_key = request.headers().values().any(|value| value.to_str().unwrap().ends_with(OWN_KEY));
    if has_own_key || request.uri().path().ends_with("/count_tokens") {
        return Some((
            429,
            json!({"type": "error", "error": {"type": "rate_limit_error", "message": "Slow down"}}),
        ));
    }
    if request.body().contains("crash") || request.uri().path().ends_with("/realtime") {
        let status = if request.body().is_empty() { 401 } else { 500 };
        return Some((status, json!({"error": {"message": "No"}})));
    }
    let no_scope =
        json!({"error": {"message": "You have insufficient permissions. Missing scopes: api.files.read"}});
    request.uri().path().ends_with("/files").then_some((401, no_scope))
}

impl Fixture {
    /// Both backends have the API `schema`.
    async fn start(schema: &str, key_kind: KeyKind) -> Self {
        let preferred = Upstream::with(errors).await;
        let fallback = Upstream::start().await;
        let provider = |name, upstream: &Upstream| {
            let reference = format!("{{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}");
            let own = "  credentialOverride: {fromRequestHeaders: {header: x-own-key, fallbackToConfigured: true}}\n";
            backend(name, upstream.address)
                + &resource(
                    "AIServiceBackend",
                    name,
                    &format!("schema: {{name: {schema}}}, backendRef: {reference}"),
                )
                + &key_with(name, key_kind, "the-gateways-key", own)
        };
        let rule = "{models: [shared], backendRefs: [{name: preferred}, {name: fallback, priority: 1}]}";
        let manifest = [
            GATEWAY,
            &provider("preferred", &preferred),
            &provider("fallback", &fallback),
            &resource(
                "AIGatewayRoute",
                "models",
                &format!("parentRefs: [{{name: tollgate}}], rules: [{rule}]"),
            ),
            &consumer("ann", ""),
            &consumer("bob", ""),
        ];
        let gateway = Gateway::start(&manifest.concat()).await;
        Self { preferred, fallback, gateway }
    }

    /// Ann repeats a request that the preferred backend refuses at `path`.
    async fn fail(&self, request: TestRequest, path: &str) {
        for _ in 0..REPEATS {
            self.gateway.send(&signed("ann", request.clone())).await;
        }
        assert!(self.preferred.has_received(path), "Ann's requests did not reach the preferred backend");
    }

    async fn assert_bob_stays(&self) {
        let chat =
            TestRequest::chat("shared").with("messages", json!([{"role": "user", "content": "from Bob"}]));
        self.gateway.send(&signed("bob", chat)).await.expect(200);
        let reached = [&self.preferred, &self.fallback].map(|upstream| upstream.has_received("from Bob"));
        assert_eq!(reached, [true, false], "whether Bob reached the preferred backend, and the fallback");
    }
}

#[tokio::test]
async fn a_rate_limit_on_token_counting_moves_nobody() {
    let fixture = Fixture::start("Anthropic", KeyKind::Anthropic).await;
    let count =
        TestRequest { path: "/v1/messages/count_tokens".to_owned(), ..TestRequest::messages("shared") };
    fixture.fail(count, "/count_tokens").await;
    fixture.assert_bob_stays().await;
}

#[tokio::test]
async fn a_missing_scope_for_files_moves_nobody() {
    let fixture = Fixture::start("OpenAI", KeyKind::OpenAi).await;
    fixture.fail(TestRequest::get("/v1/files"), "/files").await;
    fixture.assert_bob_stays().await;
}

#[tokio::test]
async fn a_rate_limit_on_a_clients_own_key_moves_nobody() {
    let fixture = Fixture::start("OpenAI", KeyKind::OpenAi).await;
    fixture.fail(TestRequest::chat("shared").header("x-own-key", OWN_KEY), "/chat/completions").await;
    fixture.assert_bob_stays().await;
}

#[tokio::test]
async fn server_errors_move_others_only_if_they_get_one_too() {
    let fixture = Fixture::start("OpenAI", KeyKind::OpenAi).await;
    let chat =
        |text| TestRequest::chat("shared").with("messages", json!([{"role": "user", "content": text}]));
    fixture.fail(chat("crash"), "/chat/completions").await;
    fixture.assert_bob_stays().await;

    fixture.fail(chat("crash"), "/chat/completions").await;
    fixture.gateway.send(&signed("bob", chat("crash"))).await.expect(200);
    let is_avoided = async || {
        fixture.gateway.send(&signed("bob", chat("crash"))).await.expect(200);
        let before = fixture.preferred.received_count();
        fixture.gateway.send(&signed("bob", chat("Hello"))).await.expect(200);
        (fixture.preferred.received_count() == before).then_some(())
    };
    until("the breaker to open for Bob too", is_avoided).await;
}

#[tokio::test]
async fn a_key_without_the_realtime_api_is_avoided_only_for_that() {
    let fixture = Fixture::start("OpenAI", KeyKind::OpenAi).await;
    let handshake = signed("ann", TestRequest::get("/v1/realtime?model=shared"));
    let mut counts = Vec::new();
    for _ in 0..2 {
        Socket::open(&fixture.gateway, &handshake).await.unwrap();
        counts.push(fixture.preferred.received_count());
    }
    assert!(counts[0] > 0 && counts[1] == counts[0], "only the first handshake tries the key: {counts:?}");
    fixture.assert_bob_stays().await;
}

/// An HTTPRoute has no priorities. Its fallback is the other endpoint of a Backend.
#[tokio::test]
async fn uploads_that_their_client_aborts_move_nobody() {
    let first = Upstream::start().await;
    let second = Upstream::start().await;
    let other = format!("endpoints: [{{ip: {{address: 127.0.0.1, port: {}}}}}, ", second.address.port());
    let gateway = Gateway::start(&manifest(&first).replace("endpoints: [", &other)).await;
    for attempt in 0..2 * REPEATS {
        let path = format!("/plain/upload-{attempt:02}");
        let mut connection = stall(gateway.client, &signed("ann", TestRequest::post(&path, "ab")), 1).await;
        let has_arrived = async || (first.has_received(&path) || second.has_received(&path)).then_some(());
        until("the upload to reach an endpoint", has_arrived).await;
        if second.has_received(&path) {
            connection.write_all(b"b").await.unwrap();
            connection.read_u8().await.unwrap();
        }
        drop(connection);
        gateway.logged_where(|line| line["path"] == path).await;
    }
    for _ in 0..2 {
        gateway.send(&signed("bob", TestRequest::get("/plain/from-bob"))).await.expect(200);
    }
    let reached = [first, second].map(|endpoint| endpoint.has_received("from-bob"));
    assert_eq!(reached, [true, true], "whether Bob's requests reached each endpoint");
}
