//! Decides which of the state that a conversation carries an upstream can still use, and removes the rest.
//!
//! Providers return reasoning and compacted history in an encrypted or signed form, which is valid only for the account,
//! the model and the prefix that it came from. [`remove_unusable`] edits the client's body before it is translated, so
//! one rule covers every pair of APIs.

mod formats;

use std::collections::BTreeSet;

use bytes::Bytes;
use http::StatusCode;

use super::billing_line;
use crate::edit::Draft;
use crate::endpoint::Endpoint;
use formats::Format;
pub(super) use formats::sign_for_gemini;

/// Only the start of an error is read, because some servers append the whole request.
const MAX_ERROR_BYTES: usize = 2_048;
/// The words with which providers reject such state, in lower case.
const REJECTIONS: [&str; 10] = [
    "encrypted_content", // OpenAI: another organization has encrypted it
    "encrypted content",
    "item with id 'rs_", // OpenAI: another organization has stored it
    "of type 'reasoning' was provided without", // OpenAI: the item after it has changed
    "`signature` in `thinking` block", // Anthropic
    "thinking.signature", // Anthropic
    "`redacted_thinking` block", // Anthropic
    "thought signature", // Google: "Corrupted thought signature"
    "thought_signature",
    "thoughtsignature",
];

/// A kind of state. One that a provider rejects is given up in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The model's reasoning in an earlier turn.
    Reasoning,
    /// OpenAI's encrypted summary of earlier turns.
    Compaction,
}

/// Identifies one piece of state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint {
    checksum: u32,
    bytes: usize,
}

/// What is known about the state that an upstream cannot use.
#[derive(Clone, Debug, Default)]
pub struct Unusable {
    /// Reasoning that came from another backend.
    pub foreign: BTreeSet<Fingerprint>,
    /// The results of [`newest`] for requests that the upstream has rejected. Each stands for itself and for all
    /// earlier state of its kind. Later state is kept, because the upstream has written it since.
    pub rejected: BTreeSet<Fingerprint>,
    /// Whether the upstream has no API that reads compacted history.
    pub lacks_compaction: bool,
}

/// A client's body without the unusable state.
#[derive(Debug)]
pub struct Carried {
    /// The body.
    pub body: Bytes,
    /// The kinds of which something was removed.
    pub removed: Vec<Kind>,
}

/// One piece of state in a list of turns.
#[derive(Clone, Copy)]
struct Piece<'a> {
    kind: Kind,
    /// The JSON to remove.
    span: &'a [u8],
    /// The part that the provider verifies.
    secret: &'a [u8],
}

impl Kind {
    const ALL: [Self; 2] = [Self::Reasoning, Self::Compaction];

    /// The name among the dropped fields.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Reasoning => "earlier_reasoning",
            Self::Compaction => "compaction",
        }
    }
}

impl Fingerprint {
    /// Identifies encrypted content, given without its quotes.
    pub fn of(content: &[u8]) -> Self {
        Self { checksum: crc32fast::hash(content), bytes: content.len() }
    }

    /// Identifies the state after a prefix. What is rejected after one may be valid after another.
    const fn beside(self, prefix: Self) -> Self {
        Self { checksum: self.checksum ^ prefix.checksum, ..self }
    }
}

impl Piece<'_> {
    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.secret[1..self.secret.len() - 1])
    }
}

/// Removes the state that an upstream cannot use from a request to `endpoint`. All other bytes stay, because the prompt
/// cache depends on them. Returns `None` if nothing changes.
pub fn remove_unusable(endpoint: Endpoint, body: &Bytes, unusable: &Unusable) -> Option<Carried> {
    let format = Format::of(endpoint)?;
    let may_have_compaction = unusable.lacks_compaction && format == Format::Items;
    if unusable.foreign.is_empty() && unusable.rejected.is_empty() && !may_have_compaction {
        return None;
    }
    let mut draft = Draft::read(body.clone());
    let turns = draft.value(format.field())?;
    let pieces = format.pieces(&turns);
    let prefix = prefix_of(&draft);

    let mut spans = BTreeSet::new();
    let mut removed = Vec::new();
    for kind in Kind::ALL {
        let known_spans = spans.len();
        let mut is_rejected = kind == Kind::Compaction && unusable.lacks_compaction;
        for piece in pieces.iter().rev().filter(|piece| piece.kind == kind) {
            let fingerprint = piece.fingerprint();
            is_rejected |= unusable.rejected.contains(&fingerprint.beside(prefix));
            if is_rejected || unusable.foreign.contains(&fingerprint) {
                spans.insert(piece.span.as_ptr());
            }
        }
        if spans.len() > known_spans {
            removed.push(kind);
        }
    }
    if removed.is_empty() {
        return None;
    }
    format.remove(&mut draft, &turns, &|span| spans.contains(&span.as_ptr()));
    Some(Carried { body: draft.finish().concat(), removed })
}

/// The state to give up if the upstream has rejected that of `body`: the last piece of the first kind that it has.
pub fn newest(endpoint: Endpoint, body: &Bytes) -> Option<Fingerprint> {
    let format = Format::of(endpoint)?;
    let draft = Draft::read(body.clone());
    let turns = draft.value(format.field())?;
    let pieces = format.pieces(&turns);
    let piece = Kind::ALL.into_iter().find_map(|kind| pieces.iter().rfind(|piece| piece.kind == kind))?;
    Some(piece.fingerprint().beside(prefix_of(&draft)))
}

/// Whether an error response says that the request's state is not valid there.
pub fn is_rejection(status: StatusCode, error: &[u8]) -> bool {
    let error = String::from_utf8_lossy(&error[..error.len().min(MAX_ERROR_BYTES)]).to_ascii_lowercase();
    matches!(status.as_u16(), 400 | 404 | 422) && REJECTIONS.iter().any(|words| error.contains(words))
}

/// Identifies the start of the prompt: the tools and the system prompt, without Claude Code's changing billing line.
fn prefix_of(draft: &Draft) -> Fingerprint {
    let mut start = Draft::read(Bytes::from_static(b"{}"));
    if let Some(system) = draft.value("system") {
        start.set("system", system);
    }
    billing_line::remove_from_body(&mut start);
    let others = ["tools", "instructions", "systemInstruction"].map(|field| draft.value(field));
    let parts: Vec<Bytes> = others.into_iter().chain([start.value("system")]).flatten().collect();
    Fingerprint::of(&parts.concat())
}
