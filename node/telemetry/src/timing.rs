//! Output timing of a response: time to first token and time per token.

use std::time::{Duration, Instant};

/// The arrival times of the first and the latest output.
#[derive(Clone, Copy, Debug, Default)]
pub struct OutputTiming {
    first: Option<Instant>,
    last: Option<Instant>,
}

impl OutputTiming {
    /// Records that output arrived at `now`.
    pub fn record(&mut self, now: Instant) {
        self.first.get_or_insert(now);
        self.last = Some(now);
    }

    /// The time from `started` to the first output.
    pub fn time_to_first(self, started: Instant) -> Option<Duration> {
        self.first.map(|first| first.saturating_duration_since(started))
    }

    /// The average time per output token after the first.
    pub(crate) fn time_per_token(self, output_tokens: u64) -> Option<Duration> {
        let elapsed = self.last?.saturating_duration_since(self.first?);
        let gaps = u32::try_from(output_tokens.checked_sub(1)?).ok().filter(|gaps| *gaps > 0)?;
        Some(elapsed / gaps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_per_token_is_measured_between_tokens() {
        let start = Instant::now();
        let at = |ms| Some(start + Duration::from_millis(ms));
        let timing = OutputTiming { first: at(100), last: at(500) };
        assert_eq!(timing.time_to_first(start), Some(Duration::from_millis(100)));
        assert_eq!(timing.time_per_token(5), Some(Duration::from_millis(100)), "four gaps in 400 ms");
        assert_eq!(timing.time_per_token(1), None, "one token has no gap");
        assert_eq!(OutputTiming::default().time_per_token(5), None);
    }
}
