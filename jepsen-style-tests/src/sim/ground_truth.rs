//! The ground truth, tracked outside the system under test: the actual spend at providers, and the outcome of each
//! request. Spend belongs to the window of the lease that paid for it. The properties compare the quota state with these
//! records.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId};
use tollgate_ratelimit::quota_state::command::{Batch, LeaseId, SessionId};
use tollgate_ratelimit::quota_state::jobs::JobId;
use tollgate_ratelimit::quota_state::rows::Change;
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::ReservedPart;
use tollgate_ratelimit::{Row, RowKey};

use super::plan::{Job, StreamProfile};

/// Identifies a bucket by its name and the start of its window.
pub type Bucket = (BucketName, Timestamp);

/// The actual spend in a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent {
    /// Spent from leases.
    pub leased: Amount,
    /// Spent from a bounded budget's per-node allowance, which needs no lease.
    pub lent: Amount,
    /// Spent beyond the reservation when nothing more could be reserved.
    pub overrun: Amount,
    /// Spent beyond the reservation by a process that died before it journaled the settlement. The quota state counts this
    /// amount only if the process had already reported the lease's totals.
    pub unproven: Amount,
    /// Reserved but not spent by requests that never ended. The quota state counts it.
    pub unknown: Amount,
    /// Reserved but not spent by requests whose end is not in the journal. The quota state counts this amount, unless the
    /// lease was closed first.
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
    pub fn add(&mut self, other: Self) {
        self.leased += other.leased;
        self.lent += other.lent;
        self.overrun += other.overrun;
        self.unproven += other.unproven;
        self.unknown += other.unknown;
        self.unjournaled += other.unjournaled;
    }
}

/// When the bucket of an agent session may expire, and what it may have forgotten.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    /// Its latest spend plus the idle timeout.
    pub at: Timestamp,
    /// The leased spend before the last time that it could have expired.
    pub forgotten: Amount,
    /// How often it could have expired.
    count: u64,
    leased: Amount,
}

/// The bucket, window and holder of a lease.
#[derive(Clone, Debug)]
pub struct LeaseOrigin {
    /// The lease's bucket.
    pub bucket: BucketName,
    /// The lease's window.
    pub window: Span,
    /// The session that holds the lease.
    pub session: SessionId,
}

/// What the quota state should record for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedRecord {
    /// The request is still in flight.
    Open,
    /// Its cost, in tokens.
    Cost(u64),
    /// An unknown outcome, with the maximum cost in tokens.
    Unknown(u64),
    /// No record.
    Nothing,
}

/// A request that was sent to a provider.
#[derive(Clone, Debug)]
pub struct SentRequest {
    /// The session that sent it.
    pub session: SessionId,
    /// Its row key, with the hour set to 0.
    pub key: RowKey,
    /// What the quota state should record.
    pub expected: ExpectedRecord,
    /// The tokens of the initial reservation.
    pub initial_tokens: u64,
    /// The journal offset and the additional tokens of each extension.
    pub extensions: Vec<(usize, u64)>,
    /// The journal offset of the reservation.
    pub reserved_at: usize,
    /// Whether its cost has been spent in the wallet.
    pub is_spent: bool,
    /// The journal offset of its settlement or release.
    pub ended_at: Option<usize>,
    /// Reserved but not spent. The quota state may count these amounts in addition to the cost.
    pub unspent: Vec<(SpendSource, Amount)>,
    /// Spent beyond the reservation. The quota state may miss this until the journal has the settlement.
    pub excess: Vec<(SpendSource, Spent)>,
}

impl SentRequest {
    /// The maximum cost according to the first `kept` bytes of the journal.
    fn max_tokens(&self, kept: usize) -> u64 {
        let more = self.extensions.iter().filter(|(at, _)| *at <= kept).map(|(_, tokens)| tokens);
        self.initial_tokens + more.sum::<u64>()
    }
}

/// A streamed response that has ended.
#[derive(Clone, Copy, Debug)]
pub struct FinishedStream {
    /// Tokens that the provider generated, including those after the last chunk that the node received.
    pub generated: u64,
    /// Tokens charged.
    pub charged: u64,
    /// Tokens reserved.
    pub reserved: u64,
    /// How the provider streamed it.
    pub profile: StreamProfile,
    /// The node's estimate of the rate, in tokens per second.
    pub rate: u64,
    /// Whether the node was suspended during the stream.
    pub was_suspended: bool,
}

/// The source that paid for an amount.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpendSource {
    /// A lease.
    Lease(LeaseId),
    /// A bucket for which the session had no lease yet.
    Unleased(SessionId, BucketName),
}

/// Everything that actually happened in a run.
#[derive(Debug, Default)]
pub struct GroundTruth {
    /// Cluster time at the start of the run.
    pub start: Timestamp,
    /// Every lease that was granted.
    pub leases: BTreeMap<LeaseId, LeaseOrigin>,
    /// The spend in each bucket.
    pub spent: BTreeMap<Bucket, Spent>,
    /// The buckets of agent sessions.
    pub expiries: BTreeMap<Bucket, Expiry>,
    /// Spend without a lease, which the session's first lease of the bucket will absorb.
    pub unleased: BTreeMap<(SessionId, BucketName), Spent>,
    /// Spend that no lease ever absorbed, per budget. The quota state decides which window pays for it.
    pub unattributed: BTreeMap<BudgetId, Spent>,
    /// Each session's first lease of a bucket, with the offset of the journal record for that lease.
    pub first_leases: Vec<(SessionId, LeaseId, usize)>,
    /// Every budget, as it was first created.
    pub budgets: BTreeMap<BudgetId, Budget>,
    /// Each budget's limits over time, as (time of the change, limit, burst of a rolling window).
    pub limits: BTreeMap<BudgetId, Vec<(Timestamp, Amount, Amount)>>,
    /// Deleted budgets. Their spend without a lease no longer reaches the quota state.
    pub deleted: BTreeSet<BudgetId>,
    /// Budgets that are currently missing from the configuration.
    pub missing: BTreeSet<BudgetId>,
    /// Budgets that an operator deleted in order to recreate them.
    pub recreated: BTreeSet<BudgetId>,
    /// The sum of operator credits.
    pub credits: BTreeMap<Bucket, Amount>,
    /// The sum of operator credits and debits.
    pub adjusted: BTreeMap<Bucket, i64>,
    /// Budgets with spend beyond their leases, which may carry debt into later windows.
    pub overran: BTreeSet<BudgetId>,
    /// The ids of the applied adjustments.
    pub adjustment_ids: BTreeSet<String>,
    /// The sum of row corrections, with the key's hour set to 0.
    pub corrections: BTreeMap<RowKey, Change>,
    /// The sessions that spent from each bucket.
    pub spenders: BTreeMap<Bucket, BTreeSet<SessionId>>,
    /// Sessions that lost their journal or were forgotten.
    pub lost: BTreeSet<SessionId>,
    /// The lost sessions that an operator forgot. The quota state rejects their batches.
    pub forgotten: BTreeSet<SessionId>,
    /// Every job, and when it ends if it was reserved.
    pub jobs: BTreeMap<JobId, (Job, Option<u64>)>,
    /// All admitted requests.
    pub requests: Vec<SentRequest>,
    /// The sequence number of each session's last applied batch.
    pub applied: BTreeMap<SessionId, u64>,
    /// Rows that never reached the quota state, because the process did not know whether their batch was applied and did not
    /// resend it.
    pub unreported_rows: Vec<(RowKey, Row)>,
    /// Buckets with new spend, which the properties check after the current event.
    pub touched: Vec<Bucket>,
    /// The stream that just ended, which the properties check after the current event.
    pub finished_stream: Option<FinishedStream>,
}

impl GroundTruth {
    /// Records spend from `source`.
    pub fn spend(&mut self, source: &SpendSource, spent: Spent) {
        match source {
            SpendSource::Lease(lease) => {
                let Some(origin) = self.leases.get(lease) else { return };
                if spent != (Spent { leased: spent.leased, ..Spent::default() }) {
                    self.overran.insert(origin.bucket.budget);
                }
                let bucket = (origin.bucket.clone(), origin.window.start);
                self.spenders.entry(bucket.clone()).or_default().insert(origin.session);
                self.spent.entry(bucket.clone()).or_default().add(spent);
                self.touched.push(bucket);
            }
            SpendSource::Unleased(session, bucket) => {
                self.overran.insert(bucket.budget);
                self.unleased.entry((*session, bucket.clone())).or_default().add(spent);
            }
        }
    }

    /// Attributes a session's earlier spend in a bucket to its first lease, which the journal records at `offset`.
    pub fn attribute_to_lease(&mut self, lease: LeaseId, offset: usize) {
        let Some(origin) = self.leases.get(&lease) else { return };
        self.first_leases.push((origin.session, lease, offset));
        let key = (origin.session, origin.bucket.clone());
        if let Some(spent) = self.unleased.remove(&key) {
            self.spend(&SpendSource::Lease(lease), spent);
        }
        let (session, bucket) = key;
        for request in self.requests.iter_mut().rev().filter(|request| request.session == session) {
            let sources = request.unspent.iter_mut().map(|(source, _)| source);
            let sources = sources.chain(request.excess.iter_mut().map(|(source, _)| source));
            for source in sources.filter(|source| **source == SpendSource::Unleased(session, bucket.clone()))
            {
                *source = SpendSource::Lease(lease);
            }
        }
    }

    /// Marks the spend that an ended session made without a lease as permanently unattributed.
    pub fn abandon_unleased(&mut self, session: SessionId) {
        let left: Vec<_> = self.unleased.extract_if(.., |(owner, _), _| *owner == session).collect();
        for ((_, bucket), spent) in left {
            self.unattributed.entry(bucket.budget).or_default().add(spent);
        }
    }

    /// Records that a session's last batch will not be resent. Its rows are lost unless the batch was applied.
    pub fn abandon_batch(&mut self, batch: Batch) {
        if self.applied.get(&batch.session).is_none_or(|last| *last < batch.sequence) {
            self.unreported_rows.extend(batch.rows);
        }
    }

    /// Moves a process's requests to its new session, whose journal starts with a checkpoint of the old one.
    pub fn resume_as(&mut self, old: SessionId, new: SessionId) {
        let moved = |source: &mut SpendSource| {
            if let SpendSource::Unleased(session, _) = source
                && *session == old
            {
                *session = new;
            }
        };
        for request in self.requests.iter_mut().filter(|request| request.session == old) {
            request.session = new;
            request.reserved_at = 0;
            request.ended_at = request.ended_at.map(|_| 0);
            request.extensions.iter_mut().for_each(|(at, _)| *at = 0);
            request.unspent.iter_mut().for_each(|(source, _)| moved(source));
            request.excess.iter_mut().for_each(|(source, _)| moved(source));
        }
        let unleased: Vec<_> = self.unleased.extract_if(.., |(owner, _), _| *owner == old).collect();
        self.unleased.extend(unleased.into_iter().map(|((_, bucket), spent)| ((new, bucket), spent)));
    }

    /// Records that a process died and its journal kept `kept` bytes. Open requests may count in full, and requests
    /// that ended in the lost part have an unknown outcome.
    pub fn truncate_journal(&mut self, session: SessionId, kept: usize) {
        let mut remainders = Vec::new();
        let mut excesses = Vec::new();
        for request in self.requests.iter_mut().filter(|request| request.session == session) {
            let reserved = request.reserved_at <= kept;
            let is_lost = match (request.ended_at, request.expected) {
                (Some(at), _) => at > kept,
                (None, ExpectedRecord::Open) => true,
                (None, ExpectedRecord::Unknown(_)) => !reserved,
                (None, ExpectedRecord::Cost(_) | ExpectedRecord::Nothing) => false,
            };
            if let (false, ExpectedRecord::Unknown(_)) = (is_lost, request.expected) {
                request.expected = ExpectedRecord::Unknown(request.max_tokens(kept)); // Its extensions may be lost.
            }
            if is_lost {
                request.expected = if reserved {
                    ExpectedRecord::Unknown(request.max_tokens(kept))
                } else {
                    ExpectedRecord::Nothing
                };
                request.ended_at = None;
                let is_spent = request.is_spent;
                remainders
                    .extend(request.unspent.drain(..).map(|(source, unspent)| (source, unspent, is_spent)));
                excesses.append(&mut request.excess);
            }
        }
        for (_, lease, _) in
            self.first_leases.extract_if(.., |(owner, _, at)| *owner == session && *at > kept)
        {
            // The earlier spend is then reported by bucket name, in whichever window is current at that time.
            if let Some(origin) = self.leases.get(&lease) {
                self.unattributed.entry(origin.bucket.budget).or_default();
            }
        }
        for (source, excess) in excesses {
            self.mark_unproven(&source, excess);
        }
        for (source, unspent, is_spent) in remainders {
            let (unjournaled, unknown) = if is_spent { (unspent, 0) } else { (0, unspent) };
            self.spend(&source, Spent { unknown, unjournaled, ..Spent::default() });
        }
    }

    /// Records the difference between a request's cost and its reservation for one source.
    pub fn record_difference(
        &mut self,
        sent: usize,
        source: SpendSource,
        reserved: ReservedPart,
        leased: Amount,
        overrun: Amount,
    ) {
        let sent = &mut self.requests[sent];
        let unspent = (reserved.leased + reserved.allowance).saturating_sub(leased + overrun);
        if unspent > 0 {
            sent.unspent.push((source, unspent));
            return;
        }
        let excess = Spent {
            leased: leased.saturating_sub(reserved.leased),
            overrun: overrun.saturating_sub(reserved.allowance),
            ..Spent::default()
        };
        if excess != Spent::default() {
            sent.excess.push((source, excess));
        }
    }

    /// Reclassifies spend whose journal record was lost as unproven.
    fn mark_unproven(&mut self, source: &SpendSource, excess: Spent) {
        let spent = match source {
            SpendSource::Lease(lease) => {
                let Some(origin) = self.leases.get(lease) else { return };
                self.spent.entry((origin.bucket.clone(), origin.window.start)).or_default()
            }
            SpendSource::Unleased(session, bucket) => {
                self.unleased.entry((*session, bucket.clone())).or_default()
            }
        };
        spent.leased -= excess.leased;
        spent.overrun -= excess.overrun;
        spent.unproven += excess.leased + excess.overrun;
    }

    /// Records the time of a bucket's latest spend.
    pub fn record_use(&mut self, bucket: &Bucket, now: Timestamp) {
        if let Some(idle_ms) = self.budgets.get(&bucket.0.budget).and_then(Budget::idle_ms) {
            let expiry = self.expiries.entry(bucket.clone()).or_insert(Expiry {
                at: Timestamp::NEVER,
                count: 0,
                leased: 0,
                forgotten: 0,
            });
            if now >= expiry.at {
                expiry.count += 1;
                expiry.forgotten = expiry.leased;
            }
            expiry.at = now.plus(idle_ms);
            expiry.leased = self.spent.get(bucket).map_or(0, |spent| spent.leased);
        }
    }

    /// The maximum that strict enforcement allows a bucket to spend until `now`, using the highest limit during its
    /// window.
    pub fn allowed(&self, bucket: &Bucket, now: Timestamp) -> Option<i128> {
        use tollgate_ratelimit::window::Window;
        let (name, start) = bucket;
        let budget = self.budgets.get(&name.budget)?;
        let limits = self.limits.get(&name.budget)?;
        // A window's leases can be prefetched, so the previous limit counts too.
        let before = limits.iter().rposition(|(at, ..)| *at <= *start).unwrap_or_default().saturating_sub(1);
        let limit = limits[before..].iter().map(|(_, limit, _)| *limit).max()?;
        let burst = limits[before..].iter().map(|(.., burst)| *burst).max()?;
        let base = match &budget.window {
            Window::Rolling(rolling) => {
                let passed = now.since(self.start) + 10_000;
                i128::from(burst) + i128::from(limit) * i128::from(passed) / i128::from(rolling.period_ms)
            }
            Window::Fixed(_) | Window::Lifetime => {
                i128::from(limit) * i128::from(1 + self.expiries.get(bucket).map_or(0, |expiry| expiry.count))
            }
        };
        Some(base + i128::from(self.credits.get(bucket).copied().unwrap_or_default()))
    }
}
