//! The report that says which nodes reject a revoked key.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How far the revocation of a key has spread.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RevocationReport {
    /// Whether the cluster has committed the deletion. If not, only the confirmed nodes are known to reject the key.
    pub committed: bool,
    /// The names of the nodes that reject the key.
    pub confirmed: Vec<String>,
    /// The regions with nodes that may still accept the key.
    pub unconfirmed: Vec<UnconfirmedRegion>,
}

/// The nodes of one region that have not confirmed a revocation.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UnconfirmedRegion {
    pub region: String,
    pub nodes: Vec<UnconfirmedNode>,
    /// When the nodes run out of leases if they stay partitioned, in Unix milliseconds. From then on they refuse
    /// requests under a strict budget, but not others. Null if the deletion is not committed.
    pub leases_end_ms: Option<u64>,
    /// The same in readable form.
    pub message: String,
}

/// A node that has not confirmed a revocation, and why.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UnconfirmedNode {
    pub id: u64,
    pub name: String,
    pub reason: String,
}
