//! Firewalls that drop one direction or one protocol, and addresses that nobody can reach.

use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tollgate_harness::gateway::Settings;
use tollgate_harness::slow_link::SlowLink;
use tollgate_harness::{Client, Gateway, Process, TestRequest, ports, until};

use super::founding::join;
use super::{budget, members, request, run, start, wait_until_not_ready, wait_until_ready};

const CONSUMERS: &str = "---
kind: Consumer
metadata: {name: app}
spec: {apiKeys: [{name: main, key: sk-app}, {name: leaked, key: sk-leaked}]}
";

/// A proxy in front of a cluster port, and the arguments with which a node makes its peers use it.
struct Firewall {
    link: SlowLink,
    cluster: String,
    advertise: String,
}

impl Firewall {
    async fn start() -> Self {
        let port = ports::reserve();
        let link = SlowLink::start(port, u32::MAX).await;
        Self { cluster: format!("127.0.0.1:{port}"), advertise: link.address.to_string(), link }
    }

    fn arguments<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        [&["--cluster", &self.cluster, "--advertise", &self.advertise], more].concat()
    }
}

/// Founds a cluster with a strict budget, and returns its first node and that node's data directory.
async fn found(arguments: &[&str]) -> (Gateway, TempDir) {
    let data = tempfile::tempdir().unwrap();
    let arguments = [&["--data", data.path().to_str().unwrap()], arguments].concat();
    let manifest = budget(1_000_000) + CONSUMERS;
    (Gateway::with(Settings { manifest: &manifest, arguments: &arguments, variables: &[] }).await, data)
}

async fn status(node: &Gateway, key: &str) -> u16 {
    node.send(&request().header("authorization", &format!("Bearer {key}"))).await.status
}

async fn wait_until_served(node: &Gateway, key: &str) {
    until("a served request", async || (status(node, key).await == 200).then_some(())).await;
}

async fn wait_for_members(node: &Gateway, field: &str, expected: Value) {
    until(field, async || (json!(members(node, field).await) == expected).then_some(())).await;
}

/// Revokes `sk-leaked`, and returns the revocation's report.
async fn revoke(node: &Gateway) -> Value {
    let request = TestRequest::post("/v1/keys", json!({"consumer": "app", "remove": "leaked"}).to_string());
    node.admin.send(&request).await.expect(200).json()["revocation"].take()
}

/// Waits for the deadline of a revocation that one region has not confirmed.
async fn wait_for_deadline(report: &Value) {
    let deadline_ms = report["unconfirmed"][0]["leases_end_ms"].as_i64().unwrap();
    let left_ms = deadline_ms - jiff::Timestamp::now().as_millisecond();
    tokio::time::sleep(Duration::from_millis(left_ms.try_into().unwrap_or(0))).await;
}

#[tokio::test]
async fn a_leader_that_cannot_be_called_steps_down() {
    let firewall = Firewall::start().await;
    let (mut first, data) = found(&firewall.arguments(&["--node", "one"])).await;
    let second = join(&mut first, data.path(), &["--node", "two"]).await;
    let third = join(&mut first, data.path(), &["--node", "three"]).await;
    wait_for_members(&second, "role", json!(["voter", "voter", "voter"])).await;
    wait_for_members(&second, "leader", json!([true, false, false])).await;

    firewall.link.block_connections();
    // These nodes have no lease yet.
    for node in [&second, &third] {
        wait_until_served(node, "sk-app").await;
        wait_until_ready(node).await;
    }
    let term = second.admin_json("/v1/status").await["cluster"]["term"].take();
    wait_for_members(&second, "duty", json!(["unreachable", "serving", "serving"])).await;
    let has_noticed =
        async || (first.admin_json("/v1/status").await["cluster"]["term"] == term).then_some(());
    until("the old leader to notice the new term", has_noticed).await;
    let doctor = run(&second, "doctor", 1).await;
    let expected = format!("three, two cannot reach one at {} over TCP", firewall.advertise);
    assert!(doctor.contains(&expected) && doctor.matches("cannot reach").count() == 1, "{doctor}");
    assert_eq!(second.admin_json("/v1/status").await["cluster"]["term"], term, "the new leader stays");
}

#[tokio::test]
async fn a_node_without_log_entries_keeps_the_deadline_of_a_revocation() {
    let (mut leader, data) = found(&[]).await;
    let firewall = Firewall::start().await;
    let follower = join(&mut leader, data.path(), &firewall.arguments(&[])).await;
    wait_until_served(&follower, "sk-leaked").await;

    firewall.link.block_connections();
    let report = revoke(&leader).await;
    assert_eq!(status(&follower, "sk-app").await, 200, "the earlier deadline holds");
    wait_for_deadline(&report).await;
    assert_eq!(status(&follower, "sk-leaked").await, 503);
    wait_until_not_ready(&follower, &firewall.advertise).await;
    assert_eq!([status(&leader, "sk-app").await, status(&leader, "sk-leaked").await], [200, 401]);
}

#[tokio::test]
async fn a_node_without_log_entries_serves_while_nothing_changes() {
    let (mut leader, data) = found(&[]).await;
    let firewall = Firewall::start().await;
    let follower = join(&mut leader, data.path(), &firewall.arguments(&[])).await;
    wait_until_served(&follower, "sk-app").await;

    firewall.link.block_connections();
    // This outlasts the validity of the leases that it had.
    for second in 0..35 {
        assert_eq!(status(&follower, "sk-app").await, 200, "after {second} s");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test]
async fn a_groups_leader_that_cannot_be_called_steps_down_and_keeps_the_deadline() {
    let (mut founder, data) = found(&["--region", "eu", "--voters", "1"]).await;
    let firewall = Firewall::start().await;
    // The region's oldest node starts the group, and leads it.
    let mut region = vec![join(&mut founder, data.path(), &firewall.arguments(&["--region", "us"])).await];
    for _ in 0..2 {
        region.push(join(&mut founder, data.path(), &["--region", "us"]).await);
    }
    let leases_from_group =
        async |node: &Gateway| node.admin_json("/v1/status").await["cluster"]["wallet"]["from"] == "region";
    for node in &region {
        until("leases from the group", async || leases_from_group(node).await.then_some(())).await;
    }
    let ids = members(&founder, "id").await;
    let group_leader = async || founder.admin_json("/v1/regions").await[1]["quota_leader"].take();
    until("the first leader", async || (group_leader().await == ids[1]).then_some(())).await;

    firewall.link.block_connections();
    until("another leader", async || ids[2..].contains(&group_leader().await).then_some(())).await;
    // The node behind the firewall misses this change too.
    let _learner = join(&mut founder, data.path(), &["--region", "eu", "--partition-timeout", "1m"]).await;
    let is_shorter =
        async || (founder.admin_json("/v1/regions").await[1]["alone_s"].as_u64()? <= 60).then_some(());
    until("the shorter timeout", is_shorter).await;
    let report = revoke(&founder).await;
    wait_until_served(&region[0], "sk-app").await;
    wait_for_deadline(&report).await;
    assert_eq!(status(&region[0], "sk-leaked").await, 503);
    for node in &region[1..] {
        assert!(leases_from_group(node).await);
        assert_eq!([status(node, "sk-app").await, status(node, "sk-leaked").await], [200, 401]);
    }
}

#[tokio::test]
async fn a_request_that_began_before_a_revocation_is_not_admitted_after_it() {
    let (node, _data) = found(&[]).await;
    let body = request().body;
    let (start, end) = body.split_at(body.len() - 1);
    let mut unfinished = Vec::new();
    for key in ["sk-leaked", "sk-app"] {
        let mut stream = TcpStream::connect(node.client.address).await.unwrap();
        let head = format!(
            "POST /v1/chat/completions HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {key}\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(&[head.as_bytes(), start].concat()).await.unwrap();
        unfinished.push(stream);
    }
    assert_eq!(status(&node, "sk-leaked").await, 200);

    revoke(&node).await;
    for (mut stream, expected) in unfinished.into_iter().zip([b"HTTP/1.1 401", b"HTTP/1.1 200"]) {
        stream.write_all(end).await.unwrap();
        let mut response = [0; 12];
        stream.read_exact(&mut response).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&response), String::from_utf8_lossy(expected));
    }
}

#[tokio::test]
async fn a_new_cluster_works_without_udp_and_names_the_port() {
    let firewalls = [Firewall::start().await, Firewall::start().await, Firewall::start().await];
    for firewall in &firewalls {
        firewall.link.block_gossip();
    }
    let (mut first, data) = found(&firewalls[0].arguments(&["--node", "one"])).await;
    let second = join(&mut first, data.path(), &firewalls[1].arguments(&["--node", "two"])).await;
    let third = join(&mut first, data.path(), &firewalls[2].arguments(&["--node", "three"])).await;

    for (node, firewall) in [&first, &second, &third].into_iter().zip(&firewalls) {
        wait_for_members(node, "role", json!(["voter", "voter", "voter"])).await;
        wait_for_members(node, "duty", json!(["serving", "serving", "serving"])).await;
        wait_until_ready(node).await;
        let warning = format!("arrives at {}, so gossip uses TCP", firewall.advertise);
        until("the warning", async || node.process.output().contains(&warning).then_some(())).await;
    }
    let doctor = run(&first, "doctor", 1).await;
    let expected = format!("one, three cannot reach two at {} over UDP", firewalls[1].advertise);
    assert!(doctor.contains(&expected) && !doctor.contains("over TCP"), "{doctor}");
}

#[tokio::test]
async fn a_cluster_with_open_ports_reports_no_broken_link() {
    let (mut first, data) = found(&[]).await;
    let second = join(&mut first, data.path(), &[]).await;
    wait_for_members(&first, "duty", json!(["serving", "serving"])).await;
    let doctor = run(&first, "doctor", 1).await;
    assert!(!doctor.contains("cannot reach"), "{doctor}");
    for node in [first, second] {
        let output = node.process.output();
        assert!(!output.contains("TCP"), "{output}");
    }
}

#[tokio::test]
async fn a_node_whose_address_cannot_be_reached_says_so() {
    let data = tempfile::tempdir().unwrap();
    let mut founder = start(data.path(), &budget(10), &[]).await;
    let founder_address = founder.process.announced("cluster on ").await;
    let token = data.path().join("join-token");
    let [admin, unused] = [(); 2].map(|()| format!("127.0.0.1:{}", ports::reserve()));
    let flags =
        format!("run --listen 127.0.0.1:0 --admin {admin} --cluster 127.0.0.1:0 --advertise {unused}");
    let joining =
        ["--join", founder_address.trim_end_matches(','), "--join-token-file", token.to_str().unwrap()];
    let process = Process::start(&flags.split(' ').chain(joining).collect::<Vec<_>>(), &[]);

    let expected = format!("the leader does not reach this node at {unused} over TCP");
    until("the warning", async || process.output().contains(&expected).then_some(())).await;
    let readiness = Client::new(&admin).send(&TestRequest::get("/readyz")).await;
    assert!(readiness.status == 503 && readiness.text().contains(&expected), "{}", readiness.text());
    wait_for_members(&founder, "duty", json!(["serving", "unreachable"])).await;
}
