//! Timeouts that start again while a large message is in transit.
//!
//! A timeout on total time fails every attempt to send a message that needs longer. [`super::monitor`] records the
//! progress of such messages. Small messages record none, so they cannot keep an unanswered call open.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

/// When a part of a large message last arrived at either end of a connection. Clones share the time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    last_at: Mutex<Option<Instant>>,
    /// The combined progress of several connections, which includes this one.
    total: OnceLock<Progress>,
}

/// Waits for `future` until none of `sources` has made progress for `within`.
pub(crate) async fn timeout<F: Future>(
    sources: &[&Progress],
    within: Duration,
    future: F,
) -> Result<F::Output, Elapsed> {
    let mut future = pin!(future);
    let mut since = Instant::now();
    loop {
        let elapsed = match timeout_at(since + within, &mut future).await {
            Ok(output) => return Ok(output),
            Err(elapsed) => elapsed,
        };
        let last_progress = sources.iter().filter_map(|source| source.last_at()).max();
        match last_progress {
            Some(last_at) if last_at > since => since = last_at,
            Some(_) | None => return Err(elapsed),
        }
    }
}

impl Progress {
    pub(super) fn record(&self, now: Instant) {
        *self.0.last_at.lock() = Some(now);
        if let Some(total) = self.0.total.get() {
            total.record(now);
        }
    }

    /// Records all further progress in `total` too.
    pub(super) fn include_in(&self, total: &Self) {
        self.0.total.get_or_init(|| total.clone());
    }

    pub(super) fn last_at(&self) -> Option<Instant> {
        *self.0.last_at.lock()
    }
}

#[cfg(test)]
#[path = "progress_test.rs"]
mod tests;
