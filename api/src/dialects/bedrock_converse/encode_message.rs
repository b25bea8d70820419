//! Encodes turns for a Converse upstream: a separate system prompt, then alternating user and assistant messages. Cache
//! markers become separate blocks.
//!
//! A *cache marker* (`cache_control`) asks the provider to cache the prompt up to the part that has it.

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use super::files::{self, DocumentNames};
use crate::canonical::{Content, Document, Json, Part, Role, Source, Turn};
use crate::dialects::signature_envelope::is_anthropic_signature;
use crate::dialects::writer::long_string;
use crate::dialects::{refuse, tool_input};
use crate::error::Untranslatable;
use crate::model_rules::CachePoints;
use crate::scan;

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
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum Block<'a> {
    Text(#[serde(serialize_with = "long_string")] &'a str),
    Image {
        format: &'static str,
        source: Bytes<'a>,
    },
    Document {
        format: &'static str,
        name: String,
        source: Bytes<'a>,
    },
    ReasoningContent(ReasoningBlock<'a>),
    ToolUse {
        tool_use_id: &'a str,
        name: &'a str,
        input: &'a RawValue,
    },
    ToolResult {
        tool_use_id: &'a str,
        content: Vec<Block<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        status: Option<&'static str>,
    },
    CachePoint(CachePoint),
}

#[derive(Serialize)]
pub(super) struct Bytes<'a> {
    bytes: Data<'a>,
}

/// The content of a file, which is sent in base64.
enum Data<'a> {
    Base64(&'a str),
    Text(&'a str),
}

impl Serialize for Data<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Base64(data) => long_string(data, serializer),
            Self::Text(text) => {
                serializer.collect_str(&Base64Display::new(text.as_bytes(), &BASE64_STANDARD))
            }
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum ReasoningBlock<'a> {
    ReasoningText {
        #[serde(serialize_with = "long_string")]
        text: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        signature: Option<&'a str>,
    },
    RedactedContent(&'a str),
}

#[derive(Serialize)]
pub(super) struct CachePoint {
    r#type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<&'static str>,
}

impl CachePoint {
    /// Converts Anthropic's `cache_control`. The TTL is omitted unless it is one hour, because five minutes is the
    /// default.
    pub(super) fn of(marker: &Json) -> Self {
        let ttl = scan::member(marker.get().as_bytes(), "ttl").and_then(scan::text);
        let is_one_hour = ttl.is_some_and(|ttl| ttl == "1h");
        let ttl = is_one_hour.then_some("1h");
        Self { r#type: "default", ttl }
    }
}

/// Moves all system turns to the system prompt and merges consecutive turns of the same role.
pub(super) fn conversation(
    turns: &[Turn],
    cache_points: CachePoints,
) -> Result<Conversation<'_>, Untranslatable> {
    let mut system = Vec::new();
    let mut messages: Vec<(&'static str, Vec<&Part>)> = Vec::with_capacity(turns.len());
    // Bedrock rejects an empty message. The messages around it are merged, because roles must alternate.
    for turn in turns.iter().filter(|turn| !turn.parts.iter().all(is_left_out)) {
        let role = match turn.role {
            Role::System => {
                system.extend(&turn.parts);
                continue;
            }
            Role::User => "user",
            Role::Assistant => "assistant",
        };
        match messages.last_mut() {
            Some((last, parts)) if *last == role => parts.extend(&turn.parts),
            Some(_) | None => messages.push((role, turn.parts.iter().collect())),
        }
    }
    if let Some(part) = system.iter().find(|part| !matches!(part.content, Content::Text(_))) {
        return Err(refuse(part, "a system prompt must be text only."));
    }

    let mut encoder = BlockEncoder { cache_points, names: DocumentNames::default() };
    let mut wire_messages = Vec::new();
    for (role, mut parts) in messages {
        // Tool results must come first in a user message. The sort is stable.
        parts.sort_by_key(|part| !matches!(part.content, Content::ToolResult { .. }));
        let mut content = encoder.blocks(parts)?;
        introduce_documents(&mut content);
        wire_messages.push(Message { role, content });
    }
    // "A conversation must start with a user message."
    if wire_messages.first().is_some_and(|first| first.role == "assistant") {
        wire_messages.insert(0, Message { role: "user", content: vec![Block::Text("Begin.")] });
    }
    Ok(Conversation { system: encoder.blocks(system)?, messages: wire_messages })
}

/// Whether Bedrock rejects a part that is safe to drop: blank text, or thinking that Claude did not sign.
fn is_left_out(part: &Part) -> bool {
    if let Content::Thinking { signature, .. } = &part.content {
        return !signature.as_deref().is_some_and(is_anthropic_signature);
    }
    matches!(&part.content, Content::Text(text) if text.trim().is_empty())
}

/// Adds a text to a message that has documents but no text. Bedrock would respond with "A text block must be included
/// when using documents".
fn introduce_documents(content: &mut Vec<Block<'_>>) {
    if let Some(first) = content.iter().position(|block| matches!(block, Block::Document { .. }))
        && !content.iter().any(|block| matches!(block, Block::Text(_)))
    {
        content.insert(first, Block::Text("See the attachment."));
    }
}

/// Encodes the parts of one request, and gives each of its documents a unique name.
struct BlockEncoder {
    cache_points: CachePoints,
    names: DocumentNames,
}

impl BlockEncoder {
    fn blocks<'a>(&mut self, parts: Vec<&'a Part>) -> Result<Vec<Block<'a>>, Untranslatable> {
        let mut blocks = Vec::with_capacity(parts.len());
        for part in parts {
            let Some(block) = self.block(part)? else { continue };
            blocks.push(block);
            // Only some models accept cache points. For the others the marker is dropped.
            if let Some(marker) = part.cache_marker()
                && self.cache_points != CachePoints::Nowhere
            {
                blocks.push(Block::CachePoint(CachePoint::of(marker)));
            }
        }
        Ok(blocks)
    }

    /// Returns `None` for a part that is left out.
    fn block<'a>(&mut self, part: &'a Part) -> Result<Option<Block<'a>>, Untranslatable> {
        Ok(Some(match &part.content {
            _ if is_left_out(part) => return Ok(None),
            Content::Text(text) => Block::Text(text),
            Content::Image(source) => image(part, source)?,
            Content::Document(document) => self.document(part, document)?,
            Content::Audio(_) => return Err(refuse(part, "audio input is not supported.")),
            Content::Thinking { text, signature } => Block::ReasoningContent(ReasoningBlock::ReasoningText {
                text,
                signature: signature.as_deref(),
            }),
            Content::RedactedThinking { data } => {
                Block::ReasoningContent(ReasoningBlock::RedactedContent(data))
            }
            Content::ToolCall { id, name, arguments } => {
                Block::ToolUse { tool_use_id: id, name, input: tool_input::validate(part, id, arguments)? }
            }
            Content::ToolResult { call_id, parts, is_error } => {
                let mut content = Vec::with_capacity(parts.len());
                for part in parts {
                    content.extend(self.block(part)?);
                }
                Block::ToolResult { tool_use_id: call_id, content, status: is_error.then_some("error") }
            }
        }))
    }

    fn document<'a>(&mut self, part: &Part, document: &'a Document) -> Result<Block<'a>, Untranslatable> {
        let (format, bytes) = match &document.source {
            Source::Base64 { media_type, data } => {
                let format = files::format(&files::DOCUMENTS, media_type).ok_or_else(|| {
                    refuse(part, &format!("documents of type `{media_type}` are not supported."))
                })?;
                (format, Data::Base64(data))
            }
            Source::Text(text) => ("txt", Data::Text(text)),
            Source::Url(_) => return Err(refuse(part, "document URLs are not supported; send the data.")),
        };
        let name = self.names.unique_name(document.title.as_deref());
        Ok(Block::Document { format, name, source: Bytes { bytes } })
    }
}

fn image<'a>(part: &Part, source: &'a Source) -> Result<Block<'a>, Untranslatable> {
    match source {
        Source::Base64 { media_type, data } => {
            let format = files::format(&files::IMAGES, media_type)
                .ok_or_else(|| refuse(part, &format!("images of type `{media_type}` are not supported.")))?;
            Ok(Block::Image { format, source: Bytes { bytes: Data::Base64(data) } })
        }
        Source::Url(_) | Source::Text(_) => Err(refuse(part, "image URLs are not supported; send the data.")),
    }
}
