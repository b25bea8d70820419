//! Ledger queries return the same results from memory and from segments, on every node, even if files are lost or
//! damaged.

use std::fs;
use std::time::Duration;

use crate::ledger::{Company, chat, eventually};
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{Gateway, until};

const BY_TAG: &str = "ledger --group-by team,tag:app --csv";

async fn check_queries(node: &Gateway) {
    #[rustfmt::skip]
    let rows = [
        ("--consumer alice --group-by key",                   0, "default/alice laptop 2 "),
        ("--team se* --group-by organization,user,route",     0, "acme alice default/chat 2 "),
        ("--model shaky --group-by served-model,backend",     0, "default/openai gpt-5-mini 1 "),
        ("--tag env=prod --since 2d --group-by team --top 1", 0, "USD\nsearch 2 "),
        ("--group-by tag:app --csv",                          0, ",'=1+1"),
        ("--consumer alice --until 2020-01",                  0, "REQUESTS"),
        ("--consumer Alice",                                  1, "did you mean `default/alice`?"),
        ("--tag app=nope --csv",                              1, "no tag:app matches `nope`"),
        ("--group-by hour --tz Asia/Kolkata",                 0, ":30+05:30"),
    ];
    for (options, code, words) in rows {
        assert_eq!(eventually(node, &format!("ledger {options}"), words).await.0, code, "{options}");
    }
}

#[tokio::test]
async fn segments_are_queryable_on_every_node_and_survive_file_loss() {
    let export = tempfile::tempdir().unwrap();
    let directory = export.path().to_str().unwrap();
    let mut company = Company::start(&[("TOLLGATE_LEDGER_EXPORT", directory)]).await;
    company.call(0, &chat("alice", "assistant").header("x-app", "=1+1"), 200).await;
    company.call(0, &chat("alice", "assistant").header("x-app", "mail"), 200).await;
    company.call(1, &chat("bob", "shaky"), 200).await;
    check_queries(company.node(2)).await;
    eventually(company.node(1), "volume close", " 0 rows in memory").await;
    check_queries(company.node(2)).await;

    // A late row is added next to the closed one, and a new leader closes it while the old leader is down.
    company.call(1, &chat("bob", "assistant"), 200).await;
    let (_, csv) = eventually(company.node(2), BY_TAG, ",chat,,,,,,2,").await;
    let lost = company.cluster.leader().await;
    let other = (lost + 1) % 3;
    company.cluster.kill(lost);
    eventually(company.node(other), "volume close", " 0 rows in memory").await;
    let _it_may_have_none_yet = fs::remove_dir_all(company.cluster.data(lost).join("ledger"));
    company.cluster.restart(lost).await;
    for node in company.cluster.running() {
        eventually(node, BY_TAG, &csv).await;
    }

    let file = fs::read_dir(company.cluster.data(other).join("ledger/volumes"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    let complete = fs::read(&file).unwrap();
    let mut flipped = complete.clone();
    flipped[complete.len() - 20] ^= 4; // In the footer, which every query reads.
    for damaged in [&complete[..complete.len() / 2], &flipped[..]] {
        fs::write(&file, damaged).unwrap();
        eventually(company.node(other), "ledger --group-by user", "bob 2 ").await;
        assert!(fs::read(&file).unwrap() == complete, "a damaged file is fetched again");
    }
    assert!(!company.node(other).metrics().await.contains("tollgate_ledger_files_damaged_total 0"));

    until("the export", async || {
        let listed = company.node(other).admin_json("/v1/volumes").await;
        (listed["exported"] == listed["volumes"].as_array()?.len()).then_some(())
    })
    .await;
    let script = Script {
        name: "volumes.py",
        environment: &[("FOLDER", directory), ("CSV", &csv)],
        timeout: Duration::from_mins(2),
    };
    match Venv::prepare("duckdb") {
        Ok(venv) => drop(venv.run(&script).unwrap()),
        Err(why) => skip(&why, PYTHON),
    }
}

#[tokio::test]
async fn a_learner_fetches_on_demand_and_reports_missing_segments() {
    let mut company = Company::start(&[]).await;
    company.call(0, &chat("alice", "assistant"), 200).await;
    eventually(company.node(0), "ledger --group-by team", "search 1 ").await;
    eventually(company.node(0), "volume close", " 0 rows in memory").await;
    company.cluster.add_learner().await;
    for node in company.cluster.running() {
        eventually(node, "ledger --group-by team", "search 1 ").await;
    }
    (0..3).for_each(|index| company.cluster.kill(index));
    let segments = company.cluster.data(3).join("ledger/volumes");
    let backup = company.cluster.data(3).join("backup");
    let (code, refusal) = eventually(company.node(3), "node leave", "no other node has more than 0").await;
    assert_eq!(code, 1);
    assert!(refusal.contains("does not respond: node-"), "{refusal}");
    fs::rename(&segments, &backup).unwrap();
    let (complete, partial) = tokio::join!(
        eventually(company.node(3), "ledger --replica", "lacks 1 segments"),
        eventually(company.node(3), "ledger --replica --partial", "1 segments are excluded"),
    );
    assert_eq!((complete.0, partial.0), (1, 0));
    fs::rename(&backup, &segments).unwrap();
    eventually(company.node(3), "ledger --replica --group-by team", "search 1 ").await;
}
