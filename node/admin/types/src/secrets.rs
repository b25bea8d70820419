//! Rotation of the cluster's secrets: the join token, the gossip key, the cluster key and the CA.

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

/// Shows the state of the cluster key and of the CA.
pub const KEYS_PATH: &str = "/v1/cluster/keys";
/// Rotates the cluster key.
pub const CLUSTER_KEY_PATH: &str = "/v1/cluster/cluster-key";
/// Rotates the CA.
pub const CA_PATH: &str = "/v1/cluster/ca";

/// The cluster key, the CA, and how far each node has followed their rotations.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyStatus {
    /// The newest version of the cluster key. A new cluster has version 0.
    pub version: u32,
    /// When that version was made, in Unix milliseconds. It is absent for version 0.
    pub rotated_ms: Option<u64>,
    /// When the CA was last replaced, in Unix milliseconds.
    pub ca_rotated_ms: Option<u64>,
    /// Until when the sign-ins from before the rotation stay valid, in Unix milliseconds, if they still are.
    pub overlap_until_ms: Option<u64>,
    pub nodes: Vec<NodeKeys>,
}

/// The keys that one member has.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeKeys {
    pub id: u64,
    pub name: String,
    /// The newest version that the node has stored, together with a certificate from that version's CA. It is absent
    /// until the node has reported it.
    pub version: Option<u32>,
    /// Whether a wrapping key protects the keys on the node's disk.
    pub wrapped: bool,
}

/// The result of rotating the cluster key or the CA.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeysRotated {
    #[serde(flatten)]
    pub status: KeyStatus,
    /// The token with which nodes join from now on, if the CA was replaced. It is absent if a later rotation has
    /// already replaced the token.
    pub join_token: Option<String>,
}
