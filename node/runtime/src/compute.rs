//! Runs CPU-bound work away from the workers, on a bounded number of threads. A burst of requests would otherwise start
//! hundreds of threads, each with its own memory, and leave the workers no CPU time.
//!
//! Short and long jobs have separate lanes, so that a short one never waits for a long one. A lane has two threads per
//! core, and one `Owner` gets at most half of them. Each owner's backlog waits in a queue of its own, so it does not
//! delay other owners.
//!
//! The work may borrow from its task, because the whole task moves to the other thread and back:
//!
//! ```text
//! worker:   movable(task) … run(work) ─┐            ┌─▶ … the task continues
//! compute:                             └─▶ work() ──┘
//! ```

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::task::spawn_blocking;

use crate::workers::cores;

/// A job is short if it takes at most this many times as long as one that may run on a worker.
const SHORT_FACTOR: usize = 16;

thread_local! {
    static PLACE: Cell<Place> = const { Cell::new(Place::Fixed) };
}

/// Where the task that this thread is polling runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// The task is not [`movable`].
    Fixed,
    Worker,
    /// The task is on its worker, and wants its next poll to be on a compute thread.
    Leaving,
    Compute,
}

/// Identifies whose work it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner(pub usize);

/// How much time work takes for each byte of its input.
#[derive(Clone, Copy, Debug)]
pub enum Effort {
    /// Searches, copies or hashes the bytes.
    Skim,
    /// Decodes JSON, and perhaps encodes it again.
    Parse,
    /// Runs detectors over text.
    Scan,
}

impl Effort {
    /// Whether the work takes at most about a millisecond, so that it may run on a worker.
    pub const fn is_quick(self, bytes: usize) -> bool {
        let max_kib = match self {
            Self::Skim => 512,
            Self::Parse => 96,
            Self::Scan => 8,
        };
        bytes <= max_kib * 1024
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Short,
    Long,
}

impl Lane {
    fn of(effort: Effort, bytes: usize) -> Self {
        if effort.is_quick(bytes / SHORT_FACTOR) { Self::Short } else { Self::Long }
    }

    fn threads(self) -> &'static Semaphore {
        static SHORT: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(2 * cores()));
        static LONG: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(2 * cores()));
        match self {
            Self::Short => &SHORT,
            Self::Long => &LONG,
        }
    }
}

/// The permits for using a compute thread. The task returns to its worker when it next yields.
pub struct ComputePermit {
    _thread: SemaphorePermit<'static>,
    _share: OwnedSemaphorePermit,
    _job: Job,
}

impl Owner {
    /// Runs `work`, which reads `bytes`: at once if that is quick, and otherwise on a compute thread.
    pub async fn run_sized<T>(self, effort: Effort, bytes: usize, work: impl FnOnce() -> T) -> T {
        if effort.is_quick(bytes) {
            work()
        } else {
            Box::pin(self.run_in(Lane::of(effort, bytes), work)).await
        }
    }

    /// Runs long `work` on a compute thread. The current task must be [`movable`]; any other task runs the work itself.
    pub async fn run<T>(self, work: impl FnOnce() -> T) -> T {
        self.run_in(Lane::Long, work).await
    }

    /// Moves the task to a compute thread, for a `poll` function that cannot lend its state to a closure.
    pub async fn permit(self, effort: Effort, bytes: usize) -> ComputePermit {
        self.permit_in(Lane::of(effort, bytes)).await
    }

    async fn run_in<T>(self, lane: Lane, work: impl FnOnce() -> T) -> T {
        let permit = self.permit_in(lane).await;
        let output = work();
        drop(permit);
        poll_fn(return_to_worker).await;
        output
    }

    async fn permit_in(self, lane: Lane) -> ComputePermit {
        let (job, queue) = Job::register((self, lane));
        let share = queue.acquire_owned().await.expect("a queue is never closed");
        let thread = lane.threads().acquire().await.expect("a lane is never closed");
        poll_fn(leave_worker).await;
        ComputePermit { _thread: thread, _share: share, _job: job }
    }
}

/// The number of jobs that are running or waiting.
pub fn jobs() -> usize {
    backlogs().values().map(|backlog| backlog.jobs).sum()
}

/// Wraps the whole of a task, so that it can use [`Owner::run`].
pub fn movable<F>(task: F) -> impl Future<Output = F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut task = Box::pin(task);
    async move {
        loop {
            let on_worker = poll_fn(|cx| match poll_at(Place::Worker, task.as_mut(), cx) {
                (Poll::Ready(output), _) => Poll::Ready(WorkerExit::Finished(output)),
                (Poll::Pending, Place::Leaving) => Poll::Ready(WorkerExit::Moving(cx.waker().clone())),
                (Poll::Pending, _) => Poll::Pending,
            });
            let waker = match on_worker.await {
                WorkerExit::Finished(output) => return output,
                WorkerExit::Moving(waker) => waker,
            };
            // The task is polled once on a compute thread, and then returns to its worker.
            let on_compute_thread = spawn_blocking(move || {
                let (poll, _) = poll_at(Place::Compute, task.as_mut(), &mut Context::from_waker(&waker));
                (poll, task)
            });
            task = match on_compute_thread.await {
                Ok((Poll::Ready(output), _)) => return output,
                Ok((Poll::Pending, task)) => task,
                Err(error) => match error.try_into_panic() {
                    Ok(panic) => std::panic::resume_unwind(panic),
                    // The runtime is shutting down, and is about to drop this future.
                    Err(_cancelled) => std::future::pending().await,
                },
            };
        }
    }
}

/// Why a task stops running on its worker.
enum WorkerExit<T> {
    Finished(T),
    /// The task wants its next poll on a compute thread, with this waker.
    Moving(Waker),
}

/// Polls a task with `PLACE` set to `place`. Also returns `PLACE` after the poll, which the task sets to `Leaving` to
/// ask for a compute thread.
fn poll_at<F: Future>(place: Place, task: Pin<&mut F>, cx: &mut Context<'_>) -> (Poll<F::Output>, Place) {
    /// Resets the place, also after a panic.
    struct Reset;
    impl Drop for Reset {
        fn drop(&mut self) {
            PLACE.set(Place::Fixed);
        }
    }

    let _reset = Reset;
    PLACE.set(place);
    let poll = task.poll(cx);
    (poll, PLACE.get())
}

/// Asks [`movable`] to move the task, and is ready once it is on a compute thread. A fixed task continues at once.
fn leave_worker(cx: &mut Context<'_>) -> Poll<()> {
    if matches!(PLACE.get(), Place::Fixed | Place::Compute) {
        return Poll::Ready(());
    }
    PLACE.set(Place::Leaving);
    // Some combinators poll only the futures that have been woken.
    cx.waker().wake_by_ref();
    Poll::Pending
}

/// Yields if the task is on a compute thread, so that [`movable`] polls it on its worker again.
fn return_to_worker(cx: &mut Context<'_>) -> Poll<()> {
    if PLACE.get() != Place::Compute {
        return Poll::Ready(());
    }
    cx.waker().wake_by_ref();
    Poll::Pending
}

type QueueId = (Owner, Lane);

/// The state of an owner that has queued or running jobs.
struct Backlog {
    /// Limits the owner to its half of the lane's threads.
    queue: Arc<Semaphore>,
    jobs: usize,
}

/// Counts one job in its owner's `Backlog`, which is removed when the last job is dropped.
struct Job {
    queue: QueueId,
}

impl Job {
    fn register(queue: QueueId) -> (Self, Arc<Semaphore>) {
        let mut backlogs = backlogs();
        let new = || Backlog { queue: Arc::new(Semaphore::new(cores())), jobs: 0 };
        let backlog = backlogs.entry(queue).or_insert_with(new);
        backlog.jobs += 1;
        (Self { queue }, Arc::clone(&backlog.queue))
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let mut backlogs = backlogs();
        let Some(backlog) = backlogs.get_mut(&self.queue) else { return };
        backlog.jobs -= 1;
        if backlog.jobs == 0 {
            backlogs.remove(&self.queue);
        }
    }
}

fn backlogs() -> MutexGuard<'static, BTreeMap<QueueId, Backlog>> {
    static BACKLOGS: Mutex<BTreeMap<QueueId, Backlog>> = Mutex::new(BTreeMap::new());
    BACKLOGS.lock()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::thread;
    use std::time::Duration;

    use tokio::sync::RwLock;
    use tokio::task::{JoinSet, yield_now};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn only_long_work_leaves_the_thread_and_the_task_returns() {
        let home = thread::current().id();
        let task = movable(async move {
            let mut places = Vec::new();
            for bytes in [1 << 10, 1 << 20] {
                let work = || places.push(thread::current().id() == home);
                Owner(0).run_sized(Effort::Scan, bytes, work).await;
                places.push(thread::current().id() == home);
            }
            places
        });
        assert_eq!(task.await, [true, true, false, true]);
    }

    #[tokio::test]
    async fn a_panic_in_the_work_ends_its_task() {
        let task = tokio::spawn(movable(Owner(0).run(|| assert_eq!(cores(), 0))));
        assert!(task.await.unwrap_err().is_panic());
    }

    #[tokio::test]
    async fn a_burst_of_computations_waits_for_permits() {
        static RUNNING: AtomicUsize = AtomicUsize::new(0);
        let work = || {
            let running = RUNNING.fetch_add(1, Ordering::SeqCst) + 1;
            thread::sleep(Duration::from_millis(5));
            RUNNING.fetch_sub(1, Ordering::SeqCst);
            running
        };
        let burst: JoinSet<_> = (0..20 * cores()).map(|owner| movable(Owner(owner).run(work))).collect();
        let counts: Vec<usize> = burst.join_all().await;
        assert!(counts.iter().all(|running| *running <= 2 * cores()), "{counts:?}");
    }

    #[tokio::test]
    async fn the_backlog_of_one_owner_does_not_block_another() {
        const ALICE: Owner = Owner(usize::MAX);
        const BOB: Owner = Owner(usize::MAX - 1);
        static GATE: RwLock<()> = RwLock::const_new(());
        let closed = GATE.write().await;
        let backlog: JoinSet<_> =
            (0..4 * cores()).map(|_| movable(ALICE.run(|| drop(GATE.blocking_read())))).collect();
        while backlogs().get(&(ALICE, Lane::Long)).is_none_or(|alice| alice.jobs < backlog.len()) {
            yield_now().await;
        }
        assert!(jobs() >= backlog.len());
        timeout(Duration::from_secs(30), movable(BOB.run(|| ()))).await.expect("bob gets a thread");
        drop(closed);
        backlog.join_all().await;
        assert!(!backlogs().contains_key(&(ALICE, Lane::Long)));
    }

    #[tokio::test]
    async fn a_short_job_does_not_wait_for_long_ones() {
        static GATE: RwLock<()> = RwLock::const_new(());
        let closed = GATE.write().await;
        let long_job = |owner| movable(Owner(owner).run(|| drop(GATE.blocking_read())));
        let long_jobs: JoinSet<_> = (0..2 * cores()).map(long_job).collect();
        while Lane::Long.threads().available_permits() > 0 {
            yield_now().await;
        }
        let short_job = movable(Owner(0).run_sized(Effort::Scan, 20_000, || ()));
        timeout(Duration::from_secs(30), short_job).await.expect("the short job gets a thread");
        drop(closed);
        long_jobs.join_all().await;
    }
}
