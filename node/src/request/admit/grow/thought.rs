//! What a model thinks before it says anything: nobody tells how much until the bill comes, so it is taken to write all the while.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// Between two looks at a model that is silent.
const LOOK: Duration = Duration::from_millis(250);

/// See the file's purpose.
pub(super) struct Thought {
    begun: Instant,
    /// Tokens a second.
    pace: u64,
    tokens: u64,
    alarm: Pin<Box<Sleep>>,
}

impl Thought {
    pub(super) fn begin(pace: u64) -> Self {
        Self { begun: Instant::now(), pace, tokens: 0, alarm: Box::pin(sleep(LOOK)) }
    }

    /// Tokens until it spoke, or until now.
    pub(super) fn tokens(&mut self, has_spoken: bool) -> u64 {
        if !has_spoken {
            let ms = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
            self.tokens = self.pace.saturating_mul(ms) / 1_000;
        }
        self.tokens
    }

    /// Ready when it has been silent for some more time.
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
    async fn a_silent_model_is_taken_to_think_until_it_speaks() {
        let mut thought = Thought::begin(100);
        thought.begun -= Duration::from_secs(5);
        let silent = thought.tokens(false);
        assert!((500..600).contains(&silent), "{silent}");
        thought.begun -= Duration::from_secs(5);
        assert_eq!(thought.tokens(true), silent, "what it says is counted");
    }
}
