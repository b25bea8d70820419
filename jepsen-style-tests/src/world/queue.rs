//! The event queue, ordered by time. Events with the same time run in insertion order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Pending events. They are large, so they stay in slots and only their keys move in the heap.
#[derive(Debug)]
pub(super) struct Queue<T> {
    keys: BinaryHeap<Reverse<Key>>,
    slots: Vec<Option<T>>,
    free_slots: Vec<usize>,
    pushed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    at_ms: u64,
    /// The number of events that were scheduled before this one.
    number: u64,
    slot: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { keys: BinaryHeap::new(), slots: Vec::new(), free_slots: Vec::new(), pushed: 0 }
    }
}

impl<T> Queue<T> {
    /// Schedules `event` at `at_ms`.
    pub(super) fn push(&mut self, at_ms: u64, event: T) {
        let slot = if let Some(free) = self.free_slots.pop() {
            free
        } else {
            self.slots.push(None);
            self.slots.len() - 1
        };
        self.slots[slot] = Some(event);
        self.keys.push(Reverse(Key { at_ms, number: self.pushed, slot }));
        self.pushed += 1;
    }

    /// The number of events scheduled so far.
    pub(super) const fn pushed(&self) -> u64 {
        self.pushed
    }

    /// Removes the next event if it is due by `end_ms`, and returns it with its time.
    pub(super) fn pop_due(&mut self, end_ms: u64) -> Option<(u64, T)> {
        let &Reverse(Key { at_ms, slot, .. }) = self.keys.peek()?;
        if at_ms > end_ms {
            return None;
        }

        self.keys.pop();
        self.free_slots.push(slot);
        let event = self.slots[slot].take().expect("every key has its event");
        Some((at_ms, event))
    }
}
