//! The units that budgets count, and how to measure a finished request in them.

use serde::{Deserialize, Serialize};

use crate::usage::Usage;

/// An integer count of tokens, requests or nano-dollars. Money is never a float.
pub type Amount = u64;

/// The largest limit, and the most that one bucket can record. Two such amounts add without overflow.
pub const MAX_AMOUNT: Amount = 1 << 61;

/// What a budget counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unit {
    /// Finished requests.
    Requests,
    /// All input tokens.
    InputTokens,
    /// All output tokens.
    OutputTokens,
    /// The provider's total.
    TotalTokens,
    /// Input tokens that were read from the provider's cache.
    CachedInputTokens,
    /// Reasoning tokens, which are part of the output.
    ReasoningTokens,
    /// Nano-dollars. A price of $0.05 per million tokens is 50 nano-dollars per token. `MAX_AMOUNT` is 2.3 billion
    /// dollars.
    Cost,
    /// An expression over usage. The caller evaluates it; this crate only counts the results.
    Expression(String),
}

/// The measurements of a finished request, for all units.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measured<'a> {
    /// Tokens by kind.
    pub usage: Usage,
    /// Nano-dollars.
    pub cost_nano_usd: Amount,
    /// Expression results, keyed by source text.
    pub expressions: &'a [(String, Amount)],
}

impl Unit {
    /// The unit's name in manifests. An expression's name is its source text.
    pub fn name(&self) -> &str {
        match self {
            Self::Requests => "requests",
            Self::InputTokens => "inputTokens",
            Self::OutputTokens => "outputTokens",
            Self::TotalTokens => "totalTokens",
            Self::CachedInputTokens => "cachedInputTokens",
            Self::ReasoningTokens => "reasoningTokens",
            Self::Cost => "cost",
            Self::Expression(source) => source,
        }
    }

    /// The request's amount in this unit. `None` for an expression that was not evaluated.
    pub fn of(&self, measured: &Measured<'_>) -> Option<Amount> {
        let usage = &measured.usage;
        Some(match self {
            Self::Requests => 1,
            Self::InputTokens => usage.input,
            Self::OutputTokens => usage.output,
            Self::TotalTokens => usage.total,
            Self::CachedInputTokens => usage.cached_input,
            Self::ReasoningTokens => usage.reasoning,
            Self::Cost => measured.cost_nano_usd,
            Self::Expression(source) => {
                let (_, amount) = measured.expressions.iter().find(|(evaluated, _)| evaluated == source)?;
                *amount
            }
        })
    }
}
