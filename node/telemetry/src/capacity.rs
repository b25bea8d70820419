//! Metrics for the queue of a Capacity resource, in which requests wait until a provider's rate or concurrency limit
//! has room. The labels are the Capacity's name and the request's priority class.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::{Gauge, counter, gauge, histogram};

pub use super::context::capacity_wait::CapacityWait;
use super::metrics::{CAPACITY_REQUESTS, CAPACITY_WAIT, CAPACITY_WAITING};

/// How a request left a queue.
#[derive(Clone, Copy)]
pub enum Outcome {
    /// It did not have to wait.
    Admitted,
    Waited,
    /// It went to another backend instead of waiting.
    Spilled,
    Refused,
    /// Its client disconnected.
    Cancelled,
}

/// A request that got no turn at once. Its outcome is recorded when this is dropped.
pub struct Waiting {
    capacity: Arc<str>,
    class: Arc<str>,
    /// The name of the limit that the request waits for.
    limit: &'static str,
    since: Instant,
    gauge: Gauge,
    is_queued: bool,
    /// Starts as `Cancelled`, which stays if the request is dropped while it waits. The caller sets any other outcome.
    pub outcome: Outcome,
}

impl Waiting {
    pub fn start(CapacityWait { capacity, class, limit, .. }: &CapacityWait) -> Self {
        let gauge =
            gauge!(CAPACITY_WAITING, "capacity" => Arc::clone(capacity), "class" => Arc::clone(class));
        Self {
            capacity: Arc::clone(capacity),
            class: Arc::clone(class),
            limit,
            since: Instant::now(),
            gauge,
            is_queued: false,
            outcome: Outcome::Cancelled,
        }
    }

    /// Counts the request as waiting. One that is refused or spills over at once never waits.
    pub fn count_as_queued(&mut self) {
        self.is_queued = true;
        self.gauge.increment(1);
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if self.is_queued {
            self.gauge.decrement(1);
        }
        record(&self.capacity, &self.class, self.outcome, Some((self.limit, self.since.elapsed())));
    }
}

/// Records a request that has left a queue, with what it waited for and how long.
pub fn record(
    capacity: &Arc<str>,
    class: &Arc<str>,
    outcome: Outcome,
    wait: Option<(&'static str, Duration)>,
) {
    let outcome = match outcome {
        Outcome::Admitted => "admitted",
        Outcome::Waited => "waited",
        Outcome::Spilled => "spilled",
        Outcome::Refused => "refused",
        Outcome::Cancelled => "cancelled",
    };
    // A request that did not wait has an empty `limit` label and a wait of 0.
    let (limit, waited) = wait.unwrap_or_default();
    histogram!(CAPACITY_WAIT, "capacity" => Arc::clone(capacity), "class" => Arc::clone(class))
        .record(waited);
    let requests = counter!(
        CAPACITY_REQUESTS,
        "capacity" => Arc::clone(capacity),
        "class" => Arc::clone(class),
        "outcome" => outcome,
        "limit" => limit,
    );
    requests.increment(1);
}
