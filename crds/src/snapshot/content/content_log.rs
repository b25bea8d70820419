//! A compiled ContentLog.

use std::sync::Arc;
use std::time::Duration;

use super::Coverage;
use crate::resources::SpanConvention;

/// A ContentLog.
#[derive(Debug)]
pub struct ContentLog {
    /// As `namespace/name`.
    pub name: Arc<str>,
    /// Its requests, before sampling.
    pub coverage: Coverage,
    /// From 0 to 100.
    pub sample_percent: u8,
    /// `None` if it is invalid, and so can store nothing.
    pub retention: Option<Duration>,
    /// A longer body is truncated.
    pub max_bytes: usize,
    /// Whether a request is refused if its content cannot be stored.
    pub is_required: bool,
    /// Whether the content is copied to the node's destination.
    pub is_exported: bool,
    /// The conventions by which it is added to spans.
    pub spans: Vec<SpanConvention>,
}
