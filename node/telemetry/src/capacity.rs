//! Reports the waits for provider capacity.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::{Gauge, counter, gauge, histogram};

use super::metrics::{CAPACITY_REQUESTS, CAPACITY_WAIT, CAPACITY_WAITING};

/// A request's wait in the queue of a Capacity. If it waited in several, this is the last, with the time of all.
pub struct CapacityWait {
    pub capacity: Arc<str>,
    pub class: Arc<str>,
    pub priority: i32,
    /// What the queue was waiting for when the request joined it.
    pub limit: &'static str,
    /// The class and the owner of the requests that went first or had used the most.
    pub behind: Option<(Arc<str>, Arc<str>)>,
    /// The waits that have ended.
    pub before: Duration,
    /// Set while the request waits.
    pub since: Option<Instant>,
}

/// How a request left a queue.
#[derive(Clone, Copy)]
pub enum Outcome {
    /// It did not have to wait.
    Admitted,
    Waited,
    Spilled,
    Refused,
    /// Its client disconnected.
    Cancelled,
}

/// Counts a request as waiting, and records its outcome when it is dropped.
pub struct Waiting {
    names: (Arc<str>, Arc<str>, &'static str),
    since: Instant,
    gauge: Gauge,
    pub outcome: Outcome,
}

impl CapacityWait {
    pub fn duration(&self) -> Duration {
        self.before + self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// A sentence for the caller's incidents, which must not name other callers.
    pub(crate) fn describe(&self) -> String {
        let Self { capacity, class, priority, limit, behind, .. } = self;
        let behind = behind.as_ref().map(|(class, _)| format!(", behind class {class}")).unwrap_or_default();
        let seconds = self.duration().as_secs_f64();
        format!(
            "waited {seconds:.1} s for Capacity {capacity} ({limit}) in class {class} with priority {priority}{behind}"
        )
    }
}

impl Waiting {
    pub fn start(CapacityWait { capacity, class, limit, .. }: &CapacityWait) -> Self {
        let gauge =
            gauge!(CAPACITY_WAITING, "capacity" => Arc::clone(capacity), "class" => Arc::clone(class));
        gauge.increment(1);
        let names = (Arc::clone(capacity), Arc::clone(class), *limit);
        Self { names, since: Instant::now(), gauge, outcome: Outcome::Cancelled }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.gauge.decrement(1);
        let (capacity, class, limit) = &self.names;
        record(capacity, class, self.outcome, Some((limit, self.since.elapsed())));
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
    let (limit, waited) = wait.unwrap_or_default();
    histogram!(CAPACITY_WAIT, "capacity" => Arc::clone(capacity), "class" => Arc::clone(class))
        .record(waited);
    counter!(CAPACITY_REQUESTS, "capacity" => Arc::clone(capacity), "class" => Arc::clone(class), "outcome" => outcome, "limit" => limit)
        .increment(1);
}
