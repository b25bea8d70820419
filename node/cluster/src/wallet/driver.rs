//! The task that exchanges a wallet's batches (lease requests and usage) with the leader. It runs at a fixed interval,
//! and immediately when a request waits for a lease.
//!
//! Each batch is appended to the journal, flushed, and then sent until the leader responds.
//! Each of its *items* is an update for one lease, and its rows are usage for the ledger. Batches have increasing
//! sequence numbers, by which the leader recognizes a resend.
//!
//! A node session is identified to the leader by the node and an *incarnation*, a counter in the data directory that
//! increases for each new session. If the quota state drops the session, the driver opens another. A node that restarts
//! without a quorum has no session at first, and journals its usage under a pending one.

use std::borrow::Cow;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{future, io};

use metrics::{counter, histogram};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;
use tollgate_ratelimit::Command;
use tollgate_ratelimit::journal::{Opened, Record};
use tollgate_ratelimit::quota_state::VALIDITY_MS;
use tollgate_ratelimit::quota_state::command::{Batch, SessionId};
use tollgate_ratelimit::quota_state::outcome::{
    BatchResponse, BatchVerdict, NotificationReason, UnfinishedSession,
};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::wallet::Wallet;
use tollgate_runtime::ticks::next_tick;

use super::freshness::{Freshness, Renewal};
use super::handles::ClusterHandles;
use super::journal::{Flush, Journal, JournalFailed, PreviousJournals};
use super::link::Link;
use super::maintenance::maintain;
use super::metric_names;
use super::outbox::{Outbox, Outgoing};
use super::recover::{recover, write_until_applied};
use super::responses::{record_verdicts, records_of_response};
use super::{Shared, WalletCounters, clock};
use crate::transport::wallet::{Conditions, LeaderMessage, StreamVersion, WalletMessage};

/// The poll interval.
/// Larger: deadlines and refills are noticed late. Smaller: the driver uses more CPU.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The poll interval while the wallet is idle. A request that needs the driver wakes it.
/// Larger: timers run late. Smaller: idle nodes wake more often.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Minimum time between two attempts to open a new session.
/// Larger: a node without a session refuses longer. Smaller: it floods the log with sessions.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);
/// Delay between two attempts to connect to the leader.
/// Larger: an election delays requests longer. Smaller: all nodes flood the new leader.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// The state of the task that drives one wallet.
pub(super) struct Driver {
    pub(super) shared: Arc<Shared>,
    cluster: ClusterHandles,
    session: SessionId,
    /// The journals of earlier runs, until this run has its first session.
    previous_runs: Option<PreviousJournals>,
    outbox: Outbox,
    /// The sequence number of the last batch that was written to the journal.
    journaled_sequence: u64,
    link: Link,
    /// The task that opens a new session after the current one was lost.
    reopening: Option<Reopening>,
    /// When the last attempt to open a new session started.
    reopened_at: Option<Instant>,
    /// The last session that was closed with all its leases counted as spent. See `forfeit`.
    forfeited: Option<SessionId>,
    /// The flush after which new batches are sent. It returns the sequence number that it has made durable.
    flush: Option<JoinHandle<Result<u64, JournalFailed>>>,
    /// The sequence number of the last batch whose record is durable.
    flushed_sequence: u64,
    /// How long the previous batch took.
    last_latency_ms: u64,
}

/// A task that opens a session and also returns the node's unfinished earlier sessions.
type Reopening = JoinHandle<io::Result<(Opened, Vec<UnfinishedSession>)>>;

impl Driver {
    /// Opens a session and its journal. If `give_up` completes first, the wallet starts without a session, and gets one
    /// as soon as a leader responds.
    pub(super) async fn start(
        cluster: ClusterHandles,
        directory: &Path,
        give_up: impl Future<Output = ()>,
    ) -> io::Result<Self> {
        let pending = cluster.pending_session();
        let journal_directory = directory.to_owned();
        let previous_runs = spawn_blocking(move || PreviousJournals::read(&journal_directory, pending.boot))
            .await
            .map_err(io::Error::other)??;
        let mut opening = Box::pin(cluster.clone().open_first_session(previous_runs.pending_incarnations()));
        let first_session = tokio::select! {
            opened = &mut opening => Some(opened?),
            () = give_up => None,
        };

        let opened = first_session.as_ref().map_or(pending, |(opened, _earlier)| *opened);
        let directory = directory.to_owned();
        let number = previous_runs.next_number();
        let runtime = Handle::current();
        let create = move || Journal::create(&directory, number, opened, runtime).map(Arc::new);
        let journal = spawn_blocking(create).await.map_err(io::Error::other)??;

        let mut driver = Self::new(cluster, opened.session, journal);
        if first_session.is_none() {
            // No leader knows yet what the earlier runs have spent, so fail-open budgets must subtract it themselves.
            let _set_only_here = driver.shared.earlier_spend.set(previous_runs.spend());
        }
        driver.previous_runs = Some(previous_runs);
        if let Some((_opened, earlier)) = first_session {
            driver.settle_earlier_sessions(earlier);
        } else {
            driver.reopening = Some(tokio::spawn(opening));
            // `NodeWallet::pending_for` reports the wait for a session like the wait for the response to a batch.
            driver.shared.counters.pending_since.store(clock::now().0, Ordering::Relaxed);
        }
        Ok(driver)
    }

    fn new(cluster: ClusterHandles, session: SessionId, journal: Arc<Journal>) -> Self {
        let has_session = session != SessionId::PENDING;
        let shared = Arc::new(Shared {
            wallet: if has_session { Wallet::new(session) } else { Wallet::without_session() },
            has_session: AtomicBool::new(has_session),
            earlier_spend: std::sync::OnceLock::new(),
            journal,
            freshness: Freshness::new(cluster.served.clone()),
            waiting: Mutex::default(),
            wake: tokio::sync::Notify::new(),
            counters: WalletCounters::default(),
        });
        let now = Instant::now();
        Self {
            shared,
            cluster,
            session,
            previous_runs: None,
            outbox: Outbox::default(),
            journaled_sequence: 0,
            link: Link::None { since: now },
            reopening: None,
            reopened_at: None,
            forfeited: None,
            flush: None,
            flushed_sequence: 0,
            last_latency_ms: 0,
        }
    }

    /// Ends the node's sessions that were still open when the current one was opened.
    fn settle_earlier_sessions(&mut self, earlier: Vec<UnfinishedSession>) {
        // This is the run's first session, so the others belong to earlier runs, whose journals have their usage.
        if let Some(previous_runs) = self.previous_runs.take() {
            let forward = self.cluster.forward.clone();
            tokio::spawn(async move {
                recover(|command| write_until_applied(&forward, command), earlier, previous_runs).await;
            });
            return;
        }
        for unfinished in earlier {
            // Closing a session counts its leases as spent. Its unreported rows have moved to the new session.
            self.spawn_close(unfinished.session);
        }
    }

    /// Runs until `stopped` completes.
    pub(super) async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        let mut maintenance = pin!(maintain(Arc::clone(&self.shared.journal)));
        loop {
            let shared = Arc::clone(&self.shared);
            let interval = if self.is_idle() { IDLE_POLL_INTERVAL } else { POLL_INTERVAL };
            tokio::select! {
                () = next_tick(interval) => {}
                () = shared.wake.notified() => {}
                reply = self.link.next() => self.handle_message(reply),
                flushed = joined(&mut self.flush) => self.handle_flush(flushed.ok().and_then(Result::ok)),
                opened = joined(&mut self.reopening) => self.switch_session(opened.flatten()).await,
                // The journal's periodic flushes and checkpoints run here. That future never completes.
                never = &mut maintenance => match never {},
                _ = &mut stopped => break,
            }
            self.maintain_link();
            self.tick();
        }
        self.finish().await;
    }

    /// Whether no request runs or waits, and nothing is on its way to the leader.
    fn is_idle(&self) -> bool {
        self.outbox.batches.is_empty()
            && matches!(self.link, Link::Open(_))
            && !self.shared.wallet.is_in_use()
            && self.shared.waiting.lock().is_empty()
    }

    /// Advances the wallet's time, reacts to a lost session or lost journal records, and sends a batch if one is due.
    fn tick(&mut self) {
        let shared = Arc::clone(&self.shared);
        // Wake the waiting requests that now have a result, such as a timeout.
        shared.dispatch(shared.wallet.tick(clock::now()));
        // Evict a few unused local buckets.
        shared.wallet.sweep();
        if shared.wallet.session_is_lost() {
            self.reopen();
        }
        shared.journal.check_for_stall();
        if shared.journal.may_have_lost_records.swap(false, Ordering::Relaxed) {
            self.forfeit();
        }
        if self.reopening.is_some() {
            return;
        }
        while let Some(batch) = shared.wallet.poll(clock::now()) {
            self.journal_if_new(&batch);
            self.outbox.put(batch, clock::now());
            self.publish_pending_since();
            self.send();
        }
    }

    fn publish_pending_since(&self) {
        let since = self.outbox.batches.front().map_or(0, |oldest| oldest.created_at.0);
        self.shared.counters.pending_since.store(since, Ordering::Relaxed);
    }

    fn journal_if_new(&mut self, batch: &Batch) {
        let sequence = batch.sequence;
        if sequence > self.journaled_sequence {
            drop(
                self.shared
                    .journal
                    .append(|| Record::Sent { sequence, rows: Cow::Owned(batch.rows.clone()) }),
            );
            self.journaled_sequence = sequence;
            self.shared.counters.batches.fetch_add(1, Ordering::Relaxed);
            self.shared.counters.items.fetch_add(batch.items.len() as u64, Ordering::Relaxed);
        }
    }

    /// Closes the session after the journal may have lost records, so that all its leases count as spent. Otherwise a
    /// later run would find no record of some spending, and return that quota as unused.
    ///
    /// If the disk recovers while this process runs, the usage rows are reported under a new session.
    fn forfeit(&mut self) {
        if self.session != SessionId::PENDING && self.forfeited != Some(self.session) {
            self.forfeited = Some(self.session);
            tracing::error!("the journal may have lost records: this node's leases count as spent");
            self.spawn_close(self.session);
        }
    }

    /// Closes a session in the background.
    fn spawn_close(&self, session: SessionId) {
        let forward = self.cluster.forward.clone();
        tokio::spawn(async move { write_until_applied(&forward, Command::CloseSession { session }).await });
    }

    /// Sends the batches that are due and durable. For the others, it starts a flush in the background, after which
    /// `handle_flush` calls this function again.
    fn send(&mut self) {
        let sequence = self.journaled_sequence;
        if sequence > self.flushed_sequence {
            let journal = Arc::clone(&self.shared.journal);
            let flush = move || journal.flush(Flush::BeforeBatch).map(|()| sequence);
            // Start a flush, unless one is running.
            self.flush.get_or_insert_with(|| spawn_blocking(flush));
        }
        let Link::Open(open) = &self.link else { return };
        let is_ready =
            |outgoing: &&mut Outgoing| outgoing.is_due && outgoing.batch.sequence <= self.flushed_sequence;
        for outgoing in self.outbox.batches.iter_mut().filter(is_ready) {
            let message =
                WalletMessage { version: StreamVersion::WithConditions, batch: outgoing.batch.clone() };
            if open.requests.try_send(message).is_err() {
                return;
            }
            outgoing.is_due = false;
            outgoing.send_count += 1;
            if outgoing.send_count > 1 {
                self.shared.counters.resends.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Sends the batches whose records are now durable. After a failed flush, the wallet retries them.
    fn handle_flush(&mut self, flushed_sequence: Option<u64>) {
        let Some(sequence) = flushed_sequence else { return };
        self.flushed_sequence = sequence;

        // A batch that was never sent can still take the lease requests that arrived during the flush.
        if let Some(newest) = self.outbox.batches.back_mut().filter(|newest| newest.send_count == 0)
            && let Some(amended) = self.shared.wallet.amend(clock::now())
        {
            newest.batch = amended;
        }
        self.send();
    }

    /// Handles a message from the leader, or a change of the link if `reply` is `None`.
    fn handle_message(&mut self, reply: Option<LeaderMessage>) {
        match reply {
            Some(LeaderMessage::Response { response, conditions }) if response.session == self.session => {
                self.renew_freshness(&response, conditions);
                self.handle_response(&response);
            }
            Some(LeaderMessage::Notification(notification)) if notification.session == self.session => {
                if notification.reason == NotificationReason::Recalled {
                    counter!(metric_names::RECALLED).increment(1);
                }
                self.shared.wallet.notify(&notification, clock::now());
            }
            // The stream has just opened.
            None if matches!(self.link, Link::Open(_)) => {
                // Resend the batches in flight. The quota state applies each sequence number only once.
                self.outbox.batches.iter_mut().for_each(|outgoing| outgoing.is_due = true);
                self.shared.counters.reconnects.fetch_add(1, Ordering::Relaxed);
                self.send();
            }
            // A message for an earlier session, or a stream that has closed.
            Some(LeaderMessage::Response { .. } | LeaderMessage::Notification(_)) | None => {}
        }
    }

    /// Passes on a response's conditions. The global leader's revision counts from when the batch was first sent, like
    /// the validity of leases.
    fn renew_freshness(&self, response: &BatchResponse, conditions: Option<Conditions>) {
        let is_awaited =
            self.outbox.batches.front().is_some_and(|oldest| oldest.batch.sequence == response.sequence);
        if !is_awaited || response.verdict != BatchVerdict::Applied {
            return;
        }
        let Shared { freshness, counters, .. } = &*self.shared;
        if self.cluster.peers.group().is_some() {
            if let Some(conditions) = conditions {
                freshness.set_partition_timeout(conditions.partition_ms);
            }
            return;
        }
        let (revision, lag_ms) = match conditions {
            Some(conditions) => (conditions.revision, 0),
            // An older leader names no revision. This node's own counts instead, for the time of its last entry.
            None => self
                .cluster
                .replica
                .with_state(|state| (state.resources().revision(), response.at.since(state.quota().now()))),
        };
        let sent_at = NodeTime(counters.pending_since.load(Ordering::Relaxed));
        let until = sent_at.plus(VALIDITY_MS.saturating_sub(lag_ms));
        freshness.renew(Renewal { revision, until, permit_ms: 0 }, clock::now());
    }

    /// Passes the leader's response to the wallet, and wakes the requests that waited for it. If the leader has applied
    /// the oldest batch, first appends the result to the journal, so that no request can spend a lease that the
    /// journal lacks. That also ends the batch and updates the latency metrics.
    fn handle_response(&mut self, response: &BatchResponse) {
        if response.verdict == BatchVerdict::TooLarge {
            self.outbox.take(response.sequence); // The wallet sends its contents in further batches.
        }
        let is_applied = response.verdict == BatchVerdict::Applied;
        let ended = if is_applied { self.outbox.take(response.sequence) } else { None };
        let records = ended.map_or_else(Vec::new, |outgoing| {
            self.record_latency(&outgoing);
            record_verdicts(&response.items);
            records_of_response(outgoing.batch, response)
        });
        // Block other appends until the wallet has handled the response. Otherwise a request could append a record
        // after `records` that does not name the new lease, because the wallet does not have that lease yet.
        let Shared { journal, wallet, .. } = &*self.shared;
        let woken = journal.append_alone(records, || wallet.handle(response, clock::now()));
        self.shared.dispatch(woken);
    }

    /// Updates the latency metrics when a batch has ended.
    fn record_latency(&mut self, ended: &Outgoing) {
        self.publish_pending_since();
        let counters = &self.shared.counters;
        let latency_ms = clock::now().since(ended.created_at);
        // Report the shorter of the last two latencies, so that one election does not count.
        counters.latency_ms.store(latency_ms.min(self.last_latency_ms), Ordering::Relaxed);
        self.last_latency_ms = latency_ms;
        histogram!(metric_names::ROUND_TRIP).record(ended.polled_at.elapsed());
    }

    /// Starts opening a new session, under a new incarnation, after the quota state has dropped the current one.
    /// Waiting requests still time out in the meantime.
    fn reopen(&mut self) {
        let is_due = self.reopened_at.is_none_or(|at| at.elapsed() >= REOPEN_INTERVAL);
        if self.reopening.is_some() || !is_due {
            return;
        }
        self.reopened_at = Some(Instant::now());
        tracing::warn!(session = self.session.0, "the ledger no longer knows this node's session");
        let incremented = self.cluster.identity.lock().next_incarnation();
        if let Err(error) = incremented {
            return tracing::error!("cannot open a new session: {error}");
        }
        let cluster = self.cluster.clone();
        self.reopening = Some(tokio::spawn(async move { cluster.open_session().await }));
    }

    /// Switches the journal and the wallet to a newly opened session.
    async fn switch_session(&mut self, opened: io::Result<(Opened, Vec<UnfinishedSession>)>) {
        let (opened, earlier) = match opened {
            Ok(opened) => opened,
            Err(error) => return tracing::error!("cannot open a new session: {error}"),
        };
        let last = self.outbox.fate_of_rows();
        let shared = Arc::clone(&self.shared);
        let _panic_is_logged = spawn_blocking(move || shared.journal.resume(opened, last)).await;
        self.session = opened.session;
        self.outbox = Outbox::default();
        self.flush = None;
        self.journaled_sequence = 0;
        self.flushed_sequence = 0;
        self.shared.counters.pending_since.store(0, Ordering::Relaxed);
        self.shared.wallet.resume(opened.session, clock::now());
        self.shared.has_session.store(true, Ordering::Relaxed);
        self.settle_earlier_sessions(earlier);
    }

    /// Reconnects if the stream is closed or the leader has changed.
    fn maintain_link(&mut self) {
        let leader = self.cluster.forward.known_leader();
        let is_due = match &self.link {
            Link::None { since } => since.elapsed() >= RECONNECT_DELAY,
            Link::Open(open) => leader.as_ref().is_some_and(|leader| leader.node != open.leader),
            Link::Opening(_) => false,
        };
        if is_due && let Some(leader) = leader {
            self.link = Link::Opening(tokio::spawn(self.cluster.clone().connect(leader)));
        }
    }

    /// If everything has been reported, closes the session and removes the journal. Otherwise flushes the journal for
    /// the next run.
    async fn finish(&mut self) {
        let journal = Arc::clone(&self.shared.journal);
        let is_clean = self.shared.wallet.drained() && self.outbox.batches.is_empty();
        if is_clean {
            drop(journal.append(|| Record::Clean));
        }
        let flushed = spawn_blocking(move || journal.flush(Flush::BeforeBatch)).await;
        if is_clean && matches!(flushed, Ok(Ok(()))) {
            if self.session != SessionId::PENDING {
                write_until_applied(&self.cluster.forward, Command::CloseSession { session: self.session })
                    .await;
            }
            self.shared.journal.remove();
        }
    }
}

/// Waits for a task. Never completes if there is none.
async fn joined<T>(task: &mut Option<JoinHandle<T>>) -> io::Result<T> {
    let Some(running) = task else { return future::pending().await };
    let output = running.await;
    *task = None;
    output.map_err(io::Error::other)
}
