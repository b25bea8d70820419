//! Runs clients with the settings that the manual's page "Connect a client" prints: a streamed tool loop against
//! backends of three APIs, and then a request to an exhausted budget.
//!
//! `deploy/test clients` also runs the ignored tests, and uses the newest version of each client.

mod codex;
mod presets;

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use tollgate_harness::install::{newest, run_with_timeout};
use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, backend, key, openai, route};
use tollgate_harness::npm::{CLAUDE_CODE, CODEX, NPM, Packages};
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{Gateway, MockProvider, TestRequest};

const PAGE: &str = include_str!("../../../deploy/docs/clients.md");
const MODELS: [&str; 3] = ["gpt-5", "claude-sonnet-5-5", "gemini-3.5-flash"];
const TIMEOUT: Duration = Duration::from_mins(5);
const TOOL_RAN: &str = "tool ran for Oslo";

const NODE: &str = "node@22.23.3";
#[rustfmt::skip]
const SDKS: &[&str] = &[
    "ai@7.1.5", "@ai-sdk/amazon-bedrock@5.0.152", "@ai-sdk/anthropic@4.0.119", "@ai-sdk/google@4.0.137",
    "@ai-sdk/openai@4.0.133", "@anthropic-ai/sdk@1.25.0", "zod@4.6.7",
];
const OPENCODE: &[&str] = &["opencode-ai@1.19.5"];
const GEMINI_CLI: &[&str] = &["@google/gemini-cli@0.72.0"];

/// Gemini CLI replaces the name of a Flash model with that of the newest one.
const RULES: &str = "  - {models: ['gpt-*'], backendRefs: [{name: chat}]}
  - {models: ['claude-*'], backendRefs: [{name: claude}]}
  - {models: ['gemini-*'], backendRefs: [{name: gemini}]}
";

/// The key `spent` has one request a month, which the fixture uses up.
const CALLERS: &str = "---
kind: Consumer
metadata: {name: alice}
spec: {apiKeys: [{key: key-of-alice}]}
---
kind: Consumer
metadata: {name: spent}
spec: {apiKeys: [{key: key-of-spent}]}
---
kind: Budget
metadata: {name: allowance}
spec: {match: {consumer: spent}, unit: requests, limit: 1, window: {every: month}, refusalStatus: 402}
";

/// One way to run a client.
struct Client<'a> {
    /// The heading of its settings in the manual.
    section: &'a str,
    /// Builds its command from a home directory and a model.
    command: &'a dyn Fn(&Path, &str) -> Command,
    /// What it prints if its tool ran.
    sign: &'a str,
}

struct Fixture {
    gateway: Gateway,
    provider: MockProvider,
}

impl Fixture {
    async fn start() -> Self {
        let provider = MockProvider::start(&["--strict", "--no-auth"]).await;
        let address = provider.address();
        let manifest = GATEWAY.to_owned()
            + &openai("chat", &address)
            + &anthropic("claude", &address)
            + &backend("gemini", "{name: GCPVertexAI, prefix: v1beta}", &address)
            + &key("gemini", KeyKind::OpenAi, "key-of-the-backend")
            + &route("all", "", RULES)
            + CALLERS;
        let gateway = Gateway::start(&manifest).await;
        gateway
            .send(&TestRequest::chat(MODELS[0]).header("authorization", "Bearer key-of-spent"))
            .await
            .expect(200);
        Self { gateway, provider }
    }

    /// Runs the client in an empty home directory. Returns its exit status and output, and its model calls.
    async fn run(&self, client: &Client<'_>, consumer: &str, model: &str) -> (bool, String, Vec<Value>) {
        let home = TempDir::new().unwrap();
        let before = self.logged().await.len();
        let inner = (client.command)(home.path(), model);
        let mut shell = Command::new("bash");
        shell.arg("-ec").arg(settings(client.section) + "\nexec \"$@\"").arg("bash");
        shell.arg(inner.get_program()).args(inner.get_args()).current_dir(home.path());
        shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", home.path());
        shell.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
        shell.env("TOLLGATE_URL", format!("http://{}", self.gateway.client.address));
        shell.env("TOLLGATE_KEY", format!("key-of-{consumer}"));
        let Output { status, stdout, stderr } = run_with_timeout(&mut shell, TIMEOUT).unwrap();
        let text = format!("{inner:?}\n{}", String::from_utf8_lossy(&[stdout, stderr].concat()));
        (status.success(), text, self.logged().await.split_off(before))
    }

    /// The log lines of all model calls so far.
    async fn logged(&self) -> Vec<Value> {
        let marker = self.gateway.send(&TestRequest::get("/v1/models")).await;
        self.gateway.logged(&marker).await;
        self.gateway.log().into_iter().filter(|line| line["method"] == "POST").collect()
    }

    /// Runs a tool loop with each model.
    async fn check_loops(&self, client: &Client<'_>) {
        for model in MODELS {
            let (is_ok, text, calls) = self.run(client, "alice", model).await;
            assert!(is_ok && text.contains(client.sign), "{text}\n{calls:#?}");
            // Anthropic's tool runner finds out with its first request that a backend has no threads.
            let is_served = |call: &&Value| call["status"] == 200 && call["streamed"] == true;
            let is_expected = |call: &Value| call["status"] == 200 || call["end"] == "untranslatable";
            assert!(
                calls.iter().filter(is_served).count() >= 2 && calls.iter().all(is_expected),
                "{text}\n{calls:#?}"
            );
        }
    }

    /// Like `check_loops`, and the client must also stop at an exhausted budget.
    async fn check(&self, client: &Client<'_>) {
        self.check_loops(client).await;
        let (_, text, calls) = self.run(client, "spent", MODELS[0]).await;
        assert!(text.contains("allowance"), "the user does not learn the reason: {text}");
        // An agent may ask for a title besides its answer.
        assert!(calls.len() <= 2 && calls.iter().all(|call| call["status"] == 402), "{text}\n{calls:#?}");
    }
}

/// The shell commands in a section of the page.
fn settings(section: &str) -> String {
    let text = PAGE.split("\n## ").find(|text| text.starts_with(section)).unwrap();
    text.split("\n```").skip(1).step_by(2).map(|block| block.strip_prefix("sh").unwrap()).collect()
}

/// Installs the pinned or the newest versions, and Node.js.
fn packages(pinned: &[&str]) -> Option<Packages> {
    let latest = |package: &str| format!("{}@latest", package.rsplit_once('@').unwrap().0);
    let names: Vec<_> =
        pinned.iter().map(|name| newest().map_or_else(|| (*name).to_owned(), |_| latest(name))).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).chain([NODE]).collect();
    Packages::prepare(&names).inspect_err(|reason| skip(reason, NPM)).ok()
}

fn venv(name: &str) -> Option<Venv> {
    Venv::prepare(name).inspect_err(|reason| skip(reason, PYTHON)).ok()
}

fn with_args(mut command: Command, args: &[&str]) -> Command {
    command.args(args);
    command
}

#[test]
#[ignore = "the step of `deploy/test clients` that needs the network"]
fn install() {
    for pinned in [SDKS, OPENCODE, GEMINI_CLI] {
        assert!(packages(pinned).is_some());
    }
    assert!(codex::install().is_some());
    for name in ["openai-agents", "pydantic-ai", "agent-framework", "google-genai", "presets"] {
        assert!(venv(name).is_some(), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vercel_ai_sdk() {
    let Some(packages) = packages(SDKS) else { return };
    let fixture = Fixture::start().await;
    for provider in ["openai", "anthropic", "google", "bedrock"] {
        let command = |home: &Path, model: &str| {
            packages.place_module("vercel_ai_sdk.mjs", home);
            with_args(packages.command_at(home, "node"), &["vercel_ai_sdk.mjs", provider, model])
        };
        fixture.check(&Client { section: "Vercel AI SDK", command: &command, sign: TOOL_RAN }).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn anthropic_tool_runner() {
    let Some(packages) = packages(SDKS) else { return };
    let command = |home: &Path, model: &str| {
        packages.place_module("anthropic_tool_runner.mjs", home);
        with_args(packages.command_at(home, "node"), &["anthropic_tool_runner.mjs", model])
    };
    Fixture::start()
        .await
        .check(&Client { section: "Official SDKs", command: &command, sign: TOOL_RAN })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn opencode() {
    let Some(packages) = packages(OPENCODE) else { return };
    let command = |home: &Path, model: &str| {
        let mut opencode = packages.command_at(home, "opencode");
        opencode.envs(
            ["MODELS_FETCH", "AUTOUPDATE", "DEFAULT_PLUGINS"]
                .map(|what| (format!("OPENCODE_DISABLE_{what}"), "1")),
        );
        let model = format!("tollgate/{model}");
        with_args(opencode, &["run", "--format", "json", "-m", &model, "glob"])
    };
    let sign = r#""type":"tool_use""#;
    Fixture::start().await.check(&Client { section: "opencode", command: &command, sign }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn gemini_cli() {
    let Some(packages) = packages(GEMINI_CLI) else { return };
    let command = |home: &Path, model: &str| {
        let args = [
            "--skip-trust",
            "--output-format",
            "stream-json",
            "-m",
            model,
            "-p",
            r#"glob {"pattern":"*.txt"}"#,
        ];
        with_args(packages.command_at(home, "gemini"), &args)
    };
    let sign = r#""type":"tool_result""#;
    Fixture::start().await.check(&Client { section: "Gemini CLI", command: &command, sign }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn openai_agents() {
    let Some(venv) = venv("openai-agents") else { return };
    let command = |_: &Path, model: &str| with_args(venv.command("openai_agents_loop.py"), &[model]);
    Fixture::start()
        .await
        .check(&Client { section: "Official SDKs", command: &command, sign: TOOL_RAN })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn pydantic_ai() {
    let Some(venv) = venv("pydantic-ai") else { return };
    let fixture = Fixture::start().await;
    for provider in ["openai-chat", "openai-responses", "anthropic", "google"] {
        let command =
            |_: &Path, model: &str| with_args(venv.command("pydantic_ai_loop.py"), &[provider, model]);
        fixture.check(&Client { section: "Official SDKs", command: &command, sign: TOOL_RAN }).await;
    }
}

/// By default, the framework sends a tool's result with `previous_response_id` and nothing else.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn microsoft_agent_framework() {
    let Some(venv) = venv("agent-framework") else { return };
    let command = |_: &Path, model: &str| with_args(venv.command("agent_framework_loop.py"), &[model]);
    Fixture::start()
        .await
        .check(&Client { section: "Official SDKs", command: &command, sign: TOOL_RAN })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn google_interactions() {
    let Some(venv) = venv("google-genai") else { return };
    let (_google, gateway) = crate::interactions::start("").await;
    let url = format!("http://{}", gateway.client.address);
    let script = Script {
        name: "gemini_interactions.py",
        environment: &[("GOOGLE_GEMINI_BASE_URL", &url)],
        timeout: TIMEOUT,
    };
    venv.run(&script).unwrap_or_else(|output| panic!("{output}"));
    gateway.ledger_row("gemini-3.5-flash", 3).await;
}

/// Other tests run these clients in depth. This one checks only their settings in the manual.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_the_official_clients() {
    let fixture = Fixture::start().await;
    let connects = async |section: &str, command: &dyn Fn(&Path, &str) -> Command| {
        let (is_ok, text, calls) =
            fixture.run(&Client { section, command, sign: "" }, "alice", MODELS[1]).await;
        assert!(is_ok && calls.iter().any(|call| call["status"] == 200), "{text}\n{calls:#?}");
    };
    for sdk in ["openai", "anthropic", "gemini", "cohere"] {
        let Some(venv) = venv(&format!("{sdk}-current")) else { return };
        connects("Official SDKs", &|_, model| with_args(venv.command("official_sdk.py"), &[sdk, model]))
            .await;
    }
    let codex = ["exec", "--skip-git-repo-check", "-c", "model_provider=tollgate", "Hello", "-m"];
    for (section, package, program, args) in [
        ("Claude Code", CLAUDE_CODE, "claude", &["-p", "Hello", "--model"][..]),
        ("Codex", CODEX, "codex", &codex),
    ] {
        let Ok(packages) = Packages::prepare(&[package]).inspect_err(|reason| skip(reason, NPM)) else {
            return;
        };
        let command = |home: &Path, model: &str| {
            let mut agent = with_args(packages.command_at(home, program), args);
            agent.arg(model).env("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "1");
            agent
        };
        connects(section, &command).await;
    }
}
