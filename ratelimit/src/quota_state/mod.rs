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
//! A bucket's *rule* is its budget, with the bucket's override applied.

mod accounts;
mod adjust;
mod batch;
mod close;
pub mod command;
mod define;
mod exact;
mod forfeits;
mod grant;
pub mod jobs;
mod legacy;
pub mod limits;
mod open;
pub mod outcome;
mod reconcile;
pub mod regions;
mod rewind;
mod role;
pub mod rows;
mod session;
mod shared_session;
mod shares;
mod slots;
mod snapshot;
mod tick;
mod timeline;
mod top_ups;
mod view;

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use self::accounts::{Accounts, BucketIndex};
use self::command::{Adjustment, Batch, Command, NodeId, SessionId};
use self::forfeits::Forfeits;
use self::jobs::Jobs;
use self::outcome::{Applied, LeaseNotification, Outcome};
use self::regions::{Reserves, Rules};
use self::role::Role;
use self::rows::{Row, RowKey, Rows};
use self::session::Session;
use self::shares::Shares;
use self::timeline::Timeline;
use crate::budget::{Budget, BudgetId};
use crate::time::Timestamp;

pub(crate) use accounts::RECALL_RETRY_MS;
pub use accounts::{ClosedWindow, Violation};
pub use legacy::{Behavior, OldRule};
pub(crate) use open::PREFETCH_DIVISOR;
pub use session::{FENCED_AFTER_MS, VALIDITY_MS};
pub(crate) use shares::MARGIN_DIVISOR;
pub use snapshot::{QuotaStateRestorer, RestoreError, SECTIONS};
pub use top_ups::{AdjustmentKind, TopUps};
pub use view::{BucketView, LeaseView};

/// The replicated state of all budgets, buckets, leases, sessions and usage rows.
#[derive(Clone, Default)]
pub struct QuotaState {
    now: Timestamp,
    /// What is needed to recover from a wrong clock.
    timeline: Timeline,
    accounts: Accounts,
    /// What is needed to undo forfeits.
    forfeits: Forfeits,
    /// By bucket, the top-ups that were not taken back.
    top_ups: BTreeMap<BucketIndex, TopUps>,
    behavior: Behavior,
    sessions: BTreeMap<SessionId, Session>,
    /// The highest session ID issued so far. The next session gets this plus 1.
    last_session_id: u32,
    /// The latest incarnation of each node.
    incarnations: BTreeMap<NodeId, u64>,
    rows: Rows,
    adjustments: VecDeque<AppliedAdjustment>,
    role: Role,
    reserves: Reserves,
    /// The settings of regional quota. `None` in data format 3.
    rules: Option<Rules>,
    shares: Shares,
    jobs: Jobs,
    /// Each node's region. See `set_node_regions`.
    node_regions: BTreeMap<NodeId, String>,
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
        Self { accounts: Accounts::new(seed), ..Self::default() }
    }

    /// Applies one command from the log. `stamp` is the time at the leader that proposed it. An older stamp does not
    /// set cluster time back, unless the command is `Rewind`.
    pub fn apply(&mut self, command: &Command, stamp: Timestamp) -> Applied {
        self.advance_time(command, stamp);
        // Whether a regional group counts as disconnected depends on the time, which has just advanced.
        self.detect_disconnected();
        let mut notifications = Vec::new();
        self.detect_expired_stock(&mut notifications);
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
        if self.accounts.is_small() {
            debug_assert_eq!(self.check(), Ok(()), "after {command:?}");
        }
        Applied { outcome, notifications }
    }

    /// Checks every bucket, lease and sum.
    pub fn check(&self) -> Result<(), Violation> {
        self.accounts.check()?;
        for (index, lease) in self.accounts.leases.iter() {
            if !self.sessions.contains_key(&lease.session) {
                return Err(Violation(format!("lease {index} is missing from its session: {lease:?}")));
            }
        }
        for (bucket, top_ups) in &self.top_ups {
            if self.accounts.buckets.get(*bucket).is_none() || top_ups.total() <= 0 {
                return Err(Violation(format!("bucket {bucket} is missing or has no top-ups: {top_ups:?}")));
            }
        }
        Ok(())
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
        for lease in self.accounts.leases.indexes() {
            self.end_lease(lease);
        }
        self.remove_all_groups();
        self.sessions.clear();
        self.incarnations.clear();
        self.forfeits = Forfeits::default();
    }

    fn apply_batches(&mut self, batches: &[Batch], notifications: &mut Vec<LeaseNotification>) -> Outcome {
        let responses = batches.iter().map(|batch| self.apply_batch(batch, notifications)).collect();
        self.draft_urgent_report();
        Outcome::Answers(responses)
    }

    /// Adds usage to a row. A future hour means that the node's clock is ahead, so the current hour is used instead.
    fn record_row(&mut self, key: &RowKey, row: &Row) {
        let now = self.now.hour();
        // A regional group keeps no rows of its own. It passes them on to the leader.
        if self.is_regional() {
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
