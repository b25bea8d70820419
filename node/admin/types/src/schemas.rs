//! Schemas for the enums of `tollgate-ratelimit`, which does not depend on schemars. Each is a serde remote definition,
//! so it stops compiling when it differs from its original.

use schemars::JsonSchema;
use serde::Serialize;
use tollgate_ratelimit::{budget, unit};

/// What a budget counts.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "unit::Unit")]
pub enum Unit {
    Requests,
    InputTokens,
    OutputTokens,
    TotalTokens,
    CachedInputTokens,
    ReasoningTokens,
    Cost,
    Expression(String),
}

/// How strictly a budget's limit is enforced.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "budget::Enforcement")]
pub enum Enforcement {
    Strict,
    Bounded { per_node: u64 },
    Shadow,
}

/// What happens to a request when the budget is exhausted.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "budget::OnExhausted")]
pub enum OnExhausted {
    Refuse,
    NextPriority,
}
