//! A provider account's rate limits, enforced by each vendor's own rule. Time is an argument.

use std::collections::BTreeMap;
use std::str::FromStr;

const MINUTE_MS: u64 = 60_000;
/// Azure checks requests over this interval.
const AZURE_REQUEST_WINDOW_MS: u64 = 10_000;
/// Bedrock counts each output token of Claude this many times.
const BEDROCK_OUTPUT_RATE: u64 = 5;

/// Whose rule applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vendor {
    /// Token buckets. A request counts the larger of `max_tokens` and a quarter of its characters.
    OpenAi,
    /// Windows of a minute, and of ten seconds for requests. A request counts both.
    Azure,
    /// Token buckets for uncached input and for output.
    Anthropic,
    /// A token bucket. A request reserves its input and `max_tokens`, and settles input and five times its output.
    Bedrock,
    /// Windows of a minute, for input tokens.
    Gemini,
}

/// The limits of an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// Whose rule applies.
    pub vendor: Vendor,
    /// Requests, tokens (for Anthropic, input tokens) and output tokens per minute.
    pub per_minute: [Option<u64>; 3],
}

/// What a request will use.
#[derive(Clone, Copy, Debug, Default)]
pub struct Demand {
    /// The characters of its prompt.
    pub characters: u64,
    /// Its input tokens, including `cached`.
    pub input: u64,
    /// Those read from the prompt cache.
    pub cached: u64,
    /// Its output cap.
    pub max_tokens: Option<u64>,
    /// Its output tokens.
    pub output: u64,
    /// How long it runs.
    pub duration_ms: u64,
}

/// The state of one limit.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// Per minute.
    pub limit: u64,
    /// What is left.
    pub remaining: u64,
    /// The time until all of it is available again.
    pub reset_ms: u64,
}

/// Enforces a [`RateLimit`].
#[derive(Debug)]
pub struct RateLimiter {
    limit: RateLimit,
    /// What is used of each limit, in 1/60,000 of a unit. It can exceed the limit.
    used: [u64; 3],
    /// By end time and number, what running requests add or get back when they end.
    pending: BTreeMap<(u64, u64), [(u64, u64); 3]>,
    now_ms: u64,
    /// The final counts of all accepted requests.
    pub counted: [u64; 3],
    /// The number of refused requests.
    pub refused: u64,
}

/// The text is not a [`RateLimit`].
#[derive(Debug, thiserror::Error)]
#[error(
    "expected openai, azure, anthropic, bedrock or gemini, and limits such as openai:rpm=600,tpm=1000000"
)]
pub struct InvalidRateLimit;

impl FromStr for RateLimit {
    type Err = InvalidRateLimit;

    fn from_str(text: &str) -> Result<Self, InvalidRateLimit> {
        let (vendor, limits) = text.split_once(':').ok_or(InvalidRateLimit)?;
        let vendor = match vendor {
            "openai" => Vendor::OpenAi,
            "azure" => Vendor::Azure,
            "anthropic" => Vendor::Anthropic,
            "bedrock" => Vendor::Bedrock,
            "gemini" => Vendor::Gemini,
            _ => return Err(InvalidRateLimit),
        };
        let mut per_minute = [None; 3];
        for limit in limits.split(',') {
            let (name, value) = limit.split_once('=').ok_or(InvalidRateLimit)?;
            let index =
                ["rpm", "tpm", "otpm"].iter().position(|known| *known == name).ok_or(InvalidRateLimit)?;
            let value = value.parse::<u32>().ok().filter(|value| *value > 0).ok_or(InvalidRateLimit)?;
            per_minute[index] = Some(value.into());
        }
        Ok(Self { vendor, per_minute })
    }
}

impl RateLimiter {
    /// An unused account.
    pub const fn new(limit: RateLimit) -> Self {
        Self { limit, used: [0; 3], pending: BTreeMap::new(), now_ms: 0, counted: [0; 3], refused: 0 }
    }

    /// Whose rule applies.
    pub const fn vendor(&self) -> Vendor {
        self.limit.vendor
    }

    /// Counts a request, and returns its tokens. An error is the time after which it would fit.
    pub fn arrive(&mut self, demand: Demand, now_ms: u64) -> Result<u64, u64> {
        self.advance(now_ms);
        let estimate = demand.characters.div_ceil(4);
        let cap = demand.max_tokens;
        let uncached = demand.input.saturating_sub(demand.cached);
        let (first, last) = match self.limit.vendor {
            Vendor::OpenAi => [estimate.max(cap.unwrap_or(0)); 2].into(),
            Vendor::Azure => [estimate + cap.unwrap_or(demand.output); 2].into(),
            Vendor::Anthropic => (uncached, uncached),
            Vendor::Bedrock => {
                (demand.input + cap.unwrap_or(0), uncached + demand.output * BEDROCK_OUTPUT_RATE)
            }
            Vendor::Gemini => (demand.input, demand.input),
        };
        let amounts = [(1, 1), (first, last), (0, demand.output)];
        if let Some(wait_ms) = (0..3).filter_map(|index| self.wait_ms(index, amounts[index].0)).max() {
            self.refused += 1;
            return Err(wait_ms);
        }
        for (index, (first, last)) in amounts.into_iter().enumerate() {
            self.used[index] = self.used[index].saturating_add(first.saturating_mul(MINUTE_MS));
            self.counted[index] += last;
        }
        self.pending.insert((now_ms + demand.duration_ms, self.counted[0]), amounts);
        Ok(last)
    }

    /// The state of the limits for requests, tokens and output tokens.
    pub fn standings(&self) -> [Option<Standing>; 3] {
        std::array::from_fn(|index| {
            let limit = self.limit.per_minute[index]?;
            let remaining = self.capacity(index)?.saturating_sub(self.used[index]) / MINUTE_MS;
            let reset_ms = self.window_left_ms(index).unwrap_or(self.used[index] / limit);
            Some(Standing { limit, remaining, reset_ms })
        })
    }

    fn wait_ms(&self, index: usize, amount: u64) -> Option<u64> {
        let wanted = self.used[index].saturating_add(amount.saturating_mul(MINUTE_MS));
        let excess = wanted.checked_sub(self.capacity(index)?).filter(|excess| *excess > 0)?;
        Some(self.window_left_ms(index).unwrap_or(excess.div_ceil(self.limit.per_minute[index]?)))
    }

    fn capacity(&self, index: usize) -> Option<u64> {
        Some(self.limit.per_minute[index]? * self.window_ms(index).unwrap_or(MINUTE_MS))
    }

    const fn window_ms(&self, index: usize) -> Option<u64> {
        match self.limit.vendor {
            Vendor::Azure if index == 0 => Some(AZURE_REQUEST_WINDOW_MS),
            Vendor::Azure | Vendor::Gemini => Some(MINUTE_MS),
            Vendor::OpenAi | Vendor::Anthropic | Vendor::Bedrock => None,
        }
    }

    fn window_left_ms(&self, index: usize) -> Option<u64> {
        self.window_ms(index).map(|window_ms| window_ms - self.now_ms % window_ms)
    }

    fn advance(&mut self, now_ms: u64) {
        while let Some(first) = self.pending.first_entry().filter(|first| first.key().0 <= now_ms) {
            let ((at_ms, _), amounts) = first.remove_entry();
            self.refill(at_ms);
            for (used, (first, last)) in self.used.iter_mut().zip(amounts) {
                *used = used
                    .saturating_add(last.saturating_mul(MINUTE_MS))
                    .saturating_sub(first.saturating_mul(MINUTE_MS));
            }
        }
        self.refill(now_ms);
    }

    fn refill(&mut self, now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.now_ms);
        for index in 0..3 {
            self.used[index] = match self.window_left_ms(index) {
                Some(left_ms) if left_ms <= elapsed_ms => 0,
                Some(_) => self.used[index],
                None => {
                    self.used[index].saturating_sub(elapsed_ms * self.limit.per_minute[index].unwrap_or(0))
                }
            };
        }
        self.now_ms += elapsed_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_vendor_accepts_its_own_number_of_requests() {
        let demand = Demand {
            characters: 400,
            input: 120,
            cached: 100,
            max_tokens: Some(200),
            output: 10,
            duration_ms: 1_000,
        };
        #[rustfmt::skip]
        let rows = [
            // limit              at once, and 30 s later
            ("openai:tpm=1000",    5, 2),
            ("azure:tpm=1000",     3, 0),
            ("azure:rpm=60",      10, 10),
            ("anthropic:tpm=1000", 50, 25),
            ("bedrock:tpm=1000",   3, 3),
            ("gemini:tpm=1000",    8, 0),
        ];
        for (text, at_once, later) in rows {
            let mut limiter = RateLimiter::new(text.parse().unwrap());
            let accepted =
                [0, 30_000].map(|at_ms| (0..99).filter(|_| limiter.arrive(demand, at_ms).is_ok()).count());
            assert_eq!(accepted, [at_once, later], "{text}");
        }
    }
}
