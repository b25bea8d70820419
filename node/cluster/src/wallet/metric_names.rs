//! Names of the metrics that the wallet records. Their descriptions are with the other cluster metrics.

/// Time from proposing an entry on this node to applying it.
pub(crate) const COMMIT: &str = "tollgate.raft.commit.seconds";
/// Duration of a journal flush.
pub(crate) const FLUSH: &str = "tollgate.journal.flush.seconds";
/// Time from sending a batch to receiving its response.
pub(crate) const ROUND_TRIP: &str = "tollgate.batches.round_trip.seconds";
/// Time that a request waited for a lease, if it had to wait.
pub(crate) const WAIT: &str = "tollgate.leases.wait.seconds";
/// Leases that the leader granted or increased.
pub(crate) const GRANTED: &str = "tollgate.leases.granted";
/// Leases that the leader partially recalled.
pub(crate) const RECALLED: &str = "tollgate.leases.recalled";
/// Requests of other nodes that this node has admitted as the home of a small limit.
pub(crate) const COUNTED: &str = "tollgate.leases.counted";
/// Lease requests that the leader denied, by reason.
pub(crate) const DENIED: &str = "tollgate.leases.denied";
