//! One Tollgate cluster over two Kubernetes clusters. What is served does not depend on the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use super::endpoints::{SERVICE, slice};
use super::{route, started, wait_for_status};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::kubernetes::Kubernetes;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

/// The indexes of the nodes. The third node is in `us` too.
const EU: usize = 0;
const US: usize = 1;

fn node(cluster: &Cluster, index: usize) -> &Gateway {
    cluster.nodes[index].as_ref().unwrap()
}

async fn command(node: &Gateway, arguments: &[&str]) -> String {
    let admin = format!("http://{}", node.admin.address);
    let (code, output) = Process::run(&[arguments, &["--admin", &admin]].concat(), &[]).await;
    assert_eq!(code, 0, "{output}");
    output
}

/// Each cluster as `name role`, once all have a running watcher, or else with its problem.
async fn wait_for_clusters(node: &Gateway, expected: &[&str]) {
    until(&format!("the clusters {expected:?}"), async || {
        let clusters = node.admin_json("/v1/kubernetes").await;
        let line = |one: &Value| {
            let texts = ["name", "role", "problem"].iter().filter_map(|field| one[field].as_str());
            texts.collect::<Vec<_>>().join(" ")
        };
        let lines: Vec<String> = clusters.as_array()?.iter().map(line).collect();
        (lines.len() == expected.len() && lines.iter().zip(expected).all(|(line, one)| line == one))
            .then_some(())
    })
    .await;
}

async fn wait_for_message(kubernetes: &Kubernetes, route: &str, expected: &str) {
    until(&format!("{route} to report {expected}"), async || {
        kubernetes.object("aigatewayroute", route)["status"].to_string().contains(expected).then_some(())
    })
    .await;
}

/// Waits until a node's requests reach `server`.
async fn wait_for_server(node: &Gateway, server: &MockProvider) {
    until("a request at the expected server", async || {
        let before = server.request_count("probe").await;
        node.send(&TestRequest::chat("probe")).await;
        (server.request_count("probe").await > before).then_some(())
    })
    .await;
}

/// Restarts leaders until `is_wanted` accepts the new one. Meanwhile, every other node must keep serving `only-eu`.
async fn move_leader(cluster: &mut Cluster, is_wanted: impl Fn(usize) -> bool) {
    loop {
        let leader = cluster.leader().await;
        if is_wanted(leader) {
            return;
        }
        let others = (0..3).filter(|index| *index != leader);
        let clients: Vec<_> = others.map(|index| node(cluster, index).client).collect();
        let is_done = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&is_done);
        let traffic = tokio::spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                for client in &clients {
                    client.send(&TestRequest::chat("only-eu")).await.expect(200);
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        cluster.stop(leader).await;
        cluster.leader().await;
        cluster.restart(leader).await;
        wait_for_clusters(node(cluster, leader), &["eu config", "us standby"]).await;
        is_done.store(true, Ordering::Relaxed);
        traffic.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_config_cluster_decides_whichever_region_leads() {
    let (Some(mut eu), Some(us)) = (started().await, started().await) else {
        return;
    };
    let eu_server = MockProvider::start(&["--no-auth"]).await;
    let us_server = MockProvider::start(&["--no-auth"]).await;
    let shared = GATEWAY.to_owned() + SERVICE + &route("probe", ("tollgate", "probe", "models"));
    eu.apply(&(shared.clone() + &route("only-eu", ("tollgate", "only-eu", "models"))));
    slice(&eu, "a", (eu_server.port(), true)).await;
    let nodes = [("eu", eu.kubeconfig()), ("us", us.kubeconfig()), ("us", us.kubeconfig())];
    let mut cluster = Cluster::with_kubernetes(nodes).await;
    for node in cluster.running() {
        wait_for_server(node, &eu_server).await; // The other API server is still empty.
    }
    move_leader(&mut cluster, |leader| leader != EU).await;

    // Each cluster has its own endpoints and statuses. The leader is in the standby cluster.
    us.apply(&(shared + &route("only-us", ("tollgate", "only-us", "models"))));
    slice(&us, "a", (us_server.port(), true)).await;
    wait_for_server(node(&cluster, US), &us_server).await;
    wait_for_server(node(&cluster, EU), &eu_server).await;
    wait_for_message(&us, "probe", "this standby copy matches the config cluster eu").await;
    wait_for_message(&us, "only-us", "this standby copy is not served").await;
    us.kubectl(&["label", "gateway", "tollgate", "differs=yes"], "");
    until("a differing Gateway to stay programmed", async || {
        let programmed = us.condition(("gateway", "tollgate"), ("Programmed", "True")).await;
        programmed["message"].as_str()?.contains("this standby copy is not served").then_some(())
    })
    .await;
    us.kubectl(&["label", "gateway", "tollgate", "differs-"], "");
    eu.apply(&route("later", ("tollgate", "later", "models")));
    wait_for_status(&node(&cluster, US).client, "later", 200).await;
    wait_for_message(&eu, "later", "no problems found").await;
    node(&cluster, US).send(&TestRequest::chat("only-us")).await.expect(404);
    move_leader(&mut cluster, |leader| leader == EU).await;
    slice(&us, "a", (us_server.port(), false)).await;
    wait_for_server(node(&cluster, US), &eu_server).await;
    slice(&us, "a", (us_server.port(), true)).await;

    // A rebuilt API server is a new standby, and deletes nothing.
    eu.rebuild().await;
    let gone = "eu config no node uses this API server any more, for example because it was rebuilt";
    wait_for_clusters(node(&cluster, EU), &[gone, "us standby", "eu-3 standby"]).await;
    for node in cluster.running() {
        node.send(&TestRequest::chat("only-eu")).await.expect(200);
    }

    let preview = command(node(&cluster, EU), &["kubernetes", "promote", "us", "--json"]).await;
    let change =
        |action, name| json!({"action": action, "resource": format!("AIGatewayRoute default/{name}")});
    let expected =
        json!([change("delete", "later"), change("delete", "only-eu"), change("create", "only-us")]);
    assert_eq!(serde_json::from_str::<Value>(&preview).unwrap()["difference"]["changes"], expected);
    wait_for_clusters(node(&cluster, EU), &[gone, "us standby", "eu-3 standby"]).await;
    command(node(&cluster, EU), &["kubernetes", "promote", "us", "--confirm"]).await;
    let remaining = command(node(&cluster, EU), &["kubernetes", "promote", "us"]).await;
    assert!(remaining.contains("resources that differ from us: 0"), "{remaining}");
    wait_for_clusters(node(&cluster, EU), &["us config", "eu-3 standby"]).await;
    wait_for_status(&node(&cluster, EU).client, "only-us", 200).await;
    wait_for_status(&node(&cluster, EU).client, "only-eu", 404).await;
    wait_for_server(node(&cluster, EU), &us_server).await;
    assert_a_restore_drops_the_old_nodes(node(&cluster, EU), &us).await;
}

async fn assert_a_restore_drops_the_old_nodes(original: &Gateway, config_cluster: &Kubernetes) {
    let directory = tempfile::tempdir().unwrap();
    let [backup, data, passphrase] =
        ["backup", "data", "passphrase"].map(|name| directory.path().join(name).display().to_string());
    std::fs::write(&passphrase, "a sufficiently long passphrase").unwrap();
    command(original, &["backup", &backup, "--passphrase-file", &passphrase]).await;
    let (code, output) =
        Process::run(&["restore", &backup, "--passphrase-file", &passphrase, "--data", &data], &[]).await;
    assert_eq!(code, 0, "{output}");
    let arguments = &["--kubernetes", "--data", &data];
    let kubeconfig = config_cluster.kubeconfig();
    let restored = Gateway::with(Settings {
        arguments,
        variables: &[("KUBECONFIG", &kubeconfig)],
        ..Settings::default()
    })
    .await;
    until("the restored node to be the only one", async || {
        let us = restored.admin_json("/v1/kubernetes").await[0].take();
        (us["role"] == "config" && us["nodes"] == 1 && us["problem"].is_null()).then_some(())
    })
    .await;
}
