//! A lock-free limit on a node's concurrent requests. A slot is held from admission until the response ends. It is
//! released on drop, so no code path can leak one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The reason that no slot is available. This is a normal result, not a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The node is at its concurrency limit.
    Busy {
        /// The limit that was reached.
        limit: u64,
    },
}

/// A node's concurrency limit and the number of slots in use.
#[derive(Debug)]
pub struct Slots {
    limit: u64,
    held: AtomicU64,
}

impl Slots {
    /// Allows `limit` concurrent requests.
    pub fn new(limit: u64) -> Arc<Self> {
        Arc::new(Self { limit, held: AtomicU64::new(0) })
    }

    /// Takes a slot, or refuses if all are in use.
    pub fn reserve(self: &Arc<Self>) -> Result<Slot, Refused> {
        let taken = self
            .held
            .try_update(Ordering::AcqRel, Ordering::Acquire, |held| (held < self.limit).then_some(held + 1));
        match taken {
            Ok(_) => Ok(Slot { slots: Arc::clone(self) }),
            Err(_) => Err(Refused::Busy { limit: self.limit }),
        }
    }

    /// The number of slots in use.
    pub fn held(&self) -> u64 {
        self.held.load(Ordering::Acquire)
    }

    /// The total number of slots.
    pub const fn limit(&self) -> u64 {
        self.limit
    }
}

/// One request's slot, which is released on drop.
#[derive(Debug)]
pub struct Slot {
    slots: Arc<Slots>,
}

impl Clone for Slot {
    /// Takes another slot for work that outlives the request, even if that exceeds the limit.
    fn clone(&self) -> Self {
        self.slots.held.fetch_add(1, Ordering::AcqRel);
        Self { slots: Arc::clone(&self.slots) }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.held.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clone_is_in_use_after_its_request_ends() {
        let slots = Slots::new(1);
        let clone = slots.reserve().unwrap().clone();
        assert_eq!(slots.held(), 1);
        drop(clone);
        assert_eq!(slots.held(), 0);
    }

    #[test]
    fn limit_is_enforced_and_slots_are_released() {
        let slots = Slots::new(2);
        let first = slots.reserve().expect("all are free");
        let second = slots.reserve().expect("one left");
        assert_eq!(slots.reserve().err(), Some(Refused::Busy { limit: 2 }));
        assert_eq!(slots.held(), 2, "a refusal holds nothing");

        drop(first);
        assert_eq!(slots.held(), 1);
        drop(second);
        drop(slots.reserve().expect("free again"));
        assert_eq!(slots.held(), 0, "a dropped hold is released");
    }

    #[test]
    fn concurrent_reservations_are_counted_correctly() {
        let slots = Slots::new(3);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..10_000 {
                        if let Ok(hold) = slots.reserve() {
                            assert!(slots.held() <= 3);
                            drop(hold);
                        }
                    }
                });
            }
        });
        assert_eq!(slots.held(), 0);
    }
}
