//! Ann takes memory, slots or connections until she is refused. Bob is then still served.

use serde_json::json;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tollgate_harness::gateway::Settings;
use tollgate_harness::process::MAX_OPEN_FILES;
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, TestRequest};

use super::{manifest, stall, start};
use crate::every_route::socket::{RESPONSES, Socket};
use crate::every_route::upstream::Upstream;
use crate::every_route::{signed, upload};

const SMALL_MEMORY: [&str; 4] = ["--body-memory", "4194304", "--max-body", "1048576"];
/// More than any limit of these tests allows.
const MAX_ATTEMPTS: usize = 400;

fn prompt(bytes: usize) -> TestRequest {
    TestRequest::chat("gpt-test").with("messages", json!([{"role": "user", "content": "a".repeat(bytes)}]))
}

/// Keeps what `occupy` returns until Ann's `request` is refused for `reason`, and then sends it as Bob.
async fn crowd<T>(gateway: &Gateway, request: TestRequest, reason: &str, occupy: impl AsyncFn() -> T) {
    let mut held = Vec::new();
    let refusal = loop {
        assert!(held.len() < MAX_ATTEMPTS, "Ann is never refused");
        held.push(occupy().await);
        let response = gateway.send(&signed("ann", request.clone())).await;
        if response.status != 200 {
            break response.expect(503);
        }
    };
    gateway.send(&signed("bob", request)).await.expect(200);
    let line = gateway.logged(&refusal).await;
    assert_eq!(line["end"], reason, "{line}");
}

#[tokio::test]
async fn the_histories_of_idle_websockets_leave_memory_for_others() {
    let (_upstream, gateway) = start(&SMALL_MEMORY).await;
    let warm_up = json!({
        "type": "response.create", "model": "gpt-test", "store": false, "generate": false, "input": "a".repeat(30_000),
    });
    crowd(&gateway, prompt(150_000), "no_room", async || {
        let mut socket = Socket::open(&gateway, &signed("ann", TestRequest::get(RESPONSES))).await.ok()?;
        socket.exchange(&warm_up, "response.completed").await.ok().map(|()| socket)
    })
    .await;
}

#[tokio::test]
async fn stalled_request_bodies_leave_memory_for_others() {
    let (_upstream, gateway) = start(&SMALL_MEMORY).await;
    let recording = form("/v1/audio/transcriptions", &[("model", "gpt-test")], ("file", &vec![0; 60_000]));
    let recording = signed("ann", recording);
    crowd(&gateway, prompt(150_000), "no_room", async || stall(gateway.client, &recording, 100).await).await;
}

#[tokio::test]
async fn a_body_whose_translated_copy_could_never_fit_is_too_large() {
    let (_upstream, gateway) = start(&["--body-memory", "4194304", "--max-body", "3145728"]).await;
    let large = signed("ann", prompt(3_000_000));
    gateway.send(&large).await.expect(200);
    gateway.send(&large.with("model", "claude-test")).await.expect(413);
}

#[tokio::test]
async fn stalled_uploads_leave_a_slot_for_others() {
    let (_upstream, gateway) = start(&["--max-running", "8"]).await;
    let file = signed("ann", upload(&"a".repeat(1_000)));
    crowd(&gateway, prompt(10), "busy", async || stall(gateway.client, &file, 100).await).await;
}

#[tokio::test]
async fn idle_websockets_leave_connections_for_others() {
    let upstream = Upstream::start().await;
    let manifest = &manifest(&upstream);
    let variables = &[(MAX_OPEN_FILES, "400")];
    let gateway = Gateway::with(Settings { manifest, variables, ..Settings::default() }).await;
    let mut idle = Vec::new();
    let refused = loop {
        assert!(idle.len() < MAX_ATTEMPTS, "Ann is never refused");
        match Socket::open(&gateway, &signed("ann", TestRequest::get(RESPONSES))).await {
            Ok(socket) => idle.push(socket),
            Err(refused) => break refused,
        }
    };
    assert!(refused.status == 503 && idle.len() > 10, "after {} connections: {refused:?}", idle.len());
    gateway.send(&signed("bob", prompt(10))).await.expect(200);
}

#[tokio::test]
async fn connections_without_a_request_reduce_nobodys_share() {
    let upstream = Upstream::start().await;
    // The node then accepts 72 connections.
    let manifest = &manifest(&upstream);
    let variables = &[(MAX_OPEN_FILES, "400")];
    let gateway = Gateway::with(Settings { manifest, variables, ..Settings::default() }).await;
    let mut silent = Vec::new();
    let mut open = Vec::new();
    for _ in 0..50 {
        silent.push(TcpStream::connect(gateway.client.address).await.unwrap());
    }
    for _ in 0..20 {
        open.push(Socket::open(&gateway, &signed("bob", TestRequest::get(RESPONSES))).await.unwrap());
    }
}

#[tokio::test]
async fn a_refusal_says_when_it_closes_the_connection() {
    let (_upstream, gateway) = start(&SMALL_MEMORY).await;
    let mut connection = stall(gateway.client, &signed("ann", prompt(2 << 20)), 2 << 20).await;
    let mut response = String::new();
    connection.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 413") && response.contains("connection: close\r\n"), "{response}");
}
