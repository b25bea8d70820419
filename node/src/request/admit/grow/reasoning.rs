//! Estimates the reasoning tokens that a model generates before its first output. Providers report them only with the
//! final usage, so the model is assumed to generate at its usual rate for the whole time.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// How often the estimate is updated while there is no output.
const UPDATE_INTERVAL: Duration = Duration::from_millis(250);

/// A time-based estimate of reasoning tokens.
pub(super) struct ReasoningEstimate {
    started: Instant,
    /// Tokens per second.
    rate: u64,
    tokens: u64,
    timer: Pin<Box<Sleep>>,
}

impl ReasoningEstimate {
    pub(super) fn start(rate: u64) -> Self {
        Self { started: Instant::now(), rate, tokens: 0, timer: Box::pin(sleep(UPDATE_INTERVAL)) }
    }

    /// The estimated tokens up to the first output, or up to now if there is none yet.
    pub(super) fn tokens(&mut self, has_output: bool) -> u64 {
        if !has_output {
            let ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
            self.tokens = self.rate.saturating_mul(ms) / 1_000;
        }
        self.tokens
    }

    /// Ready each time the estimate is due for an update.
    pub(super) fn poll_tick(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        ready!(self.timer.as_mut().poll(cx));
        self.timer.as_mut().reset(Instant::now() + UPDATE_INTERVAL);
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_estimate_grows_until_the_first_output() {
        let mut estimate = ReasoningEstimate::start(100);
        estimate.started -= Duration::from_secs(5);
        let silent = estimate.tokens(false);
        assert!((500..600).contains(&silent), "{silent}");
        estimate.started -= Duration::from_secs(5);
        assert_eq!(estimate.tokens(true), silent, "later output is counted separately");
    }
}
