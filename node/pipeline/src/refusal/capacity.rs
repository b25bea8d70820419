//! The refusal of a request for which a provider has no capacity.
//!
//! A Capacity resource describes a provider's rate limits. Requests that do not fit yet wait in its queue, and are
//! refused if they leave the queue without being sent.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::budget::ceil_seconds;

/// A request that has left a Capacity's queue without being sent.
#[derive(Debug)]
pub struct NoCapacity {
    pub(crate) capacity: Arc<str>,
    /// The name of the limit that the request waited for.
    pub(crate) limit: &'static str,
    pub(crate) reason: Reason,
    pub(crate) waited: Duration,
    /// The time until the requests that are now ahead in the queue will be gone.
    pub(crate) retry_after: Duration,
}

/// Why a request has left the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    TimedOut,
    QueueFull,
    /// The expected wait is longer than the request may wait.
    Hopeless,
    /// The route rule sends the request to the next backend instead of letting it wait (spillover).
    Spilled,
    /// The request had spilled over to this backend, and its original backend has room for it now.
    Returned,
}

impl fmt::Display for NoCapacity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Capacity {} is used up ({})", self.capacity, self.limit)?;
        match self.reason {
            Reason::TimedOut => write!(f, " and the request has waited {:.1} s", self.waited.as_secs_f64())?,
            Reason::QueueFull => f.write_str(" and its queue is full")?,
            Reason::Hopeless => f.write_str(" and the request would not be served in time")?,
            Reason::Spilled | Reason::Returned => return Ok(()),
        }
        // The message repeats `Retry-After`, because a stream that has already started cannot get that header.
        write!(f, "; try again in {} s", ceil_seconds(self.retry_after))
    }
}
