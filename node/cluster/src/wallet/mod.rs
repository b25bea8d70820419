//! Connects a node's wallet to the cluster: the API for requests, the journal, and the stream to the leader.
//!
//! ```text
//!  request ─▶ NodeWallet::reserve ─▶ Wallet (leases) ─▶ journal ─▶ Reservation ─▶ settle ─▶ journal ─▶ Wallet (rows)
//!                                 ▲   │ batches
//!      responses, notifications   │   ▼
//!                               driver ═══ stream ═══▶ leader's batcher ─▶ one entry for all queued batches ─▶ Raft
//!                               recover: settles the sessions of earlier runs
//! ```

mod batcher;
mod drive;
mod journal;
pub(crate) mod metric_names;
mod recover;
mod reservation;

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use metrics::histogram;
use smallvec::SmallVec;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{
    Allotment, Asked, Full, Hold, Part, Refused, Stats, Terms, Ticket, Wallet, Why, Woken,
};

pub use self::batcher::{Batcher, BatcherStats};
pub use self::reservation::Reservation;
pub use crate::clock;

pub(crate) use self::drive::Directory;
use self::drive::Driver;
use self::journal::Journal;
use self::reservation::Unsettled;

const JOURNAL: &str = "journal";
/// Inline capacity for per-budget lists. A request with more budgets causes a heap allocation.
const FEW: usize = 8;
/// Time between two checks whether draining has finished.
const LOOK: Duration = Duration::from_millis(20);

/// The wallet that pays for requests. A node has one for each ledger that it leases from. Clones share the state.
#[derive(Clone)]
pub struct NodeWallet {
    shared: Arc<Shared>,
    driver: Arc<Mutex<Option<Running>>>,
}

/// The driver task and its stop signal.
struct Running {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// The result of a request for quota.
type Got = Result<Hold, Refused>;

/// The state that requests and the driver share.
pub(super) struct Shared {
    wallet: Arc<Wallet>,
    journal: Journal,
    waiting: Mutex<HashMap<Ticket, oneshot::Sender<Got>>>,
    unsettled: Mutex<Vec<Unsettled>>,
    wake: Notify,
    figures: Figures,
}

/// Counters since the wallet was opened.
#[derive(Debug, Default)]
pub(super) struct Figures {
    pub(super) batches: AtomicU64,
    pub(super) copies: AtomicU64,
    pub(super) items: AtomicU64,
    pub(super) waits: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) reconnects: AtomicU64,
    /// When the batch that awaits a response was first sent, in `NodeTime` milliseconds. 0 if there is none.
    pub(super) asked_at: AtomicU64,
}

/// The metrics of a wallet.
#[derive(Clone, Copy, Debug)]
pub struct NodeWalletStats {
    /// The metrics of the leases and allotments.
    pub wallet: Stats,
    /// Batches sent.
    pub batches: u64,
    /// Batch retransmissions.
    pub copies: u64,
    /// Items in the sent batches.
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
    pub(crate) async fn open(directory: Directory, folder: &Path) -> io::Result<Self> {
        let driver = Driver::start(directory, &folder.join(JOURNAL)).await?;
        let shared = Arc::clone(driver.shared());
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(driver.run(stopped));
        Ok(Self { shared, driver: Arc::new(Mutex::new(Some(Running { stop, task }))) })
    }

    /// Returns the current time on the monotonic clock that deadlines use.
    pub fn now(&self) -> NodeTime {
        clock::now()
    }

    /// Returns the allotment of a bucket. Callers should look it up once per consumer and cache it.
    pub fn allotment(&self, name: &BucketName, terms: &Terms) -> Result<Arc<Allotment>, Full> {
        self.shared.wallet.allotment(name, terms)
    }

    /// Reserves an amount from each allotment, all or nothing. An empty list succeeds. If the current leases are
    /// insufficient, waits up to `max_wait` for more. On success, the intent is in the journal.
    pub async fn reserve(
        &self,
        (allotments, amounts): (&Arc<[Arc<Allotment>]>, &[Amount]),
        intent: &Intent,
        patience: Duration,
    ) -> Result<Reservation, Refused> {
        let shared = &self.shared;
        if shared.journal.is_broken() {
            return Err(Refused { part: 0, why: Why::Unreachable });
        }
        let parts =
            allotments.iter().zip(amounts).map(|(allotment, amount)| Part { allotment, amount: *amount });
        let parts: SmallVec<[Part<'_>; FEW]> = parts.collect();
        let taken = match shared.wallet.reserve(&parts, clock::now()) {
            Err(refused) if refused.why.is_dry() && !patience.is_zero() => {
                let patience_ms = u64::try_from(patience.as_millis()).unwrap_or(u64::MAX);
                shared.figures.waits.fetch_add(1, Ordering::Relaxed);
                match shared.ask(&parts, patience_ms) {
                    Ok((ticket, answer)) => {
                        let begun = Instant::now();
                        parts.iter().for_each(|part| part.allotment.begin_wait(part.amount));
                        let result =
                            Waiting { shared, ticket: Some(ticket), parts: &parts }.answer(answer).await;
                        histogram!(metric_names::WAIT).record(begun.elapsed());
                        result
                    }
                    Err(known) => *known,
                }
            }
            known @ (Ok(_) | Err(_)) => known,
        };
        shared.wake_if_urgent();
        match taken {
            Ok(hold) => Reservation::new(shared, allotments, hold, intent),
            Err(refused) => {
                shared.figures.refused.fetch_add(1, Ordering::Relaxed);
                Err(refused)
            }
        }
    }

    /// Stops immediately, as a crash would. The next run reports the remaining usage.
    pub async fn abandon(&self) {
        let running = self.driver.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(Running { stop: _, task }) = running {
            task.abort();
            let _ended = task.await;
        }
    }

    /// Returns how long the current batch has been waiting for the leader's response, or zero if there is none.
    pub fn unanswered(&self) -> Duration {
        match self.shared.figures.asked_at.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            asked_at => Duration::from_millis(clock::now().0.saturating_sub(asked_at)),
        }
    }

    /// Returns the error that prevents this node from admitting requests, if any.
    pub fn failure(&self) -> Option<String> {
        self.shared.journal.failure().map(|why| format!("the journal failed: {why}"))
    }

    /// Returns the current metrics.
    pub fn stats(&self) -> NodeWalletStats {
        let Shared { wallet, journal, figures, .. } = &*self.shared;
        let load = |figure: &AtomicU64| figure.load(Ordering::Relaxed);
        NodeWalletStats {
            wallet: wallet.stats(),
            batches: load(&figures.batches),
            copies: load(&figures.copies),
            items: load(&figures.items),
            waits: load(&figures.waits),
            refused: load(&figures.refused),
            reconnects: load(&figures.reconnects),
            journal_bytes: journal.bytes(),
            journal_flushes: load(&journal.flushes),
            journal_records: load(&journal.records),
        }
    }

    /// Whether both handles refer to the same wallet.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// The leases that this wallet holds.
    pub(crate) fn leases(&self) -> &Wallet {
        &self.shared.wallet
    }

    /// Stops granting reservations and refuses the waiting requests.
    pub(crate) fn dismiss(&self) {
        self.shared.dispatch(self.shared.wallet.drain(clock::now()));
        self.shared.wake.notify_one();
    }

    /// Shuts down gracefully: stops granting reservations, reports the remaining usage and returns unused leases.
    /// Returns whether that finished within the timeout. If not, the next run reports the rest.
    pub async fn drain(&self, within: Duration) -> bool {
        let deadline = Instant::now() + within;
        self.dismiss();
        while !self.shared.wallet.drained() && Instant::now() < deadline {
            sleep(LOOK).await;
        }
        let running = self.driver.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(Running { stop, task }) = running {
            let _it_has_ended = stop.send(());
            let left = deadline.saturating_duration_since(Instant::now()).max(LOOK);
            let _cut_off = tokio::time::timeout(left, task).await;
        }
        self.shared.wallet.drained()
    }
}

impl Shared {
    fn waiting(&self) -> MutexGuard<'_, HashMap<Ticket, oneshot::Sender<Got>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unsettled(&self) -> MutexGuard<'_, Vec<Unsettled>> {
        self.unsettled.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a request for parts that the current leases cannot cover. Returns `Err` with the result if no wait is
    /// needed.
    fn ask(
        &self,
        parts: &[Part<'_>],
        patience_ms: u64,
    ) -> Result<(Ticket, oneshot::Receiver<Got>), Box<Got>> {
        let now = clock::now();
        let (sender, receiver) = oneshot::channel();
        let ticketed = |ticket| _ = self.waiting().insert(ticket, sender);
        match self.wallet.ask_then(parts, now.plus(patience_ms), now, ticketed) {
            Asked::Wait(ticket) => {
                self.wake.notify_one();
                Ok((ticket, receiver))
            }
            Asked::Known(result) => Err(Box::new(result)),
        }
    }

    /// Cancels a waiting request.
    fn forget(&self, ticket: Ticket) {
        self.waiting().remove(&ticket);
        self.wallet.cancel(ticket);
    }

    /// Delivers results to the waiting requests.
    fn dispatch(&self, woken: Vec<Woken>) {
        for Woken { ticket, result } in woken {
            let sender = self.waiting().remove(&ticket);
            if let Some(sender) = sender {
                let _nobody_receives_it: Result<(), _> = sender.send(result); // Dropping a hold releases it.
            }
        }
    }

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
    ticket: Option<Ticket>,
    parts: &'a [Part<'a>],
}

impl Waiting<'_> {
    async fn answer(mut self, answer: oneshot::Receiver<Result<Hold, Refused>>) -> Result<Hold, Refused> {
        let result = answer.await.unwrap_or(Err(Refused { part: 0, why: Why::Draining }));
        self.ticket = None;
        result
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.parts.iter().for_each(|part| part.allotment.end_wait(part.amount));
        if let Some(ticket) = self.ticket.take() {
            self.shared.forget(ticket);
        }
    }
}
