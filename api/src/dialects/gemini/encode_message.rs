//! Encodes turns for a Gemini upstream, with a separate system instruction and tool results in their own contents.
//!
//! ```text
//! turns:     assistant: calls a, b · user: result a · user: result b (with an image), text
//! contents:  model: calls a, b     · user: responses a, b           · user: images of b, text
//! ```
//!
//! Google requires one content with a response for every call. It matches responses by function name, which other APIs
//! do not include in a result.

use std::collections::HashMap;

use super::models::Signatures;
use super::signature;
use super::wire::{ContentWritten, FileData, InlineData, Outcome, PartWritten, ResponseWritten};
use crate::canonical::{Content, Document, Part, Role, Sound, Source, Turn};
use crate::dialects::refuse;
use crate::error::Untranslatable;

/// Google's placeholder that skips validation, used when a signature is missing.
const UNSIGNED: &str = "skip_thought_signature_validator";

/// The function response for a result that has no text.
const SEE_NEXT: &str = "The result is attached to the next message.";

pub(super) struct Conversation<'a> {
    pub(super) system: Vec<PartWritten<'a>>,
    pub(super) contents: Vec<ContentWritten<'a>>,
}

pub(super) fn conversation(
    turns: &[Turn],
    signatures: Signatures,
) -> Result<Conversation<'_>, Untranslatable> {
    let mut made =
        Made { names: names(turns), contents: Vec::with_capacity(turns.len()), after_results: false };
    let mut system = Vec::new();
    for turn in turns {
        match turn.role {
            Role::System => {
                for part in &turn.parts {
                    system.extend(system_text(part)?);
                }
            }
            Role::User => made.user(&turn.parts)?,
            Role::Assistant => {
                let parts = assistant(&turn.parts, signatures)?;
                made.push("model", parts);
                // Some models reuse IDs in every turn, so a result belongs to the latest call with its ID.
                made.names.extend(names(std::slice::from_ref(turn)));
            }
        }
    }
    Ok(Conversation { system, contents: made.contents })
}

/// Maps call IDs to function names.
fn names(turns: &[Turn]) -> HashMap<&str, &str> {
    let parts = turns.iter().flat_map(|turn| &turn.parts);
    let calls = parts.filter_map(|part| match &part.content {
        Content::ToolCall { id, name, .. } => Some((id.as_str(), name.as_str())),
        Content::Text(_)
        | Content::Image(_)
        | Content::Document(_)
        | Content::Sound(_)
        | Content::Thinking { .. }
        | Content::RedactedThinking { .. }
        | Content::ToolResult { .. } => None,
    });
    calls.collect()
}

fn system_text(part: &Part) -> Result<Option<PartWritten<'_>>, Untranslatable> {
    match &part.content {
        Content::Text(text) => Ok((!text.is_empty()).then(|| PartWritten::text(text))),
        Content::Image(_)
        | Content::Document(_)
        | Content::Sound(_)
        | Content::Thinking { .. }
        | Content::RedactedThinking { .. }
        | Content::ToolCall { .. }
        | Content::ToolResult { .. } => Err(refuse(part, "a system prompt must be text only.")),
    }
}

struct Made<'a> {
    names: HashMap<&'a str, &'a str>,
    contents: Vec<ContentWritten<'a>>,
    /// Whether the last content has only function responses, so that more can be appended.
    after_results: bool,
}

impl<'a> Made<'a> {
    fn user(&mut self, parts: &'a [Part]) -> Result<(), Untranslatable> {
        let mut rest = Vec::new();
        for part in parts {
            match &part.content {
                Content::ToolResult { call_id, parts, is_error } => {
                    let name = self.names.get(call_id.as_str()).copied().ok_or_else(|| {
                        let why = format!(
                            "no message contains the tool call `{call_id}`, so its function name is unknown."
                        );
                        refuse(part, &why)
                    })?;
                    let text = result(parts);
                    let response = if *is_error { Outcome::Error(text) } else { Outcome::Output(text) };
                    let response = ResponseWritten { id: call_id, name, response };
                    self.respond(PartWritten { function_response: Some(response), ..PartWritten::default() });
                    rest.extend(files(call_id, parts)?);
                }
                Content::Text(_)
                | Content::Image(_)
                | Content::Document(_)
                | Content::Sound(_)
                | Content::Thinking { .. }
                | Content::RedactedThinking { .. }
                | Content::ToolCall { .. } => rest.extend(said(part)?),
            }
        }
        self.push("user", rest);
        Ok(())
    }

    fn respond(&mut self, response: PartWritten<'a>) {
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
fn result(parts: &[Part]) -> String {
    let mut text = String::new();
    for part in parts {
        match &part.content {
            Content::Text(more) | Content::Document(Document { source: Source::Text(more), .. }) => {
                text.push_str(more);
            }
            Content::Image(_)
            | Content::Document(_)
            | Content::Sound(_)
            | Content::Thinking { .. }
            | Content::RedactedThinking { .. }
            | Content::ToolCall { .. }
            | Content::ToolResult { .. } => {}
        }
    }
    if text.is_empty() && parts.iter().any(is_file) {
        SEE_NEXT.clone_into(&mut text);
    }
    text
}

/// Whether a part of a tool result is a file, which a function response cannot contain.
fn is_file(part: &Part) -> bool {
    match &part.content {
        Content::Image(_) | Content::Sound(_) => true,
        Content::Document(document) => !matches!(document.source, Source::Text(_)),
        Content::Text(_)
        | Content::Thinking { .. }
        | Content::RedactedThinking { .. }
        | Content::ToolCall { .. }
        | Content::ToolResult { .. } => false,
    }
}

fn files<'a>(call_id: &str, parts: &'a [Part]) -> Result<Vec<PartWritten<'a>>, Untranslatable> {
    let mut files = Vec::new();
    for part in parts.iter().filter(|part| is_file(part)) {
        files.extend(said(part)?);
    }
    if !files.is_empty() {
        files.insert(0, PartWritten::text(format!("Result of tool call {call_id}:")));
    }
    Ok(files)
}

/// Encodes an assistant turn. A signature goes on the part after its thinking, or on an empty part if none follows. A
/// signature without visible thinking goes on the next call, if there is one, because chat clients move all thinking
/// before the text.
fn assistant(parts: &[Part], signatures: Signatures) -> Result<Vec<PartWritten<'_>>, Untranslatable> {
    let mut made: Vec<PartWritten<'_>> = Vec::new();
    let mut signed_by: Option<&str> = None;
    let mut shown = false;
    for (at, part) in parts.iter().enumerate() {
        if let Content::Thinking { text, signature } = &part.content {
            // Google would reject another vendor's thinking, or treat it as the model's own.
            if let Some(signature) = signature.as_deref().and_then(signature::of_google) {
                made.extend(signed_by.replace(signature).map(PartWritten::signature));
                shown = !text.is_empty();
                if shown {
                    made.push(PartWritten::thought(text));
                }
            }
        } else if let Some(mut written) = said(part)? {
            if shown
                || written.function_call.is_some()
                || written.inline_data.is_some()
                || !call_follows(&parts[at + 1..])
            {
                written.thought_signature = signed_by.take().map(Into::into);
            }
            made.push(written);
        }
    }
    made.extend(signed_by.map(PartWritten::signature));
    if signatures == Signatures::RequiredOnImages {
        for (at, part) in made.iter_mut().filter(|part| !part.thought).enumerate() {
            if at == 0 || part.inline_data.is_some() {
                part.thought_signature.get_or_insert(UNSIGNED.into());
            }
        }
    }
    if signatures != Signatures::Optional {
        // Only the first of several parallel calls is signed.
        let first = made.iter_mut().find(|part| part.function_call.is_some());
        if let Some(call) = first {
            call.thought_signature.get_or_insert(UNSIGNED.into());
        }
    }
    Ok(made)
}

/// Whether a tool call comes before the next thinking part.
fn call_follows(parts: &[Part]) -> bool {
    let until_thinking = parts.iter().take_while(|part| !matches!(part.content, Content::Thinking { .. }));
    until_thinking.into_iter().any(|part| matches!(part.content, Content::ToolCall { .. }))
}

/// Returns `None` for empty text and for parts that are encoded elsewhere.
fn said(part: &Part) -> Result<Option<PartWritten<'_>>, Untranslatable> {
    Ok(Some(match &part.content {
        Content::Text(text) if text.is_empty() => return Ok(None),
        Content::Text(text) => PartWritten::text(text),
        Content::Image(source) => file(part, source, "image/")?,
        Content::Document(Document { source: Source::Text(text), title }) => {
            match title.as_deref().filter(|title| !title.is_empty()) {
                Some(title) => PartWritten::text(format!("{title}\n\n{text}")),
                None => PartWritten::text(text),
            }
        }
        Content::Document(Document { source, .. }) => file(part, source, "application/pdf")?,
        Content::Sound(Sound { media_type, data }) => {
            let inline_data = Some(InlineData { mime_type: media_type, data });
            PartWritten { inline_data, ..PartWritten::default() }
        }
        Content::ToolCall { id, name, arguments } => PartWritten::call(id, name, arguments),
        Content::Thinking { .. } | Content::RedactedThinking { .. } | Content::ToolResult { .. } => {
            return Ok(None);
        }
    }))
}

fn file<'a>(part: &Part, source: &'a Source, kind: &str) -> Result<PartWritten<'a>, Untranslatable> {
    Ok(match source {
        Source::Base64 { media_type, data } => {
            let mime_type = registered(media_type);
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

/// Corrects the common misspelling `image/jpg`. Google accepts only the registered media type.
fn registered(media_type: &str) -> &str {
    if media_type.eq_ignore_ascii_case("image/jpg") { "image/jpeg" } else { media_type }
}

/// Infers the media type from the file extension in the URL.
fn media_type(url: &str) -> Option<&'static str> {
    let path = url.split(['?', '#']).next()?;
    let (_, ending) = path.rsplit('/').next()?.rsplit_once('.')?;
    Some(match ending.to_ascii_lowercase().as_str() {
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
