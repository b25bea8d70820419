//! Existing Envoy Gateway policies: rate limits that count as Envoy's do, retries, timeouts, CORS and unsupported
//! extensions.

use std::fs;

use http::Method;
use tokio::task::JoinSet;

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

/// Builds a policy that targets `Kind name` or `label=value`. Each line of `spec` is indented by two spaces.
fn policy(kind: &str, name: &str, target: &str, spec: &str) -> String {
    let target = match (target.split_once(' '), target.split_once('=')) {
        (_, Some((label, value))) => {
            format!("targetSelectors: [{{kind: AIGatewayRoute, matchLabels: {{{label}: \"{value}\"}}}}]")
        }
        (Some((kind, name)), _) => {
            format!("targetRefs: [{{group: gateway.networking.k8s.io, kind: {kind}, name: {name}}}]")
        }
        (None, None) => panic!("{target} is no target"),
    };
    format!(
        "---\napiVersion: gateway.envoyproxy.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec:\n  {target}\n{spec}"
    )
}

/// As in Envoy AI Gateway's `examples/token_ratelimit`, a request may exceed the limit, and the next one is refused.
#[tokio::test]
async fn header_rate_limits_are_charged_after_the_response() {
    let mock_provider = MockProvider::start(&[]).await;
    let limit = |requests: u32, key: &str| {
        format!(
            "{{clientSelectors: [{{headers: [{{name: x-tenant-id, type: Distinct}}]}}], limit: {{requests: {requests}, unit: Hour}}, \
             cost: {{request: {{from: Number, number: 0}}, response: {{from: Metadata, metadata: {{namespace: io.envoy.ai_gateway, key: {key}}}}}}}}}"
        )
    };
    let limits = [limit(10, "in"), limit(1_000, "out")].join(", ");
    let limits = format!("  rateLimit: {{type: Global, global: {{rules: [{limits}]}}}}\n");
    let costs =
        "  llmRequestCosts: [{metadataKey: in, type: InputToken}, {metadataKey: out, type: OutputToken}]\n";
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", costs, &rule("gpt", "{name: openai}", ""))
        + &policy("BackendTrafficPolicy", "tenants", "Gateway tollgate", &limits);
    let gateway = Gateway::start(&manifest).await;
    for tenant in ["a", "b"] {
        let request = TestRequest::chat("gpt").header("x-tenant-id", tenant);
        gateway.send(&request).await.expect(200); // 13 of 10.
        until("the limit to be known as used up", async || {
            (gateway.send(&request).await.status == 429).then_some(())
        })
        .await;
    }
    assert!(
        mock_provider.request_count("gpt").await <= 4,
        "late counting admits at most one extra request each"
    );
    gateway.send(&TestRequest::chat("gpt")).await.expect(200); // No tenant header, so no limit.
}

#[tokio::test]
async fn a_response_that_exceeds_a_limit_also_uses_up_the_leases_of_other_nodes() {
    let mock_provider = MockProvider::start(&[]).await;
    let cost = "{request: {from: Number, number: 0}, response: {from: Metadata, metadata: {namespace: io.envoy.ai_gateway, key: out}}}";
    let limits = format!(
        "  rateLimit: {{type: Global, global: {{rules: [{{limit: {{requests: 1000, unit: Year}}, cost: {cost}}}]}}}}\n"
    );
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route(
            "all",
            "  llmRequestCosts: [{metadataKey: out, type: OutputToken}]\n",
            &rule("gpt", "{name: openai}", ""),
        )
        + &policy("BackendTrafficPolicy", "tokens", "Gateway tollgate", &limits);
    let cluster = tollgate_harness::cluster::Cluster::start(3, &manifest).await;
    let first = cluster.running().next().unwrap();
    let short = TestRequest::chat("gpt").simulate("tokens=1");
    for node in cluster.running() {
        until("a lease", async || (node.send(&short).await.status == 200).then_some(())).await;
    }
    first.send(&TestRequest::chat("gpt").simulate("tokens=2000")).await.expect(200);
    until("the charge", async || {
        (first.admin_json("/v1/status").await["running_requests"] == 0).then_some(())
    })
    .await;
    for node in cluster.running() {
        node.send(&short).await.expect(429);
    }
}

#[tokio::test]
async fn policies_control_retries_timeouts_and_circuit_breaking() {
    let first = MockProvider::start(&[]).await;
    let second = MockProvider::start(&[]).await;
    let backends = "{name: first}, {name: second, priority: 1}";
    let route_of = |name: &str| route(name, "", &rule(name, backends, ""));
    let of =
        |name: &str, spec: &str| policy("BackendTrafficPolicy", name, &format!("HTTPRoute {name}"), spec);
    let manifest = GATEWAY.to_owned()
        + &openai("first", &first.address())
        + &openai("second", &second.address())
        + &["hangs", "never", "teapot", "crowded"].map(route_of).concat()
        + &of("hangs", "  retry: {perRetry: {timeout: 300ms}}\n")
        + &of("never", "  retry: {numRetries: 0}\n")
        + &of("teapot", "  retry: {retryOn: {httpStatusCodes: [418], triggers: [retriable-status-codes]}}\n")
        + &of("crowded", "  circuitBreaker: {maxParallelRequests: 2}\n");
    let arguments = &["--admission-wait", "500ms"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;

    first.play("latency=20s").await;
    gateway.send(&TestRequest::chat("hangs")).await.expect(200);
    first.play("500").await;
    gateway.send(&TestRequest::chat("never")).await.expect(500);
    first.play("418").await;
    gateway.send(&TestRequest::chat("never")).await.expect(418);
    gateway.send(&TestRequest::chat("teapot")).await.expect(200);
    assert_eq!(
        (
            second.request_count("hangs").await,
            second.request_count("never").await,
            second.request_count("teapot").await
        ),
        (1, 0, 1)
    );

    first.play("latency=2s").await;
    let mut running = JoinSet::new();
    for _ in 0..6 {
        let client = gateway.client;
        running.spawn(async move { client.send(&TestRequest::chat("crowded")).await.status });
    }
    assert_eq!(running.join_all().await, [200; 6]);
    assert!(
        (first.request_count("crowded").await, second.request_count("crowded").await) >= (2, 2),
        "excess requests go to the second backend"
    );
    assert!(first.request_count("crowded").await < 6);
}

#[tokio::test]
async fn cross_origin_requests_follow_the_cors_policy() {
    let mock_provider = MockProvider::start(&[]).await;
    let cors = "  cors: {allowOrigins: [\"https://*.example.com\"], allowMethods: [POST, GET], allowHeaders: [authorization, \
                content-type], exposeHeaders: [x-request-id], maxAge: 10m, allowCredentials: true}\n";
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("gpt", "{name: openai}", ""))
        + &policy("SecurityPolicy", "pages", "Gateway tollgate", cors);
    let gateway = Gateway::start(&manifest).await;
    let allowed = |response: &TestResponse| response.header("access-control-allow-origin").map(str::to_owned);
    gateway.send(&TestRequest::chat("gpt")).await.expect(200); // The policy requires no authentication.
    for (origin, is_allowed) in [("https://app.example.com", true), ("https://example.org", false)] {
        let preflight = TestRequest { method: Method::OPTIONS, ..TestRequest::get("/v1/chat/completions") };
        let preflight = preflight.header("origin", origin).header("access-control-request-method", "POST");
        let preflight_response = gateway.send(&preflight).await;
        assert_eq!(
            (preflight_response.status == 204, allowed(&preflight_response).as_deref()),
            (is_allowed, is_allowed.then_some(origin)),
            "{preflight_response:?}"
        );
        assert_eq!(preflight_response.header("access-control-max-age"), is_allowed.then_some("600"));
        let (served, unknown) = if is_allowed { (200, 404) } else { (403, 403) };
        let response = gateway.send(&TestRequest::chat("gpt").header("origin", origin)).await.expect(served);
        assert_eq!(allowed(&response).as_deref(), is_allowed.then_some(origin), "{response:?}");
        let refused =
            gateway.send(&TestRequest::chat("other").header("origin", origin)).await.expect(unknown);
        assert_eq!(
            allowed(&refused).as_deref(),
            is_allowed.then_some(origin),
            "refusals also have CORS headers"
        );
    }
}

#[tokio::test]
async fn routes_that_require_an_unsupported_extension_are_not_served() {
    let mock_provider = MockProvider::start(&[]).await;
    let open = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("plain", "", &rule("gpt", "{name: openai}", ""))
        + &route("guarded", "", &rule("checked", "{name: openai}", ""))
            .replace("{name: guarded}", "{name: guarded, labels: {guard: \"yes\"}}");
    let extension =
        |name: &str, target: &str| policy("EnvoyExtensionPolicy", name, target, "  wasm: [{name: guard}]\n");
    let gateway = Gateway::start(&open).await;
    for (name, target, checked, why) in [
        ("a", "HTTPRoute guarded", 404, "by name"),
        ("b", "guard=yes", 404, "by its labels"),
        ("c", "guard=no", 200, "matches no route"),
        ("ai-eg-eep-tollgate", "Gateway tollgate", 200, "Envoy AI Gateway's extension, which is built in"),
    ] {
        fs::write(gateway.file(), open.clone() + &extension(name, target)).unwrap();
        let is_reported = !name.starts_with("ai-");
        until(why, async || {
            let problems = gateway.admin_json("/v1/status").await["config"]["problems"].to_string();
            let is_in_force = problems.contains("wasm is not supported") == is_reported;
            (is_in_force && gateway.send(&TestRequest::chat("checked")).await.status == checked).then_some(())
        })
        .await;
        gateway.send(&TestRequest::chat("gpt")).await.expect(200);
    }
}
