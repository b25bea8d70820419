//! Measures whether a worker runs its tasks, and how long they wait.
//!
//! Another thread regularly spawns a *ping* on the worker. Tokio takes such a task after at most 31 of the worker's
//! own, however many are ready. So a busy worker *responds* at once, and only a stuck one does not. The ping then
//! yields, which puts it behind all ready tasks. The time until it ends is the worker's *lag*.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::ticks::next_tick;

const PING_INTERVAL: Duration = Duration::from_millis(250);
/// An idle worker has no lag, so it is woken only after this many intervals.
const MAX_IDLE_INTERVALS: u32 = 8;
/// After this time without a response, a worker gets no new connections.
const SKIPPED_AFTER: Duration = Duration::from_secs(1);
/// After this time without a response, the node is not ready.
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// After this time without a response, the node needs a restart.
const DEAD_AFTER: Duration = Duration::from_secs(30);
/// A lag is reported for one to two of these periods, so that a scrape every 15 s sees it.
const PERIOD: Duration = Duration::from_secs(15);

/// How a worker is doing.
#[derive(Clone, Copy, Debug)]
pub struct WorkerStatus {
    /// The longest recent wait of a task that was ready to run.
    pub lag: Duration,
    /// How long the worker has run no task, although one is ready.
    pub silent_for: Duration,
}

/// The measurements of one worker.
#[derive(Default)]
pub(super) struct Monitor {
    /// The intervals for which the current ping has had no response. Unlike a clock, this count stands still while the
    /// whole process is paused.
    missed_intervals: AtomicU32,
    lags: Mutex<Lags>,
}

#[derive(Default)]
struct Lags {
    /// When the ping that has not ended yet was sent.
    pending_since: Option<Instant>,
    this_period: Duration,
    last_period: Duration,
}

impl WorkerStatus {
    /// Whether the worker's clients are not being served.
    pub fn is_stuck(self) -> bool {
        self.silent_for >= STUCK_AFTER
    }

    /// Whether the worker has been stuck for so long that only a restart can be expected to help.
    pub fn is_dead(self) -> bool {
        self.silent_for >= DEAD_AFTER
    }
}

impl Monitor {
    pub(super) fn status(&self) -> WorkerStatus {
        let lags = self.lags();
        let pending = lags.pending_since.map_or_default(|since| since.elapsed());
        let lag = pending.max(lags.this_period).max(lags.last_period);
        WorkerStatus { lag, silent_for: self.silent_for() }
    }

    pub(super) fn is_responding(&self) -> bool {
        self.silent_for() < SKIPPED_AFTER
    }

    /// Pings the worker with this `index` until its runtime has shut down.
    pub(super) async fn watch(self: Arc<Self>, index: usize, worker: Handle) {
        let mut period_started = Instant::now();
        while self.ping(index, &worker).await {
            if period_started.elapsed() >= PERIOD {
                period_started = Instant::now();
                let mut lags = self.lags();
                lags.last_period = std::mem::take(&mut lags.this_period);
            }
            for _ in 0..MAX_IDLE_INTERVALS {
                next_tick(PING_INTERVAL).await;
                // The count is odd while the worker has nothing to do.
                if worker.metrics().worker_park_unpark_count(0).is_multiple_of(2) {
                    break;
                }
            }
        }
    }

    /// Waits for one ping to end. Returns `false` if the worker has stopped.
    async fn ping(self: &Arc<Self>, index: usize, worker: &Handle) -> bool {
        let sent = Instant::now();
        self.lags().pending_since = Some(sent);
        let monitor = Arc::clone(self);
        let mut ping = worker.spawn(async move {
            tokio::task::yield_now().await;
            let mut lags = monitor.lags();
            lags.pending_since = None;
            lags.this_period = lags.this_period.max(sent.elapsed());
        });
        loop {
            if let Ok(ended) = timeout(PING_INTERVAL, &mut ping).await {
                return ended.is_ok();
            }
            // The lag is long. Find out whether the worker still takes new tasks.
            self.wait_for_response(index, worker).await;
        }
    }

    async fn wait_for_response(&self, index: usize, worker: &Handle) {
        let mut response = worker.spawn(async {});
        while timeout(PING_INTERVAL, &mut response).await.is_err() {
            self.missed_intervals.fetch_add(1, Ordering::Relaxed);
            if self.silent_for() == STUCK_AFTER {
                tracing::error!("worker {index} has been stuck for {} s", STUCK_AFTER.as_secs());
            }
        }
        if self.silent_for() >= STUCK_AFTER {
            tracing::info!("worker {index} is running again");
        }
        self.missed_intervals.store(0, Ordering::Relaxed);
    }

    fn silent_for(&self) -> Duration {
        PING_INTERVAL * self.missed_intervals.load(Ordering::Relaxed)
    }

    fn lags(&self) -> MutexGuard<'_, Lags> {
        self.lags.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::super::{Workers, index};
    use super::*;

    async fn wait_until(workers: &Workers, is_reached: impl Fn(WorkerStatus) -> bool) -> WorkerStatus {
        let reached = async {
            loop {
                let status = workers.statuses().next().unwrap();
                if is_reached(status) {
                    return status;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(Duration::from_mins(1), reached).await.expect("the status is reached")
    }

    #[tokio::test]
    async fn a_blocked_worker_is_silent_and_gets_no_connections() {
        let workers = Workers::start(2, &Handle::current()).unwrap();
        let (release, released) = mpsc::channel::<()>();
        workers.next().spawn(async move { released.recv() });
        let status = wait_until(&workers, |status| status.silent_for >= SKIPPED_AFTER).await;
        assert!(status.lag >= SKIPPED_AFTER);
        for _ in 0..4 {
            assert_eq!(workers.next().spawn(async { index() }).await.unwrap(), 1);
        }
        drop(release);
        let status = wait_until(&workers, |status| status.silent_for.is_zero()).await;
        assert!(status.lag >= SKIPPED_AFTER, "the lag stays visible");
    }

    #[tokio::test]
    async fn a_busy_worker_has_a_lag_but_is_not_stuck() {
        let workers = Workers::start(1, &Handle::current()).unwrap();
        // One turn of these tasks takes twice as long as a stuck worker is tolerated.
        workers.next().spawn(async {
            for _ in 0..2 * STUCK_AFTER.as_millis() {
                tokio::spawn(async { std::thread::sleep(Duration::from_millis(1)) });
            }
        });
        let status = wait_until(&workers, |status| status.lag > STUCK_AFTER + SKIPPED_AFTER).await;
        assert!(!status.is_stuck(), "{status:?}");
    }
}
