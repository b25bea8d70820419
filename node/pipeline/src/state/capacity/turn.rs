//! The capacity that one attempt has got. It is corrected and released when the attempt ends.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::capacity::{Admission, Ending};
use tollgate_ratelimit::wallet::WalletReservation;

use super::shared_queue::millis;
use super::{SharedQueue, headers};

/// One queue's permission to send an attempt to the provider. Dropping it tells the queue how the attempt ended, and
/// releases the concurrency slot.
pub(crate) struct Turn {
    queue: Arc<SharedQueue>,
    /// What the queue has counted for this attempt. It is `None` only during the drop.
    admission: Option<Admission>,
    slot: Option<WalletReservation>,
    /// How it ends if it is dropped now.
    pub(crate) ending: Ending,
    throttle: Option<Throttle>,
    /// The provider's 429 was about this request's size, so it says nothing about the queue.
    is_too_large: bool,
}

/// A 429, with the wait that it states.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Throttle(pub(crate) Option<Duration>);

impl Turn {
    pub(super) const fn new(
        queue: Arc<SharedQueue>,
        admission: Admission,
        slot: Option<WalletReservation>,
    ) -> Self {
        Self {
            queue,
            admission: Some(admission),
            slot,
            ending: Ending::NotSent,
            throttle: None,
            is_too_large: false,
        }
    }

    /// Records the output cap that a budget has added or lowered.
    pub(crate) fn set_max_output(&mut self, tokens: u64) {
        if let Some(admission) = &mut self.admission {
            admission.set_max_output(tokens);
        }
    }

    /// Passes the rate limit headers of a response to the queue. They describe one API key, and the backend has `keys`
    /// of them.
    pub(crate) fn observe(&self, response: &HeaderMap, keys: u64) {
        let Some(admission) = &self.admission else { return };
        for (meter, status) in headers::rate_limits(response, admission.counting(), keys) {
            self.queue.with(|queue| queue.record_status(admission, meter, status, clock::now()));
        }
    }

    /// Records a 429. Returns false if it is only about this request's size, so that other requests go on.
    pub(crate) fn record_throttle(&mut self, throttle: Throttle) -> bool {
        let is_too_large = |admission| self.queue.with(|queue| queue.is_too_large(admission));
        self.is_too_large = self.admission.as_ref().is_some_and(is_too_large);
        self.throttle = if self.is_too_large { None } else { Some(throttle) };
        !self.is_too_large
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        // The concurrency slot is released first, so that it is free when the queue admits the next request.
        self.slot = None;
        let Some(admission) = self.admission.take() else { return };
        // Without a runtime, the node is stopping.
        if tokio::runtime::Handle::try_current().is_ok() {
            let ending = if self.is_too_large { Ending::NotSent } else { self.ending };
            self.queue.update(|queue| {
                queue.finish(admission, ending, clock::now());
                if let Some(Throttle(wait)) = self.throttle {
                    queue.record_throttle(wait.map(millis), clock::now());
                }
            });
        }
    }
}
