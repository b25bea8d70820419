//! Sends keep-alives, so that proxies and clients do not close an idle stream while the model is reasoning.

use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tollgate_api::exchange::ClientStream;

use crate::call::timeouts::Timeouts;

/// The keep-alive interval that the HTML standard advises for server-sent events (section 9.2.7, "Authoring notes").
const INTERVAL: Duration = Duration::from_secs(15);

/// The keep-alive timer of one client stream.
pub(crate) struct KeepAlive {
    stream: ClientStream,
    idle_timer: Timeouts,
}

impl KeepAlive {
    pub(crate) fn new(stream: ClientStream) -> Self {
        Self { stream, idle_timer: Timeouts::new(None, Some(INTERVAL), Instant::now()) }
    }

    /// Restarts the timer after data was sent to the client.
    pub(crate) fn record_activity(&mut self, now: Instant) {
        self.idle_timer.record_activity(now);
    }

    /// Ready with the bytes to send when the stream has been idle for the interval.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        ready!(self.idle_timer.poll_expired(cx));
        self.record_activity(Instant::now());
        Poll::Ready(self.stream.keep_alive())
    }
}
