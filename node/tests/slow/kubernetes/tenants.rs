//! With `--platform-namespaces`, the resources of other namespaces affect only those namespaces. The rules for routes,
//! listeners and prices are tested in `tollgate-crds`.

use serde_json::{Value, json};

use super::{base_manifest, route, started};
use crate::ext_proc::server::{self, Processor};
use tollgate_harness::gateway::Settings;
use tollgate_harness::kubernetes::Kubernetes;
use tollgate_harness::manifest::openai;
use tollgate_harness::{Gateway, MockProvider, TestRequest, tokens, until};

const SECURITY_POLICY_CRD: &str = "\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: securitypolicies.gateway.envoyproxy.io}
spec:
  group: gateway.envoyproxy.io
  names: {kind: SecurityPolicy, plural: securitypolicies}
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
";
const ISSUER: &str = "https://issuer.test";

struct Fixture {
    kubernetes: Kubernetes,
    gateway: Gateway,
}

fn own(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: tollgate.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
    )
}

/// A Consumer whose key is `key`.
fn consumer(name: &str, key: &str, fields: &str) -> String {
    let secret = format!(
        "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{key: {key}}}\n"
    );
    secret
        + &own(
            "Consumer",
            name,
            &format!("apiKeys: [{{name: key, secretRef: {{name: {name}, key: key}}}}], {fields}"),
        )
}

impl Fixture {
    /// Applies a manifest in a namespace, and waits until the node serves it.
    async fn apply(&self, namespace: &str, manifest: &str) {
        self.kubernetes.kubectl(&["apply", "-n", namespace, "-f", "-"], manifest);
        self.wait_for_statuses().await;
    }

    async fn wait_for_statuses(&self) {
        let kinds = "consumers,budgets,aigatewayroutes,gateways,securitypolicies";
        until("current statuses", async || {
            let all = self.kubernetes.kubectl(&["get", kinds, "-A", "-o", "json"], "");
            let is_current = |one: &Value| {
                one["status"]
                    .to_string()
                    .contains(&format!("\"observedGeneration\":{}", one["metadata"]["generation"]))
            };
            serde_json::from_str::<Value>(&all).unwrap()["items"]
                .as_array()?
                .iter()
                .all(is_current)
                .then_some(())
        })
        .await;
    }

    async fn status(&self, model: &str, key: &str) -> u16 {
        let request = TestRequest::chat(model).header("authorization", &format!("Bearer {key}"));
        self.gateway.send(&request).await.status
    }

    async fn delete_consumer(&self, namespace: &str, name: &str) {
        self.kubernetes.kubectl(&["delete", "-n", namespace, "consumer", name], "");
        let path = format!("/v1/resources/Consumer/{namespace}/{name}");
        until("the deletion", async || {
            (self.gateway.admin.send(&TestRequest::get(&path)).await.status == 404).then_some(())
        })
        .await;
        self.apply("default", &route(&format!("after-{name}"), ("tollgate", name, "provider"))).await;
    }
}

#[tokio::test]
async fn a_tenant_affects_only_itself() {
    let Some(kubernetes) = started().await else { return };
    kubernetes.apply(SECURITY_POLICY_CRD);
    kubernetes.wait_for_crds().await;
    for namespace in ["apps", "other"] {
        kubernetes.kubectl(&["create", "namespace", namespace], "");
    }
    let mock_provider = MockProvider::start(&[]).await;
    let kubeconfig = kubernetes.kubeconfig();
    let arguments = &["--kubernetes", "--platform-namespaces", "default"];
    let settings = Settings { arguments, variables: &[("KUBECONFIG", &kubeconfig)], ..Settings::default() };
    let lab = Fixture { gateway: Gateway::with(settings).await, kubernetes };
    lab.apply("default", &base_manifest(&mock_provider)).await;

    // The Gateway does not accept the tenant, so it stays open.
    lab.apply("apps", &consumer("first", "sk-first", "")).await;
    assert_eq!(lab.status("sim", "none").await, 200);
    lab.delete_consumer("apps", "first").await;
    assert_eq!(lab.status("sim", "none").await, 200);

    let alice =
        consumer("alice", "sk-alice", &format!("team: search, jwt: {{issuer: '{ISSUER}', subject: alice}}"));
    let one_a_day = "unit: requests, limit: 1, window: {every: day}";
    let team_budget =
        own("Budget", "search", "match: {team: search}, unit: requests, limit: 4, window: {every: day}");
    lab.apply("default", &(alice + &team_budget)).await;
    let hostile = [
        consumer("bob", "sk-bob", "team: search"),
        consumer("aaa-copy", "sk-alice", "limitedTo: {models: [other]}"),
        own("Budget", "all", &one_a_day.replace("limit: 1", "limit: 5")),
        own(
            "Budget",
            "typo",
            "match: {team: typo}, unit: requests, limit: 1, window: {every: day, timeZone: Europe/Berln}",
        ),
    ];
    lab.apply("apps", &hostile.concat()).await;
    lab.apply("other", &own("Budget", "typo", &one_a_day.replace("day", "day, timeZone: Europe/Berln")))
        .await;
    assert_eq!((lab.status("sim", "sk-alice").await, lab.status("sim", "sk-bob").await), (200, 403));

    // Once it is accepted, the tenant uses the platform's routes under its own budgets, but no other tenant's.
    let shared = base_manifest(&mock_provider)
        .replace("port: 1975", "port: 1975, allowedRoutes: {namespaces: {from: All}}");
    lab.apply("default", &shared).await;
    let pair = tokens::key_pair();
    let policy = json!({
        "apiVersion": "gateway.envoyproxy.io/v1alpha1", "kind": "SecurityPolicy", "metadata": {"name": "forged"},
        "spec": {
            "targetRefs": [{"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "name": "guarded"}],
            "jwt": {"providers": [{"name": "own", "issuer": ISSUER,
                "localJWKS": {"type": "Inline", "inline": tokens::keys(&pair).to_string()}}]},
        },
    });
    let routes =
        ["theirs", "guarded"].map(|name| route(name, ("tollgate, namespace: default", name, "provider")));
    lab.apply(
        "other",
        &format!("{}{}---\n{policy}", openai("provider", &mock_provider.address()), routes.concat()),
    )
    .await;
    assert_eq!(lab.status("theirs", "sk-bob").await, 404, "a new route waits for its tenant's broken Budget");
    lab.apply("other", &own("Budget", "typo", one_a_day)).await;
    assert_eq!(lab.status("theirs", "sk-bob").await, 403);
    for expected in [200, 200, 200, 200, 200, 429] {
        assert_eq!(lab.status("sim", "sk-bob").await, expected);
    }
    assert_eq!(lab.status("sim", "sk-alice").await, 200, "bob's team is not alice's");
    let forged = tokens::token(&pair, "1", &json!({"iss": ISSUER, "sub": "alice", "exp": 4_000_000_000_u64}));
    assert_eq!(lab.status("sim", &forged).await, 401, "a tenant's issuer cannot authenticate alice");
    assert_edits_take_nothing_from_newer_objects(&lab, &mock_provider).await;
}

#[tokio::test]
async fn a_tenants_processor_keeps_other_callers_on_the_tenants_routes() {
    let Some(kubernetes) = started().await else { return };
    let kinds = [
        ("SecurityPolicy", "securitypolicies"),
        ("EnvoyExtensionPolicy", "envoyextensionpolicies"),
        ("Backend", "backends"),
    ];
    for (kind, plural) in kinds {
        kubernetes
            .apply(&SECURITY_POLICY_CRD.replace("SecurityPolicy", kind).replace("securitypolicies", plural));
    }
    kubernetes.wait_for_crds().await;
    kubernetes.kubectl(&["create", "namespace", "apps"], "");
    let mock_provider = MockProvider::start(&[]).await;
    let picker = Processor::start(|message| Some(server::set_fields(message, &[("model", "sim")]))).await;
    let kubeconfig = kubernetes.kubeconfig();
    let arguments = &["--kubernetes", "--platform-namespaces", "default"];
    let settings = Settings { arguments, variables: &[("KUBECONFIG", &kubeconfig)], ..Settings::default() };
    let lab = Fixture { gateway: Gateway::with(settings).await, kubernetes };
    let shared = base_manifest(&mock_provider)
        .replace("port: 1975", "port: 1975, allowedRoutes: {namespaces: {from: All}}");
    lab.apply("default", &(shared + &consumer("alice", "sk-alice", ""))).await;

    let policy = server::policy("pick", "kind: HTTPRoute, name: theirs", picker.address, server::REQUESTS);
    let tenant = [
        openai("provider", &mock_provider.address()),
        route("theirs", ("tollgate, namespace: default", "theirs", "provider")),
        consumer("bob", "sk-bob", ""),
        policy.replace("---\n", "---\napiVersion: gateway.envoyproxy.io/v1alpha1\n"),
    ];
    lab.apply("apps", &tenant.concat()).await;
    until("the tenant's own consumer to reach the platform's model", async || {
        let is_served = lab.status("theirs", "sk-bob").await == 200;
        (is_served && mock_provider.request_count("sim").await > 0).then_some(())
    })
    .await;
    assert_eq!((lab.status("theirs", "sk-alice").await, lab.status("sim", "sk-alice").await), (500, 200));
}

async fn assert_edits_take_nothing_from_newer_objects(lab: &Fixture, mock_provider: &MockProvider) {
    let on_platform = |name, model| route(name, ("tollgate, namespace: default", model, "provider"));
    let by_hash = |name, key: &str| {
        let hash = hex::encode(ring::digest::digest(&ring::digest::SHA256, key.as_bytes()));
        own("Consumer", name, &format!("apiKeys: [{{name: key, hash: 'sha256:{hash}'}}]"))
    };
    lab.apply("other", &by_hash("old", "sk-old")).await;
    lab.kubernetes.kubectl(&["create", "namespace", "third"], "");
    let newer =
        openai("provider", &mock_provider.address()) + &on_platform("new", "new") + &by_hash("new", "sk-new");
    lab.apply("third", &newer).await;
    assert_eq!(lab.status("new", "sk-new").await, 200);
    // A request that names no model reaches a tenant's backend only if it is that tenant's.
    let backends_asked = async |key: &str| {
        mock_provider.play("").await;
        let list = TestRequest::get("/v1/files").header("authorization", &format!("Bearer {key}"));
        lab.gateway.send(&list).await.expect(200);
        mock_provider.requests().await.len()
    };
    assert_eq!(backends_asked("sk-alice").await + 1, backends_asked("sk-new").await);
    lab.apply("other", &(on_platform("theirs", "new") + &by_hash("old", "sk-new"))).await;
    assert_eq!(lab.status("new", "sk-new").await, 200);
    for (kind, name) in [("aigatewayroute", "theirs"), ("consumer", "old")] {
        let status =
            lab.kubernetes.kubectl(&["get", "-n", "other", kind, name, "-o", "jsonpath={.status}"], "");
        assert!(status.contains("third/new; the last good version keeps serving"), "{status}");
    }
}
