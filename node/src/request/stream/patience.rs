//! The timeouts of a response in progress: the rule's deadline for the whole exchange, and its idle timeout.
//!
//! The timer is created on the first wait and reset only when it fires too early. So a chunk costs one clock read and
//! no timer update.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::time::Sleep;

/// A deadline and an idle timeout that share one timer.
pub(crate) struct Patience {
    deadline: Option<Instant>,
    idle: Option<Duration>,
    heard_at: Instant,
    /// Allocated only if there is a timeout. It never fires after `expires_at`, which only moves forward.
    alarm: Option<Pin<Box<Sleep>>>,
}

impl Patience {
    /// Starts at `now`. Without `deadline` and `idle`, it never expires.
    pub(in crate::request) fn new(deadline: Option<Instant>, idle: Option<Duration>, now: Instant) -> Self {
        Self { deadline, idle, heard_at: now, alarm: None }
    }

    /// Restarts the idle timeout.
    pub(in crate::request) fn heard(&mut self, now: Instant) {
        self.heard_at = now;
    }

    /// Whether a timeout has expired. Check this after each chunk, because the timer is only polled while the upstream
    /// is idle.
    pub(in crate::request) fn is_over(&self, now: Instant) -> bool {
        self.end().is_some_and(|end| end <= now)
    }

    /// Ready when a timeout has expired.
    pub(in crate::request) fn poll_over(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(end) = self.end() else {
            return Poll::Pending;
        };
        let end = tokio::time::Instant::from_std(end);
        let alarm = self.alarm.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(end)));
        loop {
            ready!(alarm.as_mut().poll(context));
            if alarm.deadline() >= end {
                return Poll::Ready(());
            }
            alarm.as_mut().reset(end);
        }
    }

    fn end(&self) -> Option<Instant> {
        let silent = self.idle.map(|idle| self.heard_at + idle);
        [self.deadline, silent].into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_timeout_applies() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let idle = Duration::from_millis(100);
        #[rustfmt::skip]
        let cases = [
            // deadline       idle        heard  now   over   why
            (None,            None,        0, 9_999, false, "no limit"),
            (Some(at(500)),   None,        0,   499, false, "not yet"),
            (Some(at(500)),   None,      500,   500, true,  "activity does not extend the deadline"),
            (None,            Some(idle), 50,   149, false, "not idle for long enough"),
            (None,            Some(idle), 50,   150, true,  "idle for too long"),
            (Some(at(500)),   Some(idle), 50,   150, true,  "the idle timeout comes first"),
            (Some(at(500)),   Some(idle), 450,  500, true,  "the deadline comes first"),
        ];
        for (deadline, idle, heard, now, over, why) in cases {
            let mut patience = Patience::new(deadline, idle, start);
            patience.heard(at(heard));
            assert_eq!(patience.is_over(at(now)), over, "{why}");
        }
    }

    /// A timer that was set before the latest activity must not cause a timeout.
    #[tokio::test]
    async fn an_early_timer_is_reset() {
        let idle = Duration::from_millis(30);
        let mut patience = Patience::new(None, Some(idle), Instant::now());
        let over = std::future::poll_fn(|context| {
            Poll::Ready(patience.poll_over(context).is_ready()) // Starts the timer.
        });
        assert!(!over.await);
        let last_word = Instant::now() + Duration::from_millis(60);
        patience.heard(last_word);
        std::future::poll_fn(|context| patience.poll_over(context)).await;
        assert!(Instant::now() >= last_word + idle);
    }
}
