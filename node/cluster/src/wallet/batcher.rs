//! The leader's side of the wallet protocol. Each wallet sends batches of lease requests and usage, and the batcher
//! combines all queued batches into one Raft log entry.
//!
//! The next entry fills while the previous one commits. A node that is not the leader refuses wallets, which then look
//! for the leader.
//!
//! The batcher also sends *notifications*, which the leader initiates, such as recalls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, broadcast, mpsc};
use tokio::time::{MissedTickBehavior, interval};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::quota_state::command::{Batch, Item, SessionId, Target};
use tollgate_ratelimit::quota_state::limits::MAX_BATCHES_IN_FLIGHT;
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, LeaseNotification, Outcome};

use super::metric_names;
use crate::clock::stamp;
use crate::critical;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::state::{Applied, Proposal};
use crate::transport::refusal::Leader;
use crate::transport::wallet::{Conditions, LeaderMessage, StreamVersion, WalletMessage};
use crate::transport::{Handlers, Refusal};

/// Max batches waiting for an entry.
/// Larger: it has no effect, because each node has only a few in flight. Smaller: a large cluster waits for room.
const MAX_QUEUED: usize = 4_096;
/// Max batches in one entry.
/// Larger: entries can exceed the size of a message. Smaller: more commits are needed.
const MAX_BATCHES_PER_ENTRY: usize = 256;
/// Maximum number of responses and notifications queued for one wallet.
/// Larger: a stalled node takes more memory. Smaller: a burst of recalls overflows it.
const MAX_QUEUED_REPLIES: usize = 256;
/// If an entry does not commit within this time, the quorum is probably lost.
/// Larger: wallets learn of that later. Smaller: a slow disk ends their streams.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Max time that the next entry waits for the previous one to commit.
/// Larger: a distant quorum delays each batch twice. Smaller: entries hold fewer batches.
const FILL_TIMEOUT: Duration = Duration::from_millis(20);
/// Maximum number of entries that are proposed and not yet committed.
/// Larger: a lost quorum piles up more. Smaller: a distant one stalls batches.
const MAX_IN_FLIGHT: usize = 32;
/// Interval of the `Tick` command, which advances the quota state's time, while wallets are active.
/// Larger: windows close and sessions are fenced later. Smaller: the log grows faster.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of the `Tick` command while no wallet is active.
/// Larger: an idle cluster seems to jump in time. Smaller: it writes more.
const IDLE_TICK_INTERVAL: Duration = Duration::from_mins(1);
/// Max messages queued between a wallet and the leader: the batches in flight, and a few resends.
/// Larger: a slow leader gets more copies. Smaller: a hiccup drops one.
pub(super) const MAX_QUEUED_REQUESTS: usize = MAX_BATCHES_IN_FLIGHT + 4;
/// Maximum wait for this node to apply a new session or budget.
/// Larger: a lagging leader stalls the wallet. Smaller: a new session or budget is rejected as unknown.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Proposes the wallets' batches to Raft and returns the responses. Clones share the state.
#[derive(Clone)]
pub struct Batcher(Arc<Inner>);

struct Inner {
    raft: Raft<Types, StateMachine>,
    replica: Replica,
    /// Used to catch up with the log, and to notice that this node has left its regional group.
    forward: Forward,
    node: u64,
    queue: mpsc::Sender<Queued>,
    /// Where to send the notifications of each connected session.
    wallets: Mutex<BTreeMap<SessionId, mpsc::Sender<LeaderMessage>>>,
    /// This counter and the next are reported as `BatcherStats`.
    entries: AtomicU64,
    batches: AtomicU64,
}

/// Counters since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatcherStats {
    /// Entries that this node proposed for batches.
    pub entries: u64,
    /// Batches in those entries.
    pub batches: u64,
}

/// A batch that waits for the next entry.
struct Queued {
    batch: Batch,
    version: StreamVersion,
    reply_to: mpsc::Sender<LeaderMessage>,
}

/// Whether the quota state is ready for a batch. See `Batcher::may_serve`.
struct Readiness {
    has_grant_permit: bool,
    /// Whether the batch names a budget that the regional group is about to learn of.
    awaits_budget: bool,
}

/// The channels between one wallet and the batcher.
pub(super) type WalletChannels = (mpsc::Sender<WalletMessage>, mpsc::Receiver<LeaderMessage>);

impl Batcher {
    /// Starts the batcher of one node.
    pub(crate) fn start(
        raft: Raft<Types, StateMachine>,
        replica: Replica,
        forward: Forward,
        node: u64,
        notifications: broadcast::Receiver<Arc<[LeaseNotification]>>,
    ) -> Self {
        let (queue, queued) = mpsc::channel(MAX_QUEUED);
        let inner = Inner {
            raft,
            replica,
            forward,
            node,
            queue,
            wallets: Mutex::default(),
            entries: AtomicU64::new(0),
            batches: AtomicU64::new(0),
        };
        let batcher = Self(Arc::new(inner));
        let proposing = batcher.clone().propose(queued);
        let notifying =
            critical::spawn("lease notifications", batcher.clone().forward_notifications(notifications));
        critical::spawn("batcher", async move {
            proposing.await;
            notifying.abort();
        });
        batcher
    }

    /// Registers the handler for the wallets of other nodes.
    pub(crate) fn serve(&self, handlers: &mut Handlers) {
        let batcher = self.clone();
        crate::transport::wallet::serve(handlers, move |caller, mut requests| {
            let batcher = batcher.clone();
            async move {
                let (to_batcher, mut from_batcher) = batcher.attach(caller.node)?;
                tokio::spawn(async move {
                    while let Some(Ok(request)) = requests.next().await {
                        if to_batcher.send(request).await.is_err() {
                            return;
                        }
                    }
                });
                Ok(stream::poll_fn(move |cx| from_batcher.poll_recv(cx)).map(Ok).boxed())
            }
        });
    }

    /// Connects the wallet of node `caller`. The response stream ends when this node is no longer the leader.
    pub(super) fn attach(&self, caller: u64) -> Result<WalletChannels, Refusal> {
        self.check_leader()?;
        let (to_batcher, requests) = mpsc::channel(MAX_QUEUED_REQUESTS);
        let (replies, from_batcher) = mpsc::channel(MAX_QUEUED_REPLIES);
        tokio::spawn(self.clone().receive_batches(caller, requests, replies));
        Ok((to_batcher, from_batcher))
    }

    /// Returns the current counters.
    pub fn stats(&self) -> BatcherStats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        BatcherStats { entries: load(&self.0.entries), batches: load(&self.0.batches) }
    }

    /// Queues the batches of one wallet, until it disconnects or this node is no longer the leader.
    async fn receive_batches(
        self,
        caller: u64,
        mut requests: mpsc::Receiver<WalletMessage>,
        replies: mpsc::Sender<LeaderMessage>,
    ) {
        // This timer only checks that this node is still the leader.
        let mut ticker = interval(TICK_INTERVAL);
        loop {
            let request = tokio::select! {
                request = requests.recv() => request,
                _ = ticker.tick() => {
                    if self.is_leader() {
                        continue;
                    }
                    return;
                }
            };
            let Some(WalletMessage { version, batch }) = request else { return };
            let session = batch.session;
            if !self.owns(caller, session).await {
                tracing::warn!(
                    node = caller,
                    session = session.0,
                    "rejected a batch for a session of another node"
                );
                return;
            }
            // A skipped batch gets no response, so the wallet sends it again.
            if !self.may_serve(&batch).await {
                continue;
            }
            self.register_stream(session, &replies);
            if self.0.queue.send(Queued { batch, version, reply_to: replies.clone() }).await.is_err() {
                return;
            }
        }
    }

    /// Records where to send the session's notifications. If the stream is new, the wallet has connected or
    /// reconnected, and gets its recalls again.
    fn register_stream(&self, session: SessionId, replies: &mpsc::Sender<LeaderMessage>) {
        let previous = self.0.wallets.lock().insert(session, replies.clone());
        let is_new_stream = previous.is_none_or(|previous| !previous.same_channel(replies));
        if is_new_stream {
            self.0.wallets.lock().retain(|_, replies| !replies.is_closed());
            self.resend_recalls(session, replies);
        }
    }

    /// Whether this quota state may process the batch now. The global one always may. A regional group may until its
    /// *grant permit* expires, a deadline that it renews by reporting to the global quota state.
    ///
    /// A regional group may learn of a new budget slightly later than its nodes. If the batch names such a budget, this
    /// first waits up to `CATCH_UP_TIMEOUT` for it.
    async fn may_serve(&self, batch: &Batch) -> bool {
        let started = Instant::now();
        loop {
            let readiness = self.readiness(batch);
            if !readiness.awaits_budget || started.elapsed() >= CATCH_UP_TIMEOUT {
                return readiness.has_grant_permit;
            }
            tokio::time::sleep(FILL_TIMEOUT).await;
        }
    }

    fn readiness(&self, batch: &Batch) -> Readiness {
        self.0.replica.with_state(|state| {
            let quota_state = state.quota();
            let now = stamp();
            // The global quota state has no group state, and serves every batch.
            let Some(borrower) = quota_state.borrower() else {
                return Readiness { has_grant_permit: true, awaits_budget: false };
            };

            // `Target::Current` is a request for a new lease on a bucket.
            let names_unknown_budget = |item: &Item| {
                matches!(&item.target, Target::Current(name) if quota_state.awaits_budget(name.budget))
            };
            // A partitioned group cannot learn of a budget, so waiting would not help.
            let is_connected = !borrower.is_partitioned(now);
            let awaits_budget = is_connected && batch.items.iter().any(names_unknown_budget);
            Readiness { has_grant_permit: !borrower.is_grant_permit_expired(now), awaits_budget }
        })
    }

    /// Resends the requests to return leases, because a disconnected wallet may have missed that a limit was lowered.
    fn resend_recalls(&self, session: SessionId, replies: &mpsc::Sender<LeaderMessage>) {
        for notification in self.0.replica.with_state(|state| state.quota().recalled(session)) {
            let _best_effort = replies.try_send(LeaderMessage::Notification(notification));
        }
    }

    /// Whether `session` belongs to `caller`. Also `true` for an unknown session, which the quota state rejects.
    async fn owns(&self, caller: u64, session: SessionId) -> bool {
        let owner = || {
            self.0.replica.with_state(|state| {
                // Each tuple starts with a session and its node.
                let found = state.quota().sessions().find(|(id, ..)| *id == session);
                found.map(|(_, node, ..)| node.0)
            })
        };
        if let Some(owner) = owner() {
            return owner == caller;
        }
        // The session may be so new that this replica has not applied it yet.
        let _best_effort = self.0.forward.catch_up(CATCH_UP_TIMEOUT).await;
        owner().is_none_or(|owner| owner == caller)
    }

    /// Proposes queued batches and periodic ticks for as long as the node runs.
    async fn propose(self, mut queued: mpsc::Receiver<Queued>) {
        let mut tick = interval(TICK_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_batch_at = Instant::now();
        let mut ticked_at = Instant::now();
        let in_flight = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
        loop {
            let mut batches = Vec::new();
            tokio::select! {
                count = queued.recv_many(&mut batches, MAX_BATCHES_PER_ENTRY) => {
                    if count == 0 {
                        return;
                    }
                    last_batch_at = Instant::now();
                }
                _ = tick.tick() => {
                    // This is a regional group that has stopped on this node.
                    if self.0.forward.has_left_group() {
                        return;
                    }
                    // The leader proposes a tick at every interval while wallets send batches or regional groups exist.
                    // Otherwise it proposes one only every `IDLE_TICK_INTERVAL`.
                    let has_groups = self.0.replica.with_state(|state| !state.quota().groups().is_empty());
                    let is_idle = last_batch_at.elapsed() > IDLE_TICK_INTERVAL && !has_groups;
                    if self.is_leader() && (!is_idle || ticked_at.elapsed() > IDLE_TICK_INTERVAL) {
                        ticked_at = Instant::now();
                        // Wait only briefly for the commit, so that the tick does not delay batches.
                        let written = self.write(vec![Command::Tick]);
                        let _may_time_out = tokio::time::timeout(FILL_TIMEOUT, written).await;
                    }
                    continue;
                }
            }

            let Ok(permit) = Arc::clone(&in_flight).acquire_owned().await else { return };
            let this = self.clone();
            let commit = tokio::spawn(async move {
                this.commit_batches(batches).await;
                drop(permit);
            });
            // Batches queue up for the next entry during this wait. After a timeout, the commit continues in its task.
            let _may_time_out = tokio::time::timeout(FILL_TIMEOUT, commit).await;
        }
    }

    /// Commits the batches as one entry, and sends each wallet its response.
    async fn commit_batches(&self, queued: Vec<Queued>) {
        let (batches, reply_to): (Vec<_>, Vec<_>) =
            queued.into_iter().map(|entry| (entry.batch, (entry.reply_to, entry.version))).unzip();
        let count = batches.len() as u64;
        let started = Instant::now();
        let Some(responses) = self.write(vec![Command::Batches(batches)]).await else {
            // The leader may have changed, or the entry may still be applied. The wallets resend their batches.
            // Forgetting their channels makes each resend count as a reconnect, so the wallets also get their recalls
            // again.
            self.0.wallets.lock().clear();
            return;
        };
        self.0.entries.fetch_add(1, Ordering::Relaxed);
        self.0.batches.fetch_add(count, Ordering::Relaxed);

        metrics::histogram!(metric_names::COMMIT).record(started.elapsed());
        let conditions = self.0.replica.with_state(|state| Conditions {
            revision: state.resources().revision(),
            partition_ms: state.quota().rules().unwrap_or_default().partition_ms,
        });
        for (response, (reply_to, version)) in responses.into_iter().zip(reply_to) {
            let conditions = (version == StreamVersion::WithConditions).then_some(conditions);
            // If the response is dropped, the wallet resends the batch.
            let _full_or_gone = reply_to.try_send(LeaderMessage::Response { response, conditions });
        }
    }

    /// Proposes one command: `Batches` or `Tick`. Returns the responses to the batches, in order, or `None` if the
    /// command is not known to be applied.
    async fn write(&self, commands: Vec<Command>) -> Option<Vec<BatchResponse>> {
        let proposal = Proposal::Quota { at: stamp(), commands };
        let written = tokio::time::timeout(COMMIT_TIMEOUT, self.0.raft.client_write(proposal)).await;
        let applied = match written {
            Ok(Ok(written)) => written.data,
            Ok(Err(error)) => {
                tracing::debug!("cannot write batches: {error}");
                return None;
            }
            Err(_elapsed) => {
                tracing::info!("batches did not commit within {COMMIT_TIMEOUT:?}: the quorum may be lost");
                return None;
            }
        };
        let Applied::Quota(outcomes) = applied else {
            tracing::error!("the state machine rejected the batches: {applied:?}");
            return None;
        };
        match outcomes.into_iter().next() {
            Some(Outcome::Answers(responses)) => Some(responses),
            Some(_) | None => Some(Vec::new()), // A tick has no responses.
        }
    }

    /// Forwards lease notifications to the wallets that are connected to this batcher.
    async fn forward_notifications(self, mut notifications: broadcast::Receiver<Arc<[LeaseNotification]>>) {
        loop {
            match notifications.recv().await {
                Ok(notifications) => {
                    let wallets = self.0.wallets.lock();
                    for &notification in notifications.iter() {
                        if let Some(reply_to) = wallets.get(&notification.session) {
                            let message = LeaderMessage::Notification(notification);
                            let _best_effort = reply_to.try_send(message);
                        }
                    }
                }
                // Notifications are best effort, so the missed ones are skipped.
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return,
            }
        }
    }

    fn is_leader(&self) -> bool {
        self.0.raft.metrics().borrow_watched().current_leader == Some(self.0.node)
    }

    fn check_leader(&self) -> Result<(), Refusal> {
        if self.is_leader() {
            return Ok(());
        }
        let metrics = self.0.raft.metrics().borrow_watched().clone();
        let leader = metrics.current_leader.and_then(|node| {
            let member = metrics.membership_config.membership().get_node(&node)?.clone();
            Some(Leader { node, member })
        });
        Err(Refusal::NotLeader { leader })
    }
}
