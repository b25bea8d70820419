//! What nodes learn about a provider account from its responses: its limits, and how much of them other users take.
//! Nodes exchange this state, and the newest observation wins.
//!
//! A meter is something that the provider limits per minute, such as requests or tokens. Its *status* comes from the
//! rate limit headers. For a provider without such headers, a *ceiling* on requests or tokens is learned from
//! its 429s.
//!
//! The *usable* fraction of a limit is the part that the cluster allows itself. It drops when the headers show that
//! little is left, which happens if others use the same account. `real` converts a count to a float.

use serde::{Deserialize, Serialize};

use super::{Counting, MINUTE_MS, Meter, Settings, real};

/// The max usable fraction of a provider's rate.
/// Larger: its clock and estimates, which differ from ours, cause 429s. Smaller: paid capacity is unused.
const MAX_USABLE: f64 = 0.98;
/// The min usable fraction.
/// Larger: a full account gets more 429s. Smaller: no response shows that it has recovered.
const MIN_USABLE: f64 = 0.05;
/// When the provider's token bucket is less full than this, the usable fraction drops in proportion: 10 % full gives
/// 0.1 / 0.25 = 40 %. Larger: ordinary bursts slow the cluster. Smaller: other users of the account cause 429s.
const LOW_WATER: f64 = 0.25;
/// A status is taken as current for this long. After that, the provider's bucket is assumed to refill.
/// Larger: an old low status holds requests back. Smaller: a low one is ignored too soon.
const STATUS_FRESH_MS: u64 = 5_000;
/// After 429s, the rate is this fraction of what the provider has accepted.
/// Larger: 429s go on. Smaller: capacity is unused.
const MARGIN: f64 = 0.96;
/// A rate that was learned from 429s grows slowly at first, then quickly, and is forgotten after this long.
/// Larger: a raised limit is found late. Smaller: the same limit is hit again and again.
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

/// What a node knows about a provider account. It is part of a node's report, so no field may be renamed.
/// Times are ages and durations, so that they mean the same on every node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Provider {
    /// The last status of each meter.
    statuses: [Option<Observed<RateLimitStatus>>; Meter::ALL.len()],
    /// The tokens per minute at which a provider without rate limit headers last refused requests.
    ceiling: Option<Observed<f64>>,
    /// The requests per minute at which such a provider last refused requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request_ceiling: Option<Observed<f64>>,
    /// How much longer no request may be sent. Only nodes of version 0.2.0 start such a pause of the whole queue.
    pub(super) pause_ms: u64,
    /// This field and the next are unused, but nodes of version 0.2.0 require them.
    throttled_ms: Option<u64>,
    backoff_ms: u64,
    /// For each meter, whether a status has shown more than `LOW_WATER` of the limit. A provider whose bucket holds
    /// only a few seconds always shows little, even if nobody else uses the account.
    #[serde(skip)]
    was_ample: [bool; Meter::ALL.len()],
}

/// A value, and how long ago a node observed it. It is encoded as a tuple.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "(T, u64)", into = "(T, u64)")]
struct Observed<T: Copy> {
    value: T,
    age_ms: u64,
}

impl<T: Copy> From<(T, u64)> for Observed<T> {
    fn from((value, age_ms): (T, u64)) -> Self {
        Self { value, age_ms }
    }
}

impl<T: Copy> From<Observed<T>> for (T, u64) {
    fn from(observed: Observed<T>) -> Self {
        (observed.value, observed.age_ms)
    }
}

impl RateLimitStatus {
    /// Builds a status from a response's headers: the limit, what remains of it, and the time until its reset. Only
    /// Azure's token limits are treated as fixed windows. All others are token buckets, for which the reset is ignored.
    pub fn new(
        counting: Counting,
        meter: Meter,
        (limit, remaining): (u64, u64),
        reset_ms: Option<u64>,
    ) -> Self {
        match (counting, meter) {
            // Azure's remaining requests refer to an interval that it does not state, so that number is ignored.
            (Counting::Azure, Meter::Requests) => Self { limit, remaining: limit, window_ends_in_ms: None },
            (Counting::Azure, _) => {
                Self { limit, remaining, window_ends_in_ms: reset_ms.map(|ms| ms.min(MINUTE_MS)) }
            }
            _ => Self { limit, remaining, window_ends_in_ms: None },
        }
    }

    /// The fraction of the limit that remains.
    fn left(self) -> f64 {
        real(self.remaining) / real(self.limit)
    }
}

impl Provider {
    /// Lets time pass: observations age, and the pause runs down.
    pub(super) fn advance(&mut self, elapsed_ms: u64) {
        for status in self.statuses.iter_mut().flatten() {
            status.age_ms = status.age_ms.saturating_add(elapsed_ms);
        }
        for ceiling in [&mut self.ceiling, &mut self.request_ceiling] {
            if let Some(observed) = ceiling {
                observed.age_ms = observed.age_ms.saturating_add(elapsed_ms);
                if observed.age_ms > CEILING_TTL_MS {
                    *ceiling = None;
                }
            }
        }
        self.pause_ms = self.pause_ms.saturating_sub(elapsed_ms);
    }

    /// Adopts the newer observations of another node, whose report took at most `max_delay_ms` to arrive.
    pub(super) fn merge(&mut self, other: &Self, max_delay_ms: u64) {
        for (own, other) in self.statuses.iter_mut().zip(other.statuses) {
            adopt_if_newer(own, other);
        }
        adopt_if_newer(&mut self.ceiling, other.ceiling);
        adopt_if_newer(&mut self.request_ceiling, other.request_ceiling);
        self.note_ample_statuses();

        let other_pause_ms = other.pause_ms.saturating_sub(max_delay_ms);
        self.pause_ms = self.pause_ms.max(other_pause_ms);
    }

    /// Records a response's status, unless a newer one is known. `age_ms` is the time since the request was sent, which
    /// is when the provider computed the status.
    pub(super) fn record_status(&mut self, meter: Meter, status: RateLimitStatus, age_ms: u64) {
        let known = &mut self.statuses[meter as usize];
        let is_newest = known.is_none_or(|known| age_ms <= known.age_ms);
        if status.limit > 0 && is_newest {
            *known = Some(Observed { value: status, age_ms });
        }
        self.note_ample_statuses();
    }

    fn note_ample_statuses(&mut self) {
        for (was_ample, status) in self.was_ample.iter_mut().zip(self.statuses) {
            *was_ample |= status.is_some_and(|status| status.value.left() > LOW_WATER);
        }
    }

    /// Learns a ceiling when the provider refuses much of the traffic. `accepted` is the requests or tokens per minute
    /// that it has accepted. Does nothing if the provider states its limits in headers.
    pub(super) fn record_excess(&mut self, meter: Meter, accepted: f64) {
        let has_headers = self.statuses.iter().flatten().any(|status| status.age_ms < MINUTE_MS);
        if has_headers || accepted < 1.0 {
            return;
        }
        let ceiling = if meter == Meter::Requests { &mut self.request_ceiling } else { &mut self.ceiling };
        *ceiling = Some(Observed { value: accepted * MARGIN, age_ms: 0 });
    }

    /// The limit per minute, if one is known. It is the lower of the limit in the headers and the ceiling. If the
    /// configuration sets any limit, both are ignored. A ceiling is less reliable than a configured limit: a 429 may
    /// come from brief contention, and may not say which meter it is about.
    pub(super) fn limit(&self, meter: Meter, settings: &Settings) -> Option<f64> {
        if !settings.is_learned() {
            return settings.per_minute[meter as usize].map(real);
        }

        let stated = self.statuses[meter as usize].map(|status| real(status.value.limit));
        match (stated, self.ceiling(meter)) {
            (Some(stated), Some(ceiling)) => Some(stated.min(ceiling)),
            (Some(limit), None) | (None, Some(limit)) => Some(limit),
            (None, None) => None,
        }
    }

    /// The fraction of the limit that the cluster can use now.
    pub(super) fn usable(&self, meter: Meter) -> f64 {
        let Some(Observed { value: status, age_ms }) = self.statuses[meter as usize] else {
            return MAX_USABLE;
        };
        let usable = match status.window_ends_in_ms {
            Some(ends_in_ms) => usable_in_window(status.left(), ends_in_ms, age_ms),
            None if self.was_ample[meter as usize] => usable_in_bucket(status.left(), age_ms),
            // This provider always shows little left, which says nothing about other users of the account.
            None => MAX_USABLE,
        };
        usable.clamp(MIN_USABLE, MAX_USABLE)
    }

    /// The amount that the provider has just stated as remaining. If a request larger than this gets a 429, its size
    /// explains the refusal, so other requests need not pause. `None` if the status is stale, or if so little remains
    /// that the account is really exhausted.
    pub(super) fn room(&self, meter: Meter) -> Option<f64> {
        let Observed { value: status, age_ms } = self.statuses[meter as usize]?;
        let remaining = real(status.remaining);
        if age_ms >= STATUS_FRESH_MS || remaining < MIN_USABLE * real(status.limit) {
            return None;
        }
        Some(remaining)
    }

    /// Whether the provider counts in windows, and has just stated that too little is left of this one for `amount`.
    pub(super) fn is_window_used_up(&self, meter: Meter, amount: f64) -> bool {
        self.statuses[meter as usize].is_some_and(|Observed { value: status, age_ms }| {
            status.window_ends_in_ms.is_some_and(|ends_in_ms| age_ms < ends_in_ms)
                && real(status.remaining) < amount
        })
    }

    /// The limit per minute that was learned from 429s. The rate grows with its age, to probe for a higher limit.
    fn ceiling(&self, meter: Meter) -> Option<f64> {
        let Observed { value: rate, age_ms } = match meter {
            Meter::Requests => self.request_ceiling?,
            Meter::Tokens => self.ceiling?,
            Meter::InputTokens | Meter::OutputTokens => return None,
        };
        let age = real(age_ms) / real(CEILING_TTL_MS);
        // `age` runs from 0 to 1. The linear term probes gently, and the sixth power takes over late: the factor is
        // 1.03 at a quarter of the lifetime, 1.3 at half, and 17 at the end.
        let growth = 1.0 + 0.1 * age + 16.0 * age.powi(6);
        Some(rate * growth)
    }
}

/// The usable fraction if the provider counts in fixed windows. The fraction `left` must last until the window ends.
/// With 10 % left for 30 s, a rate of 20 % of the limit per minute uses it up just in time.
fn usable_in_window(left: f64, ends_in_ms: u64, age_ms: u64) -> f64 {
    let has_window_ended = ends_in_ms <= age_ms;
    if has_window_ended { MAX_USABLE } else { left * real(MINUTE_MS) / real(ends_in_ms) * MAX_USABLE }
}

/// The usable fraction if the provider has a token bucket, which refills within a minute. Once the status is no longer
/// fresh, the bucket is assumed to have been refilling.
fn usable_in_bucket(left: f64, age_ms: u64) -> f64 {
    let refilled = real(age_ms.saturating_sub(STATUS_FRESH_MS)) / real(MINUTE_MS);
    (left + refilled) / LOW_WATER
}

/// Replaces `own` by a newer observation of another value. An equal value is not adopted: it may be a copy of this
/// node's own observation, which looks newer because it did not age in transit.
fn adopt_if_newer<T: Copy + PartialEq>(own: &mut Option<Observed<T>>, other: Option<Observed<T>>) {
    let Some(other) = other else { return };
    if own.is_none_or(|own| other.age_ms < own.age_ms && other.value != own.value) {
        *own = Some(other);
    }
}
