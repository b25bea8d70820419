//! Runs official MCP clients against an `MCPRoute`: the TypeScript SDK, the Inspector, and full turns of two coding
//! agents whose models the same gateway serves.
//!
//! ```text
//! client ─▶ Gateway /mcp ─┬▶ files      both are python/mcp_server.py, whose `echo` returns the server's name
//!                         └▶ web        and its input, so the result shows which server was called
//! ```

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use tollgate_harness::child::Server;
use tollgate_harness::install::run_with_timeout;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::npm::{CLAUDE_CODE, CODEX, MCP_TOOLS, NPM, Packages};
use tollgate_harness::python::Venv;
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{Gateway, MockProvider, until};

const SDK: [&str; 1] = ["@modelcontextprotocol/client@2.6.0"];
const TIMEOUT: Duration = Duration::from_mins(2);

const ROUTE: &str = "---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: MCPRoute
metadata: {name: tools}
spec:
  parentRefs: [{name: tollgate, kind: Gateway}]
  backendRefs:
  - {name: files, group: gateway.envoyproxy.io, kind: Backend, toolSelector: {include: [echo, headers]}}
  - {name: web, group: gateway.envoyproxy.io, kind: Backend, toolSelector: {include: [echo, headers]}}
";
/// The tools that the route lists.
const TOOLS: [&str; 4] = ["files__headers", "files__echo", "web__headers", "web__echo"];
/// The native models of Claude Code and of Codex.
const MODELS: [&str; 2] = ["claude-sonnet-5-5", "gpt-5.6"];

const KEY: &str = "sk-ada";
const ADA: &str = "---
apiVersion: v1
kind: Secret
metadata: {name: ada}
stringData: {key: sk-ada}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: ada}
spec: {apiKeys: [{name: laptop, secretRef: {name: ada, key: key}}]}
";

struct Fixture {
    gateway: Gateway,
    servers: Vec<Server>,
    _provider: MockProvider,
    home: TempDir,
    packages: Packages,
}

impl Fixture {
    /// Returns `None` and skips the test if the packages are unavailable.
    async fn new(packages: &[&str]) -> Option<Self> {
        let packages = Packages::prepare(packages).map_err(|reason| skip(&reason, NPM)).ok()?;
        let venv = Venv::prepare("mcp").map_err(|reason| skip(&reason, PYTHON)).ok()?;
        let servers = ["files", "web"].map(|name| {
            Server::start(venv.command("mcp_server.py").args(["--name", name]), &["listening on "])
        });
        let provider = MockProvider::start(&["--strict", "--no-auth"]).await;
        let rules = rule(MODELS[0], "{name: claude}", "") + &rule(MODELS[1], "{name: chat}", "");
        let manifest = GATEWAY.to_owned()
            + ADA
            + &anthropic("claude", &provider.address())
            + &openai("chat", &provider.address())
            + &route("models", "", &rules)
            + &backend("files", &servers[0])
            + &backend("web", &servers[1])
            + ROUTE;
        let gateway = Gateway::start(&manifest).await;
        Some(Self {
            gateway,
            servers: servers.into(),
            _provider: provider,
            home: TempDir::new().unwrap(),
            packages,
        })
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.gateway.client.address)
    }

    /// Waits until the ledger has `calls` tool calls, and returns rows of consumer, tool, server and call count.
    async fn recorded_calls(&self, calls: u64) -> Value {
        until(&format!("{calls} calls in the ledger"), async || {
            let rows =
                self.gateway.admin_json("/v1/ledger?group_by=consumer,model,backend").await["rows"].take();
            let rows = rows.as_array().unwrap().iter();
            let tool_rows = rows.filter(|row| !MODELS.iter().any(|model| row["model"] == *model));
            let recorded: Vec<_> = tool_rows
                .map(|row| json!([row["consumer"], row["model"], row["backend"], row["requests"]]))
                .collect();
            (recorded.iter().filter_map(|row| row[3].as_u64()).sum::<u64>() >= calls).then(|| recorded.into())
        })
        .await
    }
}

/// Builds a Backend for a server.
fn backend(name: &str, server: &Server) -> String {
    let port = server.url(0).rsplit(':').next().unwrap();
    format!(
        "---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {{name: {name}}}
spec: {{endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}]}}
"
    )
}

/// Runs a client, asserts that it succeeded and returns its stdout.
fn stdout_of(command: &mut Command) -> String {
    let output = run_with_timeout(command, TIMEOUT).unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {}\n{text}{errors}", output.status);
    text
}

/// Runs an agent and parses each output line as a JSON event.
fn events(command: &mut Command) -> Vec<Value> {
    stdout_of(command).lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Covers both session-based and stateless revisions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn typescript_sdk() {
    let Some(mut fixture) = Fixture::new(&SDK).await else { return };
    for (mode, revision) in [("legacy", "2025-11-25"), ("auto", "2026-07-28")] {
        let mut client = fixture.packages.script("mcp_client.cjs");
        client.env("KEY", KEY).args([&fixture.url("/mcp"), mode]);
        client.args(["files__echo", r#"{"text": "one"}"#, "web__echo", r#"{"text": "two"}"#]);
        client.args(["web__headers", "{}"]);
        let output: Value = serde_json::from_str(&stdout_of(&mut client)).unwrap();
        assert_eq!((&output["revision"], &output["tools"]), (&json!(revision), &json!(TOOLS)));
        let text = |at: usize| output["results"][at]["content"][0]["text"].as_str().unwrap();
        assert_eq!([text(0), text(1)], ["files: one", "web: two"], "{mode}");
        assert!(text(2).contains("content-type: ") && !text(2).contains(KEY), "{mode}: {}", text(2));
    }
    let expected = json!([
        ["default/ada", "echo", "default/backend/files", 2],
        ["default/ada", "echo", "default/backend/web", 2],
        ["default/ada", "headers", "default/backend/web", 2],
    ]);
    assert_eq!(fixture.recorded_calls(6).await, expected);

    drop(fixture.servers.remove(0));
    // The stopped server's tool list may be cached briefly.
    let output = until("the tools of the server that is left", async || {
        let mut client = fixture.packages.script("mcp_client.cjs");
        client.env("KEY", KEY).args([&fixture.url("/mcp"), "auto", "files__echo", r#"{"text": "three"}"#]);
        let output: Value = serde_json::from_str(&stdout_of(&mut client)).unwrap();
        (output["tools"] == json!(TOOLS[2..])).then_some(output)
    })
    .await;
    assert_eq!(output["results"][0]["isError"], true, "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inspector() {
    let Some(fixture) = Fixture::new(&MCP_TOOLS).await else { return };
    let inspect = |arguments: &[&str]| -> Value {
        let mut inspector = fixture.packages.command_at(fixture.home.path(), "mcp-inspector");
        inspector.args(["--cli", &fixture.url("/mcp"), "--transport", "http"]);
        inspector.args(["--header", &format!("Authorization: Bearer {KEY}")]).args(arguments);
        serde_json::from_str(&stdout_of(&mut inspector)).unwrap()
    };
    let listed = inspect(&["--method", "tools/list"]);
    let names: Vec<_> = listed["tools"].as_array().unwrap().iter().map(|tool| &tool["name"]).collect();
    assert_eq!(names, TOOLS);
    let result = inspect(&["--method", "tools/call", "--tool-name", "web__echo", "--tool-arg", "text=hello"]);
    assert_eq!(result["content"], json!([{"type": "text", "text": "web: hello"}]));
    assert_eq!(fixture.recorded_calls(1).await, json!([["default/ada", "echo", "default/backend/web", 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claude_code() {
    let Some(fixture) = Fixture::new(&[CLAUDE_CODE]).await else { return };
    let headers = json!({"Authorization": format!("Bearer {KEY}")});
    let server = json!({"type": "http", "url": fixture.url("/mcp"), "headers": headers});
    let config = json!({"mcpServers": {"tollgate": server}}).to_string();
    for model in MODELS {
        let mut claude = fixture.packages.command_at(fixture.home.path(), "claude");
        claude.env("ANTHROPIC_BASE_URL", fixture.url("")).env("ANTHROPIC_AUTH_TOKEN", KEY);
        claude.env("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "1");
        claude.args(["-p", r#"mcp__tollgate__files__echo {"text": "hello"}"#, "--model", model]);
        claude.args(["--output-format", "stream-json", "--verbose", "--tools", ""]);
        claude.args(["--mcp-config", &config, "--strict-mcp-config", "--allowedTools", "mcp__tollgate"]);
        let events = events(&mut claude);
        let result = events.iter().find(|event| event["type"] == "user").expect("a tool's result");
        let content = &result["message"]["content"][0]["content"];
        assert_eq!(*content, json!([{"type": "text", "text": "files: hello"}]), "{model}: {result}");
        let end = events.last().unwrap();
        let outcome = (&end["is_error"], &end["stop_reason"], &end["num_turns"]);
        assert_eq!(outcome, (&json!(false), &json!("end_turn"), &json!(2)), "{model}: {end}");
    }
    assert_eq!(fixture.recorded_calls(2).await, json!([["default/ada", "echo", "default/backend/files", 2]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn codex() {
    let Some(fixture) = Fixture::new(&[CODEX]).await else { return };
    let home = fixture.home.path().join("codex");
    std::fs::create_dir(&home).unwrap();
    let config = format!(
        "model_provider = \"tollgate\"
[model_providers.tollgate]
name = \"tollgate\"
base_url = \"{}\"
env_key = \"KEY\"
wire_api = \"responses\"
[mcp_servers.tollgate]
url = \"{}\"
bearer_token_env_var = \"KEY\"
default_tools_approval_mode = \"approve\"
",
        fixture.url("/v1"),
        fixture.url("/mcp")
    );
    std::fs::write(home.join("config.toml"), config).unwrap();
    for model in MODELS {
        let mut codex = fixture.packages.command_at(fixture.home.path(), "codex");
        codex.env("CODEX_HOME", &home).env("KEY", KEY);
        codex.args(["exec", "--json", "--skip-git-repo-check", "-m", model]);
        let events = events(codex.arg(r#"mcp__tollgate__web__echo {"text": "hello"}"#));
        let done = |kind: &str| {
            let mut done = events.iter().filter(|event| event["type"] == "item.completed");
            done.find(|event| event["item"]["type"] == kind).unwrap_or_else(|| panic!("{model}: {events:?}"))
        };
        let call = &done("mcp_tool_call")["item"];
        let content = &call["result"]["content"];
        assert_eq!(*content, json!([{"type": "text", "text": "web: hello"}]), "{model}: {call}");
        done("agent_message");
        assert_eq!(events.last().unwrap()["type"], "turn.completed", "{model}");
    }
    assert_eq!(fixture.recorded_calls(2).await, json!([["default/ada", "echo", "default/backend/web", 2]]));
}
