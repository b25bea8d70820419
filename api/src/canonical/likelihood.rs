//! Log probabilities (logprobs) of output tokens.

use super::Place;

/// A client's request for logprobs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Likelihoods {
    /// The number of alternatives to report for each output token.
    pub(crate) others: u64,
    /// The client's field, for refusals.
    pub(crate) place: Place,
}

/// The logprobs of one output token.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Chosen {
    pub(crate) token: Likely,
    /// The most likely tokens at this position, including the chosen one.
    pub(crate) others: Vec<Likely>,
}

/// A token and the logarithm of its probability.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Likely {
    pub(crate) text: String,
    pub(crate) logprob: f64,
}
