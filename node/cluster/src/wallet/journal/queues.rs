//! The records that are appended but not yet encoded. Each worker has a queue of its own, so requests share no lock.
//! A write visits only the queues that are marked as in use, so idle workers cost it nothing.
//!
//! One counter numbers the records of all queues. While a queue is locked, it is marked, its record gets a number, and
//! the record is added, in that order. So whoever reads the counter, and then locks each marked queue, finds every
//! earlier record.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Waker;

use parking_lot::{Mutex, MutexGuard};
use tollgate_ratelimit::journal::Record;
use tollgate_runtime::workers;

/// Each queue has one bit in a [`QueueSet`]. Further workers share queues.
const MAX_QUEUES: usize = u64::BITS as usize;

/// The queues of all workers.
#[derive(Debug)]
pub(super) struct Queues {
    /// The number of records since the journal was created.
    appended: AtomicU64,
    with_records: QueueSet,
    with_waiters: QueueSet,
    all: Box<[Queue]>,
}

/// One worker's part of the journal, on cache lines of its own.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(super) struct Queue {
    index: usize,
    /// Whether the worker is about to write. Changed only by a worker that uses this queue.
    pub(super) is_write_scheduled: AtomicBool,
    content: Mutex<Content>,
}

#[derive(Debug, Default)]
struct Content {
    /// In ascending order of their numbers.
    records: Vec<Numbered>,
    /// The tasks that wait for a write.
    waiters: Vec<Waker>,
}

/// A queue to which records can be appended.
pub(super) struct LockedQueue<'a> {
    queues: &'a Queues,
    index: usize,
    content: MutexGuard<'a, Content>,
}

/// A record and its position in the journal, counted from 1.
#[derive(Debug)]
pub(super) struct Numbered {
    number: u64,
    pub(super) record: Record<'static>,
}

/// A set of queue indexes.
#[derive(Debug, Default)]
struct QueueSet(AtomicU64);

impl Queues {
    pub(super) fn new(workers: usize) -> Self {
        Self {
            appended: AtomicU64::new(0),
            with_records: QueueSet::default(),
            with_waiters: QueueSet::default(),
            all: (0..workers.clamp(1, MAX_QUEUES)).map(|index| Queue { index, ..Queue::default() }).collect(),
        }
    }

    /// The queue of the current thread.
    pub(super) fn local(&self) -> &Queue {
        &self.all[workers::index() % self.all.len()]
    }

    pub(super) fn lock<'a>(&'a self, queue: &'a Queue) -> LockedQueue<'a> {
        LockedQueue { queues: self, index: queue.index, content: queue.content.lock() }
    }

    /// Locks all queues, so that nobody else can append.
    pub(super) fn lock_all(&self) -> Vec<LockedQueue<'_>> {
        self.all.iter().map(|queue| self.lock(queue)).collect()
    }

    pub(super) fn appended(&self) -> u64 {
        self.appended.load(Ordering::SeqCst)
    }

    /// Moves all records that are appended by now into `records`, in order. Returns the number of the last one. Calls
    /// must not overlap.
    pub(super) fn take_records(&self, records: &mut Vec<Numbered>) -> u64 {
        let last = self.appended();
        for index in self.with_records.take() {
            let mut content = self.all[index].content.lock();
            // A later record must stay, because one of its predecessors may be in a queue that is not visited.
            let count = content.records.partition_point(|numbered| numbered.number <= last);
            records.extend(content.records.drain(..count));
            if !content.records.is_empty() {
                self.with_records.insert(index);
            }
        }
        records.sort_unstable_by_key(|numbered| numbered.number);
        last
    }

    /// Moves the waiting tasks of all queues into `woken`.
    pub(super) fn take_waiters(&self, woken: &mut Vec<Waker>) {
        for index in self.with_waiters.take() {
            woken.append(&mut self.all[index].content.lock().waiters);
        }
    }
}

impl LockedQueue<'_> {
    /// Appends the record that `make` returns, and returns its number. The number is taken first, so the record
    /// precedes every record that depends on what `make` has done.
    pub(super) fn push(&mut self, make: impl FnOnce() -> Record<'static>) -> u64 {
        // A queue that has records is marked already, or a write is about to lock it.
        if self.content.records.is_empty() {
            self.queues.with_records.insert(self.index);
        }
        let number = self.queues.appended.fetch_add(1, Ordering::SeqCst) + 1;
        self.content.records.push(Numbered { number, record: make() });
        number
    }

    /// Afterwards, either the next `take_waiters` finds `waker`, or the caller sees all that preceded the last one.
    pub(super) fn add_waiter(&mut self, waker: &Waker) {
        let waiters = &mut self.content.waiters;
        if waiters.is_empty() {
            self.queues.with_waiters.insert(self.index);
        }
        if !waiters.last().is_some_and(|last| last.will_wake(waker)) {
            waiters.push(waker.clone());
        }
    }
}

impl QueueSet {
    fn insert(&self, index: usize) {
        self.0.fetch_or(1 << index, Ordering::SeqCst);
    }

    /// Empties the set, and returns its indexes.
    fn take(&self) -> impl Iterator<Item = usize> {
        let mut bits = self.0.swap(0, Ordering::SeqCst);
        std::iter::from_fn(move || {
            let index = bits.lowest_one()?;
            bits ^= 1 << index;
            Some(index as usize)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::thread;
    use std::time::Duration;

    use super::*;

    fn release() -> Record<'static> {
        Record::Released { hold: 0 }
    }

    #[test]
    fn a_write_does_not_lock_idle_queues() {
        let queues = Arc::new(Queues::new(MAX_QUEUES));
        let mut locked = queues.lock_all();
        let mut busy = locked.remove(41);
        busy.push(release);
        busy.add_waiter(Waker::noop());
        drop(busy);

        let (done, result) = mpsc::channel();
        let writer = Arc::clone(&queues);
        thread::spawn(move || {
            let mut records = Vec::new();
            let mut woken = Vec::new();
            writer.take_records(&mut records);
            writer.take_waiters(&mut woken);
            done.send((records.len(), woken.len()))
        });
        assert_eq!(result.recv_timeout(Duration::from_secs(30)), Ok((1, 1)));
    }

    #[test]
    fn each_write_finds_all_earlier_records_of_many_workers() {
        const WORKERS: usize = 8;
        const RECORDS: u64 = 20_000;
        let queues = &Queues::new(WORKERS);
        thread::scope(|scope| {
            for queue in &queues.all {
                scope.spawn(move || (0..RECORDS).for_each(|_| _ = queues.lock(queue).push(release)));
            }
            let mut written = 0;
            while written < WORKERS as u64 * RECORDS {
                let mut records = Vec::new();
                let last = queues.take_records(&mut records);
                assert!(records.iter().map(|record| record.number).eq(written + 1..=last));
                written = last;
            }
        });
    }
}
