//! A compiled ContentLog.

use std::sync::Arc;
use std::time::Duration;

use super::Coverage;
use crate::resources::SpanConvention;

/// Selects the requests whose content is stored, and says how it is stored.
#[derive(Debug)]
pub struct ContentLog {
    /// The ContentLog's name, as `namespace/name`.
    pub name: Arc<str>,
    /// The requests that are logged, before sampling.
    pub coverage: Coverage,
    /// The share of the covered requests that is logged, from 0 to 100.
    pub sample_percent: u8,
    /// How long content is kept. `None` if the ContentLog is invalid, in which case it stores nothing.
    pub retention: Option<Duration>,
    /// The max size of a stored body. A longer one is truncated.
    pub max_bytes: usize,
    /// Whether a request is refused if its content cannot be stored.
    pub is_required: bool,
    /// Whether the content is copied to the node's destination.
    pub is_exported: bool,
    /// The conventions by which the content is added to trace spans.
    pub spans: Vec<SpanConvention>,
}
