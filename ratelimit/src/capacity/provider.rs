//! What nodes learn about a provider account from its responses: its limits, how much of them other users take, and
//! when to pause. Nodes exchange this state, and the newest observation wins.

use serde::{Deserialize, Serialize};

use super::{Counting, MINUTE_MS, Meter, Settings, real};

/// A provider's clock and estimates differ from ours, so a little of its rate is left unused.
const MAX_USABLE: f64 = 0.98;
/// Requests must go on, because only responses show that the account has recovered.
const MIN_USABLE: f64 = 0.05;
/// Below this part of a token bucket, the rate is lowered in proportion. It then settles at what others leave.
const LOW_WATER: f64 = 0.25;
/// A status is taken as current for this long. After that, the provider's bucket is assumed to refill.
const STATUS_FRESH_MS: u64 = 5_000;
/// The pause after a 429 that states none doubles within these limits.
const BACKOFF_MS: (u64, u64) = (500, 4_000);
/// A 429 lowers the rate only if another came within this time. A single one may be a provider's hiccup.
const REPEAT_MS: u64 = 10_000;
/// After 429s, the rate is this fraction of what the provider has accepted.
const MARGIN: f64 = 0.96;
/// A rate that was learned from 429s grows slowly at first, then quickly, and is forgotten after this long.
const CEILING_TTL_MS: u64 = 600_000;

/// The state of one rate limit, from a response's headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimitStatus {
    /// The limit per minute.
    limit: u64,
    /// What is left of it.
    remaining: u64,
    /// When the count is reset, if the provider counts in windows.
    window_ends_in_ms: Option<u64>,
}

/// Times are ages and durations, so that they mean the same on every node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Provider {
    /// By meter, the last status and its age.
    statuses: [Option<(RateLimitStatus, u64)>; Meter::ALL.len()],
    /// The tokens per minute at which a provider without headers last refused requests, and the time since.
    ceiling: Option<(f64, u64)>,
    pub(super) pause_ms: u64,
    /// The time since the last 429.
    throttled_ms: Option<u64>,
    /// The last pause after a 429 that stated none.
    backoff_ms: u64,
}

impl RateLimitStatus {
    /// From the limit, what remains of it, and the time until its reset.
    pub fn new(
        counting: Counting,
        meter: Meter,
        (limit, remaining): (u64, u64),
        reset_ms: Option<u64>,
    ) -> Self {
        match (counting, meter) {
            // What remains of Azure's requests is for an interval that it does not state.
            (Counting::Azure, Meter::Requests) => Self { limit, remaining: limit, window_ends_in_ms: None },
            (Counting::Azure, _) => {
                Self { limit, remaining, window_ends_in_ms: reset_ms.map(|ms| ms.min(MINUTE_MS)) }
            }
            _ => Self { limit, remaining, window_ends_in_ms: None },
        }
    }
}

impl Provider {
    pub(super) fn advance(&mut self, elapsed_ms: u64) {
        let ages = self.statuses.iter_mut().flatten().map(|(_, age_ms)| age_ms);
        for age_ms in
            ages.chain(self.ceiling.iter_mut().map(|(_, age_ms)| age_ms)).chain(&mut self.throttled_ms)
        {
            *age_ms = age_ms.saturating_add(elapsed_ms);
        }
        self.ceiling.take_if(|(_, age_ms)| *age_ms > CEILING_TTL_MS);
        self.pause_ms = self.pause_ms.saturating_sub(elapsed_ms);
    }

    /// Adopts the observations of another node that are clearly newer. Delays make a copy look a little newer.
    pub(super) fn merge(&mut self, other: &Self, max_delay_ms: u64) {
        fn adopt<T: Copy + PartialEq>(own: &mut Option<(T, u64)>, other: Option<(T, u64)>) {
            let is_newer = other.is_some_and(|(value, age_ms)| {
                own.is_none_or(|(own, own_age_ms)| age_ms < own_age_ms && value != own)
            });
            *own = if is_newer { other } else { *own };
        }
        for (own, other) in self.statuses.iter_mut().zip(other.statuses) {
            adopt(own, other);
        }
        adopt(&mut self.ceiling, other.ceiling);
        self.pause_ms = self.pause_ms.max(other.pause_ms.saturating_sub(max_delay_ms));
    }

    /// `age_ms` is the time since the request was sent, which is when the provider computed the status.
    pub(super) fn record_status(&mut self, meter: Meter, status: RateLimitStatus, age_ms: u64) {
        let known = &mut self.statuses[meter as usize];
        if status.limit > 0 && known.is_none_or(|(_, known_ms)| age_ms <= known_ms) {
            *known = Some((status, age_ms));
        }
    }

    /// Records a 429. Whether a provider counts in windows or with a token bucket, it refuses only after it has
    /// accepted at least its limit within a minute. `accepted`, the tokens of the last minute, is therefore an upper
    /// bound. It is `None` if the tokens of some node are unknown.
    pub(super) fn record_throttle(&mut self, retry_after_ms: Option<u64>, accepted: Option<f64>) {
        let since_ms = self.throttled_ms.replace(0).filter(|since_ms| *since_ms < REPEAT_MS);
        if self.pause_ms == 0 {
            self.backoff_ms = since_ms.map_or(0, |_| 2 * self.backoff_ms).clamp(BACKOFF_MS.0, BACKOFF_MS.1);
        }
        self.pause_ms = self.pause_ms.max(retry_after_ms.unwrap_or(self.backoff_ms).min(MINUTE_MS));
        let has_headers = self.statuses.iter().flatten().any(|(_, age_ms)| *age_ms < MINUTE_MS);
        if let Some(accepted) = accepted.filter(|tokens| since_ms.is_some() && !has_headers && *tokens >= 1.0)
        {
            self.ceiling = Some((self.ceiling().unwrap_or(f64::MAX).min(accepted * MARGIN), 0));
        }
    }

    /// The limit per minute, if one is known. Once any limit is declared, none is learned: a 429 may be passing
    /// contention, and does not say which unit it is about.
    pub(super) fn limit(&self, meter: Meter, settings: &Settings) -> Option<f64> {
        if !settings.is_learned() {
            return settings.per_minute[meter as usize].map(real);
        }
        let stated = self.statuses[meter as usize].map(|(status, _)| status.limit);
        stated.map(real).into_iter().chain(self.ceiling().filter(|_| meter == Meter::Tokens)).reduce(f64::min)
    }

    /// The fraction of the limit that the cluster can use now.
    pub(super) fn usable(&self, meter: Meter) -> f64 {
        let Some((status, age_ms)) = self.statuses[meter as usize] else { return MAX_USABLE };
        let left = real(status.remaining) / real(status.limit);
        let usable = match status.window_ends_in_ms {
            Some(ends_in_ms) if ends_in_ms <= age_ms => MAX_USABLE,
            Some(ends_in_ms) => left * real(MINUTE_MS) / real(ends_in_ms) * MAX_USABLE,
            None => (left + real(age_ms.saturating_sub(STATUS_FRESH_MS)) / real(MINUTE_MS)) / LOW_WATER,
        };
        usable.clamp(MIN_USABLE, MAX_USABLE)
    }

    /// What the provider has just stated as remaining, if that is enough for ordinary requests.
    pub(super) fn room(&self, meter: Meter) -> Option<f64> {
        let (status, _) = self.statuses[meter as usize].filter(|(_, age_ms)| *age_ms < STATUS_FRESH_MS)?;
        Some(real(status.remaining)).filter(|remaining| *remaining >= MIN_USABLE * real(status.limit))
    }

    fn ceiling(&self) -> Option<f64> {
        let (rate, age_ms) = self.ceiling?;
        let age = real(age_ms) / real(CEILING_TTL_MS);
        Some(rate * (1.0 + 0.1 * age + 16.0 * age.powi(6)))
    }
}
