//! Anthropic's `POST /v1/messages`, `POST /v1/messages/count_tokens` and model list.
//!
//! A prompt is cached only up to a `cache_control` breakpoint. `input_tokens` excludes cache reads and writes. Usage in
//! `message_delta` is cumulative.

mod stream;

use bytes::Bytes;
use serde_json::{Value, json};

use super::content;
use super::error::ApiError;
use super::generate::{Completion, FinishReason, Part, ToolCall, Usage, generate};
use super::reply::{HandlerContext, Payload, Reply};
use super::request::{ModelRequest, ParallelCalls, Tool, ToolChoice, flag, list, optional_count, strings};
use super::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};

/// Reasoning tokens generated when thinking is enabled, unless the thinking budget is lower.
const THINKING_TOKENS: u64 = 16;

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let mut request = read(context)?;
    request.output_cap = optional_count(context.body, "max_tokens")?;
    if request.output_cap.is_none() {
        return Err(ApiError::field("max_tokens", "a whole number above 0"));
    }
    let completion = generate(&request, context.generation, context.fingerprint);
    let cached = context.use_cache_to_breakpoint(&request.prompt);
    let usage = Usage {
        input: request.prompt.tokens(),
        cached: cached.read,
        cache_written: cached.written,
        output: completion.output_tokens(),
        reasoning: completion.reasoning_tokens(),
    };
    let payload = if flag(context.body, "stream")? {
        Payload::Events(stream::events(context, &completion, &usage))
    } else {
        Payload::Json(full_response(context, &completion, &usage))
    };
    Ok(Reply { usage, payload })
}

/// Counts input tokens without generating output. Records no usage.
pub(crate) fn count_tokens(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let request = read(context)?;
    let body = json!({"input_tokens": request.prompt.tokens()}).to_string();
    Ok(Reply { usage: Usage::default(), payload: Payload::Json(body.into()) })
}

pub(crate) fn models(names: &[String]) -> Value {
    let data: Vec<Value> = names.iter().map(|name| model(name)).collect();
    json!({"data": data, "has_more": false, "first_id": names.first(), "last_id": names.last()})
}

pub(crate) fn model(name: &str) -> Value {
    json!({"type": "model", "id": name, "display_name": name, "created_at": "2026-01-01T00:00:00Z"})
}

pub(super) fn read(context: &HandlerContext<'_>) -> Result<ModelRequest, ApiError> {
    let body = context.body;
    let mut request = ModelRequest::new(context.model);
    read_tools(&mut request, body)?;
    if !body["system"].is_null() {
        request.prompt.add_fixed(MESSAGE_TOKENS);
        content::read(&mut request.prompt, &body["system"])?;
    }
    for message in list(body, "messages")? {
        request.prompt.add_fixed(MESSAGE_TOKENS);
        let blocks = content::read(&mut request.prompt, &message["content"])?;
        match message["role"].as_str() {
            Some("user") => {
                request.after_tool_result = blocks.tool_result;
                if !blocks.text.is_empty() {
                    request.user_message = blocks.text;
                }
            }
            Some("assistant" | "system") => {}
            Some(_) | None => {
                return Err(ApiError::field("messages", "the role user or assistant"));
            }
        }
    }
    request.prompt.add_fixed(PRIMING_TOKENS);
    request.stop_sequences = strings(body, "stop_sequences")?;
    request.schema = match &body["output_config"]["format"] {
        format if format["type"] == "json_schema" => Some(format["schema"].clone()),
        _ => None,
    };
    request.reasoning = match body["thinking"]["type"].as_str() {
        Some("enabled") => match body["thinking"]["budget_tokens"].as_u64() {
            Some(budget) => budget.min(THINKING_TOKENS),
            None => return Err(ApiError::field("thinking.budget_tokens", "a whole number")),
        },
        Some("adaptive") => THINKING_TOKENS,
        Some(_) | None => 0,
    };
    Ok(request)
}

fn read_tools(request: &mut ModelRequest, body: &Value) -> Result<(), ApiError> {
    for tool in body["tools"].as_array().map_or(&[][..], Vec::as_slice) {
        let name = tool["name"].as_str().ok_or_else(|| ApiError::field("tools", "a name for each tool"))?;
        // A tool without a schema is a server-side tool, which the provider runs.
        if let Some(schema) = tool.get("input_schema") {
            request.tools.push(Tool { name: name.to_owned(), schema: schema.clone() });
        }
        request.prompt.add_text(&tool.to_string());
        if !tool["cache_control"].is_null() {
            request.prompt.set_breakpoint();
        }
    }
    let choice = &body["tool_choice"];
    request.choice = match (choice["type"].as_str(), choice["name"].as_str()) {
        (None | Some("auto"), _) => ToolChoice::Auto,
        (Some("none"), _) => ToolChoice::Never,
        (Some("any"), _) => ToolChoice::Any,
        (Some("tool"), Some(name)) if request.tools.iter().any(|tool| tool.name == name) => {
            ToolChoice::Named(name.to_owned())
        }
        _ => {
            return Err(ApiError::field("tool_choice", "auto, any, none or one of the tools"));
        }
    };
    if choice["disable_parallel_tool_use"] == true {
        request.parallel = ParallelCalls::Forbidden;
    }
    Ok(())
}

fn message(context: &HandlerContext<'_>) -> Value {
    json!({
        "id": context.meta.id("msg_"),
        "type": "message",
        "role": "assistant",
        "model": context.model,
        "content": [],
        "stop_reason": null,
        "stop_sequence": null,
    })
}

fn usage_json(usage: &Usage, output: u64, reasoning: u64) -> Value {
    json!({
        "input_tokens": usage.input - usage.cached - usage.cache_written,
        "cache_creation_input_tokens": usage.cache_written,
        "cache_read_input_tokens": usage.cached,
        "cache_creation": {"ephemeral_5m_input_tokens": usage.cache_written, "ephemeral_1h_input_tokens": 0},
        "output_tokens": output,
        "output_tokens_details": {"thinking_tokens": reasoning},
        "service_tier": "standard",
    })
}

fn stop_reason(finish: &FinishReason) -> (&'static str, Option<&str>) {
    match finish {
        FinishReason::Stop => ("end_turn", None),
        FinishReason::StopSequence(stop) => ("stop_sequence", Some(stop)),
        FinishReason::Length => ("max_tokens", None),
        FinishReason::Tools => ("tool_use", None),
    }
}

fn full_response(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Bytes {
    let blocks: Vec<Value> = completion.parts.iter().map(block).collect();
    let (reason, sequence) = stop_reason(&completion.finish);
    let mut response = message(context);
    response["content"] = Value::Array(blocks);
    response["stop_reason"] = reason.into();
    response["stop_sequence"] = sequence.into();
    response["usage"] = usage_json(usage, usage.output, usage.reasoning);
    Bytes::from(response.to_string())
}

fn block(part: &Part) -> Value {
    match part {
        Part::Reasoning(tokens) => {
            let text = tokens.concat();
            json!({"type": "thinking", "signature": signature(&text), "thinking": text})
        }
        Part::Text(tokens) => json!({"type": "text", "text": tokens.concat()}),
        // Arguments truncated by the output cap are not valid JSON, so `input` is left empty.
        Part::Call(call) => {
            let input = serde_json::from_str(&call.arguments.concat()).unwrap_or_else(|_| json!({}));
            json!({"type": "tool_use", "id": call_id(call), "name": call.name, "input": input})
        }
    }
}

fn call_id(call: &ToolCall) -> String {
    format!("toolu_{}", call.id)
}

/// Returns an opaque signature that depends only on the reasoning text.
fn signature(reasoning: &str) -> String {
    format!("simulated{:016x}", super::text::fingerprint(reasoning.as_bytes()))
}
