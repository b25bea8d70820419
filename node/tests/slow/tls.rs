//! TLS for clients (on the clear-text port, with certificate reloads) and to upstreams (with hostname verification).

use std::fs;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use tollgate_harness::client::{open_over, send_h2_over};
use tollgate_harness::manifest::{GATEWAY, KeyKind, key, openai, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::tls::{Authority, Identity, TlsTerminator, indented};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

fn secret(name: &str, identity: &Identity) -> String {
    format!(
        "---\napiVersion: v1\nkind: Secret\ntype: kubernetes.io/tls\nmetadata: {{name: {name}}}\nstringData:\n  tls.crt: |\n{}  tls.key: |\n{}",
        indented(&identity.certificate),
        indented(&identity.key)
    )
}

/// A backend behind TLS with this `validation` of its certificate.
fn backend(name: &str, port: u16, validation: &str) -> String {
    format!(
        "---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {{name: {name}}}
spec: {{schema: {{name: OpenAI}}, backendRef: {{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}}}
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {{name: {name}}}
spec: {{endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {{name: {name}}}
spec:
  targetRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}]
  validation: {{{validation}}}
"
    )
}

async fn connect(
    gateway: &Gateway,
    connector: &TlsConnector,
    name: &str,
) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(gateway.client.address).await.unwrap();
    let name = ServerName::try_from(name.to_owned()).unwrap();
    connector.connect(name, stream).await
}

#[tokio::test]
async fn clients_may_use_tls_on_the_same_port() {
    let mock_provider = MockProvider::start(&[]).await;
    let authority = Authority::new();
    let listeners = "  listeners:
  - {name: http, protocol: HTTP, port: 1975}
  - {name: exact, protocol: HTTPS, port: 8443, hostname: gateway.test, tls: {certificateRefs: [{name: exact}]}}
  - {name: wild, protocol: HTTPS, port: 8443, hostname: \"*.gateway.test\", tls: {certificateRefs: [{name: wild}]}}
";
    let gateway_with_tls =
        GATEWAY.replace("  listeners: [{name: http, protocol: HTTP, port: 1975}]\n", listeners);
    assert_ne!(gateway_with_tls, GATEWAY);
    let manifest = |exact: &Identity| {
        gateway_with_tls.clone()
            + &secret("exact", exact)
            + &secret("wild", &authority.sign(&["*.gateway.test"]))
            + &openai("one", &mock_provider.address())
            + &route("all", "", &rule("gpt", "{name: one}", ""))
    };
    let gateway = Gateway::start(&manifest(&authority.sign(&["gateway.test"]))).await;

    gateway.send(&TestRequest::chat("gpt")).await.expect(200); // Clear text.
    gateway.client.send_h2(&TestRequest::chat("gpt")).await.expect(200);
    for name in ["gateway.test", "a.gateway.test"] {
        let request = TestRequest::chat("gpt").streamed().header("host", name);
        let stream = connect(&gateway, &authority.connector(&["http/1.1"]), name).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
        let response = open_over(stream, &request).await.rest().await.expect(200);
        assert!(response.text().ends_with("data: [DONE]\n\n"), "{name}: {response:?}");

        let stream = connect(&gateway, &authority.connector(&["h2", "http/1.1"]), name).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        send_h2_over(stream, &TestRequest::chat("gpt").header("host", name)).await.expect(200);
    }
    let mut stream = connect(&gateway, &authority.connector(&["http/1.1"]), "gateway.test").await.unwrap();
    let upload =
        [&b"POST /nowhere HTTP/1.1\r\nhost: h\r\ncontent-length: 8388608\r\n\r\n"[..], &vec![0; 8 << 20]];
    stream.write_all(&upload.concat()).await.expect("a refused upload can be sent in full");
    let mut refusal = String::new();
    stream.read_to_string(&mut refusal).await.unwrap();
    assert!(refusal.starts_with("HTTP/1.1 404 "), "{refusal}");

    let wrong = connect(&gateway, &authority.connector(&[]), "other.test").await;
    assert!(wrong.is_err(), "it has no certificate for that name");

    // A certificate from another CA takes effect without a restart, and open connections keep working.
    let kept = connect(&gateway, &authority.connector(&["http/1.1"]), "gateway.test").await.unwrap();
    let next = Authority::new();
    fs::write(gateway.file(), manifest(&next.sign(&["gateway.test"]))).unwrap();
    let stream = until("the new certificate", async || {
        connect(&gateway, &next.connector(&["http/1.1"]), "gateway.test").await.ok()
    })
    .await;
    open_over(stream, &TestRequest::chat("gpt").header("host", "gateway.test"))
        .await
        .rest()
        .await
        .expect(200);
    assert!(
        connect(&gateway, &authority.connector(&[]), "gateway.test").await.is_err(),
        "the old one is gone"
    );
    open_over(kept, &TestRequest::chat("gpt").header("host", "gateway.test")).await.rest().await.expect(200);
}

/// An invalid certificate or CA is reported, and the previous one stays in use.
#[tokio::test]
async fn invalid_certificates_are_reported_and_the_last_good_ones_serve() {
    let mock_provider = MockProvider::start(&[]).await;
    let authority = Authority::new();
    let good = authority.sign(&["gateway.test"]);
    let front = TlsTerminator::start(&authority.sign(&["up.test"]), &mock_provider, &[]).await;
    let https =
        "port: 1975}, {name: https, protocol: HTTPS, port: 8443, tls: {certificateRefs: [{name: cert}]}}]";
    let gateway_with_tls = GATEWAY.replace("port: 1975}]", https);
    assert_ne!(gateway_with_tls, GATEWAY);
    let validation = "caCertificateRefs: [{group: \"\", kind: ConfigMap, name: ca}], hostname: up.test";
    let manifest = |identity: &Identity, roots: &str, model: &str| {
        gateway_with_tls.clone()
            + &secret("cert", identity)
            + &format!(
                "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: ca}}\ndata:\n  ca.crt: |\n{}",
                indented(roots)
            )
            + &backend("one", front.port, validation)
            + &key("one", KeyKind::OpenAi, "k")
            + &route("all", "", &rule(model, "{name: one}", ""))
    };
    let gateway = Gateway::start(&manifest(&good, &authority.pem(), "model-0")).await;
    let file = gateway.file();
    let identity =
        |certificate: &str, key: &str| Identity { certificate: certificate.into(), key: key.into() };
    let garbage = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let other = authority.sign(&["gateway.test"]);
    let ca = authority.pem();
    #[rustfmt::skip]
    let cases = [
        // certificate and key                          authority    reported resource
        (identity(&good.certificate, &other.key),       ca.as_str(), "Secret default/cert"),   // of another certificate
        (identity(garbage, &good.key),                  ca.as_str(), "Secret default/cert"),   // no certificate
        (identity("nonsense", &good.key),               ca.as_str(), "Secret default/cert"),   // no PEM
        (identity(&good.certificate, "nonsense"),       ca.as_str(), "Secret default/cert"),   // no key
        (identity(&good.certificate, &good.key),        garbage,     "ConfigMap default/ca"),
        (identity(&good.certificate, &good.key),        "nonsense",  "ConfigMap default/ca"),
    ];
    for (at, (identity, roots, resource)) in (1..).zip(cases) {
        let model = format!("model-{at}"); // A response for this model shows that the edit is applied.
        fs::write(&file, manifest(&identity, roots, &model)).unwrap();
        let (code, output) = Process::run(&["validate", "-f", file.to_str().unwrap()], &[]).await;
        assert!(code == 1 && output.contains(resource), "{resource}: {output}");
        until(&model, async || (gateway.send(&TestRequest::chat(&model)).await.status == 200).then_some(()))
            .await;
        let stream = connect(&gateway, &authority.connector(&["http/1.1"]), "gateway.test").await.unwrap();
        open_over(stream, &TestRequest::chat(&model)).await.rest().await.expect(200);
        let problems = gateway.admin_json("/v1/status").await["config"]["problems"].to_string();
        assert!(problems.contains(resource) && !problems.contains("PRIVATE"), "{resource}: {problems}");
    }

    let untyped = manifest(&good, &ca, "model-7").replace("type: kubernetes.io/tls\n", "");
    fs::write(&file, untyped).unwrap();
    until("model-7", async || {
        (gateway.send(&TestRequest::chat("model-7")).await.status == 200).then_some(())
    })
    .await;
    connect(&gateway, &authority.connector(&[]), "gateway.test")
        .await
        .expect("the Secret's type is optional");
}

#[tokio::test]
async fn upstream_certificates_and_hostnames_are_verified() {
    let mock_provider = MockProvider::start(&[]).await;
    let authority = Authority::new();
    let other_ca = Authority::new();
    let front = TlsTerminator::start(&authority.sign(&["up.test", "alt.test"]), &mock_provider, &[]).await;
    let config_map = |name: &str, authority: &Authority| {
        format!(
            "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata:\n  ca.crt: |\n{}",
            indented(&authority.pem())
        )
    };
    #[rustfmt::skip]
    let cases = [
        // model      validation                                                               status why
        ("right",     "caCertificateRefs: [{group: \"\", kind: ConfigMap, name: ca}], hostname: up.test",     200, "authority and name are right"),
        ("wrong",     "caCertificateRefs: [{group: \"\", kind: ConfigMap, name: ca}], hostname: down.test",   502, "the name is not on the certificate"),
        ("alt",       "caCertificateRefs: [{group: \"\", kind: ConfigMap, name: ca}], hostname: sni.test, subjectAltNames: [{type: Hostname, hostname: none.test}, {type: Hostname, hostname: alt.test}]", 200, "an alternative name matches"),
        ("alt-wrong", "caCertificateRefs: [{group: \"\", kind: ConfigMap, name: ca}], hostname: up.test, subjectAltNames: [{type: Hostname, hostname: none.test}]", 502, "with SANs, the hostname is only for SNI"),
        ("stranger",  "caCertificateRefs: [{group: \"\", kind: ConfigMap, name: strange}], hostname: up.test", 502, "signed by another CA"),
        ("system",    "wellKnownCACertificates: System, hostname: up.test",                                   502, "unknown to this machine"),
    ];
    let mut manifest = GATEWAY.to_owned() + &config_map("ca", &authority) + &config_map("strange", &other_ca);
    for (name, validation, ..) in cases {
        manifest += &backend(name, front.port, validation);
        manifest += &key(name, KeyKind::OpenAi, "k");
        manifest += &route(name, "", &rule(name, &format!("{{name: {name}}}"), ""));
    }
    let gateway = Gateway::start(&manifest).await;
    for (name, _, status, why) in cases {
        let response = gateway.send(&TestRequest::chat(name).streamed()).await;
        assert_eq!(response.status, status, "{name}: {why}: {response:?}");
        assert!(status == 200 || response.text().contains("its certificate is"), "{name}: {response:?}");
        assert_eq!(mock_provider.request_count(name).await, u64::from(status == 200), "{name}: {why}");
    }
}

/// The gateway uses HTTP/2 if the upstream supports it, and respects its limit of concurrent streams per connection.
#[tokio::test]
async fn the_upstream_http_version_is_negotiated() {
    let mock_provider = MockProvider::start(&[]).await;
    let authority = Authority::new();
    let identity = authority.sign(&["up.test"]);
    let both = TlsTerminator::start(&identity, &mock_provider, &["h2", "http/1.1"]).await;
    let old = TlsTerminator::start(&identity, &mock_provider, &["http/1.1"]).await;
    let validation = "caCertificateRefs: [{group: \"\", kind: ConfigMap, name: ca}], hostname: up.test";
    let not_offered = format!("{validation}}}\n  options: {{tollgate.dev/alpn: http/1.1");
    #[rustfmt::skip]
    let cases = [
        // model      port       policy        version
        ("both",      both.port, validation,   "HTTP/2.0"),
        ("old",       old.port,  validation,   "HTTP/1.1"),
        ("not-asked", both.port, &not_offered, "HTTP/1.1"),
    ];
    let mut manifest = GATEWAY.to_owned()
        + &format!(
            "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: ca}}\ndata:\n  ca.crt: |\n{}",
            indented(&authority.pem())
        );
    for (name, port, validation, _) in cases {
        manifest += &backend(name, port, validation);
        manifest += &key(name, KeyKind::OpenAi, "k");
        manifest += &route(name, "", &rule(name, &format!("{{name: {name}}}"), ""));
    }
    let gateway = Gateway::start(&manifest).await;
    for (model, _, _, version) in cases {
        for stream in [false, true] {
            gateway.send(&TestRequest::chat(model).with("stream", stream)).await.expect(200);
            assert_eq!(mock_provider.last_request().await["version"], version, "{model}");
        }
    }
    // Each response occupies a stream until it ends. With one connection per worker, the last ones would never start.
    let slow = TestRequest::chat("both").streamed().simulate("stall@2");
    let started = futures_util::future::join_all((0..700).map(async |_| {
        let mut in_flight = gateway.client.open(&slow).await;
        in_flight.next_chunk().await.unwrap().unwrap();
        in_flight
    }));
    assert_eq!(started.await.len(), 700);
}

#[tokio::test]
async fn a_service_gets_the_clients_host_and_grpc_calls_over_http_2() {
    let service = Mock::start(|_| Script::json(200, "{}")).await;
    let authority = Authority::new();
    let front =
        TlsTerminator::in_front_of(&authority.sign(&["app.test"]), service.address, &["h2", "http/1.1"])
            .await;
    let port = front.port;
    let roots = indented(&authority.pem());
    let gateway = Gateway::start(&format!(
        "{GATEWAY}---
kind: HTTPRoute
metadata: {{name: app}}
spec: {{parentRefs: [{{name: tollgate}}], rules: [{{backendRefs: [{{name: app, port: 443}}]}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: app}}
spec: {{ports: [{{name: https, port: 443}}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {{name: app-a, labels: {{kubernetes.io/service-name: app}}}}
addressType: IPv4
ports: [{{name: https, port: {port}}}]
endpoints: [{{addresses: [127.0.0.1]}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {{name: app}}
spec:
  targetRefs: [{{group: '', kind: Service, name: app}}]
  validation: {{hostname: app.test, caCertificateRefs: [{{group: '', kind: ConfigMap, name: ca}}]}}
---
apiVersion: v1
kind: ConfigMap
metadata: {{name: ca}}
data:
  ca.crt: |
{roots}"
    ))
    .await;
    for (content_type, version) in [
        ("application/json", http::Version::HTTP_11),
        ("application/grpc-web", http::Version::HTTP_11),
        ("application/grpc", http::Version::HTTP_2),
        ("application/grpc+proto", http::Version::HTTP_2),
    ] {
        let request =
            TestRequest::get("/app").header("host", "shop.test").header("content-type", content_type);
        gateway.send(&request).await.expect(200);
        let received = service.take_requests().remove(0);
        assert_eq!(received.version(), version, "{content_type}");
        assert!(
            version == http::Version::HTTP_2 || received.headers()["host"] == "shop.test",
            "{received:?}"
        );
    }
}
