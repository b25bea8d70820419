//! Cohere's `POST /v2/chat`. Reasoning is returned as `tool_plan` if tool calls follow, and as content otherwise.

use serde_json::{Value, json};

use crate::error::ApiError;
use crate::generate::{Completion, FinishReason, Part, ToolCall, Usage};
use crate::reply::{
    Caching, Events, Frames, HandlerContext, Payload, Reply, TokenCount, chunks, event, quoted,
};
use crate::request::{ModelRequest, THINKING_TOKENS, ToolChoice, flag, list, optional_count, strings};
use crate::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};
use crate::{content, openai};

/// Tokens that Cohere's template adds to a prompt. They are reported but not billed.
const TEMPLATE_TOKENS: u64 = 200;

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let (completion, usage) = context.complete(&read(context)?, Caching::Automatic);
    let payload = if flag(context.body, "stream")? {
        Payload::Events(events(context, &completion, &usage))
    } else {
        Payload::json(&full_response(context, &completion, &usage))
    };
    Ok(Reply { usage, payload })
}

fn read(context: &HandlerContext<'_>) -> Result<ModelRequest, ApiError> {
    let body = context.body;
    let mut request = ModelRequest::new(context.model);
    // Tools have OpenAI's format, with the definition at the JSON pointer `/function`.
    openai::read_functions(&mut request, body, "/function")?;
    request.choice = match body["tool_choice"].as_str() {
        None => ToolChoice::Auto,
        Some("REQUIRED") => ToolChoice::Any,
        Some("NONE") => ToolChoice::Never,
        Some(_) => return Err(ApiError::field("tool_choice", "REQUIRED or NONE")),
    };
    for message in list(body, "messages")? {
        let role =
            message["role"].as_str().ok_or_else(|| ApiError::field("messages", "a role in each message"))?;
        request.prompt.add_fixed(MESSAGE_TOKENS);
        let blocks = content::read(&mut request.prompt, &message["content"])?;
        if let Some(calls) = message.get("tool_calls") {
            request.prompt.add_text(&calls.to_string());
        }
        request.after_tool_result = role == "tool";
        if role == "user" {
            request.user_message = blocks.text;
        }
    }
    if let Some(documents) = body.get("documents") {
        request.prompt.add_text(&documents.to_string());
    }
    request.prompt.add_fixed(PRIMING_TOKENS);
    request.output_cap = optional_count(body, "max_tokens")?;
    request.stop_sequences = strings(body, "stop_sequences")?;
    let format = &body["response_format"];
    if format["type"] == "json_object" {
        let schema = format.get("json_schema").cloned();
        request.schema = Some(schema.unwrap_or_else(|| json!({"type": "object"})));
    }
    request.reasoning = match (body["thinking"]["type"].as_str(), body["thinking"]["token_budget"].as_u64()) {
        (Some("enabled"), budget) => budget.unwrap_or(THINKING_TOKENS).min(THINKING_TOKENS),
        (Some(_) | None, _) => 0,
    };
    Ok(request)
}

fn finish_reason(finish: &FinishReason) -> &'static str {
    match finish {
        FinishReason::Stop => "COMPLETE",
        FinishReason::StopSequence(_) => "STOP_SEQUENCE",
        FinishReason::Length => "MAX_TOKENS",
        FinishReason::Tools => "TOOL_CALL",
    }
}

fn usage_json(usage: &Usage) -> Value {
    json!({
        "billed_units": {"input_tokens": usage.input, "output_tokens": usage.output},
        "tokens": {"input_tokens": usage.input + TEMPLATE_TOKENS, "output_tokens": usage.output},
        "cached_tokens": usage.cached,
    })
}

fn call_json(call: &ToolCall, arguments: &str) -> Value {
    let function = json!({"name": call.name, "arguments": arguments});
    json!({"id": format!("{}_{}", call.name, call.id), "type": "function", "function": function})
}

fn full_response(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Value {
    let calls: Vec<Value> =
        completion.calls().map(|call| call_json(call, &call.arguments.concat())).collect();
    let mut message = json!({"role": "assistant"});
    let mut blocks = Vec::new();
    for part in &completion.parts {
        match part {
            Part::Reasoning(tokens) if calls.is_empty() => {
                blocks.push(json!({"type": "thinking", "thinking": tokens.concat()}));
            }
            Part::Reasoning(tokens) => message["tool_plan"] = tokens.concat().into(),
            Part::Text(tokens) => blocks.push(json!({"type": "text", "text": tokens.concat()})),
            Part::Call(_) => {}
        }
    }
    for (name, list) in [("content", blocks), ("tool_calls", calls)] {
        if !list.is_empty() {
            message[name] = list.into();
        }
    }
    json!({
        "id": context.meta.id(""),
        "finish_reason": finish_reason(&completion.finish),
        "message": message,
        "usage": usage_json(usage),
    })
}

fn events(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Events {
    let mut frames = Frames::default();
    let message =
        json!({"role": "assistant", "content": [], "tool_plan": "", "tool_calls": [], "citations": []});
    let start = json!({"type": "message-start", "id": context.meta.id(""), "delta": {"message": message}});
    frames.event("message-start", &start.to_string(), TokenCount::Zero);
    let calls = completion.calls().count();
    let mut content_index = 0;
    let mut call_index = 0;
    for part in &completion.parts {
        match part {
            Part::Reasoning(_) if calls > 0 => {
                for (text, token_count) in context.chunks(part) {
                    let message = format!(r#"{{"tool_plan":{}}}"#, quoted(&text));
                    push_delta(&mut frames, "tool-plan-delta", None, &message, token_count);
                }
            }
            Part::Reasoning(_) | Part::Text(_) => {
                stream_block(&mut frames, context, content_index, part);
                content_index += 1;
            }
            Part::Call(call) => {
                stream_call(&mut frames, call_index, call, context.generation.chunk_tokens);
                call_index += 1;
            }
        }
    }
    let delta = json!({"finish_reason": finish_reason(&completion.finish), "usage": usage_json(usage)});
    let end = json!({"type": "message-end", "delta": delta});
    frames.event("message-end", &end.to_string(), TokenCount::Zero);
    // This event is sent only if the failure script asks for an error.
    let delta = json!({"finish_reason": "ERROR", "error": "simulated failure in the stream"});
    frames.finish(event("message-end", &json!({"type": "message-end", "delta": delta}).to_string()))
}

fn stream_block(frames: &mut Frames, context: &HandlerContext<'_>, index: usize, part: &Part) {
    // Both the block's type and the name of the field that holds its text.
    let kind = if matches!(part, Part::Reasoning(_)) { "thinking" } else { "text" };
    let begin = format!(r#"{{"content":{{"type":"{kind}","{kind}":""}}}}"#);
    push_delta(frames, "content-start", Some(index), &begin, TokenCount::Zero);
    for (text, token_count) in context.chunks(part) {
        let message = format!(r#"{{"content":{{"{kind}":{}}}}}"#, quoted(&text));
        push_delta(frames, "content-delta", Some(index), &message, token_count);
    }
    push_end(frames, "content-end", index);
}

fn stream_call(frames: &mut Frames, index: usize, call: &ToolCall, chunk_tokens: usize) {
    let begin = json!({"tool_calls": call_json(call, "")}).to_string();
    push_delta(frames, "tool-call-start", Some(index), &begin, TokenCount::Output(call.name_tokens));
    for (text, count) in chunks(&call.arguments, chunk_tokens) {
        let message = format!(r#"{{"tool_calls":{{"function":{{"arguments":{}}}}}}}"#, quoted(&text));
        push_delta(frames, "tool-call-delta", Some(index), &message, TokenCount::Output(count));
    }
    push_end(frames, "tool-call-end", index);
}

fn push_delta(frames: &mut Frames, name: &str, index: Option<usize>, message: &str, token_count: TokenCount) {
    let index = index.map_or_default(|index| format!(r#""index":{index},"#));
    let json = format!(r#"{{"type":"{name}",{index}"delta":{{"message":{message}}}}}"#);
    frames.event(name, &json, token_count);
}

fn push_end(frames: &mut Frames, name: &str, index: usize) {
    frames.event(name, &format!(r#"{{"type":"{name}","index":{index}}}"#), TokenCount::Zero);
}
