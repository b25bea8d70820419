//! The shape of a JSON body cannot multiply the memory that it takes.

use serde_json::{Value, json};
use tollgate_harness::{Gateway, TestRequest};

use super::start;
use crate::every_route::socket::{REALTIME, RESPONSES, Socket};
use crate::every_route::{post, signed};

const MIB: usize = 1 << 20;
const MAX_DEPTH: usize = 100;

/// A value for a member of a top-level object, which then nests `depth` levels.
fn member(depth: usize) -> Value {
    (2..depth).fold(json!([]), |inner, _| json!([inner]))
}

#[cfg(target_os = "linux")]
fn peak_memory_bytes(gateway: &Gateway) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", gateway.process.id())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim_end_matches("kB").trim().parse::<usize>().unwrap() * 1_024
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn tiny_values_and_deep_nesting_take_little_memory() {
    let tiny_values = format!(r#"{{"items":[{}0]}}"#, r#"{"a":0},"#.repeat(MIB / 4));
    let deep_nesting = format!(r#"{{"model":"gpt-test","input":{}{}}}"#, "[".repeat(MIB), "]".repeat(MIB));
    for (path, body) in [("/v1/conversations", tiny_values), ("/v1/responses", deep_nesting)] {
        let (_upstream, gateway) = start(&["--body-memory", "4194304", "--max-body", "3145728"]).await;
        gateway.send(&signed("ann", TestRequest::chat("gpt-test"))).await.expect(200);
        let before = peak_memory_bytes(&gateway);
        let status = gateway.send(&signed("ann", TestRequest::post(path, body))).await.status;
        assert!([200, 400, 413].contains(&status), "{path}: {status}");
        let growth_mib = peak_memory_bytes(&gateway).saturating_sub(before) / MIB;
        assert!(growth_mib < 25, "{path}: a body of 2 MiB took {growth_mib} MiB");
    }
}

#[tokio::test]
async fn a_request_may_nest_100_levels() {
    let (_upstream, gateway) = start(&[]).await;
    let requests = [
        TestRequest::chat("gpt-test"),
        TestRequest::responses("gpt-test"),
        post("/v1/conversations", &json!({})),
    ];
    for request in requests {
        let nested = |depth| signed("ann", request.clone().with("extra", member(depth)));
        gateway.send(&nested(MAX_DEPTH)).await.expect(200);
        let error = gateway.send(&nested(MAX_DEPTH + 1)).await.expect(400).json()["error"].take();
        assert!(error["message"].as_str().unwrap().contains("100"), "{}: {error}", request.path);
    }
}

#[tokio::test]
async fn a_websocket_event_may_nest_100_levels() {
    let (_upstream, gateway) = start(&[]).await;
    let rows = [
        (
            RESPONSES,
            json!({"type": "response.create", "model": "gpt-test", "input": "Hi"}),
            "response.completed",
        ),
        (REALTIME, json!({"type": "conversation.item.create"}), "received"),
    ];
    for (path, mut event, until) in rows {
        let mut socket = Socket::open(&gateway, &signed("ann", TestRequest::get(path))).await.unwrap();
        event["extra"] = member(MAX_DEPTH);
        socket.exchange(&event, until).await.unwrap();
        event["extra"] = member(MAX_DEPTH + 1);
        let refused = socket.exchange(&event, until).await.expect_err(path);
        assert!(refused.status == 400 && refused.message.contains("100"), "{path}: {refused:?}");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_tool_call_with_many_small_values_is_served_in_little_memory() {
    let (_upstream, gateway) = start(&["--body-memory", "33554432", "--max-body", "4194304"]).await;
    let call = |points: usize| {
        let params = json!({"name": "upstream__echo", "arguments": {"points": vec![[1, 2]; points]}});
        let call =
            post("/mcp", &json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}));
        signed("ann", call.header("accept", "application/json, text/event-stream"))
    };
    gateway.send(&call(1)).await.expect(200);
    let before = peak_memory_bytes(&gateway);
    gateway.send(&call(MIB / 3)).await.expect(200);
    let growth_mib = peak_memory_bytes(&gateway).saturating_sub(before) / MIB;
    assert!(growth_mib < 25, "a body of 2 MiB took {growth_mib} MiB");
}
