//! Encodes turns for an Anthropic upstream: a separate system prompt, then alternating user and assistant messages.
//!
//! A *cache marker* (`cache_control`) asks the provider to cache the prompt up to the part that has it.

use serde::Serialize;
use serde_json::value::RawValue;

use crate::canonical::{Content, Document, Json, Part, Role, Source, Turn};
use crate::dialects::signature_envelope::is_anthropic_signature;
use crate::dialects::writer::long_string;
use crate::dialects::{normalize_media_type, refuse, tool_input};
use crate::error::Untranslatable;

/// The `system` and `messages` fields of a request.
pub(super) struct Conversation<'a> {
    pub(super) system: Vec<Block<'a>>,
    pub(super) messages: Vec<Message<'a>>,
}

#[derive(Serialize)]
pub(super) struct Message<'a> {
    role: &'static str,
    content: Vec<Block<'a>>,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum Block<'a> {
    Text {
        #[serde(serialize_with = "long_string")]
        text: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        cache_control: Option<&'a Json>,
    },
    Image {
        source: WireSource<'a>,
        #[serde(skip_serializing_if = "Option::is_none")]
        cache_control: Option<&'a Json>,
    },
    Document {
        source: WireSource<'a>,
        #[serde(skip_serializing_if = "Option::is_none")]
        title: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        cache_control: Option<&'a Json>,
    },
    Thinking {
        #[serde(serialize_with = "long_string")]
        thinking: &'a str,
        signature: &'a str,
    },
    RedactedThinking {
        data: &'a str,
    },
    ToolUse {
        id: &'a str,
        name: &'a str,
        input: &'a RawValue,
        #[serde(skip_serializing_if = "Option::is_none")]
        cache_control: Option<&'a Json>,
    },
    ToolResult {
        tool_use_id: &'a str,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        content: Vec<Block<'a>>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        is_error: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        cache_control: Option<&'a Json>,
    },
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum WireSource<'a> {
    Base64 {
        media_type: &'a str,
        #[serde(serialize_with = "long_string")]
        data: &'a str,
    },
    Url {
        url: &'a str,
    },
    Text {
        media_type: &'static str,
        #[serde(serialize_with = "long_string")]
        data: &'a str,
    },
}

/// Moves all system turns to the system prompt and merges consecutive turns of the same role.
pub(super) fn conversation(turns: &[Turn]) -> Result<Conversation<'_>, Untranslatable> {
    let mut system = Vec::new();
    let mut messages: Vec<Message<'_>> = Vec::with_capacity(turns.len());
    for turn in turns {
        let mut blocks = blocks(&turn.parts)?;
        let role = match turn.role {
            Role::System => {
                system.append(&mut blocks);
                continue;
            }
            Role::User => "user",
            Role::Assistant => "assistant",
        };
        match messages.last_mut() {
            // Anthropic rejects an empty message.
            _ if blocks.is_empty() => {}
            Some(last) if last.role == role => last.content.append(&mut blocks),
            Some(_) | None => messages.push(Message { role, content: blocks }),
        }
    }

    for message in &mut messages {
        // Tool results must come first in a user message. The sort is stable.
        message.content.sort_by_key(|block| !matches!(block, Block::ToolResult { .. }));
    }
    if system.iter().any(|block| !matches!(block, Block::Text { .. })) {
        return Err(non_text_system_error(turns));
    }
    Ok(Conversation { system, messages })
}

impl Conversation<'_> {
    /// Whether the conversation is in a tool loop whose last assistant message did not start with thinking. Such a
    /// conversation cannot continue with a thinking budget.
    pub(super) fn continues_without_thinking(&self) -> bool {
        let mut tool_loop = self.messages.iter().rev().take_while(|message| {
            let has_tool_result =
                message.content.iter().any(|block| matches!(block, Block::ToolResult { .. }));
            message.role == "assistant" || has_tool_result
        });
        let Some(last) = tool_loop.find(|message| message.role == "assistant") else { return false };

        let starts_with_thinking =
            matches!(last.content.first(), Some(Block::Thinking { .. } | Block::RedactedThinking { .. }));
        !starts_with_thinking && last.content.iter().any(|block| matches!(block, Block::ToolUse { .. }))
    }
}

/// The error for the first non-text part of a system turn.
fn non_text_system_error(turns: &[Turn]) -> Untranslatable {
    let system = turns.iter().filter(|turn| turn.role == Role::System);
    let mut parts = system.flat_map(|turn| &turn.parts);
    let part = parts.find(|part| !matches!(part.content, Content::Text(_)));
    let path = part.map_or_else(String::new, |part| part.path.to_string());
    Untranslatable::unsupported(path, "a system prompt must be text only.")
}

fn blocks(parts: &[Part]) -> Result<Vec<Block<'_>>, Untranslatable> {
    parts.iter().filter_map(|part| block(part, part.cache_marker()).transpose()).collect()
}

/// Returns `None` for content that Anthropic rejects and that is safe to drop: blank text, and thinking that Claude did
/// not sign.
fn block<'a>(part: &'a Part, cache_control: Option<&'a Json>) -> Result<Option<Block<'a>>, Untranslatable> {
    Ok(Some(match &part.content {
        Content::Text(text) if text.trim().is_empty() => return Ok(None),
        Content::Text(text) => Block::Text { text, cache_control },
        Content::Image(image) => Block::Image { source: source(image), cache_control },
        Content::Document(Document { source: document, title }) => {
            Block::Document { source: source(document), title: title.as_deref(), cache_control }
        }
        Content::Audio(_) => return Err(refuse(part, "audio input is not supported.")),
        Content::Thinking { text, signature: Some(signature) } if is_anthropic_signature(signature) => {
            Block::Thinking { thinking: text, signature }
        }
        Content::Thinking { .. } => return Ok(None),
        Content::RedactedThinking { data } => Block::RedactedThinking { data },
        Content::ToolCall { id, name, arguments } => {
            Block::ToolUse { id, name, input: tool_input::validate(part, id, arguments)?, cache_control }
        }
        Content::ToolResult { call_id, parts, is_error } => {
            // The inner parts get no cache marker, because `cache_marker` has moved theirs to the result.
            let content =
                parts.iter().filter_map(|part| block(part, None).transpose()).collect::<Result<_, _>>()?;
            Block::ToolResult { tool_use_id: call_id, content, is_error: *is_error, cache_control }
        }
    }))
}

fn source(source: &Source) -> WireSource<'_> {
    match source {
        Source::Base64 { media_type, data } => {
            WireSource::Base64 { media_type: normalize_media_type(media_type), data }
        }
        Source::Url(url) => WireSource::Url { url },
        Source::Text(data) => WireSource::Text { media_type: "text/plain", data },
    }
}
