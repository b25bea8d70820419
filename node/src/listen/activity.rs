//! Tracks a connection's activity, to decide whether it can be closed without interrupting a request.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use tollgate_protocols::websocket::Session;

/// A request with a longer body is probably a long prompt, whose response streams for a long time.
const LONG_BODY_BYTES: u64 = 128 * 1024;
/// hyper doubles its read buffer whenever a read fills it, and keeps it for the whole response. It is 16 KiB after the
/// first read, so a read of one byte less never fills it.
const SHORT_READ_BYTES: u64 = 16 * 1024 - 1;
/// The max size of a write that has only HTTP/2's pings and settings, including TLS overhead. Longer ones carry data.
const MAX_CONTROL_BYTES: usize = 256;

/// Shared by all tasks of one connection. No other data depends on these values, so relaxed ordering is sufficient.
#[derive(Default)]
pub(crate) struct Activity {
    /// A request has ended, or a part of a response was written, since the last call of `was_used`.
    used: AtomicBool,
    in_flight: AtomicUsize,
    /// A write is waiting for the client to read.
    blocked: AtomicBool,
    /// Something was written since the last call of `is_idle`.
    written: AtomicBool,
    has_long_body: AtomicBool,
    /// Takes over the connection after a WebSocket handshake.
    pub(super) session: OnceLock<Session>,
}

/// Counts a request as in flight until it is dropped together with the response body.
pub(crate) struct RequestGuard {
    pub(super) activity: Arc<Activity>,
}

impl Activity {
    /// Records the start of a request.
    pub(crate) fn begin(self: &Arc<Self>) -> RequestGuard {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        RequestGuard { activity: Arc::clone(self) }
    }

    /// Records the declared size of an HTTP/1 request's body.
    pub(crate) fn expect_body(&self, bytes: u64) {
        self.has_long_body.store(bytes > LONG_BODY_BYTES, Ordering::Relaxed);
    }

    /// A long body is read in short pieces, so that the connection's read buffer stays small.
    pub(crate) fn max_read_bytes(&self) -> Option<u64> {
        self.has_long_body.load(Ordering::Relaxed).then_some(SHORT_READ_BYTES)
    }

    /// Whether a request is in flight, or the connection has served one since the previous call.
    pub(crate) fn was_used(&self) -> bool {
        let used = self.used.swap(false, Ordering::Relaxed);
        used || self.in_flight.load(Ordering::Relaxed) > 0
    }

    /// Records that bytes were written.
    pub(crate) fn record_write(&self, bytes: usize) {
        self.written.store(true, Ordering::Relaxed);
        // HTTP/2 can still buffer a response for a slow client after its request has ended.
        if bytes > MAX_CONTROL_BYTES {
            self.used.store(true, Ordering::Relaxed);
        }
    }

    /// Records that a write is waiting for the client.
    pub(crate) fn block(&self) {
        self.blocked.store(true, Ordering::Relaxed);
    }

    /// Records that the waiting write completed.
    pub(crate) fn unblock(&self) {
        self.blocked.store(false, Ordering::Relaxed);
    }

    /// Whether no request is in flight, no write is blocked and nothing was written since the previous call. Recent
    /// writes are the only sign that HTTP/2 still buffers data for a slow client.
    pub(crate) fn is_idle(&self) -> bool {
        let written = self.written.swap(false, Ordering::Relaxed);
        self.in_flight.load(Ordering::Relaxed) == 0 && !self.blocked.load(Ordering::Relaxed) && !written
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.activity.used.store(true, Ordering::Relaxed);
        self.activity.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_pending_writes_keep_a_connection_active() {
        let activity = Arc::new(Activity::default());
        assert!(activity.is_idle() && !activity.was_used(), "nothing yet");
        let one = activity.begin();
        let two = activity.begin();
        drop(one);
        assert!(!activity.is_idle(), "the second runs");
        activity.record_write(1);
        activity.block();
        drop(two);
        assert!(!activity.is_idle(), "bytes went out, and more wait");
        assert!(!activity.is_idle(), "more wait");
        activity.unblock();
        assert!(activity.is_idle() && activity.was_used(), "all is over");
        activity.record_write(17);
        assert!(!activity.was_used(), "a ping");
        activity.record_write(16_384);
        assert!(activity.was_used(), "the rest of a response");
    }
}
