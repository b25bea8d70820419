//! A person disappears from the ledger and the incidents of all nodes, and the totals stay.

use std::fs;
use std::path::Path;

use crate::ledger::{Company, chat, eventually, run_cli};
use tollgate_harness::until;

const TOTALS: &str = "ledger --group-by team,model --csv";
const CALLERS: &str = "ledger --group-by consumer,key,user";

fn contents(directory: &Path) -> Vec<Vec<u8>> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut all: Vec<_> = files.filter_map(|file| fs::read(file.path()).ok()).collect();
    all.sort();
    all
}

/// Parquet stores the smallest and the largest value of a column uncompressed.
fn names_bob(directory: &Path) -> bool {
    contents(directory).iter().any(|bytes| bytes.windows(11).any(|part| part == b"default/bob"))
}

#[tokio::test]
async fn a_person_is_pseudonymized_on_all_nodes_and_the_totals_stay() {
    let export = tempfile::tempdir().unwrap();
    let mut company = Company::start(&[("TOLLGATE_LEDGER_EXPORT", export.path().to_str().unwrap())]).await;
    company.call(0, &chat("alice", "assistant"), 200).await;
    company.call(0, &chat("bob", "assistant"), 200).await;
    eventually(company.node(0), "ledger --group-by organization", "acme 2 ").await;
    eventually(company.node(0), "volume close", " 0 rows in memory").await;
    for index in 0..3 {
        company.call(index, &chat("bob", "assistant"), 200).await;
        company.call(index, &chat("bob", "absent"), 404).await;
    }
    eventually(company.node(0), CALLERS, "default/bob laptop bob 4 ").await;
    let (_, totals) = run_cli(company.node(0), TOTALS).await;
    let (code, text) = eventually(company.node(1), "pseudonymize bob", "Would change 2 ledger rows").await;
    assert!(code == 0 && text.contains("default/bob"), "{text}");
    assert!(
        run_cli(company.node(0), CALLERS).await.1.contains("default/bob"),
        "nothing changes without --confirm"
    );

    let leader = company.cluster.leader().await;
    let down = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let directories =
        |index| ["ledger/volumes", "incidents"].map(|name| company.cluster.data(index).join(name));
    let directories = [0, 1, 2].map(directories);
    let down_names_bob = || directories[down].each_ref().map(|directory| names_bob(directory));
    until("the first segment and the incident", async || (down_names_bob() == [true; 2]).then_some(())).await;
    company.cluster.kill(down);
    let (code, text) = eventually(company.node(other), "pseudonymize bob --confirm", "Changed").await;
    for words in
        ["2 ledger rows in 2 segments, and 2 incidents", &format!("files of node node-{down}"), "backups"]
    {
        assert!(code == 1 && text.contains(words), "{words}: {text}");
    }
    assert!(
        names_bob(&directories[down][1]) && !directories[leader].iter().any(|directory| names_bob(directory))
    );

    company.cluster.restart(down).await;
    until("the node to catch up by itself", async || (down_names_bob() == [false; 2]).then_some(())).await;
    let (code, text) = eventually(company.node(leader), "pseudonymize bob --confirm", "Changed").await;
    assert!(code == 0 && text.contains("0 ledger rows in 0 segments, and 0 incidents"), "{text}");
    for (node, directories) in company.cluster.running().zip(&directories) {
        assert!(!directories.iter().any(|directory| names_bob(directory)));
        eventually(node, TOTALS, &totals).await;
        let (_, callers) = eventually(node, CALLERS, "default/alice laptop alice 1 ").await;
        assert!(!callers.contains("bob") && callers.matches("pseudonym-").count() == 3, "{callers}");
    }
    let (_, incidents) = run_cli(company.node(0), "explain --team chat").await;
    assert_eq!(incidents.matches("consumer: default/pseudonym-").count(), 3, "{incidents}");
    let (_, audit) = run_cli(company.node(0), "audit person").await;
    assert!(audit.contains("pseudonym-") && !audit.contains("bob"), "{audit}");
    until("an export that has each row once", async || {
        (contents(export.path()) == contents(&directories[leader][0])).then_some(())
    })
    .await;
}
