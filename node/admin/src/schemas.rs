//! Schemas for the types of `tollgate-ratelimit`, which does not depend on schemars. Responses are serialized through these
//! definitions, so they cannot differ from the schemas.

use schemars::JsonSchema;
use serde::Serialize;
use tollgate_ratelimit::quota_state::rows;
use tollgate_ratelimit::{budget, unit};

/// What a budget counts.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "unit::Unit")]
pub(super) enum Unit {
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
pub(super) enum Enforcement {
    Strict,
    Bounded { per_node: u64 },
    Shadow,
}

/// What happens to a request when the budget is exhausted.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "budget::OnExhausted")]
pub(super) enum OnExhausted {
    Refuse,
    NextPriority,
}

/// Token counts.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "tollgate_ratelimit::Usage")]
pub(super) struct Usage {
    input: u64,
    cached_input: u64,
    cache_creation_input: u64,
    output: u64,
    reasoning: u64,
    total: u64,
}

/// Manual corrections to a ledger row.
#[derive(Serialize, JsonSchema)]
#[serde(remote = "rows::Change")]
pub(super) struct Corrections {
    requests: i64,
    input: i64,
    output: i64,
    total: i64,
    cost_nano_usd: i64,
}
