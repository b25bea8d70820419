//! Encodes turns for a Responses upstream, with one item for each message, reasoning block, tool call and result.
//!
//! Only OpenAI's own reasoning is sent, because OpenAI rejects content that it did not encrypt.

use serde::{Serialize, Serializer};

use super::signature;
use super::wire::SummaryWritten;
use crate::canonical::{Content, Document, Part, Role, Source, Turn};
use crate::dialects::openai_chat::{Url, WireText, url};
use crate::dialects::refuse;
use crate::dialects::writer::long_string;
use crate::error::Untranslatable;

/// The API requires a file name.
const DEFAULT_FILE_NAME: &str = "document.pdf";

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Item<'a> {
    Message {
        role: &'static str,
        content: Vec<WirePart<'a>>,
    },
    Reasoning {
        id: &'a str,
        summary: Vec<SummaryWritten<'a>>,
        encrypted_content: &'a str,
    },
    FunctionCall {
        call_id: &'a str,
        name: &'a str,
        #[serde(serialize_with = "long_string")]
        arguments: &'a str,
    },
    FunctionCallOutput {
        call_id: &'a str,
        output: Output<'a>,
    },
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum WirePart<'a> {
    InputText { text: WireText<'a> },
    OutputText { text: WireText<'a> },
    InputImage { image_url: Url<'a>, detail: &'static str },
    InputFile(File<'a>),
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum File<'a> {
    Linked { file_url: &'a str },
    Sent { filename: &'a str, file_data: Url<'a> },
}

/// A tool's output. A single text part is sent as a string, which every compatible server accepts.
pub(super) struct Output<'a> {
    parts: Vec<WirePart<'a>>,
}

impl Serialize for Output<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.parts.as_slice() {
            [] => serializer.serialize_str(""),
            [WirePart::InputText { text }] => text.serialize(serializer),
            parts => parts.serialize(serializer),
        }
    }
}

pub(super) fn items(turns: &[Turn]) -> Result<Vec<Item<'_>>, Untranslatable> {
    let mut items = Vec::with_capacity(turns.len());
    for turn in turns {
        let role = match turn.role {
            Role::System => "system",
            Role::User => "user",
            Role::Assistant => "assistant",
        };
        for part in &turn.parts {
            push(role, part, &mut items)?;
        }
    }
    Ok(items)
}

/// Appends `part` to `items`, as a new item or as more content of the last message. Empty text and thinking that did
/// not come from OpenAI are dropped.
fn push<'a>(role: &'static str, part: &'a Part, items: &mut Vec<Item<'a>>) -> Result<(), Untranslatable> {
    let item = match &part.content {
        Content::Text(text) if text.is_empty() => return Ok(()),
        Content::Text(_) | Content::Image(_) | Content::Document(_) | Content::Audio(_) => {
            let part = wire_part(role, part)?;
            // Consecutive parts of the same role form one message.
            if let Some(Item::Message { role: last, content }) = items.last_mut()
                && *last == role
            {
                content.push(part);
                return Ok(());
            }
            Item::Message { role, content: vec![part] }
        }
        Content::Thinking { text, signature } => {
            let Some((id, encrypted_content)) = signature.as_deref().and_then(signature::as_openai) else {
                return Ok(());
            };
            Item::Reasoning { id, summary: SummaryWritten::of(text), encrypted_content }
        }
        Content::RedactedThinking { .. } => return Ok(()),
        Content::ToolCall { id, name, arguments } => Item::FunctionCall { call_id: id, name, arguments },
        Content::ToolResult { call_id, parts, is_error } => {
            // A tool's output can have the same kinds of part as a user message.
            let parts = parts.iter().map(|part| wire_part("user", part)).collect::<Result<Vec<_>, _>>()?;
            let parts = if *is_error { mark_as_error(parts) } else { parts };
            Item::FunctionCallOutput { call_id, output: Output { parts } }
        }
    };
    items.push(item);
    Ok(())
}

/// The API has no error flag for tool results, so the text gets an `Error:` prefix.
fn mark_as_error(mut parts: Vec<WirePart<'_>>) -> Vec<WirePart<'_>> {
    if let Some(WirePart::InputText { text }) = parts.first_mut()
        && let WireText::Text(original) = *text
    {
        *text = WireText::Failure(original);
    } else {
        parts.insert(0, WirePart::InputText { text: WireText::Failure("the tool gave no reason.") });
    }
    parts
}

fn wire_part<'a>(role: &str, part: &'a Part) -> Result<WirePart<'a>, Untranslatable> {
    match &part.content {
        Content::Text(text) if role == "assistant" => Ok(WirePart::OutputText { text: WireText::Text(text) }),
        Content::Text(text) => Ok(WirePart::InputText { text: WireText::Text(text) }),
        Content::Audio(_) => Err(refuse(part, "audio input is not supported.")),
        Content::Image(_) | Content::Document(_) if role != "user" => {
            Err(refuse(part, "only user messages can contain images and files."))
        }
        Content::Image(image) => Ok(WirePart::InputImage { image_url: url(image), detail: "auto" }),
        Content::Document(document) => Ok(file(document)),
        Content::Thinking { .. }
        | Content::RedactedThinking { .. }
        | Content::ToolCall { .. }
        | Content::ToolResult { .. } => Err(refuse(part, "a tool result must be text, images or files.")),
    }
}

fn file(document: &Document) -> WirePart<'_> {
    let title = document.title.as_deref().filter(|title| !title.is_empty());
    match &document.source {
        Source::Url(file_url) => WirePart::InputFile(File::Linked { file_url }),
        Source::Text(text) => WirePart::InputText {
            text: title.map_or(WireText::Text(text), |title| WireText::Titled { title, text }),
        },
        Source::Base64 { .. } => {
            let filename = title.unwrap_or(DEFAULT_FILE_NAME);
            WirePart::InputFile(File::Sent { filename, file_data: url(&document.source) })
        }
    }
}
