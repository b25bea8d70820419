//! OpenAI's endpoints and their shared handling of tools, response formats and usage.

pub(crate) mod audio;
pub(crate) mod chat;
pub(crate) mod completions;
pub(crate) mod count_tokens;
pub(crate) mod embeddings;
pub(crate) mod images;
pub(crate) mod responses;
mod responses_stream;

use serde_json::{Value, json};

use super::error::ApiError;
use super::generate::{Completion, FinishReason, ToolCall, Usage, generate};
use super::reply::{Caching, HandlerContext};
use super::request::{ModelRequest, ParallelCalls, Tool, ToolChoice};
use super::text::mix;

/// The error event for streams whose protocol has no named error event.
pub(crate) fn stream_error() -> String {
    let error = json!({"error": {
        "message": "simulated failure in the stream",
        "type": "server_error",
        "param": null,
        "code": null,
    }});
    format!("data: {error}\n\n")
}

/// `GET /v1/models`.
pub(crate) fn models(names: &[String], created_s: u64) -> Value {
    let data: Vec<Value> = names.iter().map(|name| model(name, created_s)).collect();
    json!({"object": "list", "data": data})
}

pub(crate) fn model(name: &str, created_s: u64) -> Value {
    json!({"id": name, "object": "model", "created": created_s, "owned_by": "simulated"})
}

/// Reads `tools`. `pointer` is the JSON pointer to the function in a tool: `/function` for Chat Completions, empty for
/// Responses.
pub(super) fn read_functions(
    request: &mut ModelRequest,
    body: &Value,
    pointer: &str,
) -> Result<(), ApiError> {
    if body["tools"].is_null() {
        return Ok(());
    }
    let tools = body["tools"].as_array().ok_or_else(|| ApiError::field("tools", "a list of tools"))?;
    for (namespace, tool) in functions(tools) {
        let function = tool.pointer(pointer).unwrap_or(&Value::Null);
        let name =
            function["name"].as_str().ok_or_else(|| ApiError::field("tools", "a name for each function"))?;
        let name = qualified_name(namespace, name);
        request.tools.push(Tool { name, schema: function["parameters"].clone() });
    }
    request.prompt.add_text(&body["tools"].to_string());
    Ok(())
}

/// Reads `tools`, `tool_choice` and `parallel_tool_calls`.
fn read_tools(request: &mut ModelRequest, body: &Value, pointer: &str) -> Result<(), ApiError> {
    read_functions(request, body, pointer)?;
    if body["tools"].is_null() {
        return Ok(());
    }
    let choice = &body["tool_choice"];
    let function = choice.pointer(pointer).and_then(|function| function["name"].as_str());
    request.choice = match (choice.as_str(), function) {
        (Some("auto"), _) | (None, None) => ToolChoice::Auto,
        (Some("none"), _) => ToolChoice::Never,
        (Some("required"), _) => ToolChoice::Any,
        (Some(_), _) => return Err(ApiError::field("tool_choice", "auto, none, required or a function")),
        (None, Some(name)) => ToolChoice::Named(qualified_name(choice["namespace"].as_str(), name)),
    };
    if let ToolChoice::Named(name) = &request.choice
        && !request.has_tool(name)
    {
        return Err(ApiError::field("tool_choice", "the name of one of the tools"));
    }
    if body["parallel_tool_calls"] == false {
        request.parallel = ParallelCalls::Forbidden;
    }
    Ok(())
}

/// Returns each function with its namespace. Only the Responses API has namespaces.
fn functions(tools: &[Value]) -> impl Iterator<Item = (Option<&str>, &Value)> {
    let all = tools.iter().flat_map(|tool| {
        let (namespace, inside) = match tool["tools"].as_array() {
            Some(inside) if tool["type"] == "namespace" => (tool["name"].as_str(), &inside[..]),
            Some(_) | None => (None, std::slice::from_ref(tool)),
        };
        inside.iter().map(move |tool| (namespace, tool))
    });
    all.filter(|(_, tool)| tool["type"] == "function")
}

/// The function name that the model sees.
fn qualified_name(namespace: Option<&str>, name: &str) -> String {
    namespace.map_or_else(|| name.to_owned(), |namespace| format!("{namespace}__{name}"))
}

/// Splits a qualified name into namespace and name. Returns `None` if the function is not in a namespace.
fn split_qualified_name<'a>(body: &'a Value, qualified: &str) -> Option<(&'a str, &'a str)> {
    functions(body["tools"].as_array()?).find_map(|(namespace, tool)| {
        let namespace = namespace?;
        let name = tool["name"].as_str()?;
        (qualified_name(Some(namespace), name) == qualified).then_some((namespace, name))
    })
}

/// Reads the schema of `response_format` (Chat Completions) or `text.format` (Responses), at the JSON `pointer`.
fn read_format(format: &Value, pointer: &str) -> Result<Option<Value>, ApiError> {
    match format["type"].as_str() {
        None | Some("text") => Ok(None),
        Some("json_object") => Ok(Some(json!({"type": "object"}))),
        Some("json_schema") => match format.pointer(pointer) {
            Some(schema) => Ok(Some(schema.clone())),
            None => Err(ApiError::field("response_format", "a schema")),
        },
        Some(_) => Err(ApiError::field("response_format", "text, json_object or json_schema")),
    }
}

/// Reads `n`, the number of choices to generate.
fn read_choices(body: &Value) -> Result<u64, ApiError> {
    /// OpenAI's limit.
    const MAX_CHOICES: u64 = 128;
    let choices = super::request::optional_count(body, "n")?.unwrap_or(1);
    if choices > MAX_CHOICES {
        return Err(ApiError::field("n", "at most 128"));
    }
    Ok(choices)
}

/// Generates `count` different completions, and updates the cache.
fn complete(context: &HandlerContext<'_>, request: &ModelRequest, count: u64) -> (Vec<Completion>, Usage) {
    let completions: Vec<Completion> = (0..count)
        .map(|choice| generate(request, context.generation, mix(context.fingerprint, choice)))
        .collect();
    let usage = context.usage(&request.prompt, &completions, Caching::Automatic);
    (completions, usage)
}

/// Usage in the format of the Chat Completions and Completions APIs.
fn usage_json(usage: &Usage) -> Value {
    json!({
        "prompt_tokens": usage.input,
        "completion_tokens": usage.output,
        "total_tokens": usage.input + usage.output,
        "prompt_tokens_details": {"cached_tokens": usage.cached, "audio_tokens": 0},
        "completion_tokens_details": {
            "reasoning_tokens": usage.reasoning,
            "audio_tokens": 0,
            "accepted_prediction_tokens": 0,
            "rejected_prediction_tokens": 0,
        },
    })
}

fn finish_reason(finish: &FinishReason) -> &'static str {
    match finish {
        FinishReason::Stop | FinishReason::StopSequence(_) => "stop",
        FinishReason::Length => "length",
        FinishReason::Tools => "tool_calls",
    }
}

fn call_id(call: &ToolCall) -> String {
    format!("call_{}", call.id)
}

/// Returns whether `stream_options.include_usage` is true.
fn includes_usage(body: &Value) -> bool {
    body["stream_options"]["include_usage"] == true
}
