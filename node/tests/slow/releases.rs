//! Data directories that released versions wrote still open, with their configuration, secrets, ledger and budget balances.
//! `testdata/releases/record` writes the archives.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use futures_util::future::join_all;
use serde_json::Value;
use tollgate_harness::gateway::Settings;
use tollgate_harness::skip::skip;
use tollgate_harness::{Gateway, Process, TestRequest, until};

/// The budget in `manifest.yaml`, in requests.
const LIMIT: u64 = 24;
/// How many of them `record` spent.
const SPENT: u64 = 8;

/// Releases run sequentially, because all archives store the same cluster addresses.
#[tokio::test]
async fn data_directories_of_every_release_open() {
    let Some(faketime) = faketime() else {
        return skip("the stored certificates expire, so the clock must be set back", "libfaketime");
    };
    let mut provider = Process::start(&["simulate-provider", "--listen", "127.0.0.1:19100"], &[]);
    provider.announced("listening on ").await;
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/releases");
    for commit in fs::read_to_string(releases.join("commits.txt")).unwrap().lines() {
        println!("release {commit}");
        let directory = tempfile::tempdir().unwrap();
        let archive = releases.join(format!("{commit}.tar.gz"));
        assert!(
            Command::new("tar").arg("-xzf").arg(archive).current_dir(&directory).status().unwrap().success()
        );
        let nodes = join_all((0..4).map(|index| start(directory.path(), index, &faketime))).await;
        check_ledger(&nodes, directory.path()).await;
        check_budget(&nodes).await;
    }
}

pub(crate) fn faketime() -> Option<PathBuf> {
    if let Some(library) = std::env::var_os("TOLLGATE_TEST_FAKETIME") {
        let library = PathBuf::from(library);
        return library.exists().then_some(library);
    }
    let per_architecture = fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path());
    let directories = per_architecture.chain(["/usr/lib", "/usr/lib64"].map(PathBuf::from));
    directories
        .map(|directory| directory.join("faketime/libfaketimeMT.so.1"))
        .find(|library| library.exists())
}

/// Starts a node without any manifest, with its wall clock a minute after the recording.
async fn start(directory: &Path, index: usize, faketime: &Path) -> Gateway {
    let recorded_at: i64 = fs::read_to_string(directory.join("recorded-at")).unwrap().trim().parse().unwrap();
    let offset = format!("{:+}", recorded_at + 60 - jiff::Timestamp::now().as_second());
    let variables = [
        ("LD_PRELOAD", faketime.to_str().unwrap()),
        ("FAKETIME", &offset),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let name = format!("node-{index}");
    let address = format!("127.0.0.1:1900{index}");
    let data = directory.join(&name);
    let region = if index == 0 { "eu" } else { "us" };
    let mut arguments = vec!["--data", data.to_str().unwrap(), "--node", &name, "--cluster", &address];
    arguments.extend(["--region", region, "--voters", "1"]);
    Gateway::with(Settings { arguments: &arguments, variables: &variables, ..Settings::default() }).await
}

/// Every node reports what the release reported.
async fn check_ledger(nodes: &[Gateway], directory: &Path) {
    let recorded: Value = serde_json::from_slice(&fs::read(directory.join("ledger.json")).unwrap()).unwrap();
    for node in nodes {
        let ledger = until("the ledger", async || {
            let response = node.admin.send(&TestRequest::get("/v1/ledger")).await;
            (response.status == 200).then(|| response.json())
        })
        .await;
        for field in ["model", "requests", "usage/input", "usage/output", "usage/total", "cost_nano_usd"] {
            let pointer = format!("/rows/0/{field}");
            assert_eq!(ledger.pointer(&pointer), Some(recorded.pointer(&pointer).expect(field)), "{field}");
        }
    }
}

/// The regional group serves, and exactly the rest of the budget can be spent.
async fn check_budget(nodes: &[Gateway]) {
    until("leases from the regional group", async || {
        (nodes[3].admin_json("/v1/status").await["cluster"]["wallet"]["from"] == "region").then_some(())
    })
    .await;
    let request = TestRequest::chat("gpt-5").header("authorization", "Bearer abc");
    for (number, node) in (SPENT..LIMIT).zip(nodes.iter().cycle()) {
        until(&format!("request {number}"), async || (node.send(&request).await.status == 200).then_some(()))
            .await;
    }
    for node in nodes {
        until("a refusal", async || {
            let status = node.send(&request).await.status;
            assert_ne!(status, 200, "the budget is spent");
            (status == 429).then_some(())
        })
        .await;
    }
    assert_eq!(nodes[0].ledger_row("gpt-5", LIMIT).await["requests"], LIMIT);
}
