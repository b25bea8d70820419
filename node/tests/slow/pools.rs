//! InferencePools: in any client dialect, a request goes to the endpoint that the picker selects, or else to the least
//! loaded one.

mod picker;
mod server;

use picker::{Decision, Picker};
use server::Server;
use tollgate_harness::manifest::{GATEWAY, route};
use tollgate_harness::{Gateway, TestRequest, until};
use tollgate_upstream::ext_proc::messages::{Kind, ProcessingRequest, Request};

use crate::capacity::{capacity, enqueue, spawn, until_waiting};

/// A pool of one pod with a port for each server.
fn pool(ports: &[u16], picker: &str) -> String {
    let ports: Vec<String> = ports.iter().map(|port| format!("{{number: {port}}}")).collect();
    let reference = "{name: models, group: inference.networking.k8s.io, kind: InferencePool}";
    let rule = format!("  - backendRefs: [{reference}]\n");
    format!(
        "---
apiVersion: inference.networking.k8s.io/v1
kind: InferencePool
metadata: {{name: models}}
spec:
  selector: {{matchLabels: {{app: vllm}}}}
  targetPorts: [{}]
{picker}---
apiVersion: v1
kind: Pod
metadata: {{name: vllm-0, labels: {{app: vllm, pod: a}}}}
spec: {{containers: [{{name: vllm}}]}}
status: {{podIP: 127.0.0.1, conditions: [{{type: Ready, status: \"True\"}}]}}
{}",
        ports.join(", "),
        route("all", "", &rule)
    )
}

fn picked_by(port: u16, more: &str) -> String {
    format!("  endpointPickerRef: {{name: epp, port: {{number: 9002}}{more}}}\n")
        + &format!(
            "---
apiVersion: v1
kind: Service
metadata: {{name: epp}}
spec: {{ports: [{{name: grpc, port: 9002}}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {{name: epp-a, labels: {{kubernetes.io/service-name: epp}}}}
addressType: IPv4
ports: [{{name: grpc, port: {port}}}]
endpoints: [{{addresses: [127.0.0.1]}}]
"
        )
}

#[tokio::test]
async fn the_least_loaded_server_gets_the_request() {
    let one = Server::start().await;
    let other = Server::start().await;
    let gateway = Gateway::start(&(GATEWAY.to_owned() + &pool(&[one.port, other.port], ""))).await;
    for (busy, idle) in [(&one, &other), (&other, &one)] {
        busy.set_queue_length(20);
        idle.set_queue_length(0);
        // Only a pool with requests is scraped. A scrape begins after the previous one has been recorded.
        let scrapes = [busy.scrapes(), idle.scrapes()];
        until("the metrics", async || {
            gateway.send(&TestRequest::chat("m")).await.expect(200);
            (busy.scrapes() > scrapes[0] + 1 && idle.scrapes() > scrapes[1] + 1).then_some(())
        })
        .await;
        drop((busy.chats(), idle.chats()));
        for _ in 0..8 {
            gateway.send(&TestRequest::chat("m")).await.expect(200);
        }
        for request in
            [TestRequest::chat("m"), TestRequest::messages("m"), TestRequest::chat("n").with("user", "x")]
        {
            gateway.send(&request).await.expect(200);
        }
        assert_eq!((busy.chats().len(), idle.chats().len()), (0, 11));
    }
    // A stopped server causes no request to fail.
    let port = one.port;
    one.stop().await;
    other.set_queue_length(20);
    for _ in 0..5 {
        gateway.send(&TestRequest::chat("m")).await.expect(200);
    }
    assert_eq!(other.chats().len(), 5, "nothing listens on {port}");
}

fn text(message: &ProcessingRequest, namespace: &str, name: &str) -> Option<String> {
    let metadata = message.metadata_context.as_ref()?;
    let Kind::Text(text) = metadata.filter_metadata.get(namespace)?.fields.get(name)?.kind.as_ref()? else {
        return None;
    };
    Some(text.clone())
}

#[tokio::test]
async fn the_endpoint_picker_selects_the_server() {
    let picker = Picker::start().await;
    let one = Server::start().await;
    let other = Server::start().await;
    // The second server is not in the pool, but the picker's choice takes precedence.
    let manifest = GATEWAY.to_owned() + &pool(&[one.port], &picked_by(picker.port, ""));
    let gateway = Gateway::start(&manifest).await;
    let first = format!("127.0.0.1:{}", one.port);
    let second = format!("127.0.0.1:{}", other.port);
    let unreachable = "127.0.0.1:1";
    for (picked, served, by) in [
        (first.clone(), &first, &one),
        (second.clone(), &second, &other),
        (format!("{unreachable},{second}"), &second, &other),
    ] {
        picker.set_decision(Decision::Pick(picked.clone()));
        let response = gateway.send(&TestRequest::messages("m").header("x-gone", "1")).await.expect(200);
        assert_eq!(response.json()["content"][0]["text"], "It is a cod.", "in the client's dialect");
        let (headers, body) = by.chats().pop().unwrap_or_else(|| panic!("{picked}: no request arrived"));
        assert_eq!(body["messages"][0]["content"], "How much is the fish?", "as the server reads it");
        assert_eq!(
            (headers.get("x-picked").unwrap(), headers.get("x-gone")),
            (&"yes".parse().unwrap(), None)
        );
        let reports_endpoint = |message: &ProcessingRequest| {
            let name = "x-gateway-destination-endpoint-served";
            matches!(message.request, Some(Request::ResponseHeaders(_)))
                && text(message, "envoy.lb", name).as_ref() == Some(served)
        };
        until("the served endpoint's report", async || picker.has_received(reports_endpoint).then_some(()))
            .await;
        picker.take_received();
    }
    for status in [429, 503] {
        picker.set_decision(Decision::Refuse(status));
        let refused = gateway.send(&TestRequest::messages("m")).await.expect(u16::try_from(status).unwrap());
        assert_eq!(refused.json()["type"], "error", "in the client's dialect");
    }
    assert!(one.chats().is_empty() && other.chats().is_empty());
}

#[tokio::test]
async fn failure_mode_applies_when_the_picker_is_down() {
    let server = Server::start().await;
    for (more, status, served) in [("", 502, 0), (", failureMode: FailOpen", 200, 1)] {
        let picker = picked_by(1, more); // Nothing listens on this port.
        let gateway = Gateway::start(&(GATEWAY.to_owned() + &pool(&[server.port], &picker))).await;
        gateway.send(&TestRequest::chat("m")).await.expect(status);
        assert_eq!(server.chats().len(), served, "{more}");
    }
}

#[tokio::test]
async fn a_saturated_pool_serves_its_objectives_in_order() {
    let server = Server::start().await;
    let objective = |name, priority| {
        format!(
            "---\napiVersion: llm-d.ai/v1alpha2\nkind: InferenceObjective\nmetadata: {{name: {name}}}\nspec: {{priority: {priority}, poolRef: {{name: models}}}}\n"
        )
    };
    let capacity = capacity("classes: [{match: {headers: [{name: x-tier, value: gold}]}, objective: gold}]")
        .replace("[main]", "[models]");
    let manifest =
        [GATEWAY, &pool(&[server.port], ""), &objective("gold", 5), &objective("idle", -1), &capacity];
    let gateway = Gateway::start(&manifest.concat()).await;
    server.set_queue_length(20);
    let first = until("a request that waits", async || {
        let mut sent = spawn(&gateway, TestRequest::chat("m").with("user", "first"));
        tokio::select! {
            _served = &mut sent => None,
            () = until_waiting(&gateway, 1) => Some(sent),
        }
    });
    let mut waiting = vec![first.await];
    let name = "x-llm-d-inference-objective";
    server.chats();
    for (user, header) in
        [("lowered", (name, "idle")), ("raised", (name, "gold")), ("gold", ("x-tier", "gold"))]
    {
        waiting.push(
            enqueue(&gateway, TestRequest::chat("m").with("user", user).header(header.0, header.1)).await,
        );
    }
    server.report_once(4); // Room for one.
    for sent in waiting {
        sent.await.unwrap().expect(200);
    }
    let chats = server.chats();
    let objectives = chats.iter().map(|(headers, _)| headers.get(name).map(|value| value.to_str().unwrap()));
    let order: Vec<_> =
        chats.iter().map(|(_, body)| body["user"].as_str().unwrap()).zip(objectives).collect();
    assert_eq!(order, [("gold", Some("gold")), ("first", None), ("raised", None), ("lowered", Some("idle"))]);
}
