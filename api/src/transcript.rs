//! Turns a request or a response of any dialect into messages for people to read. It never fails: a body that is cut
//! off or has unknown parts gives what can be read.
//!
//! The messages serialize as `gen_ai.input.messages` and `gen_ai.output.messages` of OpenTelemetry's GenAI conventions.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::canonical::{Block, Content, Event, Role, Source, StopReason, Turn};
use crate::dialects::{self, Codec};
use crate::endpoint::Endpoint;
use crate::framing::sse::Splitter;
use crate::scan;
use crate::spans::deltas::Deltas;
use crate::spans::{self, Format};
use crate::wire::Wire;

/// The members of a request that hold its conversation or that a decoder needs. Only these are decoded, because a
/// decoder refuses many of the others.
const CONVERSATION: [&str; 9] = [
    "model",
    "max_tokens",
    "messages",
    "system",
    "input",
    "instructions",
    "contents",
    "systemInstruction",
    "system_instruction",
];

/// One message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Message {
    /// `system`, `user`, `assistant` or `tool`.
    pub role: &'static str,
    /// The message's content, in order.
    pub parts: Vec<Part>,
    /// Why the model stopped. Only a response has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finish_reason: Option<&'static str>,
}

/// A part of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the conventions define the variants and fields")]
pub enum Part {
    Text { content: String },
    Reasoning { content: String },
    ToolCall { id: String, name: String, arguments: String },
    ToolCallResponse { id: String, response: String },
}

/// The messages of a request. If there is no endpoint or the body cannot be decoded, its texts become one message.
pub fn of_request(endpoint: Option<Endpoint>, body: &[u8]) -> Vec<Message> {
    let members = scan::members(body).filter(|member| CONVERSATION.iter().any(|name| member.is(name)));
    let members: Vec<&[u8]> = members.map(|member| member.json).collect();
    let conversation = [b"{", &members.join(&b',')[..], b"}"].concat();

    let request = codec(endpoint).and_then(|codec| (codec.decode_request)(&conversation).ok());
    match request {
        Some(request) if !request.turns.is_empty() => {
            request.turns.into_iter().flat_map(messages_of).collect()
        }
        Some(_) | None => vec![Message { role: "user", parts: texts(body), finish_reason: None }],
    }
}

/// The message of a response, which may be a stream.
pub fn of_response(endpoint: Option<Endpoint>, body: &[u8]) -> Message {
    // The finish reason stays `error` if a stream ends without a stop event.
    let mut message = Message { role: "assistant", parts: Vec::new(), finish_reason: Some("error") };
    // The body is a stream, a complete response that can be decoded, or else some other JSON such as an error.
    if !body.trim_ascii_start().starts_with(b"{") {
        append_events(stream_events(codec(endpoint), body), &mut message);
    } else if let Some(reply) = codec(endpoint).and_then(|codec| (codec.decode_reply)(body).ok()) {
        message.finish_reason = Some(finish_reason(reply.stop.reason));
        message.parts.extend(reply.blocks.into_iter().filter_map(|block| match block {
            Block::Text(content) => Some(Part::Text { content }),
            Block::Image(_) => Some(text("[image]")),
            Block::Thinking { text, .. } => Some(Part::Reasoning { content: text }),
            Block::RedactedThinking { .. } | Block::Search(_) => None,
            Block::ToolCall { id, name, arguments } => Some(Part::ToolCall { id, name, arguments }),
        }));
    } else {
        let has_failed = scan::member(body, "error").is_some_and(|error| error != b"null");
        message.parts = texts(body);
        message.finish_reason = Some(if has_failed { "error" } else { "stop" });
    }
    message
}

impl Part {
    /// The field that holds the part's content.
    pub const fn text_mut(&mut self) -> &mut String {
        match self {
            Self::Text { content: text }
            | Self::Reasoning { content: text }
            | Self::ToolCall { arguments: text, .. }
            | Self::ToolCallResponse { response: text, .. } => text,
        }
    }

    fn into_text(mut self) -> String {
        std::mem::take(self.text_mut())
    }
}

/// The decoders of the endpoint's format, if it has any.
fn codec(endpoint: Option<Endpoint>) -> Option<&'static Codec> {
    dialects::codec(Wire::of(endpoint?))
}

/// Converts a turn to messages. Each tool result becomes a message of its own.
fn messages_of(Turn { role, parts }: Turn) -> Vec<Message> {
    let role = match role {
        Role::System => "system",
        Role::User => "user",
        Role::Assistant => "assistant",
    };
    let mut messages: Vec<Message> = Vec::new();
    for part in parts.into_iter().filter_map(|part| part_of(part.content)) {
        let role = if matches!(part, Part::ToolCallResponse { .. }) { "tool" } else { role };
        match messages.last_mut() {
            Some(last) if last.role == role && role != "tool" => last.parts.push(part),
            Some(_) | None => messages.push(Message { role, parts: vec![part], finish_reason: None }),
        }
    }
    messages
}

fn part_of(content: Content) -> Option<Part> {
    Some(match content {
        Content::Text(content) => Part::Text { content },
        Content::Image(_) => text("[image]"),
        Content::Audio(_) => text("[audio]"),
        Content::Document(document) => match document.source {
            Source::Text(content) => Part::Text { content },
            Source::Base64 { .. } | Source::Url(_) => text("[document]"),
        },
        Content::Thinking { text, .. } => Part::Reasoning { content: text },
        Content::RedactedThinking { .. } => return None,
        Content::ToolCall { id, name, arguments } => Part::ToolCall { id, name, arguments },
        Content::ToolResult { call_id, parts, .. } => {
            let texts = parts.into_iter().filter_map(|part| part_of(part.content)).map(Part::into_text);
            Part::ToolCallResponse { id: call_id, response: texts.collect::<Vec<_>>().join("\n") }
        }
    })
}

/// Decodes server-sent events, or Gemini's JSON array of events.
fn stream_events(codec: Option<&Codec>, body: &[u8]) -> Vec<Event> {
    let mut decoder = codec.map(|codec| (codec.decoder)());
    let mut events = Vec::new();
    let mut decode = |name: Option<&str>, data: &[u8]| {
        let is_decoded = match &mut decoder {
            Some(decoder) => decoder.decode(name, data, &mut events).is_ok(),
            None => false,
        };
        if !is_decoded {
            events.extend(texts_of_unknown_event(data).into_iter().map(Event::Text));
        }
    };

    // Only one of the two loops finds anything, depending on the body's format.
    for data in scan::elements(body) {
        decode(None, data);
    }
    let mut splitter = Splitter::new();
    let mut at = 0;
    while let Ok(Some(event)) = splitter.next(body, &mut at) {
        decode(event.name, &event.data);
    }
    events
}

/// The texts of an event that no codec decodes. An MCP message has no fragments, so all its prose is taken.
fn texts_of_unknown_event(data: &[u8]) -> Vec<String> {
    let fragments = Deltas::read(data).fragments;
    if fragments.is_empty() && scan::member(data, "jsonrpc").is_some() {
        return texts(data).into_iter().map(Part::into_text).collect();
    }
    fragments.into_iter().map(|fragment| fragment.text).collect()
}

/// Joins the events of a stream into parts of `message`.
fn append_events(events: Vec<Event>, message: &mut Message) {
    // Maps the index of a tool call to the index of its part.
    let mut calls = BTreeMap::new();
    for event in events {
        match (event, message.parts.last_mut()) {
            (Event::Text(more), Some(Part::Text { content }))
            | (Event::Thinking(more), Some(Part::Reasoning { content })) => {
                content.push_str(&more);
            }
            (Event::Text(content), _) => message.parts.push(Part::Text { content }),
            (Event::Thinking(content), _) => message.parts.push(Part::Reasoning { content }),
            (Event::Image(_), _) => message.parts.push(text("[image]")),
            (Event::ToolCallStarted { index, id, name }, _) => {
                calls.insert(index, message.parts.len());
                message.parts.push(Part::ToolCall { id, name, arguments: String::new() });
            }
            (Event::ToolCallArguments { index, text }, _) => {
                if let Some(&at) = calls.get(&index) {
                    message.parts[at].text_mut().push_str(&text);
                }
            }
            (Event::Stopped(stop), _) => message.finish_reason = Some(finish_reason(stop.reason)),
            _ => {}
        }
    }
}

/// The prose of any body. JSON that is cut off is returned as one plain text.
fn texts(body: &[u8]) -> Vec<Part> {
    let mut parts = Vec::new();
    let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(body).is_ok();
    spans::visit(body, if is_json { Format::API } else { Format::File }, &mut |span| {
        if span.kind == spans::Kind::Prose && !span.text.is_empty() {
            parts.push(text(span.text));
        }
        // The visitor returns replacements, and there are none.
        Vec::new()
    });
    parts
}

fn text(content: &str) -> Part {
    Part::Text { content: content.to_owned() }
}

const fn finish_reason(reason: StopReason) -> &'static str {
    match reason {
        StopReason::EndTurn | StopReason::StopSequence | StopReason::Pause | StopReason::Unknown => "stop",
        StopReason::MaxTokens | StopReason::ContextWindow => "length",
        StopReason::ToolUse => "tool_call",
        StopReason::Refusal => "content_filter",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn every_dialect_gives_the_same_messages() {
        let call = json!({"type": "tool_call", "id": "c", "name": "f", "arguments": "{}"});
        let expected = json!([
            {"role": "system", "parts": [{"type": "text", "content": "S"}]},
            {"role": "user", "parts": [{"type": "text", "content": "U"}]},
            {"role": "assistant", "parts": [call]},
            {"role": "tool", "parts": [{"type": "tool_call_response", "id": "c", "response": "R"}]},
        ]);
        let user = json!({"role": "user", "content": "U"});
        // Each has a member that cannot be translated.
        let chat = json!({"model": "m", "n": 2, "messages": [{"role": "system", "content": "S"}, user,
            {"role": "assistant", "tool_calls": [{"id": "c", "type": "function", "function": {"name": "f", "arguments": "{}"}}]},
            {"role": "tool", "tool_call_id": "c", "content": "R"}]});
        let messages = json!({"model": "m", "max_tokens": 1, "container": "x", "system": "S", "messages": [user,
            {"role": "assistant", "content": [{"type": "tool_use", "id": "c", "name": "f", "input": {}}]},
            {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "c", "content": "R"}]}]});
        let responses = json!({"model": "m", "previous_response_id": "x", "instructions": "S", "input": [user,
            {"type": "function_call", "call_id": "c", "name": "f", "arguments": "{}"},
            {"type": "function_call_output", "call_id": "c", "output": "R"}]});
        for (endpoint, body) in [
            (Endpoint::ChatCompletions, chat),
            (Endpoint::Messages, messages),
            (Endpoint::Responses, responses),
        ] {
            assert_eq!(
                json!(of_request(Some(endpoint), body.to_string().as_bytes())),
                expected,
                "{endpoint:?}"
            );
        }
        let embedded = of_request(Some(Endpoint::Embeddings), br#"{"model": "m", "input": ["a", "b"]}"#);
        assert_eq!(embedded[0].parts, [text("a"), text("b")]);
    }

    #[test]
    fn a_body_that_is_cut_anywhere_gives_its_start() {
        let event = |delta: Value, end: Value| {
            format!(
                "data: {}\n\n",
                json!({"id": "1", "model": "m", "choices": [{"index": 0, "delta": delta, "finish_reason": end}]})
            )
        };
        let stream = event(json!({"content": "Hel"}), Value::Null)
            + &event(json!({"content": "lo"}), Value::Null)
            + &event(json!({}), json!("stop"));
        let mut seen = Vec::new();
        for end in 0..=stream.len() {
            let Message { parts, finish_reason, .. } =
                of_response(Some(Endpoint::ChatCompletions), &stream.as_bytes()[..end]);
            seen.push((parts, finish_reason.unwrap()));
        }
        seen.dedup();
        assert_eq!(
            seen,
            [
                (vec![], "error"),
                (vec![text("Hel")], "error"),
                (vec![text("Hello")], "error"),
                (vec![text("Hello")], "stop")
            ]
        );
        let request = br#"{"model": "m", "messages": [{"role": "user", "content": "a\u00e9b"}]}"#;
        for end in 1..request.len() {
            assert!(
                !of_request(Some(Endpoint::ChatCompletions), &request[..end])[0].parts.is_empty(),
                "{end}"
            );
        }
    }
}
