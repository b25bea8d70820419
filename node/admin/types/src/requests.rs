//! The request log: `/v1/requests`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_logs::requests::Request;

use crate::incidents::UnansweredNode;

/// One page of the requests of all nodes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RequestList {
    /// Newest first.
    pub requests: Vec<NodeRequest>,
    /// The value of `before` for the next page. Null on the last.
    pub next: Option<String>,
    /// The nodes whose requests are partly or completely missing.
    pub unanswered: Vec<UnansweredNode>,
}

/// A request and the node that served it.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeRequest {
    #[serde(flatten)]
    pub request: Request<'static>,
    pub node_name: String,
}
