//! Billing, and the details of the protocol that the gateway itself must get right.

use serde_json::{Value, json};
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, until};

use super::fixture::{SESSIONS, STATELESS, User, has_python, http_server, program, start, url};
use super::{backend, route};

const PRICES: &str =
    "---\nkind: PriceList\nmetadata: {name: tools}\nspec: {prices: [{models: [\"*\"], perRequest: \"1\"}]}\n";

/// Waits for `total` calls in the ledger, and returns the calls of each tool.
async fn calls_by_tool(gateway: &Gateway, total: u64) -> Value {
    until("the ledger", async || {
        let rows = gateway.admin_json("/v1/ledger?group_by=model").await["rows"].take();
        let rows = rows.as_array().unwrap().iter();
        let calls = rows.map(|row| (row["model"].as_str().unwrap(), row["requests"].as_u64().unwrap()));
        (calls.clone().map(|(_, count)| count).sum::<u64>() >= total).then(|| calls.collect())
    })
    .await
}

#[tokio::test]
async fn a_call_is_charged_once_and_only_if_it_ran() {
    if !has_python() {
        return;
    }
    let http = [&["http"][..], &["http", "--stateless"]].map(http_server);
    let servers = json!({
        "a": url(&http[0]), "b": url(&http[1]), "c": program(&[], json!({})), "d": program(&["--stateless"], json!({})),
        "missing": {"command": "/no/such/program"},
    });
    let (gateway, _directory) = start(&servers, PRICES).await;
    for version in [SESSIONS, STATELESS] {
        let ann = User::new(&gateway, "ann", version).await;
        assert!(ann.call("missing__ask", json!({})).await.contains("cannot be started"));
        for server in ["a", "b", "c", "d"] {
            assert!(ann.call(&format!("{server}__typo"), json!({})).await.contains("unknown tool"));
            let answers = ann.call(&format!("{server}__ask"), json!({})).await;
            assert_eq!(answers.matches("accept").count(), 2, "{version} {server}: {answers}");
        }
    }
    let ann = User::new(&gateway, "ann", SESSIONS).await;
    ann.call("b__restart", json!({"failures": 1})).await;
    assert!(ann.call("b__echo", json!({})).await.contains("503"));
    ann.state("a").await;
    assert_eq!(calls_by_tool(&gateway, 10).await, json!({"ask": 8, "restart": 1, "state": 1}));
}

#[tokio::test]
async fn each_message_of_a_batch_is_authorized_and_charged() {
    if !has_python() {
        return;
    }
    let budget = "---\nkind: Budget\nmetadata: {name: two}\nspec: {unit: requests, limit: 2, window: {lifetime: true}}\n";
    let (gateway, _directory) =
        start(&json!({"a": program(&[], json!({"excludeTools": ["state"]}))}), budget).await;
    let call = |id, tool| json!({"jsonrpc": "2.0", "id": id, "method": "tools/call", "params": {"name": tool, "arguments": {"marker": "hi"}}});
    let batch = json!([call(1, "a__echo"), call(2, "a__state"), call(3, "a__echo"), call(4, "a__echo")]);
    gateway.send(&User::new(&gateway, "ann", SESSIONS).await.post(&batch)).await.expect(400);
    let ann = User::new(&gateway, "ann", "2025-03-26").await;
    let events = gateway.send(&ann.post(&batch)).await.expect(200).events();
    let responses = events
        .iter()
        .map(tollgate_harness::client::Event::json)
        .filter(|message| message["method"].is_null());
    let outcomes: Vec<_> =
        responses.map(|one| json!([one["id"], one["error"]["code"], one["result"]["isError"]])).collect();
    assert_eq!(
        json!(outcomes),
        json!([[1, null, null], [2, -32_602, null], [3, null, null], [4, null, true]])
    );
    assert_eq!(calls_by_tool(&gateway, 2).await, json!({"echo": 2}));
    gateway
        .send(&ann.post(&json!([{"jsonrpc": "2.0", "method": "notifications/initialized"}])))
        .await
        .expect(202);
    let mut unknown = ann.clone();
    unknown.headers[1].1 = "1999-01-01".to_owned();
    gateway.send(&unknown.request("ping", json!({}))).await.expect(400);
}

#[tokio::test]
async fn a_server_gets_its_headers_and_its_questions_are_answered() {
    if !has_python() {
        return;
    }
    let http = [&["http"][..], &["http", "--stateless"]].map(http_server);
    let mut with_headers = url(&http[0]);
    with_headers["headers"] = json!({"Authorization": "Basic dTpw", "X-Key": "Bearer a", "X-Team": "b"});
    let (gateway, _directory) = start(&json!({"a": with_headers, "b": url(&http[1])}), "").await;
    let ann = User::new(&gateway, "ann", SESSIONS).await;
    let headers = ann.state("a").await["headers"].take();
    assert_eq!(
        ["authorization", "x-key", "x-team"].map(|name| &headers[name]),
        ["Basic dTpw", "Bearer a", "b"]
    );
    assert!(headers["user-agent"].as_str().unwrap().starts_with("tollgate/"), "{headers}");
    assert_eq!(ann.call("b__region", json!({"region": "eu"})).await, "eu", "without a list first");
    assert_eq!(ann.send("tasks/list", json!({})).await["error"]["code"], -32_601);

    let roots = User::new(&gateway, "bob", STATELESS).await.call("a__roots", json!({})).await;
    assert!(roots.contains("\"roots\": []"), "asked on the session's own stream: {roots}");
}

#[tokio::test]
async fn limits_on_models_and_arguments_leave_other_tools_usable() {
    if !has_python() {
        return;
    }
    let server = http_server(&["http"]);
    let rules = r#", securityPolicy: {authorization: {defaultAction: Allow, rules: [
        {action: Deny, cel: 'request.mcp.params.arguments.marker == "secret"'}]}}"#;
    let ann = "---\nkind: Consumer\nmetadata: {name: ann}\nspec: {limitedTo: {models: [gpt-*, a__echo]}, apiKeys: [{key: key-ann}]}\n";
    let gateway = Gateway::start(
        &(GATEWAY.to_owned() + ann + &backend("a", server.url(0)) + &route(rules, &["name: a"])),
    )
    .await;
    let ann = User::new(&gateway, "ann", SESSIONS).await;
    assert_eq!(ann.tools().await, ["a__echo"]);
    assert_eq!(ann.call("a__echo", json!({"marker": "hi"})).await, "hi");
    for (tool, marker) in [("a__echo", "secret"), ("a__region", "hi")] {
        gateway
            .send(&ann.request("tools/call", json!({"name": tool, "arguments": {"marker": marker}})))
            .await
            .expect(403);
    }
}

#[tokio::test]
async fn a_resumed_response_has_the_clients_names() {
    let server = Mock::start(|request| {
        let result = if request.headers().contains_key("last-event-id") {
            json!({"content": [{"type": "resource_link", "uri": "file:///a"}]})
        } else if request.headers().contains_key("mcp-session-id") {
            return Script::stream(vec!["id: 7\ndata: \n\n".to_owned()]);
        } else {
            json!({"protocolVersion": SESSIONS})
        };
        let event = format!("data: {}\n\n", json!({"jsonrpc": "2.0", "id": 1, "result": result}));
        let mut script = Script::stream(vec![event]);
        script.headers.push(("mcp-session-id", "one"));
        script
    })
    .await;
    let manifest = GATEWAY.to_owned() + &backend("a", &server.address.to_string()) + &route("", &["name: a"]);
    let gateway = Gateway::start(&manifest).await;
    let ann = User::new(&gateway, "ann", SESSIONS).await;
    let interrupted = gateway.send(&ann.request("tools/call", json!({"name": "a__read"}))).await;
    let id = interrupted.text().lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
    let resumed = gateway.send(&ann.bodyless(http::Method::GET).header("last-event-id", id)).await;
    assert_eq!(resumed.events()[0].json()["result"]["content"][0]["uri"], "a+file:///a");
}

#[tokio::test]
async fn an_unprefixed_name_is_listed_once_and_reaches_the_server_that_has_it() {
    if !has_python() {
        return;
    }
    let servers = [http_server(&["http"]), http_server(&["sse"])];
    let backends = backend("a", servers[0].url(0)) + &backend("b", servers[1].url(0));
    let route = route(", prefixMode: Never", &["name: a", "name: b, toolSelector: {include: [echo]}"]);
    let gateway = Gateway::start(&(GATEWAY.to_owned() + &backends + &route)).await;
    for version in [SESSIONS, STATELESS] {
        let ann = User::new(&gateway, "ann", version).await;
        assert_eq!(ann.tools().await, ["region", "echo"]);
        let prompts = ann.send("prompts/list", json!({})).await["result"]["prompts"].take();
        assert_eq!(
            prompts,
            json!([{"name": "prompt-of-http"}, {"name": "common"}, {"name": "prompt-of-sse"}])
        );
        for (name, server) in [("prompt-of-sse", "sse"), ("common", "http")] {
            assert_eq!(ann.send("prompts/get", json!({"name": name})).await["result"]["description"], server);
        }
    }
}
