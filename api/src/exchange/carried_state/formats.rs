//! Where each client API has carried state, and how it is removed without making the conversation invalid.

use bytes::Bytes;
use memchr::memmem;

use super::{Kind, Piece};
use crate::dialects::gemini::SKIP_SIGNATURE_VALIDATION;
use crate::dialects::signature_envelope;
use crate::edit::{Draft, Splice};
use crate::endpoint::Endpoint;
use crate::scan::{self, Member};

const SIGNATURE_FIELDS: [&str; 2] = ["thoughtSignature", "thought_signature"];

/// The form of a conversation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// The items of the Responses API, and the steps of Google's Interactions API.
    Items,
    Messages,
    Chat,
    Contents,
}

/// Tells whether the span of a [`Piece`] is to be removed.
type IsRemoved<'a> = &'a dyn Fn(&[u8]) -> bool;

impl Format {
    pub(super) fn of(endpoint: Endpoint) -> Option<Self> {
        use Endpoint::{ChatCompletions, Compact, CountTokens, GenerateContent, InputTokens, Interactions};
        let formats = [
            (Endpoint::Responses, Self::Items),
            (Compact, Self::Items),
            (InputTokens, Self::Items),
            (Interactions, Self::Items),
            (Endpoint::Messages, Self::Messages),
            (CountTokens, Self::Messages),
            (ChatCompletions, Self::Chat),
            (GenerateContent, Self::Contents),
        ];
        formats.into_iter().find(|(known, _)| *known == endpoint).map(|(_, format)| format)
    }

    /// The request field with the list of turns.
    pub(super) const fn field(self) -> &'static str {
        match self {
            Self::Items => "input",
            Self::Messages | Self::Chat => "messages",
            Self::Contents => "contents",
        }
    }

    /// The state in a list of turns, oldest first.
    pub(super) fn pieces(self, turns: &[u8]) -> Vec<Piece<'_>> {
        let mut pieces = Vec::new();
        for turn in scan::elements(turns) {
            match self {
                Self::Items => pieces.extend(of_item(turn)),
                Self::Messages => pieces.extend(list(turn, "content").filter_map(of_block)),
                Self::Chat => {
                    let members = scan::members(turn).chain(list(turn, "tool_calls").flat_map(scan::members));
                    pieces.extend(members.filter_map(of_chat_member));
                }
                Self::Contents => {
                    pieces.extend(list(turn, "parts").flat_map(scan::members).filter_map(of_part_member));
                }
            }
        }
        pieces
    }

    /// Removes pieces from `turns`, which is the value of the format's field in `draft`.
    pub(super) fn remove(self, draft: &mut Draft, turns: &Bytes, is_removed: IsRemoved<'_>) {
        let mut splice = Splice::new(turns);
        match self {
            Self::Items => remove_items(&mut splice, turns, is_removed),
            Self::Messages => remove_blocks(&mut splice, turns, is_removed),
            Self::Chat => remove_chat_members(&mut splice, turns, is_removed),
            Self::Contents => remove_signatures(&mut splice, turns, is_removed),
        }
        if let Some(turns) = splice.changed() {
            draft.set(self.field(), turns);
        }

        // With a thinking budget, Claude requires the thinking that preceded a pending tool call.
        let has_budget = draft.value("thinking").is_some_and(|thinking| has_type(&thinking, "enabled"));
        if has_budget && self.has_lost_pending_thinking(turns, is_removed) {
            draft.remove("thinking");
        }
    }

    /// Whether the last assistant message calls tools, and loses its thinking.
    fn has_lost_pending_thinking(self, turns: &[u8], is_removed: IsRemoved<'_>) -> bool {
        let is_assistant =
            |turn: &&[u8]| scan::member(turn, "role").is_some_and(|role| role == b"\"assistant\"");
        let Some(last) = scan::elements(turns).filter(is_assistant).last() else { return false };
        if self == Self::Chat {
            list(last, "tool_calls").next().is_some()
                && scan::members(last).any(|member| is_removed(member.value))
        } else {
            list(last, "content").any(|block| has_type(block, "tool_use"))
                && list(last, "content").any(is_removed)
        }
    }
}

fn of_item(item: &[u8]) -> Option<Piece<'_>> {
    let (kind, secret) = match scan::member(item, "type")? {
        // Reasoning that the provider stores has only its ID.
        b"\"reasoning\"" => {
            (Kind::Reasoning, string(item, "encrypted_content").or_else(|| string(item, "id")))
        }
        b"\"compaction\"" => (Kind::Compaction, string(item, "encrypted_content")),
        b"\"thought\"" => (Kind::Reasoning, string(item, "signature")),
        _ => return None,
    };
    Some(Piece { kind, span: item, secret: secret? })
}

fn of_block(block: &[u8]) -> Option<Piece<'_>> {
    let secret = match scan::member(block, "type")? {
        b"\"thinking\"" => string(block, "signature")?,
        b"\"redacted_thinking\"" => string(block, "data")?,
        _ => return None,
    };
    Some(Piece { kind: Kind::Reasoning, span: block, secret })
}

fn of_chat_member(member: Member<'_>) -> Option<Piece<'_>> {
    let is_state =
        ["thinking_blocks", "reasoning_details", "extra_content"].iter().any(|name| member.is(name));
    let has_content = matches!(member.value, [b'[' | b'{', _, _, ..]);
    (is_state && has_content).then_some(Piece {
        kind: Kind::Reasoning,
        span: member.value,
        secret: member.value,
    })
}

fn of_part_member(member: Member<'_>) -> Option<Piece<'_>> {
    let is_signature = SIGNATURE_FIELDS.iter().any(|name| member.is(name));
    let is_state = is_signature
        && matches!(member.value, [b'"', _, _, ..])
        && memmem::find(member.value, SKIP_SIGNATURE_VALIDATION.as_bytes()).is_none();
    is_state.then_some(Piece { kind: Kind::Reasoning, span: member.value, secret: member.value })
}

/// The items after removed reasoning lose their IDs, because OpenAI requires the reasoning of an item that it knows:
/// "was provided without its required 'reasoning' item".
fn remove_items(splice: &mut Splice<'_>, items: &[u8], is_removed: IsRemoved<'_>) {
    let mut lacks_reasoning = false;
    splice.retain(scan::elements(items), |splice, item| {
        if has_type(item, "reasoning") {
            lacks_reasoning = is_removed(item);
        }
        if is_removed(item) {
            return false;
        }
        // A search is only a reference to what the account has stored.
        if lacks_reasoning && has_type(item, "web_search_call") {
            return false;
        }
        let needs_no_id =
            ["message", "function_call", "custom_tool_call"].iter().any(|kind| has_type(item, kind));
        if lacks_reasoning && needs_no_id {
            splice.retain(scan::members(item), |_, member| !member.is("id"));
        }
        true
    });
}

fn remove_blocks(splice: &mut Splice<'_>, messages: &[u8], is_removed: IsRemoved<'_>) {
    splice.retain(scan::elements(messages), |splice, message| {
        // Claude rejects a message with empty content.
        if list(message, "content").next().is_some() && list(message, "content").all(is_removed) {
            return false;
        }
        splice.retain(list(message, "content"), |_, block| !is_removed(block));
        true
    });
}

fn remove_chat_members(splice: &mut Splice<'_>, messages: &[u8], is_removed: IsRemoved<'_>) {
    for message in scan::elements(messages) {
        splice.retain(scan::members(message), |splice, member| {
            if member.is("tool_calls") {
                for call in scan::elements(member.value) {
                    splice.retain(scan::members(call), |_, member| !is_removed(member.value));
                }
            }
            !is_removed(member.value)
        });
    }
}

/// Gemini requires a signature on a call or an image, and takes a placeholder.
fn remove_signatures(splice: &mut Splice<'_>, contents: &[u8], is_removed: IsRemoved<'_>) {
    let placeholder = Bytes::from(format!("\"{SKIP_SIGNATURE_VALIDATION}\""));
    let members = scan::elements(contents).flat_map(|content| list(content, "parts")).flat_map(scan::members);
    for member in members.filter(|member| is_removed(member.value)) {
        splice.replace(member.value, placeholder.clone());
    }
}

/// Prepares Gemini's own format for Gemini, if other vendors' models may have written some of its turns. Their signatures
/// become the placeholder, and so does the missing one of a turn's first call.
pub(in crate::exchange) fn sign_for_gemini(draft: &mut Draft) {
    let contents = draft.value("contents").unwrap_or_default();
    let mut splice = Splice::new(&contents);
    let placeholder = format!("\"{SKIP_SIGNATURE_VALIDATION}\"");
    let has =
        |part, names: [&str; 2]| scan::members(part).any(|member| names.iter().any(|name| member.is(name)));
    for content in scan::elements(&contents) {
        let mut has_seen_call = false;
        for part in list(content, "parts") {
            let is_first_call = !has_seen_call && has(part, ["functionCall", "function_call"]);
            has_seen_call |= is_first_call;
            if is_first_call && !has(part, SIGNATURE_FIELDS) {
                splice.replace(&part[1..1], format!("\"thoughtSignature\":{placeholder},").into());
            }
            for piece in scan::members(part).filter_map(of_part_member) {
                if scan::text(piece.span).is_some_and(|signature| signature_envelope::is_wrapped(&signature))
                {
                    splice.replace(piece.span, placeholder.clone().into());
                }
            }
        }
    }
    if let Some(contents) = splice.changed() {
        draft.set("contents", contents);
    }
}

/// The elements of an object's member. There are none unless it is an array.
fn list<'a>(object: &'a [u8], name: &str) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    scan::elements(scan::member(object, name).unwrap_or_default())
}

/// A member that is a string and not empty, with its quotes.
fn string<'a>(object: &'a [u8], name: &str) -> Option<&'a [u8]> {
    scan::member(object, name).filter(|value| matches!(value, [b'"', _, _, ..]))
}

fn has_type(object: &[u8], kind: &str) -> bool {
    scan::member(object, "type").and_then(scan::text).is_some_and(|found| found == kind)
}
