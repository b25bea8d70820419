//! Ledger retention on real nodes. The old segment comes from a run with the clock set back.

use std::path::Path;

use crate::ledger::{eventually, run_cli};
use crate::releases::faketime;
use tollgate_harness::gateway::Settings;
use tollgate_harness::skip::skip;
use tollgate_harness::{Gateway, TestRequest, until};

const BUDGET: &str =
    "kind: Budget\nmetadata: {name: trial}\nspec: {unit: requests, limit: 3, window: {lifetime: true}}\n";

async fn start(data: &Path, more: &[&str], variables: &[(&str, &str)]) -> Gateway {
    let arguments = [&["--data", data.to_str().unwrap()][..], more].concat();
    Gateway::with(Settings { manifest: BUDGET, arguments: &arguments, variables }).await
}

async fn stop(mut node: Gateway) {
    node.process.terminate();
    node.process.exited().await;
}

/// Sends one request and writes its row to a segment. `requests` is the ledger's total afterwards.
async fn add_segment(node: &Gateway, requests: u64) {
    let request = TestRequest::chat("tollgate-demo").with("max_tokens", 1);
    until("a response", async || (node.send(&request).await.status == 200).then_some(())).await;
    eventually(node, "ledger --group-by model", &format!("tollgate-demo {requests} ")).await;
    eventually(node, "volume close", " 0 rows in memory").await;
}

async fn wait_for_files(data: &Path, segments: usize) {
    let count = |directory: &str| std::fs::read_dir(data.join(directory)).map_or(0, Iterator::count);
    until(&format!("{segments} segments with their summaries and checksums"), async || {
        (count("ledger/volumes") == segments && count("ledger/summaries") == 2 * segments).then_some(())
    })
    .await;
}

#[tokio::test]
async fn expired_segments_leave_queries_and_the_disk_of_a_node_that_was_away() {
    let Some(faketime) = faketime() else {
        return skip("an old segment needs a clock that is set back", "libfaketime");
    };
    let past = [
        ("LD_PRELOAD", faketime.to_str().unwrap()),
        ("FAKETIME", "-20d"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let directory = tempfile::tempdir().unwrap();
    let one = directory.path().join("one");
    let two = directory.path().join("two");
    let first = start(&one, &[], &past).await;
    add_segment(&first, 1).await;
    stop(first).await;

    let mut first = start(&one, &[], &[]).await;
    add_segment(&first, 2).await;
    let address = first.process.announced("cluster on ").await;
    let token = one.join("join-token");
    let join = ["--join", address.trim_end_matches(','), "--join-token-file", token.to_str().unwrap()];
    let second = start(&two, &join, &[]).await;
    wait_for_files(&two, 2).await;
    stop(second).await;

    for (command, code, words) in [
        ("volume retention 10", 1, "such as 400d"),
        ("volume retention 1d --confirm", 1, "7 to 36500 days"),
        ("volume retention 10d", 1, "1 segments with 1 rows now"),
        ("volume list", 0, "retention forever, 0 segments expired"),
        ("volume retention 10d --confirm", 0, "retention 10d, 1 segments expired"),
        ("volume retention 15d", 0, "retention 15d, 1 segments expired"),
        ("ledger --group-by model", 0, "tollgate-demo 1 "),
        ("ledger --csv", 0, "retention has deleted it"),
        ("audit retention", 0, "forever to 10d"),
    ] {
        let (got, text) = run_cli(&first, command).await;
        assert!(got == code && text.contains(words), "{command}: {text}");
    }
    assert!(!run_cli(&first, "ledger --since 5d").await.1.contains("retention"));

    let _second = start(&two, &join, &[]).await;
    wait_for_files(&two, 1).await;
    add_segment(&first, 2).await;
    wait_for_files(&one, 2).await;
    until("the end of the budget, which still counts the expired request", async || {
        let status = first.send(&TestRequest::chat("tollgate-demo")).await.status;
        assert_ne!(status, 200);
        (status == 429).then_some(())
    })
    .await;
}
