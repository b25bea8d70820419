//! What a request counts toward a provider's rate limits. Each provider has its own rule.
//!
//! A request's *output cap* is the max output tokens that it asks for, such as `max_tokens`. Amounts are floats because
//! they are estimates, and `real` converts a count to a float.

use super::{Source, real};
use crate::usage::Usage;

/// The output tokens that are assumed until responses have been seen.
/// Larger: the first requests are sent too slowly. Smaller: they meet 429s.
const DEFAULT_OUTPUT: f64 = 256.0;
/// The weight of the newest response in the averages.
/// Larger: one outlier changes every charge. Smaller: charges follow a new workload late.
const SMOOTHING: f64 = 0.05;

/// Something that a provider limits per minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meter {
    /// Requests.
    Requests,
    /// Tokens, by the provider's [`Counting`].
    Tokens,
    /// Input tokens, by the provider's [`Counting`].
    InputTokens,
    /// Output tokens.
    OutputTokens,
}

/// An amount for each [`Meter`], in the order of [`Meter::ALL`].
pub(super) type Amounts = [f64; Meter::ALL.len()];

/// A provider's rule for counting tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counting {
    /// The larger of the output cap and an estimate from the prompt's characters, on arrival.
    /// <https://platform.openai.com/docs/guides/rate-limits>
    OpenAi,
    /// The estimated prompt plus the output cap, on arrival. The count is reset each minute.
    /// <https://learn.microsoft.com/azure/ai-foundry/openai/how-to/quota>
    Azure,
    /// Reserves the prompt plus the output cap, and settles uncached input plus output.
    /// <https://learn.microsoft.com/azure/ai-foundry/openai/concepts/provisioned-throughput>
    AzureProvisioned,
    /// Input without cache reads, and the actual output. <https://docs.claude.com/en/api/rate-limits>
    Anthropic,
    /// Reserves input plus the output cap, and settles input without cache reads plus a multiple of the output.
    /// <https://docs.aws.amazon.com/bedrock/latest/userguide/quotas-token-burndown.html>
    Bedrock {
        /// How many tokens each output token counts as. AWS calls this the model's burndown rate.
        output_rate: u8,
    },
    /// Input tokens only. <https://ai.google.dev/gemini-api/docs/rate-limits>
    Gemini,
    /// All input and output tokens.
    Usage,
}

/// What is known about a request's tokens before it is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The input tokens, estimated from characters.
    pub input: u64,
    /// The output cap, if the request has one. If it asks for several completions, this is their total.
    pub max_output: Option<u64>,
}

/// How an admitted request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The provider never received it.
    NotSent,
    /// The provider responded with an error.
    Rejected,
    /// The provider worked on it, but its usage is unknown.
    Unknown,
    /// It used these tokens.
    Used(Usage),
}

/// The usage of a request, known or predicted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tokens {
    input: f64,
    /// The part of `input` that was read from the provider's cache.
    cached: f64,
    output: f64,
}

/// The moving averages of recent requests, which predict the usage of the next one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Typical {
    /// The average of the input tokens that were estimated before sending.
    estimated: f64,
    /// The average usage that the provider reported.
    used: Tokens,
}

impl Meter {
    /// All meters. `meter as usize` is a meter's index in this array.
    pub const ALL: [Self; 4] = [Self::Requests, Self::Tokens, Self::InputTokens, Self::OutputTokens];

    /// The field of the `Capacity` resource that sets this meter's limit.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Requests => "requestsPerMinute",
            Self::Tokens => "tokensPerMinute",
            Self::InputTokens => "inputTokensPerMinute",
            Self::OutputTokens => "outputTokensPerMinute",
        }
    }

    /// The budget that enforces this meter. The three token meters are buckets of the same budget.
    pub const fn source(self) -> Source {
        if matches!(self, Self::Requests) { Source::Requests } else { Source::Tokens }
    }
}

impl Counting {
    /// The default burst: how many milliseconds' worth of the limit may be sent at once.
    ///
    /// Most providers have a token bucket that holds a minute's worth. The burst takes half of it. The other half is a
    /// margin, because nodes admit requests before they have paid for them from their leases. Azure and Gemini count
    /// tokens in fixed windows instead. A burst there adds to a full window of steady traffic, so it must be small.
    pub const fn default_burst_ms(self) -> u64 {
        if matches!(self, Self::Azure | Self::Gemini) { 2_000 } else { 30_000 }
    }

    /// What the provider finally counts on each meter for a request with this usage.
    pub(super) fn count(self, size: Size, Tokens { input, cached, output }: Tokens) -> Amounts {
        let estimate = real(size.input);
        let uncached = (input - cached).max(0.0);
        // The amounts on the meters `Tokens` and `InputTokens`. The variants of `Counting` explain each rule.
        let (counted_total, counted_input) = match self {
            Self::OpenAi => (estimate.max(size.max_output.map_or(0.0, real)), estimate),
            // Without an output cap, the output itself stands in for it.
            Self::Azure => (estimate + size.max_output.map_or(output, real), estimate),
            Self::AzureProvisioned | Self::Anthropic => (uncached + output, uncached),
            Self::Bedrock { output_rate } => (uncached + output * f64::from(output_rate), uncached),
            Self::Gemini => (input, input),
            Self::Usage => (input + output, input),
        };
        let requests = 1.0;
        [requests, counted_total, counted_input, output]
    }

    /// The tokens that the provider sets aside while the request runs. Most providers set none aside.
    pub(super) fn reserves(self, size: Size) -> f64 {
        if !matches!(self, Self::AzureProvisioned | Self::Bedrock { .. }) {
            return 0.0;
        }
        real(size.input.saturating_add(size.max_output.unwrap_or(0)))
    }
}

impl From<Usage> for Tokens {
    fn from(usage: Usage) -> Self {
        Self { input: real(usage.input), cached: real(usage.cached_input), output: real(usage.output) }
    }
}

impl Default for Typical {
    fn default() -> Self {
        // Only the ratio of used to estimated input matters. It starts at 1, so the first estimate is taken as it is.
        Self { estimated: 1.0, used: Tokens { input: 1.0, cached: 0.0, output: DEFAULT_OUTPUT } }
    }
}

impl Typical {
    /// Predicts a request's usage by scaling the average input to this request's estimate. For example, if requests
    /// estimated at 1,000 tokens have used 1,100, one estimated at 2,000 is predicted to use 2,200. The predicted
    /// output is the average output, up to the request's cap.
    pub(super) fn predict(&self, size: Size) -> Tokens {
        let scale = real(size.input) / self.estimated.max(1.0);
        let output = match size.max_output {
            Some(cap) => self.used.output.min(real(cap)),
            None => self.used.output,
        };
        Tokens { input: self.used.input * scale, cached: self.used.cached * scale, output }
    }

    /// Adds a finished request to the averages.
    pub(super) fn record(&mut self, size: Size, used: Tokens) {
        update_average(&mut self.estimated, real(size.input));
        update_average(&mut self.used.input, used.input);
        update_average(&mut self.used.cached, used.cached);
        update_average(&mut self.used.output, used.output);
    }
}

fn update_average(average: &mut f64, sample: f64) {
    *average += (sample - *average) * SMOOTHING;
}

#[cfg(test)]
mod tests {
    use super::super::whole;
    use super::*;

    #[test]
    fn each_provider_counts_by_its_own_rule() {
        let used = Tokens { input: 1_100.0, cached: 800.0, output: 50.0 };
        #[rustfmt::skip]
        let rows = [
            // rule                               cap          tokens input  reserved why
            (Counting::OpenAi,                    Some(4_000), 4_000, 1_000, 0,       "the cap is larger"),
            (Counting::OpenAi,                    Some(100),   1_000, 1_000, 0,       "cached tokens count"),
            (Counting::Azure,                     Some(4_000), 5_000, 1_000, 0,       "both count"),
            (Counting::Azure,                     None,        1_050, 1_000, 0,       "without a cap"),
            (Counting::AzureProvisioned,          Some(4_000), 350,   300,   5_000,   "corrected afterwards"),
            (Counting::Anthropic,                 Some(4_000), 350,   300,   0,       "neither cap nor cache reads"),
            (Counting::Bedrock { output_rate: 5 }, Some(4_000), 550,  300,   5_000,   "output counts five times"),
            (Counting::Gemini,                    Some(4_000), 1_100, 1_100, 0,       "only input"),
            (Counting::Usage,                     Some(4_000), 1_150, 1_100, 0,       "everything"),
        ];
        for (counting, max_output, tokens, input, reserved, why) in rows {
            let size = Size { input: 1_000, max_output };
            assert_eq!(counting.count(size, used).map(whole), [1, tokens, input, 50], "{why}");
            assert_eq!(whole(counting.reserves(size)), reserved, "{why}");
        }
    }

    #[test]
    fn cache_reads_are_predicted() {
        let mut typical = Typical::default();
        let size = Size { input: 100_000, max_output: None };
        (0..3).for_each(|_| typical.record(size, Tokens { input: 100_000.0, cached: 98_000.0, output: 0.0 }));
        let [_, _, input, _] = Counting::Anthropic.count(size, typical.predict(size));
        assert!((1_900.0..2_100.0).contains(&input), "{input}");
    }
}
