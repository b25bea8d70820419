//! The leader's side of the wallet protocol: combines all queued batches into one log entry.
//!
//! The next entry fills while the previous one commits. A node that is not the leader refuses wallets, which then look
//! for the leader.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{Semaphore, broadcast, mpsc};
use tokio::time::{MissedTickBehavior, interval};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::ledger::command::{Batch, Item, SessionId, Target};
use tollgate_ratelimit::ledger::outcome::{Answer, Nudge, Outcome};

use super::metric_names;
use crate::clock::stamp;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::state::{Applied, Proposal};
use crate::transport::refusal::Leader;
use crate::transport::wallet::{Down, Up};
use crate::transport::{Handlers, Refusal};

/// Maximum number of batches waiting for an entry. Each node has one batch in flight, and this exceeds the number of
/// nodes.
const MOST_QUEUED: usize = 4_096;
/// Maximum number of batches in one entry, because a batch can be large.
const MOST_BATCHES: usize = 256;
/// Maximum number of responses and notifications queued for one wallet.
const MOST_DOWNS: usize = 256;
/// If an entry does not commit within this time, the quorum is probably lost.
const COMMIT: Duration = Duration::from_secs(5);
/// Maximum time that the next entry waits for the previous one. With a distant quorum, several entries are in flight.
const FILL: Duration = Duration::from_millis(20);
const MOST_UNDER_WAY: usize = 32;
/// Interval of the `Tick` command, which advances the ledger's time, while wallets are active.
const TICK: Duration = Duration::from_secs(1);
/// Interval of the `Tick` command while no wallet is active.
const IDLE_TICK: Duration = Duration::from_mins(1);
/// Maximum wait for this node to apply a new session or budget.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Proposes the wallets' batches to Raft and returns the responses. Clones share the state.
#[derive(Clone)]
pub struct Batcher(Arc<Inner>);

struct Inner {
    raft: Raft<Types, StateMachine>,
    replica: Replica,
    forward: Forward,
    node: u64,
    queue: mpsc::Sender<Queued>,
    wallets: Mutex<BTreeMap<SessionId, mpsc::Sender<Down>>>,
    entries: AtomicU64,
    batches: AtomicU64,
    commit_us: AtomicU64,
}

/// Counters since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatcherStats {
    /// Entries that this node proposed for batches.
    pub entries: u64,
    /// Batches in those entries.
    pub batches: u64,
    /// Total time from proposing those entries to applying them, in microseconds.
    pub commit_us: u64,
}

struct Queued {
    batch: Batch,
    to: mpsc::Sender<Down>,
}

/// The channels between one wallet and the batcher.
pub(super) type Place = (mpsc::Sender<Up>, mpsc::Receiver<Down>);

impl Batcher {
    /// Starts the batcher of one node.
    pub(crate) fn start(
        raft: Raft<Types, StateMachine>,
        replica: Replica,
        forward: Forward,
        node: u64,
        nudges: broadcast::Receiver<Arc<[Nudge]>>,
    ) -> Self {
        let (queue, queued) = mpsc::channel(MOST_QUEUED);
        let inner = Inner {
            raft,
            replica,
            forward,
            node,
            queue,
            wallets: Mutex::default(),
            entries: AtomicU64::new(0),
            batches: AtomicU64::new(0),
            commit_us: AtomicU64::new(0),
        };
        let batcher = Self(Arc::new(inner));
        let (proposing, nudging) = (batcher.clone().propose(queued), batcher.clone().nudge(nudges));
        let nudging = tokio::spawn(nudging);
        tokio::spawn(async move {
            proposing.await;
            nudging.abort();
        });
        batcher
    }

    /// Registers the handler for the wallets of other nodes.
    pub(crate) fn serve(&self, handlers: &mut Handlers) {
        let batcher = self.clone();
        crate::transport::wallet::serve(handlers, move |caller, mut ups| {
            let batcher = batcher.clone();
            async move {
                let (to_batcher, from_batcher) = batcher.attach(caller.node)?;
                tokio::spawn(async move {
                    while let Some(Ok(up)) = ups.next().await {
                        if to_batcher.send(up).await.is_err() {
                            return;
                        }
                    }
                });
                let downs = stream::unfold(from_batcher, |mut from_batcher| async {
                    Some((Ok(from_batcher.recv().await?), from_batcher))
                });
                Ok(downs.boxed())
            }
        });
    }

    /// Connects the wallet of node `caller`. The response stream ends when this node is no longer the leader.
    pub(super) fn attach(&self, caller: u64) -> Result<Place, Refusal> {
        self.expect_leader()?;
        let (to_batcher, ups) = mpsc::channel(4);
        let (downs, from_batcher) = mpsc::channel(MOST_DOWNS);
        tokio::spawn(self.clone().listen(caller, ups, downs));
        Ok((to_batcher, from_batcher))
    }

    /// Returns the current counters.
    pub fn stats(&self) -> BatcherStats {
        let load = |figure: &AtomicU64| figure.load(Ordering::Relaxed);
        let Inner { entries, batches, commit_us, .. } = &*self.0;
        BatcherStats { entries: load(entries), batches: load(batches), commit_us: load(commit_us) }
    }

    async fn listen(self, caller: u64, mut ups: mpsc::Receiver<Up>, downs: mpsc::Sender<Down>) {
        let mut beat = interval(TICK);
        loop {
            let up = tokio::select! {
                up = ups.recv() => up,
                _ = beat.tick() => {
                    if self.leads() {
                        continue;
                    }
                    return;
                }
            };
            let Some(Up { group: _, batch }) = up else { return };
            let session = batch.session;
            if !self.owns(caller, session).await {
                tracing::warn!(
                    node = caller,
                    session = session.0,
                    "rejected a batch for a session of another node"
                );
                return;
            }
            if !self.may_answer(&batch).await {
                continue;
            }
            let before = self.wallets().insert(session, downs.clone());
            if before.is_none_or(|before| !before.same_channel(&downs)) {
                self.recall_again(session, &downs);
            }
            if self.0.queue.send(Queued { batch, to: downs.clone() }).await.is_err() {
                return;
            }
        }
    }

    /// Returns `false` if this is a regional group whose mandate has expired. A group may learn of a new budget
    /// slightly later than its nodes, so this first waits for any budget in the batch that the group does not know yet.
    async fn may_answer(&self, batch: &Batch) -> bool {
        let begun = Instant::now();
        loop {
            let stands = self.0.replica.look(|state| {
                let (ledger, now) = (state.quota(), stamp());
                let borrower = ledger.borrower()?;
                let is_new =
                    |item: &Item| matches!(&item.target, Target::Current(name) if ledger.awaits(name.budget));
                Some((borrower.has_lapsed(now), !borrower.is_cut_off(now) && batch.items.iter().any(is_new)))
            });
            let (has_lapsed, awaits) = stands.unwrap_or_default();
            if !awaits || begun.elapsed() >= CATCH_UP {
                return !has_lapsed;
            }
            tokio::time::sleep(FILL).await;
        }
    }

    /// Resends recalls, because a wallet that was disconnected may have missed that a limit was lowered.
    fn recall_again(&self, session: SessionId, downs: &mpsc::Sender<Down>) {
        for nudge in self.0.replica.look(|state| state.quota().recalled(session)) {
            let _a_hint = downs.try_send(Down::Nudge { group: 0, nudge });
        }
    }

    /// Whether `session` belongs to `caller`. Also `true` for an unknown session, which the ledger rejects.
    async fn owns(&self, caller: u64, session: SessionId) -> bool {
        let owner = || {
            self.0.replica.look(|state| {
                let of = state.quota().sessions().find(|(id, ..)| *id == session);
                of.map(|(_, node, ..)| node.0)
            })
        };
        if let Some(owner) = owner() {
            return owner == caller;
        }
        let _best_effort = self.0.forward.catch_up(CATCH_UP).await;
        owner().is_none_or(|owner| owner == caller)
    }

    /// Proposes queued batches and periodic ticks for as long as the node runs.
    async fn propose(self, mut queued: mpsc::Receiver<Queued>) {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut spoken_at, mut ticked_at) = (Instant::now(), Instant::now());
        let under_way = Arc::new(Semaphore::new(MOST_UNDER_WAY));
        loop {
            let mut batches = Vec::new();
            tokio::select! {
                count = queued.recv_many(&mut batches, MOST_BATCHES) => {
                    if count == 0 {
                        return;
                    }
                    spoken_at = Instant::now();
                }
                _ = tick.tick() => {
                    if self.0.forward.is_over() {
                        return;
                    }
                    let has_groups = self.0.replica.look(|state| !state.quota().groups().is_empty());
                    let is_idle = spoken_at.elapsed() > IDLE_TICK && !has_groups;
                    if self.leads() && (!is_idle || ticked_at.elapsed() > IDLE_TICK) {
                        ticked_at = Instant::now();
                        let _it_goes_on = tokio::time::timeout(FILL, self.write(vec![Command::Tick])).await;
                    }
                    continue;
                }
            }
            let Ok(place) = Arc::clone(&under_way).acquire_owned().await else { return };
            let this = self.clone();
            let carried = tokio::spawn(async move {
                this.carry(batches).await;
                drop(place);
            });
            let _it_goes_on = tokio::time::timeout(FILL, carried).await;
        }
    }

    async fn carry(&self, queued: Vec<Queued>) {
        let (batches, to): (Vec<_>, Vec<_>) = queued.into_iter().map(|one| (one.batch, one.to)).unzip();
        let (count, begun) = (batches.len() as u64, Instant::now());
        let Some(answers) = self.write(vec![Command::Batches(batches)]).await else {
            // The leader may have changed, or the entry may still be applied. The wallets resend their batches.
            self.wallets().clear();
            return;
        };
        let Inner { entries, batches, commit_us, .. } = &*self.0;
        entries.fetch_add(1, Ordering::Relaxed);
        batches.fetch_add(count, Ordering::Relaxed);
        let took = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
        commit_us.fetch_add(took, Ordering::Relaxed);
        metrics::histogram!(metric_names::COMMIT).record(begun.elapsed());
        for (answer, to) in answers.into_iter().zip(to) {
            // If the response is dropped, the wallet resends the batch.
            let _full_or_gone = to.try_send(Down::Answer { group: 0, answer });
        }
    }

    async fn write(&self, commands: Vec<Command>) -> Option<Vec<Answer>> {
        let proposal = Proposal::Quota { at: stamp(), commands };
        let written = tokio::time::timeout(COMMIT, self.0.raft.client_write(proposal)).await;
        let applied = match written {
            Ok(Ok(written)) => written.data,
            Ok(Err(error)) => {
                tracing::debug!("cannot write batches: {error}");
                return None;
            }
            Err(_elapsed) => {
                tracing::info!("batches did not commit within {COMMIT:?}: the quorum may be lost");
                return None;
            }
        };
        let Applied::Quota(outcomes) = applied else {
            tracing::error!("the state machine rejected the batches: {applied:?}");
            return None;
        };
        match outcomes.into_iter().next() {
            Some(Outcome::Answers(answers)) => Some(answers),
            Some(_) | None => Some(Vec::new()), // A tick has no responses.
        }
    }

    /// Forwards lease notifications to the wallets that are connected to this batcher.
    async fn nudge(self, mut nudges: broadcast::Receiver<Arc<[Nudge]>>) {
        loop {
            match nudges.recv().await {
                Ok(nudges) => {
                    let wallets = self.wallets();
                    for nudge in nudges.iter() {
                        if let Some(to) = wallets.get(&nudge.session) {
                            let _a_hint = to.try_send(Down::Nudge { group: 0, nudge: *nudge });
                        }
                    }
                }
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    }

    fn leads(&self) -> bool {
        self.leader() == Some(self.0.node)
    }

    fn leader(&self) -> Option<u64> {
        self.0.raft.metrics().borrow_watched().current_leader
    }

    fn expect_leader(&self) -> Result<(), Refusal> {
        if self.leads() {
            return Ok(());
        }
        let metrics = self.0.raft.metrics().borrow_watched().clone();
        let leader = metrics.current_leader.and_then(|node| {
            let member = metrics.membership_config.membership().get_node(&node)?.clone();
            Some(Leader { node, member })
        });
        Err(Refusal::NotLeader { leader })
    }

    fn wallets(&self) -> MutexGuard<'_, BTreeMap<SessionId, mpsc::Sender<Down>>> {
        self.0.wallets.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
