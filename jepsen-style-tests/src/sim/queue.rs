//! The event queue, ordered by time. Events with the same time run in insertion order.

use std::collections::BTreeMap;
use std::collections::btree_map::OccupiedEntry;

/// Pending events, keyed by time and insertion number.
#[derive(Debug)]
pub struct Queue<T> {
    waiting: BTreeMap<(u64, u64), T>,
    next: u64,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { waiting: BTreeMap::new(), next: 0 }
    }
}

impl<T> Queue<T> {
    /// Schedules `event` at `at_ms`.
    pub fn push(&mut self, at_ms: u64, event: T) {
        self.waiting.insert((at_ms, self.next), event);
        self.next += 1;
    }

    /// The number of events scheduled so far.
    pub const fn pushed(&self) -> u64 {
        self.next
    }

    /// Removes the next event if it is due by `now_ms`.
    pub fn pop_due(&mut self, now_ms: u64) -> Option<T> {
        self.waiting.first_entry().filter(|first| first.key().0 <= now_ms).map(OccupiedEntry::remove)
    }

    /// Removes the next event and returns it with its time.
    pub fn pop(&mut self) -> Option<(u64, T)> {
        self.waiting.pop_first().map(|((at_ms, _), event)| (at_ms, event))
    }
}
