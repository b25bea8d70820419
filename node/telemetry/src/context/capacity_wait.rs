//! A request's wait for provider capacity, as the logs report it.

use std::sync::Arc;
use std::time::{Duration, Instant};

/// A request's wait in the queue of a Capacity. If the request waited in several queues, the fields describe the last
/// one, and the duration covers all.
pub struct CapacityWait {
    pub capacity: Arc<str>,
    pub class: Arc<str>,
    pub priority: i32,
    /// The name of the limit that held up the queue when the request joined it.
    pub limit: &'static str,
    /// The class and owner of the requests that this one waited behind: those with a higher priority, or else those of
    /// the heaviest user.
    pub behind: Option<(Arc<str>, Arc<str>)>,
    /// The total time of the waits that have ended.
    pub before: Duration,
    /// Set while the request waits.
    pub since: Option<Instant>,
}

impl CapacityWait {
    pub fn duration(&self) -> Duration {
        self.before + self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Describes the wait for an incident. The caller can read its incidents, so the owner in `behind` is left out.
    pub(crate) fn describe(&self) -> String {
        let Self { capacity, class, priority, limit, behind, .. } = self;
        let behind = behind.as_ref().map_or_default(|(class, _)| format!(", behind class {class}"));
        let seconds = self.duration().as_secs_f64();
        format!(
            "waited {seconds:.1} s for Capacity {capacity} ({limit}) in class {class} with priority {priority}{behind}"
        )
    }
}
