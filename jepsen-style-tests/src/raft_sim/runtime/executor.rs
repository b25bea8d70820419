//! A single-threaded executor. When no task is ready, the clock jumps to the next timer.
//!
//! Tasks run in rounds. A round polls the tasks that were woken before it began, in the order in which they were
//! spawned. The executor ignores the order in which they were woken, because Tokio's watch channel wakes tasks in a
//! random order, and a run must depend only on its seed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

/// The task id of the future that `run` awaits.
const MAIN: u64 = 0;

thread_local! {
    static STATE: RefCell<State> = RefCell::new(State::new(0));
}

/// The state of the run on this thread.
pub(super) struct State {
    /// Simulated time since the start of the run.
    pub(super) elapsed: Duration,
    /// The pending timers. A key is the value of `elapsed` at which the timer fires, and a unique id that breaks ties.
    pub(super) timers: BTreeMap<(Duration, u64), Waker>,
    pub(super) rng: SmallRng,
    /// The unfinished tasks by id, except for the main future and the task that is being polled.
    tasks: BTreeMap<u64, (BoxFuture<'static, ()>, Waker)>,
    ready: Ready,
    /// The last id that was given to a task or a timer.
    last_id: u64,
}

/// The ids of the tasks for the next round.
type Ready = Arc<Mutex<BTreeSet<u64>>>;

/// Wakes a task by adding its id to the next round.
struct TaskWaker {
    id: u64,
    ready: Ready,
}

/// Drops the remaining tasks when a run returns or panics.
struct Cleanup;

/// Runs `future` and the tasks that it spawns, until `future` completes. Panics on a deadlock.
pub(super) fn run<T>(seed: u64, future: impl Future<Output = T>) -> T {
    // Each run starts with a new clock and random generator, and discards the state of the thread's previous run.
    drop(STATE.replace(State::new(seed)));
    let _cleanup = Cleanup;
    let mut future = pin!(future);
    let waker = with(|state| state.schedule(MAIN));
    loop {
        let round = with(|state| take(&mut *state.ready.lock()));
        if round.is_empty() {
            // Nothing is ready, so time passes. The tasks whose timers fire make up the next round.
            let due = with(State::advance);
            due.into_iter().for_each(Waker::wake);
        }
        for id in round {
            if id != MAIN {
                poll_task(id);
            } else if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
        }
    }
}

/// Adds a task, which is first polled in the next round.
pub(super) fn spawn(future: impl Future<Output = ()> + Send + 'static) {
    with(|state| {
        let id = state.next_id();
        let waker = state.schedule(id);
        state.tasks.insert(id, (Box::pin(future), waker));
    });
}

/// Runs `change` on this thread's state. `change` must not poll or drop a future, because that would borrow the state a
/// second time and panic.
pub(super) fn with<T>(change: impl FnOnce(&mut State) -> T) -> T {
    STATE.with_borrow_mut(change)
}

/// Polls a task once. The task is taken out of the state meanwhile, so that it can use the state itself.
fn poll_task(id: u64) {
    // A waker can outlive its task, so the task may have finished already.
    let Some((mut future, waker)) = with(|state| state.tasks.remove(&id)) else { return };
    if future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        with(|state| state.tasks.insert(id, (future, waker)));
    }
}

impl State {
    fn new(seed: u64) -> Self {
        Self {
            elapsed: Duration::ZERO,
            timers: BTreeMap::new(),
            rng: SmallRng::seed_from_u64(seed),
            tasks: BTreeMap::new(),
            ready: Ready::default(),
            last_id: MAIN,
        }
    }

    /// A new id for a task or a timer.
    pub(super) const fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Adds a new task to the next round, and returns its waker.
    fn schedule(&self, id: u64) -> Waker {
        let waker = Waker::from(Arc::new(TaskWaker { id, ready: Arc::clone(&self.ready) }));
        waker.wake_by_ref();
        waker
    }

    /// Moves the clock to the next timer. Removes all timers of that moment, and returns their wakers.
    fn advance(&mut self) -> Vec<Waker> {
        let (deadline, _id) =
            *self.timers.keys().next().expect("deadlock: no task is ready and no timer is set");
        self.elapsed = deadline;
        let due = self.timers.extract_if(..=(deadline, u64::MAX), |_, _| true);
        due.map(|(_, waker)| waker).collect()
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.ready.lock().insert(self.id);
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        // A task's destructor may use the state, even to spawn another task. So each task is dropped outside `with`.
        while let Some(task) = with(|state| state.tasks.pop_first()) {
            drop(task);
        }
    }
}
