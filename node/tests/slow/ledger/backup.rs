//! A backup of a running cluster, and a new cluster that is restored from it.

use std::fs;
use std::path::{Path, PathBuf};

use crate::ledger::{Company, chat, eventually};
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, Process, until};

const PASSPHRASE: (&str, &str) = ("TOLLGATE_BACKUP_PASSPHRASE", "correct horse battery staple");

/// Runs a command with the passphrase, and checks its exit code and output.
async fn check(arguments: &[&str], code: i32, words: &str) {
    let (got, text) = Process::run(arguments, &[PASSPHRASE]).await;
    assert!(got == code && text.contains(words), "{arguments:?}: {got}: {text}");
}

async fn start(arguments: &[&str]) -> Gateway {
    Gateway::with(Settings { arguments, ..Settings::default() }).await
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    files
}

fn flip_a_bit(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[50] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[tokio::test]
async fn a_restored_cluster_has_the_ledger_keys_secrets_and_remaining_budgets() {
    let mut company = Company::start(&[]).await;
    for node in 0..2 {
        company.call(node, &chat("bob", "assistant"), 200).await;
    }
    eventually(company.node(0), "ledger --group-by user", "bob 2 ").await;
    eventually(company.node(0), "volume close", " 0 rows in memory").await;
    company.call(2, &chat("bob", "assistant"), 200).await;
    eventually(company.node(0), "ledger --group-by user", "bob 3 ").await;
    let left = r#"budget="default/trial",bucket="everybody",unit="requests",kind="quota"} 7"#;
    until("the balance", async || company.node(0).metrics().await.contains(left).then_some(())).await;

    // A learner has no segments, so it reads them from another node.
    company.cluster.add_learner().await;
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().join("store");
    let data = directory.path().join("data");
    let store = store.to_str().unwrap();
    let data = data.to_str().unwrap();
    check(&["backup", store, "--admin", &company.node(3).admin.address.to_string()], 0, " 0 skipped").await;
    check(&["restore", store, "--data", data], 0, " 0 skipped").await;
    check(&["restore", store, "--data", data], 1, "is not empty").await;

    // The original cluster still runs. The new nodes have no manifests and no provider keys of their own.
    let old_address = company.cluster.join_address();
    let mut first =
        start(&["--data", data, "--node", "new", "--region", "moon", "--join", old_address]).await;
    let address = first.process.announced("cluster on ").await;
    let token = format!("{data}/join-token");
    let second = start(&["--join", address.trim_end_matches(','), "--join-token-file", &token]).await;
    eventually(&second, "ledger --group-by user", "bob 3 ").await;
    for words in ["backup cluster", "restore cluster", "Budget default/trial"] {
        eventually(&second, "audit", words).await;
    }
    let request = chat("bob", "assistant");
    for node in [&first, &second].into_iter().cycle().take(7) {
        until("a response", async || (node.send(&request).await.status == 200).then_some(())).await;
    }
    until("a refusal", async || {
        let status = first.send(&request).await.status;
        assert_ne!(status, 200, "the budget is spent");
        (status == 429).then_some(())
    })
    .await;
    eventually(&first, "ledger --group-by user", "bob 10 ").await;
    eventually(&first, "volume close", " 0 rows in memory").await;
    for (node, members) in [(&first, 2), (company.node(0), 4)] {
        assert_eq!(node.admin_json("/v1/nodes").await.as_array().unwrap().len(), members);
    }

    drop((first, second));
    eventually(&start(&["--data", data]).await, "ledger --group-by user", "bob 10 ").await;
}

#[tokio::test]
async fn backups_are_incremental_and_damage_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let [own, store, data] = ["own", "store", "data"].map(|name| directory.path().join(name));
    let node = start(&["--data", own.to_str().unwrap()]).await;
    let request = chat("anybody", "tollgate-demo");
    until("a response", async || (node.send(&request).await.status == 200).then_some(())).await;
    eventually(&node, "ledger --group-by model", "tollgate-demo 1 ").await;
    eventually(&node, "volume close", " 0 rows in memory").await;
    let admin = node.admin.address.to_string();
    let backup = ["backup", store.to_str().unwrap(), "--admin", &admin];
    let restore = ["restore", store.to_str().unwrap(), "--data", data.to_str().unwrap()];

    assert!(Process::run(&backup, &[]).await.1.contains("expected a passphrase"));
    let file = own.join("join-token");
    for (destination, words) in [("s3:/bucket", "s3://BUCKET"), (file.to_str().unwrap(), "not a directory")] {
        check(&["backup", destination, "--admin", &admin], 1, words).await;
    }
    check(&restore, 1, "No such file or directory").await;
    check(&backup, 0, "1 segments, 1 copied").await;
    check(&backup, 0, "1 segments, 0 copied").await;
    let (code, text) = Process::run(&restore, &[(PASSPHRASE.0, "another long passphrase")]).await;
    assert!(code == 1 && text.contains("passphrase is wrong"), "{text}");

    let segment = files(&store.join("volumes")).remove(0);
    flip_a_bit(&segment);
    check(&restore, 1, "SHA-256 does not match").await;
    check(&[&backup[..], &["--verify"]].concat(), 0, "1 segments, 1 copied").await;

    // Without a good copy anywhere, a backup fails and adds no manifest.
    fs::remove_file(&segment).unwrap();
    flip_a_bit(&files(&own.join("ledger/volumes"))[0]);
    check(&backup, 1, "no reachable node has segment").await;
    assert_eq!(eventually(&node, "ledger --group-by user", "which is damaged").await.0, 1);
    assert_eq!(files(&store.join("manifests")).len(), 3);

    // A damaged state fails the restore, and an earlier backup can be selected.
    let states = files(&store.join("states"));
    flip_a_bit(&states[2]);
    check(&restore, 1, "states/").await;
    let earlier = ["--backup", states[0].file_name().unwrap().to_str().unwrap(), "--partial"];
    check(&[&restore[..], &earlier].concat(), 0, "0 copied, 1 skipped").await;
}

#[tokio::test]
async fn no_node_starts_after_a_failed_restore() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let node = start(&[]).await;
    let store = path("store");
    check(&["backup", &store, "--admin", &node.admin.address.to_string()], 0, " 0 skipped").await;
    fs::write(path("wrong"), "another long passphrase").unwrap();
    let mistakes: [&[&str]; 4] = [
        &[&store, "--passphrase-file", &path("wrong")],
        &[&store, "--passphrase-file", &path("missing")],
        &[&store, "--backup", "20200101T000000Z"],
        &[&path("missing")],
    ];
    for (number, mistake) in mistakes.into_iter().enumerate() {
        let data = path(&format!("data-{number}"));
        check(&[&["restore", "--data", &data], mistake].concat(), 1, "").await;
        let any = "127.0.0.1:0";
        let run = ["run", "--data", &data, "--listen", any, "--admin", any, "--cluster", any];
        check(&run, 1, "did not finish").await;
        check(&["restore", &store, "--data", &data], 0, " 0 skipped").await;
    }
}

#[tokio::test]
async fn a_restore_names_the_keys_that_a_newer_backup_has_revoked() {
    let node =
        Gateway::start("kind: Consumer\nmetadata: {name: ann}\nspec: {apiKeys: [{name: main, key: sk-ann}]}")
            .await;
    let admin = node.admin.address.to_string();
    let directory = tempfile::tempdir().unwrap();
    let [store, data] =
        ["store", "data"].map(|name| directory.path().join(name).to_str().unwrap().to_owned());
    for consumer in ["bob", "cy"] {
        check(&["key", "create", consumer, "--admin", &admin], 0, "sk-").await;
    }
    check(&["backup", &store, "--admin", &admin], 0, "wrote").await;
    let older = files(&Path::new(&store).join("states")).remove(0);
    check(&["key", "delete", "ann/main", "--admin", &admin], 0, "").await;
    check(&["delete", "consumer", "bob", "--admin", &admin], 0, "").await;
    check(&["backup", &store, "--admin", &admin], 0, "wrote").await;

    let older = older.file_name().unwrap().to_str().unwrap();
    let (code, text) =
        Process::run(&["restore", &store, "--backup", older, "--data", &data], &[PASSPHRASE]).await;
    let named = ["ann", "bob", "cy"].map(|name| text.contains(&format!("valid again: key default/{name}/")));
    assert_eq!((code, named), (0, [true, true, false]), "{text}");
}
