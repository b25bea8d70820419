//! Bounds the memory of content that is not on disk yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A number of bytes that several holders share.
#[derive(Clone, Debug)]
pub struct Allowance {
    used: Arc<AtomicUsize>,
    limit: usize,
}

/// A part of an [`Allowance`], which is returned when this is dropped.
#[derive(Debug)]
pub struct Share {
    allowance: Allowance,
    bytes: usize,
}

impl Allowance {
    /// Creates an allowance of `limit` bytes, all of them free.
    pub fn new(limit: usize) -> Self {
        Self { used: Arc::default(), limit }
    }

    /// Whether this many more bytes fit.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.used.load(Ordering::Relaxed) + bytes <= self.limit
    }

    /// Takes bytes, even if they do not fit.
    pub fn take(&self, bytes: usize) -> Share {
        let mut share = Share { allowance: self.clone(), bytes: 0 };
        share.grow(bytes);
        share
    }
}

impl Share {
    /// Takes more bytes, even if they do not fit.
    pub fn grow(&mut self, bytes: usize) {
        self.allowance.used.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.allowance.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
