//! Runs CPU-bound work on a bounded number of blocking threads. A burst of requests would otherwise start hundreds of
//! threads, each with its own memory, and leave the workers no CPU time.
//!
//! There are two threads per core, and one owner gets at most half of them. Its backlog waits in its own queue, so it
//! does not delay other owners.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
static THREADS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(2 * *CORES));

/// Runs `work` for `owner`. Fails if the work panics.
pub async fn run<T: Send + 'static>(
    owner: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let (job, queue) = Job::register(owner);
    let permits = (queue.acquire_owned().await, THREADS.acquire().await);
    spawn_blocking(move || {
        let _held_even_if_the_caller_gives_up = (permits, job);
        work()
    })
    .await
}

/// The state of an owner that has queued or running jobs.
struct Owner {
    queue: Arc<Semaphore>,
    jobs: usize,
}

/// Keeps its owner registered.
struct Job {
    owner: String,
}

impl Job {
    fn register(name: &str) -> (Self, Arc<Semaphore>) {
        let mut owners = owners();
        let new = || Owner { queue: Arc::new(Semaphore::new(*CORES)), jobs: 0 };
        let owner = owners.entry(name.to_owned()).or_insert_with(new);
        owner.jobs += 1;
        (Self { owner: name.to_owned() }, Arc::clone(&owner.queue))
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let mut owners = owners();
        let Some(owner) = owners.get_mut(&self.owner) else { return };
        owner.jobs -= 1;
        if owner.jobs == 0 {
            owners.remove(&self.owner);
        }
    }
}

fn owners() -> MutexGuard<'static, BTreeMap<String, Owner>> {
    static OWNERS: Mutex<BTreeMap<String, Owner>> = Mutex::new(BTreeMap::new());
    OWNERS.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use tokio::sync::RwLock;
    use tokio::task::{JoinSet, yield_now};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_burst_of_computations_waits_for_permits() {
        static RUNNING: AtomicUsize = AtomicUsize::new(0);
        let work = || {
            let running = RUNNING.fetch_add(1, Ordering::SeqCst) + 1;
            std::thread::sleep(Duration::from_millis(5));
            RUNNING.fetch_sub(1, Ordering::SeqCst);
            running
        };
        let burst: JoinSet<_> =
            (0..20 * *CORES).map(|owner| async move { run(&owner.to_string(), work).await }).collect();
        let counts: Vec<usize> = burst.join_all().await.into_iter().map(Result::unwrap).collect();
        assert!(counts.iter().all(|running| *running <= 2 * *CORES), "{counts:?}");
    }

    #[tokio::test]
    async fn the_backlog_of_one_owner_does_not_block_another() {
        static GATE: RwLock<()> = RwLock::const_new(());
        let closed = GATE.write().await;
        let backlog: JoinSet<_> =
            (0..4 * *CORES).map(|_| run("alice", || drop(GATE.blocking_read()))).collect();
        while owners().get("alice").is_none_or(|alice| alice.jobs < backlog.len()) {
            yield_now().await;
        }
        timeout(Duration::from_secs(30), run("bob", || ())).await.expect("bob gets a thread").unwrap();
        drop(closed);
        backlog.join_all().await;
        assert!(!owners().contains_key("alice"));
    }
}
