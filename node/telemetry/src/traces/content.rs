//! Adds a prompt and its response to a span. The names are those of OpenTelemetry's GenAI conventions, and of the
//! package `openinference-semantic-conventions`.
//!
//! Collectors drop the attributes beyond a limit, so content comes last, and only the newest messages that fit are
//! kept.

use bytes::Bytes;
use opentelemetry::KeyValue;
use serde_json::json;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::transcript::{self, Message, Part};
use tollgate_crds::SpanConvention;
use tollgate_logs::content::Share;

/// The default limit of OpenTelemetry's SDKs.
const MAX_ATTRIBUTES: usize = 128;
/// The size limit for the prompt's messages. The response has the same limit.
const MAX_BYTES: usize = 64 << 10;
/// The JSON around a part, if the part is the only one of its message.
const MESSAGE_OVERHEAD_BYTES: usize = r#"{"role":"assistant","parts":[]},"#.len();
const MAX_PART_BYTES: usize = 16 << 10;
/// OpenInference's names for attributes that every span has.
const ALIASES: [(&str, &str); 3] = [
    ("gen_ai.request.model", "llm.model_name"),
    ("gen_ai.usage.input_tokens", "llm.token_count.prompt"),
    ("gen_ai.usage.output_tokens", "llm.token_count.completion"),
];

/// The bodies of a request and its response, with sensitive values masked. The exporter's thread parses them.
#[derive(Default)]
pub struct SpanContent {
    pub conventions: Vec<SpanConvention>,
    /// `None` for a tool call.
    pub endpoint: Option<Endpoint>,
    pub request: Bytes,
    pub response: Bytes,
    /// Counts the bodies against the node's memory limit until the span is dropped.
    pub memory: Vec<Share>,
}

impl SpanContent {
    /// Adds the content under the names of each selected convention.
    pub(super) fn add_to(&self, attributes: &mut Vec<KeyValue>) {
        let input = newest(transcript::of_request(self.endpoint, &self.request));
        let output = if self.response.is_empty() {
            Vec::new()
        } else {
            newest(vec![transcript::of_response(self.endpoint, &self.response)])
        };
        let input_json = json!(input).to_string();
        let output_json = json!(output).to_string();

        if self.conventions.contains(&SpanConvention::OpenTelemetry) {
            attributes.push(KeyValue::new("gen_ai.input.messages", input_json.clone()));
            attributes.push(KeyValue::new("gen_ai.output.messages", output_json.clone()));
        }
        if !self.conventions.contains(&SpanConvention::OpenInference) {
            return;
        }

        for (name, alias) in ALIASES {
            let value =
                attributes.iter().find(|known| known.key.as_str() == name).map(|known| known.value.clone());
            attributes.extend(value.map(|value| KeyValue::new(alias, value)));
        }
        let kind = match self.endpoint {
            None => "TOOL",
            Some(Endpoint::Embeddings) => "EMBEDDING",
            Some(_) => "LLM",
        };
        attributes.extend([
            KeyValue::new("openinference.span.kind", kind),
            KeyValue::new("input.value", input_json),
            KeyValue::new("input.mime_type", "application/json"),
            KeyValue::new("output.value", output_json),
            KeyValue::new("output.mime_type", "application/json"),
        ]);
        if kind == "LLM" {
            // The response comes first, so that a long prompt cannot use up the attribute limit.
            add_messages(attributes, "llm.output_messages", output);
            add_messages(attributes, "llm.input_messages", input);
        }
    }
}

/// Adds one attribute per field of each message, for as many of the newest messages as fit.
fn add_messages(attributes: &mut Vec<KeyValue>, list: &str, messages: Vec<Message>) {
    let mut room = MAX_ATTRIBUTES.saturating_sub(attributes.len());
    let mut newest_first = Vec::new();
    for fields in messages.into_iter().rev().map(flattened) {
        if fields.len() > room {
            break;
        }
        room -= fields.len();
        newest_first.push(fields);
    }

    for (index, fields) in newest_first.into_iter().rev().enumerate() {
        for (name, value) in fields {
            attributes.push(KeyValue::new(format!("{list}.{index}.message.{name}"), value));
        }
    }
}

/// The last messages and parts that fit, with long parts truncated.
fn newest(mut messages: Vec<Message>) -> Vec<Message> {
    let mut bytes = 0;
    for message in messages.iter_mut().rev() {
        message.parts.reverse();
        // The parts are reversed around this call, so that it visits the newest first.
        message.parts.retain_mut(|part| {
            let text = part.text_mut();
            if text.len() > MAX_PART_BYTES {
                text.replace_range(text.floor_char_boundary(MAX_PART_BYTES).., "…");
            }
            // Once the limit is passed, all older parts are dropped without being measured.
            if bytes <= MAX_BYTES {
                bytes += json!(part).to_string().len() + MESSAGE_OVERHEAD_BYTES;
            }
            bytes <= MAX_BYTES
        });
        message.parts.reverse();
    }
    messages.retain(|message| !message.parts.is_empty());
    messages
}

/// A message as OpenInference's field names and their values.
fn flattened(Message { role, parts, .. }: Message) -> Vec<(String, String)> {
    let mut fields = vec![("role".to_owned(), role.to_owned())];
    let mut texts = Vec::new();
    let mut call_count = 0;
    for part in parts {
        match part {
            Part::Text { content } => texts.push(content),
            Part::Reasoning { .. } => {}
            Part::ToolCall { id, name, arguments } => {
                for (field, value) in [("id", id), ("function.name", name), ("function.arguments", arguments)]
                {
                    fields.push((format!("tool_calls.{call_count}.tool_call.{field}"), value));
                }
                call_count += 1;
            }
            Part::ToolCallResponse { id, response } => {
                fields.push(("tool_call_id".to_owned(), id));
                texts.push(response);
            }
        }
    }
    if !texts.is_empty() {
        fields.push(("content".to_owned(), texts.join("\n")));
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_conversation_keeps_its_end_and_the_other_attributes() {
        let messages: Vec<_> =
            (0..900).map(|number| json!({"role": "user", "content": format!("{number:>200}")})).collect();
        let content = SpanContent {
            conventions: vec![SpanConvention::OpenTelemetry, SpanConvention::OpenInference],
            endpoint: Some(Endpoint::ChatCompletions),
            request: json!({"model": "m", "messages": messages}).to_string().into(),
            ..SpanContent::default()
        };
        let mut attributes = vec![KeyValue::new("gen_ai.usage.input_tokens", 7)];
        content.add_to(&mut attributes);
        let value =
            |name: &str| attributes.iter().find(|one| one.key.as_str() == name).unwrap().value.to_string();
        assert!((MAX_ATTRIBUTES - 1..=MAX_ATTRIBUTES).contains(&attributes.len()));
        assert_eq!([value("gen_ai.usage.input_tokens"), value("llm.token_count.prompt")], ["7", "7"]);
        assert!(attributes.last().unwrap().value.as_str().ends_with(" 899"));
        let messages = value("gen_ai.input.messages");
        assert!(messages.len() <= MAX_BYTES && messages.contains(" 899\"") && !messages.contains(" 1\""));
    }
}
