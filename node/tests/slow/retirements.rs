//! Announcements of models that shut down, and the import of rules and shutdown dates. All dates are relative to today.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route};
use tollgate_harness::stub::{self, StubServer};
use tollgate_harness::{Gateway, Process, TestRequest, until};

const RULES: &str = "  - {models: [soon], backendRefs: [{name: openai, model: acme-1}]}
  - {models: [later], backendRefs: [{name: openai, model: acme-2}]}
  - {models: [tuned], backendRefs: [{name: openai, model: 'ft:acme-5:org::id'}]}
  - {models: [alias], backendRefs: [{name: openai, model: gpt-9-sol}]}
  - {models: ['acme-*'], backendRefs: [{name: openai}]}
";
const CALLERS: &str = "---
kind: Consumer
metadata: {name: alice}
spec: {team: search, apiKeys: [{key: key-of-alice}]}
---
kind: Consumer
metadata: {name: bob}
spec: {team: billing, apiKeys: [{key: key-of-bob}]}
";

fn in_days(days: i64) -> String {
    let then = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(days * 24);
    then.strftime("%F").to_string()
}

/// A server that keeps the bodies that it receives.
async fn recorder() -> (StubServer, Arc<Mutex<Vec<Value>>>) {
    let bodies = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&bodies);
    let server = StubServer::start(move |request| {
        shared.lock().extend(serde_json::from_str::<Value>(&request.body));
        (200, stub::chat())
    });
    (server.await, bodies)
}

fn manifest(provider: &StubServer) -> String {
    GATEWAY.to_owned() + &openai("openai", &provider.address.to_string()) + &route("all", "", RULES) + CALLERS
}

async fn run_cli(node: &Gateway, arguments: &[&str]) -> (i32, String) {
    Process::run(arguments, &[("TOLLGATE_ADMIN", node.admin.address.to_string().as_str())]).await
}

async fn ask(node: &Gateway, consumer: &str, request: TestRequest) {
    node.send(&request.header("authorization", &format!("Bearer key-of-{consumer}"))).await.expect(200);
}

#[tokio::test]
async fn a_shutdown_within_sixty_days_is_announced_with_the_teams_that_used_the_model() {
    let (provider, _) = recorder().await;
    let (webhook, messages) = recorder().await;
    let [soon, later] = [30, 90].map(in_days);
    let dates = format!(
        "---\nkind: PriceList\nmetadata: {{name: dates}}\nspec:\n  prices:\n  - {{models: [acme-1, acme-3, acme-4, 'ft:acme-5'], shutdownDate: '{soon}'}}\n  - {{models: [acme-2], shutdownDate: '{later}'}}\n"
    );
    let manifest = manifest(&provider) + &dates;
    let arguments = ["--budget-webhook", &webhook.url()];
    let node =
        Gateway::with(Settings { manifest: &manifest, arguments: &arguments, ..Settings::default() }).await;
    for (consumer, model) in [("alice", "soon"), ("bob", "later"), ("bob", "acme-3")] {
        ask(&node, consumer, TestRequest::chat(model)).await;
    }

    let warning = |model| {
        format!(
            "the route default/all leads to {model} at the backend default/openai, which shuts down on {soon}"
        )
    };
    let expected = [("acme-1", "search"), ("acme-3", "billing")];
    let warnings =
        expected.map(|(model, team)| format!("{}; these teams have used it: {team}", warning(model)));
    let report = until("the doctor to name the teams", async || {
        Some(run_cli(&node, &["doctor"]).await)
            .filter(|(_, text)| warnings.iter().all(|one| text.contains(one)))
    });
    let (_, text) = report.await;
    assert!(text.contains(&format!("warning: {}", warnings[0])) && !text.contains(&later), "{text}");
    assert_eq!(
        node.admin_json("/v1/models").await["retirements"],
        json!([warnings[0], warnings[1], warning("ft:acme-5:org::id")])
    );

    let (code, text) = run_cli(&node, &["validate", "-f", node.file().to_str().unwrap()]).await;
    assert!(text.contains(&warning("ft:acme-5:org::id")), "{text}");
    assert!(code == 0 && text.contains(&warning("acme-1")) && !text.contains(&later), "{text}");

    let is_announced = |(model, team): &(&str, &str)| {
        let is_it = |sent: &Value| {
            sent["type"] == "model_retirement" && sent["model"] == *model && sent["teams"] == json!([team])
        };
        messages.lock().iter().any(is_it)
    };
    let announced = async {
        while !expected.iter().all(is_announced) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(2), announced).await.unwrap();
}

#[tokio::test]
async fn rules_and_shutdown_dates_are_imported_only_on_request() {
    let (provider, received) = recorder().await;
    let node = Gateway::start(&manifest(&provider)).await;
    let model = |claims: Value| {
        let mut model = json!({"litellm_provider": "openai", "mode": "chat", "input_cost_per_token": 1e-6, "output_cost_per_token": 1e-6});
        model.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        model
    };
    let source = json!({
        "acme-1": model(json!({"deprecation_date": in_days(10)})),
        "gpt-9-sol": model(json!({"supports_xhigh_reasoning_effort": false})),
    });
    let file = node.directory.path().join("source.json");
    fs::write(&file, source.to_string()).unwrap();
    let state = async || {
        ask(&node, "alice", TestRequest::chat("alias").with("reasoning_effort", "xhigh")).await;
        let effort = received.lock().pop().unwrap().to_string().contains("xhigh");
        (effort, run_cli(&node, &["doctor"]).await.1.contains("shuts down"))
    };

    let import = ["prices", "import", file.to_str().unwrap(), "--rules"];
    assert_eq!(run_cli(&node, &import[..3]).await.0, 0);
    assert_eq!(state().await, (true, false));
    let (code, text) = run_cli(&node, &import).await;
    assert!(code == 0 && text.contains("gpt-9-sol"), "{text}");
    until("the rules to apply", async || (state().await == (false, true)).then_some(())).await;
    assert!(run_cli(&node, &import).await.1.contains("nothing changed"));

    // The schedule does the same.
    let list = StubServer::start(move |_| (200, source.to_string())).await;
    let arguments = ["--prices-from", &list.url(), "--prices-with-rules"];
    let other = Gateway::with(Settings {
        manifest: &manifest(&provider),
        arguments: &arguments,
        ..Settings::default()
    })
    .await;
    until("the scheduled import", async || {
        run_cli(&other, &["doctor"]).await.1.contains("shuts down").then_some(())
    })
    .await;
}

#[test]
fn the_release_script_refuses_a_tutorial_with_a_retired_model() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let copy = tempfile::tempdir().unwrap();
    let files = [
        ("deploy/release/models", fs::read_to_string(root.join("deploy/release/models")).unwrap()),
        (
            "crds/src/catalog/claims.txt",
            "openai gpt-1 2020-01-01\nopenai gpt-2 2020-06-01\nopenai gpt-3 -\n".to_owned(),
        ),
        ("README.md", "Use `gpt-1.5`, gpt-1-mini or gpt-3.".to_owned()),
        ("deploy/docs/tutorial.md", "Use gpt-2.".to_owned()),
    ];
    for (path, text) in files {
        let path = copy.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let run = |date| {
        Command::new("bash").arg(copy.path().join("deploy/release/models")).arg(date).output().unwrap()
    };
    assert!(run("2020-05-31").status.success());
    let refused = run("2020-06-01");
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && text.contains("gpt-2 was shut down") && !text.contains("gpt-1"),
        "{text}"
    );
}
