//! Amazon Bedrock: `/model/{id}/converse` and `/converse-stream`, and the Anthropic format through `/invoke` and
//! `/invoke-with-response-stream`.
//!
//! Like Bedrock, rejects common gateway mistakes: unknown fields, tool results that do not match the preceding calls,
//! and roles that do not alternate.

mod frames;

use serde_json::{Value, json};

use super::error::ApiError;
use super::generate::{Completion, FinishReason, Part, ToolCall, Usage};
use super::reply::{Caching, Events, HandlerContext, Payload, Reply, TokenCount};
use super::request::{
    ModelRequest, THINKING_TOKENS, Tool, ToolChoice, array_items, check_fields, list, optional_count, strings,
};
use super::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};
use frames::Frames;

/// The signature of every reasoning block.
const SIGNATURE: &str = "c2ltdWxhdGVkIHNpZ25hdHVyZQ==";
/// The `anthropic_version` that Bedrock requires.
const VERSION: &str = "bedrock-2023-05-31";

/// The top-level fields that Converse accepts.
const KNOWN_FIELDS: [&str; 12] = [
    "messages",
    "system",
    "inferenceConfig",
    "toolConfig",
    "guardrailConfig",
    "additionalModelRequestFields",
    "additionalModelResponseFieldPaths",
    "promptVariables",
    "requestMetadata",
    "performanceConfig",
    "serviceTier",
    "outputConfig",
];
const KNOWN_BLOCKS: [&str; 7] =
    ["text", "image", "document", "toolUse", "toolResult", "reasoningContent", "cachePoint"];

/// Handles Converse and ConverseStream.
pub(crate) fn reply(context: &HandlerContext<'_>, stream: bool) -> Result<Reply, ApiError> {
    let (completion, usage) = context.complete(&read(context)?, Caching::ToBreakpoint);
    let payload = if stream {
        Payload::Events(events(context, &completion, &usage))
    } else {
        let blocks: Vec<Value> = completion.parts.iter().map(block).collect();
        Payload::json(&json!({
            "output": {"message": {"role": "assistant", "content": blocks}},
            "stopReason": stop_reason(&completion.finish),
            "usage": usage_json(&usage),
            "metrics": {"latencyMs": 1},
        }))
    };
    Ok(Reply { usage, payload })
}

/// Handles InvokeModel. The body is in Anthropic's format, without `model` and `stream`, which the path specifies.
pub(crate) fn invoke(context: &HandlerContext<'_>, stream: bool) -> Result<Reply, ApiError> {
    if context.body["anthropic_version"] != VERSION {
        return Err(ApiError::field("anthropic_version", VERSION));
    }
    if let Some(field) = ["model", "stream"].into_iter().find(|name| context.body.get(name).is_some()) {
        return Err(ApiError::bad_request(format!("extraneous key [{field}] is not permitted")));
    }
    let mut body = context.body.clone();
    body["stream"] = stream.into();
    let mut reply = super::anthropic::reply(&HandlerContext { body: &body, ..*context })?;
    if let Payload::Events(events) = &mut reply.payload {
        *events = frames::wrap_anthropic_events(events, &reply.usage);
    }
    Ok(reply)
}

pub(super) fn read(context: &HandlerContext<'_>) -> Result<ModelRequest, ApiError> {
    let body = context.body;
    check_fields(body, &KNOWN_FIELDS, "the body")?;
    let mut request = ModelRequest::new(context.model);
    read_tools(&mut request, &body["toolConfig"])?;
    if let Some(blocks) = body["system"].as_array() {
        request.prompt.add_fixed(MESSAGE_TOKENS);
        for block in blocks {
            read_block(&mut request, block)?;
        }
    }
    let mut previous_role = None;
    let mut open_calls = Vec::new();
    for message in list(body, "messages")? {
        let role = message["role"].as_str();
        if !matches!(role, Some("user" | "assistant")) || role == previous_role {
            return Err(ApiError::field("messages", "alternating user and assistant roles"));
        }
        previous_role = role;
        read_message(&mut request, message, &mut open_calls)?;
    }
    request.prompt.add_fixed(PRIMING_TOKENS);
    let config = &body["inferenceConfig"];
    check_fields(config, &["maxTokens", "temperature", "topP", "stopSequences"], "inferenceConfig")?;
    request.output_cap = optional_count(config, "maxTokens")?;
    request.stop_sequences = strings(config, "stopSequences")?;
    let schema = body["outputConfig"]["textFormat"]["structure"]["jsonSchema"]["schema"].as_str();
    if let Some(schema) = schema {
        let invalid = |_| ApiError::field("outputConfig", "a schema as a JSON-encoded string");
        request.schema = Some(serde_json::from_str(schema).map_err(invalid)?);
    }
    let thinking = &body["additionalModelRequestFields"]["thinking"];
    request.reasoning = match (thinking["type"].as_str(), thinking["budget_tokens"].as_u64()) {
        (Some("enabled"), Some(budget)) => budget.min(THINKING_TOKENS),
        (Some("adaptive"), _) => THINKING_TOKENS,
        (Some("disabled") | None, _) => 0,
        (Some(_), _) => {
            return Err(ApiError::field("thinking", "enabled with a budget, adaptive or disabled"));
        }
    };
    Ok(request)
}

/// `open_calls` holds the ids of the previous message's tool calls, which need results.
fn read_message(
    request: &mut ModelRequest,
    message: &Value,
    open_calls: &mut Vec<String>,
) -> Result<(), ApiError> {
    request.prompt.add_fixed(MESSAGE_TOKENS);
    let blocks = list(message, "content")?;
    let ids = |member: &str| -> Vec<String> {
        let ids = blocks.iter().filter_map(|block| block[member]["toolUseId"].as_str());
        ids.map(str::to_owned).collect()
    };
    let mut results = ids("toolResult");
    results.sort_unstable();
    open_calls.sort_unstable();
    if results != *open_calls {
        return Err(ApiError::field("messages", "a toolResult for each toolUse in the previous message"));
    }
    *open_calls = ids("toolUse");
    let mut texts = Vec::new();
    for block in blocks {
        read_block(request, block)?;
        texts.extend(block["text"].as_str());
    }
    if message["role"] == "user" {
        request.after_tool_result = !results.is_empty();
        if !texts.is_empty() {
            request.user_message = texts.join(" ");
        }
    }
    Ok(())
}

fn read_block(request: &mut ModelRequest, block: &Value) -> Result<(), ApiError> {
    check_fields(block, &KNOWN_BLOCKS, "content")?;
    let Some((kind, value)) = block.as_object().and_then(|members| members.iter().next()) else {
        return Err(ApiError::field("content", "blocks with one member"));
    };
    match (kind.as_str(), value.as_str()) {
        ("text", Some("")) => return Err(ApiError::field("content", "text that is not blank")),
        ("text", Some(text)) => request.prompt.add_text(text),
        ("cachePoint", _) => request.prompt.set_breakpoint(),
        ("image" | "document", _) => request.prompt.add_image(&value.to_string()),
        // Reasoning from earlier turns is not billed again.
        ("reasoningContent", _) => match value["reasoningText"]["signature"].as_str() {
            Some(SIGNATURE) => {}
            other => {
                let message = format!("a signature from an earlier response, not {other:?}");
                return Err(ApiError::field("signature", &message));
            }
        },
        _ => request.prompt.add_text(&value.to_string()),
    }
    Ok(())
}

fn read_tools(request: &mut ModelRequest, config: &Value) -> Result<(), ApiError> {
    for tool in array_items(&config["tools"]) {
        if tool.get("cachePoint").is_some() {
            request.prompt.set_breakpoint();
            continue;
        }
        let spec = &tool["toolSpec"];
        let name =
            spec["name"].as_str().ok_or_else(|| ApiError::field("toolConfig", "a name for each tool"))?;
        request.tools.push(Tool { name: name.to_owned(), schema: spec["inputSchema"]["json"].clone() });
        request.prompt.add_text(&tool.to_string());
    }
    let choice = config["toolChoice"].as_object().and_then(|choice| choice.iter().next());
    request.choice = match choice.map(|(kind, value)| (kind.as_str(), value["name"].as_str())) {
        None | Some(("auto", _)) => ToolChoice::Auto,
        Some(("any", _)) => ToolChoice::Any,
        Some(("tool", Some(name))) if request.has_tool(name) => ToolChoice::Named(name.to_owned()),
        Some(_) => return Err(ApiError::field("toolChoice", "auto, any or one of the tools")),
    };
    Ok(())
}

fn usage_json(usage: &Usage) -> Value {
    json!({
        "inputTokens": usage.input - usage.cached - usage.cache_written,
        "outputTokens": usage.output,
        "totalTokens": usage.input + usage.output,
        "cacheReadInputTokens": usage.cached,
        "cacheWriteInputTokens": usage.cache_written,
    })
}

fn stop_reason(finish: &FinishReason) -> &'static str {
    match finish {
        FinishReason::Stop => "end_turn",
        FinishReason::StopSequence(_) => "stop_sequence",
        FinishReason::Length => "max_tokens",
        FinishReason::Tools => "tool_use",
    }
}

fn call_id(call: &ToolCall) -> String {
    format!("tooluse_{}", call.id)
}

fn block(part: &Part) -> Value {
    match part {
        Part::Reasoning(tokens) => {
            let text = json!({"text": tokens.concat(), "signature": SIGNATURE});
            json!({"reasoningContent": {"reasoningText": text}})
        }
        Part::Text(tokens) => json!({"text": tokens.concat()}),
        Part::Call(call) => {
            json!({"toolUse": {"toolUseId": call_id(call), "name": call.name, "input": call.input()}})
        }
    }
}

fn events(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Events {
    let mut frames = Frames::default();
    frames.event("messageStart", &json!({"role": "assistant"}), TokenCount::Zero);
    for (index, part) in completion.parts.iter().enumerate() {
        stream_part(&mut frames, context, index, part);
    }
    let stop = json!({"stopReason": stop_reason(&completion.finish)});
    frames.event("messageStop", &stop, TokenCount::Zero);
    let metadata = json!({"usage": usage_json(usage), "metrics": {"latencyMs": 1}});
    frames.event("metadata", &metadata, TokenCount::Zero);
    frames.finish()
}

fn stream_part(frames: &mut Frames, context: &HandlerContext<'_>, index: usize, part: &Part) {
    if let Part::Call(call) = part {
        let start = json!({"toolUse": {"toolUseId": call_id(call), "name": call.name}});
        let start = json!({"contentBlockIndex": index, "start": start});
        frames.event("contentBlockStart", &start, TokenCount::Output(call.name_tokens));
    }
    let delta = |text: &str| match part {
        Part::Reasoning(_) => json!({"reasoningContent": {"text": text}}),
        Part::Text(_) => json!({"text": text}),
        Part::Call(_) => json!({"toolUse": {"input": text}}),
    };
    let mut push = |delta: Value, token_count| {
        let delta = json!({"contentBlockIndex": index, "delta": delta});
        frames.event("contentBlockDelta", &delta, token_count);
    };
    for (text, token_count) in context.chunks(part) {
        push(delta(&text), token_count);
    }
    if matches!(part, Part::Reasoning(_)) {
        push(json!({"reasoningContent": {"signature": SIGNATURE}}), TokenCount::Zero);
    }
    frames.event("contentBlockStop", &json!({"contentBlockIndex": index}), TokenCount::Zero);
}
