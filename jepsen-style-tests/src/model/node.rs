//! A minimal node that follows the wallet's rules: it keeps the highest grant it has seen, deducts a returned amount
//! before reporting it, and has at most one batch in flight, which never changes. The node has no clock and may spend a
//! lease at any time, because no spending guarantee may depend on when a node stops.

use serde::Serialize;
use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
use tollgate_ratelimit::fault::Fault;
use tollgate_ratelimit::ledger::command::{Batch, Item, Keep, LeaseId, SessionId, Target};
use tollgate_ratelimit::ledger::outcome::{
    Answer, BatchVerdict, ItemAnswer, LeaseState, Rejected, Unfinished,
};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::world::{WINDOW_MS, Wrong};

/// A node: its running process, if any, and the journal that a crashed process left.
#[derive(Clone, Default, Serialize)]
pub(super) struct Node {
    pub(super) incarnation: u64,
    pub(super) run: Option<Run>,
    pub(super) journal: Option<Journal>,
}

/// One run of a node's process.
#[derive(Clone, Serialize)]
pub(super) struct Run {
    pub(super) session: SessionId,
    pub(super) sequence: u64,
    /// The batch that awaits a response.
    pub(super) flight: Option<Batch>,
    /// Responses to that batch that the network can deliver.
    pub(super) replies: Vec<Answer>,
    pub(super) leases: Vec<Held>,
    /// Finished requests that are not in a batch yet.
    pub(super) rows: Tally,
}

/// The journal of a crashed run.
#[derive(Clone, Serialize)]
pub(super) struct Journal {
    pub(super) run: Run,
    /// The last batch that the ledger had applied when the next run started.
    pub(super) applied: Option<u64>,
    /// Whether the batch that was in flight has been resent.
    pub(super) resent: bool,
}

/// A number of requests and their total cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Tally {
    pub(super) requests: u64,
    pub(super) cost: Amount,
}

/// A lease as its holder sees it.
#[derive(Clone, Copy, Serialize)]
pub(super) struct Held {
    pub(super) id: LeaseId,
    /// The index of the lease's window.
    pub(super) window: usize,
    pub(super) granted: Amount,
    pub(super) totals: Totals,
    /// The amount reserved for the in-flight request.
    pub(super) reserved: Amount,
    /// The part of `reserved` that was added while the response streamed.
    pub(super) grown: Amount,
    /// The totals that the ledger has confirmed.
    pub(super) told: Totals,
}

/// The cumulative amounts that a node reports for a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Totals {
    pub(super) settled: Amount,
    pub(super) overrun: Amount,
    pub(super) returned: Amount,
}

/// The purpose of a batch. Every batch also reports all totals that have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Say {
    /// Only reports totals.
    Report,
    /// Requests a lease in the current window.
    Ask,
    /// Requests more for the newest lease.
    TopUp,
    /// Requests a lease in the next window.
    Prefetch,
    /// Returns everything that is not reserved.
    Return,
    /// Closes the leases that have no reservation.
    Close,
}

/// The size of a lease request.
#[derive(Clone, Copy, Debug)]
pub struct Ask {
    /// The preferred amount.
    pub want: Amount,
    /// The minimum useful amount.
    pub need: Amount,
}

/// The single bucket from which all nodes spend.
pub(super) fn bucket() -> BucketName {
    BucketName { budget: BudgetId(1), key: Key::default() }
}

impl Tally {
    pub(super) fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.cost += other.cost;
    }

    fn rows(self) -> Vec<(RowKey, Row)> {
        if self.requests == 0 {
            return Vec::new();
        }
        let name = || "x".to_owned();
        let key = RowKey { consumer: name(), model: name(), backend: name(), hour: 0 };
        let usage = Usage { total: self.cost, ..Usage::default() };
        vec![(key, Row { requests: self.requests, usage, ..Row::default() })]
    }
}

impl Held {
    fn new(state: &LeaseState) -> Self {
        Self {
            id: state.lease,
            window: usize::try_from(state.window.start.0 / WINDOW_MS).unwrap_or(usize::MAX),
            granted: 0,
            totals: Totals::default(),
            reserved: 0,
            grown: 0,
            told: Totals::default(),
        }
    }

    /// The amount that can be reserved. Saturates at 0, because a planted fault may spend an amount that was returned.
    pub(super) fn avail(&self) -> Amount {
        self.granted.saturating_sub(self.totals.returned + self.totals.settled + self.reserved)
    }

    pub(super) fn start(&mut self, hold: Amount) {
        self.reserved += hold.min(self.avail());
    }

    /// Extends the reservation of the in-flight request.
    pub(super) fn grow(&mut self, more: Amount, fault: Option<Fault>) {
        let more = more.min(self.avail());
        self.reserved += more;
        self.grown += more;
        if fault == Some(Fault::GrowthUntaken) {
            self.granted += more;
        }
    }

    /// Pays `cost` from the reservation, then from the rest of the lease. Returns the unpaid overrun.
    pub(super) fn finish(&mut self, cost: Amount) -> Amount {
        let paid = cost.min(self.reserved + self.avail());
        (self.reserved, self.grown) = (0, 0);
        self.totals.settled += paid;
        self.totals.overrun += cost - paid;
        cost - paid
    }

    fn item(&self, keep: Keep) -> Item {
        let Totals { settled, overrun, returned } = self.totals;
        Item { target: Target::Lease(self.id), want: 0, need: 0, settled, overrun, returned, idle: 0, keep }
    }
}

impl Run {
    pub(super) const fn new(session: SessionId) -> Self {
        Self {
            session,
            sequence: 0,
            flight: None,
            replies: Vec::new(),
            leases: Vec::new(),
            rows: Tally { requests: 0, cost: 0 },
        }
    }

    /// Whether nothing is in flight and everything has been reported.
    pub(super) fn quiet(&self) -> bool {
        let told = |lease: &Held| lease.reserved == 0 && lease.told == lease.totals;
        self.flight.is_none() && self.rows.requests == 0 && self.leases.iter().all(told)
    }

    /// Whether the run has a reason to send a batch of this kind.
    pub(super) fn wants(&self, say: Say, window: usize) -> bool {
        let dry = self.leases.iter().all(|lease| lease.avail() == 0);
        let newest = self.leases.iter().map(|lease| lease.window).max();
        self.flight.is_none()
            && match say {
                Say::Report => {
                    self.rows.requests > 0 || self.leases.iter().any(|lease| lease.told != lease.totals)
                }
                Say::Ask => dry || newest.is_some_and(|newest| newest < window),
                Say::TopUp => dry && newest.is_some(),
                Say::Prefetch => newest.is_some_and(|newest| newest <= window),
                Say::Return => !dry,
                Say::Close => self.leases.iter().any(|lease| lease.reserved == 0),
            }
    }

    /// Builds the next batch and marks it as in flight.
    pub(super) fn send(&mut self, say: Say, ask: Ask, fault: Option<Fault>) -> Batch {
        let mut items = Vec::new();
        let newest = self.leases.len().saturating_sub(1);
        for (index, lease) in self.leases.iter_mut().enumerate() {
            let ends = say == Say::Close && lease.reserved == 0;
            let back = if ends || say == Say::Return { lease.avail() } else { 0 };
            let before = lease.totals.returned;
            lease.totals.returned += back;
            let mut item = lease.item(if ends { Keep::Close } else { Keep::Open });
            if fault == Some(Fault::ReturnStillSpendable) {
                lease.totals.returned = before;
            }
            if say == Say::TopUp && index == newest {
                (item.want, item.need) = (ask.want, ask.need);
            }
            if ends || item.want > 0 || lease.told != lease.totals || back > 0 {
                items.push(item);
            }
        }
        let (want, need) = (ask.want, ask.need);
        let fresh = |target| Item {
            target,
            want,
            need,
            settled: 0,
            overrun: 0,
            returned: 0,
            idle: 0,
            keep: Keep::Open,
        };
        match say {
            Say::Ask => items.push(fresh(Target::Current(bucket()))),
            Say::Prefetch => items.push(fresh(Target::Next(bucket()))),
            Say::Report | Say::TopUp | Say::Return | Say::Close => {}
        }
        self.sequence += 1;
        let rows = std::mem::take(&mut self.rows).rows();
        let batch = Batch { session: self.session, sequence: self.sequence, items, rows };
        self.flight = Some(batch.clone());
        batch
    }

    /// Applies a response. Returns whether the session is still open.
    pub(super) fn hear(&mut self, answer: &Answer) -> Result<bool, Wrong> {
        let Some(batch) = self.flight.take() else { return Ok(true) };
        self.replies.clear();
        match answer.verdict {
            BatchVerdict::Applied => {}
            BatchVerdict::NoSession => return Ok(false),
            BatchVerdict::OutOfSequence { .. } | BatchVerdict::TooLarge => return Err(Wrong::Disbelieved),
        }
        for (item, said) in batch.items.iter().zip(&answer.items) {
            match said {
                ItemAnswer::Lease(state) => self.install(item, state, answer)?,
                ItemAnswer::Closed => self.leases.retain(|lease| Target::Lease(lease.id) != item.target),
                ItemAnswer::Rejected(Rejected::NoWindow) => {}
                ItemAnswer::Rejected(_) => return Err(Wrong::Disbelieved),
            }
        }
        Ok(true)
    }

    fn install(&mut self, item: &Item, state: &LeaseState, answer: &Answer) -> Result<(), Wrong> {
        if matches!(item.target, Target::Current(_)) && !state.window.holds(answer.at) {
            return Err(Wrong::Window);
        }
        let place = self.leases.iter().position(|lease| lease.id == state.lease).unwrap_or_else(|| {
            self.leases.push(Held::new(state));
            self.leases.len() - 1
        });
        let lease = &mut self.leases[place];
        lease.granted = lease.granted.max(state.granted);
        if matches!(item.target, Target::Lease(_)) {
            lease.told = Totals { settled: item.settled, overrun: item.overrun, returned: item.returned };
        }
        Ok(())
    }

    /// The window and maximum cost of each in-flight request. After a crash, the full reservation counts as spent.
    pub(super) fn unknown(&self) -> impl Iterator<Item = (usize, Amount)> {
        self.leases.iter().filter(|lease| lease.reserved > 0).map(|lease| (lease.window, lease.reserved))
    }
}

impl Journal {
    /// Rebuilds the in-flight batch with only its rows. It keeps its sequence number, so the rows are recorded once,
    /// whichever copy arrives first.
    pub(super) fn resend(&self) -> Option<Batch> {
        let due = self.applied? + 1;
        let flight = self.run.flight.as_ref().filter(|flight| flight.sequence == due)?;
        Some(Batch { items: Vec::new(), ..flight.clone() })
    }

    /// The final batch of a crashed run: reservations count as spent, and the rest of each lease is returned.
    pub(super) fn last_words(&self, left: &Unfinished, fault: Option<Fault>) -> Batch {
        let mut tally = self.run.rows;
        let mut items = Vec::new();
        for record in &left.leases {
            let known = self.run.leases.iter().find(|lease| lease.id == record.lease);
            let kept = |lease: &Held| match fault {
                Some(Fault::JournalForgotten) => 0,
                Some(Fault::GrowthForgotten) => lease.reserved - lease.grown,
                _ => lease.reserved,
            };
            let held = known.map_or(0, kept);
            let totals = known.map(|lease| lease.totals).unwrap_or_default();
            let settled = totals.settled + held;
            if held > 0 {
                tally.add(Tally { requests: 1, cost: held });
            }
            let (overrun, returned) = (totals.overrun, record.granted.saturating_sub(settled));
            let target = Target::Lease(record.lease);
            items.push(Item {
                target,
                want: 0,
                need: 0,
                settled,
                overrun,
                returned,
                idle: 0,
                keep: Keep::Close,
            });
        }
        let mut rows = tally.rows();
        if fault == Some(Fault::RowsSentTwice) {
            rows.extend(self.run.flight.iter().flat_map(|flight| flight.rows.clone()));
        }
        Batch { session: left.session, sequence: left.last_sequence + 1, items, rows }
    }
}
