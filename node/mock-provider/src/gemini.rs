//! Google's `:generateContent` and `:streamGenerateContent`.
//!
//! Like Google, rejects common gateway mistakes: unknown fields, function responses that do not match the preceding
//! calls and, from Gemini 3 on, function calls sent back without their signature.

use serde_json::{Value, json};

use super::error::ApiError;
use super::generate::{Completion, FinishReason, Part, Usage};
use super::reply::{Caching, Frames, HandlerContext, Payload, Reply, TokenCount};
use super::request::{
    ModelRequest, THINKING_TOKENS, Tool, ToolChoice, array_items, check_fields, list, optional_count, strings,
};
use super::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};

/// The signature of every function call, in base64.
const SIGNATURE: &str = "c2ltdWxhdGVkIHNpZ25hdHVyZQ==";
/// The placeholder that Google accepts when a call's signature has been lost.
const SKIP_SIGNATURE: &str = "skip_thought_signature_validator";

/// The top-level fields that Gemini accepts.
const KNOWN_FIELDS: [&str; 8] = [
    "contents",
    "systemInstruction",
    "tools",
    "toolConfig",
    "generationConfig",
    "safetySettings",
    "labels",
    "cachedContent",
];
const KNOWN_PART_FIELDS: [&str; 7] =
    ["text", "thought", "thoughtSignature", "inlineData", "fileData", "functionCall", "functionResponse"];

pub(crate) fn reply(context: &HandlerContext<'_>, stream: bool) -> Result<Reply, ApiError> {
    let (completion, usage) = context.complete(&read(context)?, Caching::Automatic);
    let payload = if stream {
        events(context, &completion, &usage)
    } else {
        let shown = completion.parts.iter().filter(|part| !is_hidden(context, part));
        let parts: Vec<Value> = shown.map(part_json).collect();
        Payload::json(&response(context, &parts, Some((&completion.finish, &usage))))
    };
    Ok(Reply { usage, payload })
}

/// `GET /v1beta/models`
pub(crate) fn models(names: &[String]) -> Value {
    json!({"models": names.iter().map(|name| model(name)).collect::<Vec<_>>()})
}

pub(crate) fn model(name: &str) -> Value {
    json!({"name": format!("models/{name}"), "supportedGenerationMethods": ["generateContent"]})
}

pub(super) fn read(context: &HandlerContext<'_>) -> Result<ModelRequest, ApiError> {
    let body = context.body;
    check_fields(body, &KNOWN_FIELDS, "the body")?;
    let mut request = ModelRequest::new(context.model);
    read_tools(&mut request, body)?;
    if let Some(parts) = body["systemInstruction"]["parts"].as_array() {
        request.prompt.add_fixed(MESSAGE_TOKENS);
        for part in parts {
            request.prompt.add_text(part["text"].as_str().unwrap_or_default());
        }
    }
    let mut open_calls = 0;
    for content in list(body, "contents")? {
        request.prompt.add_fixed(MESSAGE_TOKENS);
        read_content(&mut request, context.model, content, &mut open_calls)?;
    }
    request.prompt.add_fixed(PRIMING_TOKENS);
    let config = &body["generationConfig"];
    request.output_cap = optional_count(config, "maxOutputTokens")?;
    request.stop_sequences = strings(config, "stopSequences")?;
    if config["responseMimeType"] == "application/json" {
        let schema = &config["responseJsonSchema"];
        request.schema = Some(if schema.is_null() { json!({"type": "object"}) } else { schema.clone() });
    }
    let thinking = &config["thinkingConfig"];
    request.reasoning = match (thinking["thinkingBudget"].as_i64(), thinking["thinkingLevel"].as_str()) {
        (Some(_), Some(_)) => return Err(ApiError::field("thinkingConfig", "a budget or a level, not both")),
        (Some(budget), None) => {
            // A negative budget lets the model decide.
            u64::try_from(budget).map_or(THINKING_TOKENS, |budget| budget.min(THINKING_TOKENS))
        }
        (None, Some("LOW")) => THINKING_TOKENS / 2,
        (None, Some(_)) => THINKING_TOKENS,
        (None, None) => 0,
    };
    Ok(request)
}

/// Reads one message, which Gemini calls a content. `open_calls` is the number of function calls in the previous
/// message. This message must answer all of them.
fn read_content(
    request: &mut ModelRequest,
    model: &str,
    content: &Value,
    open_calls: &mut usize,
) -> Result<(), ApiError> {
    let parts = list(content, "parts")?;
    let count = |member: &str| parts.iter().filter(|part| part.get(member).is_some()).count();
    let calls = count("functionCall");
    let responses = count("functionResponse");
    if responses != *open_calls {
        let message = "the number of function response parts is equal to the number of function call parts";
        return Err(ApiError::field("contents", message));
    }
    *open_calls = calls;
    match content["role"].as_str() {
        Some("user") => request.after_tool_result |= responses > 0,
        Some("model") => {
            check_signatures(model, parts)?;
            // All user contents after this model content form one turn, because a client may add a reminder after the
            // user's message or after tool results.
            request.user_message = String::new();
            request.after_tool_result = false;
        }
        Some(_) | None => return Err(ApiError::field("contents", "the role user or model")),
    }
    let message_text = read_parts(request, parts)?;
    if content["role"] == "user" && !message_text.is_empty() {
        if !request.user_message.is_empty() {
            request.user_message.push(' ');
        }
        request.user_message.push_str(message_text.trim_start());
    }
    Ok(())
}

/// Adds the parts of one message to the prompt, and returns the message's text.
fn read_parts(request: &mut ModelRequest, parts: &[Value]) -> Result<String, ApiError> {
    let mut message_text = String::new();
    for part in parts {
        check_fields(part, &KNOWN_PART_FIELDS, "parts")?;
        match part["text"].as_str() {
            // Reasoning from earlier turns is not billed again.
            Some(_) if part["thought"] == true => {}
            Some(text) => {
                request.prompt.add_text(text);
                message_text.push_str(text);
            }
            None if part.get("inlineData").or(part.get("fileData")).is_some() => {
                request.prompt.add_image(&part.to_string());
            }
            None => request.prompt.add_text(&part.to_string()),
        }
    }
    Ok(message_text)
}

/// Checks the `thoughtSignature` fields, the opaque values that a client must send back with the model's calls.
fn check_signatures(model: &str, parts: &[Value]) -> Result<(), ApiError> {
    let mut signatures = parts.iter().filter_map(|part| part["thoughtSignature"].as_str());
    if let Some(other) = signatures.find(|signature| ![SIGNATURE, SKIP_SIGNATURE].contains(signature)) {
        let expected = format!("a signature from an earlier response, not {other:?}");
        return Err(ApiError::field("thoughtSignature", &expected));
    }
    let first_call = parts.iter().find(|part| part.get("functionCall").is_some());
    match first_call {
        Some(call) if model.starts_with("gemini-3") && call.get("thoughtSignature").is_none() => {
            Err(ApiError::field("contents", "a thought_signature in the first function call"))
        }
        Some(_) | None => Ok(()),
    }
}

fn read_tools(request: &mut ModelRequest, body: &Value) -> Result<(), ApiError> {
    for tool in array_items(&body["tools"]) {
        for function in array_items(&tool["functionDeclarations"]) {
            let name = function["name"].as_str();
            let name = name.ok_or_else(|| ApiError::field("tools", "a name for each function"))?;
            // Google accepts camelCase and snake_case field names. Its Python SDK sends this one in snake_case.
            let schemas = ["parametersJsonSchema", "parameters_json_schema", "parameters"];
            let schema = schemas.iter().find_map(|name| function.get(name)).cloned().unwrap_or_default();
            request.tools.push(Tool { name: name.to_owned(), schema });
        }
        request.prompt.add_text(&tool.to_string());
    }
    let calling = &body["toolConfig"]["functionCallingConfig"];
    request.choice = match (calling["mode"].as_str(), calling["allowedFunctionNames"][0].as_str()) {
        (None | Some("AUTO"), None) | (Some("VALIDATED"), _) => ToolChoice::Auto,
        (Some("NONE"), None) => ToolChoice::Never,
        (Some("ANY"), None) => ToolChoice::Any,
        (Some("ANY"), Some(name)) if request.has_tool(name) => ToolChoice::Named(name.to_owned()),
        _ => {
            return Err(ApiError::field(
                "toolConfig",
                "a known mode; only ANY and VALIDATED may name functions",
            ));
        }
    };
    Ok(())
}

/// Builds a full response or a stream chunk. `end` is `None` for every chunk but the last.
fn response(context: &HandlerContext<'_>, parts: &[Value], end: Option<(&FinishReason, &Usage)>) -> Value {
    let mut response = json!({
        "modelVersion": context.model,
        "responseId": context.meta.id(""),
        "createTime": "2026-01-01T00:00:00Z",
        "candidates": [{"content": {"role": "model", "parts": parts}, "index": 0}],
        "usageMetadata": {"trafficType": "ON_DEMAND"},
    });
    if let Some((finish, usage)) = end {
        response["candidates"][0]["finishReason"] = finish_reason(finish).into();
        response["usageMetadata"] = usage_json(usage);
    }
    response
}

fn usage_json(usage: &Usage) -> Value {
    json!({
        "promptTokenCount": usage.input,
        "cachedContentTokenCount": usage.cached,
        "candidatesTokenCount": usage.output - usage.reasoning,
        "thoughtsTokenCount": usage.reasoning,
        "totalTokenCount": usage.input + usage.output,
        "trafficType": "ON_DEMAND",
    })
}

fn finish_reason(finish: &FinishReason) -> &'static str {
    match finish {
        FinishReason::Stop | FinishReason::StopSequence(_) | FinishReason::Tools => "STOP",
        FinishReason::Length => "MAX_TOKENS",
    }
}

/// Reasoning is shown only on request.
fn is_hidden(context: &HandlerContext<'_>, part: &Part) -> bool {
    let include_thoughts = &context.body["generationConfig"]["thinkingConfig"]["includeThoughts"];
    matches!(part, Part::Reasoning(_)) && *include_thoughts != true
}

/// Google signs only the first of several parallel calls. The mock provider signs all of them, which Google also
/// accepts.
fn part_json(part: &Part) -> Value {
    match part {
        Part::Reasoning(tokens) => json!({"text": tokens.concat(), "thought": true}),
        Part::Text(tokens) => json!({"text": tokens.concat()}),
        Part::Call(call) => {
            json!({"functionCall": {"name": call.name, "args": call.input()}, "thoughtSignature": SIGNATURE})
        }
    }
}

fn events(context: &HandlerContext<'_>, completion: &Completion, usage: &Usage) -> Payload {
    let mut frames = Frames::default();
    let mut push = |parts: &[Value], token_count| {
        frames.data(&response(context, parts, None).to_string(), token_count);
    };
    for part in &completion.parts {
        match part {
            Part::Reasoning(_) if is_hidden(context, part) => {
                push(&[], TokenCount::HiddenReasoning(part.tokens()));
            }
            Part::Reasoning(_) => {
                for (text, token_count) in context.chunks(part) {
                    push(&[json!({"text": text, "thought": true})], token_count);
                }
            }
            Part::Text(_) => {
                for (text, token_count) in context.chunks(part) {
                    push(&[json!({"text": text})], token_count);
                }
            }
            Part::Call(_) => push(&[part_json(part)], TokenCount::Output(part.tokens())),
        }
    }
    let last = response(context, &[json!({"text": ""})], Some((&completion.finish, usage)));
    frames.data(&last.to_string(), TokenCount::Zero);
    // This event is sent only if the failure script asks for an error.
    let error = json!({
        "error": {"code": 503, "message": "simulated failure in the stream", "status": "UNAVAILABLE"},
    });
    Payload::Events(frames.finish(format!("data: {error}\n\n")))
}
