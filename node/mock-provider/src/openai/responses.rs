//! `POST /v1/responses`: request parsing and response objects. Streaming is in `responses_stream`.

use serde_json::{Value, json};

use super::super::content;
use super::super::error::ApiError;
use super::super::generate::{Completion, FinishReason, Part, Usage};
use super::super::reply::{Caching, HandlerContext, Payload, Reply};
use super::super::request::{ModelRequest, effort_tokens, flag, optional_count};
use super::super::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};
use super::responses_stream;

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let (completion, usage) = context.complete(&read(context)?, Caching::Automatic);
    let payload = if flag(context.body, "stream")? {
        Payload::Events(responses_stream::events(context, &completion, &usage))
    } else {
        Payload::json(&response(context, &completion, &usage))
    };
    Ok(Reply { usage, payload })
}

/// The final response object.
pub(super) fn response(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Value {
    let mut response = initial_response(context);
    let items = completion.parts.iter().enumerate();
    response["output"] = items.map(|(index, part)| item(context, index, part, status(completion))).collect();
    response["status"] = status(completion).into();
    if completion.finish == FinishReason::Length {
        response["incomplete_details"] = json!({"reason": "max_output_tokens"});
    }
    response["usage"] = json!({
        "input_tokens": usage.input,
        "input_tokens_details": {"cached_tokens": usage.cached, "cache_write_tokens": 0},
        "output_tokens": usage.output,
        "output_tokens_details": {"reasoning_tokens": usage.reasoning},
        "total_tokens": usage.input + usage.output,
    });
    if usage.searches > 0 {
        response["tool_usage"] = json!({"web_search": {"num_requests": usage.searches}});
    }
    response
}

/// The response object before any output is generated.
pub(super) fn initial_response(context: &HandlerContext<'_>) -> Value {
    let body = context.body;
    let given = |name: &str, default: Value| if body[name].is_null() { default } else { body[name].clone() };
    json!({
        "id": context.meta.id("resp_"),
        "object": "response",
        "created_at": context.meta.created_s,
        "status": "in_progress",
        "error": null,
        "incomplete_details": null,
        "instructions": body["instructions"],
        "max_output_tokens": body["max_output_tokens"],
        "metadata": given("metadata", json!({})),
        "model": context.model,
        "output": [],
        "parallel_tool_calls": given("parallel_tool_calls", json!(true)),
        "previous_response_id": body["previous_response_id"],
        "reasoning": {"effort": body["reasoning"]["effort"], "summary": null},
        "store": given("store", json!(true)),
        "temperature": given("temperature", json!(1.0)),
        "text": given("text", json!({"format": {"type": "text"}})),
        "tool_choice": given("tool_choice", json!("auto")),
        "tools": given("tools", json!([])),
        "top_p": given("top_p", json!(1.0)),
        "truncation": "disabled",
        "usage": null,
    })
}

/// Builds a complete output item. A stream announces an item by sending it without its text.
pub(super) fn item(context: &HandlerContext<'_>, index: usize, part: &Part, status: &str) -> Value {
    let id = |prefix: &str| format!("{}{index}", context.meta.id(prefix));
    match part {
        Part::Reasoning(_) => json!({"id": id("rs_"), "type": "reasoning", "summary": []}),
        Part::Text(tokens) => json!({
            "id": id("msg_"),
            "type": "message",
            "role": "assistant",
            "status": status,
            "content": [text_part(&tokens.concat())],
        }),
        Part::Call(call) => {
            let mut item = json!({
                "id": id("fc_"),
                "type": "function_call",
                "status": status,
                "call_id": super::call_id(call),
                "name": call.name,
                "arguments": call.arguments.concat(),
            });
            if let Some((namespace, name)) = super::split_qualified_name(context.body, &call.name) {
                item["namespace"] = namespace.into();
                item["name"] = name.into();
            }
            item
        }
    }
}

pub(super) fn text_part(text: &str) -> Value {
    json!({"type": "output_text", "text": text, "annotations": [], "logprobs": []})
}

pub(super) fn status(completion: &Completion) -> &'static str {
    match completion.finish {
        FinishReason::Length => "incomplete",
        FinishReason::Stop | FinishReason::StopSequence(_) | FinishReason::Tools => "completed",
    }
}

pub(super) fn read(context: &HandlerContext<'_>) -> Result<ModelRequest, ApiError> {
    let body = context.body;
    let mut request = ModelRequest::new(context.model);
    // The JSON pointer is empty, because this API does not nest the function within its tool.
    super::read_tools(&mut request, body, "")?;
    if let Some(instructions) = body["instructions"].as_str() {
        request.prompt.add_fixed(MESSAGE_TOKENS);
        request.prompt.add_text(instructions);
    }
    match &body["input"] {
        Value::String(text) => {
            request.prompt.add_fixed(MESSAGE_TOKENS);
            request.prompt.add_text(text);
            request.user_message.clone_from(text);
        }
        Value::Array(items) if !items.is_empty() => {
            for item in items {
                read_item(&mut request, item)?;
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            return Err(ApiError::field("input", "a string or a list of items"));
        }
    }
    request.prompt.add_fixed(PRIMING_TOKENS);
    request.output_cap = optional_count(body, "max_output_tokens")?;
    request.schema = super::read_format(&body["text"]["format"], "/schema")?;
    request.reasoning = effort_tokens(&body["reasoning"]["effort"]);
    Ok(request)
}

fn read_item(request: &mut ModelRequest, item: &Value) -> Result<(), ApiError> {
    request.prompt.add_fixed(MESSAGE_TOKENS);
    let is_model_output = item["role"] == "assistant" || item["type"] == "function_call";
    if is_model_output {
        request.after_tool_result = false;
    }

    match item["type"].as_str() {
        None | Some("message") => {
            let content = content::read(&mut request.prompt, &item["content"])?;
            if item["role"] == "user" {
                request.user_message = content.text;
            }
        }
        Some("function_call") => {
            request.prompt.add_text(item["name"].as_str().unwrap_or_default());
            request.prompt.add_text(item["arguments"].as_str().unwrap_or_default());
        }
        Some("function_call_output") => {
            request.after_tool_result = true;
            content::read(&mut request.prompt, &item["output"])?;
        }
        // Reasoning from earlier turns is not billed again.
        Some("reasoning") => {}
        // Stored items and screenshots have the fixed cost of an image.
        Some("item_reference" | "computer_call_output") => request.prompt.add_image(&item.to_string()),
        Some(_) => request.prompt.add_text(&item.to_string()),
    }
    Ok(())
}
