//! The replicated state machine. Every member applies the same commands and reaches the same state. A command is
//! validated before it changes anything, so it cannot fail halfway.
//!
//! ```text
//!  Command ─▶ apply ─▶ batch ─▶ item: apply totals, then grant ─▶ BatchResponse
//!                 ├──▶ define · adjust · session · forfeits · regions · jobs
//!                 └──▶ tick: close windows, fence unresponsive sessions, roll up rows
//! ```
//!
//! For each bucket, `spent + outstanding + free = allowed`. A grant moves an amount from free to outstanding, a
//! settlement from outstanding to spent, and a return back to free. A job moves its reservation from free to spent, and
//! its refund back. Spend beyond a lease (an *overrun*) goes straight from free to spent. A timeout never frees an
//! amount.
//!
//! # Terms
//!
//! - A *slot* is the index of a bucket or a lease in its table.
//! - An *item* is the entry for one lease in a node's batch. A *row* is a usage total for the ledger.
//! - A bucket's *rule* is its budget, with the bucket's override applied.
//! - To *refill* is to refill a rolling bucket.
//! - A session that has stopped responding is *silent*, and is then *fenced*: no request waits for its leases.
//! - To *forfeit* a lease is to count its balance as spent, because its holder will never report.

mod adjust;
mod batch;
mod bucket;
mod check;
mod close;
pub mod command;
mod debt;
mod define;
mod exact;
mod forfeits;
mod grant;
mod index;
pub mod jobs;
mod lease;
pub mod limits;
mod open;
pub mod outcome;
mod overridden;
mod reconcile;
pub mod regions;
mod resize;
mod rewind;
pub mod rows;
mod session;
mod share_allocation;
mod share_refill;
mod share_sizes;
mod shared_session;
mod shares;
mod slab;
mod slots;
mod snapshot;
mod tick;
mod timeline;
mod top_ups;
mod view;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use self::bucket::Bucket;
use self::command::{Adjustment, Batch, Command, NodeId, SessionId};
use self::forfeits::Forfeits;
use self::index::Index;
use self::jobs::Jobs;
use self::lease::Lease;
use self::outcome::{Applied, LeaseNotification, Outcome};
use self::regions::{EndedGroup, Exemptions, GroupDemand, Regions, Rules};
use self::resize::Excess;
use self::rows::{Row, RowKey, Rows};
use self::session::Session;
use self::shares::Shares;
use self::slab::{BucketIndex, LeaseIndex, Slab};
use self::timeline::Timeline;
use crate::budget::{Budget, BudgetId, Key};
use crate::time::{Span, Timestamp};
use crate::unit::Amount;

pub use check::Violation;
pub use resize::Resizing;
pub use session::{FENCED_AFTER_MS, VALIDITY_MS};
pub use snapshot::{QuotaStateRestorer, RestoreError, SECTIONS};
pub use timeline::TimeAhead;
pub use top_ups::{AdjustmentKind, TopUps};
pub use view::{BucketView, LeaseView};

/// The replicated state of all budgets, buckets, leases, sessions and usage rows.
#[derive(Clone, Default)]
pub struct QuotaState {
    now: Timestamp,
    /// What is needed to recover from a wrong clock.
    timeline: Timeline,
    budgets: BTreeMap<BudgetId, BudgetEntry>,
    names: BTreeMap<String, BudgetId>,
    /// The highest budget ID issued so far. The next budget gets this plus 1.
    next_budget: u32,
    buckets: Slab<BucketIndex, Bucket>,
    leases: Slab<LeaseIndex, Lease>,
    /// By bucket, the part of `spent` that closed sessions forfeited.
    forfeited: BTreeMap<BucketIndex, Amount>,
    /// What is needed to undo forfeits.
    forfeits: Forfeits,
    /// By bucket, the spend beyond leases. It is a debt to the extent that the bucket cannot pay for it. See `debt`.
    overruns: BTreeMap<BucketIndex, Amount>,
    /// By bucket, the spend beyond a lowered rolling limit. See `resize`.
    excess: BTreeMap<BucketIndex, Excess>,
    /// By bucket, the top-ups that were not taken back.
    top_ups: BTreeMap<BucketIndex, TopUps>,
    /// This and the next five fields select behavior that depends on the cluster's data format.
    resizing: Resizing,
    late_refunds: jobs::LateRefunds,
    time_ahead: TimeAhead,
    renews_shared_sessions: bool,
    grants_margins_last: bool,
    keeps_top_ups: bool,
    /// See `set_max_budgets`.
    max_budgets: Option<usize>,
    sessions: BTreeMap<SessionId, Session>,
    /// The highest session ID issued so far. The next session gets this plus 1.
    next_session: u32,
    /// The latest incarnation of each node.
    incarnations: BTreeMap<NodeId, u64>,
    rows: Rows,
    adjustments: VecDeque<AppliedAdjustment>,
    regions: Regions,
    /// The settings of regional quota, which are set once the cluster has data format 4. Until then, commands have the
    /// effects that they have in format 3, because released versions apply the same log.
    rules: Option<Rules>,
    /// The recent spend of each regional group.
    demand: BTreeMap<SessionId, GroupDemand>,
    /// Groups that ended while nodes may still have unreported rows for them.
    ended_groups: BTreeMap<SessionId, EndedGroup>,
    shares: Shares,
    jobs: Jobs,
    /// The buckets of which regional groups take no advance.
    exemptions: Exemptions,
    /// Each node's region. See `set_node_regions`.
    node_regions: BTreeMap<NodeId, String>,
    /// The leases of each session. Derived from `leases`.
    session_leases: BTreeMap<SessionId, BTreeSet<LeaseIndex>>,
    /// The buckets to check, by due time. Derived from `buckets`.
    due: BTreeMap<Timestamp, BTreeSet<BucketIndex>>,
    /// Derived from `buckets`.
    index: Index,
}

/// A budget and the history of its windows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BudgetEntry {
    pub(crate) budget: Budget,
    pub(crate) deleted: bool,
    pub(crate) open_buckets: u32,
    /// Whether the limit was ever lowered, an override changed, or an operator debited a bucket. The invariant check
    /// accepts a negative free amount only with this, with `overran`, or in a shadow budget.
    pub(crate) lowered: bool,
    /// Whether any of the budget's buckets ever had spend beyond a lease.
    pub(crate) overran: bool,
    /// The most recent closed windows.
    pub(crate) closed: BTreeMap<Timestamp, ClosedWindow>,
    /// The total of all older windows.
    pub(crate) earlier: ClosedWindow,
    /// The part of a rolling limit that disconnected regional groups currently refill on their own. Derived from the
    /// groups.
    #[serde(skip)]
    pub(crate) ceded: Amount,
    /// The rules of the buckets that have an override (see `overridden`). Stored in a snapshot section of their own.
    #[serde(skip)]
    pub(crate) overridden: BTreeMap<Key, Budget>,
}

impl BudgetEntry {
    const fn new(budget: Budget) -> Self {
        Self {
            budget,
            deleted: false,
            open_buckets: 0,
            lowered: false,
            overran: false,
            closed: BTreeMap::new(),
            earlier: ClosedWindow::EMPTY,
            ceded: 0,
            overridden: BTreeMap::new(),
        }
    }
}

/// The totals of a window's closed buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedWindow {
    /// The window. For merged windows, from the start of the first to the end of the last.
    pub window: Span,
    /// The number of buckets.
    pub buckets: u64,
    /// Total spend, including forfeits.
    pub spent: Amount,
    /// The part of `spent` that lost sessions forfeited.
    pub forfeited: Amount,
    /// Net operator adjustments.
    pub adjusted: i64,
}

/// An adjustment and the time at which it was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedAdjustment {
    /// When the adjustment was applied.
    pub at: Timestamp,
    /// The adjustment.
    pub entry: Adjustment,
}

impl QuotaState {
    /// Creates an empty quota state. `seed` only affects an in-memory hash index, so each member may use its own.
    pub fn new(seed: u64) -> Self {
        Self { index: Index::new(seed), ..Self::default() }
    }

    /// Applies one command from the log. `stamp` is the time at the leader that proposed it. An older stamp does not
    /// set cluster time back, unless the command is `Rewind`.
    pub fn apply(&mut self, command: &Command, stamp: Timestamp) -> Applied {
        self.advance_time(command, stamp);
        // Whether a regional group counts as disconnected depends on the time, which has just advanced.
        self.detect_disconnected();
        let mut notifications = Vec::new();
        let outcome = match command {
            Command::Batches(batches) => self.apply_batches(batches, &mut notifications),
            Command::SetBudget(budget) => self.set_budget(budget, None, &mut notifications),
            Command::Define(definition) => {
                self.set_budget(&definition.budget, Some(&definition.overrides), &mut notifications)
            }
            Command::DeleteBudget { name } => self.delete_budget(name, &mut notifications),
            Command::ExtendCalendar { name, boundaries } => self.extend_calendar(name, boundaries),
            Command::OpenSession { node, incarnation } => self.open_session(*node, *incarnation),
            Command::CloseSession { session } => self.close_session(*session),
            Command::ForgetNode { node } => self.forget_node(*node),
            Command::WriteOff { node } => self.write_off(*node),
            Command::ReleaseSlots { node } => self.release_slots(*node, &mut notifications),
            Command::ReturnForfeits { budget } => self.return_forfeits(*budget, &mut notifications),
            Command::Rewind { calendars } => self.rewind(stamp, calendars),
            Command::Adjust(entry) => self.adjust(entry, &mut notifications),
            Command::Tick => self.tick(&mut notifications),
            Command::Region(command) => self.region_command(command, &mut notifications),
            Command::Job(command) => self
                .job_command(command, &mut notifications)
                .map_or_else(Outcome::Rejected, |()| Outcome::Done),
        };
        debug_assert_eq!(self.check_if_small(), Ok(()), "after {command:?}");
        Applied { outcome, notifications }
    }

    /// See [`Rows::archive`].
    pub const fn archive_rows(&mut self) {
        self.rows.archive();
    }

    /// Removes and returns all rows, to write them to a segment. Later usage for the same hours creates new rows.
    pub fn take_rows(&mut self) -> Rows {
        // The empty table that replaces the rows must be switched to archiving again.
        let rows = std::mem::take(&mut self.rows);
        self.rows.archive();
        rows
    }

    /// Returns all leases to their buckets, and removes all sessions and regional groups. This is only correct for a
    /// copy of the quota state that starts a new cluster, whose nodes hold nothing.
    pub fn release_all(&mut self) {
        for lease in self.leases.indexes() {
            self.end_lease(lease);
        }
        self.remove_all_groups();
        self.sessions.clear();
        self.session_leases.clear();
        self.incarnations.clear();
        self.forfeits = Forfeits::default();
    }

    fn apply_batches(&mut self, batches: &[Batch], notifications: &mut Vec<LeaseNotification>) -> Outcome {
        Outcome::Answers(batches.iter().map(|batch| self.apply_batch(batch, notifications)).collect())
    }

    /// Adds usage to a row. A future hour means that the node's clock is ahead, so the current hour is used instead.
    fn record_row(&mut self, key: &RowKey, row: &Row) {
        let now = self.now.hour();
        // A regional group keeps no rows of its own. It passes them on to the leader.
        if self.group_state().is_some() {
            self.queue_row(key, row);
        } else if key.hour > now {
            let key = RowKey { hour: now, ..key.clone() };
            self.rows.add(&key, row);
        } else {
            self.rows.add(key, row);
        }
    }
}

#[cfg(test)]
mod debts_test;
#[cfg(test)]
mod edges_test;
#[cfg(test)]
mod forfeits_test;
#[cfg(test)]
mod idle_test;
#[cfg(test)]
mod quota_state_test;
#[cfg(test)]
mod reconcile_test;
#[cfg(test)]
mod rewind_test;
#[cfg(test)]
mod sessions_test;
