//! The Responses API over WebSocket, against a strict mock provider.

use futures_util::SinkExt as _;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, until};

use super::{CONSUMERS, Client, budget, numbers, revoke, settled_row};

const PATH: &str = "/v1/responses";

async fn start(resources: &str, arguments: &[&str]) -> (MockProvider, Gateway) {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let rules = rule("gpt", "{name: one}", "") + &rule("claude", "{name: two}", "");
    let backends = openai("one", &mock_provider.address()) + &anthropic("two", &mock_provider.address());
    let manifest = [GATEWAY, &backends, &route("all", "", &rules), CONSUMERS, resources].concat();
    (mock_provider, Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await)
}

fn create(model: &str, mut fields: Value) -> Value {
    fields["type"] = "response.create".into();
    fields["model"] = model.into();
    fields.as_object_mut().unwrap().entry("input").or_insert("hello".into());
    fields
}

async fn complete(client: &mut Client, model: &str, fields: Value) -> Value {
    client.send(create(model, fields)).await;
    client.expect("response.completed").await["response"].take()
}

/// A connection whose responses take seconds.
async fn slow_client(gateway: &Gateway) -> Client {
    let headers = [("authorization", "Bearer sk-ann"), ("x-simulate", "tokens=40,slow=50ms")];
    Client::try_open(gateway, PATH, &headers).await.unwrap()
}

#[tokio::test]
async fn turns_continue_unstored_responses_at_any_backend_and_are_charged_exactly() {
    let (mock_provider, gateway) = start("", &[]).await;
    for model in ["gpt", "claude"] {
        let mut client = Client::open(&gateway, PATH, "ann").await;
        let mut last = complete(&mut client, model, json!({"input": "word-0", "generate": false})).await;
        let mut total = [0, 0];
        for input in ["word-1", "word-2"] {
            let fields = json!({"input": input, "store": false, "previous_response_id": last["id"]});
            last = complete(&mut client, model, fields).await;
            let [input, output] = numbers(&last["usage"], ["input_tokens", "output_tokens"]);
            total = [total[0] + input, total[1] + output];
        }
        let sent = mock_provider.last_request().await.to_string();
        let places = ["word-0", "word-1", "assistant", "word-2"].map(|word| sent.find(word).expect(&sent));
        assert!(places[0] < places[1] && places[1] < places[3], "{sent}");
        assert!(
            !sent.contains("sk-ann") && !sent.contains("websocket") && !sent.contains("previous_"),
            "{sent}"
        );
        assert_eq!(mock_provider.request_count(model).await, 2, "a warm-up calls no provider");
        let row = settled_row(&gateway, model, 2).await;
        assert_eq!(numbers(&row["usage"], ["input", "output"]), total);
    }
}

#[tokio::test]
async fn only_its_owner_can_continue_a_response() {
    let (mock_provider, gateway) = start("", &[]).await;
    let mut ann = Client::open(&gateway, PATH, "ann").await;
    let mut eve = Client::open(&gateway, PATH, "eve").await;
    for fields in [json!({}), json!({"store": false}), json!({"generate": false})] {
        let next = json!({"previous_response_id": complete(&mut ann, "gpt", fields).await["id"]});
        let before = mock_provider.request_count("gpt").await;
        eve.send(create("gpt", next.clone())).await;
        assert_eq!(eve.error(404).await["code"], "previous_response_not_found");
        assert_eq!(mock_provider.request_count("gpt").await, before);
        complete(&mut ann, "gpt", next).await;
    }
}

#[tokio::test]
async fn a_failed_turn_evicts_the_response_that_it_continued() {
    let (_mock_provider, gateway) = start("", &[]).await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    for model in ["gpt", "claude"] {
        for (mut fields, is_kept) in [
            (json!({"input": 1}), false),
            (json!({"background": true}), false),
            (json!({"input": 1, "stream_id": "fork"}), true),
        ] {
            let id = complete(&mut client, model, json!({"store": false})).await["id"].take();
            fields["previous_response_id"] = id.clone();
            client.send(create(model, fields)).await;
            client.error(400).await;
            client.send(create(model, json!({"store": false, "previous_response_id": id}))).await;
            if is_kept {
                client.expect("response.completed").await;
            } else {
                assert_eq!(client.error(404).await["code"], "previous_response_not_found");
            }
        }
    }
}

#[tokio::test]
async fn a_handshake_needs_a_key_and_an_allowed_origin() {
    let (_mock_provider, gateway) = start("", &[]).await;
    let key = ("authorization", "Bearer sk-ann");
    let own = format!("http://{}", gateway.client.address);
    for (headers, expected) in [
        (&[][..], Err(401)),
        (&[("authorization", "Bearer sk-nobody")], Err(401)),
        (&[key, ("origin", "https://elsewhere.test")], Err(403)),
        (&[key, ("origin", &own)], Ok(())),
    ] {
        assert_eq!(Client::try_open(&gateway, PATH, headers).await.map(drop), expected, "{headers:?}");
    }
}

#[tokio::test]
async fn a_refused_event_leaves_the_connection_open() {
    let (mock_provider, gateway) = start("", &[]).await;
    let mut eve = Client::open(&gateway, PATH, "eve").await;
    for (event, status) in [
        (create("claude", json!({})), 403),
        (create("unknown", json!({})), 404),
        (create("gpt", json!({"background": true})), 400),
        (create("gpt", json!({"stream_id": 1})), 400),
        (create("gpt", json!({"input": 1})), 400),
        (json!({"type": "response.create"}), 400),
        (json!({"type": "response.steer"}), 400),
        (json!([]), 400),
    ] {
        eve.send(event).await;
        eve.error(status).await;
    }
    assert!(mock_provider.requests().await.is_empty());
    complete(&mut eve, "gpt", json!({})).await;
}

#[tokio::test]
async fn oversized_and_binary_messages_and_silence_close_the_connection() {
    let (_mock_provider, gateway) = start("", &["--max-body", "4096", "--client-timeout", "1"]).await;
    for (message, status, code) in [
        (Message::text("x".repeat(5_000)), 413, 1009),
        (Message::binary(vec![1]), 400, 1003),
        (Message::Ping(Vec::new().into()), 408, 1000),
    ] {
        let mut client = Client::open(&gateway, PATH, "ann").await;
        let is_ping = message.is_ping();
        client.0.send(message).await.unwrap();
        assert!(!is_ping || client.message().await.is_pong());
        client.error(status).await;
        assert_eq!(client.close_code().await, code);
    }
}

#[tokio::test]
async fn a_conversation_above_the_body_limit_is_called_too_long() {
    let (_mock_provider, gateway) = start("", &["--max-body", "4096"]).await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    let input = "word ".repeat(500);
    let first = complete(&mut client, "gpt", json!({"input": input, "generate": false})).await;
    client.send(create("gpt", json!({"input": input, "previous_response_id": first["id"]}))).await;
    let error = client.error(413).await;
    assert!(error["message"].as_str().unwrap().contains("conversation is too long"), "{error}");
}

#[tokio::test]
async fn lanes_run_concurrently_and_each_in_order() {
    let (mock_provider, gateway) = start("", &[]).await;
    let mut client = slow_client(&gateway).await;
    for lane in ["a", "a", "b"] {
        client.send(create("gpt", json!({"stream_id": lane}))).await;
    }
    let mut lanes = Vec::new();
    for _ in 0..2 {
        lanes.push(client.expect("response.created").await["stream_id"].to_string());
    }
    lanes.sort();
    assert_eq!(lanes, ["\"a\"", "\"b\""]);
    for _ in 0..3 {
        assert!(client.expect("response.completed").await["stream_id"].is_string());
    }
    assert_eq!(mock_provider.request_count("gpt").await, 3);
}

#[tokio::test]
async fn an_exhausted_budget_ends_the_connection() {
    let (mock_provider, gateway) = start(&budget("unit: requests, limit: 2"), &[]).await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    for _ in 0..2 {
        complete(&mut client, "gpt", json!({})).await;
    }
    client.send(create("gpt", json!({}))).await;
    assert_eq!(client.error(429).await["code"], "insufficient_quota");
    assert_eq!((client.close_code().await, mock_provider.request_count("gpt").await), (1008, 2));
}

#[tokio::test]
async fn a_revoked_key_ends_an_idle_connection() {
    let (_mock_provider, gateway) = start("", &[]).await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    complete(&mut client, "gpt", json!({})).await;
    revoke(&gateway);
    client.error(401).await;
    assert_eq!(client.close_code().await, 1008);
}

#[tokio::test]
async fn a_drain_lets_the_running_turn_finish() {
    let (_mock_provider, mut gateway) = start("", &["--drain-timeout", "600"]).await;
    let mut idle = Client::open(&gateway, PATH, "ann").await;
    let mut busy = slow_client(&gateway).await;
    busy.send(create("gpt", json!({}))).await;
    busy.expect("response.created").await;
    gateway.process.terminate();
    assert_eq!(busy.expect("response.completed").await["response"]["usage"]["output_tokens"], 40);
    for client in [&mut idle, &mut busy] {
        assert_eq!(client.error(503).await["code"], "server_shutting_down");
        assert_eq!(client.close_code().await, 1001);
    }
    assert_eq!(gateway.process.exited().await.code(), Some(0));
}

#[tokio::test]
async fn a_disconnect_during_a_turn_is_charged() {
    for model in ["claude", "gpt"] {
        check_disconnect(model).await;
    }
}

async fn check_disconnect(model: &str) {
    let (mock_provider, gateway) = start("", &[]).await;
    let mut client = slow_client(&gateway).await;
    client.send(create(model, json!({}))).await;
    client.expect("response.output_text.delta").await;
    drop(client);
    let line = gateway.logged_where(|line| line["original_model"] == model).await;
    assert_eq!(line["end"], "client_gone", "{line}");
    let row = settled_row(&gateway, model, 1).await;
    assert!(numbers(&row["usage"], ["output"]) > [0] && row["unknown_requests"] == 0, "{row}");
    until("the stream to end", async || {
        (mock_provider.model(model).await["open_streams"] == 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn after_a_reconnect_an_unstored_response_is_not_found() {
    let (_mock_provider, gateway) = start("", &[]).await;
    for model in ["claude", "gpt"] {
        let mut client = Client::open(&gateway, PATH, "ann").await;
        client.send(create(model, json!({"store": false}))).await;
        let id = client.expect("response.completed").await["response"]["id"].take();
        let mut client = Client::open(&gateway, PATH, "ann").await;
        client.send(create(model, json!({"store": false, "previous_response_id": id}))).await;
        assert_eq!(client.error(404).await["code"], "previous_response_not_found", "{model}");
    }
}
