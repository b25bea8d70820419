//! Worker threads: one per core, each with its own single-threaded runtime. A client connection and the upstream
//! connections that it uses stay on one worker. This avoids cross-core wakeups, which cost more than the rest of a
//! small request.

use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use tokio::runtime::{Builder, Handle};
use tokio::sync::watch;

thread_local! {
    static INDEX: Cell<usize> = const { Cell::new(0) };
}

/// Cost expressions are evaluated recursively on workers. The deepest accepted expression uses half of this stack in a
/// debug build.
const STACK_BYTES: usize = 8 * 1024 * 1024;

/// The workers of this node.
#[derive(Clone)]
pub struct Workers {
    handles: Arc<[Handle]>,
    next_index: Arc<AtomicUsize>,
    stop: Arc<watch::Sender<bool>>,
    threads: Arc<Mutex<Vec<JoinHandle<()>>>>,
}

impl Workers {
    /// Starts `count` worker threads.
    pub fn start(count: usize) -> io::Result<Self> {
        let (stop, stopped) = watch::channel(false);
        let mut handles = Vec::with_capacity(count);
        let mut threads = Vec::with_capacity(count);
        for index in 0..count {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            handles.push(runtime.handle().clone());
            let mut stopped = stopped.clone();
            let thread = std::thread::Builder::new().name(format!("worker-{index}")).stack_size(STACK_BYTES);
            threads.push(thread.spawn(move || {
                INDEX.set(index);
                let _stopped_or_closed = runtime.block_on(stopped.wait_for(|stopped| *stopped));
            })?);
        }
        Ok(Self {
            handles: handles.into(),
            next_index: Arc::default(),
            stop: Arc::new(stop),
            threads: Arc::new(Mutex::new(threads)),
        })
    }

    /// Stops all workers and joins their threads. In-flight requests are dropped, which settles their reservations.
    pub fn stop(&self) {
        let _sent = self.stop.send(true);
        for thread in self.threads.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            let _panic_already_logged = thread.join();
        }
    }

    /// Returns the next worker in round-robin order.
    pub fn next(&self) -> &Handle {
        let position = self.next_index.fetch_add(1, Ordering::Relaxed);
        &self.handles[position % self.handles.len()]
    }
}

/// Returns the index of the current worker thread, or 0 on other threads.
pub fn index() -> usize {
    INDEX.get()
}
