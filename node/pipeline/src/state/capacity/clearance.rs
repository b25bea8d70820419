//! A *clearance* is the provider capacity that a queue has granted to one attempt. The queue counts an estimate when it
//! grants the clearance. When the attempt ends, the clearance tells the queue how, so that it can correct that
//! estimate.

use std::sync::Arc;

use http::HeaderMap;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::capacity::{Admission, Ending};
use tollgate_ratelimit::wallet::WalletReservation;
use tollgate_upstream::keys::AccountCount;

use super::SharedQueue;
use crate::state::limits::{RateLimited, stated};

/// One queue's permission to send an attempt to the provider. Dropping it tells the queue how the attempt ended, and
/// releases the concurrency slot.
pub(crate) struct Clearance {
    queue: Arc<SharedQueue>,
    /// What the queue has counted for this attempt. It is `None` only during the drop.
    admission: Option<Admission>,
    slot: Option<WalletReservation>,
    /// The outcome that the queue is told if the clearance is dropped now.
    pub(crate) ending: Ending,
    /// The meaning of the provider's 429, if the attempt got one.
    rate_limited: Option<RateLimited>,
}

impl Clearance {
    pub(super) const fn new(
        queue: Arc<SharedQueue>,
        admission: Admission,
        slot: Option<WalletReservation>,
    ) -> Self {
        Self { queue, admission: Some(admission), slot, ending: Ending::NotSent, rate_limited: None }
    }

    pub(crate) fn is_of(&self, queue: &Arc<SharedQueue>) -> bool {
        Arc::ptr_eq(&self.queue, queue)
    }

    /// Records the output cap that a budget has added or lowered.
    pub(crate) fn set_max_output(&mut self, tokens: u64) {
        if let Some(admission) = &mut self.admission {
            admission.set_max_output(tokens);
        }
    }

    /// Passes the rate limit headers of a response to the queue. They describe one of the backend's `accounts`.
    pub(crate) fn observe(&self, response: &HeaderMap, accounts: AccountCount) {
        let Some(admission) = &self.admission else { return };
        for (meter, status) in stated::limits(response, admission.counting(), accounts) {
            self.queue.with(|queue| queue.record_status(admission, meter, status, clock::now()));
        }
    }

    /// Records a 429. Returns false if it is only about this request's size, so that waiting would not help.
    pub(crate) fn record_rate_limit(&mut self, rate_limited: RateLimited) -> bool {
        let is_too_large = |admission| self.queue.with(|queue| queue.is_too_large(admission));
        let meaning = if self.admission.as_ref().is_some_and(is_too_large) {
            RateLimited::TooLarge
        } else {
            rate_limited
        };
        self.rate_limited = Some(meaning);
        meaning != RateLimited::TooLarge
    }
}

impl Drop for Clearance {
    fn drop(&mut self) {
        // The concurrency slot is released first, so that it is free when the queue admits the next request.
        self.slot = None;
        let Some(admission) = self.admission.take() else { return };
        // Without a runtime, the node is stopping, and `update` could not spawn its tasks.
        if tokio::runtime::Handle::try_current().is_ok() {
            self.queue.update(|queue| match self.rate_limited {
                Some(RateLimited::TooLarge) => queue.finish(admission, Ending::NotSent, clock::now()),
                Some(RateLimited::Throttled(throttle)) => {
                    queue.finish_throttled(admission, throttle, clock::now());
                }
                None => queue.finish(admission, self.ending, clock::now()),
            });
        }
    }
}
