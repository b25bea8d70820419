//! An async runtime for openraft with simulated time and seeded randomness, so that a seed repeats a run exactly.
//!
//! Two existing runtimes do not fit. openraft's own `openraft-rt-sim` has no release that compiles with openraft
//! 0.10.2. Tokio's paused clock needs the feature `test-util`, which Cargo would then also enable in the `tollgate`
//! binary. Besides, Tokio's watch channel wakes tasks in random order, so runs on its scheduler would not repeat.

mod executor;
mod time;

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::alias::AsyncRuntimeOf;
use openraft::{AsyncRuntime, Instant as _};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use tokio::sync::oneshot;
use tollgate_cluster::raft::types::Types;

pub(super) use self::time::SimInstant;
use self::time::{Elapsed, Sleep, Timeout};

/// The runtime of a real node. The simulation reuses its channels and mutex, which work without a Tokio runtime.
type Production = AsyncRuntimeOf<Types>;

/// Runs all tasks on the calling thread. Each `block_on` starts with a new clock and drops the tasks that remain.
#[derive(Debug)]
pub struct SimRuntime {
    seed: u64,
}

/// The result of a task. Dropping the handle does not stop the task.
pub struct SimJoinHandle<T>(oneshot::Receiver<Result<T, Panicked>>);

/// A task panicked with this message.
#[derive(Debug, thiserror::Error)]
#[error("a task panicked: {0}")]
pub struct Panicked(String);

impl Panicked {
    /// Extracts the message of a panic, whose payload is a `String` or a `&str`. Any other payload gives no message.
    fn from_payload(payload: &(dyn Any + Send)) -> Self {
        if let Some(message) = payload.downcast_ref::<String>() {
            return Self(message.clone());
        }
        let message = payload.downcast_ref::<&str>().copied().unwrap_or_default();
        Self(message.to_owned())
    }
}

impl SimRuntime {
    pub(super) const fn with_seed(seed: u64) -> Self {
        Self { seed }
    }
}

impl AsyncRuntime for SimRuntime {
    type JoinError = Panicked;
    type JoinHandle<T: Send + 'static> = SimJoinHandle<T>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = Timeout<T>;
    type ThreadLocalRng = SmallRng;
    type Mpsc = <Production as AsyncRuntime>::Mpsc;
    type Watch = <Production as AsyncRuntime>::Watch;
    type Oneshot = <Production as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <Production as AsyncRuntime>::Mutex<T>;

    fn new(_threads: usize) -> Self {
        Self::with_seed(0)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        executor::run(self.seed, future)
    }

    fn spawn<T: Future<Output: Send + 'static> + Send + 'static>(future: T) -> SimJoinHandle<T::Output> {
        let (sender, receiver) = oneshot::channel();
        let task = AssertUnwindSafe(future).catch_unwind().map(|result| {
            let result = result.map_err(|payload| Panicked::from_payload(&*payload));
            // Sending fails if the handle was dropped, in which case nobody wants the result.
            let _detached = sender.send(result);
        });
        executor::spawn(task);
        SimJoinHandle(receiver)
    }

    /// Runs `work` as an ordinary task. The trait's default would start a thread, whose timing no seed controls.
    fn spawn_blocking<F: FnOnce() -> T + Send + 'static, T: Send + 'static>(
        work: F,
    ) -> impl Future<Output = std::io::Result<T>> + Send {
        Self::spawn(async { work() }).map(|result| result.map_err(std::io::Error::other))
    }

    /// Tasks cannot be cancelled, so a panic is the only way for one to fail.
    fn is_panic(_: &Panicked) -> bool {
        true
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::until(SimInstant::now().saturating_add(duration))
    }

    fn sleep_until(deadline: SimInstant) -> Sleep {
        Sleep::until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Timeout::new(future, Self::sleep(duration))
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: SimInstant, future: F) -> Timeout<F> {
        Timeout::new(future, Sleep::until(deadline))
    }

    fn thread_rng() -> SmallRng {
        executor::with(|state| SmallRng::from_rng(&mut state.rng))
    }
}

impl<T> Future for SimJoinHandle<T> {
    type Output = Result<T, Panicked>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map(|sent| sent.expect("a task is dropped only after the run"))
    }
}
