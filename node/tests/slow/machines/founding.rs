//! How machines with one command line find their cluster, and what keeps them from forming two.

use std::path::Path;
use std::process::Command;

use futures_util::future::join_all;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::process::Signal;
use tollgate_harness::{Gateway, Process, ports, until};

use super::{budget, members, node, request, run, serve_one, stop, wait_for_budget, wait_until_not_ready};

async fn start_with(manifest: &str, arguments: &[&str]) -> Gateway {
    Gateway::with(Settings { manifest, arguments, variables: &[] }).await
}

/// Starts a node that joins `founder`, whose data directory is `data`.
pub(super) async fn join(founder: &mut Gateway, data: &Path, arguments: &[&str]) -> Gateway {
    let address = founder.process.announced("cluster on ").await;
    let token = data.join("join-token");
    let joining = ["--join", address.trim_end_matches(','), "--join-token-file", token.to_str().unwrap()];
    start_with("", &[&joining, arguments].concat()).await
}

#[tokio::test]
async fn machines_with_one_command_line_form_one_cluster_that_outlives_its_founder() {
    let store = tempfile::tempdir().unwrap();
    let manifest = budget(1_000);
    let arguments = ["--join-store", store.path().to_str().unwrap(), "--leave-on-stop"];
    let mut machines = join_all((0..3).map(|_| start_with(&manifest, &arguments))).await;
    for _ in 0..3 {
        until("three voters", async || (members(&machines[0], "role").await == ["voter"; 3]).then_some(()))
            .await;
        machines.push(start_with(&manifest, &arguments).await);
        serve_one(&machines[0]).await;
        stop(machines.remove(0)).await;
    }

    wait_for_budget(&machines[0], "three requests", |all| all["spent"] == 3 && all["forfeited"] == 0).await;
    until("the new nodes alone", async || (members(&machines[0], "seen").await == [true; 3]).then_some(()))
        .await;
}

#[tokio::test]
async fn a_mistyped_join_store_founds_no_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("missing");
    let store = missing.to_str().unwrap();
    let arguments = ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--join-store", store];
    let (code, output) = Process::run(&arguments, &[]).await;
    assert!(code != 0 && output.contains("--join-store"), "{output}");
}

#[tokio::test]
async fn a_failed_first_start_leaves_the_founding_to_another_machine() {
    let store = tempfile::tempdir().unwrap();
    let data = tempfile::tempdir().unwrap();
    let joining = ["--join-store", store.path().to_str().unwrap()];
    let first = [&joining[..], &["--data", data.path().to_str().unwrap()]].concat();
    let mistyped = ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "-f", "missing.yaml"];
    let (code, output) = Process::run(&[&mistyped[..], &first].concat(), &[]).await;
    assert!(code != 0 && output.contains("missing.yaml"), "{output}");

    let founder = start_with("", &joining).await;
    let _corrected = start_with("", &first).await;
    assert_eq!(members(&founder, "id").await.len(), 2);
}

#[tokio::test]
async fn an_emptied_store_is_filled_again_and_a_waiting_machine_reads_it_again() {
    let store = tempfile::tempdir().unwrap();
    let data = tempfile::tempdir().unwrap();
    let joining = ["--join-store", store.path().to_str().unwrap()];
    let first = [&joining[..], &["--data", data.path().to_str().unwrap()]].concat();
    let founder = start_with("", &first).await;
    let files = store.path().join("join");
    let is_filled =
        async || ["founder", "token", "addresses"].iter().all(|name| files.join(name).exists()).then_some(());
    until("a filled store", is_filled).await;
    std::fs::remove_dir_all(&files).unwrap();
    until("a store that is filled again", is_filled).await;

    stop(founder).await;
    let run = ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"];
    let mut waiting = Process::start(&[&run[..], &joining].concat(), &[]);
    waiting.announced("waiting to join").await;
    // The founder returns on another port.
    let moved = start_with("", &first).await;
    waiting.announced("clients on ").await;
    assert_eq!(members(&moved, "id").await.len(), 2);
}

#[tokio::test]
async fn a_machine_that_finds_the_store_of_a_running_cluster_emptied_joins_it() {
    let store = tempfile::tempdir().unwrap();
    let joining = ["--join-store", store.path().to_str().unwrap()];
    let founder = start_with("", &joining).await;
    let files = store.path().join("join");
    until("a filled store", async || files.join("token").exists().then_some(())).await;

    // The pause makes sure that the new machine looks before the founder does.
    founder.process.signal(Signal::STOP);
    std::fs::remove_dir_all(&files).unwrap();
    let run = ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--cluster", "127.0.0.1:0"];
    let mut machine = Process::start(&[&run[..], &joining].concat(), &[]);
    machine.announced("is empty: ").await;
    founder.process.signal(Signal::CONT);

    machine.announced("clients on ").await;
    assert_eq!(members(&founder, "id").await.len(), 2);
}

/// Starts a cluster of two nodes, and kills its founder. Returns the founder's address and the node that keeps
/// calling it.
async fn lose_a_founder() -> (String, Gateway) {
    let data = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", ports::reserve());
    let mut founder =
        start_with(&budget(10), &["--data", data.path().to_str().unwrap(), "--cluster", &address]).await;
    let member = join(&mut founder, data.path(), &[]).await;
    (address, member)
}

#[tokio::test]
async fn a_new_cluster_that_another_one_calls_serves_only_after_a_confirmation() {
    let (address, _member) = lose_a_founder().await;
    let data = tempfile::tempdir().unwrap();
    let arguments = ["--data", data.path().to_str().unwrap(), "--cluster", &address];
    let emptied = start_with("", &arguments).await;
    wait_until_not_ready(&emptied, "tollgate node confirm").await;
    assert!(emptied.send(&request()).await.expect(503).text().contains("until an operator confirms"));

    stop(emptied).await;
    let restarted = start_with("", &arguments).await;
    restarted.send(&request()).await.expect(503);
    run(&restarted, "node confirm", 0).await;
    restarted.send(&request()).await.expect(200);
}

#[tokio::test]
async fn calls_from_another_cluster_do_not_stop_an_established_one() {
    let data = tempfile::tempdir().unwrap();
    let directory = data.path().to_str().unwrap();
    let mut established = start_with(&budget(10), &["--data", directory]).await;
    let joiner = join(&mut established, data.path(), &[]).await;
    stop(joiner).await;
    stop(established).await;

    let (address, _stranger) = lose_a_founder().await;
    let settings = Settings {
        manifest: &budget(10),
        arguments: &["--data", directory, "--cluster", &address],
        variables: &[("RUST_LOG", "info,tollgate_cluster::run::probation=debug")],
    };
    let mut moved = Gateway::with(settings).await;
    moved.process.announced("ignoring a call from ").await;
    moved.send(&request()).await.expect(200);
}

#[tokio::test]
async fn of_two_copies_of_a_disk_the_second_to_start_stops() {
    for copy_starts_first in [true, false] {
        let mut cluster = Cluster::with_voters(1, 1, &budget(1_000_000)).await;
        cluster.add_learner().await;
        cluster.stop(1).await;
        let copy = tempfile::tempdir().unwrap();
        let copied = Command::new("cp").arg("-a").arg(cluster.data(1).join(".")).arg(copy.path()).status();
        assert!(copied.unwrap().success());
        let mut directories = [cluster.data(1), copy.path()].map(|path| path.to_str().unwrap());
        if copy_starts_first {
            directories.reverse();
        }

        let first = start_with("", &["--data", directories[0]]).await;
        serve_one(&first).await;
        let second = ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--data", directories[1]];
        let (code, output) = Process::run(&second, &[]).await;
        assert!(code != 0 && output.contains("a copy cannot run"), "{output}");
        serve_one(&first).await;
        wait_for_budget(node(&cluster, 0), "two requests", |all| all["spent"] == 2).await;
    }
}

#[tokio::test]
async fn a_paused_node_stops_when_a_copy_has_taken_its_place() {
    let mut cluster = Cluster::with_voters(1, 1, &budget(1_000_000)).await;
    cluster.add_learner().await;
    let mut original = cluster.nodes[1].take().unwrap();
    original.process.signal(Signal::STOP);
    let copy = tempfile::tempdir().unwrap();
    let copied = Command::new("cp").arg("-a").arg(cluster.data(1).join(".")).arg(copy.path()).status();
    assert!(copied.unwrap().success());
    let successor = start_with("", &["--data", copy.path().to_str().unwrap()]).await;
    serve_one(&successor).await;

    original.process.signal(Signal::CONT);
    assert!(!original.process.exited().await.success());
    assert!(original.process.output().contains("another process has started"));
    serve_one(&successor).await;
    wait_for_budget(node(&cluster, 0), "two requests", |all| all["spent"] == 2).await;
}
