//! Log probabilities (logprobs) of output tokens.

use super::JsonPath;

/// A client's request for logprobs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LogprobsRequest {
    /// The number of alternatives to report for each output token.
    pub(crate) top_count: u64,
    /// The path of the field in the client's request, for error messages.
    pub(crate) path: JsonPath,
}

/// The logprobs of one output token.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ChosenToken {
    pub(crate) token: TokenLogprob,
    /// The most likely tokens at this position, including the chosen one.
    pub(crate) alternatives: Vec<TokenLogprob>,
}

/// A token and the logarithm of its probability.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TokenLogprob {
    pub(crate) text: String,
    pub(crate) logprob: f64,
}
