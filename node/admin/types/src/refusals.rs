//! Recently refused requests: `/v1/refusals`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::incidents::UnansweredNode;

/// The most recent refusals of all nodes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RefusalList {
    /// Newest first.
    pub refusals: Vec<NodeRefusal>,
    pub unanswered: Vec<UnansweredNode>,
}

/// A refusal and the node that recorded it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeRefusal {
    #[serde(flatten)]
    pub refusal: Refusal,
    pub node: u64,
    pub node_name: String,
}

/// A request that was refused, or whose response a budget truncated.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Refusal {
    pub time_ms: u64,
    pub request_id: String,
    pub status: u16,
    pub reason: String,
    /// The error message that the client received.
    pub message: String,
    /// The budget that was exhausted.
    pub budget: Option<String>,
    pub consumer: Option<String>,
    pub model: String,
    pub route: Option<String>,
    /// The number of similar requests that this record represents.
    pub count: u64,
}
