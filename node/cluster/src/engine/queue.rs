//! The writer's job queue, and the state that can be read without the engine. One lock protects both. It is held only
//! briefly, and never during an engine call.

use std::collections::BTreeMap;
use std::io;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore, oneshot};

use super::tail::Tail;
use super::writer::SyncCallback;
use super::{LogEngine, MetaKey, Record};

/// Queue capacity: one unit per job plus one per KiB of entries. Small enough that all queued entries fit in the tail
/// cache.
const CAPACITY_UNITS: u32 = 32 << 10;
const UNIT_BYTES: usize = 1 << 10;

/// State shared by the log handles and the writer.
pub(super) struct Queue {
    state: Mutex<State>,
    /// Wakes the writer.
    pub(super) wakeup: Notify,
    /// One permit for each free unit of `CAPACITY_UNITS`.
    pub(super) capacity: Semaphore,
}

/// The pending jobs, and the state that the log will have once they are done.
pub(super) struct State {
    pub(super) jobs: Vec<Job>,
    /// The tail cache: the newest entries of the log.
    pub(super) tail: Tail,
    /// The first and last index in the log.
    pub(super) range: Option<(u64, u64)>,
    /// The latest metadata values, such as the vote.
    pub(super) meta_keys: BTreeMap<MetaKey, Vec<u8>>,
    pub(super) closed: bool,
    failure: Option<(io::ErrorKind, String)>,
}

pub(super) struct Job {
    pub(super) operation: Operation,
    /// Called when the job is durable.
    pub(super) done: Option<SyncCallback>,
    /// The queue capacity that the job uses.
    pub(super) units: u32,
}

pub(super) enum Operation {
    Append(Vec<Record>),
    TruncateAfter(Option<u64>),
    Purge(u64),
    Put(MetaKey, Vec<u8>),
    /// Changes nothing. Its callback waits for the earlier operations.
    Sync,
    Read {
        first: u64,
        end: u64,
        reply: oneshot::Sender<io::Result<Vec<Record>>>,
    },
}

/// The capacity units used by a job of this size.
pub(super) fn units(bytes: usize) -> u32 {
    u32::try_from(1 + bytes / UNIT_BYTES).unwrap_or(CAPACITY_UNITS).min(CAPACITY_UNITS)
}

impl Queue {
    pub(super) fn new(engine: &dyn LogEngine) -> io::Result<Self> {
        let mut meta_keys = BTreeMap::new();
        for meta_key in MetaKey::ALL {
            if let Some(value) = engine.read(meta_key)? {
                meta_keys.insert(meta_key, value);
            }
        }
        let range = engine.range()?;
        let state =
            State { jobs: Vec::new(), tail: Tail::default(), range, meta_keys, closed: false, failure: None };
        let capacity = Semaphore::new(CAPACITY_UNITS as usize);
        Ok(Self { state: Mutex::new(state), wakeup: Notify::new(), capacity })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        // No code under this lock can panic in the middle of an update.
        self.state.lock()
    }

    /// Locks the state. Fails if the log is closed or has failed.
    pub(super) fn lock_if_open(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.state();
        state.check_failure()?;
        if state.closed { Err(closed_error()) } else { Ok(state) }
    }
}

impl State {
    /// Records the first failure.
    pub(super) fn fail(&mut self, error: &io::Error) {
        if self.failure.is_none() {
            tracing::error!(%error, "the Raft log failed and accepts no more writes");
            self.failure = Some((error.kind(), error.to_string()));
        }
    }

    pub(super) fn check_failure(&self) -> io::Result<()> {
        match &self.failure {
            None => Ok(()),
            Some((kind, message)) => Err(io::Error::new(*kind, message.clone())),
        }
    }
}

/// Copies an error for another waiter, because `io::Error` is not `Clone`.
pub(super) fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

pub(super) fn closed_error() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the log is closed")
}
