//! Size limits for the quota state's collections, so that no sequence of commands can exhaust a member's memory.

/// Max budgets. Deleted budgets are kept while there is capacity.
pub const MAX_BUDGETS: usize = 500_000;
/// Max open buckets. That many take about 1 GB of memory. Lower in tests, which reach the limit.
pub const MAX_BUCKETS: usize = if cfg!(test) { 1_000 } else { 4_000_000 };
/// Max open leases.
pub const MAX_LEASES: usize = 8_000_000;
/// Max sessions. Those of forgotten nodes count too, and are evicted when the limit is reached. Lower in tests.
pub const MAX_SESSIONS: usize = if cfg!(test) { 100 } else { 4_096 };
/// Max nodes that can ever join the cluster. Removed nodes count too, because node IDs are never reused.
pub const MAX_NODES: usize = 1_000_000;
/// Max items per batch.
pub const MAX_ITEMS: usize = 4_096;
/// Max batches that a session has in flight.
pub const MAX_BATCHES_IN_FLIGHT: usize = 8;
/// Max rows per batch.
pub const MAX_BATCH_ROWS: usize = 4_096;
/// Max adjustments kept in the history. The oldest are dropped.
pub const MAX_ADJUSTMENTS: usize = 10_000;
/// Max operators whose top-ups one bucket tells apart. Those of further operators count only in its total.
pub const MAX_TOP_UP_OPERATORS: usize = 32;
/// Max buckets and rows that one adjustment may change.
pub const MAX_ADJUSTMENT_CHANGES: usize = 1_000;

/// Max length of a budget name, an operator name or an adjustment ID.
pub const MAX_NAME_BYTES: usize = 253;
/// Max length of an adjustment's reason.
pub const MAX_REASON_BYTES: usize = 1_024;
/// Max length of a budget's unit expression.
pub const MAX_EXPRESSION_BYTES: usize = 16 << 10;
/// Max closed windows that a budget keeps individually. Older ones are merged into one total.
pub const MAX_CLOSED_WINDOWS: usize = 400;
/// Max buckets closed per tick, which keeps a tick to a few milliseconds.
pub const MAX_CLOSED_PER_TICK: usize = 20_000;
/// Max jobs that are not settled.
pub const MAX_OPEN_JOBS: usize = 20_000;
/// Max receipts of settled jobs. Those that expire first are dropped.
pub const MAX_SETTLED_JOBS: usize = 100_000;
/// Max buckets that one job reserves from.
pub const MAX_JOB_PORTIONS: usize = 256;
/// Max length of a job's task or receipt.
pub const MAX_TASK_BYTES: usize = 32 << 10;
