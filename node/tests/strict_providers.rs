//! Sends conversations that mix several vendors' models, with commonly used parameters, to simulated providers that
//! validate requests as strictly as the real ones.

use serde_json::{Value, json};

use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, backend, key, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest};

/// Models that use OpenAI's format.
const CHAT_MODELS: [&str; 8] =
    ["gpt-5", "gpt-5.1", "gpt-5.6", "gpt-4o", "mistral-large-latest", "deepseek-v4", "kimi-k2", "qwen3.6"];
const CLAUDE_MODELS: [&str; 4] =
    ["claude-sonnet-4-5", "claude-opus-4-6", "claude-opus-5", "claude-sonnet-5-5"];
const BEDROCK_MODEL: &str = "us.anthropic.claude-sonnet-4-6";
const COHERE_MODEL: &str = "command-a-plus-05-2026";

async fn setup() -> (Gateway, MockProvider) {
    let mock_provider = MockProvider::start(&["--strict", "--no-auth"]).await;
    let address = mock_provider.address();
    let rules = |models: &[&str], backend: &str| {
        models.iter().map(|model| rule(model, &format!("{{name: {backend}}}"), "")).collect::<String>()
    };
    let manifest = GATEWAY.to_owned()
        + &openai("chat", &address)
        + &anthropic("claude", &address)
        + &backend("converse", "{name: AWSBedrock}", &address)
        + &key("converse", KeyKind::OpenAi, "key-of-the-backend")
        + &backend("cohere", "{name: Cohere}", &address)
        + &key("cohere", KeyKind::OpenAi, "key-of-the-backend")
        + &route(
            "all",
            "",
            &[
                rules(&CHAT_MODELS, "chat"),
                rules(&CLAUDE_MODELS, "claude"),
                rules(&[BEDROCK_MODEL], "converse"),
                rules(&[COHERE_MODEL], "cohere"),
            ]
            .concat(),
        );
    (Gateway::start(&manifest).await, mock_provider)
}

/// Tool call IDs and tool names that only some providers accept.
fn names() -> [(&'static str, String); 3] {
    let long = format!("mcp__{}__read", "a_server_of_tools_".repeat(4));
    [
        ("toolu_01A09q90qw90lq917835lq9", "read_file".to_owned()),
        ("functions.read:0", "read".to_owned()),
        ("c", long),
    ]
}

/// A schema as pydantic writes it.
fn schema() -> Value {
    json!({"type": "object", "required": ["age"], "properties": {
        "age": {"type": "integer", "minimum": 0, "maximum": 150}, "name": {"type": "string", "maxLength": 9}}})
}

fn chat(model: &str, (id, name): (&str, &str)) -> Value {
    json!({
        "model": model, "temperature": 0, "max_tokens": 3000, "user": "anna@example.com", "parallel_tool_calls": true,
        "messages": [
            {"role": "system", "content": "Be brief."}, {"role": "developer", "content": "No jokes."},
            {"role": "user", "content": "Read a."},
            {"role": "assistant", "content": null, "reasoning_content": "I should read it.",
             "tool_calls": [{"id": id, "type": "function", "function": {"name": name, "arguments": "{}"}}]},
            {"role": "tool", "tool_call_id": id, "content": [{"type": "text", "text": "4", "cache_control": {"type": "ephemeral"}}]},
            {"role": "assistant", "content": "It says 4."},
            {"role": "system", "content": "From now on in French."}, {"role": "user", "content": "And b?"},
        ],
        "tools": [{"type": "function", "function": {"name": name, "parameters": schema()}}],
        "response_format": {"type": "json_schema", "json_schema": {"name": "person", "schema": schema()}},
    })
}

fn messages(model: &str, (id, name): (&str, &str)) -> Value {
    json!({
        "model": model, "temperature": 0, "max_tokens": 3000, "system": "Be brief.",
        "messages": [
            {"role": "user", "content": "Read a."},
            {"role": "assistant", "content": [
                {"type": "thinking", "thinking": "I should read it.", "signature": ""},
                {"type": "tool_use", "id": id, "name": name, "input": {}}]},
            {"role": "user", "content": [{"type": "tool_result", "tool_use_id": id, "content": "4"}]},
            {"role": "assistant", "content": [{"type": "thinking", "thinking": "Hm.", "signature": "google:c2ln"},
                {"type": "text", "text": "It says 4."}]},
            {"role": "user", "content": "And b?"},
        ],
        "tools": [{"name": name, "input_schema": schema()}],
    })
}

#[tokio::test]
async fn a_conversation_can_change_its_model_at_any_turn() {
    let (gateway, _mock_provider) = setup().await;
    let models = CHAT_MODELS.iter().chain(&CLAUDE_MODELS).chain([&BEDROCK_MODEL, &COHERE_MODEL]);
    for model in models {
        for (id, name) in &names() {
            let body = chat(model, (id, name));
            // Requests in OpenAI's format pass through to these models untranslated, so the client is responsible for
            // them.
            if !CHAT_MODELS.contains(model) {
                let response =
                    gateway.send(&TestRequest::post("/v1/chat/completions", body.to_string())).await;
                assert_eq!(response.status, 200, "{model}, a chat with {id} {name}: {}", response.text());
                assert_original_tool_name(
                    &response.json()["choices"][0]["message"]["tool_calls"][0]["function"],
                    name,
                );
            }
            let body = messages(model, (id, name));
            let response = gateway
                .send(
                    &TestRequest::post("/v1/messages", body.to_string())
                        .header("anthropic-version", "2023-06-01"),
                )
                .await;
            assert_eq!(response.status, 200, "{model}, messages with {id} {name}: {}", response.text());
            let blocks = response.json()["content"].as_array().unwrap().clone();
            blocks
                .iter()
                .filter(|block| block["type"] == "tool_use")
                .for_each(|call| assert_original_tool_name(call, name));
        }
    }
}

/// The client must see the original tool name, even if the provider was sent a different one.
fn assert_original_tool_name(call: &Value, name: &str) {
    assert!(call.is_null() || call["name"] == name, "{call}");
}

#[tokio::test]
async fn an_assistant_prefill_is_accepted() {
    let (gateway, _mock_provider) = setup().await;
    let messages =
        json!([{"role": "user", "content": "Count."}, {"role": "assistant", "content": "One, two"}]);
    for model in CLAUDE_MODELS {
        let body = json!({"model": model, "messages": messages, "stop": ["\n\n", "END"]}).to_string();
        gateway.send(&TestRequest::post("/v1/chat/completions", body)).await.expect(200);
    }
}
