//! Adds message content to the prompt. One parser serves all dialects (provider API formats), because no content block
//! type has different meanings in two dialects.

use serde_json::Value;

use super::error::ApiError;
use super::tokens::Prompt;

/// Max nesting depth of content, which is more than any dialect uses. The deepest real case is a tool result inside a
/// message.
const MAX_DEPTH: u32 = 4;

/// A summary of a message's content.
#[derive(Debug, Default)]
pub(crate) struct Content {
    pub(crate) text: String,
    /// Whether the content includes a tool result.
    pub(crate) tool_result: bool,
}

/// Adds `content` (a string, a list of blocks, or null) to the prompt.
pub(crate) fn read(prompt: &mut Prompt, content: &Value) -> Result<Content, ApiError> {
    let mut found = Content::default();
    read_into(prompt, content, &mut found, 0)?;
    Ok(found)
}

fn read_into(prompt: &mut Prompt, content: &Value, found: &mut Content, depth: u32) -> Result<(), ApiError> {
    match content {
        Value::Null => {}
        Value::String(text) => add(prompt, text, found),
        Value::Array(blocks) if depth < MAX_DEPTH => {
            for block in blocks {
                read_block(prompt, block, found, depth)?;
            }
        }
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            return Err(ApiError::field("content", "a string or a list of content blocks"));
        }
    }
    Ok(())
}

fn read_block(prompt: &mut Prompt, block: &Value, found: &mut Content, depth: u32) -> Result<(), ApiError> {
    let kind = block["type"].as_str().ok_or_else(|| ApiError::field("content.type", "a string"))?;
    match kind {
        "text" | "input_text" | "output_text" => match block["text"].as_str() {
            Some(text) => add(prompt, text, found),
            None => return Err(ApiError::field("content.text", "a string")),
        },
        "refusal" => prompt.add_text(block["refusal"].as_str().unwrap_or_default()),
        // Reasoning from earlier turns is not billed again.
        "thinking" | "redacted_thinking" | "reasoning" => {}
        "tool_use" => {
            prompt.add_text(block["name"].as_str().unwrap_or_default());
            prompt.add_text(&block["input"].to_string());
        }
        "tool_result" => {
            found.tool_result = true;
            // A tool result counts toward the prompt, but its text is not part of the message's own text.
            read_into(prompt, &block["content"], &mut Content::default(), depth + 1)?;
        }
        // Each image, document or audio block has a fixed token cost.
        _ => prompt.add_image(&block.to_string()),
    }
    if block.get("cache_control").is_some_and(|mark| !mark.is_null()) {
        prompt.set_breakpoint();
    }
    Ok(())
}

fn add(prompt: &mut Prompt, text: &str, found: &mut Content) {
    prompt.add_text(text);
    if !found.text.is_empty() {
        found.text.push(' ');
    }
    found.text.push_str(text);
}
