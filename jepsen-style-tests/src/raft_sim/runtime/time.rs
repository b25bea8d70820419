//! Instants, sleeps and timeouts on the executor's simulated clock.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::Instant;

use super::executor;

/// The instant at which a run starts. It is not zero, because openraft subtracts timeouts from the current time.
const START: Duration = Duration::from_hours(365 * 24);

/// A moment in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimInstant(Duration);

/// Completes at its deadline.
pub struct Sleep {
    /// The key of its timer in the executor: the deadline, as the time since the start of the run, and a unique id.
    timer: (Duration, u64),
}

/// A future with a deadline. If both are ready, the future wins.
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    deadline: Sleep,
}

/// The deadline of a `Timeout` has passed.
#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub struct Elapsed;

impl SimInstant {
    pub(crate) const fn elapsed_since_start(self) -> Duration {
        self.0.saturating_sub(START)
    }

    pub(super) const fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl Instant for SimInstant {
    fn now() -> Self {
        Self(START + executor::with(|state| state.elapsed))
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for SimInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl Sub<Duration> for SimInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        self.checked_sub(duration).expect("no timeout is longer than `START`")
    }
}

/// Saturates, like the instants of `std` and Tokio.
impl Sub for SimInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sleep {
    pub(super) fn until(deadline: SimInstant) -> Self {
        let id = executor::with(executor::State::next_id);
        Self { timer: (deadline.elapsed_since_start(), id) }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        executor::with(|state| {
            let (deadline, _id) = self.timer;
            if state.elapsed >= deadline {
                return Poll::Ready(());
            }
            state.timers.insert(self.timer, context.waker().clone());
            Poll::Pending
        })
    }
}

/// Cancels the timer, so that the clock does not jump to a deadline that nothing waits for.
impl Drop for Sleep {
    fn drop(&mut self) {
        executor::with(|state| state.timers.remove(&self.timer));
    }
}

impl<F> Timeout<F> {
    pub(super) fn new(future: F, deadline: Sleep) -> Self {
        Self { future: Box::pin(future), deadline }
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.future.poll_unpin(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.deadline.poll_unpin(context).map(|()| Err(Elapsed)),
        }
    }
}
