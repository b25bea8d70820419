//! Provider-independent token usage of a model call.

/// Tokens by kind. `input` includes cached and cache-creation tokens; `output` includes reasoning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// All input tokens, including cache reads and cache writes.
    pub input: u64,
    /// The part of `input` that was read from a cache.
    pub cached_input: u64,
    /// The part of `input` that was written to a cache.
    pub cache_creation_input: u64,
    /// The part of `cache_creation_input` that is cached for an hour or more instead of minutes, at a higher price.
    pub hour_cache_input: u64,
    /// All tokens produced, reasoning included.
    pub output: u64,
    /// The part of `output` that was reasoning.
    pub reasoning: u64,
    /// The total that the provider reported, or `input + output` if it reported none.
    pub total: u64,
}
