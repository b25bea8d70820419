//! Clients keep working when servers restart, fail or start slowly, and sessions do not pile up.

use http::Method;
use serde_json::{Value, json};
use tollgate_harness::until;

use super::fixture::{SESSIONS, STATELESS, User, has_python, http_server, program, start, url};

const TOOLS_CHANGED: &str = "notifications/tools/list_changed";

#[tokio::test]
async fn the_next_call_and_list_work_after_a_restart_or_a_failure() {
    if !has_python() {
        return;
    }
    let servers = [&["http"][..], &["http", "--stateless"], &["sse"]].map(http_server);
    let (gateway, _directory) =
        start(&json!({"a": url(&servers[0]), "b": url(&servers[1]), "c": url(&servers[2])}), "").await;
    let control = User::new(&gateway, "cyd", STATELESS).await;
    for version in [SESSIONS, STATELESS] {
        let ann = User::new(&gateway, "ann", version).await;
        for (server, failures) in [("a", 0), ("a", 1), ("b", 1), ("c", 0)] {
            let echo = async || ann.call(&format!("{server}__echo"), json!({"marker": "hi"})).await;
            assert_eq!(echo().await, "hi");
            control.call(&format!("{server}__restart"), json!({"failures": failures})).await;
            if failures > 0 {
                echo().await;
            }
            assert_eq!(echo().await, "hi", "{version} {server} {failures}");
            assert_eq!(ann.tools().await.len(), 6, "{version} {server} {failures}");
        }
    }
}

#[tokio::test]
async fn a_slow_server_is_skipped_and_announced() {
    if !has_python() {
        return;
    }
    let server = http_server(&["http"]);
    let gate = tempfile::tempdir().unwrap();
    let gate = gate.path().join("open");
    let slow = program(&["--wait-for", gate.to_str().unwrap()], json!({}));
    let (gateway, _directory) = start(&json!({"a": url(&server), "slow": slow}), "").await;
    let users = [User::new(&gateway, "ann", SESSIONS).await, User::new(&gateway, "bob", STATELESS).await];
    let lists = futures_util::future::join_all(users.iter().map(User::tools)).await;
    assert_eq!(lists, [["a__echo", "a__region"]; 2]);
    for user in &users {
        user.listen(json!({"toolsListChanged": true})).await;
    }
    std::fs::write(gate, "").unwrap();
    for user in &users {
        user.hears(TOOLS_CHANGED).await;
        until("the slow server's tools", async || (user.tools().await.len() == 4).then_some(())).await;
    }
}

#[tokio::test]
async fn sessions_are_reused_and_closed() {
    if !has_python() {
        return;
    }
    let server = http_server(&["http"]);
    let (mut gateway, _directory) = start(&json!({"a": url(&server)}), "").await;
    let (observer, _other_directory) = start(&json!({"a": url(&server)}), "").await;
    let observer = User::new(&observer, "cyd", STATELESS).await;
    let sessions = async || observer.state("a").await["sessions"].as_u64().unwrap() - 1;
    let bob = User::new(&gateway, "bob", STATELESS).await;
    for _ in 0..5 {
        assert!(bob.send("server/discover", json!({})).await["result"].is_object());
    }
    let ann = User::new(&gateway, "ann", SESSIONS).await;
    assert_eq!(sessions().await, 2);

    let stream = ann.listen(Value::Null).await;
    gateway.send(&ann.bodyless(Method::DELETE)).await.expect(204);
    gateway.send(&ann.request("tools/list", json!({}))).await.expect(404);
    until("the end of the session", async || (stream.is_finished() && sessions().await == 1).then_some(()))
        .await;
    gateway.process.terminate();
    gateway.process.exited().await;
    assert_eq!(sessions().await, 0);
}
