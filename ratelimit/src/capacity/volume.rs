//! The tokens that a node has sent within the last minute.

use std::collections::VecDeque;

use super::MINUTE_MS;
use crate::time::NodeTime;

const SECOND_MS: u64 = 1_000;
const SECONDS_PER_MINUTE: u64 = MINUTE_MS / SECOND_MS;

/// Tokens by the second in which their requests were admitted.
#[derive(Debug, Default)]
pub(super) struct Volume {
    /// The seconds in which requests were admitted, oldest first.
    seconds: VecDeque<Second>,
}

#[derive(Debug)]
struct Second {
    /// The node's time, in whole seconds.
    number: u64,
    tokens: f64,
}

impl Volume {
    /// Adds the tokens of a request that was admitted at `at`. `tokens` is negative for a correction, which is ignored
    /// if its second has expired.
    pub(super) fn add(&mut self, at: NodeTime, tokens: f64) {
        let number = at.0 / SECOND_MS;
        let is_new_second = self.seconds.back().is_none_or(|last| last.number < number);
        if is_new_second {
            self.seconds.retain(|old| old.number + SECONDS_PER_MINUTE > number);
            self.seconds.push_back(Second { number, tokens });
        } else if let Some(second) = self.seconds.iter_mut().rfind(|second| second.number == number) {
            second.tokens += tokens;
        }
    }

    /// The tokens of the seconds whose middle is less than a minute ago.
    pub(super) fn last_minute(&self, now: NodeTime) -> f64 {
        let is_recent = |second: &&Second| {
            let middle_ms = second.number * SECOND_MS + SECOND_MS / 2;
            middle_ms + MINUTE_MS > now.0
        };
        self.seconds.iter().filter(is_recent).map(|second| second.tokens).sum()
    }
}
