//! Decides when a provider's 429 responses mean that a rate limit is reached, and how long to pause that limit. A queue
//! can send to several limits, and a 429 pauses only the limit that refused the request.
//!
//! Providers also refuse single requests because of a burst or of brief contention. So a limit counts as reached only
//! if the response says that nothing is left of it, or if much of the recent traffic was refused. After any other 429,
//! only the refused request waits.
//!
//! Frequent refusals can still be chance, so the first pause is short. The first request after a pause is the *probe*.
//! Each refused probe doubles the backoff. Once the backoff is at its max, the provider's stated wait is used in full.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::MINUTE_MS;
use crate::time::NodeTime;

/// The share of refusals is an average over about this many requests.
/// Larger: a reached limit is noticed late. Smaller: a few 429s look like one.
const RECENT_REQUESTS: f64 = 30.0;
/// A limit is reached if this share of the recent requests was refused. Retries raise the share far above the excess.
/// Larger: requests keep meeting 429s. Smaller: stray 429s lower the rate.
const REACHED_SHARE: f64 = 0.4;
/// Fewer refusals than this say nothing about the size of a limit.
/// Larger: a limit is learned late. Smaller: a wrong one is learned.
const MIN_TELLING_REFUSALS: f64 = 4.0;
/// The wait after a 429 that states none, and the length of a limit's first pause.
/// Larger: a stray 429 stalls the queue. Smaller: the next request meets the same 429.
const MIN_BACKOFF_MS: u64 = 250;
/// The wait after repeated 429s that state none.
/// Larger: capacity idles after the limit has reset. Smaller: a limit counts as reached too soon.
const MAX_BACKOFF_MS: u64 = 4_000;
/// Clients choose model names, so the number of limits that a queue tracks is bounded.
const MAX_LIMITS: usize = 256;

/// Identifies a provider's limit for one backend, model and service tier. The ID is the same on all nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LimitId(pub u64);

/// A 429 that is not about the request's size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Throttle {
    /// The wait that the provider states.
    pub wait_ms: Option<u64>,
    /// Whether the response says that nothing is left of a limit.
    pub is_used_up: bool,
    /// Whether the response says that the provider is busy, which is no limit of the account.
    pub is_contention: bool,
    /// Whether the response names a limit on requests. Otherwise the limit is taken to be on tokens.
    pub is_about_requests: bool,
}

/// What the recent 429s of one limit mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// They may be passing contention.
    Passing,
    /// The limit is reached.
    Reached,
    /// The limit is reached, and enough was refused to estimate its size from what was accepted.
    Exceeded,
}

/// The limits that a queue has recently used.
#[derive(Debug, Default)]
pub(super) struct Throttles {
    limits: BTreeMap<LimitId, Limit>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Limit {
    /// The requests that this node has sent and that were refused. Both decay with each request that is sent.
    sent: f64,
    refused: f64,
    used_at: NodeTime,
    paused_until: NodeTime,
    /// Whether no request has been sent since the last pause.
    is_resuming: bool,
    /// The cap on a pause while it is uncertain that the limit is reached. Each refused probe doubles it.
    backoff_ms: u64,
}

impl Throttle {
    /// How long the refused request waits before it is sent again.
    pub fn delay_ms(self) -> u64 {
        self.wait_ms.unwrap_or(MIN_BACKOFF_MS)
    }
}

impl Throttles {
    /// Records a request, and returns whether it is the first after a pause.
    pub(super) fn record_sent(&mut self, id: LimitId, now: NodeTime) -> bool {
        let Some(limit) = self.entry(id, now) else { return false };
        let decay = 1.0 - 1.0 / RECENT_REQUESTS;
        limit.sent = limit.sent * decay + 1.0;
        limit.refused *= decay;
        limit.used_at = now;
        std::mem::take(&mut limit.is_resuming)
    }

    /// Records a 429, and pauses the limit if it is reached. `is_probe` is what `record_sent` returned for the request.
    pub(super) fn record_throttle(
        &mut self,
        id: LimitId,
        throttle: Throttle,
        is_probe: bool,
        now: NodeTime,
    ) -> Meaning {
        let Some(limit) = self.entry(id, now) else { return Meaning::Passing };
        limit.refused += 1.0;
        let is_frequent = limit.refused >= REACHED_SHARE * limit.sent;
        if !is_frequent && !throttle.is_used_up {
            return Meaning::Passing;
        }

        limit.pause(throttle, is_probe, now);
        let reveals_size = is_frequent && limit.refused >= MIN_TELLING_REFUSALS && !throttle.is_contention;
        if reveals_size { Meaning::Exceeded } else { Meaning::Reached }
    }

    /// How much longer no request may be sent to a limit.
    pub(super) fn pause_ms(&self, id: LimitId, now: NodeTime) -> u64 {
        self.limits.get(&id).map_or(0, |limit| limit.paused_until.since(now))
    }

    /// The running pauses, for a report.
    pub(super) fn pauses(&self, now: NodeTime) -> Vec<(LimitId, u64)> {
        let all = self.limits.iter().map(|(id, limit)| (*id, limit.paused_until.since(now)));
        all.filter(|(_, pause_ms)| *pause_ms > 0).collect()
    }

    /// Adopts the pauses of another node, whose report took at most `max_delay_ms` to arrive.
    pub(super) fn merge(&mut self, pauses: &[(LimitId, u64)], max_delay_ms: u64, now: NodeTime) {
        for &(id, pause_ms) in pauses {
            if let Some(limit) = self.entry(id, now) {
                let ends_at = now.plus(pause_ms.min(MINUTE_MS).saturating_sub(max_delay_ms));
                limit.paused_until = limit.paused_until.max(ends_at);
            }
        }
    }

    /// Whether the queue has sent requests to another limit within the last minute. What is true of one limit then says
    /// nothing about the whole queue.
    pub(super) fn has_other_than(&self, id: LimitId, now: NodeTime) -> bool {
        self.limits.iter().any(|(other, limit)| *other != id && limit.is_in_use(now))
    }

    /// The state of a limit. `None` if too many others are in use.
    fn entry(&mut self, id: LimitId, now: NodeTime) -> Option<&mut Limit> {
        if self.limits.len() >= MAX_LIMITS && !self.limits.contains_key(&id) {
            self.limits.retain(|_, limit| limit.is_in_use(now) || now < limit.paused_until);
            if self.limits.len() >= MAX_LIMITS {
                return None;
            }
        }
        Some(self.limits.entry(id).or_default())
    }
}

impl Limit {
    /// Starts or extends a pause after a 429.
    fn pause(&mut self, throttle: Throttle, is_probe: bool, now: NodeTime) {
        // The backoff grows once per pause, however many running requests get a 429 during it.
        if is_probe {
            self.backoff_ms = (2 * self.backoff_ms).clamp(MIN_BACKOFF_MS, MAX_BACKOFF_MS);
        } else if now >= self.paused_until {
            self.backoff_ms = MIN_BACKOFF_MS;
        }
        self.is_resuming = true;

        let is_certainly_reached = throttle.is_used_up || self.backoff_ms == MAX_BACKOFF_MS;
        let max_pause_ms = if is_certainly_reached { MINUTE_MS } else { self.backoff_ms };
        let pause_ms = throttle.wait_ms.unwrap_or(self.backoff_ms).min(max_pause_ms);
        self.paused_until = self.paused_until.max(now.plus(pause_ms));
    }

    fn is_in_use(&self, now: NodeTime) -> bool {
        self.sent > 0.0 && now.since(self.used_at) < MINUTE_MS
    }
}
