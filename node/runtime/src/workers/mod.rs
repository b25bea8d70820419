//! Worker threads, each with its own single-threaded runtime. A client connection and the upstream connections that it
//! uses stay on one worker. This avoids cross-core wakeups, which cost more than the rest of a small request.
//!
//! All connections of a worker wait while one of them blocks or computes. Long computations therefore go through
//! [`crate::compute`], and writes to a file through [`run_between_tasks`]. [`WorkerStatus`] shows whether that works.

mod blocking;
mod monitor;

use std::cell::Cell;
use std::io;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::sync::watch;

pub use blocking::{NotAWorker, run_between_tasks};
use monitor::Monitor;
pub use monitor::WorkerStatus;

thread_local! {
    static INDEX: Cell<usize> = const { Cell::new(0) };
    static IS_HELPER: Cell<bool> = const { Cell::new(false) };
}

/// Cost expressions are evaluated recursively on workers. The deepest accepted expression uses half of this stack in a
/// debug build.
const STACK_BYTES: usize = 8 * 1024 * 1024;

/// The workers of this node.
#[derive(Clone)]
pub struct Workers {
    all: Arc<[Worker]>,
    next_index: Arc<AtomicUsize>,
    stop: Arc<watch::Sender<bool>>,
    threads: Arc<Mutex<Vec<JoinHandle<()>>>>,
}

struct Worker {
    runtime: Handle,
    monitor: Arc<Monitor>,
}

impl Workers {
    /// Starts `count` worker threads. The runtime of `watcher` measures whether they respond.
    pub fn start(count: usize, watcher: &Handle) -> io::Result<Self> {
        let (stop, stopped) = watch::channel(false);
        let mut workers = Vec::with_capacity(count);
        let mut threads = Vec::with_capacity(count);
        for index in 0..count {
            let runtime = Builder::new_current_thread()
                .enable_all()
                .thread_name("compute")
                .thread_stack_size(STACK_BYTES)
                .on_thread_start(move || {
                    become_helper(index);
                    lower_priority();
                })
                .build()?;
            let monitor = Arc::new(Monitor::default());
            watcher.spawn(Arc::clone(&monitor).watch(index, runtime.handle().clone()));
            workers.push(Worker { runtime: runtime.handle().clone(), monitor });

            let stopped = stopped.clone();
            let thread = std::thread::Builder::new().name(format!("worker-{index}")).stack_size(STACK_BYTES);
            threads.push(thread.spawn(move || {
                INDEX.set(index);
                blocking::run(&runtime, stopped);
            })?);
        }
        Ok(Self {
            all: workers.into(),
            next_index: Arc::default(),
            stop: Arc::new(stop),
            threads: Arc::new(Mutex::new(threads)),
        })
    }

    /// Stops all workers and joins their threads. In-flight requests are dropped, which settles their reservations.
    pub fn stop(&self) {
        let _sent = self.stop.send(true);
        let mut threads = self.threads.lock();
        for (thread, worker) in threads.drain(..).zip(self.all.iter()) {
            // A stuck worker would keep the process from exiting.
            if !worker.monitor.status().is_stuck() {
                let _panic_already_logged = thread.join();
            }
        }
    }

    /// Returns the next worker in round-robin order. One that does not respond is skipped, unless none responds.
    pub fn next(&self) -> &Handle {
        let in_turn = || &self.all[self.next_index.fetch_add(1, Ordering::Relaxed) % self.all.len()];
        let mut candidates = std::iter::repeat_with(in_turn).take(self.all.len());
        let responding = candidates.find(|worker| worker.monitor.is_responding());
        &responding.unwrap_or_else(in_turn).runtime
    }

    /// The status of each worker, in the order of their indexes.
    pub fn statuses(&self) -> impl Iterator<Item = WorkerStatus> {
        self.all.iter().map(|worker| worker.monitor.status())
    }
}

/// The number of cores that this process may use.
pub fn cores() -> usize {
    static CORES: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZeroUsize::get));
    *CORES
}

/// Returns the index of the worker that the current thread belongs to, or 0 on other threads.
pub fn index() -> usize {
    INDEX.get()
}

/// Whether the current thread runs a worker's tasks only for a short time, and then ends.
pub fn is_helper() -> bool {
    IS_HELPER.get()
}

fn become_helper(index: usize) {
    INDEX.set(index);
    IS_HELPER.set(true);
}

/// Lets the workers go first when the current thread competes with them. It gets a third of a worker's share of a core.
#[cfg(target_os = "linux")]
fn lower_priority() {
    use rustix::process::{getpid, getpriority_process, setpriority_process};

    const NICE_INCREMENT: i32 = 5;
    // On Linux, each thread has its own nice value (setpriority(2), "Bugs"). The process ID names the main thread.
    if let Ok(of_main_thread) = getpriority_process(Some(getpid())) {
        let _keeps_its_priority_if_refused = setpriority_process(None, of_main_thread + NICE_INCREMENT);
    }
}

/// On other systems, the priority is that of the whole process.
#[cfg(not(target_os = "linux"))]
const fn lower_priority() {}

/// One value for each core, so that workers do not share a lock or a cache line. If there are more workers than cores,
/// some of them share a value.
#[derive(Debug)]
pub struct PerWorker<T>(Box<[Aligned<T>]>);

#[derive(Debug, Default)]
#[repr(align(128))]
struct Aligned<T>(T);

impl<T: Default> Default for PerWorker<T> {
    fn default() -> Self {
        Self((0..cores()).map(|_| Aligned::default()).collect())
    }
}

impl<T> PerWorker<T> {
    /// The value of the current thread's worker.
    pub fn local(&self) -> &T {
        let Aligned(value) = &self.0[index() % self.0.len()];
        value
    }

    /// All values, always in the same order.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|Aligned(value)| value)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::compute::{Owner, movable};

    #[tokio::test]
    async fn a_compute_thread_has_a_lower_priority_than_its_worker() {
        const LOWEST: i32 = 19;
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let workers = Workers::start(1, &Handle::current()).unwrap();
        let task = movable(async move { [Owner(0).run(nice).await, nice()] });
        assert_eq!(workers.next().spawn(task).await.unwrap(), [LOWEST.min(nice() + 5), nice()]);
    }
}
