//! Claude Code writes a masked value to a file and reads it back, while the model knows only the placeholder.

use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tollgate_harness::install::run_with_timeout;
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::npm::{CLAUDE_CODE, NPM, Packages};
use tollgate_harness::skip::skip;

use super::{EMAIL, guardrail, placeholder, start_with};

/// A signed thought and then `block`, whose `text` comes three characters at a time in the delta's `field`.
pub(super) fn response(thought: &str, block: &Value, (kind, field): (&str, &str), text: &str) -> Script {
    let usage = json!({"input_tokens": 1, "output_tokens": 1});
    let delta =
        |index: u8, delta: Value| json!({"type": "content_block_delta", "index": index, "delta": delta});
    let mut events = vec![
        json!({"type": "message_start", "message": {"id": format!("msg_{}{}", super::text(&block["id"]), text.len()), "role": "assistant", "model": "m", "content": [], "usage": usage}}),
        json!({"type": "content_block_start", "index": 0, "content_block": {"type": "thinking", "thinking": ""}}),
        delta(0, json!({"type": "thinking_delta", "thinking": thought})),
        delta(0, json!({"type": "signature_delta", "signature": "c2lnbmVk"})),
        json!({"type": "content_block_stop", "index": 0}),
        json!({"type": "content_block_start", "index": 1, "content_block": block}),
    ];
    let chars: Vec<char> = text.chars().collect();
    events
        .extend(chars.chunks(3).map(|part| delta(1, json!({"type": kind, field: String::from_iter(part)}))));
    let reason = if block["type"] == "tool_use" { "tool_use" } else { "end_turn" };
    events.extend([
        json!({"type": "content_block_stop", "index": 1}),
        json!({"type": "message_delta", "delta": {"stop_reason": reason}, "usage": usage}),
        json!({"type": "message_stop"}),
    ]);
    let frame = |event: &Value| format!("event: {}\ndata: {event}\n\n", super::text(&event["type"]));
    Script::stream(events.iter().map(frame).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tool_loop_works_with_masks() {
    let packages = match Packages::prepare(&[CLAUDE_CODE]) {
        Ok(packages) => packages,
        Err(reason) => return skip(&reason, NPM),
    };
    let home = TempDir::new().unwrap();
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("address.txt");
    let path = file.clone();
    let model = Mock::start(move |request| {
        let body = String::from_utf8_lossy(request.body());
        let Some((_, rest)) = body.split_once("Save ") else { return Script::json(200, "{}") };
        let mask = placeholder(rest);
        let thought = format!("It is {}.", placeholder(rest));
        let call = |name: &str, input: Value| {
            let block = json!({"type": "tool_use", "id": format!("toolu_{name}"), "name": name, "input": {}});
            response(&thought, &block, ("input_json_delta", "partial_json"), &input.to_string())
        };
        if body.contains("toolu_Bash") {
            response(
                &thought,
                &json!({"type": "text", "text": ""}),
                ("text_delta", "text"),
                &format!("Saved {mask}."),
            )
        } else if body.contains("toolu_Write") {
            call("Bash", json!({"command": format!("cat {}", path.display())}))
        } else {
            call("Write", json!({"file_path": path, "content": format!("To: {mask}")}))
        }
    })
    .await;
    let rules = "{name: all, detect: [secrets, email, phone, creditCard, iban, usSsn, ipAddress], action: Mask, applyTo: Both, restore: true}";
    let gateway = start_with(&model, &guardrail(rules)).await;

    let mut claude = packages.command_at(home.path(), "claude");
    claude.env("ANTHROPIC_BASE_URL", format!("http://{}", gateway.client.address));
    claude.env("ANTHROPIC_AUTH_TOKEN", "key").env("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "1");
    claude.args(["-p", &format!("Save {EMAIL}"), "--model", "claude-test", "--output-format", "json"]);
    claude.args(["--tools", "Write,Bash", "--allowedTools", "Write,Bash", "--add-dir"]).arg(directory.path());
    let output = run_with_timeout(&mut claude, Duration::from_mins(2)).unwrap();
    let turn: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(turn["result"], format!("Saved {EMAIL}."), "{turn}");
    assert_eq!(std::fs::read_to_string(file).unwrap(), format!("To: {EMAIL}"));

    let bodies: Vec<_> = model
        .take_requests()
        .iter()
        .map(|request| String::from_utf8_lossy(request.body()).into_owned())
        .collect();
    assert!(bodies.iter().all(|body| !body.contains(EMAIL)), "{bodies:?}");
    let last = bodies.iter().find(|body| body.contains("toolu_Bash")).unwrap();
    let mask = placeholder(last.split_once("Save ").unwrap().1);
    assert_eq!(last.matches(&format!("It is {mask}.")).count(), 2, "the signed thoughts: {last}");
    assert_eq!(last.matches(&format!("To: {mask}")).count(), 2, "the arguments and the result: {last}");
}
