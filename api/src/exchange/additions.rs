//! Tracks the fields that the gateway adds to requests, and which of them an upstream rejects.
//!
//! OpenAI-compatible servers reject different fields. Mistral supports neither `stream_options` nor
//! `max_completion_tokens` (422 `extra_forbidden`; its SDK types have neither). Azure API versions before August 2024
//! reject `stream_options`, and OpenAI's reasoning models reject `max_tokens`. A field that was rejected once is not
//! added again.

use http::StatusCode;

use super::hints;
use crate::dialects::{ChatFields, MaxTokensField, ReasoningReplay, SignatureReplay};
use crate::edit::BodyEdits;
use crate::error::ApiError;
use crate::model_rules::{CapField, Hints, ModelRules};
use crate::wire::Wire;

/// A set of fields that the gateway added, or that an upstream is known to reject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "one independent flag per request field")]
pub struct Additions {
    /// `stream_options`, without which a stream may not report usage.
    pub stream_options: bool,
    /// `max_completion_tokens`.
    pub max_completion_tokens: bool,
    /// `max_tokens` in a chat request.
    pub max_tokens: bool,
    /// `reasoning_content` of earlier turns.
    pub reasoning_content: bool,
    /// `extra_content` and `reasoning_details` of earlier turns.
    pub signatures: bool,
    /// Markers for Claude's prompt cache that the gateway added or converted from another format.
    pub cache_markers: bool,
    /// Of those markers, the one at the end of the prompt.
    pub last_cache_marker: bool,
    /// The client's optional fields, such as `temperature`. They count as additions if the gateway chose the model or
    /// the API, because the client could not know what the upstream accepts.
    pub hints: Hints,
}

impl Additions {
    /// The empty set.
    pub const NONE: Self = Self {
        stream_options: false,
        max_completion_tokens: false,
        max_tokens: false,
        reasoning_content: false,
        signatures: false,
        cache_markers: false,
        last_cache_marker: false,
        hints: Hints::NONE,
    };

    /// Whether the set contains any field.
    pub fn is_any(self) -> bool {
        self != Self::default()
    }

    /// The union of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self {
            stream_options: self.stream_options || other.stream_options,
            max_completion_tokens: self.max_completion_tokens || other.max_completion_tokens,
            max_tokens: self.max_tokens || other.max_tokens,
            reasoning_content: self.reasoning_content || other.reasoning_content,
            signatures: self.signatures || other.signatures,
            cache_markers: self.cache_markers || other.cache_markers,
            last_cache_marker: self.last_cache_marker || other.last_cache_marker,
            hints: self.hints.union(other.hints),
        }
    }

    /// The output cap field that the gateway writes into a request in the format `wire`.
    pub(super) fn cap_of(wire: Wire, fields: ChatFields) -> Self {
        let is = |field| wire == Wire::ChatCompletions && fields.max_tokens_field == Some(field);
        Self {
            max_completion_tokens: is(MaxTokensField::MaxCompletionTokens),
            max_tokens: is(MaxTokensField::MaxTokens),
            ..Self::NONE
        }
    }

    /// The fields that the operator's body edits remove.
    pub(super) fn removed_by(edits: &BodyEdits) -> Self {
        let is_removed = |name: &str| {
            edits.removed().iter().any(|field| field == name)
                && edits.set().iter().all(|(field, _)| field != name)
        };
        Self {
            stream_options: is_removed("stream_options"),
            max_completion_tokens: is_removed("max_completion_tokens"),
            max_tokens: is_removed("max_tokens"),
            ..Self::NONE
        }
    }

    /// The fields of this set that an upstream's error response rejects. Apart from Bedrock's refusal of caching, only
    /// a 400 or 422 that names the field counts.
    #[must_use]
    pub fn named_in(self, status: StatusCode, body: &[u8]) -> Self {
        let mentions = |field: &str| memchr::memmem::find(body, field.as_bytes()).is_some();
        if matches!(status.as_u16(), 400 | 403) && mentions("did not allow prompt caching") {
            return Self { cache_markers: self.cache_markers, ..Self::NONE };
        }
        // If the backend rejects only the value of the output cap, it does support the field.
        if !matches!(status.as_u16(), 400 | 422) || super::is_cap_too_large(status, body) {
            return Self::default();
        }
        Self {
            stream_options: self.stream_options && mentions("stream_options"),
            max_completion_tokens: self.max_completion_tokens && mentions("max_completion_tokens"),
            max_tokens: self.max_tokens && mentions("max_tokens"),
            // DeepSeek also mentions this field when it is missing, in an error that contains "passed back".
            reasoning_content: self.reasoning_content
                && mentions("reasoning_content")
                && !mentions("passed back"),
            signatures: self.signatures && (mentions("extra_content") || mentions("reasoning_details")),
            cache_markers: self.cache_markers && (mentions("cache_control") || mentions("cachePoint")),
            last_cache_marker: false,
            hints: hints::called_unsupported(self.hints, &ApiError::from_response(status, body)),
        }
    }

    /// The fields to use in a chat request, given that the upstream rejects this set. A *replay* says what is sent back
    /// of the model's thinking in earlier turns.
    pub(crate) fn chat_fields(self, rules: &ModelRules) -> ChatFields {
        let reasoning_replay = match rules.reasoning_replay {
            Some(replay) if !self.reasoning_content => replay,
            Some(_) | None => ReasoningReplay::Never,
        };
        ChatFields {
            max_tokens_field: self.cap_field(rules),
            include_usage: !self.stream_options,
            reasoning_replay,
            signatures: if self.signatures { SignatureReplay::NONE } else { SignatureReplay::of(rules) },
            has_cache_markers: !self.cache_markers && rules.needs_cache_markers == Some(true),
        }
    }

    /// The field for the output cap, given that the upstream rejects this set. `None` if it rejects both.
    fn cap_field(self, rules: &ModelRules) -> Option<MaxTokensField> {
        let prefers_newer = matches!(rules.cap_field, Some(CapField::MaxCompletionTokens | CapField::Either));
        let newer = (!self.max_completion_tokens).then_some(MaxTokensField::MaxCompletionTokens);
        let older = (!self.max_tokens).then_some(MaxTokensField::MaxTokens);
        // If the preferred field is rejected, the other one is used.
        if prefers_newer { newer.or(older) } else { older.or(newer) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::Schema;

    #[test]
    fn detects_added_fields_named_in_a_rejection() {
        let added = Additions {
            stream_options: true,
            max_completion_tokens: false,
            max_tokens: true,
            reasoning_content: true,
            ..Additions::NONE
        };
        #[rustfmt::skip]
        let rows = [
            (422, r#"{"message":{"detail":[{"type":"extra_forbidden","loc":["body","stream_options"]}]}}"#, (true, false, false), "in Mistral's words"),
            (400, "Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead.", (false, false, true), "only added fields are matched"),
            (400, "max_tokens is too large: 25000. This model supports at most 16384 completion tokens", (false, false, false), "only the value is wrong"),
            (400, "Invalid value for 'temperature'", (false, false, false), "the client's fault"),
            (500, "stream_options", (false, false, false), "no refusal"),
        ];
        for (status, body, (usage_option, newer_cap, older_cap), why) in rows {
            let named = added.named_in(StatusCode::from_u16(status).unwrap(), body.as_bytes());
            assert_eq!(
                named,
                Additions {
                    stream_options: usage_option,
                    max_completion_tokens: newer_cap,
                    max_tokens: older_cap,
                    ..Additions::NONE
                },
                "{why}"
            );
        }
        let thoughts =
            |body: &str| added.named_in(StatusCode::BAD_REQUEST, body.as_bytes()).reasoning_content;
        assert!(thoughts("'messages.1' : property 'reasoning_content' is unsupported"), "in Groq's words");
        assert!(!thoughts("The `reasoning_content` in the thinking mode must be passed back to the API."));
    }

    #[test]
    fn output_cap_uses_a_field_the_backend_accepts() {
        use MaxTokensField::{MaxCompletionTokens, MaxTokens};
        let refused = |newer_cap, older_cap| Additions {
            max_completion_tokens: newer_cap,
            max_tokens: older_cap,
            ..Additions::default()
        };
        #[rustfmt::skip]
        let rows = [
            ("gpt-5",         Schema::OpenAi,      (false, false), Some(MaxCompletionTokens), "OpenAI's own"),
            ("mistral-large", Schema::OpenAi,      (false, false), Some(MaxTokens), "others know the older one"),
            ("mistral-large", Schema::OpenAi,      (false, true),  Some(MaxCompletionTokens), "unless it was rejected"),
            ("gpt-4",         Schema::OpenAi,      (true, false),  Some(MaxTokens), "a compatible server with OpenAI's model names"),
            ("our-model",     Schema::AzureOpenAi, (false, false), Some(MaxCompletionTokens), "deployments have any name"),
            ("m",             Schema::OpenAi,      (true, true),   None,        "both fields were rejected"),
        ];
        for (model, schema, (newer, older), want, why) in rows {
            assert_eq!(refused(newer, older).cap_field(&ModelRules::built_in(schema, model)), want, "{why}");
        }
    }
}
