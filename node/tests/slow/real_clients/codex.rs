//! Codex with full access, which adds a web search tool to each request, and what a long session costs at Claude.

use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;
use tollgate_harness::install::run_with_timeout;
use tollgate_harness::npm::{CODEX, Packages};

use super::{Client, Fixture, MODELS, TIMEOUT, packages, with_args};

const OPTIONS: [&str; 5] = [
    "--json",
    "--skip-git-repo-check",
    "--dangerously-bypass-approvals-and-sandbox",
    "-c",
    "model_provider=tollgate",
];
const TURNS: usize = 30;
/// Anthropic's prices of a fresh, a written and a read token, in percent ("Prompt caching" in its documentation).
const PERCENT: [u64; 3] = [100, 125, 10];

pub(super) fn install() -> Option<Packages> {
    packages(&[CODEX])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn full_access_works_at_three_providers() {
    let Some(packages) = install() else { return };
    let command = |home: &Path, model: &str| {
        let codex = with_args(with_args(packages.command_at(home, "codex"), &["exec"]), &OPTIONS);
        with_args(codex, &["-m", model, "Use a tool please"])
    };
    let client = Client { section: "Codex", command: &command, sign: "command_execution" };
    let fixture = Fixture::start().await;
    fixture.check_loops(&client).await;
    let requests = fixture.provider.requests().await;
    for tool in ["web_search_20250305", "googleSearch"] {
        assert!(requests.iter().any(|request| request.to_string().contains(tool)), "{tool}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn thirty_turns_at_claude_cost_what_a_native_client_pays() {
    let Some(packages) = install() else { return };
    let fixture = Fixture::start().await;
    let home = TempDir::new().unwrap();
    let provider = format!(
        "model_providers.tollgate={{name='t', base_url='http://{}/v1', env_key='KEY', wire_api='responses'}}",
        fixture.gateway.client.address
    );
    let before = fixture.logged().await.len();
    for turn in 0..TURNS {
        let start: &[&str] = if turn == 0 { &["exec"] } else { &["exec", "resume", "--last"] };
        let codex = with_args(with_args(packages.command_at(home.path(), "codex"), start), &OPTIONS);
        let mut codex = with_args(codex, &["-c", &provider, "-m", MODELS[1], "Use a tool please"]);
        let output = run_with_timeout(codex.env("KEY", "key-of-alice"), TIMEOUT).unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    // At best, each call reads all that the one before it sent, and writes the rest.
    let [fresh, written, read] = PERCENT;
    let mut paid = 0;
    let mut ideal = 0;
    let mut sent_before = 0;
    let calls = fixture.logged().await.split_off(before);
    for call in &calls {
        let count = |name| Value::as_u64(&call[name]).unwrap_or(0);
        let input = count("input_tokens");
        let cached = count("cached_input_tokens");
        let created = count("cache_creation_input_tokens");
        paid += (input - cached - created) * fresh + created * written + cached * read;
        ideal += sent_before * read + (input - sent_before) * written;
        sent_before = input;
    }
    println!("{} calls cost {paid}, and the ideal is {ideal}", calls.len());
    assert!(
        calls.len() >= TURNS && ideal > 0 && paid * 10 <= ideal * 11,
        "{paid} against {ideal}: {calls:#?}"
    );
}
