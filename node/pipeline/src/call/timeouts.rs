//! The timeouts of a response in progress: the rule's deadline for the whole exchange, and its idle timeout.
//!
//! The timer is created on the first wait and reset only when it fires too early. So a chunk costs one clock read and
//! no timer update.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::time::Sleep;

/// A deadline and an idle timeout that share one timer.
pub(crate) struct Timeouts {
    deadline: Option<Instant>,
    idle: Option<Duration>,
    last_activity: Instant,
    /// Allocated only if there is a timeout. It never fires after `expires_at`, which only moves forward.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Timeouts {
    /// Starts at `now`. Without `deadline` and `idle`, it never expires.
    pub(crate) fn new(deadline: Option<Instant>, idle: Option<Duration>, now: Instant) -> Self {
        Self { deadline, idle, last_activity: now, timer: None }
    }

    /// Restarts the idle timeout.
    pub(crate) fn record_activity(&mut self, now: Instant) {
        self.last_activity = now;
    }

    /// Whether a timeout has expired. Check this after each chunk, because the timer is only polled while the upstream
    /// is idle.
    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.expires_at().is_some_and(|expires_at| expires_at <= now)
    }

    /// Ready when a timeout has expired.
    pub(crate) fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(expires_at) = self.expires_at() else {
            return Poll::Pending;
        };
        let expires_at = tokio::time::Instant::from_std(expires_at);
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(expires_at)));
        loop {
            ready!(timer.as_mut().poll(cx));
            if timer.deadline() >= expires_at {
                return Poll::Ready(());
            }
            timer.as_mut().reset(expires_at);
        }
    }

    fn expires_at(&self) -> Option<Instant> {
        let idle_deadline = self.idle.map(|idle| self.last_activity + idle);
        [self.deadline, idle_deadline].into_iter().flatten().min()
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
        for (deadline, idle, activity, now, expired, why) in cases {
            let mut timeouts = Timeouts::new(deadline, idle, start);
            timeouts.record_activity(at(activity));
            assert_eq!(timeouts.is_expired(at(now)), expired, "{why}");
        }
    }

    /// A timer that was set before the latest activity must not cause a timeout.
    #[tokio::test]
    async fn an_early_timer_is_reset() {
        let idle = Duration::from_millis(30);
        let mut timeouts = Timeouts::new(None, Some(idle), Instant::now());
        let expired = std::future::poll_fn(|cx| {
            Poll::Ready(timeouts.poll_expired(cx).is_ready()) // Starts the timer.
        });
        assert!(!expired.await);
        let last_activity = Instant::now() + Duration::from_millis(60);
        timeouts.record_activity(last_activity);
        std::future::poll_fn(|cx| timeouts.poll_expired(cx)).await;
        assert!(Instant::now() >= last_activity + idle);
    }
}
