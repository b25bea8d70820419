//! Connects a node's wallet to the cluster: the API for requests, the journal, and the stream to the leader.
//!
//! ```text
//!  request ─▶ NodeWallet::reserve ─▶ Wallet (leases) ─▶ journal ─▶ Reservation ─▶ settle ─▶ journal ─▶ Wallet (rows)
//!                                 ▲   │ batches
//!      responses, notifications   │   ▼
//!                               driver ═══ stream ═══▶ leader's batcher ─▶ one entry for all queued batches ─▶ Raft
//!                               recover: settles the sessions of earlier runs
//! ```
//!
//! The *driver* is a background task that sends *batches* of lease requests and usage to the leader. Usage is reported
//! as ledger rows.

mod batcher;
mod driver;
mod freshness;
mod handles;
mod journal;
mod link;
mod maintenance;
pub(crate) mod metric_names;
mod outbox;
mod recover;
mod reservation;
mod responses;
mod salvage;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use metrics::histogram;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::journal::{FundingSource, Intent};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{
    AwaitedRows, Enqueued, ExpectedGrowth, LocalBucket, Portion, RefusalReason, Refused, Stats, Terms,
    Ticket, WaitResult, Wallet, WalletFull, WalletReservation,
};

pub use self::batcher::{Batcher, BatcherStats};
pub use self::freshness::{ConfigAge, ServedRevision};
pub use self::journal::{JournalFailed, PendingWrite};
pub use self::reservation::Reservation;
pub use self::salvage::SalvageError;
pub use crate::clock;

use self::driver::Driver;
use self::freshness::Freshness;
pub(crate) use self::freshness::Renewal;
pub(crate) use self::handles::{ClusterHandles, pending_session};
use self::journal::Journal;
pub(crate) use self::recover::{unreported_rows, write_until_applied};
pub(crate) use self::salvage::salvage;

use crate::critical;

/// The name of the journal's directory.
const JOURNAL: &str = "journal";
/// Inline capacity for per-budget lists. A request with more budgets causes a heap allocation.
const INLINE_BUDGETS: usize = 8;
/// Time between two checks whether draining has finished.
/// Larger: a node stops later. Smaller: it polls in vain.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The highest batch latency that timeouts adapt to. A node that is slower is reported as not ready.
/// Larger: requests wait long at a sick node. Smaller: distant nodes are dropped.
const MAX_LATENCY: Duration = Duration::from_secs(2);
/// If the disk has taken no write for this long, new requests are refused, so that clients can try another node.
/// Larger: requests pile up on a dead disk. Smaller: a hiccup gives 503s.
const MAX_STALL: Duration = Duration::from_secs(10);
/// The refusal while the journal cannot be written. A refusal must name the portion that caused it. This one concerns
/// no particular portion, so it names portion 0.
const JOURNAL_FAILED: Refused = Refused { portion: 0, reason: RefusalReason::Unreachable };
/// The refusal while the wallet shuts down.
const DRAINING: Refused = Refused { portion: 0, reason: RefusalReason::Draining };
/// The refusal while too much usage is unreported.
const BACKLOG: Refused = Refused { portion: 0, reason: RefusalReason::Backlog };

/// The wallet that pays for requests. A node has one for each quota state that it leases from. Clones share the state.
#[derive(Clone)]
pub struct NodeWallet {
    shared: Arc<Shared>,
    /// `None` once the driver has been stopped.
    driver: Arc<Mutex<Option<Running>>>,
}

/// The driver task and its stop signal.
struct Running {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// The result of a request for quota.
type ReserveResult = Result<WalletReservation, Refused>;

/// What became of a request that needs more than the current leases.
enum QuotaRequest {
    /// The request waits for a lease. `ticket` identifies it in the wallet's queue.
    Queued { ticket: Ticket, receiver: oneshot::Receiver<ReserveResult> },
    /// The wallet has granted or refused the request without a wait.
    Decided(Box<ReserveResult>),
}

/// The state that requests and the driver share.
pub(super) struct Shared {
    wallet: Arc<Wallet>,
    /// Whether a leader has opened a session for this run.
    has_session: AtomicBool,
    /// If this run has started without a session, what the journals of earlier runs have spent.
    earlier_spend: OnceLock<BTreeMap<FundingSource, Amount>>,
    journal: Arc<Journal>,
    freshness: Freshness,
    /// The requests that wait for a lease.
    waiting: Mutex<HashMap<Ticket, oneshot::Sender<ReserveResult>>>,

    /// Wakes the driver, so that it sends a batch immediately.
    wake: Notify,
    counters: WalletCounters,
}

/// Counters since the wallet was opened.
#[derive(Debug, Default)]
pub(super) struct WalletCounters {
    pub(super) batches: AtomicU64,
    pub(super) resends: AtomicU64,
    pub(super) items: AtomicU64,
    pub(super) waits: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) reconnects: AtomicU64,
    /// When the oldest batch that awaits a response was first sent, in `NodeTime` milliseconds. 0 if there is none.
    pub(super) pending_since: AtomicU64,
    /// See [`NodeWallet::latency`].
    pub(super) latency_ms: AtomicU64,
}

/// The metrics of a wallet.
#[derive(Clone, Copy, Debug)]
pub struct NodeWalletStats {
    /// The metrics of the leases and local buckets.
    pub wallet: Stats,
    /// Batches sent.
    pub batches: u64,
    /// Batch retransmissions.
    pub resends: u64,
    /// Lease updates in the sent batches.
    pub items: u64,
    /// Requests that had to wait for a lease.
    pub waits: u64,
    /// Requests that were refused.
    pub refused: u64,
    /// Streams opened to a leader.
    pub reconnects: u64,
    /// The size of the journal file in bytes.
    pub journal_bytes: u64,
    /// Journal flushes.
    pub journal_flushes: u64,
    /// Records appended to the journal.
    pub journal_records: u64,
}

impl NodeWallet {
    /// Opens a session for this run of the node and starts the driver. Sessions of earlier runs are settled in the
    /// background.
    pub(crate) async fn open(cluster: ClusterHandles, directory: &Path) -> io::Result<Self> {
        Self::open_unless(cluster, directory, std::future::pending()).await
    }

    /// Like `open`, but returns a wallet without a session if `give_up` completes before a leader responds. That wallet
    /// admits only what needs no lease, until it gets its session.
    pub(crate) async fn open_unless(
        cluster: ClusterHandles,
        directory: &Path,
        give_up: impl Future<Output = ()>,
    ) -> io::Result<Self> {
        let driver = Driver::start(cluster, &directory.join(JOURNAL), give_up).await?;
        let shared = Arc::clone(&driver.shared);
        let (stop, stopped) = oneshot::channel();
        let task = critical::spawn("wallet", driver.run(stopped));
        Ok(Self { shared, driver: Arc::new(Mutex::new(Some(Running { stop, task }))) })
    }

    /// Returns the local bucket for `name`. Callers should look it up once per consumer and cache it.
    pub fn local_bucket(&self, name: &BucketName, terms: &Terms) -> Result<Arc<LocalBucket>, WalletFull> {
        self.shared.wallet.local_bucket(name, terms)
    }

    /// Reserves an amount from each local bucket, all or nothing. An empty list succeeds. If the current leases are
    /// insufficient, waits up to `max_wait` for more. On success, `intent` (the request's row key and maximum usage) is
    /// in the journal.
    pub async fn reserve(
        &self,
        (local_buckets, amounts): (&Arc<[Arc<LocalBucket>]>, &[Amount]),
        intent: &Intent,
        max_wait: Duration,
    ) -> Result<Reservation, Refused> {
        let hold = self.hold((local_buckets, amounts), intent, max_wait).await?;
        let (reservation, write) = Reservation::new(&self.shared, local_buckets, hold, intent);
        write.with_max_stall(MAX_STALL).await.map_err(|JournalFailed| JOURNAL_FAILED)?;
        Ok(reservation)
    }

    /// The part of `reserve` that comes before the journal record.
    async fn hold(
        &self,
        (local_buckets, amounts): (&Arc<[Arc<LocalBucket>]>, &[Amount]),
        intent: &Intent,
        max_wait: Duration,
    ) -> ReserveResult {
        let shared = &self.shared;
        if shared.journal.is_broken() || shared.journal.stalled_for() >= MAX_STALL {
            return Err(JOURNAL_FAILED);
        }
        if !shared.wallet.has_room_for(&intent.key) {
            return Err(BACKLOG);
        }
        let portions = local_buckets
            .iter()
            .zip(amounts)
            .map(|(local_bucket, amount)| Portion { local_bucket, amount: *amount });
        let portions: SmallVec<Portion<'_>, INLINE_BUDGETS> = portions.collect();
        let max_wait_ms = u64::try_from(max_wait.as_millis()).unwrap_or(u64::MAX);

        let reserved = shared.reserve(&portions, max_wait_ms).await;
        if reserved.is_err() {
            shared.counters.refused.fetch_add(1, Ordering::Relaxed);
        }
        reserved
    }

    /// Asks in advance for the leases that a streaming response will need as it grows. Returns `false` if the response
    /// should wait for them before it starts, which only a strict budget requires.
    pub fn request_leases(&self, growth: &ExpectedGrowth) -> bool {
        let may_start = growth.request_leases(clock::now());
        self.shared.wake_if_urgent();
        may_start
    }

    /// Reserves an amount from the wallet's leases, like `reserve`, but without a ledger row or a journal record. The
    /// queues for provider capacity use this. After a crash, the amount may count as either spent or unspent.
    pub async fn lease(&self, portion: Portion<'_>, max_wait_ms: u64) -> ReserveResult {
        self.shared.reserve(&[portion], max_wait_ms).await
    }

    /// Starts to report the usage of the requests that have ended. See [`Wallet::report_rows`].
    pub fn report_rows(&self) -> Option<AwaitedRows> {
        let rows = self.shared.wallet.report_rows()?;
        self.shared.wake.notify_one();
        Some(rows)
    }

    /// Whether the leader has applied these rows.
    pub fn has_reported(&self, rows: AwaitedRows) -> bool {
        self.shared.wallet.has_reported(rows)
    }

    /// Whether the node's configuration is recent enough for this wallet to pay under a strict budget.
    pub fn config_age(&self) -> ConfigAge {
        self.shared.freshness.age(clock::now())
    }

    /// See [`freshness`].
    pub(crate) fn renew(&self, renewal: Renewal) {
        self.shared.freshness.renew(renewal, clock::now());
    }

    /// Lets this wallet pay under strict budgets for exactly as long as `other` may.
    pub(crate) fn renew_like(&self, other: &Self) {
        self.shared.freshness.follow(&other.shared.freshness, clock::now());
    }

    /// Stops immediately, as a crash would. The next run reports the remaining usage.
    pub async fn abandon(&self) {
        let running = self.driver.lock().take();
        if let Some(Running { stop: _, task }) = running {
            task.abort();
            let _ended = task.await;
        }
    }

    /// Returns how long the oldest batch has been waiting for the leader's response, or zero if there is none.
    pub fn pending_for(&self) -> Duration {
        match self.shared.counters.pending_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            pending_since => Duration::from_millis(clock::now().0.saturating_sub(pending_since)),
        }
    }

    /// Returns how long a batch takes, including the flushes here and in the cluster. This is the shorter time of the
    /// last two batches, so that one election does not count.
    pub fn latency(&self) -> Duration {
        Duration::from_millis(self.shared.counters.latency_ms.load(Ordering::Relaxed)).min(MAX_LATENCY)
    }

    /// Returns how long the journal has been waiting for the disk, or zero if it is not.
    pub fn flushing_for(&self) -> Duration {
        self.shared.journal.flushing_for()
    }

    /// Returns the error that prevents this node from admitting requests, if any.
    pub fn failure(&self) -> Option<String> {
        let stall = self.shared.journal.stalled_for();
        if stall >= MAX_STALL {
            return Some(format!("the disk is too slow: it has taken no write for {} s", stall.as_secs()));
        }
        self.shared.journal.failure().map(|error| format!("the journal failed: {error}"))
    }

    /// Returns the current metrics.
    pub fn stats(&self) -> NodeWalletStats {
        let Shared { wallet, journal, counters, .. } = &*self.shared;
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        NodeWalletStats {
            wallet: wallet.stats(),
            batches: load(&counters.batches),
            resends: load(&counters.resends),
            items: load(&counters.items),
            waits: load(&counters.waits),
            refused: load(&counters.refused),
            reconnects: load(&counters.reconnects),
            journal_bytes: journal.bytes(),
            journal_flushes: load(&journal.flushes),
            journal_records: journal.records(),
        }
    }

    /// Whether a leader has opened a session for this run of the node.
    pub(crate) fn has_session(&self) -> bool {
        self.shared.has_session.load(Ordering::Relaxed)
    }

    /// The amount that earlier runs of this node have spent from a lease or bucket, according to their journals.
    /// Returns 0 once this run has a session, because their usage is then reported to the leader.
    pub fn earlier_spend(&self, source: &FundingSource) -> Amount {
        if self.has_session() {
            return 0;
        }
        self.shared.earlier_spend.get().and_then(|spend| spend.get(source)).copied().unwrap_or(0)
    }

    /// Whether both handles refer to the same wallet.
    pub fn ptr_eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// The inner `Wallet`, which holds the leases and local buckets and does no I/O.
    pub(crate) fn leases(&self) -> &Wallet {
        &self.shared.wallet
    }

    /// Stops granting reservations and refuses the waiting requests.
    pub(crate) fn start_drain(&self) {
        self.shared.dispatch(self.shared.wallet.drain(clock::now()));
        self.shared.wake.notify_one();
    }

    /// Shuts down gracefully: stops granting reservations, reports the remaining usage and returns unused leases.
    /// Returns whether that finished within the timeout. If not, the next run reports the rest.
    pub async fn drain(&self, within: Duration) -> bool {
        let deadline = Instant::now() + within;
        self.start_drain();
        while !self.shared.wallet.drained() && self.has_session() && Instant::now() < deadline {
            sleep(DRAIN_POLL_INTERVAL).await;
        }
        let running = self.driver.lock().take();
        if let Some(Running { stop, task }) = running {
            let _already_stopped = stop.send(());
            // Even after the deadline, give the driver a moment to flush the journal or close the session.
            let remaining = deadline.saturating_duration_since(Instant::now()).max(DRAIN_POLL_INTERVAL);
            let _may_time_out = tokio::time::timeout(remaining, task).await;
        }
        self.shared.wallet.drained()
    }
}

impl Shared {
    /// Reserves the portions, each an amount from one local bucket. If they need a new lease, waits up to
    /// `max_wait_ms`.
    async fn reserve(&self, portions: &[Portion<'_>], max_wait_ms: u64) -> ReserveResult {
        let reserved = match self.wallet.reserve(portions, clock::now()) {
            Err(refused) if refused.reason.needs_lease() && max_wait_ms > 0 => {
                self.counters.waits.fetch_add(1, Ordering::Relaxed);
                match self.request_quota(portions, max_wait_ms) {
                    QuotaRequest::Decided(result) => *result,
                    QuotaRequest::Queued { ticket, receiver } => {
                        let started = Instant::now();
                        let result = Waiting::begin(self, ticket, portions).wait(receiver).await;
                        histogram!(metric_names::WAIT).record(started.elapsed());
                        result
                    }
                }
            }
            result @ (Ok(_) | Err(_)) => result,
        };
        self.wake_if_urgent();
        reserved
    }

    /// Queues a request for portions that the current leases cannot cover.
    fn request_quota(&self, portions: &[Portion<'_>], max_wait_ms: u64) -> QuotaRequest {
        let now = clock::now();
        let (sender, receiver) = oneshot::channel();
        // The wallet calls this before any result can exist, so `dispatch` always finds the sender.
        let register_waiter = |ticket| _ = self.waiting.lock().insert(ticket, sender);
        match self.wallet.enqueue_with(portions, now.plus(max_wait_ms), now, register_waiter) {
            Enqueued::Pending(ticket) => {
                self.wake.notify_one();
                QuotaRequest::Queued { ticket, receiver }
            }
            Enqueued::Ready(result) => QuotaRequest::Decided(Box::new(result)),
        }
    }

    /// Cancels a waiting request.
    fn cancel(&self, ticket: Ticket) {
        self.waiting.lock().remove(&ticket);
        self.wallet.cancel(ticket);
    }

    /// Delivers results to the waiting requests.
    fn dispatch(&self, woken: Vec<WaitResult>) {
        for WaitResult { ticket, result } in woken {
            let sender = self.waiting.lock().remove(&ticket);
            if let Some(sender) = sender {
                // If the request is gone, the result is dropped here, which releases its reservation.
                let _receiver_dropped: Result<(), _> = sender.send(result);
            }
        }
    }

    /// Wakes the driver if sending a batch now would shorten a wait.
    fn wake_if_urgent(&self) {
        if self.wallet.is_urgent() {
            self.wake.notify_one();
        }
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Shared(..)")
    }
}

/// A request that waits for a lease. Dropping it cancels the wait.
struct Waiting<'a> {
    shared: &'a Shared,
    /// The request's place in the wallet's queue. `None` once it has a result, so that there is nothing to cancel.
    ticket: Option<Ticket>,
    portions: &'a [Portion<'a>],
}

impl<'a> Waiting<'a> {
    /// Counts the request as waiting in each local bucket, until the result is dropped.
    fn begin(shared: &'a Shared, ticket: Ticket, portions: &'a [Portion<'a>]) -> Self {
        for portion in portions {
            portion.local_bucket.begin_wait(portion.amount);
        }
        Self { shared, ticket: Some(ticket), portions }
    }

    async fn wait(mut self, receiver: oneshot::Receiver<ReserveResult>) -> ReserveResult {
        // A dropped sender means that the wallet is shutting down.
        let result = receiver.await.unwrap_or(Err(DRAINING));
        self.ticket = None;
        result
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.portions.iter().for_each(|portion| portion.local_bucket.end_wait(portion.amount));
        if let Some(ticket) = self.ticket.take() {
            self.shared.cancel(ticket);
        }
    }
}
