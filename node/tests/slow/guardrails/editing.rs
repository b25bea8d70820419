//! Real agents edit a repository that has sample keys, under the manual's first Guardrail.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tollgate_harness::Gateway;
use tollgate_harness::install::run_with_timeout;
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::npm::{CLAUDE_CODE, CODEX, NPM, Packages};
use tollgate_harness::skip::skip;

use super::{EMAIL, KEY, claude_code, placeholder, start_with, text};
use crate::every_route::consumer;

const MANUAL: &str = include_str!("../../../../deploy/docs/guardrails.md");
const KEY_LINE: &str = "q7Lr2Vx9Tb4Nc8Kd1Mf6Pg3Hs5Jw0YzAeUiOoBn3Zx8Cv1Bm6As2Df7Gh4Jk9Lq5W";
const PASSWORD: &str = "t7Qm2xLw9RbK4vZc";

fn repository() -> TempDir {
    let directory = TempDir::new().unwrap();
    let key = format!("-----BEGIN PRIVATE KEY-----\n{KEY_LINE}\n{KEY_LINE}\n-----END PRIVATE KEY-----\n");
    let instructions = format!("The tests use the token {KEY}.\n");
    let settings = settings("owner");
    for (name, content) in [
        ("sample.pem", &key),
        ("settings.ini", &settings),
        ("CLAUDE.md", &instructions),
        ("AGENTS.md", &instructions),
    ] {
        std::fs::write(directory.path().join(name), content).unwrap();
    }
    directory
}

fn settings(name: &str) -> String {
    format!("{name} = {EMAIL}\nDB_PASSWORD={PASSWORD}\n")
}

async fn gateway(model: &Mock) -> Gateway {
    let (_, from_example) = MANUAL.split_once("```yaml\n").unwrap();
    let (example, _) = from_example.split_once("```").unwrap();
    start_with(model, &format!("---\n{example}{}", consumer("app", "team: support"))).await
}

/// Runs an agent, and checks that it has renamed the setting and that the model has seen no value.
fn check(agent: &mut Command, repository: &Path, model: &Mock) {
    let output = run_with_timeout(agent.current_dir(repository), Duration::from_mins(2)).unwrap();
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains("Renamed."),
        "{output:?}"
    );
    assert_eq!(std::fs::read_to_string(repository.join("settings.ini")).unwrap(), settings("contact"));

    let requests = model.take_requests();
    let sent: String = requests.iter().map(|request| String::from_utf8_lossy(request.body())).collect();
    for expected in ["withheld its result", "the token [SECRET_", "DB_PASSWORD=[PASSWORD_"] {
        assert!(sent.contains(expected), "{expected}");
    }
    for value in [EMAIL, KEY, KEY_LINE, PASSWORD] {
        assert!(!sent.contains(value), "{value}");
    }
}

/// The line that the model replaces, as it knows it.
fn old_line(body: &str) -> String {
    format!("owner = {}", placeholder(body.split_once("owner = ").unwrap().1))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claude_code_finishes_its_task() {
    let packages = match Packages::prepare(&[CLAUDE_CODE]) {
        Ok(packages) => packages,
        Err(reason) => return skip(&reason, NPM),
    };
    let home = TempDir::new().unwrap();
    let repository = repository();
    let root = repository.path().to_owned();
    let model = Mock::start(move |request| {
        let body = String::from_utf8_lossy(request.body());
        let step = (0..9).find(|step| !body.contains(&format!("toolu_step{step}"))).unwrap();
        let (name, input) = match step {
            0 => ("Read", json!({"file_path": root.join("sample.pem")})),
            1 => ("Bash", json!({"command": "grep -n . sample.pem"})),
            2 => ("Read", json!({"file_path": root.join("settings.ini")})),
            3 => {
                let old = old_line(&body);
                ("Edit", json!({"file_path": root.join("settings.ini"), "new_string": old.replace("owner", "contact"), "old_string": old}))
            }
            _ => return claude_code::response("", &json!({"type": "text", "text": ""}), ("text_delta", "text"), "Renamed."),
        };
        let block = json!({"type": "tool_use", "id": format!("toolu_step{step}"), "name": name, "input": {}});
        claude_code::response("Next.", &block, ("input_json_delta", "partial_json"), &input.to_string())
    })
    .await;
    let gateway = gateway(&model).await;

    let mut claude = packages.command_at(home.path(), "claude");
    claude.env("ANTHROPIC_BASE_URL", format!("http://{}", gateway.client.address));
    claude.env("ANTHROPIC_AUTH_TOKEN", "sk-app").env("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "1");
    claude.args(["-p", "Rename the setting", "--model", "claude-test"]);
    claude.args(["--tools", "Read,Edit,Bash", "--allowedTools", "Read,Edit,Bash"]);
    check(&mut claude, repository.path(), &model);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn codex_finishes_its_task() {
    let packages = match Packages::prepare(&[CODEX]) {
        Ok(packages) => packages,
        Err(reason) => return skip(&reason, NPM),
    };
    let home = TempDir::new().unwrap();
    let repository = repository();
    let model = Mock::start(|request| {
        let body = String::from_utf8_lossy(request.body());
        let step = (0..9).find(|step| !body.contains(&format!("call_step{step}"))).unwrap();
        let call = |command: &str| {
            let arguments = json!({"cmd": command}).to_string();
            json!({"type": "function_call", "call_id": format!("call_step{step}"), "name": "exec_command", "arguments": arguments})
        };
        let item = match step {
            0 => call("nl -ba sample.pem"),
            1 => call("cat settings.ini"),
            2 => call(&format!("sed -i 's/{0}/{1}/' settings.ini", old_line(&body), old_line(&body).replace("owner", "contact"))),
            _ => json!({"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": "Renamed."}]}),
        };
        let usage = json!({"input_tokens": 1, "output_tokens": 1, "total_tokens": 2});
        let events = [
            json!({"type": "response.created", "response": {"id": "resp_1"}}),
            json!({"type": "response.output_item.done", "output_index": 0, "item": item}),
            json!({"type": "response.completed", "response": {"id": "resp_1", "status": "completed", "usage": usage}}),
        ];
        let frame = |event: &Value| format!("event: {}\ndata: {event}\n\n", text(&event["type"]));
        Script::stream(events.iter().map(frame).collect())
    })
    .await;
    let gateway = gateway(&model).await;

    let address = gateway.client.address;
    let provider = format!(
        "model_providers.t={{name='t', base_url='http://{address}/v1', env_key='KEY', wire_api='responses'}}"
    );
    let mut codex = packages.command_at(home.path(), "codex");
    codex.env("KEY", "sk-app").args([
        "exec",
        "--skip-git-repo-check",
        "--dangerously-bypass-approvals-and-sandbox",
    ]);
    codex.args(["-c", "model_provider=t", "-c", &provider, "-m", "gpt-test", "Rename the setting"]);
    check(&mut codex, repository.path(), &model);
}
