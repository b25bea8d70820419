//! Cluster membership: `/v1/nodes` and `/v1/snapshot`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A registered node, as this node sees it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeStatus {
    pub id: u64,
    pub name: String,
    pub address: String,
    pub region: String,
    pub zone: String,
    /// `voter` or `learner`.
    pub role: String,
    pub leader: bool,
    /// Whether the node is visible in gossip. If not, its self-reported fields are null.
    pub seen: bool,
    /// Whether the node has stopped cleanly, and has not started since.
    pub stopped: bool,
    /// Whether the node was started with `--learner`, and so never votes.
    pub stays_learner: Option<bool>,
    /// `serving`, `draining`, `leaving`, `joining` (it has no data yet) or `unreachable` (the leader cannot call it).
    pub duty: Option<String>,
    /// The address of the node's admin API.
    pub admin: Option<String>,
    pub version: Option<String>,
    /// The index of the last Raft log entry that the node has applied.
    pub applied: Option<u64>,
}

/// The cluster as this node sees it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClusterStatus {
    pub id: String,
    pub node: u64,
    pub name: String,
    pub address: String,
    pub leader: Option<u64>,
    /// Why this node has failed or cannot reach a quorum. Null if it is healthy.
    pub failure: Option<String>,
    /// If this node's clock disagrees with its peers' clocks, the milliseconds that are added to it. Otherwise 0.
    pub clock_correction_ms: i64,
    pub term: u64,
    pub last_entry: u64,
    pub applied: u64,
    /// The number of log entries that this node has received but not applied yet.
    pub lag: u64,
    pub nodes: Vec<NodeStatus>,
    pub wallet: WalletStatus,
    pub journal: JournalStatus,
    /// Counters of the batcher, which combines the nodes' lease and usage batches into Raft log entries.
    pub desk: BatcherStatus,
}

/// The leases of this node.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct WalletStatus {
    /// Where leases come from: `region` or `cluster`.
    pub from: String,
    pub leases: usize,
    pub buckets: usize,
    /// The total that in-flight requests have reserved.
    pub held: u64,
    /// Requests that are waiting for a lease now.
    pub waiting: usize,
    /// Requests that have had to wait for a lease.
    pub waited: u64,
    pub refused: u64,
    /// Batches of lease requests and usage reports that this node has sent.
    pub batches: u64,
    /// The total number of items in those batches.
    pub items: u64,
    pub round_trip_ms: u64,
}

/// The state of this node's usage journal.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JournalStatus {
    pub bytes: u64,
    pub flushes: u64,
    pub failure: Option<String>,
}

/// The log entries that the batcher has proposed, and the batches in them.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BatcherStatus {
    pub entries: u64,
    pub batches: u64,
}

/// The ID of a node that was removed.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Forgotten {
    pub forgotten: u64,
}

/// The ID of a node that is now a voter.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Promoted {
    pub promoted: u64,
}

/// The node will become a voter later.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PromotionPending {
    /// The ID of the node to promote.
    pub preferred: u64,
    /// What the promotion is waiting for.
    pub waits: String,
}

/// The ID of a node that has begun to leave.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Leaving {
    pub leaving: u64,
    /// Why the node will probably stop without having left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The node that has written a snapshot, and the last log entry in it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SnapshotWritten {
    pub node: u64,
    pub entry: u64,
}

/// The ID of a cluster that an operator has confirmed.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Confirmed {
    pub confirmed: String,
}

/// The state of cluster time, and whether it was set back.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TimeRepair {
    /// Cluster time before the repair, in Unix milliseconds.
    pub cluster_time_ms: u64,
    /// The node's clock, in Unix milliseconds.
    pub clock_ms: u64,
    /// Whether cluster time was more than a minute ahead. A smaller lead disappears by itself.
    pub needed: bool,
    pub repaired: bool,
}
