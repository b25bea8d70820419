//! Names of the metrics that the wallet records. [`crate::figures`] has their descriptions.

/// How long an entry takes from its proposal here until it is applied here.
pub(crate) const COMMIT: &str = "tollgate.raft.commit.seconds";
/// How long the journal takes to be safe against lost power.
pub(crate) const FLUSH: &str = "tollgate.journal.flush.seconds";
/// A batch's way to the leader and back.
pub(crate) const ROUND_TRIP: &str = "tollgate.batches.round_trip.seconds";
/// How long requests waited that had to wait for a lease.
pub(crate) const WAIT: &str = "tollgate.leases.wait.seconds";
/// Leases that the ledger granted, or raised.
pub(crate) const GRANTED: &str = "tollgate.leases.granted";
/// Leases that the ledger asked to be given back in part.
pub(crate) const RECALLED: &str = "tollgate.leases.recalled";
/// What the ledger did not grant, by its reason.
pub(crate) const DENIED: &str = "tollgate.leases.denied";
