//! Estimates the reasoning tokens that a model generates before its first output. Providers report them only with the
//! final usage, so the model is assumed to generate at its usual rate for the whole time.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// How often the estimate is updated while there is no output.
const LOOK: Duration = Duration::from_millis(250);

/// A time-based estimate of reasoning tokens.
pub(super) struct Thought {
    begun: Instant,
    /// Tokens per second.
    pace: u64,
    tokens: u64,
    alarm: Pin<Box<Sleep>>,
}

impl Thought {
    pub(super) fn begin(pace: u64) -> Self {
        Self { begun: Instant::now(), pace, tokens: 0, alarm: Box::pin(sleep(LOOK)) }
    }

    /// The estimated tokens up to the first output, or up to now if there is none yet.
    pub(super) fn tokens(&mut self, has_spoken: bool) -> u64 {
        if !has_spoken {
            let ms = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
            self.tokens = self.pace.saturating_mul(ms) / 1_000;
        }
        self.tokens
    }

    /// Ready each time the estimate is due for an update.
    pub(super) fn poll_silence(&mut self, context: &mut Context<'_>) -> Poll<()> {
        ready!(self.alarm.as_mut().poll(context));
        self.alarm.as_mut().reset(Instant::now() + LOOK);
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_estimate_grows_until_the_first_output() {
        let mut thought = Thought::begin(100);
        thought.begun -= Duration::from_secs(5);
        let silent = thought.tokens(false);
        assert!((500..600).contains(&silent), "{silent}");
        thought.begun -= Duration::from_secs(5);
        assert_eq!(thought.tokens(true), silent, "later output is counted separately");
    }
}
