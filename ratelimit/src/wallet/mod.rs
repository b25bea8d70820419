//! A node's wallet: its leases, and the reservations that spend them.
//!
//! ```text
//!   requests ──reserve/settle──▶ LocalBucket ─▶ Balance (atomics)          hot path: no lock, map or message
//!                 │ NeedsLease              │ spent, low
//!                 ▼                         ▼
//!           enqueue ──▶ Reporter ◀── lists of changed local buckets
//!                         │ poll        ▲ handle, notify, tick
//!                         ▼             │
//!                       Batch ──────▶ leader
//! ```
//!
//! A request spends only what the quota state has already deducted, so safety does not depend on the leader being
//! timely or reachable. Time is an argument. The caller transports batches and calls [`Wallet::tick`].
//!
//! # Waiting
//!
//! A request that finds too little balance gets a ticket. Its reservation or refusal is later returned to the one task
//! that talks to the leader. That task calls `tick` and `poll` about every 10 ms, and immediately if
//! [`Wallet::is_urgent`] is true after a `reserve` or `enqueue`. If the client disconnects, the request drops its
//! receiver and calls [`Wallet::cancel`]. A reservation that is not received is dropped, which releases it.
//!
//! | `RefusalReason` | response to the client |
//! | --- | --- |
//! | `Exhausted` | 429 with the reset time |
//! | `Contended` | 429, retry soon |
//! | `TooLarge` | 429 without a reset time |
//! | `Unreachable`, `NoBucket`, `Draining`, `QueueFull`, `Backlog` | 503, because the budget is not the cause |
//! | `NeedsLease` | none yet: the request is queued and waits |
//!
//! ```
//! # use std::{collections::BTreeMap, sync::mpsc};
//! # use parking_lot::Mutex;
//! # use tollgate_ratelimit::budget::{Budget, BudgetId, BucketName, Enforcement, Key, OnExhausted};
//! # use tollgate_ratelimit::quota_state::command::{NodeId, SessionId};
//! # use tollgate_ratelimit::time::{NodeTime, Timestamp};
//! # use tollgate_ratelimit::{Command, Outcome, QuotaState, selector::BudgetSelector, unit::Unit, window::Window};
//! use tollgate_ratelimit::wallet::{Enqueued, Portion, Terms, Wallet};
//! # let (limit, enforcement, at, now) = (1_000, Enforcement::Strict, Timestamp(1), NodeTime(1));
//! # let budget = Budget { name: "b".to_owned(), covers: BudgetSelector::default(), per: vec![], limit,
//! #     unit: Unit::TotalTokens, window: Window::Lifetime, enforcement, on_exhausted: OnExhausted::Refuse };
//! # let mut quota_state = QuotaState::new(1);
//! # quota_state.apply(&Command::SetBudget(Box::new(budget.clone())), at);
//! # quota_state.apply(&Command::OpenSession { node: NodeId(1), incarnation: 1 }, at);
//! # let name = BucketName { budget: BudgetId(1), key: Key::default() };
//! let wallet = Wallet::new(SessionId(1));
//! let terms = Terms::of(&budget);
//! let local_bucket = wallet.local_bucket(&name, &terms).expect("the wallet is not full");
//! let waiting = Mutex::new(BTreeMap::new()); // Waiting requests by ticket.
//!
//! // A request. There is no lease yet, so it is queued and waits for up to 250 ms.
//! let portions = [Portion { local_bucket: &local_bucket, amount: 10 }];
//! let (sender, receiver) = mpsc::channel(); // A server would use an async oneshot channel.
//! assert!(wallet.reserve(&portions, now).is_err_and(|refused| refused.reason.needs_lease()));
//! let enqueued = wallet.enqueue_with(&portions, now.plus(250), now, |ticket| {
//!     waiting.lock().insert(ticket, sender);
//! });
//! assert!(matches!(enqueued, Enqueued::Pending(_)));
//!
//! // The task that talks to the leader.
//! let mut results = wallet.tick(now);
//! if let Some(batch) = wallet.poll(now) {
//!     let outcome = quota_state.apply(&Command::Batches(vec![batch]), at).outcome;
//!     let Outcome::Answers(responses) = outcome else { panic!("every batch gets a response") };
//!     responses.iter().for_each(|response| results.extend(wallet.handle(response, now)));
//! }
//! for done in results {
//!     if let Some(sender) = waiting.lock().remove(&done.ticket) {
//!         let _ = sender.send(done.result); // If the receiver is gone, the reservation is released.
//!     }
//! }
//!
//! let reservation = receiver.recv().expect("a result was sent").expect("the budget has 1,000 tokens");
//! assert_eq!(reservation.amount(0), 10);
//! ```

pub mod balance;
mod demand;
mod denial;
mod expected_growth;
mod lease_use;
mod local_bucket;
mod refill_queue;
mod refused;
mod reporter;
mod reservation;
mod shared;
pub mod sync;

use std::sync::Arc;

pub use balance::Paid;
pub use expected_growth::ExpectedGrowth;
pub use local_bucket::{LocalBucket, Portion, Terms};
pub use refill_queue::{RefillBalance, RefillWait, RefillWaiter};
pub use refused::{RefusalReason, Refused};
pub use reporter::{AwaitedRows, Enqueued, Stats, Ticket, WaitResult};
pub use reservation::{PaidPortion, PendingSettlement, ReservedPortion, WalletReservation};

use crate::budget::BucketName;
use crate::quota_state::command::{Batch, SessionId};
use crate::quota_state::outcome::{BatchResponse, LeaseNotification};
use crate::quota_state::rows::{LedgerRoom, RowKey};
use crate::time::{NodeTime, Timestamp};
use local_bucket::Precedence;
use parking_lot::Mutex;
use reporter::{LARGE_BACKLOG_ROWS, Reporter};
use shared::SharedState;

/// Min time before a lease is requested again.
/// Larger: a request waits after the amount has come back. Smaller: retries flood a nearby leader.
pub(crate) const MIN_RETRY_MS: u64 = 20;
/// Max local buckets per wallet. That many take about 500 MB of memory. Unreferenced local buckets without a lease are
/// evicted.
pub const MAX_LOCAL_BUCKETS: usize = 1_000_000;

/// When an idle wallet sends heartbeats to keep its session valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heartbeats {
    /// Always, so that the wallet can pay at any time.
    Always,
    /// Only while the wallet has leases. This is for a node with several wallets, in which this one is on standby while
    /// another pays for requests.
    WithLeases,
}

/// The wallet has reached its local bucket limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalletFull {
    /// The limit.
    pub max: usize,
}

/// All leases of one node's session.
#[derive(Debug)]
pub struct Wallet {
    shared: Arc<SharedState>,
    reporter: Mutex<Reporter>,
}

impl Wallet {
    /// Creates a wallet without leases.
    pub fn new(session: SessionId) -> Arc<Self> {
        let shared = Arc::new(SharedState::new());
        let reporter = Reporter::new(session, Arc::clone(&shared));
        Arc::new(Self { shared, reporter: Mutex::new(reporter) })
    }

    /// Creates a wallet for a node that cannot reach a leader. It admits only what needs no lease, and reports that
    /// after [`Wallet::resume`].
    pub fn without_session() -> Arc<Self> {
        let wallet = Self::new(SessionId::PENDING);
        wallet.reporter.lock().mark_lost();
        wallet
    }

    /// Returns the local bucket for `name`, creating it if needed. Callers should keep it for later requests.
    pub fn local_bucket(&self, name: &BucketName, terms: &Terms) -> Result<Arc<LocalBucket>, WalletFull> {
        self.reporter.lock().local_bucket(name, terms)
    }

    /// Whether a new request may add a row like `key` to the unreported usage. Callers ask before `reserve`, which
    /// bounds the wallet's memory. Costs one atomic load unless there is nearly no room.
    pub fn has_room_for(&self, key: &RowKey) -> bool {
        self.shared.backlog_rows() < LARGE_BACKLOG_ROWS as u64 || self.reporter.lock().has_room_for(key)
    }

    /// Reserves all portions or nothing. Takes no lock, sends no message, and does not allocate for up to four
    /// portions.
    pub fn reserve(
        self: &Arc<Self>,
        portions: &[Portion<'_>],
        now: NodeTime,
    ) -> Result<WalletReservation, Refused> {
        reservation::reserve(&self.shared, portions, |_| Precedence::New, now)
    }

    /// Queues a request that was refused with `NeedsLease`, and asks the leader for a lease. The result comes from
    /// [`Wallet::handle`], [`Wallet::tick`] or [`Wallet::drain`], by `deadline` at the latest.
    pub fn enqueue(&self, portions: &[Portion<'_>], deadline: NodeTime, now: NodeTime) -> Enqueued {
        self.enqueue_with(portions, deadline, now, |_| {})
    }

    /// Like `enqueue`, for when another thread delivers the results. `on_ticket` runs before any result for the ticket
    /// can exist, so it can register the waiter. It must not call the wallet.
    pub fn enqueue_with(
        &self,
        portions: &[Portion<'_>],
        deadline: NodeTime,
        now: NodeTime,
        on_ticket: impl FnOnce(Ticket),
    ) -> Enqueued {
        self.reporter.lock().enqueue(portions, deadline, now, on_ticket)
    }

    /// Whether a request is still in the queue. It leaves the queue before the caller delivers its `WaitResult`.
    pub fn is_queued(&self, ticket: Ticket) -> bool {
        self.reporter.lock().is_queued(ticket)
    }

    /// Removes a waiting request from the queue.
    pub fn cancel(&self, ticket: Ticket) {
        self.reporter.lock().cancel(ticket);
    }

    /// Whether polling now instead of at the next interval would shorten a wait. Costs one atomic load.
    pub fn is_urgent(&self) -> bool {
        self.shared.is_urgent()
    }

    /// The next batch to send to the leader now: one that is due to be resent, or a new one. Call this until it
    /// returns `None`.
    pub fn poll(&self, now: NodeTime) -> Option<Batch> {
        self.reporter.lock().poll(now)
    }

    /// Adds urgent requests for first leases to the batch from `poll`, and returns the batch if it has grown.
    ///
    /// The caller flushes the journal between `poll` and sending the batch. Requests that arrive during that flush
    /// would otherwise wait for the next batch and its flush. Call this only before the newest batch is first sent.
    pub fn amend(&self, now: NodeTime) -> Option<Batch> {
        self.reporter.lock().amend(now)
    }

    /// Applies the leader's response, and returns the results of the waits that have ended. A duplicate, or a response
    /// for another session, is ignored.
    pub fn handle(&self, response: &BatchResponse, now: NodeTime) -> Vec<WaitResult> {
        self.reporter.lock().handle(response, now)
    }

    /// Applies a notification from the leader.
    pub fn notify(&self, notification: &LeaseNotification, now: NodeTime) {
        self.reporter.lock().notify(notification, now);
    }

    /// Processes deadlines, window ends and idle leases. Returns the results of the waits that have ended.
    pub fn tick(&self, now: NodeTime) -> Vec<WaitResult> {
        self.reporter.lock().tick(now)
    }

    /// Evicts a few local buckets that have no lease and that no caller refers to, such as those of past users.
    pub fn sweep(&self) {
        self.reporter.lock().sweep_on_tick();
    }

    /// Sets when the wallet sends heartbeats.
    pub fn set_heartbeats(&self, heartbeats: Heartbeats) {
        self.reporter.lock().set_heartbeats(heartbeats);
    }

    /// Tells the wallet whether the ledger has room. While it is scarce, the wallet keeps its rows.
    pub fn set_ledger_room(&self, room: LedgerRoom) {
        self.reporter.lock().ledger_room = room;
    }

    /// Reports the rows of the requests that have ended, without waiting for their interval. Returns `None` if there
    /// is nothing to wait for, because the leader has all rows or the ledger has no room for them.
    pub fn report_rows(&self) -> Option<AwaitedRows> {
        self.reporter.lock().report_rows()
    }

    /// Whether the leader has applied these rows.
    pub fn has_reported(&self, rows: AwaitedRows) -> bool {
        self.reporter.lock().has_reported(rows)
    }

    /// Enables or disables shares for buckets that refill within seconds. They pay off if the cluster spans regions.
    ///
    /// To enable them, pass this node's wall clock at `now` as `cluster_time`. `None` disables them, which is required
    /// until the cluster has been upgraded to data format 4.
    pub fn use_shares(&self, cluster_time: Option<Timestamp>, now: NodeTime) {
        self.shared.set_cluster_time(cluster_time, now);
    }

    /// Makes limits that are too small to divide among nodes use *exact* leases, which hold only what requests are
    /// waiting for. Call this only for the wallet of the global quota state, and only from data format 9 on.
    pub fn use_exact_leases(&self) {
        self.shared.enable_exact_leases();
    }

    /// Like `use_exact_leases`, for the wallet of a regional group that keeps a stock. It affects only the rolling
    /// buckets that fill within seconds, which the group refills itself.
    pub fn use_regional_exact_leases(&self) {
        self.shared.enable_fast_exact_leases();
    }

    /// Sets whether a request that needs a lease gets a batch of its own, instead of waiting for the response to the
    /// last one. Enable this only for the wallet of the global quota state, and only from data format 10 on.
    pub fn use_follow_ups(&self, is_enabled: bool) {
        self.reporter.lock().sends_follow_ups = is_enabled;
    }

    /// Sets whether this wallet keeps its region's stock, because the region has no other node.
    pub fn keep_stock(&self, is_enabled: bool) {
        self.shared.set_keeps_stock(is_enabled);
    }

    /// Sets the number of nodes that may compete for shares.
    pub fn set_node_count(&self, count: usize) {
        self.shared.set_node_count(count as u64);
    }

    /// The number of reservations since the wallet was created, and how many of them are open.
    pub fn reservations(&self) -> (u64, u64) {
        let (started, ended) = self.shared.reservations();
        (started, started.saturating_sub(ended))
    }

    /// Whether the leader has responded recently enough for leases to be spent.
    pub fn is_valid(&self, now: NodeTime) -> bool {
        now < self.shared.valid_until()
    }

    /// Whether a reservation is open or a row is waiting to be reported.
    pub fn is_in_use(&self) -> bool {
        self.shared.expects_rows()
    }

    /// Begins the shutdown: refuses new reservations, and gives each lease back to the leader once its open
    /// reservations have ended. Returns the results of the requests that were still waiting.
    pub fn drain(&self, now: NodeTime) -> Vec<WaitResult> {
        self.reporter.lock().drain(now)
    }

    /// Whether everything has been reported, so that the session can be closed.
    pub fn drained(&self) -> bool {
        self.reporter.lock().drained()
    }

    /// Whether the leader no longer knows the session. All leases are then gone, and a new session is needed.
    pub fn session_is_lost(&self) -> bool {
        self.reporter.lock().is_lost()
    }

    /// Continues under a new session after one was lost. Unreported rows are kept, but leases are not.
    pub fn resume(&self, session: SessionId, now: NodeTime) {
        self.reporter.lock().resume(session, now);
    }

    /// Statistics for metrics and invariant checks.
    pub fn stats(&self) -> Stats {
        self.reporter.lock().stats()
    }
}

#[cfg(test)]
mod backlog_test;
#[cfg(test)]
mod care_test;
#[cfg(test)]
mod eviction_test;
#[cfg(test)]
mod lease_size_test;
#[cfg(test)]
mod leave_test;
#[cfg(test)]
mod outage_test;
#[cfg(test)]
mod pair_test;
#[cfg(test)]
mod queue_test;
#[cfg(test)]
mod refusal_test;
#[cfg(test)]
mod row_progress_test;
#[cfg(test)]
#[path = "wallet_test.rs"]
mod tests;
