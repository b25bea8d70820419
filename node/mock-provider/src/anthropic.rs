//! Anthropic's `POST /v1/messages`, `POST /v1/messages/count_tokens` and model list.
//!
//! A prompt is cached only up to a `cache_control` breakpoint. `input_tokens` excludes cache reads and writes. Usage in
//! `message_delta` is cumulative.

mod stream;

use serde_json::{Value, json};

use super::content;
use super::error::ApiError;
use super::generate::{Completion, FinishReason, Part, ToolCall, Usage};
use super::hidden_work::check_conversation;
use super::reply::{Caching, HandlerContext, Payload, Reply};
use super::request::{
    ModelRequest, ParallelCalls, THINKING_TOKENS, Tool, ToolChoice, array_items, flag, list, optional_count,
    strings,
};
use super::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let mut request = read(context)?;
    request.output_cap = optional_count(context.body, "max_tokens")?;
    if request.output_cap.is_none() {
        return Err(ApiError::field("max_tokens", "a whole number above 0"));
    }
    let (completion, usage) = context.complete(&request, Caching::ToBreakpoint);
    let payload = if flag(context.body, "stream")? {
        Payload::Events(stream::events(context, &completion, &usage))
    } else {
        Payload::json(&full_response(context, &completion, &usage))
    };
    Ok(Reply { usage, payload })
}

/// Counts input tokens without generating output. Records no usage.
pub(crate) fn count_tokens(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    // A request may continue a stored conversation, whose ID must be one that this provider could have issued.
    check_conversation(&context.body["thread"]["previous_message_id"])?;
    let count = context.input_tokens(&read(context)?.prompt);
    Ok(Reply::unbilled(&json!({"input_tokens": count})))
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
            Some(_) | None => return Err(ApiError::field("messages", "the role user or assistant")),
        }
    }
    request.prompt.add_fixed(PRIMING_TOKENS);
    request.stop_sequences = strings(body, "stop_sequences")?;
    let format = &body["output_config"]["format"];
    request.schema = (format["type"] == "json_schema").then(|| format["schema"].clone());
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
    for tool in array_items(&body["tools"]) {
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
        (Some("tool"), Some(name)) if request.has_tool(name) => ToolChoice::Named(name.to_owned()),
        _ => return Err(ApiError::field("tool_choice", "auto, any, none or one of the tools")),
    };
    if choice["disable_parallel_tool_use"] == true {
        request.parallel = ParallelCalls::Forbidden;
    }
    Ok(())
}

/// A message without content or usage, from which both a full response and a stream start.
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

fn usage_json(usage: &Usage) -> Value {
    let mut reported = json!({
        "input_tokens": usage.input - usage.cached - usage.cache_written,
        "cache_creation_input_tokens": usage.cache_written,
        "cache_read_input_tokens": usage.cached,
        "cache_creation": {"ephemeral_5m_input_tokens": usage.cache_written, "ephemeral_1h_input_tokens": 0},
        "output_tokens": usage.output,
        "output_tokens_details": {"thinking_tokens": usage.reasoning},
        "service_tier": "standard",
    });
    if usage.searches > 0 {
        reported["server_tool_use"] = json!({"web_search_requests": usage.searches, "web_fetch_requests": 0});
    }
    reported
}

fn stop_reason(finish: &FinishReason) -> (&'static str, Option<&str>) {
    match finish {
        FinishReason::Stop => ("end_turn", None),
        FinishReason::StopSequence(stop) => ("stop_sequence", Some(stop)),
        FinishReason::Length => ("max_tokens", None),
        FinishReason::Tools => ("tool_use", None),
    }
}

fn full_response(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Value {
    let (reason, sequence) = stop_reason(&completion.finish);
    let mut response = message(context);
    response["content"] = completion.parts.iter().map(block).collect();
    response["stop_reason"] = reason.into();
    response["stop_sequence"] = sequence.into();
    response["usage"] = usage_json(usage);
    response
}

fn block(part: &Part) -> Value {
    match part {
        Part::Reasoning(tokens) => {
            let text = tokens.concat();
            json!({"type": "thinking", "signature": signature(&text), "thinking": text})
        }
        Part::Text(tokens) => json!({"type": "text", "text": tokens.concat()}),
        Part::Call(call) => {
            json!({"type": "tool_use", "id": call_id(call), "name": call.name, "input": call.input()})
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
