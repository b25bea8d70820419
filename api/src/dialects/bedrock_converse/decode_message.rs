//! Decodes the messages and content blocks of a Converse request. Each block is an object whose only key is its type.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left.

use std::borrow::Cow;

use serde_json::value::RawValue;

use super::files;
use crate::canonical::{Content, Document, Json, Part, Role, Source, Turn};
use crate::client_base64;
use crate::dialects::fields::{Fields, Objects};
use crate::error::Untranslatable;

pub(super) fn turn(mut message: Fields<'_>) -> Result<Turn, Untranslatable> {
    let role: Cow<'_, str> = message.required("role")?;
    let role = match &*role {
        "user" => Role::User,
        "assistant" => Role::Assistant,
        _ => return Err(message.refuse("role", &format!("`{role}` is not a known role."))),
    };
    let parts = parts(message.objects("content")?)?;
    message.finish()?;
    Ok(Turn { role, parts })
}

/// Decodes a list of blocks. A cache point asks the provider to cache the prompt so far, and becomes a marker on the
/// block before it.
pub(super) fn parts(blocks: Objects<'_>) -> Result<Vec<Part>, Untranslatable> {
    let mut parts: Vec<Part> = Vec::new();
    for block in blocks {
        let mut block = block?;
        if let Some(marker) = cache_marker(&mut block)? {
            block.finish()?;
            if let Some(last) = parts.last_mut() {
                last.cache = Some(marker);
            }
            continue;
        }
        parts.push(part(block, content)?);
    }
    Ok(parts)
}

fn part(
    mut block: Fields<'_>,
    decode: fn(&mut Fields<'_>) -> Result<Content, Untranslatable>,
) -> Result<Part, Untranslatable> {
    let part = Part::new(decode(&mut block)?, block.path());
    block.finish()?;
    Ok(part)
}

/// Converts a cache point to Anthropic's `cache_control`.
pub(super) fn cache_marker(block: &mut Fields<'_>) -> Result<Option<Json>, Untranslatable> {
    let Some(mut point) = block.object("cachePoint")? else { return Ok(None) };
    point.ignore(&["type"]);
    let ttl: Option<String> = point.optional("ttl")?;
    point.finish()?;
    let marker = match ttl.as_deref() {
        Some("1h") => r#"{"type":"ephemeral","ttl":"1h"}"#,
        Some(_) | None => r#"{"type":"ephemeral"}"#,
    };
    Ok(Some(Json(RawValue::from_string(marker.to_owned()).expect("both markers are valid JSON"))))
}

fn content(block: &mut Fields<'_>) -> Result<Content, Untranslatable> {
    if let Some(mut reasoning) = block.object("reasoningContent")? {
        let content = thinking(&mut reasoning)?;
        reasoning.finish()?;
        return Ok(content);
    }
    if let Some(mut call) = block.object("toolUse")? {
        let input = call.raw("input").ok_or_else(|| call.refuse("input", "it is missing."))?;
        let id = call.required("toolUseId")?;
        let name = call.required("name")?;
        call.finish()?;
        return Ok(Content::ToolCall { id, name, arguments: input.json.to_owned() });
    }
    if let Some(mut result) = block.object("toolResult")? {
        let status: Option<String> = result.optional("status")?;
        let call_id = result.required("toolUseId")?;
        let blocks = result.objects("content")?;
        result.finish()?;
        let parts = blocks.map(|block| part(block?, leaf_block)).collect::<Result<_, _>>()?;
        return Ok(Content::ToolResult { call_id, parts, is_error: status.as_deref() == Some("error") });
    }
    leaf_block(block)
}

/// Decodes a block that is also valid inside a tool result. These blocks never nest, which bounds the recursion depth.
fn leaf_block(block: &mut Fields<'_>) -> Result<Content, Untranslatable> {
    if let Some(mut image) = block.object("image")? {
        let format: String = image.required("format")?;
        let Some(media_type) = files::media_type(&files::IMAGES, &format) else {
            return Err(image.refuse("format", &format!("`{format}` is not a known format.")));
        };
        let data = bytes(&mut image)?;
        image.finish()?;
        return Ok(Content::Image(Source::Base64 { media_type: media_type.to_owned(), data }));
    }
    if let Some(mut document) = block.object("document")? {
        let content = file(&mut document)?;
        document.finish()?;
        return Ok(content);
    }
    if let Some(json) = block.raw("json") {
        return Ok(Content::Text(json.json.to_owned()));
    }
    match block.optional("text")? {
        Some(text) => Ok(Content::Text(text)),
        // The block is of an unknown type, which the error names, or else it is empty.
        None => Err(block.refuse_first().unwrap_or_else(|| block.missing("text"))),
    }
}

fn file(document: &mut Fields<'_>) -> Result<Content, Untranslatable> {
    let format: String = document.required("format")?;
    let title = document.optional("name")?;
    let data = bytes(document)?;
    if format == "txt" {
        let text = client_base64::decode(&data).and_then(|bytes| String::from_utf8(bytes).ok());
        let text =
            text.ok_or_else(|| document.refuse("source", "`bytes` must be base64-encoded UTF-8 text."))?;
        return Ok(Content::Document(Document { source: Source::Text(text), title }));
    }
    let Some(media_type) = files::media_type(&files::DOCUMENTS, &format) else {
        return Err(document.refuse("format", &format!("`{format}` is not a known format.")));
    };
    let source = Source::Base64 { media_type: media_type.to_owned(), data };
    Ok(Content::Document(Document { source, title }))
}

/// The base64 text of an image's or a document's `source`.
fn bytes(file: &mut Fields<'_>) -> Result<String, Untranslatable> {
    let mut source = file.required_object("source")?;
    let data = source.required("bytes")?;
    source.finish()?;
    Ok(client_base64::to_standard(data))
}

fn thinking(reasoning: &mut Fields<'_>) -> Result<Content, Untranslatable> {
    let Some(mut text) = reasoning.object("reasoningText")? else {
        return Ok(Content::RedactedThinking { data: reasoning.required("redactedContent")? });
    };
    let content = Content::Thinking { text: text.required("text")?, signature: text.optional("signature")? };
    text.finish()?;
    Ok(content)
}
