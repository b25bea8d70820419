//! A draining node refuses the requests that wait, and ends the others with an error at the drain timeout.

use std::sync::Arc;

use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tollgate_harness::formats::Format;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, MockProvider, TestRequest, WAIT_TIMEOUT, until};

use crate::capacity::{capacity, enqueue, spawn};

/// Longer than any test waits, so a request that is refused has not waited for the drain timeout.
const NO_TIMEOUT: [&str; 4] = ["--drain-timeout", "3600", "--admission-wait", "30s"];
const SHORT_TIMEOUT: [&str; 2] = ["--drain-timeout", "1"];
const MESSAGE: &str = "this node is draining";

/// Serves the model `gpt` at the OpenAI backend `main`, and `claude` at an Anthropic backend.
async fn start(resources: &str, arguments: &[&str]) -> (Gateway, MockProvider) {
    let mock_provider = MockProvider::start(&[]).await;
    let backends = openai("main", &mock_provider.address()) + &anthropic("other", &mock_provider.address());
    let rules = rule("gpt", "{name: main}", "") + &rule("claude", "{name: other}", "");
    let manifest = [GATEWAY, &backends, &route("all", "", &rules), resources].concat();
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    (gateway, mock_provider)
}

fn endless_stream() -> TestRequest {
    TestRequest::chat("gpt").streamed().simulate("stall@2")
}

async fn until_running(gateway: &Gateway, count: u64) {
    until("the requests to run", async || {
        (gateway.admin_json("/v1/status").await["running_requests"] == count).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_request_that_waits_for_capacity_is_refused_in_its_dialect() {
    let (gateway, mock_provider) =
        start(&capacity("limits: {concurrency: 1}, maxWait: 5m"), &NO_TIMEOUT).await;
    let _running = gateway.client.open(&endless_stream()).await;
    let chat = enqueue(&gateway, TestRequest::chat("gpt")).await;
    let messages = enqueue(&gateway, TestRequest::messages("gpt")).await;
    gateway.process.terminate();

    let chat = chat.await.unwrap().expect(503);
    assert!(chat.text().contains(MESSAGE) && chat.header("retry-after").is_some(), "{chat:?}");
    assert_eq!(gateway.logged(&chat).await["end"], "draining");
    assert_eq!(messages.await.unwrap().expect(503).json()["type"], "error");
    assert_eq!(mock_provider.requests().await.len(), 1);
}

#[tokio::test]
async fn a_request_that_waits_for_reserved_budget_is_refused() {
    let bob = "---\nkind: Consumer\nmetadata: {name: bob}\n\
        spec: {limitedTo: {requestsAtOnce: 1}, apiKeys: [{key: sk-bob}]}\n";
    let (gateway, _mock_provider) = start(bob, &NO_TIMEOUT).await;
    let _running = gateway.client.open(&endless_stream().header("authorization", "Bearer sk-bob")).await;
    let waiting = spawn(&gateway, TestRequest::chat("gpt").header("authorization", "Bearer sk-bob"));
    until_running(&gateway, 2).await;
    gateway.process.terminate();
    let refused = waiting.await.unwrap().expect(503);
    assert_eq!(gateway.logged(&refused).await["end"], "draining");
}

#[tokio::test]
async fn streams_end_with_an_error_event_in_every_dialect() {
    check_streams("").await;
}

#[tokio::test]
async fn guarded_streams_end_with_an_error_event_in_every_dialect() {
    let guardrail = "---\nkind: Guardrail\nmetadata: {name: mail}\n\
        spec: {rules: [{name: mail, detect: [email], action: Mask, applyTo: Both}]}\n";
    check_streams(guardrail).await;
}

async fn check_streams(resources: &str) {
    let (mut gateway, _mock_provider) = start(resources, &SHORT_TIMEOUT).await;
    let mut streams = Vec::new();
    for model in ["gpt", "claude"] {
        for format in Format::CONVERSATIONS {
            let request = format.request(model, "hello", true).simulate("tokens=1000,slow=100ms");
            streams.push((format!("{format:?} from {model}"), gateway.client.open(&request).await));
        }
    }
    gateway.process.terminate();

    for (name, stream) in streams {
        let response = stream.rest().await.expect(200);
        assert!(!response.truncated && response.text().contains(MESSAGE), "{name}: {response:?}");
        for complete in ["[DONE]", "message_stop", "response.completed"] {
            assert!(!response.text().contains(complete), "{name}: {response:?}");
        }
        let line = gateway.logged(&response).await;
        assert_eq!([&line["end"], &line["usage"]], ["draining", "estimated"], "{name}: {line}");
    }
    assert_eq!(gateway.process.exited().await.code(), Some(0));
}

#[tokio::test]
async fn a_request_without_a_response_gets_503_at_the_timeout() {
    let (gateway, mock_provider) = start("", &SHORT_TIMEOUT).await;
    let sent = spawn(&gateway, TestRequest::chat("gpt").simulate("hang"));
    until("the request to be sent", async || mock_provider.requests().await.pop()).await;
    gateway.process.terminate();
    let refused = sent.await.unwrap().expect(503);
    assert_eq!(gateway.logged(&refused).await["end"], "draining");
}

#[tokio::test]
async fn a_websocket_gets_an_error_and_a_close_frame_at_the_timeout() {
    let (gateway, _mock_provider) = start("", &SHORT_TIMEOUT).await;
    let address = gateway.client.address;
    let stream = TcpStream::connect(address).await.unwrap();
    let mut handshake = format!("ws://{address}/v1/responses").into_client_request().unwrap();
    handshake.headers_mut().insert("x-simulate", "tokens=1000,slow=100ms".parse().unwrap());
    let (mut socket, _) = client_async(handshake, stream).await.unwrap();
    let create = json!({"type": "response.create", "model": "gpt", "input": "hello"});
    socket.send(Message::text(create.to_string())).await.unwrap();
    let first = socket.next().await.unwrap().unwrap();
    assert!(first.to_text().unwrap().contains("response.created"), "{first:?}");
    gateway.process.terminate();

    let mut last = Value::Null;
    let frame = loop {
        let message = tokio::time::timeout(WAIT_TIMEOUT, socket.next()).await.unwrap().unwrap().unwrap();
        if let Message::Close(frame) = message {
            break frame.unwrap();
        }
        if let Message::Text(text) = message {
            last = serde_json::from_str(&text).unwrap();
        }
    };
    assert_eq!(last["error"]["code"], "server_shutting_down", "{last}");
    assert_eq!(u16::from(frame.code), 1001);
}

#[tokio::test]
async fn an_mcp_stream_ends_with_a_json_rpc_error_at_the_timeout() {
    let server = Mock::start(|_| {
        let params = json!({"progressToken": 1, "progress": 1});
        let progress = json!({"jsonrpc": "2.0", "method": "notifications/progress", "params": params});
        Script::stream(vec![format!("data: {progress}\n\n")]).with(1, Step::Gate(Arc::default()))
    })
    .await;
    let port = server.address.port();
    let resources = format!(
        "---
kind: Backend
metadata: {{name: mock}}
spec: {{endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}]}}
---
kind: MCPRoute
metadata: {{name: tools}}
spec: {{parentRefs: [{{name: tollgate}}], backendRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: mock}}]}}
"
    );
    let (gateway, _mock_provider) = start(&resources, &SHORT_TIMEOUT).await;
    let call = json!({"jsonrpc": "2.0", "id": 7, "method": "tools/call", "params": {"name": "mock__echo"}});
    let stream = gateway.client.open(&TestRequest::post("/mcp", call.to_string())).await;
    gateway.process.terminate();

    let response = stream.rest().await.expect(200);
    assert!(!response.truncated, "{response:?}");
    let last = response.events().pop().unwrap().json();
    assert_eq!(last["id"], 7, "{last}");
    assert!(last["error"]["message"].as_str().unwrap().contains(MESSAGE), "{last}");
    assert_eq!(gateway.logged(&response).await["end"], "draining");
}
