//! Gateway API conformance: Gateways and listeners are isolated, report their addresses and restrict route attachment.

use serde_json::Value;

use super::{base_manifest, gateway, started};
use tollgate_harness::{MockProvider, TestRequest, until};

fn listener(name: &str, host: &str, more: &str) -> String {
    format!("{{name: {name}, protocol: HTTP, port: 1975, hostname: {host}{more}}}")
}

fn own_gateway(name: &str, listener: &str) -> String {
    format!(
        "---\napiVersion: gateway.networking.k8s.io/v1\nkind: Gateway\nmetadata: {{name: {name}, namespace: default}}\n\
         spec: {{gatewayClassName: tollgate, listeners: [{listener}]}}\n"
    )
}

/// An AIGatewayRoute of a namespace at a Gateway of `default`.
fn route(name: &str, namespace: &str, (gateway, metadata): (&str, &str)) -> String {
    format!(
        "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: AIGatewayRoute\nmetadata: {{name: {name}, namespace: {namespace}{metadata}}}\n\
         spec:\n  parentRefs: [{{name: {gateway}, namespace: default}}]\n  rules:\n  - matches: [{{headers: [{{name: x-ai-eg-model, value: {name}}}]}}]\n    \
         backendRefs: [{{name: provider, namespace: default}}]\n"
    )
}

const TEAMS: &str = "---\napiVersion: v1\nkind: Namespace\nmetadata: {name: red, labels: {team: red}}\n---\napiVersion: v1\n\
                     kind: Namespace\nmetadata: {name: blue, labels: {team: blue}}\n---\n\
                     apiVersion: gateway.networking.k8s.io/v1beta1\nkind: ReferenceGrant\nmetadata: {name: all, namespace: default}\nspec:\n  \
                     from: [{group: aigateway.envoyproxy.io, kind: AIGatewayRoute, namespace: red}, {group: aigateway.envoyproxy.io, kind: AIGatewayRoute, namespace: blue}]\n  \
                     to: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend}]\n";

#[tokio::test]
async fn gateways_are_doors_of_their_own() {
    let Some(kubernetes) = started().await else { return };
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = gateway(&kubernetes).await;
    let of_red = ", allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {team: red}}}}";
    let finalized = ", finalizers: [aigateway.envoyproxy.io/finalizer]";
    kubernetes.apply(TEAMS);
    kubernetes.apply(
        &(base_manifest(&mock_provider)
            + &own_gateway("red", &listener("http", "red.test", of_red))
            + &own_gateway("twin", &listener("http", "red.test", ""))
            + &route("ours", "red", ("red", finalized))
            + &route("foreign", "blue", ("red", ""))
            + &route("stolen", "default", ("twin", ""))),
    );
    let status_of = async |host: &str, model: &str| {
        gateway.send(&TestRequest::chat(model).header("host", host)).await.status
    };
    until("the route of a namespace with the label", async || {
        (status_of("red.test", "ours").await == 200).then_some(())
    })
    .await;
    for (host, model, status, why) in [
        ("other.test", "sim", 200, "the Gateway without a host"),
        ("red.test", "sim", 404, "its routes do not serve another Gateway's host"),
        ("other.test", "ours", 404, "another Gateway's routes do not serve its hosts"),
        ("red.test", "foreign", 404, "a namespace without the label"),
        ("red.test", "stolen", 404, "a Gateway that came too late for this host"),
    ] {
        assert_eq!(status_of(host, model).await, status, "{host} {model}: {why}");
    }
    let condition = |object: &Value, condition_type: &str| {
        let mut all = object["status"]["listeners"][0]["conditions"].as_array().into_iter().flatten();
        all.find(|one| one["type"] == condition_type)
            .map(|one| (one["status"].clone(), one["reason"].clone()))
    };
    until("a conflict to be reported", async || {
        let twins = ["red", "twin"].map(|name| condition(&kubernetes.object("gateway", name), "Conflicted"));
        let mut conflicts: Vec<_> =
            twins.into_iter().flatten().map(|(status, reason)| format!("{status}{reason}")).collect();
        conflicts.sort();
        (conflicts == ["\"False\"\"NoConflicts\"", "\"True\"\"HostnameConflict\""]).then_some(())
    })
    .await;
    let address = kubernetes.object("gateway", "red")["status"]["addresses"][0].take();
    assert_eq!((&address["type"], &address["value"]), (&"IPAddress".into(), &"127.0.0.1".into()));

    // Another controller's finalizer keeps the object, but the route stops serving.
    kubernetes.kubectl(&["delete", "aigatewayroute", "ours", "-n", "red", "--wait=false"], "");
    until("it to stop", async || (status_of("red.test", "ours").await == 404).then_some(())).await;
    assert_eq!(status_of("other.test", "sim").await, 200);
}
