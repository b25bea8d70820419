//! Limits the total memory that request bodies use on this node. A body counts from its first byte, before
//! authentication, until its response starts and a retry is no longer possible.
//!
//! Only received bytes count. Otherwise a client could block others just by sending a large `Content-Length`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory limit that all request bodies share.
#[derive(Debug)]
pub struct BodyMemory {
    limit: usize,
    used: AtomicUsize,
}

/// The bytes that one body uses. They are released on drop.
#[derive(Debug)]
pub(crate) struct MemoryPermit {
    memory: Arc<BodyMemory>,
    bytes: usize,
}

/// The memory limit was reached.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MemoryFull {
    pub limit: usize,
}

impl BodyMemory {
    /// Allows `limit` bytes in total.
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: AtomicUsize::new(0) })
    }

    /// The limit, in bytes.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Returns a permit for zero bytes.
    pub(crate) fn empty_permit(self: &Arc<Self>) -> MemoryPermit {
        MemoryPermit { memory: Arc::clone(self), bytes: 0 }
    }
}

impl MemoryPermit {
    /// The bytes that this permit accounts for.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds `bytes` to the permit. On failure, nothing is added.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), MemoryFull> {
        let BodyMemory { limit, used } = &*self.memory;
        // A concurrent call may see this addition before it is undone and fail too early, but the limit is never
        // exceeded.
        let before = used.fetch_add(bytes, Ordering::Relaxed);
        if before.saturating_add(bytes) > *limit {
            used.fetch_sub(bytes, Ordering::Relaxed);
            return Err(MemoryFull { limit: *limit });
        }
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_never_exceeds_the_limit() {
        let memory = BodyMemory::new(100);
        let (mut one, mut two) = (memory.empty_permit(), memory.empty_permit());
        assert_eq!(one.grow(60), Ok(()));
        assert_eq!(two.grow(41), Err(MemoryFull { limit: 100 }), "one byte too many");
        assert_eq!(two.grow(40), Ok(()), "refused bytes are not counted");
        assert_eq!(one.grow(1), Err(MemoryFull { limit: 100 }));
        drop(two);
        assert_eq!(one.grow(40), Ok(()), "released bytes are available");
        drop(one);
        assert_eq!(memory.empty_permit().grow(100), Ok(()), "the full limit");
        assert_eq!(memory.used.load(Ordering::Relaxed), 0);
    }
}
