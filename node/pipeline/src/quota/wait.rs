//! The one way to wait for quota that is not available yet: pause, then ask again.

use std::time::{Duration, Instant};

/// A pause is 1/N of the time waited so far, within these limits. Jitter scales it to 50-100%.
const BACKOFF_DIVISOR: u32 = 8;
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// A wait that has begun.
#[derive(Clone, Copy)]
pub(crate) struct Wait {
    started: Instant,
}

impl Wait {
    pub(crate) fn start() -> Self {
        Self { started: Instant::now() }
    }

    pub(crate) const fn since(started: Instant) -> Self {
        Self { started }
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.started.elapsed()
    }

    /// Pauses before the next try. Returns false at once if the wait has lasted for `limit`.
    pub(crate) async fn pause(self, limit: Duration) -> bool {
        let Some(pause) = next_pause(self.started.elapsed(), limit, rand::random()) else { return false };
        Box::pin(tokio::time::sleep(pause)).await;
        true
    }
}

/// The length of the next pause, or `None` if the wait has reached `limit`. `draw` is a random number from 0 to 1.
fn next_pause(waited: Duration, limit: Duration, draw: f64) -> Option<Duration> {
    let left = limit.checked_sub(waited).filter(|left| !left.is_zero())?;
    let pause = (waited / BACKOFF_DIVISOR).clamp(MIN_PAUSE, MAX_PAUSE);
    let jitter = 0.5 + draw / 2.0;
    Some(pause.mul_f64(jitter).min(left))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_with_the_wait_and_end_at_its_limit() {
        #[rustfmt::skip]
        let rows = [
            // waited limit  draw pause      why
            (0,       1_000, 1.0, Some(10),  "the shortest"),
            (800,     1_000, 1.0, Some(100), "an eighth"),
            (800,     1_000, 0.0, Some(50),  "jitter"),
            (8_000,   9_000, 1.0, Some(200), "the longest"),
            (990,     1_000, 1.0, Some(10),  "up to the limit"),
            (1_000,   1_000, 1.0, None,      "over"),
        ];
        for (waited, limit, draw, pause, why) in rows {
            let [waited, limit] = [waited, limit].map(Duration::from_millis);
            assert_eq!(next_pause(waited, limit, draw), pause.map(Duration::from_millis), "{why}");
        }
    }
}
