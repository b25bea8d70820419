//! A backend with several API keys uses them in turn. A rejected key cools down while the others serve.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use tollgate_harness::manifest::{GATEWAY, backend, openai, route, rule};
use tollgate_harness::stub::{StubServer, chat};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

/// A provider that tells its callers apart by their keys.
struct Provider {
    server: StubServer,
    /// The error status to return for each key.
    statuses: Arc<Mutex<BTreeMap<&'static str, u16>>>,
    /// Which keys were used, in order.
    used: Arc<Mutex<Vec<String>>>,
}

impl Provider {
    async fn open() -> Self {
        let statuses = Arc::<Mutex<BTreeMap<_, _>>>::default();
        let used = Arc::<Mutex<Vec<String>>>::default();
        let of_all = Arc::clone(&statuses);
        let seen = Arc::clone(&used);
        let server = StubServer::start(move |request| {
            let key = request.header("authorization").unwrap().trim_start_matches("Bearer ").to_owned();
            let status = of_all.lock().get(key.as_str()).copied();
            seen.lock().push(key);
            match status {
                Some(status) => (status, json!({"error": {"message": "not with this key"}}).to_string()),
                None => (200, chat()),
            }
        })
        .await;
        Self { server, statuses, used }
    }

    fn set_statuses(&self, expected: &[(&'static str, u16)]) {
        *self.statuses.lock() = expected.iter().copied().collect();
    }

    /// The keys used since the last call.
    fn used(&self) -> Vec<String> {
        std::mem::take(&mut *self.used.lock())
    }
}

/// A backend with these keys in its Secret, and a fallback backend.
fn manifest(provider: &Provider, mock_provider: &MockProvider, keys: &str) -> String {
    GATEWAY.to_owned()
        + &backend("many", "{name: OpenAI}", &provider.server.address.to_string())
        + &format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: many}}\nstringData: {{{keys}}}\n---\n\
             apiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {{name: many}}\nspec:\n  \
             type: APIKey\n  apiKey: {{secretRef: {{name: many}}}}\n  credentialOverride: {{fromRequestHeaders: {{}}}}\n  \
             targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: many}}]\n"
        )
        + &openai("other", &mock_provider.address())
        + &route("all", "", &rule("gpt", "{name: many}, {name: other, priority: 1}", ""))
}

async fn key_statuses(gateway: &Gateway) -> Vec<Value> {
    let status = gateway.admin_json("/v1/status").await;
    let backends = status["backends"].as_array().unwrap();
    let many = backends.iter().find(|backend| backend["name"] == "default/many").unwrap();
    many["keys"].as_array().unwrap().clone()
}

#[tokio::test]
async fn keys_rotate_and_cool_down_when_rejected() {
    let provider = Provider::open().await;
    let mock_provider = MockProvider::start(&[]).await;
    let three = "apiKey: k1, apiKey-2: k2, apiKey-3: k3";
    let gateway = Gateway::start(&manifest(&provider, &mock_provider, three)).await;
    let request = TestRequest::chat("gpt");
    for _ in 0..6 {
        gateway.send(&request).await.expect(200);
    }
    assert_eq!(provider.used(), ["k1", "k2", "k3", "k1", "k2", "k3"]);

    // One key is rate limited and one is revoked, so the same request is served with the third.
    provider.set_statuses(&[("k1", 429), ("k2", 401)]);
    gateway.send(&request).await.expect(200);
    assert_eq!(provider.used(), ["k1", "k2", "k3"]);
    gateway.send(&request).await.expect(200);
    assert_eq!(provider.used(), ["k3"], "the others rest");
    let of_keys = key_statuses(&gateway).await;
    let metric = |name: &str| of_keys.iter().map(|key| key[name].as_u64().unwrap()).collect::<Vec<_>>();
    assert_eq!(
        (metric("key"), metric("requests"), metric("turned_away")),
        (vec![1, 2, 3], vec![3, 3, 4], vec![1, 1, 0])
    );
    assert!(metric("rests_ms")[1] > 1_000 && metric("running") == [0, 0, 0], "{of_keys:?}");

    // None is left: another backend takes over, and is the first choice until one is back.
    provider.set_statuses(&[("k1", 429), ("k2", 401), ("k3", 429)]);
    gateway.send(&request).await.expect(200);
    assert!(provider.used().contains(&"k3".to_owned()));
    assert_eq!(mock_provider.request_count("gpt").await, 1);

    provider.set_statuses(&[]);
    until("a key that is back", async || {
        gateway.send(&request).await.expect(200);
        (!provider.used().is_empty()).then_some(())
    })
    .await;
    let shown = gateway.admin_json("/v1/status").await.to_string() + &gateway.process.output();
    assert!(!shown.contains("k1") && !shown.contains("k2"), "{shown}");
}

#[tokio::test]
async fn a_rejected_client_key_does_not_affect_the_gateway_keys() {
    let provider = Provider::open().await;
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&manifest(&provider, &mock_provider, "apiKey: k1, apiKey-2: k2")).await;
    provider.set_statuses(&[("theirs", 401)]);
    let theirs = TestRequest::chat("gpt").header("x-aigw-api-key", "theirs");
    gateway.send(&theirs).await.expect(401);
    assert_eq!(provider.used(), ["theirs"]);
    let untouched = key_statuses(&gateway).await.iter().all(|key| key["requests"] == 0);
    assert!(untouched, "the gateway's own were not used");
}

/// A client sees neither the gateway's key nor a 401 that the key caused.
#[tokio::test]
async fn upstream_errors_do_not_leak_the_gateway_key() {
    let quoting = StubServer::start(|request| {
        let key = request.header("authorization").unwrap().trim_start_matches("Bearer ");
        let status = if request.body.contains("unknown") { 401 } else { 403 };
        (status, json!({"error": {"message": format!("{key} may not do this")}}).to_string())
    })
    .await;
    let rules = rule("unknown", "{name: one}", "") + &rule("barred", "{name: one}", "");
    let manifest =
        GATEWAY.to_owned() + &openai("one", &quoting.address.to_string()) + &route("all", "", &rules);
    let gateway = Gateway::start(&manifest).await;
    for (model, status, expected) in
        [("unknown", 502, "rejected the gateway's credential"), ("barred", 403, "REDACTED may not do this")]
    {
        let response = gateway.send(&TestRequest::chat(model)).await.expect(status);
        assert!(
            response.text().contains(expected) && !response.text().contains("key-of-the-backend"),
            "{response:?}"
        );
    }
    assert!(!gateway.process.output().contains("key-of-the-backend"));
}
