//! Output timing of a response: time to first token and time per token.

use std::time::{Duration, Instant};

/// The arrival times of the first and the latest output.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    first: Option<Instant>,
    last: Option<Instant>,
}

impl Pace {
    /// Records that output arrived at `now`.
    pub(crate) fn record(&mut self, now: Instant) {
        self.first.get_or_insert(now);
        self.last = Some(now);
    }

    /// The time from `started` to the first output.
    pub(crate) fn to_first(self, started: Instant) -> Option<Duration> {
        self.first.map(|first| first.saturating_duration_since(started))
    }

    /// The average time per output token after the first.
    pub(crate) fn per_token(self, output_tokens: u64) -> Option<Duration> {
        let span = self.last?.saturating_duration_since(self.first?);
        let rest = u32::try_from(output_tokens.checked_sub(1)?).ok().filter(|rest| *rest > 0)?;
        Some(span / rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pace_is_measured_between_tokens() {
        let start = Instant::now();
        let at = |ms| Some(start + Duration::from_millis(ms));
        let pace = Pace { first: at(100), last: at(500) };
        assert_eq!(pace.to_first(start), Some(Duration::from_millis(100)));
        assert_eq!(pace.per_token(5), Some(Duration::from_millis(100)), "four gaps in 400 ms");
        assert_eq!(pace.per_token(1), None, "one token has no gap");
        assert_eq!(Pace::default().per_token(5), None);
    }
}
