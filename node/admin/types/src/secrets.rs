//! Rotation of the cluster's secrets: `/v1/cluster/join-token` and `/v1/cluster/gossip-key`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NewJoinToken {
    pub join_token: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GossipKeyRotated {
    pub replaced: String,
    /// The nodes that have not applied the change yet.
    pub away: Vec<u64>,
}
