//! With `--service-per-gateway`, each Gateway has its own Service, and its own ports on the nodes of every cluster.

use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::kubernetes::Kubernetes;
use tollgate_harness::{Client, Gateway, TestRequest, ports, until};

use super::started;

const SHARED: &str = "---
{apiVersion: v1, kind: Service, metadata: {name: nodes}, spec: {selector: {app: nodes}, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: red}}
---
{apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: c}, spec: {controllerName: tollgate.dev/gateway}}
";

/// A Gateway on port 8080, whose only route redirects to its namespace's name.
fn gateway(namespace: &str) -> String {
    let metadata = json!({"name": "front", "namespace": namespace});
    let infrastructure =
        json!({"labels": {"team": namespace}, "annotations": {"scheme": "public", "own": "1"}});
    let listeners = json!([{"name": "http", "port": 8080, "protocol": "HTTP"}]);
    let rule = json!({"filters": [{"type": "RequestRedirect", "requestRedirect": {"hostname": namespace}}]});
    let objects = [
        (
            "Gateway",
            json!({"gatewayClassName": "c", "listeners": listeners, "infrastructure": infrastructure}),
        ),
        ("HTTPRoute", json!({"parentRefs": [{"name": "front"}], "rules": [rule]})),
    ];
    let document = |(kind, spec)| {
        format!(
            "---\n{}\n",
            json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": metadata, "spec": spec})
        )
    };
    objects.map(document).concat()
}

fn service(kubernetes: &Kubernetes, namespace: &str) -> Option<Value> {
    let list = kubernetes.kubectl(&["get", "services", "-o", "json", "-l", &format!("team={namespace}")], "");
    serde_json::from_str::<Value>(&list).unwrap()["items"].get(0).cloned()
}

#[tokio::test]
async fn two_gateways_on_one_port_have_their_own_addresses() {
    let Some(kubernetes) = started().await else { return };
    let mut pairs = std::iter::repeat_with(|| (ports::reserve(), ports::reserve()));
    let (first, _) = pairs.find(|(first, second)| first + 1 == *second).unwrap();
    let range = format!("--service-per-gateway={first}-{}", first + 1);
    #[rustfmt::skip]
    let arguments = &[
        "--kubernetes", "--gateway-service=default/nodes", &range, "--platform-namespaces=default",
        "--gateway-service-annotation=scheme=internal",
    ];
    let kubeconfig = kubernetes.kubeconfig();
    let node = Gateway::with(Settings {
        arguments,
        variables: &[("KUBECONFIG", &kubeconfig)],
        ..Settings::default()
    })
    .await;
    kubernetes.apply(&(SHARED.to_owned() + &gateway("default") + &gateway("red")));

    for (namespace, scheme) in [("default", "public"), ("red", "internal")] {
        let service = until("the Service", async || service(&kubernetes, namespace)).await;
        let port = &service["spec"]["ports"][0];
        let annotations = &service["metadata"]["annotations"];
        assert_eq!(
            json!([port["port"], annotations["scheme"], annotations["own"]]),
            json!([8080, scheme, "1"])
        );
        assert_eq!(service["spec"]["selector"], json!({"app": "nodes"}));
        let client = Client::new(&format!("http://127.0.0.1:{}", port["targetPort"]));
        let redirect =
            async || Some(client.try_send(&TestRequest::get("/")).await?.header("location")?.to_owned());
        assert_eq!(until("its route", redirect).await, format!("http://{namespace}:8080/"));
        until("its address in the status", async || {
            let gateway = kubernetes.kubectl(&["get", "gateway", "front", "-o", "json", "-n", namespace], "");
            let status = serde_json::from_str::<Value>(&gateway).unwrap()["status"].take();
            let is_programmed = status["conditions"].as_array()?.iter().all(|one| one["status"] == "True");
            (is_programmed && status["addresses"][0]["value"] == service["spec"]["clusterIP"]).then_some(())
        })
        .await;
    }
    node.send(&TestRequest::get("/")).await.expect(404); // Neither is reachable at the node's own address.

    let before = service(&kubernetes, "red").unwrap();
    kubernetes.kubectl(&["delete", "service", before["metadata"]["name"].as_str().unwrap()], "");
    let again = until("a deleted Service to return", async || service(&kubernetes, "red")).await;
    assert_eq!(again["spec"]["ports"], before["spec"]["ports"]);
    kubernetes.kubectl(&["delete", "gateway", "front", "-n", "red"], "");
    until("the Service to go with its Gateway", async || service(&kubernetes, "red").is_none().then_some(()))
        .await;
    assert!(service(&kubernetes, "default").is_some());
}
