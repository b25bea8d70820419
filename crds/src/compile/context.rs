//! What a policy can refer to once the routes and backends are compiled.

use std::sync::Arc;

use super::index::Index;
use crate::snapshot::{Backend, Rule};

/// The inputs for compiling the limits of policies, Guardrails and ContentLogs.
pub(super) struct Context<'a, 'i> {
    pub(super) index: &'i Index<'a>,
    pub(super) rules: &'i [Arc<Rule>],
    pub(super) backends: &'i [Arc<Backend>],
}
