//! Regions, and recovery from quorum loss: `/v1/regions` and `/v1/cluster/recover`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One region of the cluster, as this node sees it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RegionStatus {
    pub name: String,
    pub nodes: usize,
    /// The number of the region's nodes that are visible in gossip.
    pub seen: usize,
    pub voters: usize,
    /// Whether the cluster's leader is in this region.
    pub leads: bool,
    /// The round-trip time from this node to the region's nearest node.
    pub round_trip_ms: Option<f64>,
    /// The amounts leased to the region's nodes and to its regional group.
    pub holds: Vec<BudgetAmount>,
    /// The state of the regional group: `forming`, `open`, `silent` (unresponsive), `closing` or `lost`.
    pub quota: Option<String>,
    /// The IDs of the nodes that vote in the regional group.
    pub quota_voters: Option<Vec<u64>>,
    /// The ID of the regional group's leader, if gossip shows one.
    pub quota_leader: Option<u64>,
    /// The amount of each bucket that the regional group may spend without asking the leader.
    pub advances: Vec<BudgetAmount>,
    /// The advances of lost regional groups. They may have been spent, so they are unavailable until released.
    pub withheld: Vec<BudgetAmount>,
    /// How long the region can serve during a partition. Null if it has a majority of the voters.
    pub alone_s: Option<u64>,
    /// Whether the cluster keeps a majority without this region.
    pub may_be_lost: bool,
}

/// An amount in the unit of a budget.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BudgetAmount {
    pub budget: String,
    pub amount: u64,
    /// The amount in readable form.
    pub text: String,
}

/// The effects of continuing without the lost nodes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Recovery {
    /// False for a preview.
    pub recovered: bool,
    pub lost_nodes: Vec<LostNode>,
    /// The amounts leased to the lost nodes.
    pub counted_as_spent: Vec<BudgetAmount>,
    /// The advances of the regional groups that lose their quorum.
    pub withheld: Vec<BudgetAmount>,
    pub last_entry: Option<u64>,
    pub last_entry_age_s: u64,
}

/// A node that a recovery removes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LostNode {
    pub id: u64,
    pub name: String,
    pub address: String,
    pub region: String,
}

/// The withheld amounts that are available again.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Released {
    pub released: Vec<BudgetAmount>,
}

/// A region whose usage is incomplete.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MissingRegion {
    pub region: String,
    /// One of:
    ///
    /// - `silent`: the regional group, or a node of a region without a group, has stopped reporting.
    /// - `lost`: the regional group was lost.
    /// - `no_leader`: this node cannot reach the cluster leader.
    pub reason: String,
    /// The time of the last report, in Unix milliseconds.
    pub since_ms: u64,
    /// The same in readable form.
    pub message: String,
}
