//! Cohere's `POST /v2/chat`. Reasoning is returned as `tool_plan` if tool calls follow, and as content otherwise.

use bytes::Bytes;
use serde_json::{Value, json};

use super::super::answer::{Answer, Call, Finish, Part, Usage, answer};
use super::super::ask::{Ask, ToolChoice, flag, list, optional_count, strings};
use super::super::error::ApiError;
use super::super::reply::{Asked, Events, Form, Frames, Reply, Weight, chunks, event, quoted};
use super::super::tokens::{MESSAGE_TOKENS, PRIMING_TOKENS};
use super::super::{content, openai};

/// Tokens that Cohere's template adds to a prompt. They are reported but not billed.
const OWN_TOKENS: u64 = 200;
/// Reasoning tokens generated when thinking is enabled, unless the thinking budget is lower.
const THINKING_TOKENS: u64 = 16;

pub(crate) fn reply(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    let ask = read(asked)?;
    let answer = answer(&ask, asked.voice, asked.fingerprint);
    let usage = Usage {
        input: ask.prompt.tokens(),
        cached: asked.cached(&ask.prompt).read,
        cache_written: 0,
        output: answer.output(),
        reasoning: answer.reasoning(),
    };
    let form = if flag(asked.body, "stream")? {
        Form::Events(events(asked, &answer, &usage))
    } else {
        Form::Whole(whole(asked, &answer, &usage))
    };
    Ok(Reply { usage, form })
}

fn read(asked: &Asked<'_>) -> Result<Ask, ApiError> {
    let body = asked.body;
    let mut ask = Ask::new(asked.model);
    openai::read_functions(&mut ask, body, "/function")?;
    ask.choice = match body["tool_choice"].as_str() {
        None => ToolChoice::Auto,
        Some("REQUIRED") => ToolChoice::Any,
        Some("NONE") => ToolChoice::Never,
        Some(_) => return Err(ApiError::field("tool_choice", "REQUIRED or NONE")),
    };
    for message in list(body, "messages")? {
        let role =
            message["role"].as_str().ok_or_else(|| ApiError::field("messages", "a role in each message"))?;
        ask.prompt.fixed(MESSAGE_TOKENS);
        let content = content::read(&mut ask.prompt, &message["content"])?;
        ask.prompt.text(message.get("tool_calls").map_or(String::new(), Value::to_string).as_str());
        ask.after_tool = role == "tool";
        if role == "user" {
            ask.question = content.text;
        }
    }
    if let Some(documents) = body.get("documents") {
        ask.prompt.text(&documents.to_string());
    }
    ask.prompt.fixed(PRIMING_TOKENS);
    ask.output_cap = optional_count(body, "max_tokens")?;
    ask.stops = strings(body, "stop_sequences")?;
    let format = &body["response_format"];
    ask.schema = (format["type"] == "json_object")
        .then(|| format.get("json_schema").cloned().unwrap_or_else(|| json!({"type": "object"})));
    ask.reasoning = match (body["thinking"]["type"].as_str(), body["thinking"]["token_budget"].as_u64()) {
        (Some("enabled"), budget) => budget.unwrap_or(THINKING_TOKENS).min(THINKING_TOKENS),
        (Some(_) | None, _) => 0,
    };
    Ok(ask)
}

fn finish_reason(finish: &Finish) -> &'static str {
    match finish {
        Finish::Stop => "COMPLETE",
        Finish::StopSequence(_) => "STOP_SEQUENCE",
        Finish::Length => "MAX_TOKENS",
        Finish::Tools => "TOOL_CALL",
    }
}

fn usage_json(usage: &Usage) -> Value {
    json!({
        "billed_units": {"input_tokens": usage.input, "output_tokens": usage.output},
        "tokens": {"input_tokens": usage.input + OWN_TOKENS, "output_tokens": usage.output},
        "cached_tokens": usage.cached,
    })
}

fn call_json(call: &Call, arguments: &str) -> Value {
    let function = json!({"name": call.name, "arguments": arguments});
    json!({"id": format!("{}_{}", call.name, call.id), "type": "function", "function": function})
}

fn whole(asked: &Asked<'_>, answer: &Answer, usage: &Usage) -> Bytes {
    let calls: Vec<Value> = answer.calls().map(|call| call_json(call, &call.arguments.concat())).collect();
    let (mut message, mut content) = (json!({"role": "assistant"}), Vec::new());
    for part in &answer.parts {
        match part {
            Part::Reasoning(tokens) if calls.is_empty() => {
                content.push(json!({"type": "thinking", "thinking": tokens.concat()}));
            }
            Part::Reasoning(tokens) => message["tool_plan"] = tokens.concat().into(),
            Part::Text(tokens) => content.push(json!({"type": "text", "text": tokens.concat()})),
            Part::Call(_) => {}
        }
    }
    for (name, list) in [("content", content), ("tool_calls", calls)] {
        if !list.is_empty() {
            message[name] = list.into();
        }
    }
    let whole = json!({
        "id": asked.stamp.id(""),
        "finish_reason": finish_reason(&answer.finish),
        "message": message,
        "usage": usage_json(usage),
    });
    Bytes::from(whole.to_string())
}

fn events(asked: &Asked<'_>, answer: &Answer, usage: &Usage) -> Events {
    let mut frames = Frames::default();
    let message =
        json!({"role": "assistant", "content": [], "tool_plan": "", "tool_calls": [], "citations": []});
    let start = json!({"type": "message-start", "id": asked.stamp.id(""), "delta": {"message": message}});
    frames.event("message-start", &start.to_string(), Weight::Nothing);
    let calls = answer.calls().count();
    let (mut contents, mut begun) = (0, 0);
    for part in &answer.parts {
        match part {
            Part::Reasoning(tokens) if calls > 0 => {
                for (text, count) in chunks(tokens, asked.voice.chunk_tokens) {
                    let message = format!(r#"{{"tool_plan":{}}}"#, quoted(&text));
                    piece(&mut frames, "tool-plan-delta", None, &message, Weight::Reasoning(count));
                }
            }
            Part::Reasoning(tokens) => {
                block(&mut frames, ("thinking", contents), tokens, (asked, Weight::Reasoning));
                contents += 1;
            }
            Part::Text(tokens) => {
                block(&mut frames, ("text", contents), tokens, (asked, Weight::Output));
                contents += 1;
            }
            Part::Call(call) => {
                stream_call(&mut frames, begun, call, asked.voice.chunk_tokens);
                begun += 1;
            }
        }
    }
    let delta = json!({"finish_reason": finish_reason(&answer.finish), "usage": usage_json(usage)});
    let end = json!({"type": "message-end", "delta": delta});
    frames.event("message-end", &end.to_string(), Weight::Nothing);
    let delta = json!({"finish_reason": "ERROR", "error": "simulated failure in the stream"});
    frames.finish(event("message-end", &json!({"type": "message-end", "delta": delta}).to_string()))
}

/// Streams one content block. `kind` is both its type and the name of the field that holds its text.
fn block(
    frames: &mut Frames,
    (kind, index): (&str, usize),
    tokens: &[String],
    (asked, weight): (&Asked<'_>, fn(u64) -> Weight),
) {
    let begin = format!(r#"{{"content":{{"type":"{kind}","{kind}":""}}}}"#);
    piece(frames, "content-start", Some(index), &begin, Weight::Nothing);
    for (text, count) in chunks(tokens, asked.voice.chunk_tokens) {
        let message = format!(r#"{{"content":{{"{kind}":{}}}}}"#, quoted(&text));
        piece(frames, "content-delta", Some(index), &message, weight(count));
    }
    over(frames, "content-end", index);
}

fn stream_call(frames: &mut Frames, index: usize, call: &Call, chunk_tokens: usize) {
    let begin = json!({"tool_calls": call_json(call, "")}).to_string();
    piece(frames, "tool-call-start", Some(index), &begin, Weight::Output(call.name_tokens));
    for (text, count) in chunks(&call.arguments, chunk_tokens) {
        let message = format!(r#"{{"tool_calls":{{"function":{{"arguments":{}}}}}}}"#, quoted(&text));
        piece(frames, "tool-call-delta", Some(index), &message, Weight::Output(count));
    }
    over(frames, "tool-call-end", index);
}

fn piece(frames: &mut Frames, name: &str, index: Option<usize>, message: &str, weight: Weight) {
    let index = index.map(|index| format!(r#""index":{index},"#)).unwrap_or_default();
    frames.event(name, &format!(r#"{{"type":"{name}",{index}"delta":{{"message":{message}}}}}"#), weight);
}

fn over(frames: &mut Frames, name: &str, index: usize) {
    frames.event(name, &format!(r#"{{"type":"{name}","index":{index}}}"#), Weight::Nothing);
}
