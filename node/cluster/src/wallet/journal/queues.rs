//! The records that are appended but not yet encoded. Each worker has a queue of its own, so requests share no lock.
//!
//! One counter numbers the records of all queues. A record gets its number while its queue is locked, and is in that
//! queue before it is unlocked. So whoever reads the counter and then locks each queue finds every earlier record.

use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;

use parking_lot::{Mutex, MutexGuard};
use tollgate_ratelimit::journal::Record;
use tollgate_runtime::workers::PerWorker;

/// The queues of all workers.
#[derive(Debug, Default)]
pub(super) struct Queues {
    /// The number of records since the journal was created.
    appended: AtomicU64,
    queues: PerWorker<Mutex<Queue>>,
}

/// One worker's part of the journal.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// In ascending order of their numbers.
    records: Vec<Numbered>,
    /// The tasks that wait for a write.
    waiters: Vec<Waker>,
    /// Whether the worker is about to write.
    pub(super) is_write_scheduled: bool,
}

/// A record and its position in the journal, counted from 1.
#[derive(Debug)]
pub(super) struct Numbered {
    number: u64,
    pub(super) record: Record<'static>,
}

impl Queues {
    /// Locks the queue of the current thread.
    pub(super) fn local(&self) -> MutexGuard<'_, Queue> {
        self.queues.local().lock()
    }

    /// Locks all queues, so that nobody else can append.
    pub(super) fn all(&self) -> Vec<MutexGuard<'_, Queue>> {
        self.queues.all().map(Mutex::lock).collect()
    }

    /// Appends the record that `make` returns, and returns its number. The number is taken first, so the record
    /// precedes every record that depends on what `make` has done.
    pub(super) fn push(&self, queue: &mut Queue, make: impl FnOnce() -> Record<'static>) -> u64 {
        let number = self.appended.fetch_add(1, Ordering::SeqCst) + 1;
        queue.records.push(Numbered { number, record: make() });
        number
    }

    pub(super) fn appended(&self) -> u64 {
        self.appended.load(Ordering::SeqCst)
    }

    /// Moves all records that are appended by now into `records`, in order. Returns the number of the last one.
    pub(super) fn take_records(&self, records: &mut Vec<Numbered>) -> u64 {
        let last = self.appended();
        for queue in self.queues.all() {
            let mut queue = queue.lock();
            // A later record must stay, because one of its predecessors may be in a queue that was already visited.
            let count = queue.records.partition_point(|numbered| numbered.number <= last);
            records.extend(queue.records.drain(..count));
        }
        records.sort_unstable_by_key(|numbered| numbered.number);
        last
    }

    /// Moves the waiting tasks of all queues into `woken`.
    pub(super) fn take_waiters(&self, woken: &mut Vec<Waker>) {
        for queue in self.queues.all() {
            woken.append(&mut queue.lock().waiters);
        }
    }
}

impl Queue {
    pub(super) fn add_waiter(&mut self, waker: &Waker) {
        if !self.waiters.last().is_some_and(|last| last.will_wake(waker)) {
            self.waiters.push(waker.clone());
        }
    }
}
