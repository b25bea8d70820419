//! A path after `-f` that cannot be read deletes nothing, and locks nobody out.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use tempfile::TempDir;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, TestRequest, until};

/// Creates a directory with `conf/routes.yaml`, which defines the model `kept`. No test calls the backend.
fn workplace() -> TempDir {
    let work = tempfile::tempdir().unwrap();
    let routes = GATEWAY.to_owned()
        + &openai("one", "127.0.0.1:9")
        + &route("all", "", &rule("kept", "{name: one}", ""));
    fs::create_dir(work.path().join("conf")).unwrap();
    fs::create_dir(work.path().join("other")).unwrap();
    fs::write(work.path().join("conf/routes.yaml"), routes).unwrap();
    work
}

async fn start(work: &Path, paths: &[&str]) -> Gateway {
    let mut options = vec![format!("--data={}", work.join("data").display())];
    options.extend(paths.iter().map(|path| format!("-f{}", work.join(path).display())));
    let arguments: Vec<&str> = options.iter().map(String::as_str).collect();
    Gateway::with(Settings { arguments: &arguments, ..Settings::default() }).await
}

async fn stop(mut node: Gateway) {
    node.process.terminate();
    node.process.exited().await;
}

async fn lists_model(node: &Gateway, key: &str) -> bool {
    node.send(&TestRequest::get("/v1/models").header("x-api-key", key)).await.text().contains("kept")
}

fn consumer(name: &str) -> String {
    format!("---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{apiKeys: [{{key: sk-{name}}}]}}\n")
}

#[tokio::test]
async fn a_restart_with_a_wrong_path_keeps_serving_anonymous_clients() {
    let directory = workplace();
    let work = directory.path();
    fs::write(work.join("latin1.yaml"), b"a: M\xFCll\n").unwrap();
    fs::write(work.join("broken.yaml"), "rules: [}\n").unwrap();
    fs::write(work.join("empty.yaml"), "").unwrap();
    fs::write(work.join("app.yaml"), "{apiVersion: apps/v1, kind: Deployment, metadata: {name: app}}")
        .unwrap();
    symlink("nowhere", work.join("link.yaml")).unwrap();
    #[rustfmt::skip]
    let restarts = [
        ("conf/routes.yaml", "the first start"),
        ("conf/ruotes.yaml", "a mistyped file"),
        ("cnof",             "a mistyped directory"),
        ("other",            "a mistyped directory that exists"),
        ("latin1.yaml",      "an unreadable file"),
        ("broken.yaml",      "a file that cannot be parsed"),
        ("empty.yaml",       "an empty file"),
        ("app.yaml",         "another application's manifests"),
        ("link.yaml",        "a dangling link"),
        ("conf",             "the corrected path"),
    ];
    for (path, why) in restarts {
        let node = start(work, &[path]).await;
        assert!(lists_model(&node, "none").await, "{why}");
        stop(node).await;
    }
}

#[tokio::test]
async fn other_files_still_add_and_revoke_keys_beside_a_mistyped_path() {
    let directory = workplace();
    let work = directory.path();
    fs::write(work.join("other/a.yaml"), consumer("ann")).unwrap();
    fs::write(work.join("other/b.yaml"), consumer("bob")).unwrap();
    stop(start(work, &["conf", "other"]).await).await;

    let node = start(work, &["cnof", "other"]).await;
    assert!(lists_model(&node, "sk-ann").await);
    fs::remove_file(work.join("other/b.yaml")).unwrap();
    fs::write(work.join("other/a.yaml"), consumer("cy")).unwrap();
    until("the new key to work", async || lists_model(&node, "sk-cy").await.then_some(())).await;
    assert!(!lists_model(&node, "sk-ann").await, "the key was removed from its file");
    assert!(!lists_model(&node, "sk-bob").await, "the key's file was deleted");
    stop(node).await;

    let node = start(work, &["other"]).await;
    assert!(!lists_model(&node, "sk-cy").await, "leaving a path out still deletes its resources");
}

#[tokio::test]
async fn a_dangling_link_in_a_directory_keeps_its_resources_until_it_is_removed() {
    let directory = workplace();
    let work = directory.path();
    symlink("../conf/routes.yaml", work.join("other/routes.yaml")).unwrap();
    symlink("an editor's lock", work.join("other/.#routes.yaml")).unwrap();
    stop(start(work, &["other"]).await).await;

    fs::remove_file(work.join("conf/routes.yaml")).unwrap();
    let node = start(work, &["other"]).await;
    assert!(lists_model(&node, "none").await);
    fs::remove_file(work.join("other/routes.yaml")).unwrap();
    until("the route to be deleted", async || (!lists_model(&node, "none").await).then_some(())).await;
}
