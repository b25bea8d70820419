//! The signatures that OpenAI-compatible APIs require back in a tool loop. A *signature* is opaque data that a provider
//! returns with a model's thinking, and expects again in the next request.
//!
//! | API | field | signature in the canonical model |
//! | --- | --- | --- |
//! | Gemini (its guide "Thought signatures") | `tool_calls[].extra_content.google.thought_signature` | `google:<signature>` |
//! | OpenRouter (its guide "Reasoning tokens"), MiniMax | `reasoning_details` of the message | `details:<base64 of the list>` |
//!
//! The decoders collect signatures from a response with [`of_extra_content`] and [`ReasoningDetails`]. The request
//! encoder sends them back as [`SignatureReplay`] prescribes. A request that is not translated is only edited, by
//! [`add_placeholders`].

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use memchr::memmem;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::canonical::{Content, Part};
use crate::dialects::gemini::{self, SKIP_SIGNATURE_VALIDATION};
use crate::edit::{Draft, Splice, json_list};
use crate::model_rules::{Family, ModelRules};
use crate::scan;

const DETAILS_PREFIX: &str = "details:";

/// The forms in which the signatures of earlier turns are sent back to an upstream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "one independent flag per form")]
pub(crate) struct SignatureReplay {
    /// Thinking goes into `thinking_blocks`.
    blocks: bool,
    /// OpenRouter's details go into `reasoning_details`.
    details: bool,
    /// Google's signatures go into the `extra_content` of tool calls.
    google: bool,
    /// The model rejects a tool call without a signature, so such a call gets Google's placeholder, a fixed signature
    /// that skips validation.
    placeholder: bool,
}

impl SignatureReplay {
    pub(crate) const NONE: Self = Self { blocks: false, details: false, google: false, placeholder: false };
    /// Keeps every signature. `details` is not needed, because `thinking_blocks` carries those signatures too.
    pub(super) const ALL: Self = Self { blocks: true, google: true, ..Self::NONE };

    /// The forms that a model expects. All models get `reasoning_details`, except OpenAI's when they are called
    /// directly.
    pub(crate) fn of(rules: &ModelRules) -> Self {
        Self {
            blocks: false,
            details: !rules.is(Family::OpenAi),
            google: rules.is(Family::Gemini),
            placeholder: rules.needs_signatures == Some(true),
        }
    }

    /// The `thinking_blocks` of an assistant turn. Google's signatures go with the tool calls instead.
    pub(super) fn blocks(self, turn: &[Part]) -> Vec<Value> {
        if !self.blocks {
            return Vec::new();
        }
        turn.iter().filter_map(thinking_block).collect()
    }

    /// The `reasoning_details` of an assistant turn.
    pub(super) fn details(self, turn: &[Part]) -> Option<Box<RawValue>> {
        if !self.details {
            return None;
        }
        let lists: Vec<_> = turn.iter().filter_map(signature).filter_map(decode_details).collect();
        if lists.len() <= 1 {
            return lists.into_iter().next();
        }

        // Several lists are joined into one.
        let without_brackets = lists.iter().map(|list| &list.get().as_bytes()[1..list.get().len() - 1]);
        let joined = json_list(without_brackets);
        drop(lists); // Lowers the peak memory, because parsing makes another copy.
        serde_json::from_slice(&joined).ok()
    }

    /// The `extra_content` of each tool call of an assistant turn. A signature belongs to the call that follows it.
    /// `has_details` says that the turn is sent with `reasoning_details`, and then it gets no placeholder.
    pub(super) fn extra_contents(self, turn: &[Part], has_details: bool) -> Vec<Option<Value>> {
        if !self.google {
            return Vec::new();
        }

        let mut signatures = Vec::new();
        let mut pending = None;
        for part in turn {
            if matches!(part.content, Content::ToolCall { .. }) {
                signatures.push(pending.take());
            } else if let Some(signature) = signature(part).and_then(gemini::as_google) {
                pending = Some(signature);
            }
        }

        // An unsigned first call gets a signature that came after the last call, or else the placeholder.
        if let Some(first) = signatures.first_mut()
            && first.is_none()
        {
            let placeholder = (self.placeholder && !has_details).then_some(SKIP_SIGNATURE_VALIDATION);
            *first = pending.or(placeholder);
        }
        signatures.into_iter().map(|signature| signature.map(extra_content)).collect()
    }
}

/// Encodes a part as an element of `thinking_blocks`. Returns `None` if it is not thinking, or has nothing to send.
fn thinking_block(part: &Part) -> Option<Value> {
    if let Content::RedactedThinking { data } = &part.content {
        return Some(json!({"type": "redacted_thinking", "data": data}));
    }
    let Content::Thinking { text, signature } = &part.content else { return None };
    let signature = signature.as_deref().filter(|signature| gemini::as_google(signature).is_none());
    if signature.is_none() && text.is_empty() {
        return None;
    }
    Some(json!({"type": "thinking", "thinking": text, "signature": signature}))
}

/// The JSON list in a `details:` signature. Returns `None` for other signatures, and for an empty list.
fn decode_details(signature: &str) -> Option<Box<RawValue>> {
    let json = BASE64_STANDARD.decode(signature.strip_prefix(DETAILS_PREFIX)?).ok()?;
    let list = RawValue::from_string(String::from_utf8(json).ok()?).ok()?;
    let has_elements = scan::elements(list.get().as_bytes()).next().is_some();
    has_elements.then_some(list)
}

/// Adds Google's placeholder to the first tool call of each unsigned message in a passthrough request. A message is
/// unsigned if the client dropped the signature, or another model wrote it. Returns whether `draft` was changed.
pub(crate) fn add_placeholders(draft: &mut Draft, body: &[u8], rules: &ModelRules) -> bool {
    if rules.needs_signatures != Some(true) || memmem::find(body, b"\"tool_calls\"").is_none() {
        return false;
    }
    let messages = draft.value("messages").unwrap_or_default();
    let placeholder = Bytes::from(extra_content(SKIP_SIGNATURE_VALIDATION).to_string());
    let mut splice = Splice::new(&messages);
    // The edits may add only `Splice::room` bytes, about half the size of the messages. A real call and its result are
    // longer than two placeholders, so only a request full of empty calls reaches this limit.
    let max_calls = Splice::room(&messages) / (placeholder.len() + r#","extra_content":"#.len());
    for call in scan::elements(&messages).filter_map(unsigned_call).take(max_calls) {
        // An existing `extra_content` has no signature, so it is removed first.
        let last_member_end = splice.retain(scan::members(call), |_, member| !member.is("extra_content"));
        let key = if last_member_end.is_some() { r#","extra_content":"# } else { r#""extra_content":"# };
        // Replacing an empty slice inserts at its position.
        let closing_brace = call.len() - 1;
        let insertion_point = &call[closing_brace..closing_brace];
        splice.replace(insertion_point, key.into());
        splice.replace(insertion_point, placeholder.clone());
    }

    let Some(messages) = splice.changed() else { return false };
    draft.set("messages", messages);
    true
}

/// The first tool call of a message, unless the message has a signature in any known form.
fn unsigned_call(message: &[u8]) -> Option<&[u8]> {
    let call = scan::elements(scan::member(message, "tool_calls")?).next()?;
    // These mark a signature in `extra_content`, in `reasoning_details`, and in the call's ID (LiteLLM's proxy).
    let is_signed = ["\"thought_signature\"", "\"reasoning.encrypted\"", "__thought__"]
        .iter()
        .any(|sign| memmem::find(message, sign.as_bytes()).is_some());
    (!is_signed && call.starts_with(b"{")).then_some(call)
}

fn extra_content(signature: &str) -> Value {
    json!({"google": {"thought_signature": signature}})
}

fn signature(part: &Part) -> Option<&str> {
    let Content::Thinking { signature, .. } = &part.content else { return None };
    signature.as_deref()
}

/// The canonical signature in a tool call's `extra_content`.
pub(super) fn of_extra_content(extra_content: &Value) -> Option<String> {
    let signature = extra_content["google"]["thought_signature"].as_str()?;
    (!signature.is_empty() && signature != SKIP_SIGNATURE_VALIDATION).then(|| gemini::from_google(signature))
}

/// The `reasoning_details` of a response so far.
#[derive(Default)]
pub(super) struct ReasoningDetails(Vec<Value>);

impl ReasoningDetails {
    /// Adds the details of a message or a delta. In a stream, a text arrives in fragments and its signature last.
    pub(super) fn extend(&mut self, details: Value) {
        let Value::Array(details) = details else { return };
        for detail in details {
            let unfinished = self.0.last_mut().filter(|last| continues(last, &detail));
            match (unfinished, detail) {
                (Some(Value::Object(last)), Value::Object(fragment)) => merge_fragment(last, fragment),
                (_, detail) => self.0.push(detail),
            }
        }
    }

    /// Removes the details and returns them as a canonical signature.
    pub(super) fn take_signature(&mut self) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }
        let details = std::mem::take(&mut self.0);
        Some(format!("{DETAILS_PREFIX}{}", BASE64_STANDARD.encode(Value::Array(details).to_string())))
    }
}

/// Appends a fragment's texts to those of `detail`. Its other members replace those of `detail`, unless they are null.
fn merge_fragment(detail: &mut Map<String, Value>, fragment: Map<String, Value>) {
    for (name, value) in fragment {
        match (detail.get_mut(&name), value) {
            (_, Value::Null) => {}
            (Some(Value::String(text)), Value::String(more)) if name == "text" || name == "summary" => {
                text.push_str(&more);
            }
            (_, value) => {
                detail.insert(name, value);
            }
        }
    }
}

/// Whether `fragment` is more of the unfinished text in `last`. A detail is finished once it has a signature or
/// encrypted `data`.
fn continues(last: &Value, fragment: &Value) -> bool {
    let is_same = |name: &str| fragment[name].is_null() || fragment[name] == last[name];
    let is_signed = last["signature"].as_str().is_some_and(|signature| !signature.is_empty());
    last["data"].is_null() && !is_signed && ["type", "index", "id"].into_iter().all(is_same)
}
