//! Rotations of the cluster key and of the CA on real nodes, and what an old disk can do afterwards.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::mock::Mock;
use tollgate_harness::process::Signal;
use tollgate_harness::{Gateway, Process, TestRequest, until};

use crate::every_route::{consumer, resource};
use crate::request_log::{chat, content_reader, manifest, provider, read_content, run, send};

pub(super) const LOOPBACK: [&str; 7] =
    ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--cluster", "127.0.0.1:0"];

/// Routes with a budget, whose prompts are stored.
pub(super) fn features(mock: &Mock) -> String {
    let budget = resource("Budget", "all", "unit: requests, limit: 1000000, window: {every: year}");
    manifest(mock) + &budget + &resource("ContentLog", "all", "") + &content_reader("")
}

pub(super) fn copy_of(data: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    let copied = std::process::Command::new("cp").arg("-a").arg(data.join(".")).arg(copy.path()).status();
    assert!(copied.unwrap().success());
    copy
}

pub(super) async fn succeeds(node: &Gateway, command: &str) -> String {
    let (code, output) = run(node, command, "").await;
    assert_eq!(code, 0, "{command}: {output}");
    output
}

fn node(cluster: &Cluster, index: usize) -> &Gateway {
    cluster.nodes[index].as_ref().unwrap()
}

async fn wait_for_version(node: &Gateway, version: u32) {
    until("all nodes to follow", async || {
        let status = node.admin_json("/v1/cluster/keys").await;
        status["nodes"].as_array().unwrap().iter().all(|node| node["version"] == version).then_some(())
    })
    .await;
}

/// Adds a Consumer, whose stored form only the current cluster key opens.
async fn add_consumer(node: &Gateway, name: &str) {
    let file = node.directory.path().join("applied.txt");
    std::fs::write(&file, consumer(name, "")).unwrap();
    succeeds(node, &format!("apply -f {}", file.display())).await;
}

async fn wait_for_consumer(node: &Gateway, name: &str) {
    until(name, async || (node.send(&chat(name, "good", "Hi")).await.status == 200).then_some(())).await;
}

#[tokio::test]
async fn no_request_fails_while_everything_is_rotated_and_the_leader_is_killed() {
    let mock = Mock::start(provider).await;
    let mut cluster = Cluster::start(3, &features(&mock)).await;
    let leader = cluster.leader().await;
    let survivors = [(leader + 1) % 3, (leader + 2) % 3].map(|index| node(&cluster, index));
    let old = send(survivors[0], &chat("ann", "good", "from before"), 200).await;

    let is_done = AtomicBool::new(false);
    let traffic = async |node: &Gateway| {
        while !is_done.load(Ordering::Relaxed) {
            send(node, &chat("ann", "good", "Hi"), 200).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let rotations = async {
        assert!(succeeds(survivors[0], "rotate cluster-key").await.contains("3 of 3 nodes are current"));
        node(&cluster, leader).process.signal(Signal::KILL);
        let output = succeeds(survivors[1], "rotate ca").await;
        assert!(output.contains("2 of 3 nodes are current") && output.contains("pending"), "{output}");
        for command in ["rotate gossip-key", "rotate ca", "rotate join-token"] {
            succeeds(survivors[0], command).await;
        }
        add_consumer(survivors[1], "late").await;
        is_done.store(true, Ordering::Relaxed);
    };
    tokio::join!(traffic(survivors[0]), traffic(survivors[1]), rotations);
    let new = send(survivors[0], &chat("ann", "good", "from after"), 200).await;
    assert!(succeeds(survivors[0], "rotate status").await.contains("version 3"));
    assert!(run(survivors[0], "doctor", "").await.1.contains("have not stored version 3"));

    // The old leader has missed two CAs and the gossip key. Then each node needs the others' new certificates.
    cluster.kill(leader);
    cluster.restart(leader).await;
    wait_for_version(node(&cluster, leader), 3).await;
    cluster.stop((leader + 2) % 3).await;
    cluster.restart((leader + 2) % 3).await;
    for node in cluster.running() {
        wait_for_consumer(node, "late").await;
    }
    for (id, prompt) in [(old, "from before"), (new, "from after")] {
        until(prompt, async || {
            read_content(node(&cluster, leader), &id).await.text().contains(prompt).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn the_disk_of_a_removed_node_neither_joins_nor_reads_what_is_new() {
    let mock = Mock::start(provider).await;
    let mut cluster = Cluster::with_voters(2, 1, &features(&mock)).await;
    let old = send(node(&cluster, 0), &chat("ann", "good", "from before"), 200).await;
    let old_token = std::fs::read_to_string(cluster.data(0).join("join-token")).unwrap();
    let pseudonym = succeeds(node(&cluster, 0), "pseudonymize ann").await;
    wait_for_version(node(&cluster, 0), 0).await;
    cluster.stop(1).await;
    let stolen = copy_of(cluster.data(1));
    let data = stolen.path().to_str().unwrap();

    let first = node(&cluster, 0);
    until("gossip", async || (run(first, "node remove node-1", "").await.0 == 0).then_some(())).await;
    let rotated: Value = serde_json::from_str(&succeeds(first, "rotate ca --json").await).unwrap();
    succeeds(first, "rotate gossip-key").await;
    add_consumer(first, "late").await;
    let new = send(first, &chat("ann", "good", "from after"), 200).await;
    let hash =
        |output: &str| output.split_whitespace().find(|word| word.contains("pseudonym-")).map(str::to_owned);
    assert_eq!(hash(&succeeds(first, "pseudonymize ann").await).unwrap(), hash(&pseudonym).unwrap());

    // Neither the old certificate nor the old token is any good, but the new token is.
    let join = ["--join", cluster.join_address()];
    let mut returned = Process::start(&[&LOOPBACK[..], &join, &["--data", data]].concat(), &[]);
    returned
        .announced("this node is starting: it was removed from its cluster, and has to join again ")
        .await;
    drop(returned);
    let arguments = [&LOOPBACK[..], &join].concat();
    let (code, output) = Process::run(&arguments, &[("TOLLGATE_JOIN_TOKEN", &old_token)]).await;
    assert!(code == 1 && output.contains("another CA than the join token"), "{output}");
    let variables = [("TOLLGATE_JOIN_TOKEN", rotated["join_token"].as_str().unwrap())];
    let arguments = [&join[..], &["--cluster", "127.0.0.1:0"]].concat();
    let joined = Gateway::with(Settings { manifest: "", arguments: &arguments, variables: &variables }).await;
    wait_for_consumer(&joined, "late").await;
    read_content(&joined, &old).await.expect(200);
    until("the content", async || (read_content(&joined, &new).await.status == 200).then_some(())).await;
    succeeds(first, "rotate cluster-key").await;
    wait_for_version(&joined, 2).await;

    // The thief gets the content files too, and makes a cluster of the old disk.
    cluster.stop(0).await;
    let content = cluster.data(0).join("content");
    assert!(std::process::Command::new("cp").arg("-a").arg(content).arg(data).status().unwrap().success());
    let mut thief = Process::start(&[&LOOPBACK[..], &["--data", data]].concat(), &[]);
    let admin = tollgate_harness::Client::new(&thief.announced("admin on ").await);
    let read = async |id: &str| {
        let request = TestRequest::get(&format!("/v1/requests/{id}/content"));
        admin.send(&request.header("authorization", "Bearer token-that-reads-content")).await.status
    };
    admin.send(&TestRequest::post("/v1/cluster/recover?confirm=true", "")).await.expect(200);
    until("the old content", async || (read(&old).await == 200).then_some(())).await;
    assert_eq!(read(&new).await, 404);
}

#[tokio::test]
async fn a_backup_from_after_a_rotation_restores() {
    let mock = Mock::start(provider).await;
    let gateway = Gateway::start(&features(&mock)).await;
    succeeds(&gateway, "rotate ca").await;
    add_consumer(&gateway, "late").await;

    let backups = tempfile::tempdir().unwrap();
    let restored = tempfile::tempdir().unwrap();
    let [backups, data] = [&backups, &restored].map(|directory| directory.path().to_str().unwrap());
    let admin = gateway.admin.address.to_string();
    let variables = [
        ("TOLLGATE_BACKUP_PASSPHRASE", "a passphrase that is long enough"),
        ("TOLLGATE_WRAPPING_KEY", "Yk3mQ0v8Zr5tW2xN7bLcJ4hF9sD1gA6e"),
    ];
    for arguments in [["backup", backups, "--admin", &admin], ["restore", backups, "--data", data]] {
        let (code, output) = Process::run(&arguments, &variables).await;
        assert_eq!(code, 0, "{output}");
    }
    assert!(!restored.path().join("join-token").exists());
    let node =
        Gateway::with(Settings { manifest: "", arguments: &["--data", data], variables: &variables }).await;
    for name in ["ann", "late"] {
        wait_for_consumer(&node, name).await;
    }
    assert!(succeeds(&node, "rotate ca").await.contains("version 1"));
}

#[tokio::test]
async fn a_node_that_leaves_erases_its_keys_unless_it_is_the_last() {
    let mut cluster = Cluster::with_voters(2, 1, "").await;
    // The only voter can leave once gossip shows a node that can take its vote.
    until("gossip", async || (run(node(&cluster, 0), "node leave", "").await.0 == 0).then_some(())).await;
    cluster.nodes[0].take().unwrap().process.exited().await;
    assert!(!cluster.data(0).join("join-token").exists());
    let arguments = [&LOOPBACK[..], &["--data", cluster.data(0).to_str().unwrap()]].concat();
    let (code, output) = Process::run(&arguments, &[]).await;
    assert!(code == 1 && output.contains("has left its cluster and erased its keys"), "{output}");

    assert_eq!(run(node(&cluster, 1), "node leave", "").await.0, 1);
    cluster.stop(1).await;
    cluster.restart(1).await;
}
