//! Encodes turns for a chat completions upstream.
//!
//! One user turn can become several messages, because each tool result needs its own message:
//!
//! ```text
//! user turn:  result a · result b (with an image) · text
//! messages:   tool a · tool b · user: images of b, text
//! ```
//!
//! Earlier thinking is sent only to models that expect it back. `ReasoningReplay` decides that for its text, and
//! `SignatureReplay` for its signatures.

use std::borrow::Cow;

use serde::{Serialize, Serializer};

use super::wire::CallWritten;
use super::{AUDIO_FORMATS, ReasoningReplay, SignatureReplay};
use crate::canonical::{Audio, Content, Document, Json, Part, Role, Source, Turn};
use crate::dialects::refuse;
use crate::dialects::writer::{long_string, optional_long_string};
use crate::error::Untranslatable;

/// The API requires a file name.
const DEFAULT_FILE_NAME: &str = "document.pdf";

/// The content of a tool message whose result has no text.
const SEE_NEXT_MESSAGE: &str = "The result is attached to the next user message.";

#[derive(Serialize)]
#[serde(tag = "role", rename_all = "snake_case")]
pub(in crate::dialects) enum Message<'a> {
    System {
        content: MessageContent<'a>,
    },
    User {
        content: MessageContent<'a>,
    },
    Assistant {
        content: Option<MessageContent<'a>>,
        #[serde(skip_serializing_if = "Option::is_none", serialize_with = "optional_long_string")]
        reasoning_content: Option<Cow<'a, str>>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        tool_calls: Vec<CallWritten<'a>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        reasoning_details: Option<Box<serde_json::value::RawValue>>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        thinking_blocks: Vec<serde_json::Value>,
    },
    Tool {
        tool_call_id: &'a str,
        content: MessageContent<'a>,
    },
}

/// Message content. A single text part is sent as a string, which every compatible server accepts.
#[derive(Serialize)]
#[serde(untagged)]
pub(in crate::dialects) enum MessageContent<'a> {
    Text(WireText<'a>),
    Parts(Vec<WirePart<'a>>),
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(in crate::dialects) enum WirePart<'a> {
    Text {
        text: WireText<'a>,
        #[serde(skip_serializing_if = "Option::is_none")]
        cache_control: Option<&'a Json>,
    },
    ImageUrl {
        image_url: ImageUrl<'a>,
    },
    File {
        file: File<'a>,
    },
    InputAudio {
        input_audio: InputAudio<'a>,
    },
}

impl<'a> WirePart<'a> {
    /// A text without a cache marker.
    const fn text(text: WireText<'a>) -> Self {
        Self::Text { text, cache_control: None }
    }
}

#[derive(Serialize)]
pub(in crate::dialects) struct ImageUrl<'a> {
    pub(super) url: Url<'a>,
}

#[derive(Serialize)]
pub(in crate::dialects) struct InputAudio<'a> {
    data: &'a str,
    format: &'static str,
}

#[derive(Serialize)]
pub(in crate::dialects) struct File<'a> {
    filename: &'a str,
    file_data: Url<'a>,
}

/// The client's text, or text that the gateway adds about a tool result.
#[derive(Clone, Copy)]
pub(in crate::dialects) enum WireText<'a> {
    Text(&'a str),
    /// The API has no error flag for tool results, so the text gets an `Error:` prefix.
    Failure(&'a str),
    /// A heading for the files of a tool result. Holds the call ID.
    ResultOf(&'a str),
    /// The API has no field for a document's title, so the title precedes the text.
    Titled {
        title: &'a str,
        text: &'a str,
    },
}

impl Serialize for WireText<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Text(text) => long_string(text, serializer),
            Self::Failure(text) => serializer.collect_str(&format_args!("Error: {text}")),
            Self::ResultOf(call_id) => {
                serializer.collect_str(&format_args!("Result of tool call {call_id}:"))
            }
            Self::Titled { title, text } => long_string(&format!("{title}\n\n{text}"), serializer),
        }
    }
}

/// A plain URL, or bytes as a data URL (RFC 2397).
pub(in crate::dialects) enum Url<'a> {
    Plain(&'a str),
    Data { media_type: &'a str, data: &'a str },
}

impl Serialize for Url<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Plain(url) => serializer.serialize_str(url),
            Self::Data { media_type, data } => {
                long_string(&format!("data:{media_type};base64,{data}"), serializer)
            }
        }
    }
}

/// Encodes all turns. `replay` and `signatures` say whether this upstream expects earlier thinking to be sent back: as
/// text, and as the opaque signatures with which vendors verify it. `has_markers` says whether it takes cache
/// markers (Anthropic's `cache_control`, which ends a cacheable prefix of the prompt).
pub(in crate::dialects) fn messages(
    turns: &[Turn],
    replay: ReasoningReplay,
    signatures: SignatureReplay,
    has_markers: bool,
) -> Result<Vec<Message<'_>>, Untranslatable> {
    let mut messages = Vec::with_capacity(turns.len());
    for turn in turns {
        match turn.role {
            Role::System => {
                if let Some(content) = message_content(parts(&turn.parts, has_markers)?) {
                    messages.push(Message::System { content });
                }
            }
            Role::User => user(&turn.parts, has_markers, &mut messages)?,
            Role::Assistant => messages.extend(assistant(&turn.parts, replay, signatures, has_markers)?),
        }
    }
    Ok(messages)
}

/// Appends a tool message for each result in a user turn, and then one user message with everything else.
fn user<'a>(
    turn: &'a [Part],
    has_markers: bool,
    messages: &mut Vec<Message<'a>>,
) -> Result<(), Untranslatable> {
    let mut user_parts = Vec::new();
    for part in turn {
        let Content::ToolResult { call_id, parts: result, is_error } = &part.content else {
            user_parts.extend(marked_part(part, has_markers)?);
            continue;
        };
        let (mut texts, files): (Vec<_>, Vec<_>) =
            parts(result, false)?.into_iter().partition(|part| matches!(part, WirePart::Text { .. }));
        // A tool message can hold only text, so the files move to the user message, under a heading.
        if !files.is_empty() {
            user_parts.push(WirePart::text(WireText::ResultOf(call_id)));
            user_parts.extend(files);
            if texts.is_empty() {
                texts.push(WirePart::text(WireText::Text(SEE_NEXT_MESSAGE)));
            }
        }
        if *is_error {
            mark_as_error(&mut texts);
        }
        if has_markers && let Some(last) = texts.last_mut() {
            copy_marker(part, last);
        }
        // A tool message needs content even if the result is empty.
        let content = message_content(texts).unwrap_or(MessageContent::Text(WireText::Text("")));
        messages.push(Message::Tool { tool_call_id: call_id, content });
    }
    messages.extend(message_content(user_parts).map(|content| Message::User { content }));
    Ok(())
}

/// Makes a tool result start with `Error:`. If it does not start with plain text, a short text is inserted.
fn mark_as_error(texts: &mut Vec<WirePart<'_>>) {
    if let Some(WirePart::Text { text, .. }) = texts.first_mut()
        && let WireText::Text(original) = *text
    {
        *text = WireText::Failure(original);
    } else {
        let reason = if texts.is_empty() { "the tool gave no reason." } else { "see below." };
        texts.insert(0, WirePart::text(WireText::Failure(reason)));
    }
}

/// Encodes an assistant turn. Returns `None` if it has neither content nor tool calls.
fn assistant(
    turn: &[Part],
    replay: ReasoningReplay,
    signatures: SignatureReplay,
    has_markers: bool,
) -> Result<Option<Message<'_>>, Untranslatable> {
    let mut tool_calls = Vec::new();
    for part in turn {
        if let Content::ToolCall { id, name, arguments } = &part.content {
            tool_calls.push(CallWritten::new(id, name, arguments));
        }
    }
    // Servers expect signatures in one of three places: `reasoning_details`, the `extra_content` of a tool call, or
    // `thinking_blocks`. `signatures` fills in those that this upstream reads.
    let reasoning_details = signatures.details(turn);
    let extra_contents = signatures.extra_contents(turn, reasoning_details.is_some());
    for (call, extra_content) in tool_calls.iter_mut().zip(extra_contents) {
        call.extra_content = extra_content;
    }

    let content_parts = parts(turn, has_markers)?;
    if let Some(part) = turn.iter().find(|part| is_file(part)) {
        return Err(refuse(part, "an assistant message must be text only."));
    }
    let content = message_content(content_parts);
    if content.is_none() && tool_calls.is_empty() {
        return Ok(None);
    }

    let reasoning_content = reasoning_text(turn, replay);
    Ok(Some(Message::Assistant {
        content,
        reasoning_content,
        tool_calls,
        reasoning_details,
        thinking_blocks: signatures.blocks(turn),
    }))
}

/// The turn's thinking as plain text, which works regardless of the vendor that produced it.
fn reasoning_text(turn: &[Part], replay: ReasoningReplay) -> Option<Cow<'_, str>> {
    if replay == ReasoningReplay::Never {
        return None;
    }
    let texts = turn.iter().filter_map(|part| {
        let Content::Thinking { text, .. } = &part.content else { return None };
        if text.is_empty() { None } else { Some(text.as_str()) }
    });
    match texts.collect::<Vec<_>>().as_slice() {
        // These models require the field even if the turn has no thinking.
        [] if replay == ReasoningReplay::Always => Some(Cow::Borrowed("")),
        [] => None,
        [text] => Some(Cow::Borrowed(*text)),
        texts => Some(Cow::Owned(texts.join("\n\n"))),
    }
}

fn is_file(part: &Part) -> bool {
    matches!(part.content, Content::Image(_) | Content::Document(_) | Content::Audio(_))
}

/// Encodes the parts that belong in `content`. Tool calls and results are encoded separately.
fn parts(parts: &[Part], has_markers: bool) -> Result<Vec<WirePart<'_>>, Untranslatable> {
    parts.iter().filter_map(|part| marked_part(part, has_markers).transpose()).collect()
}

/// Like [`wire_part`], with the part's cache marker if the upstream takes markers.
fn marked_part(part: &Part, has_markers: bool) -> Result<Option<WirePart<'_>>, Untranslatable> {
    let mut encoded = wire_part(part)?;
    if has_markers && let Some(encoded) = &mut encoded {
        copy_marker(part, encoded);
    }
    Ok(encoded)
}

/// Only text parts can have a marker (<https://openrouter.ai/docs/features/prompt-caching>).
fn copy_marker<'a>(from: &'a Part, to: &mut WirePart<'a>) {
    if let WirePart::Text { cache_control, .. } = to {
        *cache_control = from.cache_marker();
    }
}

/// Returns `None` for empty text, and for parts that do not belong in `content`.
fn wire_part(part: &Part) -> Result<Option<WirePart<'_>>, Untranslatable> {
    Ok(Some(match &part.content {
        Content::Text(text) if text.is_empty() => return Ok(None),
        Content::Text(text) => WirePart::text(WireText::Text(text)),
        Content::Image(image) => WirePart::ImageUrl { image_url: ImageUrl { url: url(image) } },
        Content::Document(document) => wire_document(document, part)?,
        Content::Audio(Audio { media_type, data }) => {
            let format =
                AUDIO_FORMATS.iter().find(|(_, known)| known == media_type).map(|(format, _)| *format);
            let unsupported = || refuse(part, &format!("audio of type `{media_type}` is not supported."));
            WirePart::InputAudio { input_audio: InputAudio { data, format: format.ok_or_else(unsupported)? } }
        }
        Content::Thinking { .. }
        | Content::RedactedThinking { .. }
        | Content::ToolCall { .. }
        | Content::ToolResult { .. } => return Ok(None),
    }))
}

fn wire_document<'a>(document: &'a Document, part: &Part) -> Result<WirePart<'a>, Untranslatable> {
    let title = document.title.as_deref().filter(|title| !title.is_empty());
    match &document.source {
        Source::Url(_) => Err(refuse(part, "files must be sent with their data, not by URL.")),
        Source::Text(text) => {
            Ok(WirePart::text(title.map_or(WireText::Text(text), |title| WireText::Titled { title, text })))
        }
        Source::Base64 { .. } => Ok(WirePart::File {
            file: File { filename: title.unwrap_or(DEFAULT_FILE_NAME), file_data: url(&document.source) },
        }),
    }
}

/// The URL of an image or a file. Callers encode a text document as a text part, and do not pass it here.
pub(in crate::dialects) fn url(source: &Source) -> Url<'_> {
    match source {
        Source::Url(url) | Source::Text(url) => Url::Plain(url),
        Source::Base64 { media_type, data } => Url::Data { media_type, data },
    }
}

/// Returns `None` if there are no parts.
fn message_content(mut parts: Vec<WirePart<'_>>) -> Option<MessageContent<'_>> {
    match parts.as_mut_slice() {
        [] => None,
        [WirePart::Text { text, cache_control: None }] => Some(MessageContent::Text(*text)),
        _ => Some(MessageContent::Parts(parts)),
    }
}
