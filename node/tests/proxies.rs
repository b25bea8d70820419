//! Forward proxies set by a GatewayConfig (with and without credentials) or by the environment, for upstream and token
//! requests.

use std::time::Duration;

use tollgate_harness::clouds::CloudMocks;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, backend, openai, route, rule};
use tollgate_harness::proxy::Proxy;
use tollgate_harness::tls::{Authority, TlsTerminator};
use tollgate_harness::{Gateway, Simulator, TestRequest, until};

/// Builds a Gateway that uses `proxy`. `annotation` is added to its GatewayConfig.
fn by_way_of(proxy: &Proxy, annotation: &str) -> String {
    let gateway = GATEWAY.replace(
        "kind: Gateway\nmetadata: {name: tollgate}",
        "kind: Gateway\nmetadata: {name: tollgate, annotations: {aigateway.envoyproxy.io/gateway-config: out}}",
    );
    let address = proxy.address;
    gateway
        + &format!(
            "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: GatewayConfig\nmetadata: {{name: out, annotations: {{{annotation}}}}}\nspec: {{forwardProxy: {{address: \"{address}\"}}}}\n"
        )
}

fn login(name: &str, password: &str) -> String {
    format!(
        "---\napiVersion: v1\nkind: Secret\ntype: kubernetes.io/basic-auth\nmetadata: {{name: {name}}}\nstringData: {{username: gateway, password: \"{password}\"}}\n"
    )
}

#[tokio::test]
async fn a_forward_proxy_is_asked_for_a_tunnel() {
    let simulator = Simulator::start(&[]).await;
    let proxy = Proxy::start(None).await;
    let beside = openai("beside", &simulator.address()).replacen(
        "metadata: {name: beside}",
        "metadata: {name: beside, annotations: {tollgate.dev/forward-proxy: none}}",
        1,
    );
    let rules = ["one", "forbidden", "beside"].map(|name| rule(name, &format!("{{name: {name}}}"), ""));
    let manifest = by_way_of(&proxy, "")
        + &openai("one", &simulator.address())
        + &openai("forbidden", "127.0.0.1:1")
        + &beside
        + &route("all", "", &rules.concat());
    let gateway = Gateway::start(&manifest).await;
    gateway.send(&TestRequest::chat("one").streamed()).await.expect(200);
    assert_eq!(proxy.take_targets(), [simulator.address()]);
    gateway.send(&TestRequest::chat("forbidden")).await.expect(502);
    assert_eq!(proxy.take_targets(), ["127.0.0.1:1", "127.0.0.1:1"], "two tries");
    gateway.send(&TestRequest::chat("beside")).await.expect(200);
    assert!(proxy.take_targets().is_empty(), "this backend opts out of the proxy");
}

#[tokio::test]
async fn a_proxy_may_want_a_login() {
    let simulator = Simulator::start(&[]).await;
    let proxy = Proxy::start(Some("gateway:s&cret")).await;
    let rest = openai("one", &simulator.address()) + &route("all", "", &rule("gpt", "{name: one}", ""));
    let named = by_way_of(&proxy, "tollgate.dev/forward-proxy-secret: login");
    #[rustfmt::skip]
    let cases = [
        // manifest                                                status  what the log says
        (named.clone() + &login("login", "s&cret") + &rest,        200,    ""),
        (named + &login("login", "wr&ng") + &rest,                 502,    "the credentials were rejected"),
        (by_way_of(&proxy, "") + &rest,                            502,    "proxy authentication is required"),
    ];
    for (manifest, status, told) in cases {
        let variables = [("RUST_LOG", "tollgate=debug")];
        let gateway =
            Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
        gateway.send(&TestRequest::chat("gpt")).await.expect(status);
        until(told, async || gateway.process.output().contains(told).then_some(())).await;
        let shown = gateway.process.output() + &gateway.admin_json("/v1/status").await.to_string();
        assert!(!shown.contains("s&cret") && !shown.contains("wr&ng"), "{shown}");
    }
}

/// `HTTPS_PROXY` and `NO_PROXY` have their conventional meaning.
#[tokio::test]
async fn routes_of_the_environment_take_its_proxy() {
    let simulator = Simulator::start(&[]).await;
    let proxy = Proxy::start(Some("gateway:s@cret")).await;
    let authority = Authority::new();
    let front =
        TlsTerminator::start(&authority.sign(&["up.test", "localhost"]), &simulator, &["h2", "http/1.1"])
            .await;
    let folder = tempfile::tempdir().unwrap();
    let roots = folder.path().join("ca.pem");
    std::fs::write(&roots, authority.pem()).unwrap();
    let through = format!("http://gateway:s%40cret@{}", proxy.address);
    let there = format!("up.test:{}", front.port);
    for (host, asked) in [("up.test", vec![there]), ("localhost", vec![])] {
        let url = format!("https://{host}:{}/v1", front.port);
        let variables = [
            ("OPENAI_API_KEY", "k"),
            ("OPENAI_BASE_URL", &*url),
            ("HTTPS_PROXY", &*through),
            ("NO_PROXY", "example.com, localhost"),
            ("SSL_CERT_FILE", roots.to_str().unwrap()),
        ];
        let gateway = Gateway::with(Settings { manifest: "", arguments: &[], variables: &variables }).await;
        gateway.send(&TestRequest::chat("gpt")).await.expect(200);
        assert_eq!(proxy.take_targets(), asked, "{host}");
        gateway.send(&TestRequest::chat("tollgate-demo")).await.expect(200);
        assert!(proxy.take_targets().is_empty(), "the demo model is local");
    }
}

/// The token endpoints are also behind the proxy.
#[tokio::test]
async fn tokens_are_had_by_the_way_of_their_backend() {
    let simulator = Simulator::start(&[]).await;
    let proxy = Proxy::start(None).await;
    let clouds = CloudMocks::start(Duration::from_hours(1)).await;
    let credentials =
        format!("{{clientID: an-app, tenantID: a-tenant, oidcExchangeToken: {{{}}}}}", clouds.exchange());
    let manifest = by_way_of(&proxy, "")
        + &backend("azure", "{name: AzureOpenAI, version: v1}", &simulator.address())
        + "---\napiVersion: v1\nkind: Secret\nmetadata: {name: client}\nstringData: {client-secret: \"s&cret\"}\n"
        + &format!(
            "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {{name: azure}}\nspec:\n  \
             type: AzureCredentials\n  azureCredentials: {credentials}\n  \
             targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: azure}}]\n"
        )
        + &route("all", "", &rule("gpt", "{name: azure}", ""));
    let said = clouds.variables();
    let variables: Vec<_> = said.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let gateway =
        Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
    gateway.send(&TestRequest::chat("gpt")).await.expect(200);
    let tokens = clouds.server.address.to_string();
    // OIDC discovery, the OIDC token, the Entra token and the request itself.
    assert_eq!(proxy.take_targets(), [tokens.clone(), tokens.clone(), tokens, simulator.address()]);
}
