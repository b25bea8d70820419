//! Simulates a provider account's rate limits, by each vendor's own rule. The caller passes in the time.
//!
//! An account has up to three limits per minute: requests, tokens and output tokens. Each is either a token bucket or
//! a fixed window. A request reserves an amount when it arrives, and settles its final amount when it ends.
//!
//! Usage is stored in *units* of 1/60,000 of a request or token, so that refills need no fractions: a limit of 600 per
//! minute refills exactly 600 units in each millisecond.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::str::FromStr;

/// The positions of the three limits in every array of this module.
pub(crate) const REQUESTS: usize = 0;
pub(crate) const TOKENS: usize = 1;
pub(crate) const OUTPUT_TOKENS: usize = 2;

const MINUTE_MS: u64 = 60_000;
/// The units in one request or token.
const UNITS_PER_ITEM: u64 = MINUTE_MS;
/// Azure checks requests over this interval.
const AZURE_REQUEST_WINDOW_MS: u64 = 10_000;
/// Bedrock counts each output token of Claude this many times.
const BEDROCK_OUTPUT_RATE: u64 = 5;

/// The vendor whose rule applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vendor {
    /// Token buckets. A request counts the larger of `max_tokens` and a quarter of its characters.
    OpenAi,
    /// Windows of a minute, and of ten seconds for requests. A request counts `max_tokens` plus a quarter of
    /// its characters.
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
    /// The vendor whose rule applies.
    pub vendor: Vendor,
    /// Requests, tokens (for Anthropic, input tokens) and output tokens per minute.
    pub per_minute: [Option<u64>; 3],
    /// How many milliseconds of its limit a token bucket holds. OpenAI's and Anthropic's guides say that a limit of 60
    /// requests per minute may be enforced as 1 per second.
    pub burst_ms: u64,
    /// The percentage of requests that are refused at random, as in Vertex AI's guide to pay-as-you-go.
    pub noise_percent: u64,
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The request would fit after this many milliseconds.
    Wait(u64),
    /// The request counts this many tokens, which is more than the bucket can ever hold.
    TooLarge(u64),
    /// The provider is busy, although no limit is reached.
    Contention,
}

impl RateLimit {
    /// Limits whose token buckets hold a minute, without random refusals.
    pub const fn new(vendor: Vendor, per_minute: [Option<u64>; 3]) -> Self {
        Self { vendor, per_minute, burst_ms: MINUTE_MS, noise_percent: 0 }
    }
}

/// What a request will use.
#[derive(Clone, Copy, Debug, Default)]
pub struct Demand {
    /// The number of characters in the prompt.
    pub characters: u64,
    /// The input tokens, including `cached`.
    pub input: u64,
    /// The input tokens that are read from the prompt cache.
    pub cached: u64,
    /// The request's cap on output tokens.
    pub max_tokens: Option<u64>,
    /// The output tokens that are generated.
    pub output: u64,
    /// How long the request runs.
    pub duration_ms: u64,
}

/// The state of one limit.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// The limit per minute.
    pub limit: u64,
    /// The part of the limit that is not used.
    pub remaining: u64,
    /// The time until the whole limit is available again.
    pub reset_ms: u64,
}

/// Enforces a [`RateLimit`].
#[derive(Debug)]
pub struct RateLimiter {
    limit: RateLimit,
    /// The used part of each limit, in units. It can exceed the limit after a request settles.
    used: [u64; 3],
    /// The charges of the running requests, which are settled when they end.
    pending: BTreeMap<RequestEnd, [Charge; 3]>,
    now_ms: u64,
    /// The final counts of all accepted requests.
    pub counted: [u64; 3],
    /// The number of refused requests.
    pub refused: u64,
}

/// The end of a running request. Requests that end at the same time are ordered by their arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RequestEnd {
    at_ms: u64,
    request_number: u64,
}

/// What a request counts towards one limit.
#[derive(Clone, Copy, Debug)]
struct Charge {
    /// The amount that counts while the request runs.
    reserved: u64,
    /// The amount that replaces it when the request ends.
    settled: u64,
}

impl Charge {
    /// A charge that does not change when the request ends.
    const fn fixed(amount: u64) -> Self {
        Self { reserved: amount, settled: amount }
    }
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
        let mut limit = Self::new(vendor, [None; 3]);
        for setting in limits.split(',') {
            let (name, value) = setting.split_once('=').ok_or(InvalidRateLimit)?;
            let value =
                u64::from(value.parse::<u32>().ok().filter(|value| *value > 0).ok_or(InvalidRateLimit)?);
            match name {
                "rpm" => limit.per_minute[REQUESTS] = Some(value),
                "tpm" => limit.per_minute[TOKENS] = Some(value),
                "otpm" => limit.per_minute[OUTPUT_TOKENS] = Some(value),
                "burst" if value <= 60 => limit.burst_ms = value * 1_000,
                "noise" if value <= 100 => limit.noise_percent = value,
                _ => return Err(InvalidRateLimit),
            }
        }
        Ok(limit)
    }
}

impl RateLimiter {
    /// Creates the limiter of an unused account.
    pub const fn new(limit: RateLimit) -> Self {
        Self { limit, used: [0; 3], pending: BTreeMap::new(), now_ms: 0, counted: [0; 3], refused: 0 }
    }

    /// Uses up all limits, as if the account had been overloaded for long.
    pub fn use_up(&mut self) {
        self.used = std::array::from_fn(|index| self.capacity(index).unwrap_or(0));
    }

    /// The vendor whose rule applies.
    pub const fn vendor(&self) -> Vendor {
        self.limit.vendor
    }

    /// Admits or refuses a request. Returns the tokens that it will count once it has settled.
    pub fn arrive(&mut self, demand: Demand, now_ms: u64) -> Result<u64, Refused> {
        self.advance(now_ms);
        let result = self.count(demand, now_ms);
        self.refused += u64::from(result.is_err());
        result
    }

    fn count(&mut self, demand: Demand, now_ms: u64) -> Result<u64, Refused> {
        if self.is_contended() {
            return Err(Refused::Contention);
        }
        let tokens = self.token_charge(demand);
        if self.capacity(TOKENS).is_some_and(|capacity| tokens.reserved > capacity / UNITS_PER_ITEM) {
            return Err(Refused::TooLarge(tokens.reserved));
        }
        // One charge per limit: the request itself, its tokens, and its output, which counts only when it ends.
        let charges = [Charge::fixed(1), tokens, Charge { reserved: 0, settled: demand.output }];

        let waits =
            charges.iter().enumerate().filter_map(|(index, charge)| self.wait_ms(index, charge.reserved));
        if let Some(wait_ms) = waits.max() {
            return Err(Refused::Wait(wait_ms));
        }

        for (index, charge) in charges.iter().enumerate() {
            self.used[index] = self.used[index].saturating_add(to_units(charge.reserved));
            self.counted[index] += charge.settled;
        }
        let end = RequestEnd { at_ms: now_ms + demand.duration_ms, request_number: self.counted[REQUESTS] };
        self.pending.insert(end, charges);
        Ok(tokens.settled)
    }

    /// Whether the next request is refused at random. The draw depends only on the number of earlier requests.
    fn is_contended(&self) -> bool {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.counted[REQUESTS] + self.refused);
        hasher.finish() % 100 < self.limit.noise_percent
    }

    /// Returns what a request counts towards the token limit, by the vendor's rule.
    fn token_charge(&self, demand: Demand) -> Charge {
        let estimate = demand.characters.div_ceil(4);
        let cap = demand.max_tokens;
        let uncached = demand.input.saturating_sub(demand.cached);
        match self.limit.vendor {
            Vendor::OpenAi => Charge::fixed(estimate.max(cap.unwrap_or(0))),
            Vendor::Azure => Charge::fixed(estimate + cap.unwrap_or(demand.output)),
            Vendor::Anthropic => Charge::fixed(uncached),
            Vendor::Bedrock => Charge {
                reserved: demand.input + cap.unwrap_or(0),
                settled: uncached + demand.output * BEDROCK_OUTPUT_RATE,
            },
            Vendor::Gemini => Charge::fixed(demand.input),
        }
    }

    /// The state of the limits for requests, tokens and output tokens.
    pub fn standings(&self) -> [Option<Standing>; 3] {
        std::array::from_fn(|index| {
            let limit = self.limit.per_minute[index]?;
            let remaining = self.capacity(index)?.saturating_sub(self.used[index]) / UNITS_PER_ITEM;
            // A token bucket refills `limit` units of `used` in each millisecond.
            let reset_ms = self.window_left_ms(index).unwrap_or(self.used[index] / limit);
            Some(Standing { limit, remaining, reset_ms })
        })
    }

    /// Returns how long `amount` must wait for the limit at `index`, or `None` if it fits now.
    fn wait_ms(&self, index: usize, amount: u64) -> Option<u64> {
        let wanted = self.used[index].saturating_add(to_units(amount));
        let excess = wanted.saturating_sub(self.capacity(index)?);
        if excess == 0 {
            return None;
        }
        Some(self.window_left_ms(index).unwrap_or(excess.div_ceil(self.limit.per_minute[index]?)))
    }

    /// Returns the units that the window or token bucket at `index` holds, or `None` if that limit is not set.
    fn capacity(&self, index: usize) -> Option<u64> {
        // The limit per minute equals the units per millisecond, so this product is in units.
        Some(self.limit.per_minute[index]? * self.window_ms(index).unwrap_or(self.limit.burst_ms))
    }

    /// Returns the length of a limit's fixed window, or `None` if the limit is a token bucket.
    const fn window_ms(&self, index: usize) -> Option<u64> {
        match self.limit.vendor {
            Vendor::Azure if index == REQUESTS => Some(AZURE_REQUEST_WINDOW_MS),
            Vendor::Azure | Vendor::Gemini => Some(MINUTE_MS),
            Vendor::OpenAi | Vendor::Anthropic | Vendor::Bedrock => None,
        }
    }

    fn window_left_ms(&self, index: usize) -> Option<u64> {
        self.window_ms(index).map(|window_ms| window_ms - self.now_ms % window_ms)
    }

    /// Moves the clock to `now_ms`, and settles the requests that have ended by then.
    fn advance(&mut self, now_ms: u64) {
        while let Some(next) = self.pending.first_entry()
            && next.key().at_ms <= now_ms
        {
            let (end, charges) = next.remove_entry();
            self.refill(end.at_ms);
            for (used, Charge { reserved, settled }) in self.used.iter_mut().zip(charges) {
                *used = used.saturating_add(to_units(settled)).saturating_sub(to_units(reserved));
            }
        }
        self.refill(now_ms);
    }

    /// Moves the clock to `now_ms`, which refills token buckets and resets the windows that have ended.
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

/// Converts a number of requests or tokens to units.
const fn to_units(amount: u64) -> u64 {
    amount.saturating_mul(UNITS_PER_ITEM)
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
            ("openai:rpm=600,burst=1", 10, 10),
        ];
        for (text, at_once, later) in rows {
            let mut limiter = RateLimiter::new(text.parse().unwrap());
            let accepted =
                [0, 30_000].map(|at_ms| (0..99).filter(|_| limiter.arrive(demand, at_ms).is_ok()).count());
            assert_eq!(accepted, [at_once, later], "{text}");
        }
    }
}
