//! Requests that were refused, truncated or failed over: `/v1/incidents`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_logs::incidents::Incident;

/// An incident and the node that recorded it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeIncident {
    #[serde(flatten)]
    pub incident: Incident,
    #[serde(skip)]
    pub node: u64,
    pub node_name: String,
}

/// A node whose records are partly or completely missing from the result.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UnansweredNode {
    pub node: u64,
    pub name: String,
    pub why: String,
}

/// The result of a search on all nodes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SearchResult {
    /// Newest first.
    pub incidents: Vec<NodeIncident>,
    /// The nodes whose incidents are partly or completely missing.
    pub unanswered: Vec<UnansweredNode>,
}

/// The incidents that match a search, and the time range that was searched.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IncidentList {
    #[serde(flatten)]
    pub result: SearchResult,
    /// Whether the limit of 100 incidents was reached.
    pub more: bool,
    pub since_ms: u64,
    pub until_ms: Option<u64>,
    /// A message for each filter that matches no known name.
    pub unmatched: Vec<String>,
}
