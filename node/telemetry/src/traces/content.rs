//! Adds a prompt and its response to a span. The names are those of OpenTelemetry's GenAI conventions, and of the package
//! `openinference-semantic-conventions`.
//!
//! Collectors drop the attributes beyond a limit, so content comes last, and only the newest messages that fit are kept.

use bytes::Bytes;
use opentelemetry::KeyValue;
use serde_json::json;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::transcript::{self, Message, Part};
use tollgate_crds::SpanConvention;
use tollgate_ledger::content::Share;

/// The default limit of OpenTelemetry's SDKs.
const MAX_ATTRIBUTES: usize = 128;
/// For the messages of the prompt, and for those of the response.
const MAX_BYTES: usize = 64 << 10;
const MAX_PART_BYTES: usize = 16 << 10;
/// OpenInference's names for attributes that every span has.
const ALIASES: [(&str, &str); 3] = [
    ("gen_ai.request.model", "llm.model_name"),
    ("gen_ai.usage.input_tokens", "llm.token_count.prompt"),
    ("gen_ai.usage.output_tokens", "llm.token_count.completion"),
];

/// Masked bodies, which the exporter's thread parses.
#[derive(Default)]
pub struct SpanContent {
    pub conventions: Vec<SpanConvention>,
    /// `None` for a tool call.
    pub endpoint: Option<Endpoint>,
    pub request: Bytes,
    pub response: Bytes,
    pub memory: Vec<Share>,
}

impl SpanContent {
    pub(super) fn add_to(&self, attributes: &mut Vec<KeyValue>) {
        let input = newest(transcript::of_request(self.endpoint, &self.request));
        let output =
            (!self.response.is_empty()).then(|| transcript::of_response(self.endpoint, &self.response));
        let output = newest(output.into_iter().collect());
        let [input_json, output_json] = [&input, &output].map(|messages| json!(messages).to_string());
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
        let kind = self
            .endpoint
            .map_or("TOOL", |endpoint| if endpoint == Endpoint::Embeddings { "EMBEDDING" } else { "LLM" });
        attributes.extend([
            KeyValue::new("openinference.span.kind", kind),
            KeyValue::new("input.value", input_json),
            KeyValue::new("input.mime_type", "application/json"),
            KeyValue::new("output.value", output_json),
            KeyValue::new("output.mime_type", "application/json"),
        ]);
        for (list, messages) in [("llm.output_messages", output), ("llm.input_messages", input)]
            .into_iter()
            .filter(|_| kind == "LLM")
        {
            let mut room = Some(MAX_ATTRIBUTES.saturating_sub(attributes.len()));
            let fits = |fields: &Vec<_>| {
                room = room.and_then(|room| room.checked_sub(fields.len()));
                room.is_some()
            };
            let kept: Vec<_> = messages.into_iter().rev().map(flattened).take_while(fits).collect();
            for (index, fields) in kept.into_iter().rev().enumerate() {
                attributes.extend(
                    fields
                        .into_iter()
                        .map(|(name, value)| KeyValue::new(format!("{list}.{index}.message.{name}"), value)),
                );
            }
        }
    }
}

/// The last messages and parts that fit, with long parts truncated.
fn newest(mut messages: Vec<Message>) -> Vec<Message> {
    let mut bytes = 0;
    for message in messages.iter_mut().rev() {
        message.parts.reverse();
        message.parts.retain_mut(|part| {
            let text = part.text_mut();
            if text.len() > MAX_PART_BYTES {
                text.replace_range(text.floor_char_boundary(MAX_PART_BYTES).., "…");
            }
            bytes += if bytes <= MAX_BYTES {
                json!(part).to_string().len() + r#"{"role":"assistant","parts":[]},"#.len()
            } else {
                0
            };
            bytes <= MAX_BYTES
        });
        message.parts.reverse();
    }
    messages.retain(|message| !message.parts.is_empty());
    messages
}

fn flattened(Message { role, parts, .. }: Message) -> Vec<(String, String)> {
    let mut fields = vec![("role".to_owned(), role.to_owned())];
    let mut texts = Vec::new();
    let mut calls = 0..;
    for part in parts {
        match part {
            Part::Text { content } => texts.push(content),
            Part::Reasoning { .. } => {}
            Part::ToolCall { id, name, arguments } => {
                let index = calls.next().unwrap_or_default();
                let own = [("id", id), ("function.name", name), ("function.arguments", arguments)];
                fields.extend(
                    own.map(|(field, value)| (format!("tool_calls.{index}.tool_call.{field}"), value)),
                );
            }
            Part::ToolCallResponse { id, response } => {
                fields.push(("tool_call_id".to_owned(), id));
                texts.push(response);
            }
        }
    }
    fields.extend((!texts.is_empty()).then(|| ("content".to_owned(), texts.join("\n"))));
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
