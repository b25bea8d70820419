//! A real Prometheus evaluates the shipped rules on real nodes. Each critical alert is silent before its fault, and fires
//! under it.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::prometheus::{Prometheus, RULES};
use tollgate_harness::skip::skip;
use tollgate_harness::small_disk::SmallDisk;
use tollgate_harness::tls::{Authority, Identity, indented};
use tollgate_harness::{Gateway, Process, until};

use super::{budget, request, serve_one, shifted_clock, start};
use crate::releases::faketime;

#[test]
fn every_critical_alert_has_a_scenario() {
    let scenarios: String = include_str!("alerts.rs").split_whitespace().collect();
    let critical = RULES.split("- alert: ").filter(|rule| rule.contains("severity: critical"));
    let mut alerts: Vec<&str> = critical.filter_map(|rule| rule.lines().next()).collect();
    assert!(alerts.contains(&"TollgateNoLeader"), "{alerts:?}");
    alerts.retain(|alert| !scenarios.contains(&format!(".fires_under(\"{alert}\",")));
    assert!(alerts.is_empty(), "no scenario causes {alerts:?}");
}

#[tokio::test]
async fn a_lost_quorum_alerts_and_a_stopped_learner_does_not() {
    let Some(prometheus) = Prometheus::start() else { return };
    let mut cluster = Cluster::start(3, GATEWAY).await;
    cluster.add_learner().await;
    prometheus.scrape(cluster.running());
    prometheus.wait_for("count(tollgate_gossip_peers == 4) == 4").await;

    cluster.stop(3).await;
    prometheus.wait_for("count(tollgate_gossip_peers == 3) == 3").await;
    prometheus.wait_until_silent("TollgateNodeMissing").await;

    let lose_two_voters = async {
        cluster.kill(1);
        cluster.kill(2);
    };
    prometheus.fires_under("TollgateNoLeader", lose_two_voters).await;
    prometheus.wait_until_firing("TollgateNodeMissing").await;
}

#[tokio::test]
async fn an_exhausted_budget_and_an_unwritable_ledger_alert() {
    let Some(prometheus) = Prometheus::start() else { return };
    let data = tempfile::tempdir().unwrap();
    let node = start(data.path(), &budget(2), &[]).await;
    prometheus.scrape([&node]);
    serve_one(&node).await;
    prometheus.wait_for(r#"tollgate_budget_forfeited{budget="default/all"} == 0"#).await;
    prometheus.fires_under("TollgateBudgetUsedUp", serve_one(&node)).await;

    node.ledger_row("tollgate-demo", 2).await;
    let admin = node.admin.address.to_string();
    let mut closing = None;
    let block_new_segments = async {
        // A segment is written to this path first.
        fs::create_dir_all(data.path().join("ledger/partial")).unwrap();
        closing = Some(Process::start(&["segment", "close"], &[("TOLLGATE_ADMIN", &admin)]));
    };
    prometheus.fires_under("TollgateLedgerNotClosing", block_new_segments).await;
    drop(closing);
}

#[tokio::test]
async fn a_disk_alerts_before_it_is_full_and_when_it_is() {
    let disk = match SmallDisk::mount() {
        Ok(disk) => disk,
        Err(reason) => return skip(&reason, "root on Linux, to mount a tmpfs"),
    };
    let Some(prometheus) = Prometheus::start() else { return };
    let node = start(&disk.path().join("data"), &budget(1_000_000), &[]).await;
    prometheus.scrape([&node]);
    serve_one(&node).await;
    prometheus.fires_under("TollgateDiskAlmostFull", async { disk.fill(64 << 20) }).await;

    // The journal fails once its last block is full.
    let write_to_a_full_disk = until("the journal to fail", async || {
        disk.fill(0);
        for _ in 0..10 {
            node.send(&request()).await;
        }
        node.metrics().await.contains("\ntollgate_journal_fails 1\n").then_some(())
    });
    prometheus.fires_under("TollgateJournalFails", write_to_a_full_disk).await;
}

/// Writes the files of the admin port's certificate, and returns a manifest whose listener has the same certificate.
fn install(directory: &Path, Identity { certificate, key }: &Identity) -> String {
    fs::write(directory.join("tls.crt"), certificate).unwrap();
    fs::write(directory.join("tls.key"), key).unwrap();
    let https = "protocol: HTTPS, tls: {certificateRefs: [{name: server}]}";
    format!(
        "{}---\nkind: Secret\ntype: kubernetes.io/tls\nmetadata: {{name: server}}\nstringData:\n  tls.crt: |\n{}  tls.key: |\n{}",
        GATEWAY.replace("protocol: HTTP", https),
        indented(certificate),
        indented(key),
    )
}

#[tokio::test]
async fn certificates_that_expire_tomorrow_alert() {
    let Some(prometheus) = Prometheus::start() else { return };
    let authority = Authority::new();
    let directory = tempfile::tempdir().unwrap();
    let manifest = install(directory.path(), &authority.sign(&["localhost"]));
    let chain = directory.path().join("tls.crt");
    let key = directory.path().join("tls.key");
    let arguments = ["--admin-tls-cert", chain.to_str().unwrap(), "--admin-tls-key", key.to_str().unwrap()];
    let node = Gateway::with(Settings { manifest: &manifest, arguments: &arguments, variables: &[] }).await;
    prometheus.scrape_with_tls(&node);
    let days_left = r#"(tollgate_certificate_expiry_timestamp_seconds{kind="cluster"} - time()) / 86400"#;
    prometheus.wait_for(&format!("{days_left} > 360 < 370")).await;

    let tomorrow = SystemTime::now() + Duration::from_hours(24);
    let install_expiring = async {
        let manifest = install(directory.path(), &authority.sign_until(&["localhost"], tomorrow));
        fs::write(node.file(), manifest).unwrap();
    };
    prometheus.fires_under("TollgateCertificateExpiring", install_expiring).await;
    for kind in ["admin", "listener"] {
        let labels = format!(r#"alertname="TollgateCertificateExpiring",alertstate="firing",kind="{kind}""#);
        prometheus.wait_for(&format!("ALERTS{{{labels}}}")).await;
    }
}

#[tokio::test]
async fn backups_that_never_succeed_or_stop_succeeding_alert() {
    let Some(prometheus) = Prometheus::start() else { return };
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().join("store");
    let destination = directory.path().join("destination");
    fs::create_dir(&store).unwrap();
    std::os::unix::fs::symlink(&store, &destination).unwrap();
    // No backup can be written while a file has the name of one of its directories.
    fs::write(store.join("states"), "").unwrap();
    let arguments = ["--backup-to", destination.to_str().unwrap(), "--backup-interval", "6s"];
    let variables = [("TOLLGATE_BACKUP_PASSPHRASE", "correct horse battery staple")];
    let node = Gateway::with(Settings { manifest: "", arguments: &arguments, variables: &variables }).await;
    prometheus.scrape([&node]);
    prometheus.wait_until_firing("TollgateBackupOverdue").await;
    prometheus.wait_until_firing("TollgateBackupFails").await;

    fs::remove_file(store.join("states")).unwrap();
    let replace_the_destination = async {
        let file = directory.path().join("file");
        fs::write(&file, "").unwrap();
        fs::rename(file, &destination).unwrap();
    };
    prometheus.fires_under("TollgateBackupOverdue", replace_the_destination).await;
}

#[tokio::test]
async fn a_node_with_a_wrong_clock_alerts() {
    let Some(faketime) = faketime() else { return skip("a clock must be set ahead", "libfaketime") };
    let Some(prometheus) = Prometheus::start() else { return };
    let mut cluster = Cluster::with_voters(2, 1, GATEWAY).await;
    prometheus.scrape(cluster.running());
    let boot_a_day_ahead = async {
        cluster.stop(1).await;
        cluster.variables =
            shifted_clock(&faketime, "+1d").map(|(name, value)| (name.into(), value.into())).into();
        cluster.restart(1).await;
        prometheus.scrape(cluster.running());
    };
    prometheus.fires_under("TollgateClockWrong", boot_a_day_ahead).await;
}

#[tokio::test]
async fn cluster_time_that_has_run_ahead_alerts() {
    let Some(faketime) = faketime() else { return skip("a clock must be set ahead", "libfaketime") };
    let Some(prometheus) = Prometheus::start() else { return };
    let data = tempfile::tempdir().unwrap();
    let manifest = budget(1_000);
    let mut node = start(data.path(), &manifest, &[]).await;
    prometheus.scrape([&node]);
    let boot_a_day_ahead_once = async {
        node.process.terminate();
        node.process.exited().await;
        node = start(data.path(), &manifest, &shifted_clock(&faketime, "+1d")).await;
        serve_one(&node).await;
        node.process.terminate();
        node.process.exited().await;
        node = start(data.path(), &manifest, &[]).await;
        prometheus.scrape([&node]);
    };
    prometheus.fires_under("TollgateClusterTimeAhead", boot_a_day_ahead_once).await;
}
