//! Golden tests: translates each case's request and responses and compares the results with files.
//!
//! | file | content | generated from |
//! | --- | --- | --- |
//! | `upstream.json` | the upstream request | `client.json`, and `target.json` if the case has one |
//! | `client_reply.json` | the non-streaming response | `upstream_reply.json` |
//! | `client_stream.sse` | the streaming response | `upstream_stream.sse` |
//!
//! `UPDATE_GOLDEN=1` regenerates these files; review the diff.
#![expect(clippy::disallowed_methods, reason = "golden data are files")]

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::Value;

use super::{
    ChatFields, Codec, EncodeTarget, EncoderOptions, anthropic_messages, bedrock_converse, gemini,
    openai_chat, openai_responses,
};
use crate::canonical::Request;
use crate::canonical::{Event, Retained};
use crate::endpoint::Schema;
use crate::error::Untranslatable;
use crate::model_rules::ModelRules;
use crate::wire::Wire;

/// Finding fewer cases means that the test data was not read correctly.
const MIN_CASES: usize = 6;

#[test]
fn a_chat_client_and_an_anthropic_upstream() {
    run("chat_to_anthropic", &openai_chat::CODEC, &anthropic_messages::CODEC, "claude-sonnet-4-5");
}

#[test]
fn a_messages_client_and_a_chat_upstream() {
    run("messages_to_openai", &anthropic_messages::CODEC, &openai_chat::CODEC, "gpt-5.1");
}

#[test]
fn a_chat_client_and_a_gemini_upstream() {
    run("chat_to_gemini", &openai_chat::CODEC, &gemini::CODEC, "gemini-2.5-flash");
}

#[test]
fn a_messages_client_and_a_gemini_upstream() {
    run("messages_to_gemini", &anthropic_messages::CODEC, &gemini::CODEC, "gemini-2.5-flash");
}

#[test]
fn a_gemini_client_and_a_chat_upstream() {
    run("gemini_to_openai", &gemini::CODEC, &openai_chat::CODEC, "gpt-5.1");
}

#[test]
fn a_gemini_client_and_an_anthropic_upstream() {
    run("gemini_to_anthropic", &gemini::CODEC, &anthropic_messages::CODEC, "claude-sonnet-4-5");
}

#[test]
fn a_chat_client_and_a_converse_upstream() {
    run("chat_to_converse", &openai_chat::CODEC, &bedrock_converse::CODEC, CLAUDE_AT_BEDROCK);
}

#[test]
fn a_messages_client_and_a_converse_upstream() {
    run("messages_to_converse", &anthropic_messages::CODEC, &bedrock_converse::CODEC, CLAUDE_AT_BEDROCK);
}

#[test]
fn a_responses_client_and_a_chat_upstream() {
    run("responses_to_openai", &openai_responses::CODEC, &openai_chat::CODEC, "gpt-5.1");
}

#[test]
fn a_responses_client_and_an_anthropic_upstream() {
    run("responses_to_anthropic", &openai_responses::CODEC, &anthropic_messages::CODEC, "claude-sonnet-4-5");
}

#[test]
fn a_responses_client_and_a_gemini_upstream() {
    run("responses_to_gemini", &openai_responses::CODEC, &gemini::CODEC, "gemini-2.5-flash");
}

#[test]
fn a_responses_client_and_a_converse_upstream() {
    run("responses_to_converse", &openai_responses::CODEC, &bedrock_converse::CODEC, CLAUDE_AT_BEDROCK);
}

const CLAUDE_AT_BEDROCK: &str = "us.anthropic.claude-sonnet-4-5-20250929-v1:0";

fn run(directory: &str, client: &Codec, upstream: &Codec, model: &str) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(directory);
    let cases: Vec<PathBuf> =
        std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(cases.len() >= MIN_CASES, "{} cases in {}", cases.len(), directory.display());
    for case in cases {
        let retained = check_request(&case, client, upstream, model);
        if let Some(body) = read(&case.join("upstream_reply.json")) {
            let reply = (upstream.decode_reply)(body.as_bytes()).unwrap();
            compare_json(&case.join("client_reply.json"), &(client.encode_reply)(&reply, &retained));
        }
        check_stream(&case, (client, upstream), retained);
    }
}

/// Applies the model's rules, as a translation does before it encodes a request with `upstream`.
pub(super) fn apply_rules(
    request: &mut Request,
    upstream: &Codec,
    target: &EncodeTarget<'_>,
) -> Result<(), Untranslatable> {
    let wires = [
        Wire::ChatCompletions,
        Wire::Responses,
        Wire::Messages,
        Wire::GenerateContent,
        Wire::Converse,
        Wire::CohereChat,
    ];
    let is_upstream =
        |wire: &Wire| std::ptr::fn_addr_eq(super::codec(*wire).unwrap().decode_reply, upstream.decode_reply);
    let wire = wires.into_iter().find(is_upstream).unwrap();
    crate::exchange::apply_rules(
        request,
        wire,
        &target.rules,
        target.rules.rejected_fields.unwrap_or_default(),
    )
}

/// Checks the translated request and returns the data that its response must repeat.
fn check_request(case: &Path, client: &Codec, upstream: &Codec, model: &str) -> Arc<Retained> {
    let Some(body) = read(&case.join("client.json")) else {
        return Arc::default();
    };
    let target: Value =
        read(&case.join("target.json")).map_or(Value::Null, |text| serde_json::from_str(&text).unwrap());
    let target = EncodeTarget {
        model: target["model"].as_str().unwrap_or(model),
        rules: ModelRules::built_in(Schema::OpenAi, target["model"].as_str().unwrap_or(model)),
        output_cap: target["output_cap"].as_u64(),
        model_max_output: None,
        fields: ChatFields::OPENAI,
        capacity: 0,
    };
    let mut request = (client.decode_request)(body.as_bytes())
        .unwrap_or_else(|error| panic!("{}: {error}", case.display()));
    apply_rules(&mut request, upstream, &target).unwrap();
    let sent = (upstream.encode_request)(&request, &target)
        .unwrap_or_else(|error| panic!("{}: {error}", case.display()));
    compare_json(&case.join("upstream.json"), &sent);
    Arc::new(request.retained)
}

fn check_stream(case: &Path, (client, upstream): (&Codec, &Codec), retained: Arc<Retained>) {
    let Some(stream) = read(&case.join("upstream_stream.sse")) else {
        return;
    };
    let asks = read(&case.join("client.json")).is_some_and(|body| body.contains("include_usage"));
    let mut encoder = (client.encoder)(&EncoderOptions { show_usage: asks, created_s: 0, retained });
    let mut decoder = (upstream.decoder)();
    let mut events = Vec::new();
    let mut out = Vec::new();
    for event in stream.split_terminator("\n\n") {
        let name = event.lines().find_map(|line| line.strip_prefix("event: "));
        let data = event.lines().find_map(|line| line.strip_prefix("data: ")).unwrap();
        decoder
            .decode(name, data.as_bytes(), &mut events)
            .unwrap_or_else(|error| panic!("{}: {error}", case.display()));
    }
    // Google's streams have no terminal event; they end when the connection closes.
    if !events.iter().any(|event| matches!(event, Event::Ended | Event::Failed(_))) {
        events.push(Event::Ended);
    }
    for event in &events {
        encoder.encode(event, &mut out);
    }
    compare(&case.join("client_stream.sse"), String::from_utf8(out).unwrap());
}

/// Compares JSON, ignoring whitespace and key order.
fn compare_json(path: &Path, actual: &[u8]) {
    let actual: Value = serde_json::from_slice(actual).unwrap();
    compare(path, format!("{actual:#}\n"));
}

fn compare(path: &Path, actual: String) {
    if std::env::var("UPDATE_GOLDEN").is_ok() {
        std::fs::write(path, actual).unwrap();
        return;
    }
    let golden = read(path).unwrap_or_else(|| panic!("{} is missing", path.display()));
    assert_eq!(actual, golden, "{}", path.display());
}

fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}
