//! Scheduled backups on real nodes: the schedule, retention, restores and mistakes in the settings.

use std::fs;
use std::path::Path;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, Process, TestRequest, until};

const PASSPHRASE: (&str, &str) = ("TOLLGATE_BACKUP_PASSPHRASE", "correct horse battery staple");

/// The file names of the finished backups, oldest first.
fn manifests(store: &Path) -> Vec<String> {
    let files = fs::read_dir(store.join("manifests")).into_iter().flatten().flatten();
    let mut names: Vec<String> = files.map(|file| file.file_name().into_string().unwrap()).collect();
    names.retain(|name| Path::new(name).extension().is_some_and(|extension| extension == "json"));
    names.sort();
    names
}

/// The value of a metric without labels.
async fn metric(node: &Gateway, name: &str) -> Option<f64> {
    let metrics = node.metrics().await;
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

async fn wait_for_backup_age(cluster: &Cluster) {
    until("the leader to know a backup", async || {
        let leader = cluster.nodes[cluster.leader().await].as_ref()?;
        metric(leader, "tollgate_backup_age_seconds").await
    })
    .await;
}

async fn succeed(arguments: &[&str], node: &Gateway) -> String {
    let admin = node.admin.address.to_string();
    let (code, output) = Process::run(arguments, &[PASSPHRASE, ("TOLLGATE_ADMIN", &admin)]).await;
    assert_eq!(code, 0, "{arguments:?}: {output}");
    output
}

#[tokio::test]
async fn a_new_leader_continues_the_schedule() {
    let store = tempfile::tempdir().unwrap();
    let variables = [PASSPHRASE, ("TOLLGATE_BACKUP_TO", store.path().to_str().unwrap())];
    let mut cluster = Cluster::with("", &variables).await;
    wait_for_backup_age(&cluster).await;
    let first = manifests(store.path());

    for _ in 0..2 {
        let leader = cluster.leader().await;
        cluster.stop(leader).await;
        wait_for_backup_age(&cluster).await;
        cluster.restart(leader).await;
    }
    wait_for_backup_age(&cluster).await;
    assert_eq!(manifests(store.path()), first);
}

#[tokio::test]
async fn retention_spares_manual_backups_and_the_newest_backup_restores() {
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().join("store");
    let destination = store.to_str().unwrap();
    let arguments = ["--backup-to", destination, "--backup-interval", "2s", "--backup-keep", "2"];
    let node =
        Gateway::with(Settings { manifest: "", arguments: &arguments, variables: &[PASSPHRASE] }).await;
    succeed(&["backup", destination], &node).await;
    let request = TestRequest::chat("tollgate-demo").with("max_tokens", 1);
    until("a response", async || (node.send(&request).await.status == 200).then_some(())).await;
    node.ledger_row("tollgate-demo", 1).await;
    succeed(&["segment", "close"], &node).await;

    let before = manifests(&store);
    let manual = before.iter().find(|name| !name.contains("scheduled")).unwrap();
    until("two new scheduled backups in place of the old ones", async || {
        let mut names = manifests(&store);
        assert!(names.contains(manual), "{names:?}");
        names.retain(|name| name != manual);
        (names.len() == 2 && names.iter().all(|name| !before.contains(name))).then_some(())
    })
    .await;

    // While backups fail, none is deleted.
    fs::rename(store.join("volumes"), store.join("moved")).unwrap();
    // A backup that was copying the segment may have created the directory again.
    until("a file in place of the segments", async || {
        let _may_not_exist = fs::remove_dir_all(store.join("volumes"));
        fs::write(store.join("volumes"), "").ok()
    })
    .await;
    let wait_for_failures = async |count: f64| {
        until("failed backups", async || {
            (metric(&node, "tollgate_backup_failures_total").await? >= count).then_some(())
        })
        .await;
    };
    wait_for_failures(1.0).await;
    let kept = manifests(&store);
    wait_for_failures(3.0).await;
    assert_eq!(manifests(&store), kept);
    drop(node);
    fs::remove_file(store.join("volumes")).unwrap();
    fs::rename(store.join("moved"), store.join("volumes")).unwrap();

    let data = directory.path().join("data");
    let data = data.to_str().unwrap();
    let (code, output) = Process::run(&["restore", destination, "--data", data], &[PASSPHRASE]).await;
    assert!(code == 0 && output.contains("-scheduled-") && output.contains("1 copied"), "{output}");
    let restored = Gateway::with(Settings { arguments: &["--data", data], ..Settings::default() }).await;
    until("the restored ledger", async || {
        let response = restored.admin.send(&TestRequest::get("/v1/ledger")).await;
        response.text().contains("tollgate-demo").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_mistake_in_the_settings_is_an_error_at_start() {
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().to_str().unwrap();
    let short = directory.path().join("short");
    fs::write(&short, "too short").unwrap();
    let short = short.to_str().unwrap();
    let missing = format!("{store}/missing");
    #[rustfmt::skip]
    let rows: [(&[&str], &str); 7] = [
        (&["--backup-to", "s3:/bucket"],                                "s3://BUCKET"),
        (&["--backup-to", short],                                       "not a directory"),
        (&["--backup-to", store, "--backup-passphrase-file", short],    "at least 16 characters"),
        (&["--backup-to", store, "--backup-passphrase-file", &missing], "--backup-passphrase-file"),
        (&["--backup-to", store, "--backup-keep", "0"],                 "--backup-keep"),
        (&["--backup-to", store, "--backup-interval", "daily"],         "expected a duration"),
        (&["--backup-interval", "1h"],                                  "--backup-to"),
    ];
    let run: &[&str] = &["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"];
    for (mistake, words) in rows {
        let (code, output) = Process::run(&[run, mistake].concat(), &[PASSPHRASE]).await;
        assert!(code != 0 && output.contains(words), "{mistake:?}: {output}");
    }
    let (code, output) = Process::run(&[run, &["--backup-to", store]].concat(), &[]).await;
    assert!(code != 0 && output.contains("expected a passphrase"), "{output}");
}
