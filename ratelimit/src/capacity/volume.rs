//! The requests and tokens that a node has sent within the last minute.
//!
//! When a provider refuses requests, the traffic that it accepted is an estimate of its rate limit. That holds only
//! if the provider was serving throughout the minute, so this is tracked too.

use std::collections::VecDeque;

use super::MINUTE_MS;
use crate::time::NodeTime;
use crate::window::SECOND_MS;

const SECONDS_PER_MINUTE: u64 = MINUTE_MS / SECOND_MS;
/// Traffic is steady once responses have been served for this long.
/// Larger: a limit is learned late. Smaller: a burst is taken for a minute's rate.
const STEADY_FOR_MS: u64 = 50_000;
/// Traffic is steady only if the last response was within this time.
/// Larger: a pause is taken for the limit. Smaller: slow traffic is never steady.
const RECENT_MS: u64 = 3_000;

/// An amount of traffic. In a correction, the numbers can be negative.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sent {
    pub(super) requests: f64,
    pub(super) tokens: f64,
}

/// Traffic by the second in which it was admitted.
#[derive(Debug, Default)]
pub(super) struct Volume {
    /// The seconds in which requests were admitted, oldest first.
    seconds: VecDeque<Second>,
    serving: Option<Serving>,
}

/// A period in which the provider has never gone a minute without serving a response.
#[derive(Clone, Copy, Debug)]
struct Serving {
    first_at: NodeTime,
    last_at: NodeTime,
}

#[derive(Debug)]
struct Second {
    /// The node's time, in whole seconds.
    number: u64,
    sent: Sent,
}

impl Sent {
    fn plus(self, other: Self) -> Self {
        Self { requests: self.requests + other.requests, tokens: self.tokens + other.tokens }
    }
}

impl Volume {
    /// Adds a request that was admitted at `at`, or a correction of one. A correction is ignored if its second has
    /// expired.
    pub(super) fn add(&mut self, at: NodeTime, sent: Sent) {
        let number = at.0 / SECOND_MS;
        let is_new_second = self.seconds.back().is_none_or(|last| last.number < number);
        if is_new_second {
            self.seconds.retain(|old| old.number + SECONDS_PER_MINUTE > number);
            self.seconds.push_back(Second { number, sent });
        } else if let Some(second) = self.seconds.iter_mut().rfind(|second| second.number == number) {
            second.sent = second.sent.plus(sent);
        }
    }

    /// Records that the provider has served a response.
    pub(super) fn record_served(&mut self, now: NodeTime) {
        let running = self.serving.filter(|serving| now.since(serving.last_at) < MINUTE_MS);
        self.serving =
            Some(Serving { first_at: running.map_or(now, |serving| serving.first_at), last_at: now });
    }

    /// Whether the provider has been serving this node for about a minute, and until a moment ago. An outage must not
    /// be taken for a low limit.
    pub(super) fn is_steady(&self, now: NodeTime) -> bool {
        self.serving.is_some_and(|serving| {
            now.since(serving.first_at) >= STEADY_FOR_MS && now.since(serving.last_at) <= RECENT_MS
        })
    }

    /// The traffic of the seconds whose middle is less than a minute ago.
    pub(super) fn last_minute(&self, now: NodeTime) -> Sent {
        let is_recent = |second: &&Second| {
            let middle_ms = second.number * SECOND_MS + SECOND_MS / 2;
            middle_ms + MINUTE_MS > now.0
        };
        self.seconds.iter().filter(is_recent).map(|second| second.sent).fold(Sent::default(), Sent::plus)
    }
}
