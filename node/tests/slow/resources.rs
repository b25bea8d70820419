//! Resources in the cluster's store are applied from the CLI, served on every node and kept across restarts. Their
//! secrets are never shown.

use std::fs;
use std::path::Path;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Client, Gateway, MockProvider, Process, TestRequest, until};

const KEY: &str = "key-of-the-backend";

/// Defines one model, `model`, whose upstream name is `upstream_model`.
fn manifest(mock_provider: &MockProvider, upstream_model: &str) -> String {
    let backends = format!("{{name: one, modelNameOverride: \"{upstream_model}\"}}");
    GATEWAY.to_owned()
        + &openai("one", &mock_provider.address())
        + &route("all", "", &rule("model", &backends, ""))
}

async fn tollgate(gateway: &Client, arguments: &[&str]) -> (i32, String) {
    let url = format!("http://{}", gateway.address);
    let arguments: Vec<&str> = arguments.iter().copied().chain(["--admin", &url]).collect();
    Process::run(&arguments, &[("CALLED", "from-a-variable")]).await
}

async fn wait_for_listing(client: &Client, model: &str, is_listed: bool) {
    until(model, async || {
        let response = client.send(&TestRequest::get("/v1/models")).await;
        (response.text().contains(model) == is_listed).then_some(())
    })
    .await;
}

/// Returns whether any file under `directory` contains `bytes`.
fn is_in_files(directory: &Path, bytes: &[u8]) -> bool {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return is_in_files(&path, bytes);
        }
        fs::read(path).unwrap_or_default().windows(bytes.len()).any(|window| window == bytes)
    })
}

#[tokio::test]
async fn applied_resources_are_served_on_every_node() {
    let mock_provider = MockProvider::start(&[]).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("all.yaml");
    fs::write(&file, manifest(&mock_provider, "${CALLED}")).unwrap();
    let file = file.to_str().unwrap();
    let data = directory.path().join("data");
    let variables = [("TOLLGATE_DATA", data.to_str().unwrap())];

    let mut first = Gateway::with(Settings { variables: &variables, ..Settings::default() }).await;
    wait_for_listing(&first.client, "tollgate-demo", true).await;
    let token = fs::read_to_string(data.join("join-token")).unwrap();
    let cluster = first.process.announced("cluster on ").await;
    let cluster = cluster.trim_end_matches(',');
    let joining = [("TOLLGATE_JOIN_TOKEN", token.trim())];
    let join = ["--join", cluster];
    let second =
        Gateway::with(Settings { arguments: &join, variables: &joining, ..Settings::default() }).await;

    let (code, output) = tollgate(&first.admin, &["apply", "-f", file, "--dry-run"]).await;
    assert!(code == 0 && output.contains("AIGatewayRoute default/all created (dry run)"), "{output}");
    wait_for_listing(&first.client, "tollgate-demo", true).await;
    let (code, output) = tollgate(&first.admin, &["apply", "-f", file]).await;
    assert!(code == 0 && output.contains("AIGatewayRoute default/all created"), "{output}");
    // Check before any request, because the ledger then records the upstream model name.
    assert!(!is_in_files(&data, b"from-a-variable"));
    // The change takes effect immediately on this node and soon on the other. It replaces the default routes from the
    // environment.
    first.send(&TestRequest::chat("model")).await.expect(200);
    assert_eq!(mock_provider.model("from-a-variable").await["requests"], 1);
    wait_for_listing(&second.client, "tollgate-demo", false).await;
    second.send(&TestRequest::chat("model")).await.expect(200);
    let (code, output) = tollgate(&second.admin, &["apply", "-f", file]).await;
    assert!(code == 0 && output.contains("AIGatewayRoute default/all unchanged"), "{output}");

    // No secret is displayed or stored on disk in clear text.
    for arguments in [["get", "secret", "one", "-o", "yaml"], ["get", "secret", "one", "-o", "json"]] {
        let (code, output) = tollgate(&second.admin, &arguments).await;
        assert!(code == 0 && output.contains("REDACTED") && !output.contains(KEY), "{output}");
    }
    let (_, output) = tollgate(&second.admin, &["get", "aigatewayroutes", "-o", "yaml"]).await;
    assert!(output.contains("${CALLED}") && !output.contains("from-a-variable"), "{output}");
    assert!(!is_in_files(&data, KEY.as_bytes()));
    assert!(is_in_files(&data, b"AIGatewayRoute"), "the search must cover the store's files");
    assert!(!first.process.output().contains(KEY));

    // A deletion on one node applies to all.
    let (code, output) = tollgate(&second.admin, &["delete", "aigatewayroute", "all"]).await;
    assert!(code == 0 && output.contains("AIGatewayRoute default/all deleted"), "{output}");
    wait_for_listing(&first.client, "\"model\"", false).await;
    let (code, output) = tollgate(&first.admin, &["get", "aigatewayroute", "all"]).await;
    assert!(code == 1 && output.contains("there is no"), "{output}");
    drop(second);
}

#[tokio::test]
async fn applying_only_a_budget_keeps_the_default_routes() {
    let gateway = Gateway::with(Settings::default()).await;
    let request = TestRequest::chat("tollgate-demo").with("max_tokens", 8);
    gateway.send(&request).await.expect(200);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("budget.yaml");
    let budget = "apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {name: all}\n\
                  spec: {unit: requests, limit: 2, window: {lifetime: true}, enforcement: strict}\n";
    fs::write(&file, budget).unwrap();
    let (code, output) = tollgate(&gateway.admin, &["apply", "-f", file.to_str().unwrap()]).await;
    assert_eq!(code, 0, "{output}");
    let refused = until("the budget to be spent", async || {
        let response = gateway.send(&request).await;
        (response.status != 200).then_some(response)
    })
    .await;
    assert!(refused.status == 429 && refused.text().contains("Budget default/all"), "{refused:?}");
}

#[tokio::test]
async fn a_restarted_node_serves_the_stored_configuration() {
    let mock_provider = MockProvider::start(&[]).await;
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let variables = [("TOLLGATE_DATA", data.to_str().unwrap())];
    let text = manifest(&mock_provider, "first");
    let settings = Settings { manifest: &text, variables: &variables, ..Settings::default() };
    let mut gateway = Gateway::with(settings).await;
    gateway.send(&TestRequest::chat("model")).await.expect(200);
    // An invalid version does not replace the last good one, even after a restart.
    fs::write(gateway.file(), text.replace("name: one, model", "name: absent, model")).unwrap();
    until("the problem", async || {
        let status = gateway.admin_json("/v1/resources/AIGatewayRoute/default/all").await;
        (status["status"] == "rejected: the last good version serves").then_some(())
    })
    .await;
    gateway.process.terminate();
    gateway.process.exited().await;

    let gateway = Gateway::with(Settings { variables: &variables, ..Settings::default() }).await;
    gateway.send(&TestRequest::chat("model")).await.expect(200);
    assert_eq!(mock_provider.model("first").await["requests"], 2);
    let shown = gateway.admin_json("/v1/resources/AIGatewayRoute/default/all").await;
    assert_eq!(
        (&shown["source"], shown["problems"].as_array().unwrap().len()),
        (&"files".into(), 1),
        "{shown}"
    );
    assert!(shown["problems"][0]["at"]["line"].as_u64().unwrap() > 1, "{shown}");
}

#[tokio::test]
async fn rejected_changes_have_no_effect_and_report_the_cause() {
    let mock_provider = MockProvider::start(&[]).await;
    let text = manifest(&mock_provider, "first");
    let gateway = Gateway::start(&text).await;
    let yaml = |request: TestRequest| request.header("content-type", "application/yaml");
    let put = |text: &str| TestRequest::post("/v1/resources", text.to_owned());
    let map =
        |name: &str| format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{a: b}}\n");
    let dangling = route("new", "", &rule("other", "{name: absent}", ""));
    let conflicting = openai("one", "127.0.0.1:1");
    #[rustfmt::skip]
    let rows = [
        // request                                    status  expected text
        (yaml(put(&(map("m") + &dangling))),          422,    "absent"),
        (yaml(put(&(map("m") + "---\n" + &conflicting))),   422,    "existing resource from files ("),
        (yaml(put("kind: [")),                        422,    "expected valid YAML"),
        (yaml(put("# nothing\n")),                    400,    "at least one resource"),
        (put(&map("m")).header("content-type", ""),   415,    "application/yaml"),
        (put(&map("m")).header("content-type", "text/plain"), 415, "text/plain"),
        (TestRequest::get("/v1/resources/secret/default/absent"), 404, "there is no"),
        (TestRequest::get("/v1/resources?kin=secret"),        400,    "`kin`"),
    ];
    for (request, status, word) in rows {
        let response = gateway.admin.send(&request).await;
        assert!(response.status == status && response.text().contains(word), "{word}: {response:?}");
    }
    let all = gateway.admin_json("/v1/resources").await;
    assert!(!all.to_string().contains("\"m\"") && !all.to_string().contains(KEY), "{all}");
    gateway.admin.send(&yaml(put(&map("m")))).await.expect(200);
    assert_eq!(gateway.admin_json("/v1/resources?kind=configmaps").await["resources"][0]["name"], "m");

    // CLI commands report these failures in their exit code.
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.yaml");
    fs::write(&file, map("n") + "---\n" + &dangling).unwrap();
    let (code, output) = tollgate(&gateway.admin, &["apply", "-f", file.to_str().unwrap()]).await;
    assert!(code == 1 && output.contains("a.yaml:") && output.contains("absent"), "{output}");
    let (code, output) = tollgate(&gateway.admin, &["delete", "secret", "one"]).await;
    assert!(code == 1 && output.contains("at its source, files"), "{output}");
    let nowhere = ["get", "secrets", "--admin", "http://127.0.0.1:1"];
    let (code, output) = Process::run(&nowhere, &[]).await;
    assert!(code == 1 && output.contains("is a node running there?"), "{output}");
}

/// A key revoked through one node is refused on all nodes, while other keys stay valid.
#[tokio::test]
async fn a_revoked_key_is_refused_everywhere() {
    let mock_provider = MockProvider::start(&[]).await;
    let cluster = Cluster::start(3, "").await;
    let nodes: Vec<&Gateway> = cluster.running().collect();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("all.yaml");
    let consumer = |name: &str, keys: &str| {
        format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{one: sk-{name}-1, two: sk-{name}-2}}\n\
             ---\napiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{apiKeys: [{keys}]}}\n"
        )
    };
    let key = |of: &str, key: &str| format!("{{name: {key}, secretRef: {{name: {of}, key: {key}}}}}");
    let both = key("alice", "one") + ", " + &key("alice", "two");
    let bob = consumer("bob", &key("bob", "one"));
    let apply = async |node: &Gateway, keys: &str| {
        fs::write(&file, manifest(&mock_provider, "called") + &consumer("alice", keys) + &bob).unwrap();
        let (code, output) = tollgate(&node.admin, &["apply", "-f", file.to_str().unwrap()]).await;
        assert_eq!(code, 0, "{output}");
    };
    let status = async |node: &Gateway, key: &str| {
        node.send(&TestRequest::chat("model").header("authorization", &format!("Bearer {key}"))).await.status
    };
    apply(nodes[0], &both).await;
    for node in &nodes {
        until("the key to be good", async || (status(node, "sk-alice-1").await == 200).then_some(())).await;
    }
    apply(nodes[1], &key("alice", "two")).await;
    assert_eq!(status(nodes[1], "sk-alice-1").await, 401, "immediately on the node that applied it");
    for node in &nodes {
        until("the key to be bad", async || (status(node, "sk-alice-1").await == 401).then_some(())).await;
        assert_eq!(status(node, "sk-alice-2").await, 200, "the same consumer's other key");
        assert_eq!(status(node, "sk-bob-1").await, 200, "another consumer's key");
    }
}
