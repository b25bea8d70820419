//! A minimal model of a node, for the model check.
//!
//! The node follows three rules of the real wallet:
//!
//! - It keeps the highest grant that it has seen for a lease.
//! - It stops spending an amount before it reports that amount as returned.
//! - It never modifies a batch in flight, has each lease in at most one, and handles their responses in order.
//!
//! The node has no clock and may spend a lease at any time, because no guarantee may depend on when a node stops
//! spending. A `PlantedFault` is a deliberate bug that the check must find. It is `None` in a normal search.

use serde::Serialize;
use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
use tollgate_ratelimit::fault::PlantedFault;
use tollgate_ratelimit::quota_state::command::{Batch, Item, Keep, LeaseId, SessionId, Target};
use tollgate_ratelimit::quota_state::outcome::{
    BatchResponse, BatchVerdict, ItemResponse, LeaseState, Rejected, UnfinishedSession,
};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::world::{TransitionError, WINDOW_MS};
use crate::fixtures::empty_item;

/// A node: its running process, if any, and the journal that a crashed process left.
#[derive(Clone, Default, Serialize)]
pub(super) struct Node {
    /// The number of times that the node has started.
    pub(super) incarnation: u64,
    pub(super) run: Option<Run>,
    pub(super) journal: Option<Journal>,
}

/// One run of a node's process.
#[derive(Clone, Default, Serialize)]
pub(super) struct Run {
    pub(super) session: SessionId,
    /// The sequence number of the last batch that was sent.
    pub(super) sequence: u64,
    /// The batch that awaits a response.
    pub(super) in_flight: Option<Batch>,
    /// The batch that was sent behind it.
    pub(super) follow_up: Option<Batch>,
    /// The responses to the first batch that are still in the network. The search picks the one that arrives.
    pub(super) replies: Vec<BatchResponse>,
    pub(super) leases: Vec<LocalLease>,
    /// Finished requests that are not in a batch yet.
    pub(super) rows: Tally,
}

/// The journal of a crashed run.
#[derive(Clone, Serialize)]
pub(super) struct Journal {
    pub(super) run: Run,
    /// The sequence number of the last batch that the quota state had applied when the next run started. It is `None`
    /// until the node restarts.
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
pub(super) struct LocalLease {
    pub(super) id: LeaseId,
    /// The index of the lease's window.
    pub(super) window: usize,
    pub(super) granted: Amount,
    pub(super) totals: Totals,
    /// The amount reserved for the in-flight request.
    pub(super) reserved: Amount,
    /// The part of `reserved` that was added while the response streamed.
    pub(super) grown: Amount,
    /// The totals that the quota state has confirmed.
    pub(super) reported: Totals,
}

/// The cumulative amounts that a node reports for a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Totals {
    /// Spent from the lease.
    pub(super) settled: Amount,
    /// Spent beyond what the lease could pay.
    pub(super) overrun: Amount,
    /// Given back to the quota state unspent.
    pub(super) returned: Amount,
}

/// The purpose of a batch. Every batch also reports all totals that have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchKind {
    /// Only reports totals.
    Report,
    /// Requests a lease in the current window.
    Acquire,
    /// Requests more for the newest lease.
    TopUp,
    /// Requests a lease in the next window.
    Prefetch,
    /// Does the same while another batch is in flight, and reports no totals.
    FollowUp,
    /// Returns everything that is not reserved.
    Return,
    /// Closes the leases that have no reservation.
    Close,
}

/// The size of a lease request.
#[derive(Clone, Copy, Debug)]
pub struct LeaseRequest {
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

    /// Converts the tally to the rows of a batch. The model needs only one row, so its key is a placeholder.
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

impl LocalLease {
    fn new(state: &LeaseState) -> Self {
        Self {
            id: state.lease,
            window: usize::try_from(state.window.start.0 / WINDOW_MS).unwrap_or(usize::MAX),
            granted: 0,
            totals: Totals::default(),
            reserved: 0,
            grown: 0,
            reported: Totals::default(),
        }
    }

    /// The amount that can be reserved. Saturates at 0, because a planted fault may spend an amount that was returned.
    pub(super) fn available(&self) -> Amount {
        self.granted.saturating_sub(self.totals.returned + self.totals.settled + self.reserved)
    }

    /// Starts a request, which reserves `amount` or as much of it as is available.
    pub(super) fn start(&mut self, amount: Amount) {
        self.reserved += amount.min(self.available());
    }

    /// Extends the reservation of the in-flight request.
    pub(super) fn grow(&mut self, more: Amount, fault: Option<PlantedFault>) {
        let more = more.min(self.available());
        self.reserved += more;
        self.grown += more;
        if fault == Some(PlantedFault::GrowthUntaken) {
            // The bug: the extension does not reduce what is available.
            self.granted += more;
        }
    }

    /// Pays `cost` from the reservation, then from the rest of the lease. Returns the unpaid overrun.
    pub(super) fn finish(&mut self, cost: Amount) -> Amount {
        let paid = cost.min(self.reserved + self.available());
        self.reserved = 0;
        self.grown = 0;
        self.totals.settled += paid;
        self.totals.overrun += cost - paid;
        cost - paid
    }

    /// A batch item that reports the lease's totals and requests nothing.
    fn item(&self, keep: Keep) -> Item {
        let Totals { settled, overrun, returned } = self.totals;
        Item { settled, overrun, returned, keep, ..empty_item(Target::Lease(self.id)) }
    }
}

impl Run {
    pub(super) fn new(session: SessionId) -> Self {
        Self { session, ..Self::default() }
    }

    /// Whether nothing is in flight and everything has been reported.
    pub(super) fn is_quiescent(&self) -> bool {
        let is_reported = |lease: &LocalLease| lease.reserved == 0 && lease.reported == lease.totals;
        self.in_flight.is_none() && self.rows.requests == 0 && self.leases.iter().all(is_reported)
    }

    /// Whether the run has a reason to send a batch of this kind while `window` is the current window.
    pub(super) fn should_send(&self, kind: BatchKind, window: usize) -> bool {
        if self.in_flight.is_some() != (kind == BatchKind::FollowUp) {
            return false;
        }
        let has_balance = self.leases.iter().any(|lease| lease.available() > 0);
        let latest_window = self.leases.iter().map(|lease| lease.window).max();
        match kind {
            BatchKind::Report => {
                self.rows.requests > 0 || self.leases.iter().any(|lease| lease.reported != lease.totals)
            }
            // The leases are used up, or all of them are for past windows.
            BatchKind::Acquire => !has_balance || latest_window.is_some_and(|latest| latest < window),
            BatchKind::TopUp => !has_balance && !self.leases.is_empty(),
            // The run has leases, but none for the next window yet.
            BatchKind::Prefetch => latest_window.is_some_and(|latest| latest <= window),
            BatchKind::FollowUp => {
                let is_for_next = |item: &Item| matches!(item.target, Target::Next(_));
                let mut items = self.in_flight.iter().chain(&self.follow_up).flat_map(|batch| &batch.items);
                latest_window.is_none_or(|latest| latest <= window) && !items.any(is_for_next)
            }
            BatchKind::Return => has_balance,
            BatchKind::Close => self.leases.iter().any(|lease| lease.reserved == 0),
        }
    }

    /// Builds the next batch and marks it as in flight.
    pub(super) fn send(
        &mut self,
        kind: BatchKind,
        request: LeaseRequest,
        fault: Option<PlantedFault>,
    ) -> Batch {
        // One item for each existing lease that has something to report or to request.
        let mut items = Vec::new();
        let newest = self.leases.len().saturating_sub(1);
        for (index, lease) in self.leases.iter_mut().enumerate().filter(|_| kind != BatchKind::FollowUp) {
            let closes = kind == BatchKind::Close && lease.reserved == 0;
            let to_return = if closes || kind == BatchKind::Return { lease.available() } else { 0 };
            let returned_before = lease.totals.returned;
            lease.totals.returned += to_return;
            let mut item = lease.item(if closes { Keep::Close } else { Keep::Open });
            if fault == Some(PlantedFault::ReturnStillSpendable) {
                // The bug: the item reports the amount as returned, but the node can still spend it.
                lease.totals.returned = returned_before;
            }
            if kind == BatchKind::TopUp && index == newest {
                item.want = request.want;
                item.need = request.need;
            }
            let has_changed = lease.reported != lease.totals || to_return > 0;
            if closes || item.want > 0 || has_changed {
                items.push(item);
            }
        }

        // One more item if the batch requests a new lease.
        let new_lease = |target| Item { want: request.want, need: request.need, ..empty_item(target) };
        match kind {
            BatchKind::Acquire => items.push(new_lease(Target::Current(bucket()))),
            BatchKind::Prefetch | BatchKind::FollowUp => items.push(new_lease(Target::Next(bucket()))),
            BatchKind::Report | BatchKind::TopUp | BatchKind::Return | BatchKind::Close => {}
        }
        self.sequence += 1;
        let rows = std::mem::take(&mut self.rows).rows();
        let batch = Batch { session: self.session, sequence: self.sequence, items, rows };
        let place = if kind == BatchKind::FollowUp { &mut self.follow_up } else { &mut self.in_flight };
        *place = Some(batch.clone());
        batch
    }

    /// Applies a response. Returns whether the session is still open.
    pub(super) fn receive(&mut self, response: &BatchResponse) -> Result<bool, TransitionError> {
        let Some(batch) = self.in_flight.take() else { return Ok(true) };
        self.in_flight = self.follow_up.take();
        self.replies.clear();
        match response.verdict {
            BatchVerdict::Applied => {}
            BatchVerdict::NoSession => return Ok(false),
            BatchVerdict::OutOfSequence { .. } | BatchVerdict::TooLarge => {
                return Err(TransitionError::ValidBatchRejected);
            }
        }
        for (item, item_response) in batch.items.iter().zip(&response.items) {
            match item_response {
                ItemResponse::Lease(state) => self.install(item, state, response)?,
                ItemResponse::Closed => self.leases.retain(|lease| Target::Lease(lease.id) != item.target),
                // A prefetch is rejected if the next window is still too far away. That is not an error.
                ItemResponse::Rejected(Rejected::NoWindow) => {}
                ItemResponse::Rejected(_) => return Err(TransitionError::ValidBatchRejected),
            }
        }
        Ok(true)
    }

    /// Applies the quota state's response to one item: adds the lease if it is new, and updates its grant.
    fn install(
        &mut self,
        item: &Item,
        state: &LeaseState,
        response: &BatchResponse,
    ) -> Result<(), TransitionError> {
        if matches!(item.target, Target::Current(_)) && !state.window.contains(response.at) {
            return Err(TransitionError::Window);
        }
        let index = if let Some(known) = self.leases.iter().position(|lease| lease.id == state.lease) {
            known
        } else {
            self.leases.push(LocalLease::new(state));
            self.leases.len() - 1
        };
        let lease = &mut self.leases[index];
        lease.granted = lease.granted.max(state.granted);
        // Only an item for an existing lease carries totals, and the response confirms them.
        if matches!(item.target, Target::Lease(_)) {
            lease.reported = Totals { settled: item.settled, overrun: item.overrun, returned: item.returned };
        }
        Ok(())
    }

    /// The window and maximum cost of each in-flight request. After a crash, the full reservation counts as spent.
    pub(super) fn open_reservations(&self) -> impl Iterator<Item = (usize, Amount)> {
        self.leases.iter().filter(|lease| lease.reserved > 0).map(|lease| (lease.window, lease.reserved))
    }
}

impl Journal {
    /// Rebuilds the batch that was in flight at the crash, with only its usage rows. Returns `None` if there was none,
    /// or if the quota state has applied it. The new batch has the same sequence number as the original, which may
    /// still be in the network, so the rows are recorded once whichever arrives first.
    pub(super) fn resend(&self) -> Option<Batch> {
        let due = self.applied? + 1;
        let flight = self.run.in_flight.as_ref().filter(|flight| flight.sequence == due)?;
        Some(Batch { items: Vec::new(), ..flight.clone() })
    }

    /// The final batch of a crashed run, which closes every lease that the quota state lists in `unfinished`. Open
    /// reservations count as spent, and the rest of each lease is returned.
    pub(super) fn final_batch(&self, unfinished: &UnfinishedSession, fault: Option<PlantedFault>) -> Batch {
        let mut tally = self.run.rows;
        let mut items = Vec::new();
        for record in &unfinished.leases {
            // If the run crashed before a grant arrived, the journal lacks the lease, and nothing was spent from it.
            let known = self.run.leases.iter().find(|lease| lease.id == record.lease);
            let recovered_reservation = |lease: &LocalLease| match fault {
                // The bugs: the journal loses the whole reservation, or its extension.
                Some(PlantedFault::JournalForgotten) => 0,
                Some(PlantedFault::GrowthForgotten) => lease.reserved - lease.grown,
                _ => lease.reserved,
            };
            let reserved = known.map_or(0, recovered_reservation);
            let totals = known.map_or_default(|lease| lease.totals);
            let settled = totals.settled + reserved;
            if reserved > 0 {
                tally.add(Tally { requests: 1, cost: reserved });
            }
            let overrun = totals.overrun;
            let returned = record.granted.saturating_sub(settled);
            let target = Target::Lease(record.lease);
            items.push(Item { settled, overrun, returned, keep: Keep::Close, ..empty_item(target) });
        }
        let mut rows = tally.rows();
        if fault == Some(PlantedFault::RowsSentTwice) {
            // The bug: the rows of the in-flight batch are repeated, although the quota state may have applied them.
            rows.extend(self.run.in_flight.iter().flat_map(|flight| flight.rows.clone()));
        }
        Batch { session: unfinished.session, sequence: unfinished.last_sequence + 1, items, rows }
    }
}
