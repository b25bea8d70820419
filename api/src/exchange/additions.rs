//! Tracks the fields that the gateway adds to OpenAI-format requests, and which of them an upstream rejects.
//!
//! OpenAI-compatible servers reject different fields. Mistral supports neither `stream_options` nor
//! `max_completion_tokens` (422 `extra_forbidden`; its SDK types have neither). Azure API versions before August 2024
//! reject `stream_options`, and OpenAI's reasoning models reject `max_tokens`. A field that was rejected once is not
//! added again.

use http::StatusCode;

use crate::dialects::{CapField, ChatFields, Thoughts};
use crate::edit::BodyEdits;
use crate::endpoint::Schema;
use crate::tokenizer::is_openais;

/// A set of fields that the gateway added, or that an upstream is known to reject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "one independent flag per request field")]
pub struct Additions {
    /// `stream_options`, without which a stream may not report usage.
    pub usage_option: bool,
    /// `max_completion_tokens`.
    pub newer_cap: bool,
    /// `max_tokens` in a chat request.
    pub older_cap: bool,
    /// `reasoning_content` of earlier turns.
    pub thoughts: bool,
}

impl Additions {
    /// The empty set.
    pub const NONE: Self = Self { usage_option: false, newer_cap: false, older_cap: false, thoughts: false };

    /// Whether the set contains any field.
    pub fn is_any(self) -> bool {
        self != Self::default()
    }

    /// The union of both sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self {
            usage_option: self.usage_option || other.usage_option,
            newer_cap: self.newer_cap || other.newer_cap,
            older_cap: self.older_cap || other.older_cap,
            thoughts: self.thoughts || other.thoughts,
        }
    }

    /// The fields that the operator's body edits remove.
    pub(super) fn taken_out(edits: &BodyEdits) -> Self {
        let is_removed = |name: &str| {
            edits.removed().iter().any(|field| field == name)
                && edits.set().iter().all(|(field, _)| field != name)
        };
        Self {
            usage_option: is_removed("stream_options"),
            newer_cap: is_removed("max_completion_tokens"),
            older_cap: is_removed("max_tokens"),
            thoughts: false,
        }
    }

    /// The fields of this set that an upstream's error response mentions.
    #[must_use]
    pub fn named_in(self, status: StatusCode, body: &[u8]) -> Self {
        if !matches!(status.as_u16(), 400 | 422) {
            return Self::default();
        }
        let names = |field: &str| memchr::memmem::find(body, field.as_bytes()).is_some();
        Self {
            usage_option: self.usage_option && names("stream_options"),
            newer_cap: self.newer_cap && names("max_completion_tokens"),
            older_cap: self.older_cap && names("max_tokens"),
            // DeepSeek also mentions this field when it is missing.
            thoughts: self.thoughts && names("reasoning_content") && !names("passed back"),
        }
    }

    /// The fields to use in a chat request, given that the upstream rejects this set.
    pub(crate) fn chat_fields(self, schema: Schema, model: &str) -> ChatFields {
        let thoughts = if self.thoughts { Thoughts::Never } else { Thoughts::of(model) };
        ChatFields { cap: self.cap_field(schema, model), usage_option: !self.usage_option, thoughts }
    }

    /// The field for the output cap, given that the upstream rejects this set. `None` if it rejects both.
    fn cap_field(self, schema: Schema, model: &str) -> Option<CapField> {
        // An Azure deployment can have any name.
        let is_openais = schema == Schema::AzureOpenAi || is_openais(model);
        match (is_openais, self.newer_cap, self.older_cap) {
            (_, true, true) => None,
            (true, false, _) | (false, false, true) => Some(CapField::Newer),
            (true, true, false) | (false, _, false) => Some(CapField::Older),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_refused_is_not_said_again() {
        let added = Additions { usage_option: true, newer_cap: false, older_cap: true, thoughts: true };
        #[rustfmt::skip]
        let rows = [
            (422, r#"{"message":{"detail":[{"type":"extra_forbidden","loc":["body","stream_options"]}]}}"#, (true, false, false), "in Mistral's words"),
            (400, "Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead.", (false, false, true), "only what was added is to blame"),
            (400, "Invalid value for 'temperature'", (false, false, false), "the client's fault"),
            (500, "stream_options", (false, false, false), "no refusal"),
        ];
        for (status, body, (usage_option, newer_cap, older_cap), why) in rows {
            let named = added.named_in(StatusCode::from_u16(status).unwrap(), body.as_bytes());
            assert_eq!(named, Additions { usage_option, newer_cap, older_cap, thoughts: false }, "{why}");
        }
        let thoughts = |body: &str| added.named_in(StatusCode::BAD_REQUEST, body.as_bytes()).thoughts;
        assert!(thoughts("'messages.1' : property 'reasoning_content' is unsupported"), "in Groq's words");
        assert!(!thoughts("The `reasoning_content` in the thinking mode must be passed back to the API."));
    }

    #[test]
    fn a_bound_is_said_in_the_words_that_are_taken() {
        use CapField::{Newer, Older};
        let refused = |newer_cap, older_cap| Additions { newer_cap, older_cap, ..Additions::default() };
        #[rustfmt::skip]
        let rows = [
            ("gpt-5",         Schema::OpenAi,      (false, false), Some(Newer), "OpenAI's own"),
            ("mistral-large", Schema::OpenAi,      (false, false), Some(Older), "others know the older one"),
            ("mistral-large", Schema::OpenAi,      (false, true),  Some(Newer), "or not"),
            ("gpt-4",         Schema::OpenAi,      (true, false),  Some(Older), "an imitator with OpenAI's names"),
            ("our-model",     Schema::AzureOpenAi, (false, false), Some(Newer), "deployments have any name"),
            ("m",             Schema::OpenAi,      (true, true),   None,        "nothing is left to say"),
        ];
        for (model, schema, (newer, older), want, why) in rows {
            assert_eq!(refused(newer, older).cap_field(schema, model), want, "{why}");
        }
    }
}
