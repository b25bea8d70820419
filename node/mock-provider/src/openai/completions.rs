//! The legacy `POST /v1/completions` endpoint.

use serde_json::{Value, json};

use super::super::error::ApiError;
use super::super::generate::{Completion, Part};
use super::super::reply::{Frames, HandlerContext, Payload, Reply, TokenCount, quoted};
use super::super::request::{ModelRequest, flag, optional_count, strings};

/// Max completions per request. The value is the same as OpenAI's limit on the number of prompts.
const MAX_COMPLETIONS: u64 = 2048;

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let body = context.body;
    let prompts = prompts(&body["prompt"])?;
    let choices = super::read_choices(body)?;
    let count = prompts.len() as u64 * choices;
    if count > MAX_COMPLETIONS {
        return Err(ApiError::field("prompt", "at most 2048 completions (prompts times n)"));
    }
    let mut request = ModelRequest::new(context.model);
    for prompt in &prompts {
        match prompt {
            PromptInput::Text(text) => request.prompt.add_text(text),
            PromptInput::Tokens(count) => request.prompt.add_fixed(*count),
        }
    }
    request.output_cap = optional_count(body, "max_tokens")?;
    request.stop_sequences = strings(body, "stop")?;
    let (completions, usage) = super::complete(context, &request, count);
    let payload = if flag(body, "stream")? {
        let usage = super::includes_usage(body).then(|| super::usage_json(&usage));
        stream(context, &completions, usage.as_ref())
    } else {
        let mut response = envelope(context);
        response["choices"] = completions
            .iter()
            .enumerate()
            .map(|(index, completion)| choice_json(index, completion))
            .collect();
        response["usage"] = super::usage_json(&usage);
        Payload::json(&response)
    };
    Ok(Reply { usage, payload })
}

enum PromptInput<'a> {
    Text(&'a str),
    /// A prompt given as token ids. Only their count is used.
    Tokens(u64),
}

fn prompts(prompt: &Value) -> Result<Vec<PromptInput<'_>>, ApiError> {
    let invalid = || ApiError::field("prompt", "a string, a list of strings, or tokens");
    match prompt {
        Value::String(text) => Ok(vec![PromptInput::Text(text)]),
        Value::Array(items) if items.is_empty() => Err(invalid()),
        Value::Array(items) if items.iter().all(Value::is_u64) => {
            Ok(vec![PromptInput::Tokens(items.len() as u64)])
        }
        Value::Array(items) => items
            .iter()
            .map(|item| match item {
                Value::String(text) => Ok(PromptInput::Text(text)),
                Value::Array(tokens) => Ok(PromptInput::Tokens(tokens.len() as u64)),
                Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => Err(invalid()),
            })
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => Err(invalid()),
    }
}

fn envelope(context: &HandlerContext<'_>) -> Value {
    json!({
        "id": context.meta.id("cmpl-"),
        "object": "text_completion",
        "created": context.meta.created_s,
        "model": context.model,
        "system_fingerprint": "fp_simulated",
    })
}

fn choice_json(index: usize, completion: &Completion) -> Value {
    json!({
        "index": index,
        "text": completion.text(),
        "logprobs": null,
        "finish_reason": super::finish_reason(&completion.finish),
    })
}

fn stream(context: &HandlerContext<'_>, completions: &[Completion], usage: Option<&Value>) -> Payload {
    let mut frames = Frames::default();
    // Without its closing brace, the envelope is the start of every chunk.
    let mut head = envelope(context).to_string();
    head.pop();
    let tail = if usage.is_some() { r#","usage":null}"# } else { "}" };
    let chunk = |index: usize, text: &str, finish: &str| {
        format!(
            r#"{head},"choices":[{{"text":{},"index":{index},"logprobs":null,"finish_reason":{finish}}}]{tail}"#,
            quoted(text)
        )
    };
    for (index, completion) in completions.iter().enumerate() {
        for part in completion.parts.iter().filter(|part| matches!(part, Part::Text(_))) {
            for (text, token_count) in context.chunks(part) {
                frames.data(&chunk(index, &text, "null"), token_count);
            }
        }
        let finish = quoted(super::finish_reason(&completion.finish));
        frames.data(&chunk(index, "", &finish), TokenCount::Zero);
    }
    if let Some(usage) = usage {
        frames.data(&format!(r#"{head},"choices":[],"usage":{usage}}}"#), TokenCount::Zero);
    }
    frames.data("[DONE]", TokenCount::Zero);
    Payload::Events(frames.finish(super::stream_error()))
}
