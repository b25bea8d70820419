//! Decodes the messages and content blocks of an Anthropic Messages request.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `allow_only` refuses a
//! field unless it is absent or has one of the listed JSON values.

use std::borrow::Cow;

use crate::canonical::{Content, Document, Part, Role, Source, Turn};
use crate::client_base64;
use crate::dialects::fields::{Fields, TextOrParts};
use crate::dialects::thinking;
use crate::error::Untranslatable;

/// Block fields that clients copy from earlier responses (`citations` on text, `caller` on tool calls).
const IGNORED_BLOCK_FIELDS: &[&str] = &["caller", "citations"];

/// Decodes a message of the user or the assistant.
pub(super) fn turn(role: &str, mut message: Fields<'_>) -> Result<Turn, Untranslatable> {
    let role = match role {
        "user" => Role::User,
        "assistant" => Role::Assistant,
        _ => return Err(message.refuse("role", &format!("`{role}` is not a known role."))),
    };
    let parts = content(&mut message, "content")?;
    message.finish()?;
    Ok(Turn { role, parts })
}

/// Decodes a string or a list of blocks. An empty string yields no parts.
pub(super) fn content(fields: &mut Fields<'_>, name: &str) -> Result<Vec<Part>, Untranslatable> {
    parts(fields, name, block)
}

/// Decodes one block of a message. Returns `None` for a block that is dropped.
pub(super) fn top_level_part(fields: Fields<'_>) -> Result<Option<Part>, Untranslatable> {
    part(fields, block)
}

/// Whether the block is a call or result of a server-side tool. These blocks are dropped: the response text has the
/// outcome, and other providers cannot read them.
fn is_server_tool_block(kind: &str) -> bool {
    matches!(kind, "server_tool_use" | "mcp_tool_use") || kind.ends_with("_tool_result")
}

/// Decodes the field `name`, a string or a list of blocks. `decode_block` decides which types of block are allowed.
fn parts(
    fields: &mut Fields<'_>,
    name: &str,
    decode_block: fn(&str, &mut Fields<'_>) -> Result<Content, Untranslatable>,
) -> Result<Vec<Part>, Untranslatable> {
    let path = fields.path_of(name);
    match fields.text_or_parts(name)? {
        None => Ok(Vec::new()),
        Some(TextOrParts::Text(text)) if text.is_empty() => Ok(Vec::new()),
        Some(TextOrParts::Text(text)) => Ok(vec![Part::new(Content::Text(text), path)]),
        Some(TextOrParts::Parts(blocks)) => {
            let mut parts = Vec::new();
            for block in blocks {
                if let Some(part) = part(block?, decode_block)? {
                    parts.push(part);
                }
            }
            Ok(parts)
        }
    }
}

/// Decodes one block. Returns `None` for a block that is dropped.
fn part(
    mut fields: Fields<'_>,
    decode_block: fn(&str, &mut Fields<'_>) -> Result<Content, Untranslatable>,
) -> Result<Option<Part>, Untranslatable> {
    let kind: Cow<'_, str> = fields.required("type")?;
    if is_server_tool_block(&kind) {
        fields.drop_as(&kind);
        return Ok(None);
    }
    let content = decode_block(&kind, &mut fields)?;
    let part = Part { cache: fields.json("cache_control")?, ..Part::new(content, fields.path()) };
    fields.ignore(IGNORED_BLOCK_FIELDS);
    fields.finish()?;
    Ok(Some(part))
}

fn block(kind: &str, fields: &mut Fields<'_>) -> Result<Content, Untranslatable> {
    if let Some(content) = thinking::content(kind, fields)? {
        return Ok(content);
    }
    match kind {
        "tool_use" => Ok(Content::ToolCall {
            id: fields.required("id")?,
            name: fields.required("name")?,
            arguments: tool_input(fields)?,
        }),
        "tool_result" => Ok(Content::ToolResult {
            call_id: fields.required("tool_use_id")?,
            parts: parts(fields, "content", leaf_block)?,
            is_error: fields.optional("is_error")?.unwrap_or(false),
        }),
        _ => leaf_block(kind, fields),
    }
}

/// Decodes a block that is also valid inside a tool result. These blocks never nest, which bounds the recursion depth.
fn leaf_block(kind: &str, fields: &mut Fields<'_>) -> Result<Content, Untranslatable> {
    match kind {
        "text" => Ok(Content::Text(fields.required("text")?)),
        "image" => {
            fields.allow_only("transformations", &[], "image transformations are not supported.")?;
            Ok(Content::Image(source(fields, kind)?))
        }
        "document" => Ok(Content::Document(document(fields)?)),
        // Claude Code's tool search returns these blocks. Other providers get all tools up front.
        "tool_reference" => {
            let name: String = fields.required("tool_name")?;
            Ok(Content::Text(format!("`{name}` is ready to be called.")))
        }
        _ => Err(fields.refuse("type", &format!("blocks of type `{kind}` are not supported here."))),
    }
}

/// Decodes a document. `context` is extra text for the model, and no other API has a field for it.
fn document(block: &mut Fields<'_>) -> Result<Document, Untranslatable> {
    if let Some(mut citations) = block.object("citations")? {
        citations.allow_only("enabled", &["false"], "document citations are not supported.")?;
    }
    block.allow_only("context", &[r#""""#], "document context is not supported.")?;
    let title = block.optional("title")?;
    Ok(Document { source: source(block, "document")?, title })
}

/// Decodes the source of an image or document block.
fn source(block: &mut Fields<'_>, block_kind: &str) -> Result<Source, Untranslatable> {
    let mut source = block.required_object("source")?;
    let kind: Cow<'_, str> = source.required("type")?;
    let decoded = match &*kind {
        "base64" => Source::Base64 {
            media_type: source.required("media_type")?,
            data: client_base64::to_standard(source.required("data")?),
        },
        "url" => Source::Url(source.required("url")?),
        "text" if block_kind == "document" => {
            source.ignore(&["media_type"]);
            Source::Text(source.required("data")?)
        }
        // For example, a file ID refers to the client's Anthropic workspace.
        _ => {
            let reason = format!("a source of type `{kind}` cannot be read by another provider.");
            return Err(source.refuse("type", &reason));
        }
    };
    source.finish()?;
    Ok(decoded)
}

fn tool_input(block: &mut Fields<'_>) -> Result<String, Untranslatable> {
    let text = block.raw("input").map_or("{}", |input| input.json);
    if text.starts_with('{') {
        Ok(text.to_owned())
    } else {
        Err(block.refuse("input", "it must be a JSON object."))
    }
}
