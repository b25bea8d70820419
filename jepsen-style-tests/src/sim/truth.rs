//! The ground truth, tracked outside the system under test: what providers actually spent, by the window of the lease
//! that paid, and the outcome of each request. The properties compare the ledger with it.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId};
use tollgate_ratelimit::ledger::command::{Batch, LeaseId, SessionId};
use tollgate_ratelimit::ledger::rows::Change;
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::HeldPart;
use tollgate_ratelimit::{Row, RowKey};

use super::plan::Writer;

/// Identifies a bucket by its name and the start of its window.
pub type Bucket = (BucketName, Timestamp);

/// The actual spend in a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent {
    /// Spent from leases.
    pub leased: Amount,
    /// Spent from the allowance that needs no lease.
    pub lent: Amount,
    /// Spent beyond the reservation when nothing more could be reserved.
    pub beyond: Amount,
    /// Spent beyond the reservation by a process that died before it journaled the settlement. The ledger has it only
    /// if the lease's totals were reported first.
    pub unproven: Amount,
    /// Reserved but not spent by requests that never ended. The ledger counts it.
    pub unknown: Amount,
    /// Reserved but not spent by requests whose end is not in the journal. The ledger counts it, unless the lease was
    /// closed first.
    pub unnoted: Amount,
}

impl Spent {
    /// The actual spend that the journals can prove.
    pub const fn real(self) -> Amount {
        self.leased + self.lent + self.beyond
    }

    /// The amount that the ledger may or may not count.
    pub const fn unsure(self) -> Amount {
        self.unproven + self.unnoted
    }

    /// Adds `other` field by field.
    pub fn add(&mut self, more: Self) {
        self.leased += more.leased;
        self.lent += more.lent;
        self.beyond += more.beyond;
        self.unproven += more.unproven;
        self.unknown += more.unknown;
        self.unnoted += more.unnoted;
    }
}

/// The bucket, window and holder of a lease.
#[derive(Clone, Debug)]
pub struct Home {
    /// The lease's bucket.
    pub bucket: BucketName,
    /// The lease's window.
    pub window: Span,
    /// The session that holds the lease.
    pub session: SessionId,
}

/// What the ledger should record for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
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
pub struct Sent {
    /// The session that sent it.
    pub session: SessionId,
    /// Its row key, with the hour set to 0.
    pub key: RowKey,
    /// What the ledger should record.
    pub known: Known,
    /// The tokens of the initial reservation.
    pub bound: u64,
    /// The journal offset and the additional tokens of each extension.
    pub more: Vec<(usize, u64)>,
    /// The journal offset of the reservation.
    pub reserved_at: usize,
    /// Whether its cost has been spent in the wallet.
    pub is_spent: bool,
    /// The journal offset of its settlement or release.
    pub ended_at: Option<usize>,
    /// Reserved but not spent. The ledger may count this in addition.
    pub rest: Vec<(Where, Amount)>,
    /// Spent beyond the reservation. The ledger may miss this until the journal has the settlement.
    pub excess: Vec<(Where, Spent)>,
}

impl Sent {
    /// The maximum cost according to the first `kept` bytes of the journal.
    fn most(&self, kept: usize) -> u64 {
        let more = self.more.iter().filter(|(at, _)| *at <= kept).map(|(_, tokens)| tokens);
        self.bound + more.sum::<u64>()
    }
}

/// A streamed response that has ended.
#[derive(Clone, Copy, Debug)]
pub struct Answered {
    /// Tokens that the provider generated, including those after the last chunk that the node received.
    pub written: u64,
    /// Tokens charged.
    pub charged: u64,
    /// Tokens reserved.
    pub held: u64,
    /// How the provider streamed it.
    pub writer: Writer,
    /// The node's estimate of the rate, in tokens per second.
    pub pace: u64,
    /// Whether the node was suspended during the stream.
    pub slept: bool,
}

/// The source that paid for an amount.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Where {
    /// A lease.
    Lease(LeaseId),
    /// A bucket for which the session had no lease yet.
    Unplaced(SessionId, BucketName),
}

/// Everything that actually happened in a run.
#[derive(Debug, Default)]
pub struct Truth {
    /// Cluster time at the start of the run.
    pub start: Timestamp,
    /// Every lease that was granted.
    pub leases: BTreeMap<LeaseId, Home>,
    /// The spend in each bucket.
    pub spent: BTreeMap<Bucket, Spent>,
    /// Spend without a lease, which the session's first lease of the bucket will absorb.
    pub unplaced: BTreeMap<(SessionId, BucketName), Spent>,
    /// Spend that no lease ever absorbed, per budget. The ledger decides which window pays for it.
    pub homeless: BTreeMap<BudgetId, Spent>,
    /// The first leases that journals recorded, with the record's offset.
    pub named: Vec<(SessionId, LeaseId, usize)>,
    /// Every budget, as it was first created.
    pub budgets: BTreeMap<BudgetId, Budget>,
    /// Each budget's history of start time, limit and rolling-window burst.
    pub limits: BTreeMap<BudgetId, Vec<(Timestamp, Amount, Amount)>>,
    /// Deleted budgets. Their spend without a lease no longer reaches the ledger.
    pub deleted: BTreeSet<BudgetId>,
    /// Budgets that are currently missing from the configuration.
    pub missing: BTreeSet<BudgetId>,
    /// Budgets that an operator deleted in order to recreate them.
    pub remade: BTreeSet<BudgetId>,
    /// The sum of operator credits.
    pub credits: BTreeMap<Bucket, Amount>,
    /// The sum of operator credits and debits.
    pub adjusted: BTreeMap<Bucket, i64>,
    /// Budgets with spend beyond their leases, which may carry debt into later windows.
    pub overran: BTreeSet<BudgetId>,
    /// The ids of the applied adjustments.
    pub entries: BTreeSet<String>,
    /// The sum of row corrections, with the key's hour set to 0.
    pub corrections: BTreeMap<RowKey, Change>,
    /// The sessions that spent from each bucket.
    pub spenders: BTreeMap<Bucket, BTreeSet<SessionId>>,
    /// Sessions that lost their journal or were forgotten.
    pub lost: BTreeSet<SessionId>,
    /// The lost sessions that an operator forgot. The ledger rejects their batches.
    pub silenced: BTreeSet<SessionId>,
    /// All admitted requests.
    pub requests: Vec<Sent>,
    /// The sequence number of each session's last applied batch.
    pub applied: BTreeMap<SessionId, u64>,
    /// Rows that never reached the ledger, because a process could not tell whether they had and did not resend them.
    pub untold: Vec<(RowKey, Row)>,
    /// Buckets with new spend, which the properties check after the current event.
    pub touched: Vec<Bucket>,
    /// The stream that just ended, which the properties check after the current event.
    pub answered: Option<Answered>,
}

impl Truth {
    /// Records spend from `source`.
    pub fn spend(&mut self, place: &Where, spent: Spent) {
        match place {
            Where::Lease(lease) => {
                let Some(home) = self.leases.get(lease) else { return };
                if spent != (Spent { leased: spent.leased, ..Spent::default() }) {
                    self.overran.insert(home.bucket.budget);
                }
                let bucket = (home.bucket.clone(), home.window.start);
                self.spenders.entry(bucket.clone()).or_default().insert(home.session);
                self.spent.entry(bucket.clone()).or_default().add(spent);
                self.touched.push(bucket);
            }
            Where::Unplaced(session, bucket) => {
                self.overran.insert(bucket.budget);
                self.unplaced.entry((*session, bucket.clone())).or_default().add(spent);
            }
        }
    }

    /// Attributes a session's earlier spend in a bucket to its first lease, which the journal records at `offset`.
    pub fn place(&mut self, lease: LeaseId, named_at: usize) {
        let Some(home) = self.leases.get(&lease) else { return };
        self.named.push((home.session, lease, named_at));
        let key = (home.session, home.bucket.clone());
        if let Some(spent) = self.unplaced.remove(&key) {
            self.spend(&Where::Lease(lease), spent);
        }
        let (session, bucket) = key;
        for request in self.requests.iter_mut().rev().filter(|request| request.session == session) {
            let places = request.rest.iter_mut().map(|(place, _)| place);
            let places = places.chain(request.excess.iter_mut().map(|(place, _)| place));
            for place in places.filter(|place| **place == Where::Unplaced(session, bucket.clone())) {
                *place = Where::Lease(lease);
            }
        }
    }

    /// Marks the spend that an ended session made without a lease as permanently unattributed.
    pub fn leave_unplaced(&mut self, session: SessionId) {
        let left: Vec<_> = self.unplaced.extract_if(.., |(whose, _), _| *whose == session).collect();
        for ((_, bucket), spent) in left {
            self.homeless.entry(bucket.budget).or_default().add(spent);
        }
    }

    /// Records that a session's last batch will not be resent. Its rows are lost unless the batch was applied.
    pub fn leave_untold(&mut self, batch: Batch) {
        if self.applied.get(&batch.session).is_none_or(|last| *last < batch.sequence) {
            self.untold.extend(batch.rows);
        }
    }

    /// Moves a process's requests to its new session, whose journal starts with a checkpoint of the old one.
    pub fn go_on_as(&mut self, old: SessionId, new: SessionId) {
        let moved = |place: &mut Where| {
            if let Where::Unplaced(session, _) = place
                && *session == old
            {
                *session = new;
            }
        };
        for request in self.requests.iter_mut().filter(|request| request.session == old) {
            (request.session, request.reserved_at) = (new, 0);
            request.ended_at = request.ended_at.map(|_| 0);
            request.more.iter_mut().for_each(|(at, _)| *at = 0);
            request.rest.iter_mut().for_each(|(place, _)| moved(place));
            request.excess.iter_mut().for_each(|(place, _)| moved(place));
        }
        let unplaced: Vec<_> = self.unplaced.extract_if(.., |(whose, _), _| *whose == old).collect();
        self.unplaced.extend(unplaced.into_iter().map(|((_, bucket), spent)| ((new, bucket), spent)));
    }

    /// Records that a process died and its journal kept `kept` bytes. Open requests may count in full, and requests
    /// that ended in the lost part have an unknown outcome.
    pub fn cut(&mut self, session: SessionId, kept: usize) {
        let (mut rests, mut excesses) = (Vec::new(), Vec::new());
        for request in self.requests.iter_mut().filter(|request| request.session == session) {
            let reserved = request.reserved_at <= kept;
            let is_cut = match (request.ended_at, request.known) {
                (Some(at), _) => at > kept,
                (None, Known::Open) => true,
                (None, Known::Unknown(_)) => !reserved,
                (None, Known::Cost(_) | Known::Nothing) => false,
            };
            if let (false, Known::Unknown(_)) = (is_cut, request.known) {
                request.known = Known::Unknown(request.most(kept)); // Its extensions may be lost.
            }
            if is_cut {
                request.known = if reserved { Known::Unknown(request.most(kept)) } else { Known::Nothing };
                request.ended_at = None;
                let is_spent = request.is_spent;
                rests.extend(request.rest.drain(..).map(|(place, rest)| (place, rest, is_spent)));
                excesses.append(&mut request.excess);
            }
        }
        for (_, lease, _) in self.named.extract_if(.., |(whose, _, at)| *whose == session && *at > kept) {
            // The earlier spend is then reported by bucket name, in whichever window is current at that time.
            if let Some(home) = self.leases.get(&lease) {
                self.homeless.entry(home.bucket.budget).or_default();
            }
        }
        for (place, excess) in excesses {
            self.unprove(&place, excess);
        }
        for (place, rest, is_spent) in rests {
            let (unnoted, unknown) = if is_spent { (rest, 0) } else { (0, rest) };
            self.spend(&place, Spent { unknown, unnoted, ..Spent::default() });
        }
    }

    /// Records the difference between a request's cost and its reservation for one source.
    pub fn note_difference(
        &mut self,
        sent: usize,
        place: Where,
        held: HeldPart,
        leased: Amount,
        overrun: Amount,
    ) {
        let sent = &mut self.requests[sent];
        let rest = (held.leased + held.lent).saturating_sub(leased + overrun);
        if rest > 0 {
            sent.rest.push((place, rest));
            return;
        }
        let excess = Spent {
            leased: leased.saturating_sub(held.leased),
            beyond: overrun.saturating_sub(held.lent),
            ..Spent::default()
        };
        if excess != Spent::default() {
            sent.excess.push((place, excess));
        }
    }

    /// Reclassifies spend whose journal record was lost as unproven.
    fn unprove(&mut self, place: &Where, excess: Spent) {
        let spent = match place {
            Where::Lease(lease) => {
                let Some(home) = self.leases.get(lease) else { return };
                self.spent.entry((home.bucket.clone(), home.window.start)).or_default()
            }
            Where::Unplaced(session, bucket) => self.unplaced.entry((*session, bucket.clone())).or_default(),
        };
        spent.leased -= excess.leased;
        spent.beyond -= excess.beyond;
        spent.unproven += excess.leased + excess.beyond;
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
            Window::Fixed(_) | Window::Lifetime => i128::from(limit),
        };
        Some(base + i128::from(self.credits.get(bucket).copied().unwrap_or_default()))
    }
}
