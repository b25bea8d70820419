//! Token usage by kind, as providers bill it and the ledger records it.

use serde::{Deserialize, Serialize};

/// The token usage of one response. `input` includes cache reads and writes, and `output` includes reasoning. These
/// parts are listed separately because they have their own prices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// All input tokens.
    pub input: u64,
    /// The part of `input` that the provider read from its prompt cache.
    pub cached_input: u64,
    /// The part of `input` that the provider wrote to its prompt cache.
    pub cache_creation_input: u64,
    /// All output tokens.
    pub output: u64,
    /// The part of `output` that was reasoning.
    pub reasoning: u64,
    /// The provider's own total, or input + output.
    pub total: u64,
}

/// The source of a usage's token counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Certainty {
    /// Reported by the provider.
    #[default]
    Reported,
    /// Estimated from the relayed content, because the response ended before the provider reported usage.
    Estimated,
    /// Taken from the reservation, because the request's outcome is unknown.
    Unknown,
}

impl Usage {
    /// Saturating addition, so that a full counter never wraps to zero.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            input: self.input.saturating_add(other.input),
            cached_input: self.cached_input.saturating_add(other.cached_input),
            cache_creation_input: self.cache_creation_input.saturating_add(other.cache_creation_input),
            output: self.output.saturating_add(other.output),
            reasoning: self.reasoning.saturating_add(other.reasoning),
            total: self.total.saturating_add(other.total),
        }
    }

    /// Subtracts a usage that was added to this sum. `None` if `other` is larger in any field.
    pub(crate) fn minus(self, other: Self) -> Option<Self> {
        Some(Self {
            input: subtract_sub_bucket(self.input, other.input)?,
            cached_input: subtract_sub_bucket(self.cached_input, other.cached_input)?,
            cache_creation_input: subtract_sub_bucket(self.cache_creation_input, other.cache_creation_input)?,
            output: subtract_sub_bucket(self.output, other.output)?,
            reasoning: subtract_sub_bucket(self.reasoning, other.reasoning)?,
            total: subtract_sub_bucket(self.total, other.total)?,
        })
    }
}

/// Subtracts `part` from `sum`. A saturated sum stays saturated, because its true value is unknown.
pub(crate) const fn subtract_sub_bucket(sum: u64, part: u64) -> Option<u64> {
    if sum == u64::MAX { Some(sum) } else { sum.checked_sub(part) }
}
