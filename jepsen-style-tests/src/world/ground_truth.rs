//! The ground truth, tracked outside the system under test: the actual spend at providers, and the outcome of each
//! request. Spend belongs to the window of the lease that paid for it, whichever quota state granted that lease. The
//! properties compare the quota states with these records.
//!
//! A *journal offset* counts the bytes that a session has written, so a record is lost if its offset is above the bytes
//! that survive. `Spent` describes the kinds of spend, such as `unknown` and `unproven`.
//!
//! Some budgets let a node spend before it has a lease. The window of that spend is not known yet, so it waits in
//! `unleased`. It moves to `spent` when the session gets its first lease of the bucket, or to `unattributed` if the
//! session ends without one.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId};
use tollgate_ratelimit::quota_state::command::{Batch, SessionId};
use tollgate_ratelimit::quota_state::jobs::JobId;
use tollgate_ratelimit::quota_state::rows::Change;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::Window;
use tollgate_ratelimit::{QuotaState, Row, RowKey};

use super::action::Job;
use super::log::{GLOBAL, LogId};
use super::sent::{FinishedStream, SentRequest};
use super::spend::{Bucket, Lease, LeaseOrigin, RollingLease, Session, SpendSource, Spent};

/// The quota state drops the bucket of an agent session after an idle timeout, and forgets its spend. This tracks when
/// that may happen to a bucket, and how much it may have forgotten.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    /// When the bucket may expire: the time of its latest spend plus the idle timeout.
    pub at: Timestamp,
    /// The most that the quota state may have forgotten: all leased spend before the last possible expiry.
    pub forgotten: Amount,
    /// How often it could have expired.
    pub count: u64,
    /// The bucket's total leased spend when it was last used. It becomes `forgotten` if the bucket then expires.
    leased: Amount,
}

/// A budget's limit from some time on.
#[derive(Clone, Copy, Debug)]
pub struct LimitChange {
    /// Cluster time at the change.
    pub at: Timestamp,
    /// The limit.
    pub limit: Amount,
    /// The burst of a rolling window, or else 0.
    pub burst: Amount,
}

/// A batch job that a client has created.
#[derive(Clone, Copy, Debug)]
pub(super) struct CreatedJob {
    pub(super) job: Job,
    /// When it ends at the provider. `None` until it is reserved.
    pub(super) ends_at_ms: Option<u64>,
}

/// A session's first lease of a bucket.
#[derive(Clone, Copy, Debug)]
struct FirstLease {
    session: Session,
    budget: BudgetId,
    /// The offset of the lease's journal record.
    offset: usize,
}

/// Everything that actually happened in a run.
#[derive(Debug, Default)]
pub struct GroundTruth {
    /// Cluster time at the start of the run.
    pub start: Timestamp,
    /// Whether any regional group was created.
    pub had_groups: bool,

    /// Every lease that was granted to a node.
    pub leases: BTreeMap<Lease, LeaseOrigin>,
    /// The leases on rolling buckets that their holders have not closed.
    pub(super) rolling_leases: BTreeMap<Lease, RollingLease>,
    /// The spend in each bucket.
    pub spent: BTreeMap<Bucket, Spent>,
    /// The part of each bucket's leased spend that the leases of regional groups paid for.
    pub leased_in_groups: BTreeMap<Bucket, Amount>,
    /// The buckets of agent sessions.
    pub expiries: BTreeMap<Bucket, Expiry>,
    /// Spend without a lease, which the session's first lease of the bucket will absorb.
    unleased: BTreeMap<(Session, BucketName), Spent>,
    /// Spend that no lease ever absorbed, per budget. The quota state decides which window pays for it.
    pub unattributed: BTreeMap<BudgetId, Spent>,
    /// Where the journals record first leases. If such a record is lost, the spend that it absorbed is unattributed.
    first_leases: Vec<FirstLease>,
    /// The sessions that spent from each bucket.
    pub spenders: BTreeMap<Bucket, BTreeSet<Session>>,

    /// Every budget, as it was first created.
    pub budgets: BTreeMap<BudgetId, Budget>,
    /// Each budget's limits over time.
    pub limits: BTreeMap<BudgetId, Vec<LimitChange>>,
    /// Deleted budgets. Their spend without a lease no longer reaches the quota state.
    pub deleted: BTreeSet<BudgetId>,
    /// Budgets that are currently missing from the configuration.
    pub missing: BTreeSet<BudgetId>,
    /// Budgets that an operator deleted in order to recreate them.
    pub recreated: BTreeSet<BudgetId>,
    /// Budgets with spend beyond their leases, which may carry debt into later windows.
    pub overran: BTreeSet<BudgetId>,

    /// The sum of operator credits.
    pub credits: BTreeMap<Bucket, Amount>,
    /// The sum of operator credits and debits.
    pub adjusted: BTreeMap<Bucket, i64>,
    /// The forfeited amounts that an operator has returned.
    pub returned: BTreeMap<Bucket, Amount>,
    /// The ids of the applied adjustments.
    pub(super) adjustment_ids: BTreeSet<String>,
    /// The sum of row corrections, with the key's hour set to 0.
    pub corrections: BTreeMap<RowKey, Change>,

    /// Sessions that lost their journal or were forgotten.
    pub lost: BTreeSet<Session>,
    /// Sessions that the quota state has declared inactive (fenced), if its rules then make them forfeit their leases
    /// on rolling buckets. A forfeited lease counts as spent in full.
    pub fenced: BTreeSet<Session>,
    /// The lost sessions whose batches no quota state accepts any more.
    pub forgotten: BTreeSet<Session>,
    /// The sequence number of each session's last applied batch.
    pub(super) applied: BTreeMap<Session, u64>,

    pub(super) jobs: BTreeMap<JobId, CreatedJob>,
    /// All admitted requests.
    pub requests: Vec<SentRequest>,
    /// The number of requests in the rows that any quota state has accepted. `lose_rows` subtracts those that are lost
    /// with a regional group.
    pub reported_requests: u64,
    /// Rows that can no longer reach the global quota state.
    pub unreported_rows: Vec<(RowKey, Row)>,

    /// Buckets with new spend, which the properties check after the current event.
    pub touched: Vec<Bucket>,
    /// The stream that just ended, which the properties check after the current event.
    pub finished_stream: Option<FinishedStream>,
}

impl GroundTruth {
    pub(super) fn new(start: Timestamp) -> Self {
        Self { start, ..Self::default() }
    }

    /// Records spend from `source`. Spend from a lease goes to the lease's bucket. Other spend waits in `unleased`.
    pub(super) fn spend(&mut self, source: &SpendSource, spent: Spent) {
        match source {
            SpendSource::Lease(lease) => {
                let Some(origin) = self.leases.get(lease) else { return };
                // Whether every field but `leased` is 0.
                let is_all_leased = spent == Spent { leased: spent.leased, ..Spent::default() };
                if !is_all_leased {
                    self.overran.insert(origin.name.budget);
                }

                if let Some(rolling) = self.rolling_leases.get_mut(lease) {
                    rolling.spent += spent.leased;
                }
                let bucket = origin.bucket();
                if lease.log != GLOBAL {
                    *self.leased_in_groups.entry(bucket.clone()).or_default() += spent.leased;
                }
                self.spenders.entry(bucket.clone()).or_default().insert(origin.session);
                self.spent.entry(bucket.clone()).or_default().add(spent);
                self.touched.push(bucket);
            }
            SpendSource::Unleased(session, name) => {
                self.overran.insert(name.budget);
                self.unleased.entry((*session, name.clone())).or_default().add(spent);
            }
        }
    }

    /// Attributes a session's earlier spend in a bucket to its first lease, which the journal records at `offset`.
    pub(super) fn attribute_to_lease(&mut self, lease: Lease, offset: usize) {
        let Some(LeaseOrigin { name, session, .. }) = self.leases.get(&lease).cloned() else { return };
        self.first_leases.push(FirstLease { session, budget: name.budget, offset });
        if let Some(spent) = self.unleased.remove(&(session, name.clone())) {
            self.spend(&SpendSource::Lease(lease), spent);
        }

        // The records of single requests must name the lease too, in case `truncate_journal` reads them.
        let unleased = SpendSource::Unleased(session, name);
        for request in self.requests.iter_mut().filter(|request| request.session == session) {
            for source in request.sources_mut().filter(|source| **source == unleased) {
                *source = SpendSource::Lease(lease);
            }
        }
    }

    /// Marks the spend that an ended session made without a lease as permanently unattributed.
    pub(super) fn abandon_unleased(&mut self, session: Session) {
        for (name, spent) in self.take_unleased(session) {
            self.unattributed.entry(name.budget).or_default().add(spent);
        }
    }

    fn take_unleased(&mut self, session: Session) -> Vec<(BucketName, Spent)> {
        let own = self.unleased.extract_if(.., |(owner, _), _| *owner == session);
        own.map(|((_, name), spent)| (name, spent)).collect()
    }

    /// Records that a session's last batch will not be resent. Its rows are lost unless the batch was applied.
    pub(super) fn abandon_batch(&mut self, log: LogId, batch: Batch) {
        let last_applied = self.applied.get(&Session { log, id: batch.session });
        if last_applied.is_none_or(|last| *last < batch.sequence) {
            self.unreported_rows.extend(batch.rows);
        }
    }

    /// Records that no quota state accepts a session's batches any more.
    pub(super) fn forget(&mut self, session: Session) {
        self.lost.insert(session);
        self.forgotten.insert(session);
    }

    /// Records that a regional group with these sessions has ended without returning its balance.
    pub(super) fn lose_group(&mut self, log: LogId, sessions: impl Iterator<Item = SessionId>) {
        for id in sessions {
            self.forget(Session { log, id });
        }
    }

    /// Records that the last copy of rows is gone, which a regional group had accepted but not reported.
    pub(super) fn lose_rows(&mut self, rows: Vec<(RowKey, Row)>) {
        self.reported_requests -= rows.iter().map(|(_, row)| row.requests).sum::<u64>();
        self.unreported_rows.extend(rows);
    }

    /// Moves an account's requests to its new session, whose journal starts with a checkpoint of the old one.
    pub(super) fn resume_as(&mut self, old: Session, new: Session) {
        for request in self.requests.iter_mut().filter(|request| request.session == old) {
            request.move_to(new);
        }
        for (name, spent) in self.take_unleased(old) {
            self.unleased.insert((new, name), spent);
        }
    }

    /// Records that a session has ended abruptly, and that its journal kept `kept` bytes. For each request whose end is
    /// not in those bytes, the quota state may count the reservation instead of the cost. The difference is recorded as
    /// a *remainder* (reserved but not spent) or an *excess* (spent but not reserved).
    pub(super) fn truncate_journal(&mut self, session: Session, kept: usize) {
        let mut remainders = Vec::new();
        let mut excesses = Vec::new();
        for request in self.requests.iter_mut().filter(|request| request.session == session) {
            let lacks_end = request.truncate(kept);
            if !lacks_end {
                continue;
            }
            excesses.append(&mut request.excess);
            for (source, unspent) in request.unspent.drain(..) {
                // The recovery counts the whole reservation. That is certain for a request that never ended. If it did
                // end, its lease may have been closed with the true cost first.
                let remainder = if request.is_spent {
                    Spent { unjournaled: unspent, ..Spent::default() }
                } else {
                    Spent { unknown: unspent, ..Spent::default() }
                };
                remainders.push((source, remainder));
            }
        }

        self.lose_first_leases(session, kept);
        for (source, excess) in excesses {
            self.mark_unproven(&source, excess);
        }
        for (source, remainder) in remainders {
            self.spend(&source, remainder);
        }
    }

    /// Handles a session's first leases whose records are beyond the `kept` bytes of its journal. Without such a
    /// record, the spend that preceded the lease is reported by bucket name, and lands in whichever window is then
    /// current.
    fn lose_first_leases(&mut self, session: Session, kept: usize) {
        let is_lost = |first: &mut FirstLease| first.session == session && first.offset > kept;
        for lost in self.first_leases.extract_if(.., is_lost) {
            // The entry may be empty. Its presence makes the properties compare the budget's windows as one.
            self.unattributed.entry(lost.budget).or_default();
        }
    }

    /// Reclassifies spend whose journal record was lost as unproven.
    fn mark_unproven(&mut self, source: &SpendSource, excess: Spent) {
        let spent = match source {
            SpendSource::Lease(lease) => {
                let Some(origin) = self.leases.get(lease) else { return };
                if lease.log != GLOBAL {
                    *self.leased_in_groups.entry(origin.bucket()).or_default() -= excess.leased;
                }
                if let Some(rolling) = self.rolling_leases.get_mut(lease) {
                    rolling.spent -= excess.leased;
                }
                self.spent.entry(origin.bucket()).or_default()
            }
            SpendSource::Unleased(session, name) => {
                self.unleased.entry((*session, name.clone())).or_default()
            }
        };
        spent.leased -= excess.leased;
        spent.overrun -= excess.overrun;
        spent.unproven += excess.leased + excess.overrun;
    }

    /// The forfeited amount that an operator has returned to a bucket. Its lost holder may have spent it already.
    pub(crate) fn returned_to(&self, bucket: &Bucket) -> Amount {
        self.returned.get(bucket).copied().unwrap_or_default()
    }

    /// Whether a fenced session may have forfeited leases of this budget, although its journal is intact.
    pub(crate) fn may_forfeit_when_fenced(&self, budget: BudgetId) -> bool {
        !self.fenced.is_empty() && matches!(self.budgets[&budget].window, Window::Rolling(_))
    }

    /// What the holders of forfeited shares of `budget` spent from refills that they never reported. Call this after
    /// all sessions are closed, when every lease that its holder did not close has been forfeited.
    pub(crate) fn unreported_refills(&self, budget: BudgetId) -> Amount {
        let shares = self
            .rolling_leases
            .iter()
            .filter(|(lease, rolling)| rolling.is_share && self.leases[lease].name.budget == budget);
        shares.map(|(_, share)| share.spent.saturating_sub(share.counted)).sum()
    }

    /// The number of jobs that the provider ran and the global quota state has settled. Each has a row with one
    /// request.
    pub(crate) fn jobs_settled(&self, global: &QuotaState) -> u64 {
        // A job has an end time once it is reserved, and stays open in the quota state until it is settled.
        let started = self.jobs.values().filter(|created| created.ends_at_ms.is_some()).count();
        (started - global.jobs().open.len()) as u64
    }

    /// Records the time of a bucket's latest spend, if the bucket belongs to an agent session.
    pub(crate) fn record_use(&mut self, bucket: &Bucket, now: Timestamp) {
        let Some(idle_ms) = self.budgets.get(&bucket.name.budget).and_then(Budget::idle_ms) else { return };
        let unused = Expiry { at: Timestamp::NEVER, count: 0, leased: 0, forgotten: 0 };
        let expiry = self.expiries.entry(bucket.clone()).or_insert(unused);
        // The bucket was idle for long enough to expire, so it may have forgotten all spend before this one.
        if now >= expiry.at {
            expiry.count += 1;
            expiry.forgotten = expiry.leased;
        }
        expiry.at = now.plus(idle_ms);
        expiry.leased = self.spent.get(bucket).map_or(0, |spent| spent.leased);
    }
}
