//! The scopes of the model check. A scope bounds the cluster and what may happen in it, so that a search can visit
//! every reachable state. Each scope stresses a different behavior.
//!
//! Amounts are tokens of a single budget with a per-minute limit.

use tollgate_ratelimit::unit::Amount;

use super::node::{BatchKind, LeaseRequest};

/// The bounds of a search.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// The number of nodes.
    pub nodes: usize,
    /// The initial limit.
    pub limit: Amount,
    /// Later limits, in the order in which an operator sets them.
    pub limits: &'static [Amount],
    /// The successive values of the leader's clock. A window lasts a minute. A node that is silent for 32 s is fenced:
    /// it may no longer spend.
    pub times_ms: &'static [u64],
    /// Whether a batch may be timestamped with the previous value in `times_ms`, as by a new leader whose clock is
    /// behind.
    pub late_stamps: bool,
    /// How late a duplicate batch may arrive.
    pub duplicates: Duplicates,
    /// The maximum number of batches that a node sends between its start and a crash.
    pub batches: u64,
    /// The kinds of batch that a node may send.
    pub batch_kinds: &'static [BatchKind],
    /// The size of each lease request: the amount that the node wants, and the least that it needs.
    pub lease_request: LeaseRequest,
    /// The amount that a request reserves.
    pub reservation: Amount,
    /// Whether a reservation may be extended while the response streams.
    pub grows: bool,
    /// The possible costs of a request.
    pub costs: &'static [Amount],
    /// Whether a request may cost more than it reserved.
    pub overruns: bool,
    /// The maximum number of crashes.
    pub crashes: usize,
    /// What happens to the journal in a crash.
    pub journals: Journals,
    /// The maximum number of nodes that an operator forgets, which removes them and counts their leases as spent.
    pub forgotten: usize,
}

/// How late a duplicate batch may arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duplicates {
    /// Until the node receives the batch's response.
    UntilResponse,
    /// Until the node receives the next batch's response.
    Late,
}

/// What happens to the journal of a crashed process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Journals {
    /// The journal survives.
    Kept,
    /// The journal is lost.
    Lost,
    /// Both cases are explored.
    Either,
}

/// The base of all scopes: two nodes that acquire, report and close leases in one window.
const BASE: Scope = Scope {
    nodes: 2,
    limit: 2,
    limits: &[],
    times_ms: &[0],
    late_stamps: false,
    duplicates: Duplicates::UntilResponse,
    batches: 2,
    batch_kinds: &[BatchKind::Acquire, BatchKind::Report, BatchKind::Close],
    lease_request: LeaseRequest { want: 2, need: 1 },
    reservation: 1,
    grows: false,
    costs: &[1],
    overruns: false,
    crashes: 0,
    journals: Journals::Kept,
    forgotten: 0,
};

/// Three nodes share a bucket that is too small for all of them.
pub const SHARING: Scope = Scope { nodes: 3, batch_kinds: &[BatchKind::Acquire, BatchKind::Close], ..BASE };

/// Three nodes share a limit of six, with larger leases and requests.
pub const LARGER_LEASES: Scope = Scope {
    nodes: 3,
    limit: 6,
    reservation: 2,
    costs: &[2],
    batch_kinds: &[BatchKind::Acquire, BatchKind::Close],
    lease_request: LeaseRequest { want: 4, need: 2 },
    ..BASE
};

/// One node returns part of its lease, whether or not the quota state asked for it, and another node leases that
/// amount.
pub const RECALL: Scope = Scope {
    duplicates: Duplicates::Late,
    batches: 3,
    batch_kinds: &[BatchKind::Acquire, BatchKind::TopUp, BatchKind::Return, BatchKind::Close],
    ..BASE
};

/// A second window starts while leases of the first are outstanding, and the leaders' clocks differ.
pub const ROLL_OVER: Scope = Scope {
    limit: 1,
    times_ms: &[50_000, 60_000],
    late_stamps: true,
    batches: 3,
    batch_kinds: &[BatchKind::Acquire, BatchKind::Close],
    ..BASE
};

/// A node acquires leases for the second window before that window starts.
pub const PREFETCH: Scope = Scope {
    nodes: 1,
    times_ms: &[55_000, 60_000],
    batches: 4,
    batch_kinds: &[BatchKind::Acquire, BatchKind::Prefetch, BatchKind::Report, BatchKind::Close],
    ..BASE
};

/// A node sends a second batch before the first is answered, and the network reorders and repeats both.
pub const FOLLOW_UP: Scope = Scope {
    nodes: 1,
    times_ms: &[55_000, 60_000],
    duplicates: Duplicates::Late,
    batches: 4,
    batch_kinds: &[BatchKind::Acquire, BatchKind::FollowUp, BatchKind::Report, BatchKind::Close],
    ..BASE
};

/// A process crashes and restarts with its journal.
pub const CRASH: Scope = Scope { crashes: 1, batch_kinds: &[BatchKind::Acquire, BatchKind::Close], ..BASE };

/// Like `CRASH`, but the journal is lost.
pub const LOST_JOURNAL: Scope = Scope { journals: Journals::Lost, ..CRASH };

/// A silent node is fenced (it may no longer spend) and then sends batches again.
pub const FENCE: Scope = Scope {
    times_ms: &[0, 32_000],
    batch_kinds: &[BatchKind::Acquire, BatchKind::Return],
    batches: 3,
    ..BASE
};

/// The limit is lowered below the outstanding leases and raised again.
pub const LIMITS: Scope = Scope {
    limits: &[1, 2],
    batch_kinds: &[BatchKind::Acquire, BatchKind::Return, BatchKind::Close],
    ..BASE
};

/// An operator forgets a node that is still alive.
pub const FORGOTTEN: Scope = Scope { forgotten: 1, ..BASE };

/// Requests cost more than they reserved, and the next window pays the difference.
pub const OVERRUN: Scope = Scope { times_ms: &[50_000, 60_000], costs: &[1, 3], overruns: true, ..BASE };

/// Reservations grow with their responses while another node competes for the budget.
pub const GROWING: Scope = Scope {
    limit: 4,
    grows: true,
    costs: &[2],
    batch_kinds: &[BatchKind::Acquire, BatchKind::Close],
    lease_request: LeaseRequest { want: 4, need: 2 },
    ..BASE
};

/// A process crashes while its reservations grow.
pub const GROWING_CRASH: Scope = Scope { nodes: 1, crashes: 1, ..GROWING };

/// Like `GROWING_CRASH`, with a second node that competes for the budget.
pub const LARGE_GROWING: Scope = Scope { crashes: 1, ..GROWING };

/// Three nodes share a limit of six and return parts of their leases.
pub const LARGE_SHARING: Scope = Scope {
    costs: &[1, 2],
    batch_kinds: &[BatchKind::Acquire, BatchKind::Return, BatchKind::Close],
    ..LARGER_LEASES
};

/// A process crashes and keeps or loses its journal. Nodes are silent until the window ends, and are fenced at that
/// moment.
pub const LARGE_CRASH: Scope = Scope {
    limit: 1,
    times_ms: &[28_000, 60_000],
    crashes: 1,
    journals: Journals::Either,
    batch_kinds: &[BatchKind::Acquire, BatchKind::Close],
    ..BASE
};
