//! The queues for provider capacity: `/v1/capacities`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::incidents::UnansweredNode;

/// The queues of all Capacities.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueueList {
    /// A Capacity without recent requests has one empty queue.
    pub queues: Vec<Queue>,
    pub unanswered: Vec<UnansweredNode>,
}

/// One queue of a Capacity, added up over all nodes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Queue {
    pub capacity: String,
    /// Empty unless each backend has its own queue.
    pub backend: String,
    /// Empty unless each model has its own queue.
    pub model: String,
    /// The declared or learned limits, by their names in a Capacity.
    pub limits: BTreeMap<String, u64>,
    /// The requests that wait on any node.
    pub waiting: usize,
    /// The time in which they would be served.
    pub clears_in_ms: u64,
    /// What they wait for.
    pub waits_for: Option<String>,
}
