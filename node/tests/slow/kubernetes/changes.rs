//! Mistakes, restarts and missing rights with a real API server.

use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

use super::{base_manifest, gateway, gateway_with, started, wait_for_status};

fn own(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: tollgate.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
    )
}

/// A Consumer whose key is `sk-NAME`.
fn consumer(name: &str) -> String {
    let hash = hex::encode(ring::digest::digest(&ring::digest::SHA256, format!("sk-{name}").as_bytes()));
    own("Consumer", name, &format!("apiKeys: [{{name: main, hash: 'sha256:{hash}'}}]"))
}

async fn status(node: &Gateway, name: &str) -> u16 {
    node.send(&TestRequest::chat("sim").header("authorization", &format!("Bearer sk-{name}"))).await.status
}

async fn wait_for(node: &Gateway, name: &str, expected: u16) {
    until(&format!("{expected} for {name}"), async || (status(node, name).await == expected).then_some(()))
        .await;
}

/// Applies a route and the Consumers `stays` and `leaver`, and waits until all are in force.
async fn serve_two(
    kubernetes: &tollgate_harness::kubernetes::Kubernetes,
    provider: &MockProvider,
    node: &Gateway,
) {
    kubernetes.apply(&(base_manifest(provider) + &consumer("stays") + &consumer("leaver")));
    wait_for(node, "stranger", 401).await;
    wait_for(node, "stays", 200).await;
    wait_for(node, "leaver", 200).await;
}

#[tokio::test]
async fn a_broken_policy_from_kubernetes_closes_only_new_access() {
    let Some(kubernetes) = started().await else { return };
    let provider = MockProvider::start(&[]).await;
    let node = gateway(&kubernetes).await;
    serve_two(&kubernetes, &provider, &node).await;

    // The API server cannot tell that the pattern is no regular expression.
    let guardrail =
        |pattern: &str| own("Guardrail", "all", &format!("rules: [{{name: r, patterns: ['{pattern}']}}]"));
    kubernetes.apply(&guardrail("(secret"));
    kubernetes.condition(("guardrail", "all"), ("NotAccepted", "False")).await;
    kubernetes.apply(&consumer("newcomer"));
    kubernetes.kubectl(&["delete", "consumer", "leaver"], "");
    wait_for(&node, "leaver", 401).await;
    assert_eq!([status(&node, "stays").await, status(&node, "newcomer").await], [200, 401]);

    kubernetes.apply(&guardrail("secret"));
    wait_for(&node, "newcomer", 200).await;
    let (code, output) = Process::run(&["rollback", "--admin", &node.admin.address.to_string()], &[]).await;
    assert_eq!(code, 3, "{output}");
    assert!(output.contains("belongs to Kubernetes") && output.contains("(secret"), "{output}");
}

#[tokio::test]
async fn a_restarted_node_is_ready_only_with_current_keys_or_without_its_api_server() {
    let Some(mut kubernetes) = started().await else { return };
    let provider = MockProvider::start(&[]).await;
    let data = tempfile::tempdir().unwrap();
    let kubeconfig = kubernetes.kubeconfig();
    let start = async || {
        let arguments = &["--kubernetes", "--data", data.path().to_str().unwrap()];
        let node =
            Gateway::with(Settings { arguments, variables: &[("KUBECONFIG", &kubeconfig)], manifest: "" })
                .await;
        until("readiness", async || {
            (node.admin.send(&TestRequest::get("/readyz")).await.status == 200).then_some(())
        })
        .await;
        node
    };
    let stop = async |mut node: Gateway| {
        node.process.terminate();
        node.process.exited().await;
    };
    let node = start().await;
    serve_two(&kubernetes, &provider, &node).await;
    stop(node).await;

    kubernetes.kubectl(&["delete", "consumer", "leaver"], "");
    let node = start().await;
    assert_eq!([status(&node, "leaver").await, status(&node, "stays").await], [401, 200]);
    stop(node).await;

    kubernetes.pause();
    assert_eq!(status(&start().await, "stays").await, 200);
}

#[tokio::test]
async fn routes_are_closed_while_consumers_cannot_be_listed() {
    let Some(kubernetes) = started().await else { return };
    let provider = MockProvider::start(&[]).await;
    let kubeconfig = kubernetes.kubeconfig_without_secrets();
    let role = |groups: &str| {
        format!(
            "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {{name: little}}\n\
             rules: [{{apiGroups: [{groups}], resources: ['*'], verbs: ['*']}}]\n"
        )
    };
    kubernetes.apply(&role("'', aigateway.envoyproxy.io, gateway.networking.k8s.io, gateway.envoyproxy.io"));
    kubernetes.apply(&base_manifest(&provider));
    let node = gateway_with(&kubeconfig).await;
    until("the route", async || {
        (node.admin_json("/v1/resources?kind=aigatewayroute").await["total"] == 1).then_some(())
    })
    .await;
    node.send(&TestRequest::chat("sim")).await.expect(401);

    kubernetes.apply(&role("'*'"));
    wait_for_status(&node.client, "sim", 200).await;
}
