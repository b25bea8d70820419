//! Wire types shared by streaming and non-streaming Cohere chat responses. Types named `…Read` are deserialized, and
//! types named `…Written` are serialized.
//!
//! The upstream's strings and numbers are read as `Text` and `Count`, which treat a value of another JSON type as empty
//! instead of failing.

use serde::{Deserialize, Serialize};

use super::{finish_reason, stop_reason};
use crate::borrowed::{Count, Text};
use crate::canonical::{ChosenToken, StopReason, TokenLogprob, Usage};
use crate::error::{ApiError, ErrorKind};

/// The tokens that the model processed, and the tokens that are billed.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub(crate) struct UsageRead {
    tokens: Option<Tokens>,
    billed_units: Option<Tokens>,
    cached_tokens: Count,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
struct Tokens {
    input_tokens: Count,
    output_tokens: Count,
}

impl From<UsageRead> for Usage {
    /// Prefers billed units, because the tokens that Cohere adds around a prompt are free.
    fn from(read: UsageRead) -> Self {
        let billed = read.billed_units.unwrap_or_default();
        let all = read.tokens.unwrap_or_default();
        let count = |billed: Count, all: Count| billed.value.or(all.value).unwrap_or(0);
        let input = count(billed.input_tokens, all.input_tokens);
        let output = count(billed.output_tokens, all.output_tokens);
        Self {
            input,
            // Cohere counts cached tokens among all tokens, billed or not, so they can exceed the billed input.
            cached_input: read.cached_tokens.or_zero().min(input),
            output,
            total: input.saturating_add(output),
            ..Self::default()
        }
    }
}

#[derive(Serialize)]
pub(super) struct UsageWritten {
    billed_units: TokensWritten,
    tokens: TokensWritten,
    cached_tokens: u64,
}

#[derive(Clone, Copy, Serialize)]
struct TokensWritten {
    input_tokens: u64,
    output_tokens: u64,
}

impl From<Usage> for UsageWritten {
    fn from(usage: Usage) -> Self {
        let tokens = TokensWritten { input_tokens: usage.input, output_tokens: usage.output };
        Self { billed_units: tokens, tokens, cached_tokens: usage.cached_input }
    }
}

/// The logprobs of a text chunk, which can span several tokens.
#[derive(Deserialize)]
pub(super) struct LogprobsRead<'a> {
    #[serde(borrow, default)]
    text: Text<'a>,
    logprobs: Option<Vec<f64>>,
}

impl From<LogprobsRead<'_>> for ChosenToken {
    fn from(read: LogprobsRead<'_>) -> Self {
        // The chunk is treated as one token. Adding logarithms multiplies the probabilities.
        let logprob = read.logprobs.iter().flatten().sum();
        Self { token: TokenLogprob { text: read.text.into_string(), logprob }, alternatives: Vec::new() }
    }
}

#[derive(Serialize)]
pub(super) struct LogprobsWritten<'a> {
    text: &'a str,
    /// Always empty, because token IDs from another vendor's vocabulary would be misleading.
    token_ids: [u32; 0],
    logprobs: [f64; 1],
}

impl<'a> From<&'a ChosenToken> for LogprobsWritten<'a> {
    fn from(chosen: &'a ChosenToken) -> Self {
        Self { text: &chosen.token.text, token_ids: [], logprobs: [chosen.token.logprob] }
    }
}

/// The last event of a stream, with the finish reason and usage.
#[derive(Serialize)]
pub(crate) struct MessageEndWritten<'a> {
    r#type: &'static str,
    delta: EndDelta<'a>,
}

#[derive(Serialize)]
struct EndDelta<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
    finish_reason: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    usage: Option<UsageWritten>,
}

impl<'a> MessageEndWritten<'a> {
    pub(crate) const NAME: &'static str = "message-end";

    pub(crate) fn new(reason: StopReason, usage: Usage) -> Self {
        let usage = Some(UsageWritten::from(usage));
        Self::of(EndDelta { error: None, finish_reason: finish_reason(reason), usage })
    }

    /// Reports an error in the last event. Cohere has no separate error event.
    pub(crate) const fn failed(message: &'a str, kind: ErrorKind) -> Self {
        let finish_reason = if matches!(kind, ErrorKind::Timeout) { "TIMEOUT" } else { "ERROR" };
        Self::of(EndDelta { error: Some(message), finish_reason, usage: None })
    }

    const fn of(delta: EndDelta<'a>) -> Self {
        Self { r#type: Self::NAME, delta }
    }
}

/// The `delta` of an upstream's `message-end` event.
#[derive(Default, Deserialize)]
pub(crate) struct MessageEndRead<'a> {
    #[serde(borrow)]
    error: Option<Text<'a>>,
    finish_reason: Option<Text<'a>>,
    pub(crate) usage: Option<UsageRead>,
}

impl MessageEndRead<'_> {
    /// Why the response ended. Fails if generation failed.
    pub(crate) fn stop_reason(&self) -> Result<StopReason, ApiError> {
        let reason = stop_reason(self.finish_reason.as_deref().unwrap_or_default());
        let Some(message) = self.error.as_deref().filter(|error| !error.is_empty()) else { return reason };
        // The event has an error message. Its kind follows the finish reason, unless the prompt was too long.
        let kind = reason.map_or_else(|error| error.kind, |_| ErrorKind::Upstream);
        let error = ApiError::classify(&serde_json::json!({"message": message}), None);
        Err(if error.is_context_overflow() { error } else { ApiError::from_kind(kind, error.message) })
    }
}
