//! Encodes turns for a Gemini upstream, with a separate system instruction and tool results in their own contents.
//!
//! ```text
//! turns:     assistant: calls a, b · user: result a · user: result b (with an image), text
//! contents:  model: calls a, b     · user: responses a, b           · user: images of b, text
//! ```
//!
//! Google requires one content with a response for every call. It matches responses by function name, which other APIs
//! do not include in a result.
//!
//! A *content* is Google's word for a message. A *signature* is an opaque token that Google returns with the model's
//! thinking, and expects back in later requests. The canonical form keeps it on the thinking, but Google keeps it on
//! the part that follows the thinking.

use std::collections::HashMap;

use super::models::{self, SignaturePolicy};
use super::signature;
use super::wire::{
    ContentWritten, FileData, FunctionResponseWritten, FunctionResult, InlineData, MediaResolution,
    PartWritten,
};
use crate::canonical::{Audio, Content, Document, Part, Role, Source, Turn};
use crate::dialects::{normalize_media_type, refuse};
use crate::error::Untranslatable;
use crate::model_rules::ModelRules;

/// Google's placeholder that skips validation, used when a signature is missing.
pub(crate) const SKIP_SIGNATURE_VALIDATION: &str = "skip_thought_signature_validator";

/// The function response for a result that has no text.
const SEE_NEXT_MESSAGE: &str = "The result is attached to the next message.";

pub(super) struct Conversation<'a> {
    pub(super) system: Vec<PartWritten<'a>>,
    pub(super) contents: Vec<ContentWritten<'a>>,
}

pub(super) fn conversation<'a>(
    turns: &'a [Turn],
    rules: &ModelRules,
) -> Result<Conversation<'a>, Untranslatable> {
    let signatures = models::signature_policy(rules);
    let mut builder = ContentsBuilder {
        function_names: function_names(turns),
        contents: Vec::with_capacity(turns.len()),
        after_results: false,
    };
    let mut system = Vec::new();
    for turn in turns {
        match turn.role {
            Role::System => {
                for part in &turn.parts {
                    system.extend(system_text(part)?);
                }
            }
            Role::User => builder.user(&turn.parts)?,
            Role::Assistant => {
                let parts = assistant(&turn.parts, signatures)?;
                builder.push("model", parts);
                // The map starts with the calls of all turns, but some models reuse IDs in every turn. This turn's
                // calls are inserted again, so that the results that follow get their names.
                builder.function_names.extend(function_names(std::slice::from_ref(turn)));
            }
        }
    }
    if rules.accepts_image_detail != Some(true) {
        for part in builder.contents.iter_mut().flat_map(|content| &mut content.parts) {
            part.media_resolution = None;
        }
    }
    Ok(Conversation { system, contents: builder.contents })
}

/// All parts of `turns` as one content, for a model that embeds text and images together.
pub(in crate::dialects) fn single_content(turns: &[Turn]) -> Result<ContentWritten<'_>, Untranslatable> {
    let parts = turns.iter().flat_map(|turn| &turn.parts).map(|part| {
        let encoded = encode_part(part)?.filter(|encoded| encoded.function_call.is_none());
        let encoded = encoded.ok_or_else(|| refuse(part, "only text and files can be embedded."))?;
        Ok(PartWritten { media_resolution: None, ..encoded })
    });
    Ok(ContentWritten { role: None, parts: parts.collect::<Result<_, _>>()? })
}

/// Maps call IDs to function names.
fn function_names(turns: &[Turn]) -> HashMap<&str, &str> {
    let parts = turns.iter().flat_map(|turn| &turn.parts);
    let calls = parts.filter_map(|part| {
        let Content::ToolCall { id, name, .. } = &part.content else { return None };
        Some((id.as_str(), name.as_str()))
    });
    calls.collect()
}

fn system_text(part: &Part) -> Result<Option<PartWritten<'_>>, Untranslatable> {
    let Content::Text(text) = &part.content else {
        return Err(refuse(part, "a system prompt must be text only."));
    };
    if text.is_empty() {
        return Ok(None);
    }
    Ok(Some(PartWritten::text(text)))
}

/// Builds the `contents` of a request, turn by turn.
struct ContentsBuilder<'a> {
    function_names: HashMap<&'a str, &'a str>,
    contents: Vec<ContentWritten<'a>>,
    /// Whether the last content has only function responses, so that more can be appended.
    after_results: bool,
}

impl<'a> ContentsBuilder<'a> {
    fn user(&mut self, parts: &'a [Part]) -> Result<(), Untranslatable> {
        // Everything but the function responses. It follows them in a content of its own.
        let mut rest = Vec::new();
        for part in parts {
            let Content::ToolResult { call_id, parts: result_parts, is_error } = &part.content else {
                rest.extend(encode_part(part)?);
                continue;
            };
            let Some(&name) = self.function_names.get(call_id.as_str()) else {
                let reason = format!(
                    "no message contains the tool call `{call_id}`, so its function name is unknown."
                );
                return Err(refuse(part, &reason));
            };
            let text = result_text(result_parts);
            let response = if *is_error { FunctionResult::Error(text) } else { FunctionResult::Output(text) };
            let function_response = Some(FunctionResponseWritten { id: call_id, name, response });
            self.push_response(PartWritten { function_response, ..PartWritten::default() });
            rest.extend(files(call_id, result_parts)?);
        }
        self.push("user", rest);
        Ok(())
    }

    /// Adds a function response. Consecutive responses share one content.
    fn push_response(&mut self, response: PartWritten<'a>) {
        match self.contents.last_mut() {
            Some(last) if self.after_results => last.parts.push(response),
            Some(_) | None => {
                self.push("user", vec![response]);
                self.after_results = true;
            }
        }
    }

    /// Skips a content without parts, which Google rejects.
    fn push(&mut self, role: &'static str, parts: Vec<PartWritten<'a>>) {
        if !parts.is_empty() {
            self.contents.push(ContentWritten { role: Some(role), parts });
            self.after_results = false;
        }
    }
}

/// The text of a tool result.
fn result_text(parts: &[Part]) -> String {
    let texts = parts.iter().filter_map(|part| {
        let (Content::Text(text) | Content::Document(Document { source: Source::Text(text), .. })) =
            &part.content
        else {
            return None;
        };
        Some(text.as_str())
    });
    let mut text = texts.collect::<Vec<_>>().concat();
    if text.is_empty() && parts.iter().any(is_file) {
        SEE_NEXT_MESSAGE.clone_into(&mut text);
    }
    text
}

/// Whether a part of a tool result is a file, which a function response cannot contain.
fn is_file(part: &Part) -> bool {
    match &part.content {
        Content::Image(_) | Content::Audio(_) => true,
        Content::Document(document) => !matches!(document.source, Source::Text(_)),
        Content::Text(_)
        | Content::Thinking { .. }
        | Content::RedactedThinking { .. }
        | Content::ToolCall { .. }
        | Content::ToolResult { .. } => false,
    }
}

/// Encodes the files of a tool result, after a heading that names the call.
fn files<'a>(call_id: &str, parts: &'a [Part]) -> Result<Vec<PartWritten<'a>>, Untranslatable> {
    let mut files = Vec::new();
    for part in parts.iter().filter(|part| is_file(part)) {
        files.extend(encode_part(part)?);
    }
    if !files.is_empty() {
        files.insert(0, PartWritten::text(format!("Result of tool call {call_id}:")));
    }
    Ok(files)
}

/// Encodes an assistant turn, and moves each signature from its thinking to the part where Google expects it:
///
/// - Normally, that is the next part.
/// - If the thinking has no text and a tool call follows, text parts are skipped. Chat clients move all thinking to the
///   front, so such a signature most likely came with the call.
/// - If no part is left to take the signature, an empty part is added for it.
fn assistant(parts: &[Part], signatures: SignaturePolicy) -> Result<Vec<PartWritten<'_>>, Untranslatable> {
    let mut encoded: Vec<PartWritten<'_>> = Vec::new();
    let mut pending_signature: Option<&str> = None;
    // Whether the thinking of the pending signature has text.
    let mut is_visible = false;
    // Whether a tool call comes between the latest thinking and the next.
    let mut awaits_call = false;
    for (index, part) in parts.iter().enumerate() {
        if let Content::Thinking { text, signature } = &part.content {
            awaits_call = call_follows(&parts[index + 1..]);
            // Google would reject another vendor's thinking, or treat it as the model's own.
            if let Some(signature) = signature.as_deref().and_then(signature::as_google) {
                // No part has taken the previous signature, so it gets an empty part of its own.
                if let Some(unplaced) = pending_signature {
                    encoded.push(PartWritten::signature(unplaced));
                }
                pending_signature = Some(signature);
                is_visible = !text.is_empty();
                if is_visible {
                    encoded.push(PartWritten::thought(text));
                }
            }
        } else if let Some(mut next_part) = encode_part(part)? {
            let is_call_or_file = next_part.function_call.is_some() || next_part.inline_data.is_some();
            // This part takes the signature. The exception is the second rule above: text that lies between
            // thinking without text and a tool call.
            if is_visible || is_call_or_file || !awaits_call {
                next_part.thought_signature = pending_signature.take().map(Into::into);
            }
            encoded.push(next_part);
        }
    }
    encoded.extend(pending_signature.map(PartWritten::signature));

    add_placeholder_signatures(&mut encoded, signatures);
    Ok(encoded)
}

/// Puts Google's placeholder on each part that requires a signature and has none.
fn add_placeholder_signatures(encoded: &mut [PartWritten<'_>], signatures: SignaturePolicy) {
    if signatures == SignaturePolicy::RequiredOnImages {
        // Image models require one on the first part that is not thinking, and on every image.
        for (index, part) in encoded.iter_mut().filter(|part| !part.thought).enumerate() {
            if index == 0 || part.inline_data.is_some() {
                part.thought_signature.get_or_insert(SKIP_SIGNATURE_VALIDATION.into());
            }
        }
    }
    if signatures != SignaturePolicy::Optional {
        // Only the first of several parallel calls is signed.
        let first = encoded.iter_mut().find(|part| part.function_call.is_some());
        if let Some(call) = first {
            call.thought_signature.get_or_insert(SKIP_SIGNATURE_VALIDATION.into());
        }
    }
}

/// Whether a tool call comes before the next thinking part.
fn call_follows(parts: &[Part]) -> bool {
    let mut until_thinking =
        parts.iter().take_while(|part| !matches!(part.content, Content::Thinking { .. }));
    until_thinking.any(|part| matches!(part.content, Content::ToolCall { .. }))
}

/// Returns `None` for empty text and for parts that are encoded elsewhere.
fn encode_part(part: &Part) -> Result<Option<PartWritten<'_>>, Untranslatable> {
    Ok(Some(match &part.content {
        Content::Text(text) if text.is_empty() => return Ok(None),
        Content::Text(text) => PartWritten::text(text),
        Content::Image(source) => PartWritten {
            media_resolution: part.detail.map(MediaResolution::from),
            ..file(part, source, "image/")?
        },
        Content::Document(Document { source: Source::Text(text), title }) => {
            match title.as_deref().filter(|title| !title.is_empty()) {
                Some(title) => PartWritten::text(format!("{title}\n\n{text}")),
                None => PartWritten::text(text),
            }
        }
        Content::Document(Document { source, .. }) => file(part, source, "application/pdf")?,
        Content::Audio(Audio { media_type, data }) => {
            let inline_data = Some(InlineData { mime_type: media_type, data });
            PartWritten { inline_data, ..PartWritten::default() }
        }
        Content::ToolCall { id, name, arguments } => PartWritten::call(id, name, arguments),
        Content::Thinking { .. } | Content::RedactedThinking { .. } | Content::ToolResult { .. } => {
            return Ok(None);
        }
    }))
}

/// Encodes an image or document. For a URL, the media type is inferred from the file extension, and must start with
/// `kind`, such as `image/`.
fn file<'a>(part: &Part, source: &'a Source, kind: &str) -> Result<PartWritten<'a>, Untranslatable> {
    Ok(match source {
        Source::Base64 { media_type, data } => {
            let mime_type = normalize_media_type(media_type);
            PartWritten { inline_data: Some(InlineData { mime_type, data }), ..PartWritten::default() }
        }
        Source::Url(file_uri) => {
            let mime_type =
                media_type(file_uri).filter(|found| found.starts_with(kind)).ok_or_else(|| {
                    refuse(part, "the URL has no supported file extension for this content; send the data.")
                })?;
            PartWritten { file_data: Some(FileData { mime_type, file_uri }), ..PartWritten::default() }
        }
        Source::Text(text) => PartWritten::text(text),
    })
}

/// Infers the media type from the file extension in the URL.
fn media_type(url: &str) -> Option<&'static str> {
    let path = url.split(['?', '#']).next()?;
    let (_, extension) = path.rsplit('/').next()?.rsplit_once('.')?;
    Some(match extension.to_ascii_lowercase().as_str() {
        "png" => "image/png",
        "jpg" | "jpeg" => "image/jpeg",
        "webp" => "image/webp",
        "gif" => "image/gif",
        "heic" => "image/heic",
        "heif" => "image/heif",
        "pdf" => "application/pdf",
        _ => return None,
    })
}
