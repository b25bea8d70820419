//! Decodes thinking settings and thinking blocks in Anthropic's format, which clients and servers of other dialects
//! also use.

use std::borrow::Cow;

use super::fields::Fields;
use super::gemini::from_google;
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
    // Envoy AI Gateway takes Google's `includeThoughts` here.
    let include_thoughts: Option<bool> = fields.optional("includeThoughts")?;
    let mut display = fields.optional("display")?;
    if display.is_none() && include_thoughts == Some(false) {
        display = Some("omitted".to_owned());
    }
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
    if !matches!(kind, "thinking" | "redacted_thinking") {
        return Ok(None);
    }
    // Envoy AI Gateway's content parts have other field names, which are read if Anthropic's are absent.
    let field_name =
        |anthropic, envoy| if fields.has(anthropic) || !fields.has(envoy) { anthropic } else { envoy };
    let text_field = field_name("thinking", "text");
    let data_field = field_name("data", "redactedContent");
    if kind == "redacted_thinking" {
        return Ok(Some(Content::RedactedThinking { data: fields.required(data_field)? }));
    }
    let signature = fields.optional::<String>("signature")?.filter(|signature| !signature.is_empty());
    Ok(Some(Content::Thinking { text: fields.required(text_field)?, signature }))
}

/// Decodes one element of a chat message's `thinking_blocks`. Elements from a stream have an `index`.
pub(super) fn block(mut fields: Fields<'_>) -> Result<Part, Untranslatable> {
    let kind: Cow<'_, str> = fields.required("type")?;
    let is_only_signature =
        kind == "thinking" && fields.has("signature") && !fields.has("thinking") && !fields.has("text");
    let content = if is_only_signature {
        // Envoy AI Gateway gives Gemini's signature to its clients in this form.
        let signature: String = fields.required("signature")?;
        // A signature that Tollgate returned already has a vendor prefix, such as `google:`.
        let signature = if signature.contains(':') { signature } else { from_google(&signature) };
        Content::Thinking { text: String::new(), signature: Some(signature) }
    } else if let Some(content) = content(&kind, &mut fields)? {
        content
    } else {
        return Err(fields.refuse("type", &format!("`{kind}` is not a thinking block type.")));
    };
    let part = Part { cache: fields.json("cache_control")?, ..Part::new(content, fields.path()) };
    fields.ignore(&["index"]);
    fields.finish()?;
    Ok(part)
}
