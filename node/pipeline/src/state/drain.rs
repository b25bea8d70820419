//! The two moments of a node's shutdown that requests react to.
//!
//! ```text
//! SIGTERM ─▶ started ── the drain timeout ──▶ timed_out
//!            queued requests are refused      the other requests end with an error
//! ```
//!
//! Every request waits for these signals, so waiting allocates nothing, and a worker takes only its own lock.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};
use tollgate_runtime::workers;

/// The number of parts of a signal. On a machine with more workers, some of them share one.
const SHARDS: usize = 32;

/// How far a node has got with its shutdown.
#[derive(Default)]
pub struct Drain {
    /// The node accepts no new requests.
    pub started: Signal,
    /// The time for in-flight requests is over.
    pub timed_out: Signal,
}

/// A flag that is set once, and that tasks can wait for.
#[derive(Default)]
pub struct Signal {
    shards: [Arc<Shard>; SHARDS],
}

/// Completes when its signal is set. It may be polled again after that.
pub struct Waiter {
    shard: Arc<Shard>,
    /// Set by the first poll.
    registration: Option<Registration>,
}

/// One worker's copy of a signal. The alignment keeps two workers from sharing a cache line.
#[derive(Default)]
#[repr(align(128))]
struct Shard {
    is_set: AtomicBool,
    wakers: Mutex<Wakers>,
}

#[derive(Default)]
struct Wakers {
    by_key: HashMap<u64, Waker>,
    last_key: u64,
}

/// A waiter's entry in its shard.
struct Registration {
    key: u64,
    waker: Waker,
}

impl Signal {
    /// Sets the signal, and wakes the tasks that wait for it.
    pub fn set(&self) {
        for shard in &self.shards {
            shard.is_set.store(true, Ordering::Release);
            let wakers = std::mem::take(&mut shard.wakers().by_key);
            wakers.into_values().for_each(Waker::wake);
        }
    }

    pub fn is_set(&self) -> bool {
        self.shard().is_set.load(Ordering::Acquire)
    }

    pub fn waiter(&self) -> Waiter {
        Waiter { shard: Arc::clone(self.shard()), registration: None }
    }

    /// Runs `work` until the signal is set, and then returns `None`. If it is set already, `work` is not started.
    /// The caller pins `work`, so that a large future is not copied into this one.
    pub async fn unless_set<F: Future + Unpin>(&self, mut work: F) -> Option<F::Output> {
        if self.is_set() {
            return None;
        }
        let mut waiter = self.waiter();
        // `work` is polled first, so that it can react to the signal in its own way.
        poll_fn(|cx| match Pin::new(&mut work).poll(cx) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => waiter.poll_set(cx).map(|()| None),
        })
        .await
    }

    fn shard(&self) -> &Arc<Shard> {
        &self.shards[workers::index() % SHARDS]
    }
}

impl Waiter {
    /// Ready if the signal is set. Otherwise the task is woken when it is.
    pub fn poll_set(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.registration.as_ref().is_some_and(|known| known.waker.will_wake(cx.waker())) {
            self.register(cx.waker());
        }
        // The flag is read after the waker is stored, so that a concurrent `set` is not missed.
        if self.shard.is_set.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    }

    fn register(&mut self, waker: &Waker) {
        let mut wakers = self.shard.wakers();
        if let Some(earlier) = &self.registration {
            wakers.by_key.remove(&earlier.key);
        }
        wakers.last_key += 1;
        let key = wakers.last_key;
        wakers.by_key.insert(key, waker.clone());
        self.registration = Some(Registration { key, waker: waker.clone() });
    }
}

impl Future for Waiter {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.get_mut().poll_set(cx)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        if let Some(registration) = &self.registration {
            self.shard.wakers().by_key.remove(&registration.key);
        }
    }
}

impl Shard {
    fn wakers(&self) -> MutexGuard<'_, Wakers> {
        self.wakers.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Task {
        is_woken: AtomicBool,
    }

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.is_woken.store(true, Ordering::Relaxed);
        }
    }

    fn poll_in(task: &Arc<Task>, waiter: &mut Waiter) -> Poll<()> {
        waiter.poll_set(&mut Context::from_waker(&Waker::from(Arc::clone(task))))
    }

    #[test]
    fn only_the_latest_task_of_a_live_waiter_is_woken() {
        let signal = Signal::default();
        let tasks: [Arc<Task>; 3] = Default::default();
        let mut moved = signal.waiter();
        assert!(poll_in(&tasks[0], &mut moved).is_pending());
        assert!(poll_in(&tasks[1], &mut moved).is_pending());
        let mut dropped = signal.waiter();
        assert!(poll_in(&tasks[2], &mut dropped).is_pending());
        drop(dropped);

        signal.set();
        assert_eq!(tasks.each_ref().map(|task| task.is_woken.load(Ordering::Relaxed)), [false, true, false]);
        assert!(poll_in(&tasks[1], &mut moved).is_ready());
    }

    #[tokio::test]
    async fn work_ends_with_the_signal_and_does_not_start_after_it() {
        let signal = Signal::default();
        assert_eq!(signal.unless_set(ready(1)).await, Some(1));
        let (interrupted, ()) = tokio::join!(signal.unless_set(pending::<u8>()), async { signal.set() });
        assert_eq!(interrupted, None);
        assert_eq!(signal.unless_set(ready(1)).await, None);
    }
}
