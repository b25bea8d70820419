//! Monitoring output: budget warnings, spans, and the metrics that `deploy/monitoring` uses.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::ledger::{Company, chat, eventually, receiver};
use tollgate_harness::programs::on_path;
use tollgate_harness::prometheus::install_monitoring_programs;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::skip;
use tollgate_harness::until;

#[tokio::test]
async fn each_threshold_warns_once_across_leader_changes() {
    let (hook, received) = receiver(1).await;
    let mut company = Company::start(&[("TOLLGATE_BUDGET_WEBHOOK", &hook.url())]).await;
    let warned = async |budget: &str, want: &[u64]| {
        let all = until("warnings", async || {
            let mut all: Vec<Value> = received().into_iter().filter(|one| one["budget"] == budget).collect();
            all.dedup(); // If the leader fails during delivery, the warning is repeated with the same ID.
            (all.len() >= want.len()).then_some(all)
        })
        .await;
        assert_eq!(all.iter().map(|one| one["percent"].as_u64().unwrap()).collect::<Vec<_>>(), want);
    };
    for at in 0..6 {
        company.call(at % 3, &chat("bob", "assistant"), 200).await;
    }
    warned("default/trial", &[50]).await;
    let leader = company.cluster.leader().await;
    company.cluster.stop(leader).await;
    company.cluster.restart(leader).await;
    for at in 0..4 {
        company.call(at % 3, &chat("bob", "assistant"), 200).await;
    }
    warned("default/trial", &[50, 80, 100]).await;

    // This budget starts refusing when its remainder is too small for a request.
    let file = company.node(0).directory.path().join("extra.txt");
    let budget = "kind: Budget\nmetadata: {name: words}\nspec: {unit: inputTokens, limit: 409, window: {lifetime: true}}";
    std::fs::write(&file, budget).unwrap();
    eventually(company.node(0), &format!("apply -f {}", file.display()), "default/words").await;
    until("a refusal that lasts", async || {
        company.node(0).send(&chat("alice", "assistant")).await;
        received().iter().any(|one| one["budget"] == "default/words" && one["percent"] == 100).then_some(())
    })
    .await;
    warned("default/words", &[50, 80, 100]).await;
}

#[tokio::test]
async fn spans_link_client_and_provider_and_rules_name_real_metrics() {
    let (collector, received) = receiver(0).await;
    let url = collector.url();
    let backups = tempfile::tempdir().unwrap();
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*url),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
        ("TOLLGATE_BACKUP_TO", backups.path().to_str().unwrap()),
        ("TOLLGATE_BACKUP_PASSPHRASE", "correct horse battery staple"),
    ];
    let company = Company::start(&variables).await;
    let trace = "ab".repeat(16);
    let parent = "cd".repeat(8);
    let request = chat("alice", "shaky").header("traceparent", &format!("00-{trace}-{parent}-01"));
    let tokens = company.call(0, &request, 200).await.json()["usage"]["completion_tokens"].to_string();
    let span = until("the span", async || {
        let spans =
            |body: Value| body["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap().clone();
        received().into_iter().flat_map(spans).find(|span| span["status"]["code"] == 0)
    })
    .await;
    assert_eq!(
        json!([span["traceId"], span["parentSpanId"], span["name"]]),
        json!([trace, parent, "chat gpt-5-mini"])
    );
    let output = json!({"key": "gen_ai.usage.output_tokens", "value": {"intValue": tokens}});
    assert!(span["attributes"].as_array().unwrap().contains(&output), "{span}");
    assert!(company.parents.lock().contains(&format!("00-{trace}-{}-01", span["spanId"].as_str().unwrap())));

    company.call(0, &chat("alice", "other"), 404).await;
    company.call(0, &chat("bob", "assistant"), 200).await;
    let left =
        r#"tollgate_budget_left{budget="default/trial",bucket="everybody",unit="requests",kind="quota"} 9"#;
    let exported = until("what is left", async || {
        let exported = company.node(0).metrics().await;
        exported.contains(left).then_some(exported)
    })
    .await;
    let of_leader = until("the age of a backup", async || {
        let exported = company.node(company.cluster.leader().await).metrics().await;
        exported.contains("tollgate_backup_age_seconds").then_some(exported)
    })
    .await;
    let words = |text: &str| -> Vec<String> {
        text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
            .map(str::to_owned)
            .collect()
    };
    let files = concat!(
        include_str!("../../../../deploy/monitoring/alerts.yaml"),
        include_str!("../../../../deploy/monitoring/grafana.json")
    );
    let mut named = words(files);
    let exported = words(&format!("{exported}{of_leader}"));
    named.retain(|word| word.starts_with("tollgate_") || word.starts_with("gen_ai_"));
    assert!(named.len() > 20);
    // In a month's first hour there is no forecast.
    let is_early = jiff::Timestamp::now().strftime("%d").to_string() == "01";
    named.retain(|name| !(exported.contains(name) || is_early && name == "tollgate_budget_forecast"));
    assert!(named.is_empty(), "no node exports {named:?}");
}

#[test]
fn real_programs_accept_the_output_of_three_nodes() {
    const NEEDS: &str = "python3, chromium, and either micromamba or prometheus and rclone 1.65 or newer";
    let prepare = |path| Ok((path, Venv::prepare("observed")?, Venv::prepare_with_python_3_12("rotel")?));
    let (path, venv, rotel) = match search_path().and_then(prepare) {
        Ok(found) => found,
        Err(reason) => return skip(&reason, NEEDS),
    };
    let rotel = rotel.directory().to_str().unwrap();
    let script = Script {
        name: "observed.py",
        environment: &[
            ("TOLLGATE", env!("CARGO_BIN_EXE_tollgate")),
            ("PATH", &path),
            ("TEST_ROTEL_VENV", rotel),
        ],
        timeout: Duration::from_mins(10),
    };
    println!("{}", venv.run(&script).unwrap_or_else(|output| panic!("{output}")));
}

/// A `PATH` with Chromium, Prometheus and an rclone that can serve S3.
fn search_path() -> Result<String, String> {
    on_path("chromium")?;
    let path = std::env::var("PATH").unwrap();
    let help = Command::new("rclone").args(["serve", "s3", "--help"]).output();
    let serves_s3 = help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains("--auth-key"));
    if serves_s3 && on_path("prometheus").is_ok() {
        return Ok(path);
    }
    let installed = install_monitoring_programs()?;
    Ok(format!("{}:{path}", installed.display()))
}
