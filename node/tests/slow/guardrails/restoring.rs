//! A tool gets the real value, or the call is refused. No value reaches a disk.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::mock::Script;
use tollgate_harness::{Gateway, TestRequest, until};

use super::streams::Backend;
use super::{EMAIL, chat, guardrail, placeholder, results, routes_to, start};
use crate::every_route::upstream::Upstream;
use crate::every_route::{consumer, post, resource, signed};
use crate::kept_turns::until_serving;
use crate::request_log::{content_reader, files_with, read_content};

const RESTORE: &str = "{name: mail, detect: [email], action: Mask, restore: true}";

fn calling(to: &str) -> Script {
    let call = json!({"type": "function_call", "call_id": "c", "name": "mail", "arguments": json!({"to": to}).to_string()});
    Script::json(
        200,
        json!({"id": "resp_1", "object": "response", "status": "completed", "output": [call]}).to_string(),
    )
}

fn streaming_call(to: &str) -> Script {
    let arguments: Vec<char> = json!({"to": to}).to_string().chars().collect();
    let event = |choice: Value| {
        format!("data: {}\n\n", json!({"id": "c", "object": "chat.completion.chunk", "choices": [choice]}))
    };
    let fragment = |part: &[char]| {
        event(
            json!({"index": 0, "delta": {"tool_calls": [{"index": 0, "function": {"arguments": String::from_iter(part)}}]}}),
        )
    };
    let end = [
        event(json!({"index": 0, "delta": {}, "finish_reason": "tool_calls"})),
        "data: [DONE]\n\n".to_owned(),
    ];
    Script::stream(arguments.chunks(3).map(fragment).chain(end).collect())
}

fn turn(caller: &str, input: &str) -> TestRequest {
    signed(caller, post("/v1/responses", &json!({"model": "gpt-test", "input": input})))
}

#[tokio::test]
async fn any_node_restores_the_value_of_an_earlier_turn_until_it_is_lost() {
    let backend = Backend::start().await;
    let manifest =
        routes_to(&backend.mock).await + &guardrail(RESTORE) + &consumer("ann", "") + &consumer("bob", "");
    let mut cluster = Cluster::start(3, &manifest).await;
    let nodes: Vec<&Gateway> = cluster.running().collect();
    let mut masks = Vec::new();
    backend.play(calling("nobody"));
    for value in [EMAIL, "other@example.org"] {
        nodes[2].client.send_with_retries(&turn("ann", value)).await.expect(200);
        let sent = backend.mock.take_requests().pop().unwrap().into_body();
        masks.push(placeholder(&String::from_utf8_lossy(&sent)).to_owned());
    }

    backend.play(calling(&masks[0]));
    let whole = nodes[0].client.send_with_retries(&turn("ann", "Yes, send it")).await.expect(200);
    assert!(whole.text().contains(EMAIL), "{whole:?}");
    let stolen = nodes[0].send(&turn("bob", "Yes, send it")).await.expect(400);
    assert!(!stolen.text().contains(EMAIL), "{stolen:?}");
    backend.play(streaming_call(masks[0].trim_matches(['[', ']'])));
    let stream =
        nodes[1].client.send_with_retries(&signed("ann", chat(&["Yes"]).streamed())).await.expect(200);
    assert!(stream.text().contains(EMAIL), "{stream:?}");
    for index in 0..3 {
        assert_eq!(files_with(cluster.data(index), EMAIL), [""; 0]);
    }

    // Only the last node has the second value.
    cluster.kill(2);
    cluster.leader().await;
    let node = cluster.running().next().unwrap();
    backend.play(calling(&masks[1]));
    let refused = node.client.send_with_retries(&turn("ann", "And the other")).await.expect(400);
    assert!(refused.text().contains("send the value again"), "{refused:?}");
    // A placeholder that the client has written stands for itself.
    node.send(&turn("ann", &masks[1])).await.expect(200);
    backend.play(streaming_call(&masks[1]));
    let cut = node.send(&signed("ann", chat(&["Yes"]).streamed())).await.expect(200);
    assert!(cut.text().contains("content_filter") && !cut.text().contains("tool_calls\"}"), "{cut:?}");
}

#[tokio::test]
async fn a_node_that_residency_forbids_restores_values_but_does_not_keep_them() {
    let backend = Backend::start().await;
    let routes =
        routes_to(&backend.mock).await.replace("{name: openai}\n", "{name: openai, labels: {region: eu}}\n");
    let manifest =
        routes + &guardrail(RESTORE) + &consumer("ann", "limitedTo: {backendLabels: {region: eu}}");
    let mut cluster = Cluster::with_voters(1, 1, &manifest).await;
    cluster.arguments = vec!["--content-labels", "region=us"];
    cluster.add().await;
    until_serving(&cluster, 2).await;

    let abroad = cluster.running().nth(1).unwrap();
    backend.play(calling("nobody"));
    abroad.client.send_with_retries(&turn("ann", EMAIL)).await.expect(200);
    let sent = backend.mock.take_requests().pop().unwrap().into_body();
    backend.play(calling(placeholder(&String::from_utf8_lossy(&sent))));
    let next = turn("ann", "Yes, send it");
    until("the value", async || abroad.send(&next).await.text().contains(EMAIL).then_some(())).await;

    cluster.stop(0).await;
    let refused = cluster.running().next().unwrap().send(&next).await.expect(400);
    assert!(refused.text().contains("send the value again"), "{refused:?}");
}

#[tokio::test]
async fn a_password_stays_masked_without_its_name_in_the_following_turns_on_any_node() {
    const PASSWORD: &str = "Zq81kfLp02xx";
    let backend = Backend::start().await;
    let rule = "{name: a, detect: [passwords], action: Mask, restore: true}";
    let manifest = routes_to(&backend.mock).await + &guardrail(rule) + &consumer("ann", "");
    let cluster = Cluster::start(3, &manifest).await;
    let inputs =
        [format!("DB_PASSWORD={PASSWORD}"), "Go on".to_owned(), format!("login failed for {PASSWORD}")];
    let mut previous = Value::Null;
    for (index, (node, input)) in cluster.running().zip(inputs).enumerate() {
        let response =
            json!({"id": format!("resp_{index}"), "object": "response", "status": "completed", "output": []});
        let event = format!("data: {}\n\n", json!({"type": "response.completed", "response": response}));
        let request = turn("ann", &input).with("previous_response_id", previous.take());
        let is_streamed = index == 1;
        backend.play(if is_streamed {
            Script::stream(vec![event])
        } else {
            Script::json(200, response.to_string())
        });
        let reply = node.client.send_with_retries(&request.with("stream", is_streamed)).await.expect(200);
        let reply: Value = serde_json::from_str(reply.text().trim_start_matches("data: ")).unwrap();
        previous = reply.get("response").unwrap_or(&reply)["id"].clone();
        let sent = backend.mock.take_requests().pop().unwrap().into_body();
        assert!(!String::from_utf8_lossy(&sent).contains(PASSWORD), "{input}");
    }
}

#[tokio::test]
async fn a_tool_gets_a_pasted_secret_and_no_damaged_placeholder() {
    const KEY: &str = concat!("ghp_", "q7Lr2Vx9Tb4Nc8Kd1Mf6Pg3Hs5Jw0YzA1b2C");
    let backend = Backend::start().await;
    let rules = "{name: keys, detect: [secrets], action: Withhold, restore: true}";
    let gateway =
        Gateway::start(&(routes_to(&backend.mock).await + &guardrail(rules) + &consumer("ann", ""))).await;
    backend.play(calling("SECRET_123456789012"));
    gateway.send(&turn("ann", KEY)).await.expect(200);
    let sent = String::from_utf8(backend.mock.take_requests().pop().unwrap().into_body().into()).unwrap();
    let mask = &sent[sent.find("[SECRET_").unwrap()..][.."[SECRET_123456789012]".len()];

    backend.play(calling(mask));
    assert!(gateway.send(&turn("ann", KEY)).await.expect(200).text().contains(KEY));
    let damaged = format!("{}]", &mask[..mask.len() - 2]);
    backend.play(calling(&damaged));
    gateway.send(&turn("ann", KEY)).await.expect(400);
    backend.play(streaming_call(&damaged));
    let cut = gateway.send(&signed("ann", chat(&[KEY]).streamed())).await.expect(200);
    assert!(cut.text().contains("content_filter"), "{cut:?}");
}

#[tokio::test]
async fn an_mcp_tool_gets_real_values_and_a_content_log_does_not() {
    let received = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&received);
    let upstream = Upstream::with(move |request| {
        let message: Value = serde_json::from_str(request.body()).ok()?;
        let to = message["params"]["arguments"].get("to")?;
        shared.lock().push(to.clone());
        let result =
            json!({"content": [{"type": "text", "text": format!("Mailed {to} for boss@example.org")}]});
        Some((200, json!({"jsonrpc": "2.0", "id": message["id"], "result": result})))
    })
    .await;
    let rules = "{name: mail, detect: [email], action: Mask, restore: true, applyTo: Both}, {name: word, words: [plans], action: Mask}";
    let gateway =
        start(&upstream, &(guardrail(rules) + &resource("ContentLog", "all", "") + &content_reader("")))
            .await;
    let message = |method, params| {
        post("/mcp", &json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}))
            .header("accept", "application/json, text/event-stream")
    };
    let initialize = json!({"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {}});
    let session = gateway.send(&message("initialize", initialize)).await.expect(200);
    let call = async |to: &str| {
        let request = message(
            "tools/call",
            json!({"name": "upstream__echo", "arguments": {"to": to, "text": "plans"}}),
        );
        gateway.send(&request.header("mcp-session-id", session.header("mcp-session-id").unwrap())).await
    };

    let first = call(EMAIL).await;
    assert!(results(&gateway, &first).await.contains(&"request restored".to_owned()));
    call(placeholder(first.text().split_once(" for ").unwrap().1)).await;
    let unknown = call("[EMAIL_0123456789ab]").await;
    assert!(unknown.text().contains("no longer known"), "{unknown:?}");
    assert_eq!(*received.lock(), [EMAIL, "boss@example.org"]);
    assert!(!upstream.has_received("plans"));

    let id = first.header("x-tollgate-request-id").unwrap();
    let stored = until("both entries", async || {
        let content = read_content(&gateway, id).await;
        content.text().contains("Mailed").then_some(content)
    });
    assert!(!stored.await.text().contains("@example.org"));
}
