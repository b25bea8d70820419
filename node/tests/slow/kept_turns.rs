//! `previous_response_id` at backends that store no responses.

use std::sync::Arc;

use http::Method;
use serde_json::{Value, json};
use tokio::sync::SetOnce;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::formats::Format;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::process::Signal;
use tollgate_harness::{Gateway, Process, TestRequest, until};

const ANSWER: &str = "It is sunny.";
const RULES: &str = "  - {models: [claude], backendRefs: [{name: claude}]}
  - {models: [gpt-5, stateless], backendRefs: [{name: gpt}]}
";
const OTHERS: &str = "---
kind: Consumer
metadata: {name: alice}
spec: {user: alice@example.com, apiKeys: [{key: key-of-alice}]}
---
kind: Consumer
metadata: {name: bob}
spec: {apiKeys: [{key: key-of-bob}]}
---
kind: Consumer
metadata: {name: clinic}
spec: {apiKeys: [{key: key-of-clinic}], limitedTo: {backendLabels: {region: eu}}}
---
kind: PriceList
metadata: {name: rules}
spec: {prices: [{models: [stateless], rules: {storesResponses: false}}]}
";

async fn provider() -> (Mock, String) {
    let mock = Mock::start(|request| {
        let format = Format::at(request.uri().path());
        let body: Value = serde_json::from_slice(request.body()).unwrap();
        if body["stream"] == true {
            Script::stream(format.stream(&[ANSWER]))
        } else {
            Script::json(200, format.response(ANSWER))
        }
    })
    .await;
    let manifest = manifest(&mock);
    (mock, manifest)
}

fn manifest(mock: &Mock) -> String {
    let address = mock.address.to_string();
    let manifest =
        [GATEWAY, &anthropic("claude", &address), &openai("gpt", &address), &route("all", "", RULES), OTHERS];
    manifest.concat().replace("metadata: {name: claude}", "metadata: {name: claude, labels: {region: eu}}")
}

fn of(user: &str, request: TestRequest) -> TestRequest {
    request.header("authorization", &format!("Bearer key-of-{user}"))
}

fn turn(user: &str, model: &str, input: &str, previous: &Value) -> TestRequest {
    of(user, TestRequest::responses(model))
        .with("input", input)
        .with("previous_response_id", previous.clone())
}

/// Sends a turn to Claude, and returns its ID.
async fn ask(node: &Gateway, user: &str, input: &str, previous: &Value) -> Value {
    node.client.send_with_retries(&turn(user, "claude", input, previous)).await.expect(200).json()["id"]
        .take()
}

async fn assert_unknown(node: &Gateway, user: &str, id: &Value) {
    let error = node.send(&turn(user, "claude", "And?", id)).await.expect(404).json();
    assert_eq!(error["error"]["code"], "previous_response_not_found");
}

/// A request that refers to the first output item of `response`.
pub(crate) fn reference(response: &Value) -> TestRequest {
    let item = json!({"type": "item_reference", "id": response["output"][0]["id"]});
    TestRequest::responses("claude")
        .with("input", json!([item, {"role": "user", "content": "Give this a title"}]))
}

/// Waits until all running nodes know that `count` nodes serve.
pub(crate) async fn until_serving(cluster: &Cluster, count: usize) {
    for node in cluster.running() {
        let is_serving = |node: &&Value| node["duty"] == "serving";
        let serving =
            async || node.admin_json("/v1/nodes").await.as_array().unwrap().iter().filter(is_serving).count();
        until("the serving nodes", async || (serving().await == count).then_some(())).await;
    }
}

fn last_sent(mock: &Mock) -> String {
    String::from_utf8(mock.take_requests().pop().unwrap().body().to_vec()).unwrap()
}

#[tokio::test]
async fn a_conversation_continues_at_any_model_for_its_owner() {
    let (mock, manifest) = provider().await;
    let gateway = Gateway::start(&manifest).await;
    let mut previous = Value::Null;
    let turns = [("claude", false), ("stateless", true), ("claude", true), ("stateless", false)];
    for (number, (model, is_stream)) in turns.into_iter().enumerate() {
        let request =
            turn("alice", model, &format!("question {number}"), &previous).with("stream", is_stream);
        let sent = gateway.send(&request.with("instructions", format!("rule {number}"))).await.expect(200);
        let mut response =
            if is_stream { sent.events().pop().unwrap().json()["response"].take() } else { sent.json() };
        assert_eq!((&response["store"], &response["previous_response_id"]), (&json!(true), &previous));
        previous = response["id"].take();

        let sent = last_sent(&mock);
        let positions: Vec<_> =
            (0..=number).map(|earlier| sent.find(&format!("question {earlier}")).unwrap()).collect();
        assert!(positions.is_sorted() && !sent.contains("resp_tgi"), "{sent}");
        // As at OpenAI, instructions apply to one turn.
        assert_eq!((sent.matches(ANSWER).count(), sent.matches("rule ").count()), (number, 1), "{sent}");
    }
    assert_unknown(&gateway, "bob", &previous).await;
    gateway.send(&turn("alice", "gpt-5", "And?", &previous)).await.expect(200);
    assert_eq!(last_sent(&mock).matches(ANSWER).count(), turns.len());
}

#[tokio::test]
async fn a_compacted_conversation_continues_from_its_summary() {
    let (mock, manifest) = provider().await;
    let gateway = Gateway::start(&manifest).await;
    let first = ask(&gateway, "alice", "a long story", &Value::Null).await;
    let compaction =
        turn("alice", "claude", "", &first).with("input", json!([{"type": "compaction_trigger"}]));
    let compacted = gateway.send(&compaction).await.expect(200).json();
    assert!(last_sent(&mock).contains("a long story"));
    ask(&gateway, "alice", "And?", &compacted["id"]).await;
    let sent = last_sent(&mock);
    assert!(sent.contains(ANSWER) && !sent.contains("a long story"), "{sent}");
}

#[tokio::test]
async fn nothing_is_kept_against_the_will_of_the_client_or_the_operator() {
    let (_mock, manifest) = provider().await;
    for (size, store) in [("1Mi", false), ("0", true)] {
        let arguments = &["--kept-turns-size", size];
        let gateway = Gateway::with(Settings { manifest: &manifest, arguments, variables: &[] }).await;
        let request = turn("alice", "claude", "Hi", &Value::Null).with("store", store);
        let response = gateway.send(&request).await.expect(200);
        assert_eq!(response.json()["store"], false);
        // The ID that the turn would have had follows from that of its item.
        let item = response.json()["output"][0]["id"].as_str().unwrap().to_owned();
        assert_unknown(&gateway, "alice", &json!(item.replace("msg_", "resp_").trim_end_matches("_0"))).await;
        gateway.send(&of("alice", reference(&response.json()))).await.expect(404);
    }
}

#[tokio::test]
async fn a_turn_that_is_not_kept_says_so_whatever_the_server_claims() {
    let mock = Mock::start(|request| {
        let response =
            json!({"id": "resp_1", "object": "response", "status": "completed", "store": true, "output": []});
        let body: Value = serde_json::from_slice(request.body()).unwrap();
        if body["stream"] == true {
            let event = json!({"type": "response.completed", "response": response});
            Script::stream(vec![format!("event: response.completed\ndata: {event}\n\n")])
        } else {
            Script::json(200, response.to_string())
        }
    })
    .await;
    let manifest = manifest(&mock);
    for size in ["0", "64Ki"] {
        let arguments = &["--kept-turns-size", size];
        let gateway = Gateway::with(Settings { manifest: &manifest, arguments, variables: &[] }).await;
        let request = turn("alice", "stateless", &"long ".repeat(10_000), &Value::Null);
        assert_eq!(gateway.send(&request).await.expect(200).json()["store"], false, "{size}");
        let stream = gateway.send(&request.with("stream", true)).await.expect(200);
        assert_eq!(stream.events().pop().unwrap().json()["response"]["store"], false, "{size}");

        // What a provider stores itself stays stored.
        let stored = turn("alice", "gpt-5", "Hi", &Value::Null);
        assert_eq!(gateway.send(&stored).await.expect(200).json()["store"], true, "{size}");
    }
}

#[tokio::test]
async fn one_caller_cannot_evict_the_conversations_of_another() {
    let (_mock, manifest) = provider().await;
    let arguments = &["--kept-turns-size", "256Ki"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, variables: &[] }).await;
    let alice = ask(&gateway, "alice", "Hi", &Value::Null).await;
    let bob = ask(&gateway, "bob", "Hi", &Value::Null).await;
    for _ in 0..20 {
        ask(&gateway, "bob", &"long ".repeat(10_000), &Value::Null).await;
    }
    ask(&gateway, "alice", "And?", &alice).await;
    assert_unknown(&gateway, "bob", &bob).await;

    // A conversation that outgrows the room is told so, and each turn before that can be continued.
    let mut previous = Value::Null;
    for number in 0.. {
        let request = turn("bob", "claude", &"long ".repeat(4_000), &previous);
        let mut response = gateway.send(&request).await.expect(200).json();
        if response["store"] == false {
            assert!(number > 3, "{number}");
            break;
        }
        previous = response["id"].take();
    }
}

#[tokio::test]
async fn conversations_survive_a_rolling_restart_and_stay_off_the_disk() {
    let (mock, manifest) = provider().await;
    let mut cluster = Cluster::start(3, &manifest).await;
    // This is more than one response between nodes can hold.
    let long = "secret words ".repeat(100_000);
    let mut ids = Vec::new();
    for node in cluster.running() {
        let first = ask(node, "alice", &long, &Value::Null).await;
        ids.push(ask(node, "alice", "second", &first).await);
    }
    for index in 0..3 {
        cluster.stop(index).await;
        cluster.restart(index).await;
        // A rolling restart goes on when the node is ready and its peers know that.
        until_serving(&cluster, 3).await;
    }
    for node in cluster.running() {
        for id in &ids {
            ask(node, "alice", "third", id).await;
            let sent = last_sent(&mock);
            assert!(sent.contains(&long) && sent.matches(ANSWER).count() == 2);
        }
    }
    for index in 0..3 {
        let mut grep = std::process::Command::new("grep");
        assert_eq!(
            grep.args(["-rq", "secret words"]).arg(cluster.data(index)).status().unwrap().code(),
            Some(1)
        );
    }
}

#[tokio::test]
async fn deleting_and_pseudonymizing_reach_the_copies_on_all_nodes() {
    let (_mock, manifest) = provider().await;
    let cluster = Cluster::start(3, &manifest).await;
    let nodes: Vec<&Gateway> = cluster.running().collect();
    let mut ids = Vec::new();
    for user in ["alice", "alice", "bob"] {
        let id = ask(nodes[0], user, "Hi", &Value::Null).await;
        ask(nodes[1], user, "And?", &id).await;
        ids.push(id);
    }

    let path = format!("/v1/responses/{}", ids[0].as_str().unwrap());
    let delete = TestRequest { method: Method::DELETE, ..TestRequest::get(&path) };
    ask(nodes[2], "bob", "Hi", &Value::Null).await;
    nodes[2].send(&of("bob", delete.clone())).await.expect(404);
    assert_eq!(nodes[2].send(&of("alice", delete)).await.expect(200).json()["deleted"], true);
    for node in &nodes {
        assert_unknown(node, "alice", &ids[0]).await;
        ask(node, "alice", "And?", &ids[1]).await;
    }

    let admin = nodes[2].admin.address.to_string();
    let (code, output) =
        Process::run(&["pseudonymize", "alice@example.com", "--confirm", "--admin", &admin], &[]).await;
    assert_eq!(code, 0, "{output}");
    for node in &nodes {
        assert_unknown(node, "alice", &ids[1]).await;
        ask(node, "bob", "And?", &ids[2]).await;
    }
}

#[tokio::test]
async fn a_deletion_reaches_a_node_that_was_away() {
    let (_mock, manifest) = provider().await;
    let cluster = Cluster::start(3, &manifest).await;
    let nodes: Vec<&Gateway> = cluster.running().collect();
    let (serving, away) = (nodes[0], nodes[2]);
    let deleted = ask(serving, "alice", "Hi", &Value::Null).await;
    ask(away, "alice", "And?", &deleted).await;
    let other = ask(away, "alice", "Hi", &Value::Null).await;

    away.process.signal(Signal::STOP);
    let path = format!("/v1/responses/{}", deleted.as_str().unwrap());
    let delete = of("alice", TestRequest { method: Method::DELETE, ..TestRequest::get(&path) });
    let is_gone = |node: &Value| node["seen"] == false;
    let lacks_node = async || serving.admin_json("/v1/nodes").await.as_array().unwrap().iter().any(is_gone);
    until("the node to be missed", async || lacks_node().await.then_some(())).await;
    serving.send(&delete).await.expect(200);
    away.process.signal(Signal::CONT);

    let continued = turn("alice", "claude", "And?", &deleted);
    until("the deletion", async || (away.send(&continued).await.status == 404).then_some(())).await;
    assert_unknown(serving, "alice", &deleted).await;
    ask(away, "alice", "And?", &other).await;
}

#[tokio::test]
async fn a_response_that_ends_after_its_callers_erasure_is_not_kept() {
    let gate = Arc::new(SetOnce::new());
    let waiting = Step::Gate(Arc::clone(&gate));
    let mock = Mock::start(move |request| {
        Script::json(200, Format::at(request.uri().path()).response(ANSWER)).with(0, waiting.clone())
    })
    .await;
    let gateway = Gateway::start(&manifest(&mock)).await;
    let erase = async {
        let mut received = 0;
        until("both requests", async || {
            received += mock.take_requests().len();
            (received == 2).then_some(())
        })
        .await;
        let admin = gateway.admin.address.to_string();
        let (code, output) =
            Process::run(&["pseudonymize", "alice@example.com", "--confirm", "--admin", &admin], &[]).await;
        assert_eq!(code, 0, "{output}");
        gate.set(()).unwrap();
    };
    let first_turn = |user| ask(&gateway, user, "Hi", &Value::Null);
    let (alice, bob, ()) = tokio::join!(first_turn("alice"), first_turn("bob"), erase);
    assert_unknown(&gateway, "alice", &alice).await;
    ask(&gateway, "bob", "And?", &bob).await;

    // Whoever has the name afterwards is not affected.
    let later = first_turn("alice").await;
    ask(&gateway, "alice", "And?", &later).await;
}

#[tokio::test]
async fn a_node_holds_only_what_its_labels_and_its_size_allow() {
    let (mock, manifest) = provider().await;
    let mut cluster = Cluster::with_voters(1, 1, &manifest).await;
    for arguments in [["--content-labels", "region=us"], ["--kept-turns-size", "0"]] {
        cluster.arguments = arguments.into();
        cluster.add().await;
    }
    until_serving(&cluster, 3).await;
    let [allowed, abroad, keeping_none] = cluster.running().collect::<Vec<_>>()[..] else { panic!() };

    // The clinic's conversation continues on every node, although only one may keep it.
    let mut responses = Vec::new();
    let mut previous = Value::Null;
    for (node, is_stream) in [(abroad, false), (abroad, true), (allowed, false), (abroad, false)] {
        let request = turn("clinic", "claude", "Lyon", &previous).with("stream", is_stream);
        let sent = node.client.send_with_retries(&request).await.expect(200);
        let response =
            if is_stream { sent.events().pop().unwrap().json()["response"].take() } else { sent.json() };
        assert_eq!(response["store"], true);
        assert_eq!(last_sent(&mock).matches(ANSWER).count(), responses.len());
        abroad.send(&of("clinic", reference(&response))).await.expect(200);
        previous = response["id"].clone();
        responses.push(response);
    }
    let unlimited = ask(allowed, "bob", "Hi", &Value::Null).await;
    for (user, id) in [("clinic", &previous), ("bob", &unlimited)] {
        let request = turn(user, "claude", "And?", id);
        assert_eq!(keeping_none.client.send_with_retries(&request).await.expect(200).json()["store"], false);
    }

    cluster.stop(0).await;
    let abroad = cluster.running().next().unwrap();
    for response in &responses {
        assert_unknown(abroad, "clinic", &response["id"]).await;
        abroad.send(&of("clinic", reference(response))).await.expect(404);
    }
    let unkept = abroad.send(&turn("clinic", "claude", "Lyon", &Value::Null)).await.expect(200);
    assert_eq!(unkept.json()["store"], false);
    ask(abroad, "bob", "And?", &unlimited).await;

    cluster.stop(1).await;
    assert_unknown(cluster.running().next().unwrap(), "bob", &unlimited).await;
}

#[tokio::test]
async fn a_conversation_above_the_body_limit_is_called_too_long() {
    let (_mock, manifest) = provider().await;
    let arguments = &["--max-body", "65536"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, variables: &[] }).await;
    let long = "word ".repeat(8_000);
    let first = ask(&gateway, "alice", &long, &Value::Null).await;
    for (input, previous, cause) in
        [(&long, &first, "conversation is too long"), (&long.repeat(2), &Value::Null, "request body")]
    {
        let refused = gateway.send(&turn("alice", "claude", input, previous)).await.expect(413);
        assert!(refused.text().contains(cause), "{refused:?}");
    }
}
