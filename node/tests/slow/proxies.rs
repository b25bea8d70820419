//! Forward proxies set by a GatewayConfig (with and without credentials) or by the environment, for upstream and token
//! requests.

use std::time::Duration;

use tollgate_harness::clouds::CloudMocks;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, backend, openai, route, rule};
use tollgate_harness::proxy::Proxy;
use tollgate_harness::tls::{Authority, TlsTerminator};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

/// Builds a Gateway that uses `proxy`. `annotation` is added to its GatewayConfig.
fn gateway_with_proxy(proxy: &Proxy, annotation: &str) -> String {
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
async fn requests_are_tunnelled_through_a_forward_proxy() {
    let mock_provider = MockProvider::start(&[]).await;
    let proxy = Proxy::start(None).await;
    let direct = openai("beside", &mock_provider.address()).replacen(
        "metadata: {name: beside}",
        "metadata: {name: beside, annotations: {tollgate.dev/forward-proxy: none}}",
        1,
    );
    let rules = ["one", "forbidden", "beside"].map(|name| rule(name, &format!("{{name: {name}}}"), ""));
    let manifest = gateway_with_proxy(&proxy, "")
        + &openai("one", &mock_provider.address())
        + &openai("forbidden", "127.0.0.1:1")
        + &direct
        + &route("all", "", &rules.concat());
    let gateway = Gateway::start(&manifest).await;
    gateway.send(&TestRequest::chat("one").streamed()).await.expect(200);
    assert_eq!(proxy.take_targets(), [mock_provider.address()]);
    gateway.send(&TestRequest::chat("forbidden")).await.expect(502);
    assert_eq!(proxy.take_targets(), ["127.0.0.1:1", "127.0.0.1:1"], "two tries");
    gateway.send(&TestRequest::chat("beside")).await.expect(200);
    assert!(proxy.take_targets().is_empty(), "this backend opts out of the proxy");
}

#[tokio::test]
async fn proxy_authentication_is_supported() {
    let mock_provider = MockProvider::start(&[]).await;
    let proxy = Proxy::start(Some("gateway:s&cret")).await;
    let rest = openai("one", &mock_provider.address()) + &route("all", "", &rule("gpt", "{name: one}", ""));
    let named = gateway_with_proxy(&proxy, "tollgate.dev/forward-proxy-secret: login");
    #[rustfmt::skip]
    let cases = [
        // manifest                                                status  what the log says
        (named.clone() + &login("login", "s&cret") + &rest,        200,    ""),
        (named + &login("login", "wr&ng") + &rest,                 502,    "the credentials were rejected"),
        (gateway_with_proxy(&proxy, "") + &rest,                            502,    "proxy authentication is required"),
    ];
    for (manifest, status, expected_log) in cases {
        let variables = [("RUST_LOG", "tollgate=debug")];
        let gateway =
            Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
        gateway.send(&TestRequest::chat("gpt")).await.expect(status);
        until(expected_log, async || gateway.process.output().contains(expected_log).then_some(())).await;
        let shown = gateway.process.output() + &gateway.admin_json("/v1/status").await.to_string();
        assert!(!shown.contains("s&cret") && !shown.contains("wr&ng"), "{shown}");
    }
}

/// `HTTPS_PROXY` and `NO_PROXY` have their conventional meaning.
#[tokio::test]
async fn routes_from_the_environment_use_https_proxy() {
    let mock_provider = MockProvider::start(&[]).await;
    let proxy = Proxy::start(Some("gateway:s@cret")).await;
    let authority = Authority::new();
    let front =
        TlsTerminator::start(&authority.sign(&["up.test", "localhost"]), &mock_provider, &["h2", "http/1.1"])
            .await;
    let directory = tempfile::tempdir().unwrap();
    let roots = directory.path().join("ca.pem");
    std::fs::write(&roots, authority.pem()).unwrap();
    let through = format!("http://gateway:s%40cret@{}", proxy.address);
    let there = format!("up.test:{}", front.port);
    for (host, targets) in [("up.test", vec![there]), ("localhost", vec![])] {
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
        assert_eq!(proxy.take_targets(), targets, "{host}");
        gateway.send(&TestRequest::chat("tollgate-demo")).await.expect(200);
        assert!(proxy.take_targets().is_empty(), "the demo model is local");
    }
}

/// The token endpoints are also behind the proxy.
#[tokio::test]
async fn token_requests_use_the_proxy_of_their_backend() {
    let mock_provider = MockProvider::start(&[]).await;
    let proxy = Proxy::start(None).await;
    let clouds = CloudMocks::start(Duration::from_hours(1)).await;
    let credentials =
        format!("{{clientID: an-app, tenantID: a-tenant, oidcExchangeToken: {{{}}}}}", clouds.exchange());
    let manifest = gateway_with_proxy(&proxy, "")
        + &backend("azure", "{name: AzureOpenAI, version: v1}", &mock_provider.address())
        + "---\napiVersion: v1\nkind: Secret\nmetadata: {name: client}\nstringData: {client-secret: \"s&cret\"}\n"
        + &format!(
            "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {{name: azure}}\nspec:\n  \
             type: AzureCredentials\n  azureCredentials: {credentials}\n  \
             targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: azure}}]\n"
        )
        + &route("all", "", &rule("gpt", "{name: azure}", ""));
    let cloud_variables = clouds.variables();
    let variables: Vec<_> = cloud_variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let gateway =
        Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
    gateway.send(&TestRequest::chat("gpt")).await.expect(200);
    let tokens = clouds.server.address.to_string();
    // OIDC discovery, the OIDC token, the Entra token and the request itself.
    assert_eq!(proxy.take_targets(), [tokens.clone(), tokens.clone(), tokens, mock_provider.address()]);
}
