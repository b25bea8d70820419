//! The tokens that a node has sent within the last minute.

use std::collections::VecDeque;

use super::MINUTE_MS;
use crate::time::NodeTime;

const SLOT_MS: u64 = 1_000;

/// Tokens by the second in which their requests were admitted, oldest first.
#[derive(Debug, Default)]
pub(super) struct Volume(VecDeque<(u64, f64)>);

impl Volume {
    /// `tokens` is negative for a correction.
    pub(super) fn add(&mut self, at: NodeTime, tokens: f64) {
        let slot = at.0 / SLOT_MS;
        if self.0.back().is_none_or(|(last, _)| *last < slot) {
            self.0.retain(|(old, _)| old + MINUTE_MS / SLOT_MS > slot);
            self.0.push_back((slot, tokens));
        } else if let Some((_, sum)) = self.0.iter_mut().rfind(|(known, _)| *known == slot) {
            *sum += tokens;
        }
    }

    pub(super) fn last_minute(&self, now: NodeTime) -> f64 {
        self.0
            .iter()
            .filter(|(slot, _)| slot * SLOT_MS + MINUTE_MS + SLOT_MS / 2 > now.0)
            .map(|(_, sum)| sum)
            .sum()
    }
}
