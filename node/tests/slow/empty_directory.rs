//! What a node whose configuration directory is empty deletes from its cluster.

use std::fs;

use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, until};

const ALICE: &str = "kind: Consumer\nmetadata: {name: alice}\nspec: {apiKeys: [{key: sk-alice}]}\n";

async fn has_alice(node: &Gateway) -> bool {
    node.admin_json("/v1/resources").await.to_string().contains("alice")
}

async fn stop(mut node: Gateway) {
    node.process.terminate();
    node.process.exited().await;
}

#[tokio::test]
async fn a_node_deletes_resources_only_if_it_has_had_files() {
    let work = tempfile::tempdir().unwrap();
    let [first_data, data, files] = ["first", "second", "files"].map(|name| work.path().join(name));
    let arguments = &["--cluster", "127.0.0.1:0", "--data", first_data.to_str().unwrap()];
    let mut first = Gateway::with(Settings { manifest: ALICE, arguments, ..Settings::default() }).await;
    let address = first.process.announced("cluster on ").await.trim_end_matches(',').to_owned();
    let token = first_data.join("join-token");
    let mut arguments =
        vec!["--cluster", "127.0.0.1:0", "--node", "second", "--data", data.to_str().unwrap()];
    arguments.extend(["--join", &address, "--join-token-file", token.to_str().unwrap()]);
    arguments.extend(["-f", files.to_str().unwrap()]);
    let start = || Gateway::with(Settings { arguments: &arguments, ..Settings::default() });

    // A node has stored its files by the time it serves.
    fs::create_dir(&files).unwrap();
    let second = start().await;
    assert!(has_alice(&second).await, "after a join");
    stop(second).await;
    fs::write(files.join("all.yaml"), "# Nothing yet.\n---\n").unwrap();
    let second = start().await;
    assert!(has_alice(&second).await, "after a restart with only comments");
    stop(second).await;

    fs::write(files.join("all.yaml"), ALICE).unwrap();
    stop(start().await).await;
    fs::remove_file(files.join("all.yaml")).unwrap();
    let second = start().await;
    until("the deletion of a file to take effect", async || (!has_alice(&second).await).then_some(())).await;
}
