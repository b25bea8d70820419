//! Google's `:generateContent` and `:streamGenerateContent`.
//!
//! Like Google, rejects common gateway mistakes: unknown fields, function responses that do not match the preceding
//! calls and, from Gemini 3 on, function calls sent back without their signature.

use bytes::Bytes;
use serde_json::{Value, json};

use super::error::ApiError;
use super::generate::{Completion, FinishReason, Part, ToolCall, Usage, generate};
use super::reply::{Frames, HandlerContext, Payload, Reply, TokenCount, chunks};
use super::request::{ModelRequest, Tool, ToolChoice, list, optional_count, strings};
use super::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};

/// Reasoning tokens generated when thinking is enabled, unless the thinking budget is lower.
const THINKING_TOKENS: u64 = 16;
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
    let request = read(context)?;
    let completion = generate(&request, context.generation, context.fingerprint);
    let cached = context.use_cache(&request.prompt);
    let usage = Usage {
        input: request.prompt.tokens(),
        cached: cached.read,
        cache_written: 0,
        output: completion.output_tokens(),
        reasoning: completion.reasoning_tokens(),
    };
    let thoughts = &context.body["generationConfig"]["thinkingConfig"]["includeThoughts"];
    let shown = if *thoughts == true { Thoughts::Shown } else { Thoughts::Hidden };
    let payload = if stream {
        events(context, (&completion, shown), &usage)
    } else {
        let mut response = envelope(context);
        let parts: Vec<Value> = completion.parts.iter().flat_map(|part| parts(part, shown)).collect();
        response["candidates"] = json!([candidate(&parts, Some(finish_reason(&completion.finish)))]);
        response["usageMetadata"] = usage_json(&usage);
        Payload::Json(Bytes::from(response.to_string()))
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

#[derive(Clone, Copy, PartialEq, Eq)]
enum Thoughts {
    Shown,
    Hidden,
}

fn reject_unknown_fields(value: &Value, allowed: &[&str], param: &'static str) -> Result<(), ApiError> {
    let mut names = value.as_object().into_iter().flat_map(serde_json::Map::keys);
    match names.find(|name| !allowed.contains(&name.as_str())) {
        None => Ok(()),
        Some(name) => Err(ApiError::field(param, &format!("no member {name:?}"))),
    }
}

pub(super) fn read(context: &HandlerContext<'_>) -> Result<ModelRequest, ApiError> {
    let body = context.body;
    reject_unknown_fields(body, &KNOWN_FIELDS, "the body")?;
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
        read_content(&mut request, (context.model, content), &mut open_calls)?;
    }
    request.prompt.add_fixed(PRIMING_TOKENS);
    let config = &body["generationConfig"];
    request.output_cap = optional_count(config, "maxOutputTokens")?;
    request.stop_sequences = strings(config, "stopSequences")?;
    let json = config["responseMimeType"] == "application/json";
    let schema = &config["responseJsonSchema"];
    request.schema = json.then(|| if schema.is_null() { json!({"type": "object"}) } else { schema.clone() });
    let thinking = &config["thinkingConfig"];
    request.reasoning = match (thinking["thinkingBudget"].as_i64(), thinking["thinkingLevel"].as_str()) {
        (Some(_), Some(_)) => return Err(ApiError::field("thinkingConfig", "a budget or a level, not both")),
        (Some(budget), None) => {
            u64::try_from(budget).map_or(THINKING_TOKENS, |budget| budget.min(THINKING_TOKENS))
        }
        (None, Some("LOW")) => THINKING_TOKENS / 2,
        (None, Some(_)) => THINKING_TOKENS,
        (None, None) => 0,
    };
    Ok(request)
}

/// `open_calls` is the number of function calls in the previous content, which all need a response.
fn read_content(
    request: &mut ModelRequest,
    (model, content): (&str, &Value),
    open_calls: &mut usize,
) -> Result<(), ApiError> {
    let parts = list(content, "parts")?;
    let count = |member: &str| parts.iter().filter(|part| part.get(member).is_some()).count();
    let (calls, responses) = (count("functionCall"), count("functionResponse"));
    if responses != *open_calls {
        let message = "the number of function response parts is equal to the number of function call parts";
        return Err(ApiError::field("contents", message));
    }
    *open_calls = calls;
    match content["role"].as_str() {
        Some("user") => request.after_tool_result |= responses > 0,
        Some("model") => {
            check_signatures(model, parts)?;
            // All user contents after this one form one turn: a reminder may follow the message or the results.
            (request.user_message, request.after_tool_result) = (String::new(), false);
        }
        Some(_) | None => return Err(ApiError::field("contents", "the role user or model")),
    }
    let mut message_text = String::new();
    for part in parts {
        reject_unknown_fields(part, &KNOWN_PART_FIELDS, "parts")?;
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
    if content["role"] == "user" && !message_text.is_empty() {
        if !request.user_message.is_empty() {
            request.user_message.push(' ');
        }
        request.user_message.push_str(message_text.trim_start());
    }
    Ok(())
}

fn check_signatures(model: &str, parts: &[Value]) -> Result<(), ApiError> {
    let signatures = parts.iter().filter_map(|part| part["thoughtSignature"].as_str());
    if let Some(other) =
        signatures.into_iter().find(|signature| ![SIGNATURE, SKIP_SIGNATURE].contains(signature))
    {
        return Err(ApiError::field(
            "thoughtSignature",
            &format!("one that was given before, not {other:?}"),
        ));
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
    for tool in body["tools"].as_array().map_or(&[][..], Vec::as_slice) {
        for function in tool["functionDeclarations"].as_array().map_or(&[][..], Vec::as_slice) {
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
        (None | Some("AUTO"), None) => ToolChoice::Auto,
        (Some("NONE"), None) => ToolChoice::Never,
        (Some("ANY"), None) => ToolChoice::Any,
        (Some("ANY"), Some(name)) if request.tools.iter().any(|tool| tool.name == name) => {
            ToolChoice::Named(name.to_owned())
        }
        _ => return Err(ApiError::field("toolConfig", "AUTO, NONE, or ANY, which may name functions")),
    };
    Ok(())
}

fn envelope(context: &HandlerContext<'_>) -> Value {
    json!({
        "modelVersion": context.model,
        "responseId": context.meta.id(""),
        "createTime": "2026-01-01T00:00:00Z",
    })
}

fn candidate(parts: &[Value], finish: Option<&str>) -> Value {
    let mut candidate = json!({"content": {"role": "model", "parts": parts}, "index": 0});
    if let Some(finish) = finish {
        candidate["finishReason"] = finish.into();
    }
    candidate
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

fn parts(part: &Part, thoughts: Thoughts) -> Vec<Value> {
    match part {
        Part::Reasoning(_) if thoughts == Thoughts::Hidden => Vec::new(),
        Part::Reasoning(tokens) => vec![json!({"text": tokens.concat(), "thought": true})],
        Part::Text(tokens) => vec![json!({"text": tokens.concat()})],
        Part::Call(call) => vec![call_json(call)],
    }
}

/// Google signs only the first of several parallel calls. The simulator signs all of them, which Google also accepts.
fn call_json(call: &ToolCall) -> Value {
    let args = serde_json::from_str(&call.arguments.concat()).unwrap_or_else(|_| json!({}));
    json!({"functionCall": {"name": call.name, "args": args}, "thoughtSignature": SIGNATURE})
}

fn events(
    context: &HandlerContext<'_>,
    (completion, thoughts): (&Completion, Thoughts),
    usage: &Usage,
) -> Payload {
    let mut frames = Frames::default();
    let mut push = |parts: Vec<Value>, token_count| {
        let mut chunk = envelope(context);
        chunk["candidates"] = json!([candidate(&parts, None)]);
        chunk["usageMetadata"] = json!({"trafficType": "ON_DEMAND"});
        frames.data(&chunk.to_string(), token_count);
    };
    for part in &completion.parts {
        match part {
            Part::Reasoning(tokens) if thoughts == Thoughts::Hidden => {
                push(Vec::new(), TokenCount::HiddenReasoning(tokens.len() as u64));
            }
            Part::Reasoning(tokens) => {
                for (text, count) in chunks(tokens, context.generation.chunk_tokens) {
                    push(vec![json!({"text": text, "thought": true})], TokenCount::Reasoning(count));
                }
            }
            Part::Text(tokens) => {
                for (text, count) in chunks(tokens, context.generation.chunk_tokens) {
                    push(vec![json!({"text": text})], TokenCount::Output(count));
                }
            }
            Part::Call(call) => {
                let tokens = call.name_tokens + call.arguments.len() as u64;
                push(vec![call_json(call)], TokenCount::Output(tokens));
            }
        }
    }
    let mut last = envelope(context);
    let empty = vec![json!({"text": ""})];
    last["candidates"] = json!([candidate(&empty, Some(finish_reason(&completion.finish)))]);
    last["usageMetadata"] = usage_json(usage);
    frames.data(&last.to_string(), TokenCount::Zero);
    let error = json!({"error": {"code": 503, "message": "simulated failure in the stream", "status": "UNAVAILABLE"}});
    Payload::Events(frames.finish(format!("data: {error}\n\n")))
}
