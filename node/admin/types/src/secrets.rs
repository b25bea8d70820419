//! Rotation of the cluster's secrets: `/v1/cluster/join-token` and `/v1/cluster/gossip-key`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The token with which nodes join from now on.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NewJoinToken {
    pub join_token: String,
}

/// The result of rotating the gossip key.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GossipKeyRotated {
    pub replaced: String,
    /// The nodes that have not applied the change yet.
    pub away: Vec<u64>,
}
