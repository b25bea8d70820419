//! Request cost definitions, used by AIGatewayRoute and GatewayConfig.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::snapshot::MAX_EXPRESSION_BYTES;

/// A cost that is calculated for every completed request.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.type != 'CEL' || has(self.cel)", "message": "cel is required when type is CEL"},
]))]
pub(crate) struct LlmRequestCost {
    /// The key by which rate limits refer to this cost.
    #[schemars(length(min = 1))]
    pub(crate) metadata_key: String,
    /// The token count to use as the cost, or CEL to calculate the cost with an expression.
    #[serde(rename = "type")]
    pub(crate) cost_type: CostType,
    /// The expression, required for type CEL. Its variables are model, backend and route_name (string), and
    /// input_tokens, cached_input_tokens, cache_creation_input_tokens, output_tokens, total_tokens and reasoning_tokens
    /// (uint). The result must be a non-negative integer. Integer literals need the suffix u. At most 4096 bytes.
    #[schemars(length(max = MAX_EXPRESSION_BYTES))]
    pub(crate) cel: Option<String>,
}

/// How a cost is calculated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum CostType {
    /// All input tokens.
    InputToken,
    /// Tokens read from a cache.
    CachedInputToken,
    /// Tokens written to a cache.
    CacheCreationInputToken,
    /// All output tokens.
    OutputToken,
    /// The total that the provider reports.
    TotalToken,
    /// Reasoning tokens.
    ReasoningToken,
    /// A CEL expression over the token counts.
    #[serde(rename = "CEL")]
    Cel,
}
