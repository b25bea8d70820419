//! Every gate of the data format: the first format that has a feature or a rule.
//!
//! A cluster's format rises only once all its nodes support the new one. Until then, no node may propose what an older
//! one cannot apply, or apply a command differently.

use tollgate_ratelimit::quota_state::{Behavior, OldRule};

/// The history, and ledger rows with all columns.
pub const HISTORY: u32 = 2;

/// Regional groups and reserves.
pub const REGIONS: u32 = 3;

/// The settings of regional quota, and shares.
pub const REGIONAL_RULES: u32 = 4;
/// A retention for the history.
pub const RETENTION: u32 = 4;

/// The gateway's own IDs for objects that a provider stores.
pub const OBJECT_IDS: u32 = 5;
/// The registry of Kubernetes clusters, and the objects of further ones.
pub const CLUSTER_REGISTRY: u32 = 5;

/// Jobs.
pub const JOBS: u32 = 6;

/// Overrides of budgets.
pub const OVERRIDES: u32 = 7;
/// Segments can be replaced, and exhaustion can be reported more than once.
pub const SEGMENT_REPLACEMENT: u32 = 7;

/// A rolling bucket keeps its spend when its limit changes.
pub const RESIZING: u32 = 8;
/// Budgets per agent session, and the budgets of `Capacity` resources.
pub const AGENT_SESSIONS: u32 = 8;
/// The current limits on the numbers of budgets and resources.
pub const LARGE_LIMITS: u32 = 8;
/// The offboarding record, which older nodes ignore.
pub const OFFBOARDING: u32 = 8;
/// The registry's `gateway_ports`, which an older node drops when it writes the registry.
pub const GATEWAY_PORTS: u32 = 8;
/// Every node encrypts all entries of the resource store.
pub const ENCRYPTED_ENTRIES: u32 = 8;
/// Every node keeps an entry's identity number when it rewrites the entry.
pub const IDENTITY_NUMBERS: u32 = 8;

/// A job's refund to a reopened bucket is recorded.
pub const LATE_REFUNDS: u32 = 9;
/// Forfeits can be undone.
pub const UNDO_FORFEITS: u32 = 9;
/// Cluster time keeps running while it is ahead, and can be set back.
pub const REWIND: u32 = 9;
/// Exact leases.
pub const EXACT_LEASES: u32 = 9;
/// A dead node's concurrency slots can be released.
pub const RELEASE_SLOTS: u32 = 9;
/// Refused requests do not keep a budget's shared session (`none`) from expiring.
pub const SHARED_SESSIONS: u32 = 9;
/// The shares of a limit on requests get their margins only from what no node needs.
pub const MARGINS_LAST: u32 = 9;
/// Revisions of the configuration.
pub const REVISIONS: u32 = 9;
/// Erasures.
pub const ERASURES: u32 = 9;
/// The cluster key and the CA can be replaced.
pub const KEY_ROTATION: u32 = 9;
/// The versions of the configuration files that nodes have loaded.
pub const FILE_VERSIONS: u32 = 9;
/// Absent nodes expire.
pub const NODE_EXPIRY: u32 = 9;
/// Disabled backends.
pub const DISABLED_BACKENDS: u32 = 9;
/// Every node recognizes the suffix of a top-up's ID.
pub const MARKED_TOP_UPS: u32 = 9;
/// Every Kubernetes watcher records its first sync.
pub const FIRST_SYNC: u32 = 9;

/// Buckets keep their top-ups, and each kind of adjustment has its own IDs.
pub const TOP_UPS: u32 = 10;
/// Key changes do not count towards the limits of other revisions.
pub const SEPARATE_REVISION_LIMITS: u32 = 10;
/// A wallet can have several batches in flight.
pub const BATCHES_IN_FLIGHT: u32 = 10;
/// Regional groups keep a stock, and two nodes can form one.
pub const REGIONAL_STOCK: u32 = 10;
/// Every node can be the home of a small limit.
pub const HOMES: u32 = 10;
/// Keys can have an ID, metadata and Budgets of their own, and can be suspended.
pub const KEY_SETTINGS: u32 = 10;
/// Ledger rows can have the savings of the response cache.
pub const RESPONSE_CACHE: u32 = 10;
/// Users' grants for MCP servers.
pub const MCP_GRANTS: u32 = 10;

/// Each old rule of the quota state, and the format that replaces it.
const OLD_QUOTA_RULES: [(OldRule, u32); 10] = [
    (OldRule::ResizeKeepsContent, RESIZING),
    (OldRule::FewBudgets, LARGE_LIMITS),
    (OldRule::DemandRecomputesAllAdvances, LARGE_LIMITS),
    (OldRule::LateRefundsDropped, LATE_REFUNDS),
    (OldRule::TimeStopsWhileAhead, REWIND),
    (OldRule::SharedSessionsNotRenewed, SHARED_SESSIONS),
    (OldRule::MarginsNotLast, MARGINS_LAST),
    (OldRule::TopUpsNotKept, TOP_UPS),
    (OldRule::OneBatchInFlight, BATCHES_IN_FLIGHT),
    (OldRule::NoRegionalStock, REGIONAL_STOCK),
];

/// How a quota state applies the commands of a log in `format`.
pub fn quota_behavior(format: u32) -> Behavior {
    let in_force = OLD_QUOTA_RULES.into_iter().filter(|(_, replaced_in)| format < *replaced_in);
    in_force.map(|(rule, _)| rule).fold(Behavior::CURRENT, Behavior::with)
}
