//! Real clients drive a gateway in front of a simulated provider: the official `openai`, `anthropic`, `google-genai`
//! and `cohere` Python packages (the first two in a current and an older version) and LangChain. The assertions are in
//! `python/`. Scripts there also check the golden pairs of `api/testdata`, requests generated from OpenAI's OpenAPI
//! document, and the mock provider against the providers' published API definitions.
//!
//! ```text
//! python/openai_client.py, anthropic_client.py, … ─▶ tollgate run ─▶ tollgate simulate-provider
//!              └── scripts failures, reads what arrived and what was counted ──▶┘
//! ```
//!
//! Each test has a gateway, a mock provider and a virtual environment of its own. Run one case alone with
//! `TEST_CASES=word cargo test --profile slow -p tollgate --test slow clients::`.

use std::fs;
use std::process::Command;
use std::time::Duration;

use tollgate_harness::child::{Server, gateway};
use tollgate_harness::manifest::stoppable;
use tollgate_harness::manifest_builder::{Backend, Key, Manifest};
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};

/// The backends' API key. `python/testbed.py` has the same value.
const BACKEND_KEY: &str = "backend-key-of-the-gateway";
/// The key that the mock provider always refuses.
const BAD_KEY: &str = "sk-bad";
/// An unreachable address: nothing listens on TCP port 1.
const NOWHERE: &str = "http://127.0.0.1:1";
/// All cases of one client take about half a minute on two busy cores.
const TIMEOUT: Duration = Duration::from_mins(10);

#[test]
fn openai_current() {
    drive("openai-current", "openai_client.py");
}

#[test]
fn openai_older() {
    drive("openai-older", "openai_client.py");
}

#[test]
fn anthropic_current() {
    drive("anthropic-current", "anthropic_client.py");
}

#[test]
fn cohere_current() {
    drive("cohere-current", "cohere_client.py");
}

#[test]
fn gemini_current() {
    drive("gemini-current", "gemini_client.py");
}

#[test]
fn langchain() {
    drive("langchain", "langchain_clients.py");
}

/// Amazon's SDK accepts the mock provider's Bedrock API.
#[test]
fn amazon() {
    drive("published", "amazon_client.py");
}

/// Checks the golden files without calling a provider.
#[test]
fn golden_pairs() {
    drive("published", "golden.py");
}

/// Requests generated from OpenAI's OpenAPI document. `TOLLGATE_TEST_OPENAPI` replaces the pinned document.
#[test]
fn openai_description() {
    let file = std::env::var("TOLLGATE_TEST_OPENAPI").unwrap_or_default();
    drive_with("published", "openapi_cases.py", &[("TEST_OPENAPI", file.as_str())]);
}

#[test]
fn anthropic_older() {
    drive("anthropic-older", "anthropic_client.py");
}

/// Runs all cases of one client.
fn drive(venv: &str, script: &str) {
    drive_with(venv, script, &[]);
}

/// The same with further variables for the script.
fn drive_with(venv: &str, script: &str, variables: &[(&str, &str)]) {
    let venv = match Venv::prepare(venv) {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let mut simulate = Command::new(env!("CARGO_BIN_EXE_tollgate"));
    simulate.args(["simulate-provider", "--listen", "127.0.0.1:0"]);
    let mock_provider = Server::start(&mut simulate, &["listening on "]);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("clients.yaml");
    fs::write(&file, manifest(mock_provider.url(0)).text() + &stoppable("*-sim"))
        .expect("the folder is writable");
    let gateway = gateway(&file);

    let cases = std::env::var("TEST_CASES").unwrap_or_default();
    let mut environment = vec![
        ("TEST_GATEWAY", gateway.url(0)),
        ("TEST_ADMIN", gateway.url(1)),
        ("TEST_SIMULATOR", mock_provider.url(0)),
        ("TEST_CASES", cases.as_str()),
    ];
    environment.extend(variables);
    match venv.run(&Script { name: script, environment: &environment, timeout: TIMEOUT }) {
        Ok(output) => println!("{output}"),
        Err(output) => panic!("{output}\n---- the gateway's last output:\n{}", gateway.output_tail()),
    }
}

/// Models named after what they are for; `gpt-*` lead to a backend that speaks OpenAI's dialect, `claude-*` to one that
/// speaks Anthropic's.
fn manifest(mock_provider: &str) -> Manifest {
    let backend = |name, schema, url, key| Backend { name, schema, url, key };
    Manifest::new()
        .backend(&backend("openai", "OpenAI", mock_provider, Key::Bearer(BACKEND_KEY)))
        .backend(&backend("openai-spare", "OpenAI", mock_provider, Key::Bearer(BACKEND_KEY)))
        .backend(&backend("openai-badkey", "OpenAI", mock_provider, Key::Bearer(BAD_KEY)))
        .backend(&backend("anthropic", "Anthropic", mock_provider, Key::Anthropic(BACKEND_KEY)))
        .backend(&backend("anthropic-bearer", "Anthropic", mock_provider, Key::Bearer(BACKEND_KEY)))
        .backend(&backend("anthropic-badkey", "Anthropic", mock_provider, Key::Anthropic(BAD_KEY)))
        .backend(&backend("gemini", "GCPVertexAI", mock_provider, Key::Bearer(BACKEND_KEY)))
        .backend(&backend("cohere", "Cohere", mock_provider, Key::Bearer(BACKEND_KEY)))
        .backend(&backend("bedrock", "AWSBedrock", mock_provider, Key::Amazon(BACKEND_KEY)))
        .backend(&backend("nowhere", "OpenAI", NOWHERE, Key::Bearer(BACKEND_KEY)))
        .ledger_marker("openai")
        .rule("gpt-sim", &["openai"], "")
        .rule("gpt-badkey", &["openai-badkey"], "")
        .rule("gpt-hurried", &["openai"], ", timeouts: {request: 1s}")
        .rule("gpt-impatient", &["openai"], ", streamIdleTimeout: 1s")
        .rule("gpt-failover", &["nowhere", "openai-spare"], "")
        .rule("gpt-unreachable", &["nowhere"], "")
        .rule("gpt-nobackend", &[], "")
        .rule("gemini-sim", &["gemini"], "")
        .rule("nova-sim", &["bedrock"], "")
        .rule("rerank-sim", &["cohere"], "")
        .rule("command-sim", &["cohere"], "")
        .rule("embed-v4-sim", &["cohere"], "")
        .rule("titan-embed-text-v2-sim", &["bedrock"], "")
        .rule("claude-sim", &["anthropic"], "")
        .rule("claude-bearer", &["anthropic-bearer"], "")
        .rule("claude-badkey", &["anthropic-badkey"], "")
        .rule("claude-hurried", &["anthropic"], ", timeouts: {request: 1s}")
        .rule("claude-impatient", &["anthropic"], ", streamIdleTimeout: 1s")
}
