//! The life of stdio servers: one process per principal, started on demand, limited, supervised and stopped.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::{until, until_within};

use super::fixture::{
    SESSIONS, STATELESS, User, files, has_python, http_server, program, start, url, write_servers,
};

async fn exits(pid: &Value) {
    let is_running =
        || std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    until(&format!("process {pid} to exit"), async || (!is_running()).then_some(())).await;
}

#[tokio::test]
async fn each_principal_has_a_process_within_the_limit() {
    if !has_python() {
        return;
    }
    let servers = json!({
        "own": program(&[], json!({"maxProcesses": 2})),
        "shared": program(&[], json!({"shared": true})),
        "brief": program(&[], json!({"idleTimeoutSeconds": 1})),
    });
    let (gateway, _directory) = start(&servers, "").await;
    assert!(!gateway.process.output().contains("server started"), "processes start on demand");
    let [ann, bob, cyd] =
        ["ann", "bob", "cyd"].map(|name| User::unconnected(vec![gateway.client], name, STATELESS));
    let pid = async |user: &User, server| user.state(server).await["pid"].take();
    let first = pid(&ann, "own").await;
    let second = pid(&bob, "own").await;
    assert_ne!(first, second);
    assert_eq!(
        pid(&User::new(&gateway, "bob", "2025-03-26").await, "own").await,
        second,
        "another client of bob"
    );
    assert_eq!(pid(&ann, "shared").await, pid(&bob, "shared").await);

    pid(&cyd, "own").await;
    exits(&first).await;
    let mut calls = Vec::new();
    for user in [&bob, &cyd] {
        calls.push(gateway.client.open(&user.request("tools/call", json!({"name": "own__wait"}))).await);
        until("the call", async || (user.state("own").await["waiting"] == 1).then_some(())).await;
    }
    let refused = ann.call("own__echo", json!({})).await;
    assert!(refused.contains("maxProcesses"), "{refused}");
    drop(calls);
    until("a cancellation", async || (bob.state("own").await["cancelled"] == 1).then_some(())).await;

    let task = bob.send("tools/call", json!({"name": "own__task"})).await["result"]["task"]["taskId"].take();
    until("the other cancellation", async || (cyd.state("own").await["cancelled"] == 1).then_some(())).await;
    pid(&ann, "own").await;
    assert_eq!(pid(&bob, "own").await, second, "the oldest process has a task");
    assert!(bob.send("tasks/result", json!({"taskId": task})).await["result"].is_object());

    let _listener = ann.listen(json!({"toolsListChanged": true})).await;
    exits(&pid(&ann, "brief").await).await;
    assert_eq!(ann.call("brief__echo", json!({"marker": "back"})).await, "back");
}

#[tokio::test]
async fn a_process_is_stopped_gracefully_with_its_children() {
    if !has_python() {
        return;
    }
    let saved = tempfile::tempdir().unwrap();
    let entry = program(&[], json!({"env": {"SAVE_TO": saved.path()}}));
    let (mut gateway, directory) = start(&json!({"removed": entry, "kept": entry}), "").await;
    let ann = User::new(&gateway, "ann", SESSIONS).await;
    let pids = async |server: &str| {
        let child: Value = ann.call(&format!("{server}__child"), json!({})).await.parse().unwrap();
        (ann.state(server).await["pid"].take(), child)
    };
    let removed = pids("removed").await;
    let kept = pids("kept").await;
    std::fs::write(directory.path().join("mcp.json"), "{\"mcpServers\": {").unwrap();
    until("the problem", async || gateway.process.output().contains("invalid JSON").then_some(())).await;
    assert_eq!(ann.state("removed").await["pid"], removed.0, "a typo stops nothing");

    write_servers(directory.path(), &json!({"kept": entry, "bad": {"command": "${NOT_SET}"}}));
    exits(&removed.1).await;
    assert_eq!(ann.state("kept").await["pid"], kept.0, "a bad entry leaves the others running");
    until("the problem", async || gateway.process.output().contains("NOT_SET").then_some(())).await;
    gateway.process.terminate();
    gateway.process.exited().await;
    for (pid, child) in [removed, kept] {
        exits(&child).await;
        assert!(saved.path().join(pid.to_string()).exists(), "stdin was closed first");
    }
}

#[tokio::test]
async fn a_crash_answers_every_call_and_a_hung_process_is_replaced() {
    if !has_python() {
        return;
    }
    let (gateway, _directory) = start(&json!({"a": program(&[], json!({}))}), "").await;
    let ann = User::new(&gateway, "ann", STATELESS).await;
    ann.call("a__child", json!({})).await; // It keeps stdout open.
    let crash = async {
        until("both calls", async || (ann.state("a").await["waiting"] == 2).then_some(())).await;
        ann.call("a__restart", json!({})).await
    };
    let (waiting, crashed) = tokio::join!(join_all([(); 2].map(|()| ann.call("a__wait", json!({})))), crash);
    for response in waiting.iter().chain([&crashed]) {
        assert!(response.contains("exited before responding"), "{response}");
    }
    assert_eq!(ann.call("a__echo", json!({"marker": "next"})).await, "next");

    let hung = ann.state("a").await["pid"].take();
    drop(gateway.client.open(&ann.request("tools/call", json!({"name": "a__hang"}))).await);
    let is_replaced = async || gateway.process.output().contains("does not respond").then_some(());
    until_within(Duration::from_mins(2), "the failed ping", is_replaced).await;
    assert_ne!(ann.state("a").await["pid"], hung);
    exits(&hung).await;
}

#[tokio::test]
async fn each_clients_roots_apply_within_the_directories_in_the_arguments() {
    if !has_python() {
        return;
    }
    let allowed = tempfile::tempdir().unwrap();
    let directory = allowed.path().to_str().unwrap();
    let servers = json!({
        "confined": program(&[directory], json!({})),
        "open": program(&[directory], json!({"anyRoots": true})),
        "slow": program(&[directory], json!({"env": {"ROOTS_DELAY": "0.6"}})),
    });
    let (gateway, _directory) = start(&servers, "").await;
    for (project, version) in [("a", SESSIONS), ("b", SESSIONS), ("c", STATELESS), ("d", STATELESS)] {
        std::fs::create_dir(allowed.path().join(project)).unwrap();
        let mut ann = User::new(&gateway, "ann", version).await;
        ann.roots = json!([{"uri": "file:///"}, {"uri": format!("file://{directory}/{project}")}]);
        for (server, count) in [("confined", 1), ("open", 2), ("slow", 1)] {
            let response: Value = ann.call(&format!("{server}__roots"), json!({})).await.parse().unwrap();
            let expected = &ann.roots.as_array().unwrap()[2 - count..];
            assert_eq!(response["result"]["roots"], json!(expected), "{project} at {server}");
        }
    }
}

#[tokio::test]
async fn a_session_keeps_its_process_on_every_node() {
    if !has_python() {
        return;
    }
    let server = http_server(&["http"]);
    let directory = files(&json!({"a": program(&[], json!({})), "b": url(&server)}), "");
    let mut cluster =
        Cluster::with_arguments(vec!["-f", directory.path().to_str().unwrap().to_owned().leak()]).await;
    cluster.arguments =
        vec!["--mcp-config", directory.path().join("mcp.json").to_str().unwrap().to_owned().leak()];
    cluster.stop(2).await;
    cluster.restart(2).await;
    cluster.arguments.clear();
    cluster.add().await;
    let nodes: Vec<_> = cluster.running().map(|node| node.client).collect();
    let ann = User::unconnected(nodes.clone(), "ann", SESSIONS).connect().await;
    let pids = async |user: &User| {
        join_all([(); 4].map(async |()| user.state("a").await["pid"].as_u64().unwrap())).await
    };
    let distinct = |pids: Vec<u64>| pids.into_iter().collect::<std::collections::BTreeSet<_>>().len();
    assert_eq!(distinct(pids(&ann).await), 1);
    assert_eq!(distinct(pids(&User::unconnected(nodes, "bob", STATELESS)).await), 3, "one node has no file");
    let cyd = User::unconnected(ann.nodes.clone(), "cyd", STATELESS);
    until("one HTTP session for all nodes", async || {
        let sessions =
            join_all([(); 4].map(async |()| cyd.state("b").await["headers"]["mcp-session-id"].take())).await;
        sessions.iter().all(|session| *session == sessions[0]).then_some(())
    })
    .await;

    let cancel = async {
        until("the call", async || (ann.state("a").await["waiting"] == 1).then_some(())).await;
        let elsewhere = User::unconnected(vec![ann.nodes[2]], "ann", SESSIONS);
        User { headers: ann.headers.clone(), ..elsewhere }
            .notify("notifications/cancelled", json!({"requestId": "long"}))
            .await;
    };
    let call = json!({"jsonrpc": "2.0", "id": "long", "method": "tools/call", "params": {"name": "a__wait"}});
    let node = ann.nodes[1];
    let call = ann.post(&call);
    tokio::join!(node.send(&call), cancel);
    until("the cancellation", async || (ann.state("a").await["cancelled"] == 1).then_some(())).await;

    let other = User::unconnected(ann.nodes.clone(), "ann", SESSIONS).connect().await;
    let _call = other.node().open(&other.request("tools/call", json!({"name": "a__wait"}))).await;
    until("the second call", async || (ann.state("a").await["waiting"] == 2).then_some(())).await;
    other.node().send(&other.bodyless(http::Method::DELETE)).await.expect(204);
    until("the session's end to cancel it", async || (ann.state("a").await["cancelled"] == 2).then_some(()))
        .await;

    cluster.stop(0).await;
    let ann = User { nodes: cluster.running().map(|node| node.client).collect(), ..ann };
    assert_eq!(ann.call("a__echo", json!({"marker": "moved"})).await, "moved");
}

/// A node serves requests several gossip rounds before it sees its peers, and before they see it.
#[tokio::test]
async fn a_session_keeps_its_process_while_nodes_start() {
    if !has_python() {
        return;
    }
    let directory = files(&json!({"a": program(&[], json!({}))}), "");
    let mut cluster =
        Cluster::with_arguments(vec!["-f", directory.path().to_str().unwrap().to_owned().leak()]).await;
    let node = |cluster: &Cluster, index| cluster.running().nth(index).unwrap().client;
    let pid =
        async |user: &User, node| User { nodes: vec![node], ..user.clone() }.state("a").await["pid"].take();
    let first = node(&cluster, 0);
    let ann = User::unconnected(vec![first], "ann", SESSIONS).connect().await;
    let anns = pid(&ann, first).await;

    cluster.stop(2).await;
    cluster.restart(2).await;
    assert_eq!(pid(&ann, node(&cluster, 2)).await, anns, "through a restarted node");

    cluster.add().await;
    let bob = User::unconnected(vec![node(&cluster, 3)], "bob", SESSIONS).connect().await;
    assert_eq!(pid(&bob, first).await, pid(&bob, node(&cluster, 3)).await, "a session of a new node");

    cluster.arguments.clear();
    cluster.add().await;
    assert_eq!(pid(&ann, node(&cluster, 4)).await, anns, "through a new node without the file");
}
