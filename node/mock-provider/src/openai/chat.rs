//! `POST /v1/chat/completions`.
//!
//! As with OpenAI's models, reasoning tokens are counted and billed, but their text is not returned.

use serde_json::{Value, json};

use super::super::content;
use super::super::error::ApiError;
use super::super::generate::{Completion, Part, Usage};
use super::super::reply::{Frames, HandlerContext, Payload, Reply, TokenCount, quoted};
use super::super::request::{ModelRequest, array_items, effort_tokens, flag, list, optional_count, strings};
use super::super::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let request = read(context)?;
    let choices = super::read_choices(context.body)?;
    let streamed = flag(context.body, "stream")?;
    let (completions, usage) = super::complete(context, &request, choices);
    let payload = if streamed {
        stream(context, &completions, &usage)
    } else {
        full_response(context, &completions, &usage)
    };
    Ok(Reply { usage, payload })
}

fn read(context: &HandlerContext<'_>) -> Result<ModelRequest, ApiError> {
    let body = context.body;
    let mut request = ModelRequest::new(context.model);
    // The last argument is the JSON pointer to the function's definition within a tool.
    super::read_tools(&mut request, body, "/function")?;
    for message in list(body, "messages")? {
        read_message(&mut request, message)?;
    }
    request.prompt.add_fixed(PRIMING_TOKENS);
    request.output_cap = match optional_count(body, "max_completion_tokens")? {
        Some(cap) => Some(cap),
        None => optional_count(body, "max_tokens")?,
    };
    request.stop_sequences = strings(body, "stop")?;
    request.schema = super::read_format(&body["response_format"], "/json_schema/schema")?;
    request.reasoning = effort_tokens(&body["reasoning_effort"]);
    Ok(request)
}

fn read_message(request: &mut ModelRequest, message: &Value) -> Result<(), ApiError> {
    let role =
        message["role"].as_str().ok_or_else(|| ApiError::field("messages", "a role in each message"))?;
    request.prompt.add_fixed(MESSAGE_TOKENS);
    let content = content::read(&mut request.prompt, &message["content"])?;
    for call in array_items(&message["tool_calls"]) {
        request.prompt.add_text(call["function"]["name"].as_str().unwrap_or_default());
        request.prompt.add_text(call["function"]["arguments"].as_str().unwrap_or_default());
    }
    // A client may add its own message after a tool result.
    request.after_tool_result = role == "tool" || (request.after_tool_result && role != "assistant");
    if role == "user" {
        request.user_message = content.text;
    }
    Ok(())
}

fn full_response(context: &HandlerContext<'_>, completions: &[Completion], usage: &Usage) -> Payload {
    let choices: Vec<Value> =
        completions.iter().enumerate().map(|(index, completion)| choice_json(index, completion)).collect();
    Payload::json(&json!({
        "id": context.meta.id("chatcmpl-"),
        "object": "chat.completion",
        "created": context.meta.created_s,
        "model": context.model,
        "choices": choices,
        "usage": super::usage_json(usage),
        "service_tier": tier(context.body),
        "system_fingerprint": "fp_simulated",
    }))
}

/// The requested service tier is always granted.
fn tier(body: &Value) -> &str {
    match body["service_tier"].as_str() {
        None | Some("auto") => "default",
        Some(tier) => tier,
    }
}

fn choice_json(index: usize, completion: &Completion) -> Value {
    let calls: Vec<Value> = completion
        .calls()
        .map(|call| {
            json!({
                "id": super::call_id(call),
                "type": "function",
                "function": {"name": call.name, "arguments": call.arguments.concat()},
            })
        })
        .collect();
    let mut message = json!({"role": "assistant", "content": completion.text(), "refusal": null});
    if !calls.is_empty() {
        message["content"] = Value::Null;
        message["tool_calls"] = Value::Array(calls);
    }
    json!({
        "index": index,
        "message": message,
        "logprobs": null,
        "finish_reason": super::finish_reason(&completion.finish),
    })
}

/// Writes the chunks of one stream. The chunks differ only in `choices` and `usage`.
struct ChunkWriter {
    frames: Frames,
    /// The JSON text of a chunk up to the value of `choices`.
    prefix: String,
    /// The JSON text after the value of `choices`.
    suffix: &'static str,
}

impl ChunkWriter {
    fn delta(&mut self, index: usize, delta: &str, token_count: TokenCount) {
        self.choice(index, delta, "null", token_count);
    }

    fn choice(&mut self, index: usize, delta: &str, finish: &str, token_count: TokenCount) {
        let Self { prefix, suffix, .. } = self;
        let json = format!(
            r#"{prefix}[{{"index":{index},"delta":{delta},"logprobs":null,"finish_reason":{finish}}}]{suffix}"#
        );
        self.frames.data(&json, token_count);
    }
}

fn stream(context: &HandlerContext<'_>, completions: &[Completion], usage: &Usage) -> Payload {
    let include_usage = super::includes_usage(context.body);
    let mut out = ChunkWriter {
        frames: Frames::default(),
        prefix: format!(
            r#"{{"id":"{}","object":"chat.completion.chunk","created":{},"model":{},"service_tier":{},"system_fingerprint":"fp_simulated","choices":"#,
            context.meta.id("chatcmpl-"),
            context.meta.created_s,
            quoted(context.model),
            quoted(tier(context.body)),
        ),
        suffix: if include_usage { r#","usage":null}"# } else { "}" },
    };
    for (index, completion) in completions.iter().enumerate() {
        stream_choice(&mut out, context, index, completion);
    }
    if include_usage {
        let json = format!(r#"{}[],"usage":{}}}"#, out.prefix, super::usage_json(usage));
        out.frames.data(&json, TokenCount::Zero);
    }
    out.frames.data("[DONE]", TokenCount::Zero);
    Payload::Events(out.frames.finish(super::stream_error()))
}

fn stream_choice(out: &mut ChunkWriter, context: &HandlerContext<'_>, index: usize, completion: &Completion) {
    // The first chunk carries the hidden reasoning tokens, so their time passes before any output.
    let role = r#"{"role":"assistant","content":"","refusal":null}"#;
    out.delta(index, role, TokenCount::HiddenReasoning(completion.reasoning_tokens()));
    let mut call_index = 0;
    for part in &completion.parts {
        match part {
            Part::Reasoning(_) => {}
            Part::Text(_) => {
                for (text, token_count) in context.chunks(part) {
                    let delta = format!(r#"{{"content":{}}}"#, quoted(&text));
                    out.delta(index, &delta, token_count);
                }
            }
            Part::Call(call) => {
                let delta = format!(
                    r#"{{"tool_calls":[{{"index":{call_index},"id":"{}","type":"function","function":{{"name":{},"arguments":""}}}}]}}"#,
                    super::call_id(call),
                    quoted(&call.name),
                );
                out.delta(index, &delta, TokenCount::Output(call.name_tokens));
                for (text, token_count) in context.chunks(part) {
                    let delta = format!(
                        r#"{{"tool_calls":[{{"index":{call_index},"function":{{"arguments":{}}}}}]}}"#,
                        quoted(&text)
                    );
                    out.delta(index, &delta, token_count);
                }
                call_index += 1;
            }
        }
    }
    let finish = quoted(super::finish_reason(&completion.finish));
    out.choice(index, "{}", &finish, TokenCount::Zero);
}
