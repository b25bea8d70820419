//! `--strict`: rejects requests that real providers reject but mocks usually accept, so that a request that passes here
//! also passes in production. Each rule comes from a provider's documentation or error responses, and its message
//! resembles the provider's.
//!
//! The endpoint selects the provider whose rules apply. Many providers share Chat Completions, so there the model name
//! selects it.

use http::StatusCode;
use serde_json::Value;

use super::error::ApiError;
use super::request::array_items;
use super::route::Endpoint;

/// JSON Schema keywords that Claude's structured outputs reject.
const UNSUPPORTED_SCHEMA_KEYWORDS: [&str; 13] = [
    "minimum",
    "maximum",
    "exclusiveMinimum",
    "exclusiveMaximum",
    "multipleOf",
    "minLength",
    "maxLength",
    "maxItems",
    "uniqueItems",
    "oneOf",
    "not",
    "patternProperties",
    "propertyNames",
];

pub(crate) fn check(endpoint: &Endpoint, model: &str, body: &Value) -> Result<(), ApiError> {
    if *endpoint == Endpoint::Messages {
        anthropic(model, body)
    } else if matches!(endpoint, Endpoint::Converse { .. }) {
        converse(body)
    } else if *endpoint == Endpoint::Chat {
        array_items(&body["tools"]).try_for_each(|tool| check_tool_name(&tool["function"]["name"]))?;
        chat(model, body)
    } else if *endpoint == Endpoint::Responses {
        let mut functions = array_items(&body["tools"]).filter(|tool| tool["type"] == "function");
        functions.try_for_each(|tool| check_tool_name(&tool["name"]))?;
        check_sampling(model, body, &body["reasoning"]["effort"])
    } else if *endpoint == Endpoint::CohereChat {
        cohere(body)
    } else {
        Ok(())
    }
}

fn chat(model: &str, body: &Value) -> Result<(), ApiError> {
    if is_openai_model(model) {
        openai(model, body)
    } else if model.contains("mistral") {
        mistral(body)
    } else if model.contains("deepseek") || model.contains("kimi") {
        deepseek(body)
    } else {
        check_chat_template(body)
    }
}

fn is_openai_model(model: &str) -> bool {
    model.starts_with("gpt-") && !model.starts_with("gpt-oss")
        || model.starts_with("o3")
        || model.starts_with("o4")
}

fn anthropic(model: &str, body: &Value) -> Result<(), ApiError> {
    for block in array_items(&body["messages"]).flat_map(|message| array_items(&message["content"])) {
        check_tool_call_id(block.get("id").or(block.get("tool_use_id")))?;
        // The mock provider's signatures have no colon, so one with a colon was made elsewhere.
        let signature = block["signature"].as_str().unwrap_or_default();
        if block["type"] == "thinking" && (signature.is_empty() || signature.contains(':')) {
            return reject("messages: Invalid `signature` in `thinking` block");
        }
        if array_items(&block["content"]).any(|part| part.get("cache_control").is_some()) {
            return reject(
                "messages: cache_control: Extra inputs are not permitted inside tool_result.content",
            );
        }
    }
    if array_items(&body["stop_sequences"])
        .any(|stop| stop.as_str().is_some_and(|stop| stop.trim().is_empty()))
    {
        return reject("stop_sequences: each stop sequence must contain non-whitespace");
    }
    if body["metadata"]["user_id"].as_str().is_some_and(|user| user.contains('@')) {
        return reject("metadata.user_id: it looks like an email address");
    }
    // Only Claude models up to version 4.5 accept a prefill, which is a final assistant message.
    let is_older = ["-3-", "-4-0", "-4-1", "-4-5"].iter().any(|version| model.contains(version));
    if !is_older && array_items(&body["messages"]).last().is_some_and(|last| last["role"] == "assistant") {
        return reject(
            "This model does not support assistant message prefill. The conversation must end with a user message.",
        );
    }
    let strict: Vec<&Value> = array_items(&body["tools"]).filter(|tool| tool["strict"] == true).collect();
    if strict.len() > 20 {
        return reject("tools: too many strict tools");
    }
    let output_schema = &body["output_config"]["format"]["schema"];
    strict.into_iter().map(|tool| &tool["input_schema"]).chain([output_schema]).try_for_each(check_schema)
}

/// Checks a JSON Schema against Claude's rules, which apply only to strict tools and structured output.
fn check_schema(schema: &Value) -> Result<(), ApiError> {
    let Some(members) = schema.as_object() else { return Ok(()) };
    if let Some(keyword) = members.keys().find(|name| UNSUPPORTED_SCHEMA_KEYWORDS.contains(&name.as_str())) {
        return reject(&format!(
            "schema: For '{}' type, property '{keyword}' is not supported",
            schema["type"]
        ));
    }
    if (schema["type"] == "object" || members.contains_key("properties"))
        && schema["additionalProperties"] != false
    {
        return reject("schema: For 'object' type, 'additionalProperties' must be explicitly set to false");
    }
    let named = ["properties", "$defs"].into_iter().filter_map(|name| members.get(name)?.as_object());
    named.flat_map(serde_json::Map::values).try_for_each(check_schema)?;
    if let Some(items) = members.get("items") {
        check_schema(items)?;
    }
    array_items(&schema["anyOf"]).try_for_each(check_schema)
}

fn openai(model: &str, body: &Value) -> Result<(), ApiError> {
    for message in array_items(&body["messages"]) {
        if message.get("reasoning_content").is_some() {
            return reject("Unrecognized request argument supplied: messages.reasoning_content");
        }
        let ids =
            array_items(&message["tool_calls"]).map(|call| &call["id"]).chain([&message["tool_call_id"]]);
        if ids.filter_map(Value::as_str).any(|id| id.len() > 40) {
            return reject(
                "Invalid 'messages.tool_calls.id': string too long. Expected a string with maximum length 40.",
            );
        }
    }
    check_sampling(model, body, &body["reasoning_effort"])
}

/// Checks the reasoning `effort` against the model. If one of OpenAI's models reasons, also rejects sampling
/// parameters.
fn check_sampling(model: &str, body: &Value, effort: &Value) -> Result<(), ApiError> {
    let never_reasons = ["gpt-3", "gpt-4", "-chat"].iter().any(|name| model.contains(name));
    let reasoning_is_optional = model.starts_with("gpt-5.") || model.starts_with("gpt-6");
    if never_reasons && !effort.is_null() {
        return reject("Unrecognized request argument supplied: reasoning_effort");
    }
    // Models whose reasoning is optional call their lowest effort `none`, and the others call it `minimal`.
    let unsupported = if reasoning_is_optional { "minimal" } else { "none" };
    if effort == unsupported {
        return reject(&format!(
            "Unsupported value: '{unsupported}' is not supported with the '{model}' model."
        ));
    }
    let is_reasoning_off = reasoning_is_optional && (effort == "none" || effort.is_null());
    if !is_openai_model(model) || never_reasons || is_reasoning_off {
        return Ok(());
    }
    // The model reasons, so these parameters must be absent. The value 1, which is the default of `temperature` and
    // `top_p`, is tolerated for all of them.
    for name in ["temperature", "top_p", "stop", "presence_penalty", "frequency_penalty", "max_tokens"] {
        if !(body[name].is_null() || body[name] == 1 || body[name] == 1.0) {
            return reject(&format!("Unsupported parameter: '{name}' is not supported with this model."));
        }
    }
    Ok(())
}

/// Rejects fields that Mistral's SDK types do not have.
fn mistral(body: &Value) -> Result<(), ApiError> {
    for name in ["max_completion_tokens", "stream_options", "reasoning_content"] {
        let is_present = body.get(name).is_some()
            || array_items(&body["messages"]).any(|message| message.get(name).is_some());
        if is_present {
            let message = format!("{name}: Extra inputs are not permitted (extra_forbidden)");
            return Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, message));
        }
    }
    let calls = array_items(&body["messages"]).flat_map(|message| array_items(&message["tool_calls"]));
    let is_valid = |id: &str| id.len() == 9 && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if calls.filter_map(|call| call["id"].as_str()).any(|id| !is_valid(id)) {
        return reject("Tool call id must be a-z, A-Z, 0-9, with a length of 9.");
    }
    Ok(())
}

fn deepseek(body: &Value) -> Result<(), ApiError> {
    let mut assistant_messages =
        array_items(&body["messages"]).filter(|message| message["role"] == "assistant");
    if assistant_messages.any(|message| message.get("reasoning_content").is_none()) {
        return reject("The `reasoning_content` in the thinking mode must be passed back to the API.");
    }
    Ok(())
}

/// Servers for open-weight models reject a system message that is not first, because their chat templates do.
fn check_chat_template(body: &Value) -> Result<(), ApiError> {
    let is_late = array_items(&body["messages"]).skip(1).any(|message| message["role"] == "system");
    if is_late { reject("System message must be at the beginning.") } else { Ok(()) }
}

fn cohere(body: &Value) -> Result<(), ApiError> {
    #[rustfmt::skip]
    let ranges = [
        ("temperature",       0.0,  1.0),
        ("p",                 0.01, 0.99),
        ("k",                 0.0,  500.0),
        ("frequency_penalty", 0.0,  1.0),
        ("presence_penalty",  0.0,  1.0),
    ];
    for (name, min, max) in ranges {
        if body[name].as_f64().is_some_and(|value| !(min..=max).contains(&value)) {
            return reject(&format!("invalid request: {name} must be between {min} and {max}"));
        }
    }
    Ok(())
}

fn converse(body: &Value) -> Result<(), ApiError> {
    let mut uses_tools = false;
    for block in array_items(&body["messages"]).flat_map(|message| array_items(&message["content"])) {
        for kind in ["toolUse", "toolResult"] {
            uses_tools |= block.get(kind).is_some();
            check_tool_call_id(block[kind].get("toolUseId"))?;
        }
    }
    if uses_tools && body["toolConfig"].is_null() {
        return reject(
            "The toolConfig field must be defined when using toolUse and toolResult content blocks.",
        );
    }
    array_items(&body["toolConfig"]["tools"]).try_for_each(|tool| check_tool_name(&tool["toolSpec"]["name"]))
}

fn check_tool_name(name: &Value) -> Result<(), ApiError> {
    match name.as_str() {
        Some(name) if name.len() > 64 || !is_identifier(name) => {
            reject("Invalid 'tools.function.name': expected a string that matches '^[a-zA-Z0-9_-]{1,64}$'.")
        }
        Some(_) | None => Ok(()),
    }
}

fn check_tool_call_id(id: Option<&Value>) -> Result<(), ApiError> {
    match id.and_then(Value::as_str) {
        Some(id) if !is_identifier(id) => {
            reject("tool_use.id: String should match pattern '^[a-zA-Z0-9_-]+$'")
        }
        Some(_) | None => Ok(()),
    }
}

fn is_identifier(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
}

fn reject(message: &str) -> Result<(), ApiError> {
    Err(ApiError::bad_request(message))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rejects_what_the_real_provider_rejects() {
        let call = |id: &str| json!([{"role": "assistant", "tool_calls": [{"id": id}]}]);
        let result = |block: Value| json!({"messages": [{"role": "user", "content": [block]}]});
        let tool = |name: &str| json!([{"type": "function", "name": name, "function": {"name": name}}]);
        let with_schema = |schema: Value| json!({"output_config": {"format": {"schema": schema}}});
        let late = json!({"messages": [{"role": "user"}, {"role": "system"}]});
        let converse = || Endpoint::Converse { stream: false };
        #[rustfmt::skip]
        let rows = [
            // endpoint          model              body                                                                   in the error
            (Endpoint::Messages, "claude-opus-5",   result(json!({"type": "tool_result", "tool_use_id": "f:0"})),          "pattern"),
            (Endpoint::Messages, "claude-opus-5",   result(json!({"type": "thinking", "signature": ""})),                  "signature"),
            (Endpoint::Messages, "claude-opus-5",   result(json!({"content": [{"cache_control": {}}]})),                   "cache_control"),
            (Endpoint::Messages, "claude-opus-5",   json!({"stop_sequences": ["\n"]}),                                     "whitespace"),
            (Endpoint::Messages, "claude-opus-5",   json!({"metadata": {"user_id": "a@b"}}),                               "email"),
            (Endpoint::Messages, "claude-opus-4-6", json!({"messages": [{"role": "assistant"}]}),                          "prefill"),
            (Endpoint::Messages, "claude-opus-5",   with_schema(json!({"type": "integer", "minimum": 1})),                       "minimum"),
            (Endpoint::Messages, "claude-opus-5",   with_schema(json!({"anyOf": [{"type": "object"}]})),                         "additionalProperties"),
            (Endpoint::Chat,     "gpt-5",           json!({"temperature": 0}),                                             "temperature"),
            (Endpoint::Chat,     "gpt-5",           json!({"reasoning_effort": "none"}),                                   "none"),
            (Endpoint::Chat,     "gpt-5",           json!({"messages": call(&"x".repeat(41))}),                            "maximum length 40"),
            (Endpoint::Chat,     "gpt-4o",          json!({"reasoning_effort": "low"}),                                    "reasoning_effort"),
            (Endpoint::Chat,     "qwen3",           json!({"tools": tool(&"x".repeat(65))}),                               "name"),
            (Endpoint::Chat,     "qwen3",           late,                                                                  "at the beginning"),
            (Endpoint::Chat,     "mistral-large",   json!({"stream_options": {}}),                                         "extra_forbidden"),
            (Endpoint::Chat,     "mistral-large",   json!({"messages": call("c1")}),                                       "length of 9"),
            (Endpoint::Chat,     "deepseek-v4",     json!({"messages": call("c1")}),                                       "passed back"),
            (Endpoint::Responses, "gpt-5.1",        json!({"reasoning": {"effort": "minimal"}}),                           "minimal"),
            (Endpoint::CohereChat, "command-a",     json!({"p": 1}),                                                       "0.99"),
            (converse(),         "claude",          result(json!({"toolUse": {"toolUseId": "a"}})),                        "toolConfig"),
        ];
        for (endpoint, model, body, words) in rows {
            let error = check(&endpoint, model, &body).expect_err(words);
            assert!(error.message.contains(words), "{model} {body}: {}", error.message);
        }
        let good = json!({"messages": [{"role": "system"}, {"role": "user"}], "temperature": 1});
        for (endpoint, model) in
            [(Endpoint::Messages, "claude-opus-5"), (Endpoint::Chat, "gpt-5"), (Endpoint::Chat, "qwen3")]
        {
            check(&endpoint, model, &good).unwrap();
        }
    }
}
