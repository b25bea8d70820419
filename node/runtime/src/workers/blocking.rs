//! Lets a worker write to a file without the risk that its connections wait for the disk.
//!
//! A write to the page cache takes a few microseconds, which is far less than waking another thread and being woken by
//! it. But any write can block. So the worker's thread leaves its runtime and runs the *job* itself, while a *standby*
//! thread watches. If the job takes long, a further thread runs the worker's tasks until the job ends. Go's scheduler
//! treats system calls in the same way.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::sync::{Notify, watch};

use super::{STACK_BYTES, become_helper, index};

/// A job holds up its worker's tasks for at most twice this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Work that may block. It adds the tasks that wait for it to the list.
type Job = Box<dyn FnOnce(&mut Vec<Waker>)>;

thread_local! {
    /// `None` on all threads but a worker's own.
    static QUEUE: RefCell<Option<Queue>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Queue {
    jobs: Vec<Job>,
    /// Wakes the `block_on` in `run`, so that the thread leaves its runtime and runs the jobs.
    waker: Option<Waker>,
}

/// The current thread is not a worker's own.
#[derive(Debug)]
pub struct NotAWorker;

/// What a worker's thread shares with its standby thread.
#[derive(Default)]
struct Progress {
    /// Increases when the thread leaves its runtime and when it returns, so it is odd while jobs run.
    phase: AtomicU64,
    /// Notified when the thread has finished its jobs, so that the thread which took over its tasks can end.
    returned: Notify,
    is_stopped: AtomicBool,
}

/// Runs `job` on the current worker's thread, after the tasks that are ready now. The job is for a system call that
/// usually returns at once. The tasks that it adds to its argument are woken afterwards.
pub fn run_between_tasks(job: impl FnOnce(&mut Vec<Waker>) + 'static) -> Result<(), NotAWorker> {
    QUEUE.with_borrow_mut(|queue| {
        let queue = queue.as_mut().ok_or(NotAWorker)?;
        queue.jobs.push(Box::new(job));
        if let Some(waker) = queue.waker.take() {
            waker.wake();
        }
        Ok(())
    })
}

/// Runs a worker's tasks and jobs on the current thread, until `stopped` is true.
pub(super) fn run(runtime: &Runtime, mut stopped: watch::Receiver<bool>) {
    let progress = Progress::default();
    let worker = index();
    thread::scope(|scope| {
        let standby = thread::Builder::new().name(format!("standby-{worker}"));
        let Ok(standby) = standby.spawn_scoped(scope, || progress.stand_by(runtime, worker)) else {
            // Without a queue, the thread refuses all jobs.
            let _stopped_or_closed = runtime.block_on(stopped.wait_for(|stopped| *stopped));
            return;
        };
        QUEUE.set(Some(Queue::default()));

        let mut stop = pin!(stopped.wait_for(|stopped| *stopped));
        let mut jobs = Vec::new();
        let mut woken: Vec<Waker> = Vec::new();
        let mut is_stopping = false;
        while !is_stopping {
            is_stopping = runtime.block_on(poll_fn(|cx| {
                // Inside the runtime, waking a task needs no system call.
                woken.drain(..).for_each(Waker::wake);
                if stop.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(true);
                }
                poll_jobs(cx, &mut jobs).map(|()| false)
            }));
            if is_stopping {
                // Later jobs are refused, such as those of the requests that are dropped with the runtime.
                jobs = QUEUE.take().unwrap_or_default().jobs;
            }
            // Run the jobs outside the runtime. The odd phase tells the standby thread that they are running.
            progress.phase.fetch_add(1, Ordering::SeqCst);
            standby.thread().unpark();
            jobs.drain(..).for_each(|job| job(&mut woken));
            progress.phase.fetch_add(1, Ordering::SeqCst);
            progress.returned.notify_waiters();
        }
        woken.into_iter().for_each(Waker::wake);
        progress.is_stopped.store(true, Ordering::SeqCst);
        standby.thread().unpark();
    });
}

/// Moves the queued jobs into the empty list `jobs`, as soon as there are any.
fn poll_jobs(cx: &Context<'_>, jobs: &mut Vec<Job>) -> Poll<()> {
    QUEUE.with_borrow_mut(|queue| {
        let queue = queue.get_or_insert_default();
        if queue.jobs.is_empty() {
            queue.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        std::mem::swap(&mut queue.jobs, jobs);
        Poll::Ready(())
    })
}

impl Progress {
    /// Watches a worker's jobs. While there are none, this thread does not wake up.
    fn stand_by(&self, runtime: &Runtime, worker: usize) {
        while !self.is_stopped.load(Ordering::SeqCst) {
            let phase = self.phase.load(Ordering::SeqCst);
            thread::sleep(CHECK_INTERVAL);
            if self.phase.load(Ordering::SeqCst) != phase {
                continue;
            }
            // Nothing has changed for a whole interval, so either a job blocks or there are no jobs.
            let is_job_running = !phase.is_multiple_of(2);
            if is_job_running {
                self.take_over(runtime, worker, phase);
            } else {
                thread::park();
            }
        }
    }

    /// Runs the worker's tasks until its thread has left `phase`. This uses a new thread, so that the thread-local
    /// caches that the tasks fill are freed afterwards.
    fn take_over(&self, runtime: &Runtime, worker: usize, phase: u64) {
        let run_tasks = || {
            become_helper(worker);
            runtime.block_on(async {
                loop {
                    let returned = self.returned.notified();
                    if self.phase.load(Ordering::SeqCst) != phase {
                        return;
                    }
                    returned.await;
                }
            });
        };
        thread::scope(|scope| {
            let helper = thread::Builder::new().name(format!("relief-{worker}")).stack_size(STACK_BYTES);
            let _tried_again_at_the_next_check = helper.spawn_scoped(scope, run_tasks);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::runtime::Handle;

    use super::super::Workers;
    use super::*;

    fn thread_name() -> String {
        thread::current().name().unwrap().to_owned()
    }

    #[tokio::test]
    async fn tasks_continue_while_a_job_blocks() {
        let workers = Workers::start(1, &Handle::current()).unwrap();
        let (started, has_started) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let job = move |_: &mut Vec<Waker>| {
            started.send(thread_name()).unwrap();
            let _closed = released.recv();
        };
        workers.next().spawn(async { run_between_tasks(job) }).await.unwrap().unwrap();
        assert_eq!(has_started.recv().unwrap(), "worker-0");

        let other = workers.next().spawn(async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            (thread_name(), run_between_tasks(|_| {}).is_ok())
        });
        let other = tokio::time::timeout(Duration::from_secs(30), other).await.expect("the task runs");
        assert_eq!(other.unwrap(), ("relief-0".to_owned(), false));

        drop(release);
        while workers.next().spawn(async { thread_name() }).await.unwrap() != "worker-0" {}
        workers.stop();
    }

    #[test]
    fn other_threads_take_no_jobs() {
        assert!(run_between_tasks(|_| {}).is_err());
    }
}
