//! A node's request log, incidents and content survive its departure and a wrong clock, and miss no erasure.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::mock::Mock;
use tollgate_harness::skip::skip;
use tollgate_harness::{Gateway, until};

use super::{hide_from_gossip, node, show_late, stop};
use crate::every_route::resource;
use crate::releases::faketime;
use crate::request_log::{chat, content_reader, manifest, provider, read_content, record, run, send};

const LOGS: [&str; 3] = ["requests", "incidents", "content"];

fn logging(mock: &Mock, spec: &str) -> String {
    manifest(mock) + &resource("ContentLog", "all", spec) + &content_reader("")
}

/// Sends one request that is served, and one that is an incident. Returns the ID of the first.
async fn serve(gateway: &Gateway, caller: &str) -> String {
    let id = send(gateway, &chat(caller, "good", "Hi"), 200).await;
    send(gateway, &chat(caller, "unknown", "Hi"), 404).await;
    id
}

/// Makes a node leave, and waits until it has exited.
async fn leave(cluster: &mut Cluster, index: usize) -> Gateway {
    let mut gateway = cluster.nodes[index].take().unwrap();
    let (code, output) = run(&gateway, "node leave", "").await;
    assert_eq!(code, 0, "{output}");
    gateway.process.exited().await;
    gateway
}

/// The files in a directory and below it.
fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The request ID of each exported prompt and response, sorted.
fn exported(directory: &Path) -> Vec<String> {
    let mut text = String::new();
    for file in files(directory).iter().filter(|file| file.extension().is_some_and(|one| one == "gz")) {
        flate2::read::GzDecoder::new(std::fs::File::open(file).unwrap()).read_to_string(&mut text).unwrap();
    }
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let mut ids: Vec<_> = lines.map(|line| line["request_id"].as_str().unwrap().to_owned()).collect();
    ids.sort();
    ids
}

/// The `node_name` of each item in a list, sorted.
async fn node_names(gateway: &Gateway, list: &str) -> Vec<String> {
    let found = gateway.admin_json(&format!("/v1/{list}")).await;
    let items = found[list].as_array().unwrap().iter();
    let mut names: Vec<_> = items.map(|item| item["node_name"].as_str().unwrap().to_owned()).collect();
    names.sort();
    names
}

async fn content_count(gateway: &Gateway, id: &str) -> usize {
    read_content(gateway, id).await.json()["entries"].as_array().map_or(0, Vec::len)
}

#[tokio::test]
async fn logs_stay_in_their_region_through_two_departures() {
    let mock = Mock::start(provider).await;
    let mut cluster = Cluster::in_regions(&["us"], &logging(&mock, "onFull: Refuse")).await;
    cluster.regions.extend(["eu"; 3]);
    cluster.add_learner().await;
    cluster.add_learner().await;
    let ann = serve(node(&cluster, 1), "ann").await;
    let bob = serve(node(&cluster, 2), "bob").await;

    // Each time, only one other node is in the region.
    leave(&mut cluster, 1).await;
    cluster.add_learner().await;
    serve(node(&cluster, 3), "bob").await;
    leave(&mut cluster, 2).await;

    for gateway in cluster.running() {
        let expected = ["node-1", "node-1", "node-2", "node-2", "node-3", "node-3"];
        assert_eq!(node_names(gateway, "requests").await, expected);
        assert_eq!(node_names(gateway, "incidents").await, ["node-1", "node-2", "node-3"]);
        assert_eq!([content_count(gateway, &ann).await, content_count(gateway, &bob).await], [2, 2]);
    }

    let (code, output) = run(node(&cluster, 0), "pseudonymize ann@example.com --confirm", "").await;
    assert!(code == 0 && output.contains("Changed 2 records of the request log"), "{output}");
    read_content(node(&cluster, 0), &ann).await.expect(404);
    assert_eq!(record(node(&cluster, 0), &ann).await["node_name"], "node-1");

    let last = leave(&mut cluster, 3).await;
    until("the error", async || last.process.output().contains("still in the data directory").then_some(()))
        .await;
    for log in LOGS {
        assert!(files(&cluster.data(0).join(log)).is_empty(), "{log} of another region");
        assert!(files(&cluster.data(1).join(log)).is_empty(), "{log} that were passed on");
        assert!(!files(&cluster.data(3).join(log)).is_empty(), "{log} that nobody took");
    }
}

#[tokio::test]
async fn content_is_exported_once_whether_its_node_stops_or_leaves() {
    let mock = Mock::start(provider).await;
    let export = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::with_voters(1, 1, &logging(&mock, "onFull: Refuse, export: true")).await;
    let destination = |path: &Path| vec![("TOLLGATE_CONTENT_EXPORT".to_owned(), path.display().to_string())];
    let working = export.path().join("working");
    let broken = export.path().join("broken");
    for path in [&working, &working, &broken] {
        cluster.variables = destination(path);
        cluster.add_learner().await;
    }
    // A file is in the place of the namespace's directory.
    std::fs::write(broken.join("default"), "").unwrap();

    // Whether the export has exactly one prompt and one response of each request.
    let is_exported = |ids: &[String]| {
        let mut expected = [ids, ids].concat();
        expected.sort();
        exported(&working) == expected
    };
    let mut ids = vec![send(node(&cluster, 1), &chat("ann", "good", "Hi"), 200).await];
    cluster.stop(1).await;
    assert!(is_exported(&ids), "after a stop");

    // Only node 2 can continue this export, because node 0 has no destination. Gossip shows node 2 late.
    ids.push(send(node(&cluster, 3), &chat("ann", "good", "Hi"), 200).await);
    hide_from_gossip(&cluster, 2, 3).await;
    let successor = cluster.nodes[2].take().unwrap();
    tokio::join!(leave(&mut cluster, 3), show_late(&successor));
    cluster.nodes[2] = Some(successor);
    ids.push(send(node(&cluster, 2), &chat("ann", "good", "Hi"), 200).await);
    leave(&mut cluster, 2).await;
    assert!(is_exported(&ids), "{ids:?}: {:?}", exported(&working));
    assert_eq!(content_count(node(&cluster, 0), &ids[1]).await, 2);
}

#[tokio::test]
async fn inherited_content_beyond_the_size_limit_is_kept_and_refuses_nobody() {
    let mock = Mock::start(provider).await;
    let mut cluster = Cluster::in_regions(&["us"], &logging(&mock, "onFull: Refuse")).await;
    cluster.regions.extend(["eu"; 2]);
    cluster.add_learner().await;
    cluster.arguments = vec!["--content-log-size", "1Mi"];
    cluster.add_learner().await;

    let mut ids = Vec::new();
    for _ in 0..25 {
        let prompt = hex::encode((0..50_000).map(|_| rand::random()).collect::<Vec<u8>>());
        ids.push(send(node(&cluster, 1), &chat("ann", "good", &prompt), 200).await);
    }
    leave(&mut cluster, 1).await;
    // A node measures its store when it starts.
    cluster.stop(2).await;
    cluster.restart(2).await;

    for id in [&ids[0], &ids[24]] {
        until("the inherited content", async || {
            (content_count(node(&cluster, 2), id).await == 2).then_some(())
        })
        .await;
    }
    send(node(&cluster, 2), &chat("ann", "good", "Hi"), 200).await;
}

#[tokio::test]
async fn a_stopped_node_applies_the_erasure_that_it_missed() {
    let mock = Mock::start(provider).await;
    let mut cluster = Cluster::with_voters(1, 1, &logging(&mock, "")).await;
    cluster.add_learner().await;
    let ann = serve(node(&cluster, 1), "ann").await;
    let bob = serve(node(&cluster, 1), "bob").await;
    cluster.stop(1).await;

    let (code, output) = run(node(&cluster, 0), "pseudonymize ann@example.com --confirm", "").await;
    assert!(code == 0 && output.contains("start again:\n  node-1"), "{output}");
    let list = node(&cluster, 0).admin_json("/v1/requests").await;
    assert_eq!(list["unanswered"][0]["why"], "it is stopped");

    cluster.restart(1).await;
    let returned = node(&cluster, 1);
    until("all records, and none with the name", async || {
        let requests = returned.admin_json("/v1/requests").await["requests"].take();
        let incidents = returned.admin_json("/v1/incidents").await["incidents"].take();
        let all = json!([requests, incidents]).to_string();
        assert!(!all.contains("default/ann") && !all.contains("ann@"), "{all}");
        (requests.as_array()?.len() == 4 && incidents.as_array()?.len() == 2).then_some(())
    })
    .await;
    read_content(returned, &ann).await.expect(404);
    assert_eq!(content_count(returned, &bob).await, 2);

    // The erasure is not applied again, to whoever has the name now.
    let later = send(returned, &chat("ann", "good", "Hi"), 200).await;
    cluster.stop(1).await;
    cluster.restart(1).await;
    assert_eq!(record(node(&cluster, 1), &later).await["user"], "ann@example.com");
}

#[tokio::test]
async fn a_boot_with_a_wrong_date_hides_the_logs_but_deletes_none() {
    let Some(faketime) = faketime() else {
        return skip("the clock must be set ahead", "libfaketime");
    };
    let ahead = [
        ("LD_PRELOAD", faketime.to_str().unwrap()),
        ("FAKETIME", "+40d"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let mock = Mock::start(provider).await;
    let data = tempfile::tempdir().unwrap();
    let manifest = &logging(&mock, "");
    let arguments = &["--data", data.path().to_str().unwrap()];

    let gateway = Gateway::with(Settings { manifest, arguments, variables: &[] }).await;
    let id = serve(&gateway, "ann").await;
    stop(gateway).await;

    // The second boot finds records with the wrong date, which must not make that date look right.
    for boot in 1..=2 {
        let gateway = Gateway::with(Settings { manifest, arguments, variables: &ahead }).await;
        send(&gateway, &chat("bob", "unknown", "Hi"), 404).await;
        for list in ["requests", "incidents"] {
            until("only the new records", async || {
                (node_names(&gateway, list).await.len() == boot).then_some(())
            })
            .await;
        }
        read_content(&gateway, &id).await.expect(404);
        stop(gateway).await;
    }

    let gateway = Gateway::with(Settings { manifest, arguments, variables: &[] }).await;
    record(&gateway, &id).await;
    assert_eq!(content_count(&gateway, &id).await, 2);
    let incidents = gateway.admin_json("/v1/incidents?consumer=ann").await;
    assert_eq!(incidents["incidents"].as_array().unwrap().len(), 1, "{incidents}");
}
