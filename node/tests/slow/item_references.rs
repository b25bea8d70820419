//! References to the output items of translated responses.

use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::formats::Format;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest};

const ANSWER: &str = "It is sunny.";
/// The output cap that selects an answer larger than a reply between nodes.
const LONG: u64 = 60_000;
const LONG_BYTES: usize = 1_200_000;
const CONSUMERS: &str = "---
apiVersion: v1
kind: Secret
metadata: {name: keys}
stringData: {alice: key-of-alice, bob: key-of-bob}
---
kind: Consumer
metadata: {name: alice}
spec: {apiKeys: [{name: key, secretRef: {name: keys, key: alice}}]}
---
kind: Consumer
metadata: {name: bob}
spec: {apiKeys: [{name: key, secretRef: {name: keys, key: bob}}]}
";

async fn provider() -> (Mock, String) {
    let mock = Mock::start(|request| {
        let format = Format::at(request.uri().path());
        let body: Value = serde_json::from_slice(request.body()).unwrap();
        if body["max_tokens"] == LONG {
            Script::json(200, format.response(&"x".repeat(LONG_BYTES)))
        } else if body["stream"] == true {
            Script::stream(format.stream(&[ANSWER]))
        } else {
            Script::json(200, format.response(ANSWER))
        }
    })
    .await;
    let rules = "  - {models: [claude], backendRefs: [{name: claude}]}\n  - {models: [gpt-5], backendRefs: [{name: gpt}]}\n";
    let address = mock.address.to_string();
    let manifest = [
        GATEWAY,
        &anthropic("claude", &address),
        &openai("gpt", &address),
        &route("all", "", rules),
        CONSUMERS,
    ];
    (mock, manifest.concat())
}

fn request(user: &str, model: &str) -> TestRequest {
    TestRequest::responses(model).header("authorization", &format!("Bearer key-of-{user}"))
}

fn referring(user: &str, model: &str, id: &Value) -> TestRequest {
    let question = json!({"role": "user", "content": "And?"});
    request(user, model).with("input", json!([question, {"type": "item_reference", "id": id}, question]))
}

fn last_sent(mock: &Mock) -> String {
    String::from_utf8(mock.take_requests().pop().unwrap().body().to_vec()).unwrap()
}

#[tokio::test]
async fn only_the_owner_can_refer_to_a_stored_item() {
    let (mock, manifest) = provider().await;
    let gateway = Gateway::start(&manifest).await;
    let whole = gateway.send(&request("alice", "claude")).await.expect(200).json();
    let streamed =
        gateway.send(&request("alice", "claude").streamed()).await.expect(200).events().pop().unwrap().json();
    for response in [&whole, &streamed["response"]] {
        let id = &response["output"][0]["id"];
        for model in ["claude", "gpt-5"] {
            gateway.send(&referring("alice", model, id)).await.expect(200);
            let sent = last_sent(&mock);
            assert!(sent.contains(ANSWER) && !sent.contains(id.as_str().unwrap()), "{sent}");
            gateway.send(&referring("bob", model, id)).await.expect(404);
        }
    }
    let unstored = gateway.send(&request("alice", "claude").with("store", false)).await.expect(200).json();
    let refused = gateway.send(&referring("alice", "claude", &unstored["output"][0]["id"])).await.expect(404);
    assert!(refused.text().contains("`store` is false"), "{refused:?}");
}

#[tokio::test]
async fn any_node_resolves_a_reference() {
    let (mock, manifest) = provider().await;
    let mut cluster = Cluster::start(3, &manifest).await;
    let nodes: Vec<&Gateway> = cluster.running().collect();
    let first = nodes[2].client.send_with_retries(&request("alice", "claude")).await.expect(200).json();
    let id = &first["output"][0]["id"];
    nodes[0].send(&referring("bob", "claude", id)).await.expect(404);
    nodes[0].client.send_with_retries(&referring("alice", "claude", id)).await.expect(200);
    assert!(last_sent(&mock).contains(ANSWER));

    let mut references = Vec::new();
    for number in 0..120 {
        let turn = request("alice", "claude").with("max_output_tokens", if number == 7 { LONG } else { 100 });
        references.push(json!({"id": nodes[2].send(&turn).await.expect(200).json()["output"][0]["id"]}));
    }
    nodes[1]
        .client
        .send_with_retries(&request("alice", "claude").with("input", references))
        .await
        .expect(200);
    let sent = last_sent(&mock);
    assert!(sent.len() > LONG_BYTES && sent.matches(ANSWER).count() == 119);

    cluster.kill(2);
    let nodes: Vec<&Gateway> = cluster.running().collect();
    nodes[0].client.send_with_retries(&referring("alice", "claude", id)).await.expect(200);
    // A node without a copy finds another node's.
    nodes[1].client.send_with_retries(&referring("alice", "claude", id)).await.expect(200);
}
