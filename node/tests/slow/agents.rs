//! Runs complete coding agent turns, each with a tool call, against every kind of provider. Claude Code uses
//! Anthropic's dialect and Codex uses OpenAI's Responses API. One conversation goes through all models, so each model
//! reads the others' messages and tool calls. At the end, a provider that the agent does not know reports that the
//! context window is exceeded.
//!
//! The simulated provider is strict: it rejects the requests that real providers reject.

use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use tollgate_harness::install::run_with_timeout;
use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, backend, key, openai, route, rule};
use tollgate_harness::npm::{CLAUDE_CODE, CODEX, NPM, Packages};
use tollgate_harness::skip::skip;
use tollgate_harness::{Gateway, MockProvider};

const TURN: Duration = Duration::from_mins(2);

/// OpenAI, an OpenAI-compatible server, Anthropic, Google and Amazon. The first model is repeated at the end.
const MODELS: [&str; 6] = [
    "gpt-5.6",
    "qwen3.6",
    "claude-sonnet-5-5",
    "gemini-3.5-flash",
    "us.anthropic.claude-sonnet-4-6",
    "gpt-5.6",
];
/// A model whose server reports once that the conversation is too long.
const SMALL_CONTEXT: &str = "small-context";

struct Fixture {
    gateway: Gateway,
    _providers: [MockProvider; 2],
    home: TempDir,
    packages: Packages,
}

impl Fixture {
    /// Returns `None` if the packages are unavailable.
    async fn new(package: &str) -> Option<Self> {
        let packages = match Packages::prepare(&[package]) {
            Ok(packages) => packages,
            Err(reason) => {
                skip(&reason, NPM);
                return None;
            }
        };
        let all = MockProvider::start(&["--strict", "--no-auth"]).await;
        let small =
            MockProvider::start(&["--no-auth", "--fail", "400:code=context_length_exceeded,ok"]).await;
        let address = all.address();
        let rule = |model, name| rule(model, &format!("{{name: {name}}}"), "");
        let rules = [
            rule("gpt-5.6", "chat"),
            rule("qwen3.6", "chat"),
            rule("claude-sonnet-5-5", "claude"),
            rule("gemini-3.5-flash", "gemini"),
            rule("us.anthropic.claude-sonnet-4-6", "converse"),
            rule(SMALL_CONTEXT, "small"),
        ];
        let manifest = GATEWAY.to_owned()
            + &openai("chat", &address)
            + &openai("small", &small.address())
            + &anthropic("claude", &address)
            + &backend("gemini", "{name: GCPVertexAI, prefix: v1beta}", &address)
            + &key("gemini", KeyKind::OpenAi, "key-of-the-backend")
            + &backend("converse", "{name: AWSBedrock}", &address)
            + &key("converse", KeyKind::OpenAi, "key-of-the-backend")
            + &route("all", "", &rules.concat());
        let gateway = Gateway::start(&manifest).await;
        Some(Self { gateway, _providers: [all, small], home: TempDir::new().unwrap(), packages })
    }

    /// The agent's program, in an empty directory and a home of its own.
    fn command(&self, program: &str) -> Command {
        self.packages.command_at(self.home.path(), program)
    }

    fn url(&self) -> String {
        format!("http://{}", self.gateway.client.address)
    }
}

/// Runs the agent and returns its standard output.
fn stdout_of(command: &mut Command) -> String {
    let output = run_with_timeout(command, TURN).unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(!text.is_empty(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    text
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claude_code() {
    let Some(fixture) = Fixture::new(CLAUDE_CODE).await else { return };
    let mut session: Option<String> = None;
    for model in MODELS.into_iter().chain([SMALL_CONTEXT]) {
        let mut claude = fixture.command("claude");
        claude.env("ANTHROPIC_BASE_URL", fixture.url()).env("ANTHROPIC_AUTH_TOKEN", "key");
        claude.env("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "1");
        claude.args(["-p", "Use Glob", "--tools", "Glob", "--output-format", "json", "--model", model]);
        claude.args(session.iter().flat_map(|id| ["--resume", id]));
        let turn: Value = serde_json::from_str(&stdout_of(&mut claude)).unwrap();
        let outcome = (turn["is_error"].as_bool(), turn["stop_reason"].as_str());
        assert_eq!(outcome, (Some(false), Some("end_turn")), "{model}: {turn}");
        // The tool call, and the response to its result.
        assert!(turn["num_turns"].as_u64() >= Some(2), "{model}: {turn}");
        session = turn["session_id"].as_str().map(str::to_owned);
    }
    // The agent compacted the conversation.
    let files = read_nested_files(&fixture.home.path().join(".claude/projects"));
    assert!(files.iter().any(|file| file.contains("compact_boundary")), "{} files", files.len());
}

/// The contents of the files in the subdirectories of `directory`.
fn read_nested_files(directory: &std::path::Path) -> Vec<String> {
    let inside = |directory: &std::path::Path| -> Vec<_> {
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
    };
    let files = inside(directory).into_iter().flat_map(|project| inside(&project));
    files.filter_map(|file| std::fs::read_to_string(file).ok()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn codex() {
    let Some(fixture) = Fixture::new(CODEX).await else { return };
    run_codex(&fixture, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn codex_over_websocket() {
    let Some(fixture) = Fixture::new(CODEX).await else { return };
    run_codex(&fixture, "supports_websockets = true");
    fixture
        .gateway
        .logged_where(|line| line["original_model"] == SMALL_CONTEXT && line["status"] == 400)
        .await;
    // Codex falls back to HTTP silently. Only the turns of a connection are logged with its handshake's method.
    let log = fixture.gateway.log();
    let turns: Vec<_> = log.iter().filter(|line| line["path"] == "/v1/responses").collect();
    assert!(turns.iter().all(|line| line["method"] == "GET"), "{turns:?}");
    assert!(turns.iter().filter(|line| line["usage"] == "reported").count() >= 2 * MODELS.len(), "{turns:?}");
}

/// `setting` is added to the provider's configuration.
fn run_codex(fixture: &Fixture, setting: &str) {
    let home = fixture.home.path().join("codex");
    std::fs::create_dir(&home).unwrap();
    let config = format!(
        "model_provider = \"tollgate\"\n[model_providers.tollgate]\nname = \"tollgate\"\nbase_url = \"{}/v1\"\nenv_key = \"KEY\"\n\
         wire_api = \"responses\"\n{setting}\n",
        fixture.url()
    );
    std::fs::write(home.join("config.toml"), config).unwrap();
    let mut thread: Option<String> = None;
    for model in MODELS.into_iter().chain([SMALL_CONTEXT]) {
        let mut codex = fixture.command("codex");
        codex.env("CODEX_HOME", &home).env("KEY", "key").arg("exec");
        codex.args(thread.iter().flat_map(|id| ["resume", id]));
        codex.args(["--json", "--skip-git-repo-check", "-m", model, "Use a tool please"]);
        let text = stdout_of(&mut codex);
        let events: Vec<Value> = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let has =
            |kind: &str| events.iter().any(|event| event["type"] == kind || event["item"]["type"] == kind);
        if model == SMALL_CONTEXT {
            // Codex reports the error instead of retrying.
            assert!(has("turn.failed") && text.contains("ran out of room"), "{text}");
        } else {
            assert!(has("command_execution") && has("agent_message"), "{model}: {text}");
            assert!(has("turn.completed"), "{model}: {text}");
        }
        let started = events.iter().find_map(|event| event["thread_id"].as_str());
        thread = started.map(str::to_owned).or(thread);
    }
}
