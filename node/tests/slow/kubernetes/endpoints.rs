//! Requests to Services and InferencePools go to the endpoints that the API server reports.

use serde_json::json;

use super::{gateway, gateway_with, route, started, wait_for_status};
use tollgate_harness::kubernetes::Kubernetes;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::{MockProvider, TestRequest, until};

/// Writes an EndpointSlice. The API server rejects loopback addresses in one, and tests listen nowhere else.
pub(super) async fn slice(kubernetes: &Kubernetes, name: &str, (port, ready): (u16, bool)) {
    let name = format!("models-{name}");
    let object = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": name, "namespace": "default", "uid": name, "labels": {"kubernetes.io/service-name": "models"}},
        "ports": [{"name": "http", "port": port, "protocol": "TCP"}],
        "endpoints": [{"addresses": ["127.0.0.1"], "conditions": {"ready": ready, "serving": true, "terminating": !ready}}],
    });
    kubernetes.store(&format!("/endpointslices/default/{name}"), &object).await;
}

pub(super) const SERVICE: &str = "---\napiVersion: v1\nkind: Service\nmetadata: {name: models}\nspec:\n  selector: {app: models}\n  \
                       ports: [{name: http, port: 80, targetPort: web}]\n---\napiVersion: v1\nkind: Service\n\
                       metadata: {name: others}\nspec: {ports: [{port: 80}]}\n---\n\
                       apiVersion: aigateway.envoyproxy.io/v1beta1\nkind: AIServiceBackend\nmetadata: {name: models}\nspec:\n  \
                       schema: {name: OpenAI}\n  backendRef: {group: \"\", kind: Service, name: models, port: 80}\n";

#[tokio::test]
async fn requests_go_to_the_endpoints_of_a_service_that_are_ready() {
    let Some(kubernetes) = started().await else { return };
    let old = MockProvider::start(&["--no-auth"]).await;
    let new = MockProvider::start(&["--no-auth"]).await;
    let gateway = gateway(&kubernetes).await;
    let all = GATEWAY.to_owned() + SERVICE + &route("all", ("tollgate", "sim", "models"));
    slice(&kubernetes, "old", (old.port(), true)).await;
    kubernetes.apply(&all);
    wait_for_status(&gateway.client, "sim", 200).await;

    // A rolling update: the new endpoint is ready, and the old one is terminating but still responds.
    slice(&kubernetes, "new", (new.port(), true)).await;
    until("requests to the new one", async || {
        gateway.send(&TestRequest::chat("sim")).await.expect(200);
        (new.request_count("sim").await > 0).then_some(())
    })
    .await;
    let revision = async || gateway.admin_json("/v1/status").await["config"]["revision"].as_u64().unwrap();
    let with_both = revision().await;
    slice(&kubernetes, "old", (old.port(), false)).await;
    until("the next revision", async || {
        gateway.send(&TestRequest::chat("sim")).await.expect(200);
        (revision().await > with_both).then_some(())
    })
    .await;
    let before = old.request_count("sim").await;
    for _ in 0..10 {
        gateway.send(&TestRequest::chat("sim")).await.expect(200);
    }
    assert_eq!(old.request_count("sim").await, before, "a terminating endpoint gets no new requests");
    let known = gateway.admin_json("/v1/resources").await.to_string();
    assert!(known.contains("models-new") && !known.contains("others"), "only what is referred to: {known}");

    slice(&kubernetes, "new", (new.port(), false)).await;
    wait_for_status(&gateway.client, "sim", 502).await;
}

#[tokio::test]
async fn a_pool_is_followed_pod_by_pod_and_told_so() {
    let Some(kubernetes) = started().await else { return };
    let mock_provider = MockProvider::start(&["--no-auth"]).await;
    let gateway = gateway(&kubernetes).await;
    let pool = |name: &str| {
        let port = mock_provider.port();
        format!(
            "---\napiVersion: inference.networking.k8s.io/v1\nkind: InferencePool\nmetadata: {{name: {name}}}\nspec:\n  \
             selector: {{matchLabels: {{app: vllm}}}}\n  targetPorts: [{{number: {port}}}]\n"
        )
    };
    let reference = "models, group: inference.networking.k8s.io, kind: InferencePool";
    let all = GATEWAY.to_owned() + &route("all", ("tollgate", "sim", reference)) + &pool("models");
    kubernetes.apply(&(all + &pool("unused")));
    wait_for_status(&gateway.client, "sim", 502).await;
    let pod = |name: &str, app: &str| {
        format!(
            "---\napiVersion: v1\nkind: Pod\nmetadata: {{name: {name}, labels: {{app: {app}}}}}\nspec: {{containers: [{{name: c, image: i}}]}}\n"
        )
    };
    kubernetes.apply(&(pod("vllm-0", "vllm") + &pod("web-0", "web")));
    let set_ready = |status: &str| {
        let conditions = json!([{"type": "Ready", "status": status}]);
        let status = json!({"status": {"podIP": "127.0.0.1", "phase": "Running", "conditions": conditions}});
        let patch = status.to_string();
        kubernetes
            .kubectl(&["patch", "pod", "vllm-0", "--subresource=status", "--type=merge", "-p", &patch], "");
    };
    set_ready("True");
    wait_for_status(&gateway.client, "sim", 200).await;
    set_ready("False");
    wait_for_status(&gateway.client, "sim", 502).await;

    let parent = until("the pool's status", async || {
        let parents = kubernetes.object("inferencepool", "models")["status"]["parents"].take();
        parents.as_array().filter(|parents| parents.len() == 1).map(|parents| parents[0].clone())
    })
    .await;
    assert_eq!(
        (&parent["parentRef"]["name"], parent["conditions"].as_array().unwrap().len()),
        (&json!("tollgate"), 2)
    );
    assert!(parent["conditions"].as_array().unwrap().iter().all(|one| one["status"] == "True"), "{parent}");
    assert!(kubernetes.object("inferencepool", "unused")["status"].is_null());
    let known = gateway.admin_json("/v1/resources").await.to_string();
    assert!(known.contains("vllm-0") && !known.contains("web-0"), "{known}");
}

#[tokio::test]
async fn a_service_that_may_not_be_looked_into_is_called_by_its_name() {
    let Some(kubernetes) = started().await else { return };
    let gateway = gateway_with(&kubernetes.kubeconfig_without_secrets()).await;
    kubernetes.apply(&(GATEWAY.to_owned() + SERVICE + &route("all", ("tollgate", "sim", "models"))));
    // The Service's DNS name does not resolve here.
    wait_for_status(&gateway.client, "sim", 502).await;
    kubernetes.condition(("aiservicebackend", "models"), ("Accepted", "True")).await;
}
