//! The types in which the simulator records actual spend, independently of the code under test. The checks compare
//! these records (the *ground truth*) with the quota states.
//!
//! A run has several Raft logs, each with its own quota state: the global one, and one per regional group. Session and
//! lease ids are unique only within a log, so the types here pair them with a `LogId`.

use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::quota_state::command::{LeaseId, SessionId};
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_ratelimit::unit::Amount;

use super::log::LogId;

/// Identifies a session among all logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Session {
    /// The log whose quota state opened the session.
    pub log: LogId,
    /// The session's id in that quota state.
    pub id: SessionId,
}

/// Identifies a lease among all logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lease {
    /// The log whose quota state granted the lease.
    pub log: LogId,
    /// The lease's id in that quota state.
    pub id: LeaseId,
}

/// Identifies one window of a bucket. It is the same in all quota states.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bucket {
    /// The bucket's name.
    pub name: BucketName,
    /// The start of the window. It is 0 for rolling and lifetime windows.
    pub start: Timestamp,
}

/// The bucket, window and holder of a lease.
#[derive(Clone, Debug)]
pub struct LeaseOrigin {
    /// The lease's bucket.
    pub name: BucketName,
    /// The lease's window.
    pub window: Span,
    /// The session that holds the lease.
    pub session: Session,
}

impl LeaseOrigin {
    /// The window of the bucket that the lease belongs to.
    pub fn bucket(&self) -> Bucket {
        Bucket { name: self.name.clone(), start: self.window.start }
    }
}

/// How much of a lease on a rolling bucket was spent, and how much of that its quota state can know about.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RollingLease {
    /// Whether the holder has asked to keep the lease as a share, which it refills by itself.
    pub(super) is_share: bool,
    /// The total that the quota state counts as spent if it forfeits the lease. It includes the reported refills.
    pub(super) counted: Amount,
    /// The actual spend from the lease.
    pub(super) spent: Amount,
}

/// The source that paid for an amount.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpendSource {
    /// A lease.
    Lease(Lease),
    /// A bucket for which the session had no lease yet.
    Unleased(Session, BucketName),
}

/// The spend in a bucket. The first four fields are actual spend. `unknown` and `unjournaled` were only reserved, but
/// the quota state may count them after a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent {
    /// Spent from leases.
    pub leased: Amount,
    /// Spent from a bounded budget's per-node allowance, which needs no lease.
    pub lent: Amount,
    /// Spent beyond the reservation when nothing more could be reserved.
    pub overrun: Amount,
    /// Spent beyond the reservation by a process that died before it journaled the settlement. The quota state counts
    /// this amount only if the process had already reported the lease's totals.
    pub unproven: Amount,
    /// Reserved but not spent by requests that never ended. The quota state counts it.
    pub unknown: Amount,
    /// Reserved but not spent by requests whose end is not in the journal. The quota state counts this amount, unless
    /// the lease was closed first.
    pub unjournaled: Amount,
}

impl Spent {
    /// The actual spend that the journals can prove.
    pub const fn provable(self) -> Amount {
        self.leased + self.lent + self.overrun
    }

    /// The amount that the quota state may or may not count.
    pub const fn uncertain(self) -> Amount {
        self.unproven + self.unjournaled
    }

    /// Adds `other` field by field.
    pub const fn add(&mut self, other: Self) {
        self.leased += other.leased;
        self.lent += other.lent;
        self.overrun += other.overrun;
        self.unproven += other.unproven;
        self.unknown += other.unknown;
        self.unjournaled += other.unjournaled;
    }
}
