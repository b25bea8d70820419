//! Gateways and listeners are isolated: a route attached to one is unreachable through another, by any port, host or
//! protocol, also after configuration changes.

use std::fs;

use rustls::pki_types::ServerName;
use tokio::net::TcpStream;

use tollgate_harness::client::open_over;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{openai, rule};
use tollgate_harness::tls::{Authority, Identity, indented};
use tollgate_harness::{Client, Gateway, MockProvider, TestRequest, until};

const CLASS: &str = "apiVersion: gateway.networking.k8s.io/v1\nkind: GatewayClass\nmetadata: {name: tollgate}\n\
                     spec: {controllerName: tollgate.dev/gateway}\n";
const KEY: &str = "sk-closed";

/// An unused port.
fn free_port() -> u16 {
    tollgate_harness::ports::reserve()
}

fn gateway(name: &str, listeners: &str) -> String {
    format!(
        "---\napiVersion: gateway.networking.k8s.io/v1\nkind: Gateway\nmetadata: {{name: {name}}}\n\
         spec: {{gatewayClassName: tollgate, listeners: [{listeners}]}}\n"
    )
}

/// A route that serves `gpt` of a backend, at Gateways.
fn route(name: &str, gateways: &[&str], backend: &str) -> String {
    let parents: Vec<String> = gateways.iter().map(|gateway| format!("{{name: {gateway}}}")).collect();
    format!(
        "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: AIGatewayRoute\nmetadata: {{name: {name}}}\n\
         spec:\n  parentRefs: [{}]\n  rules:\n{}",
        parents.join(", "),
        rule("gpt", &format!("{{name: {backend}, modelNameOverride: {backend}}}"), "")
    )
}

/// A SecurityPolicy that requires an API key on a Gateway.
fn api_key_policy(gateway: &str) -> String {
    format!(
        "---\napiVersion: gateway.envoyproxy.io/v1alpha1\nkind: SecurityPolicy\nmetadata: {{name: {gateway}}}\nspec:\n  \
         targetRefs: [{{group: gateway.networking.k8s.io, kind: Gateway, name: {gateway}}}]\n  apiKeyAuth: \
         {{credentialRefs: [{{name: keys}}], extractFrom: [{{headers: [x-api-key]}}]}}\n---\napiVersion: v1\nkind: Secret\n\
         metadata: {{name: keys}}\nstringData: {{alice: {KEY}}}\n"
    )
}

fn secret(identity: &Identity) -> String {
    format!(
        "---\napiVersion: v1\nkind: Secret\ntype: kubernetes.io/tls\nmetadata: {{name: cert}}\nstringData:\n  tls.crt: |\n{}  tls.key: |\n{}",
        indented(&identity.certificate),
        indented(&identity.key)
    )
}

/// The backend that responded, identified by its model name, or the error status.
async fn served_by(client: Client, host: &str, key: &str) -> String {
    let response = client.send(&TestRequest::chat("gpt").header("host", host).header("x-api-key", key)).await;
    model_or_status(&response)
}

fn model_or_status(response: &tollgate_harness::TestResponse) -> String {
    if response.status == 200 {
        response.json()["model"].as_str().unwrap().to_owned()
    } else {
        response.status.to_string()
    }
}

/// An authenticated and an open Gateway on separate ports each have their own routes, keys and models. The node's
/// `--listen` address leads to one of them.
#[tokio::test]
async fn listeners_on_different_ports_are_isolated() {
    let mock_provider = MockProvider::start(&[]).await;
    let closed_port = free_port();
    let open_port = free_port();
    let listener = |port: u16| format!("{{name: http, protocol: HTTP, port: {port}}}");
    let manifest = |open: &str| {
        CLASS.to_owned()
            + &gateway("closed", &listener(closed_port))
            + open
            + &api_key_policy("closed")
            + &openai("secret", &mock_provider.address())
            + &openai("public", &mock_provider.address())
            + &route("a", &["closed"], "secret")
            + &route("b", &["open"], "public")
    };
    let open = gateway("open", &listener(open_port));
    let node = Gateway::with(Settings { manifest: &manifest(&open), ..Settings::default() }).await;
    let at = |port: u16| Client::new(&format!("http://127.0.0.1:{port}"));
    until("both ports", async || {
        let connect = async |port: u16| TcpStream::connect(("127.0.0.1", port)).await.is_ok();
        (connect(closed_port).await && connect(open_port).await).then_some(())
    })
    .await;
    let rows = [
        (at(closed_port), "", "401", "nobody comes in without a key"),
        (at(closed_port), KEY, "secret", "its own backend"),
        (at(open_port), "", "public", "needs none"),
        (node.client, "", "401", "the node's own address leads to the first"),
        (node.client, KEY, "secret", "the same"),
    ];
    for (client, key, want, why) in rows {
        assert_eq!(served_by(client, "h", key).await, want, "{} {key}: {why}", client.address);
    }
    let listed = at(closed_port).send(&TestRequest::get("/v1/models")).await;
    assert_eq!(listed.status, 401, "listing models requires a key too");

    // Removing the open Gateway closes its port and moves nothing to the other Gateway.
    fs::write(node.file(), manifest("")).unwrap();
    until("its port to be closed", async || TcpStream::connect(("127.0.0.1", open_port)).await.err()).await;
    assert_eq!(served_by(node.client, "h", "").await, "401");
    fs::write(node.file(), manifest(&open)).unwrap();
    until("it to be back", async || TcpStream::connect(("127.0.0.1", open_port)).await.ok()).await;
    assert_eq!(served_by(at(open_port), "h", "").await, "public");
    assert_eq!(served_by(at(closed_port), "h", "").await, "401");
}

/// Two Gateways share a port by hostname. A third with a conflicting hostname is reported and gets no traffic.
#[tokio::test]
async fn hostnames_on_one_port_are_isolated() {
    let mock_provider = MockProvider::start(&[]).await;
    let listener = |host: &str| format!("{{name: http, protocol: HTTP, port: 1975, hostname: {host}}}");
    let manifest = CLASS.to_owned()
        + &gateway("closed", &listener("closed.test"))
        + &gateway("open", &listener("\"*.open.test\""))
        + &gateway("thief", &listener("closed.test"))
        + &api_key_policy("closed")
        + &openai("secret", &mock_provider.address())
        + &openai("public", &mock_provider.address())
        + &openai("stolen", &mock_provider.address())
        + &route("z", &["closed"], "secret")
        + &route("b", &["open"], "public")
        + &route("a", &["thief"], "stolen");
    let node = Gateway::start(&manifest).await;
    let rows = [
        ("closed.test", "", "401"),
        ("CLOSED.test:1975", "", "401"),
        ("closed.test", KEY, "secret"),
        ("a.open.test", "", "public"),
        ("open.test", "", "404"),
        ("other.test", KEY, "404"),
    ];
    for (host, key, want) in rows {
        assert_eq!(served_by(node.client, host, key).await, want, "{host} {key}");
    }
    let resources = node.admin_json("/v1/status").await.to_string();
    assert!(resources.contains("earlier listener of Gateway default/closed"), "{resources}");
}

/// A route on an HTTPS listener is unreachable in plaintext, or over a connection with another host's SNI.
#[tokio::test]
async fn https_routes_require_tls_with_a_matching_server_name() {
    let mock_provider = MockProvider::start(&[]).await;
    let authority = Authority::new();
    let https = |name: &str, host: &str| {
        format!(
            "{{name: {name}, protocol: HTTPS, port: 8443, hostname: {host}, tls: {{certificateRefs: [{{name: cert}}]}}}}"
        )
    };
    let manifest = CLASS.to_owned()
        + &gateway("clear", "{name: http, protocol: HTTP, port: 8080}")
        + &gateway("one", &https("one", "one.test"))
        + &gateway("two", &https("two", "two.test"))
        + &secret(&authority.sign(&["one.test", "two.test"]))
        + &openai("plain", &mock_provider.address())
        + &openai("first", &mock_provider.address())
        + &openai("second", &mock_provider.address())
        + &route("a", &["one"], "first")
        + &route("b", &["two"], "second")
        + &route("c", &["clear"], "plain");
    let node = Gateway::start(&manifest).await;
    assert_eq!(
        served_by(node.client, "one.test", "").await,
        "plain",
        "clear text leads to the Gateway of clear text"
    );
    let rows = [
        ("one.test", "one.test", "first"),
        ("two.test", "two.test", "second"),
        ("one.test", "two.test", "421"),
        ("one.test", "three.test", "404"),
    ];
    for (server_name, host, want) in rows {
        let stream = TcpStream::connect(node.client.address).await.unwrap();
        let name = ServerName::try_from(server_name.to_owned()).unwrap();
        let stream = authority.connector(&["http/1.1"]).connect(name, stream).await.unwrap();
        let response = open_over(stream, &TestRequest::chat("gpt").header("host", host)).await.rest().await;
        assert_eq!(model_or_status(&response), want, "{host} on a connection for {server_name}");
    }
}
