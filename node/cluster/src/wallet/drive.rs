//! The task that exchanges a wallet's batches with the leader. It runs at a fixed interval, and immediately when a
//! request waits for a lease.

use std::borrow::Cow;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{future, io};

use futures_util::{StreamExt, stream};
use metrics::{counter, histogram};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::journal::{BootId, LastBatch, Opened, Record};
use tollgate_ratelimit::ledger::command::{Batch, NodeId, SessionId, Target as Asked};
use tollgate_ratelimit::ledger::outcome::{
    Answer, BatchVerdict, ItemAnswer, Outcome, Rejected, Unfinished, Verdict, Why as NudgeReason,
};
use tollgate_ratelimit::wallet::{Settings, Wallet};

use super::batcher::Batcher;
use super::journal::Journal;
use super::metric_names;
use super::recover::{leftovers, recover, write};
use super::{Figures, Shared, clock};
use crate::identity::home::Home;
use crate::raft::forward::Forward;
use crate::transport::refusal::Leader;
use crate::transport::wallet::{self, Down, Downs, Up};
use crate::transport::{Lane, Peers, Target};

/// The poll interval, which bounds how late a deadline is noticed.
const BEAT: Duration = Duration::from_millis(10);
/// Maximum time between two flushes of the journal.
const FLUSH: Duration = Duration::from_millis(50);
/// Time between two checks whether the journal needs a checkpoint.
const TIDY: Duration = Duration::from_secs(1);
/// Timeout for opening the stream to the leader.
const CONNECT: Duration = Duration::from_secs(2);
/// Minimum time between two attempts to open a new session.
const REOPEN: Duration = Duration::from_secs(1);
/// Delay between two attempts to connect to the leader.
const RECONNECT: Duration = Duration::from_millis(50);

/// The state of the task that drives one wallet.
pub(super) struct Driver {
    shared: Arc<Shared>,
    directory: Directory,
    session: SessionId,
    /// The batch that awaits a response. `send_count` is how often it was sent.
    flight: Option<Batch>,
    copies: u64,
    /// The sequence number of the last batch that was written to the journal.
    noted: u64,
    sent_at: Instant,
    link: Link,
    /// The task that opens a new session after the current one was lost.
    reopening: Option<Reopening>,
    reopened_at: Option<Instant>,
    /// The last session whose leases were forfeited.
    forfeited: Option<SessionId>,
    flushed_at: Instant,
    tidied_at: Instant,
}

/// A task that opens a session and also returns the node's unfinished earlier sessions.
type Reopening = JoinHandle<io::Result<(Opened, Vec<Unfinished>)>>;

/// The handles that a wallet needs to reach the leader and open sessions.
#[derive(Clone)]
pub(crate) struct Directory {
    pub(crate) forward: Forward,
    pub(crate) peers: Peers,
    pub(crate) batcher: Batcher,
    pub(crate) home: Arc<Mutex<Home>>,
}

/// The state of the stream to the leader.
enum Link {
    None { since: Instant },
    Opening(JoinHandle<Option<Open>>),
    Open(Open),
}

struct Open {
    leader: u64,
    ups: mpsc::Sender<Up>,
    downs: Downs,
}

impl Driver {
    /// Opens a session and its journal.
    pub(super) async fn start(directory: Directory, folder: &Path) -> io::Result<Self> {
        let boot = directory.home().boot();
        let kept = folder.to_owned();
        let left =
            spawn_blocking(move || leftovers(&kept, BootId(boot))).await.map_err(io::Error::other)??;
        let (opened, earlier) = directory.open_session().await?;
        let journal = Journal::begin(folder, left.next_number(), opened)?;
        tokio::spawn(recover(directory.forward.clone(), earlier, left));
        let shared = Arc::new(Shared {
            wallet: Wallet::new(opened.session, Settings::default()),
            journal,
            waiting: Mutex::default(),
            unsettled: Mutex::default(),
            wake: tokio::sync::Notify::new(),
            figures: Figures::default(),
        });
        let now = Instant::now();
        Ok(Self {
            shared,
            directory,
            session: opened.session,
            flight: None,
            copies: 0,
            noted: 0,
            sent_at: now,
            link: Link::None { since: now },
            reopening: None,
            reopened_at: None,
            forfeited: None,
            flushed_at: now,
            tidied_at: now,
        })
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Runs until `stopped` completes.
    pub(super) async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        let mut beat = interval(BEAT);
        beat.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            let shared = Arc::clone(&self.shared);
            tokio::select! {
                _ = beat.tick() => {}
                () = shared.wake.notified() => {}
                down = self.link.next() => self.hear(down).await,
                opened = reopened(&mut self.reopening) => self.go_on(opened).await,
                _ = &mut stopped => break,
            }
            self.keep_link();
            self.look().await;
        }
        self.end().await;
    }

    /// Advances the wallet's time, maintains the journal, and sends a batch if one is due.
    async fn look(&mut self) {
        let shared = Arc::clone(&self.shared);
        shared.dispatch(shared.wallet.tick(clock::now()));
        if shared.wallet.session_is_lost() {
            self.reopen();
        }
        if self.flushed_at.elapsed() >= FLUSH {
            self.flushed_at = Instant::now();
            let _told_already = blocking(&self.shared, Journal::flush).await;
        }
        if shared.journal.is_unsure.swap(false, Ordering::Relaxed) {
            self.forfeit();
        }
        if self.tidied_at.elapsed() >= TIDY {
            self.tidied_at = Instant::now();
            let _told_already = blocking(&self.shared, Journal::keep_short).await;
            let ended = std::mem::take(&mut *shared.unsettled());
            for one in ended {
                shared.settle(one);
            }
        }
        if self.reopening.is_some() {
            return;
        }
        let Some(batch) = shared.wallet.poll(clock::now()) else { return };
        if self.flight.as_ref().is_none_or(|before| before.sequence != batch.sequence) {
            self.shared.figures.asked_at.store(clock::now().0, Ordering::Relaxed);
        }
        self.flight = Some(batch);
        self.sent_at = Instant::now();
        self.send().await;
    }

    /// Closes the session, so that all its leases count as spent. Otherwise a later run could return quota that a lost
    /// record had spent. If the disk recovers while this process runs, the usage rows are reported under a new session.
    fn forfeit(&mut self) {
        if self.forfeited.replace(self.session) != Some(self.session) {
            tracing::error!("the journal may have lost records: this node's leases count as spent");
            let (forward, session) = (self.directory.forward.clone(), self.session);
            tokio::spawn(async move { write(&forward, Command::CloseSession { session }).await });
        }
    }

    /// Sends the in-flight batch once it is durable in the journal.
    async fn send(&mut self) {
        let Some(batch) = self.flight.clone() else { return };
        if batch.sequence > self.noted {
            let rows = Cow::Borrowed(batch.rows.as_slice());
            let record = Record::Sent { sequence: batch.sequence, rows };
            let noted = self.shared.journal.append(&mut self.shared.journal.lock(), record);
            if noted.is_err() {
                return; // The wallet retries the batch.
            }
            self.noted = batch.sequence;
            self.copies = 0;
            self.shared.figures.batches.fetch_add(1, Ordering::Relaxed);
            self.shared.figures.items.fetch_add(batch.items.len() as u64, Ordering::Relaxed);
        }
        if blocking(&self.shared, Journal::flush).await.is_err() {
            return;
        }
        let Link::Open(open) = &self.link else { return };
        if open.ups.try_send(Up { group: 0, batch }).is_ok() {
            self.copies += 1;
            if self.copies > 1 {
                self.shared.figures.copies.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    async fn hear(&mut self, down: Option<Down>) {
        match down {
            Some(Down::Answer { group: _, answer }) if answer.session == self.session => {
                self.answered(&answer);
            }
            Some(Down::Nudge { group: _, nudge }) if nudge.session == self.session => {
                if nudge.why == NudgeReason::Recalled {
                    counter!(metric_names::RECALLED).increment(1);
                }
                self.shared.wallet.nudge(&nudge, clock::now());
            }
            None if matches!(self.link, Link::Open(_)) => {
                // Resend the in-flight batch. The ledger applies each sequence number only once.
                self.shared.figures.reconnects.fetch_add(1, Ordering::Relaxed);
                self.send().await;
            }
            Some(Down::Answer { .. } | Down::Nudge { .. }) | None => {}
        }
    }

    /// Writes a response to the journal before any request can spend the leases that it grants.
    fn answered(&mut self, answer: &Answer) {
        let woken = {
            let mut held = self.shared.journal.lock();
            let is_ours = self.flight.as_ref().is_some_and(|batch| batch.sequence == answer.sequence);
            if is_ours && answer.verdict == BatchVerdict::Applied {
                let Some(batch) = &self.flight else { return };
                for (item, told) in batch.items.iter().zip(&answer.items) {
                    let record = match (&item.target, told) {
                        (Asked::Current(bucket), ItemAnswer::Lease(state)) => {
                            Record::Leased { bucket: Cow::Borrowed(bucket), lease: state.lease }
                        }
                        (Asked::Lease(lease), ItemAnswer::Closed) => Record::Ended { lease: *lease },
                        _ => continue,
                    };
                    if self.shared.journal.append(&mut held, record).is_err() {
                        return; // The batch is resent and gets the same response.
                    }
                }
                let reported = Record::Reported { sequence: answer.sequence };
                if self.shared.journal.append(&mut held, reported).is_err() {
                    return;
                }
                self.flight = None;
                self.shared.figures.asked_at.store(0, Ordering::Relaxed);
                histogram!(metric_names::ROUND_TRIP).record(self.sent_at.elapsed());
                count(&answer.items);
            }
            self.shared.wallet.handle(answer, clock::now())
        };
        self.shared.dispatch(woken);
    }

    /// Starts opening a new session, under a new incarnation, after the ledger has dropped the current one. Waiting
    /// requests still time out in the meantime.
    fn reopen(&mut self) {
        let is_due = self.reopened_at.is_none_or(|at| at.elapsed() >= REOPEN);
        if self.reopening.is_some() || !is_due {
            return;
        }
        self.reopened_at = Some(Instant::now());
        tracing::warn!(session = self.session.0, "the ledger no longer knows this node's session");
        let again = self.directory.home().begin_again();
        if let Err(error) = again {
            return tracing::error!("cannot open a new session: {error}");
        }
        let directory = self.directory.clone();
        self.reopening = Some(tokio::spawn(async move { directory.open_session().await }));
    }

    /// Switches the journal and the wallet to a newly opened session.
    async fn go_on(&mut self, opened: io::Result<(Opened, Vec<Unfinished>)>) {
        let (opened, earlier) = match opened {
            Ok(opened) => opened,
            Err(error) => return tracing::error!("cannot open a new session: {error}"),
        };
        let last = if self.copies <= 1 { LastBatch::Refused } else { LastBatch::Unknown };
        let shared = Arc::clone(&self.shared);
        let resumed = spawn_blocking(move || shared.journal.resume(opened, last)).await;
        if let Ok(Err(error)) = resumed {
            return tracing::error!("cannot create the journal for a new session: {error}");
        }
        (self.session, self.flight, self.copies, self.noted) = (opened.session, None, 0, 0);
        self.shared.figures.asked_at.store(0, Ordering::Relaxed);
        self.shared.wallet.resume(opened.session, clock::now());
        for unfinished in earlier {
            // The old session's rows are reported under the new session. Its leases are forfeited.
            let forward = self.directory.forward.clone();
            tokio::spawn(async move {
                write(&forward, Command::CloseSession { session: unfinished.session }).await;
            });
        }
    }

    /// Reconnects if the stream is closed or the leader has changed.
    fn keep_link(&mut self) {
        let leader = self.directory.forward.known_leader();
        let is_due = match &self.link {
            Link::None { since } => since.elapsed() >= RECONNECT,
            Link::Open(open) => leader.as_ref().is_some_and(|leader| leader.node != open.leader),
            Link::Opening(_) => false,
        };
        if let (true, Some(leader)) = (is_due, leader) {
            self.link = Link::Opening(tokio::spawn(self.directory.clone().open(leader)));
        }
    }

    /// If everything has been reported, closes the session and removes the journal. Otherwise flushes the journal for
    /// the next run.
    async fn end(&mut self) {
        if !self.shared.wallet.drained() || self.flight.is_some() {
            let _told_already = blocking(&self.shared, Journal::flush).await;
            return;
        }
        let clean = self.shared.journal.append(&mut self.shared.journal.lock(), Record::Clean);
        if clean.is_ok() && blocking(&self.shared, Journal::flush).await.is_ok() {
            write(&self.directory.forward, Command::CloseSession { session: self.session }).await;
            self.shared.journal.remove();
        }
    }
}

impl Link {
    /// Returns the next message from the leader, or `None` when the link changes state.
    async fn next(&mut self) -> Option<Down> {
        match self {
            Self::None { .. } => future::pending().await,
            Self::Opening(opening) => {
                let opened = opening.await.ok().flatten();
                *self = opened.map_or_else(|| Self::None { since: Instant::now() }, Self::Open);
                None
            }
            Self::Open(open) => {
                if let Some(Ok(down)) = open.downs.next().await {
                    return Some(down);
                }
                *self = Self::None { since: Instant::now() };
                None
            }
        }
    }
}

impl Directory {
    /// Opens a session for the incarnation stored in the data folder.
    async fn open_session(&self) -> io::Result<(Opened, Vec<Unfinished>)> {
        let (node, mut incarnation, boot) = {
            let home = self.home();
            (NodeId(home.name().node), home.incarnation(), BootId(home.boot()))
        };
        loop {
            match write(&self.forward, Command::OpenSession { node, incarnation }).await {
                Outcome::SessionOpened { session, earlier } => {
                    return Ok((Opened { session, incarnation, node, boot }, earlier));
                }
                Outcome::Rejected(Rejected::OldIncarnation { newest }) => {
                    // The data folder was restored from an older copy.
                    tracing::warn!(
                        incarnation,
                        newest,
                        "this incarnation number was already used; skipping ahead"
                    );
                    while incarnation <= newest {
                        incarnation = self.home().begin_again().map_err(io::Error::other)?;
                    }
                }
                Outcome::Rejected(Rejected::UnknownNode) => {
                    return Err(io::Error::other(
                        "this node was forgotten by its cluster: start with an empty data folder, as a new node",
                    ));
                }
                other @ (Outcome::Done
                | Outcome::BudgetSet { .. }
                | Outcome::Answers(_)
                | Outcome::Rejected(_)) => {
                    return Err(io::Error::other(format!("cannot open a session: {other:?}")));
                }
            }
        }
    }

    async fn open(self, Leader { node: leader, member }: Leader) -> Option<Open> {
        if leader == self.peers.here() {
            let (ups, from_batcher) = self.batcher.attach(leader).ok()?;
            let downs = stream::unfold(from_batcher, |mut from_batcher| async {
                Some((Ok(from_batcher.recv().await?), from_batcher))
            });
            return Some(Open { leader, ups, downs: downs.boxed() });
        }
        let target = Target { node: leader, address: member.address, lane: Lane::Control };
        let (ups, sent) = mpsc::channel(4);
        let sent =
            stream::unfold(sent, |mut sent: mpsc::Receiver<Up>| async { Some((sent.recv().await?, sent)) });
        let downs = wallet::open(&self.peers, &target, sent, CONNECT).await;
        let downs =
            downs.inspect_err(|error| tracing::debug!("cannot connect to the leader: {error}")).ok()?;
        Some(Open { leader, ups, downs })
    }

    fn home(&self) -> std::sync::MutexGuard<'_, Home> {
        self.home.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits for the task that opens a session. Never completes if there is no such task.
async fn reopened(reopening: &mut Option<Reopening>) -> io::Result<(Opened, Vec<Unfinished>)> {
    let Some(task) = reopening else { return future::pending().await };
    let opened = task.await;
    *reopening = None;
    opened.map_err(io::Error::other)?
}

/// Updates the metrics for granted and denied leases.
fn count(answers: &[ItemAnswer]) {
    for answer in answers {
        let ItemAnswer::Lease(state) = answer else { continue };
        let reason = match state.verdict {
            Verdict::Granted => {
                counter!(metric_names::GRANTED).increment(1);
                continue;
            }
            Verdict::Wait => "wait",
            Verdict::Held => "held",
            Verdict::Exhausted { .. } => "exhausted",
            Verdict::TooLarge { .. } => "too_large",
            Verdict::Unreachable => "cut_off",
            Verdict::NotKept => "not_kept",
        };
        counter!(metric_names::DENIED, "reason" => reason).increment(1);
    }
}

/// Runs a journal operation on the blocking thread pool.
async fn blocking(
    shared: &Arc<Shared>,
    call: impl FnOnce(&Journal) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let shared = Arc::clone(shared);
    spawn_blocking(move || call(&shared.journal)).await.map_err(io::Error::other)?
}
