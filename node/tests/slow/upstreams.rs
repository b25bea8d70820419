//! Upstream connections by IP address, hostname and Unix socket, over HTTP/1.1 and HTTP/2, and backpressure from slow
//! clients.

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixListener};

use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, key, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

/// Builds an `AIServiceBackend` with its key, its route and an Envoy Gateway Backend that it can refer to.
fn service(name: &str, reference: &str, spec: &str) -> String {
    let resources = format!(
        "---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {{name: {name}}}
spec: {{schema: {{name: OpenAI}}, backendRef: {reference}}}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {{name: {name}}}
spec: {{{spec}}}
"
    );
    resources
        + &key(name, KeyKind::OpenAi, "k")
        + &route(name, "", &rule(name, &format!("{{name: {name}}}"), ""))
}

fn refers_to_backend(name: &str) -> String {
    format!("{{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}")
}

#[tokio::test]
async fn backends_are_reached_by_address_name_and_socket() {
    let mock_provider = MockProvider::start(&[]).await;
    let port = mock_provider.port();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("socket");
    let listener = UnixListener::bind(&path).unwrap();
    let behind = mock_provider.client.address;
    let relay = tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(relayed(stream, TcpStream::connect(behind).await.unwrap()));
        }
    });
    let host = |name: &str| format!("{{group: tollgate.dev, kind: Host, name: \"{name}:{port}\"}}");
    let ip = format!("endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}]");
    let fqdn = format!("endpoints: [{{fqdn: {{hostname: localhost, port: {port}}}}}]");
    let unix = format!("endpoints: [{{unix: {{path: {}}}}}]", path.display());
    let h2c = format!("{ip}, appProtocols: [gateway.envoyproxy.io/h2c]");
    #[rustfmt::skip]
    let cases = [
        // model     reference                     Backend  version
        ("fqdn",     refers_to_backend("fqdn"),    &fqdn,   "HTTP/1.1"),
        ("ip",       refers_to_backend("ip"),      &ip,     "HTTP/1.1"),
        ("unix",     refers_to_backend("unix"),    &unix,   "HTTP/1.1"),
        ("h2c",      refers_to_backend("h2c"),     &h2c,    "HTTP/2.0"),
        ("host",     host("localhost"),            &ip,     "HTTP/1.1"),
        ("address",  host("127.0.0.1"),            &ip,     "HTTP/1.1"),
    ];
    let services = cases.each_ref().map(|(name, reference, spec, _)| service(name, reference, spec));
    let gateway = Gateway::start(&(GATEWAY.to_owned() + &services.concat())).await;
    for (model, _, _, version) in cases {
        for streamed in [false, true] {
            gateway.send(&TestRequest::chat(model).with("stream", streamed)).await.expect(200);
            assert_eq!(mock_provider.last_request().await["version"], version, "{model}");
        }
        assert_eq!(mock_provider.request_count(model).await, 2, "{model}");
    }
    relay.abort();
}

/// A backend's addresses are used round-robin, and one that is down is skipped.
#[tokio::test]
async fn backend_addresses_are_used_round_robin() {
    let [first, second] = [MockProvider::start(&[]).await, MockProvider::start(&[]).await];
    let spec = |ports: [u16; 2]| {
        let [one, other] = ports.map(|port| format!("{{ip: {{address: 127.0.0.1, port: {port}}}}}"));
        format!("endpoints: [{one}, {other}]")
    };
    let manifest = GATEWAY.to_owned()
        + &service("both", &refers_to_backend("both"), &spec([first.port(), second.port()]))
        + &service("half", &refers_to_backend("half"), &spec([1, second.port()]));
    let gateway = Gateway::start(&manifest).await;
    for _ in 0..10 {
        gateway.send(&TestRequest::chat("both")).await.expect(200);
        gateway.send(&TestRequest::chat("half")).await.expect(200);
    }
    assert_eq!((first.request_count("both").await, second.request_count("both").await), (5, 5));
    assert_eq!(second.request_count("half").await, 10);
}

async fn relayed(mut front: impl AsyncRead + AsyncWrite + Unpin, mut behind: TcpStream) {
    let _either_side_left = tokio::io::copy_bidirectional(&mut front, &mut behind).await;
}

/// A client that stops reading slows its provider down, so the node does not buffer the response.
#[tokio::test]
async fn slow_clients_apply_backpressure() {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("one", &mock_provider.address())
        + &anthropic("two", &mock_provider.address())
        + &route("all", "", &(rule("gpt", "{name: one}", "") + &rule("claude", "{name: two}", "")));
    let gateway = Gateway::start(&manifest).await;
    for model in ["gpt", "claude"] {
        let request = TestRequest::chat(model).with("max_completion_tokens", 90_000);
        let in_flight = gateway.client.open(&request.streamed().simulate("tokens=90000")).await;
        let mut before = 0;
        let mut unchanged = 0;
        let produced = until("the provider to be held up", async || {
            let now = mock_provider.model(model).await["output_tokens"].as_u64()?;
            unchanged = if now == before { unchanged + 1 } else { 0 };
            before = now;
            (now > 0 && unchanged == 30).then_some(now)
        })
        .await;
        // The kernel's buffers hold about 40,000 tokens.
        assert!(produced < 80_000, "{produced} of 90,000 tokens were buffered");
        drop(in_flight);
        until("the upstream call to be cancelled", async || {
            (mock_provider.model(model).await["cancelled"] == 1).then_some(())
        })
        .await;
    }
}

/// Many OpenAI-compatible providers support only chat completions.
#[tokio::test]
async fn responses_requests_fall_back_to_chat_completions() {
    let responses = "/v1/responses";
    let chat = "/v1/chat/completions";
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("imitator", &mock_provider.address())
        + &route("all", "", &rule("m", "{name: imitator}", ""));
    let gateway = Gateway::start(&manifest).await;
    let request = TestRequest::responses("m");

    // A 404 for an unknown model does not trigger the fallback.
    mock_provider.play("404").await;
    gateway.send(&request).await.expect(404);
    mock_provider.play("ok").await;
    gateway.send(&request).await.expect(200);
    assert_eq!(mock_provider.last_request().await["path"], responses);

    for (script, attempts) in [("404,ok", 2), ("ok", 1)] {
        mock_provider.play(script).await;
        let response = gateway.send(&request).await.expect(200).json();
        assert_eq!(
            (&response["object"], &response["status"]),
            (&"response".into(), &"completed".into()),
            "{response}"
        );
        assert_eq!(mock_provider.last_request().await["path"], chat);
        assert_eq!(mock_provider.request_count("m").await, attempts, "the fallback is cached");
    }
    let stored = request.with("previous_response_id", "resp_1");
    let refused = gateway.send(&stored).await.expect(422).json();
    assert_eq!(refused["error"]["param"], "previous_response_id", "{refused}");
}
