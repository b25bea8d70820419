//! What a request's record says, and how it is found.

use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::mock::Mock;
use tollgate_harness::{Gateway, TestRequest, until};

use super::{PROVIDER_ERROR, chat, manifest, provider, record, run, send};
use crate::every_route::upstream::Upstream;
use crate::every_route::{post, resource, routes, signed};

/// The IDs on a page, oldest first, and the position of the next page.
async fn page(gateway: &Gateway, query: &str) -> (Vec<String>, Value) {
    let mut list = gateway.admin_json(&format!("/v1/requests?{query}")).await;
    let all = list["requests"].as_array().unwrap().iter().rev();
    (all.map(|one| one["request_id"].as_str().unwrap().to_owned()).collect(), list["next"].take())
}

#[tokio::test]
async fn a_record_has_the_caller_the_attempts_and_the_cost() {
    let mock = Mock::start(provider).await;
    let mail = resource("Guardrail", "g", "rules: [{name: mail, detect: [email], action: Mask}]");
    let gateway = Gateway::start(&(manifest(&mock) + &mail)).await;
    let request = chat("ann", "backed", "Write to a@example.org").header("agent-session-id", "run-7");
    let id = send(&gateway, &request, 200).await;
    let found = record(&gateway, &id).await;
    let expected = json!({
        "consumer": "default/ann", "team": "search", "user": "ann@example.com", "session": "run-7", "model": "backed",
        "backend": "default/one", "status": 200, "kind": "failed_over", "attempts": 2, "cost_nano_usd": 70_000,
        "upstream_request_id": "req_of_the_provider", "has_content": false,
        "guardrails": [{"rule": "default/g/mail", "phase": "request", "result": "masked"}],
    });
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(&found[field], value, "{field} in {found}");
    }
    assert_eq!([&found["usage"]["input"], &found["usage"]["output"]], [30, 20]);
    assert_eq!(found["failed_attempts"][0]["backend"], "default/two");
    assert!(found["failed_attempts"][0]["message"].as_str().unwrap().ends_with(PROVIDER_ERROR), "{found}");
    assert!(!found.to_string().contains("a@example.org"), "{found}");
    assert_eq!(record(&gateway, "req_of_the_provider").await, found);

    let (code, shown) = run(&gateway, &format!("requests {id}"), "").await;
    assert!(code == 0 && shown.contains(PROVIDER_ERROR) && shown.contains("0.00007 USD"), "{shown}");
    let streamed = record(&gateway, &send(&gateway, &chat("ann", "good", "Hi").streamed(), 200).await).await;
    assert!(
        (1..=streamed["duration_us"].as_u64().unwrap())
            .contains(&streamed["first_token_us"].as_u64().unwrap())
    );
}

#[tokio::test]
async fn any_node_finds_any_request_also_after_a_restart() {
    let mock = Mock::start(provider).await;
    let mut cluster = Cluster::start(3, &manifest(&mock)).await;
    let calls =
        [("ann", "good", 200), ("bob", "invalid", 400), ("ann", "unknown", 404), ("bob", "good", 200)];
    let mut ids = Vec::new();
    for ((caller, model, status), node) in calls.into_iter().zip([0, 1, 2, 1]) {
        let node = cluster.nodes[node].as_ref().unwrap();
        let request = chat(caller, model, "Hi");
        ids.push(send(node, &request.header("agent-session-id", &format!("of-{caller}")), status).await);
        record(node, ids.last().unwrap()).await;
    }
    cluster.stop(1).await;
    let partial = cluster.nodes[0].as_ref().unwrap().admin_json("/v1/requests").await;
    assert_eq!(partial["unanswered"][0]["name"], "node-1", "{partial}");
    cluster.restart(1).await;
    #[rustfmt::skip]
    let rows = [
        ("",                       vec![0, 1, 2, 3]),
        ("consumer=bob",           vec![1, 3]),
        ("team=sea*",              vec![0, 2]),
        ("user=ann@example.com",   vec![0, 2]),
        ("session=of-bob",         vec![1, 3]),
        ("model=good&team=ads",    vec![3]),
        ("status=4xx",             vec![1, 2]),
        ("status=404",             vec![2]),
        ("kind=any",               vec![1, 2]),
        ("since=1h&model=invalid", vec![1]),
        ("until=1h",               vec![]),
    ];
    for node in cluster.running() {
        until("all nodes to respond", async || (page(node, "").await.0.len() == 4).then_some(())).await;
        for (query, indexes) in &rows {
            let expected: Vec<_> = indexes.iter().map(|index: &usize| ids[*index].clone()).collect();
            assert_eq!(page(node, query).await.0, expected, "{query}");
        }
        let (newest, next) = page(node, "limit=3").await;
        assert_eq!(newest, ids[1..]);
        assert_eq!(
            page(node, &format!("before={}", next.as_str().unwrap())).await,
            (ids[..1].to_vec(), Value::Null)
        );
        let failed = record(node, &ids[1]).await;
        assert!(
            failed["node_name"] == "node-1" && failed["message"].as_str().unwrap().ends_with(PROVIDER_ERROR),
            "{failed}"
        );
    }
}

#[tokio::test]
async fn a_refusal_belongs_to_the_consumer_of_an_expired_key() {
    let mock = Mock::start(provider).await;
    let old = "team: search, apiKeys: [{name: last-year, key: sk-old, notAfter: '2020-01-01T00:00:00Z'}]";
    let gateway = Gateway::start(&(manifest(&mock) + &resource("Consumer", "old", old))).await;
    let found = record(&gateway, &send(&gateway, &chat("old", "good", "Hi"), 401).await).await;
    let fields = ["consumer", "team", "key", "reason"].map(|field| found[field].as_str().unwrap());
    assert_eq!(fields, ["default/old", "search", "last-year", "expired_key"]);
    let incidents = gateway.admin_json("/v1/incidents?consumer=old").await;
    assert_eq!(incidents["incidents"][0]["request_id"], found["request_id"]);
}

#[tokio::test]
async fn without_the_log_only_incidents_are_kept() {
    let mock = Mock::start(provider).await;
    let manifest = &manifest(&mock);
    let arguments = &["--request-log", "off"];
    let gateway = Gateway::with(Settings { manifest, arguments, ..Settings::default() }).await;
    let served = send(&gateway, &chat("ann", "good", "Hi"), 200).await;
    let failed = send(&gateway, &chat("ann", "invalid", "Hi"), 400).await;
    until("the incident", async || {
        gateway.admin_json("/v1/incidents").await.to_string().contains(&failed).then_some(())
    })
    .await;
    let (code, output) = run(&gateway, &format!("requests {served}"), "").await;
    assert!(code == 1 && output.contains("--request-log off"), "{output}");
}

#[tokio::test]
async fn a_malformed_request_belongs_to_its_consumer() {
    let mock = Mock::start(provider).await;
    let gateway = Gateway::start(&manifest(&mock)).await;
    for (path, status) in [("/v1/chat/completions", 400), ("/v1/messages", 400), ("/v1/chat/completion", 404)]
    {
        let id = send(&gateway, &signed("bob", TestRequest::post(path, "{x")), status).await;
        assert_eq!(record(&gateway, &id).await["team"], "ads", "{path}");
    }
}

#[tokio::test]
async fn a_persons_provider_errors_are_erased_with_their_name() {
    let mock = Mock::start(provider).await;
    let gateway = Gateway::start(&manifest(&mock)).await;
    for (model, status) in [("invalid", 400), ("backed", 200)] {
        record(&gateway, &send(&gateway, &chat("ann", model, "Hi"), status).await).await;
    }
    let other = send(&gateway, &chat("bob", "invalid", "Hi"), 400).await;
    let erase = post("/v1/ledger/pseudonymize", &json!({"names": ["ann@example.com"], "confirm": true}));
    gateway.admin.send(&erase).await.expect(200);
    for path in ["/v1/requests?team=search", "/v1/incidents?team=search"] {
        let all = gateway.admin_json(path).await.to_string();
        assert!(all.contains("failed_over") && !all.contains(PROVIDER_ERROR), "{all}");
    }
    assert!(record(&gateway, &other).await.to_string().contains(PROVIDER_ERROR));
}

#[tokio::test]
async fn a_failed_tool_call_has_the_servers_error_unless_a_guardrail_masks_it() {
    let upstream = Upstream::with(|request| {
        let message: Value = serde_json::from_str(request.body()).ok()?;
        let mut reply = message["params"]["arguments"].get("reply")?.clone();
        reply["jsonrpc"] = "2.0".into();
        reply["id"] = message["id"].clone();
        Some((200, reply))
    })
    .await;
    let mail = resource(
        "Guardrail",
        "g",
        "rules: [{name: mail, detect: [email], action: Mask, applyTo: Responses}]",
    );
    let gateway = Gateway::start(&(routes(&upstream) + &mail)).await;
    let message = |method, params| {
        post("/mcp", &json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}))
            .header("accept", "application/json, text/event-stream")
    };
    let initialize = json!({"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {}});
    let session = gateway.send(&message("initialize", initialize)).await.expect(200);
    #[rustfmt::skip]
    let rows = [
        (json!({"result": {"content": []}}),                        "whole",     ""),
        (json!({"result": {"content": [], "isError": true}}),       "mcp_error", "has `isError`"),
        (json!({"error": {"code": 7, "message": "it failed"}}),     "mcp_error", "it failed (7)"),
        (json!({"error": {"code": 7, "message": "an argument"}}),   "mcp_error", "(hidden without readContent) (7)"),
        (json!({"error": {"code": 7, "message": "a@example.org"}}), "mcp_error", "what a guardrail has found) (7)"),
    ];
    for (reply, reason, end) in rows {
        let call = message("tools/call", json!({"name": "upstream__echo", "arguments": {"reply": reply}}));
        let call = call.header("mcp-session-id", session.header("mcp-session-id").unwrap());
        let found = record(&gateway, &send(&gateway, &call, 200).await).await;
        assert!(found["reason"] == reason && found["message"].as_str().unwrap().ends_with(end), "{found}");
    }
}
