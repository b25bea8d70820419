//! Decodes thinking settings and thinking blocks in Anthropic's format, which clients and servers of other dialects
//! also use.

use std::borrow::Cow;

use super::fields::Fields;
use crate::canonical::{Content, Effort, Part, Reasoning, ReasoningMode};
use crate::error::Untranslatable;

/// Decodes a request's `thinking` field.
pub(super) fn decode_settings(request: &mut Fields<'_>) -> Result<Reasoning, Untranslatable> {
    let Some(mut fields) = request.object("thinking")? else { return Ok(Reasoning::default()) };
    let kind: Cow<'_, str> = fields.required("type")?;
    let mode = match &*kind {
        "disabled" => ReasoningMode::Off,
        // `between_tools` thinks only between tool calls, which other APIs cannot express.
        "adaptive" | "between_tools" => ReasoningMode::Adaptive,
        "enabled" => ReasoningMode::Budget(fields.required("budget_tokens")?),
        _ => return Err(fields.refuse("type", &format!("thinking of type `{kind}` is not supported."))),
    };
    let display = fields.optional("display")?;
    fields.finish()?;
    Ok(Reasoning { mode: Some(mode), effort: None, display })
}

/// Decodes the effort level in the field `name`.
pub(super) fn decode_effort(fields: &mut Fields<'_>, name: &str) -> Result<Option<Effort>, Untranslatable> {
    let Some(level) = fields.optional::<String>(name)? else { return Ok(None) };
    let unknown = || fields.refuse(name, &format!("`{level}` is not a known effort."));
    Effort::from_name(&level).map(Some).ok_or_else(unknown)
}

/// Decodes a block of type `kind`. Returns `None` if it is not a thinking block.
pub(super) fn content(kind: &str, fields: &mut Fields<'_>) -> Result<Option<Content>, Untranslatable> {
    let content = match kind {
        "thinking" => {
            let signature: Option<String> = fields.optional("signature")?;
            Content::Thinking {
                text: fields.required("thinking")?,
                signature: signature.filter(|signature| !signature.is_empty()),
            }
        }
        "redacted_thinking" => Content::RedactedThinking { data: fields.required("data")? },
        _ => return Ok(None),
    };
    Ok(Some(content))
}

/// Decodes one element of a chat message's `thinking_blocks`. Elements from a stream have an `index`.
pub(super) fn block(mut fields: Fields<'_>) -> Result<Part, Untranslatable> {
    let kind: Cow<'_, str> = fields.required("type")?;
    let Some(content) = content(&kind, &mut fields)? else {
        return Err(fields.refuse("type", &format!("`{kind}` is not a thinking block type.")));
    };
    let part = Part { content, cache: fields.json("cache_control")?, path: fields.path() };
    fields.ignore(&["index"]);
    fields.finish()?;
    Ok(part)
}
