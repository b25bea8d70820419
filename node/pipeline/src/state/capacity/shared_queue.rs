//! A queue for provider capacity that concurrent requests share, with the task that polls it.
//!
//! A *Capacity* is a resource that describes a provider's limits. Requests wait in its queue until they fit.
//!
//! The `Queue` only decides, and this file carries out its decisions. A request that the queue admits gets a
//! `Clearance`. The limits hold across nodes because they are budgets in the quota state, which are paid in two ways.
//!
//! A *meter* is a limit per minute, such as tokens. The queue admits requests first and pays afterwards, so that they
//! do not wait for the leader. It pays with a *draw*: an amount that is leased from the meter's budget and spent.
//!
//! A slot is leased before a request is admitted, and held until its clearance ends. To *draw* a slot is to lease one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::clock;
use tollgate_config::Config;
use tollgate_crds::Capacity;
use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
use tollgate_ratelimit::capacity::{
    Dismissal, Draw, DrawResult, Event, Flow, Meter, Queue, Request, Settings, Source, Supply, Ticket,
};
use tollgate_ratelimit::wallet::{LocalBucket, Portion, RefusalReason, Refused, Terms, WalletReservation};
use tollgate_upstream::PoolGauge;

use super::{Clearance, QueueId, Queues};

/// The interval at which a busy queue is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// An unused queue is dropped after this time.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// A queue that has learned a limit from the provider's responses is kept longer, so that the limit is not lost.
const LEARNED_IDLE_TIMEOUT: Duration = Duration::from_mins(30);
/// The result of a lease when this node has no global wallet (the one that leases from the leader), or no bucket for
/// the queue. The portion and the budget ID are placeholders.
const UNREACHABLE: Refused = Refused { portion: 0, reason: RefusalReason::NoBucket { budget: BudgetId(0) } };

/// How a wait ends.
pub(crate) type Decision = Result<Clearance, Dismissal>;

/// A queue and its waiting requests.
pub(crate) struct SharedQueue {
    id: QueueId,
    /// The names of the queue's backend and model. The first is empty unless the Capacity has one queue per backend,
    /// and the second unless it has one per model.
    pub(super) subject: [String; 2],
    member: Arc<Member>,
    config: Config,
    state: Mutex<State>,
    /// Wakes the polling task (`run`) when `Queue::is_busy` is true.
    became_busy: Notify,
}

struct State {
    queue: Queue,
    capacity: Arc<Capacity>,
    /// Tells how many more requests the backend can take, if it is an InferencePool whose limit is learned.
    pool: Option<PoolGauge>,
    waiting: BTreeMap<Ticket, oneshot::Sender<Decision>>,
    /// A cache of the local bucket of each meter. The entry for `None` is the bucket of the concurrency slots.
    local_buckets: Vec<(Option<Meter>, Arc<LocalBucket>)>,
    /// Whether a `draw_slot` task is running. There is at most one.
    is_drawing_slot: bool,
    used_at: Instant,
}

/// A request's place in a queue. Dropping it leaves the queue.
pub(crate) struct Waiting {
    queue: Arc<SharedQueue>,
    ticket: Ticket,
    pub(crate) decision: oneshot::Receiver<Decision>,
}

impl SharedQueue {
    pub(super) fn start(
        id: QueueId,
        capacity: &Arc<Capacity>,
        subject: [String; 2],
        queues: &Arc<Queues>,
    ) -> Arc<Self> {
        let state = State {
            queue: Queue::new(Arc::clone(&capacity.settings), clock::now()),
            capacity: Arc::clone(capacity),
            pool: None,
            waiting: BTreeMap::new(),
            local_buckets: Vec::new(),
            is_drawing_slot: false,
            used_at: Instant::now(),
        };
        let member = Arc::clone(&queues.member);
        let config = queues.config.clone();
        let queue = Arc::new(Self {
            id,
            subject,
            member,
            config,
            state: Mutex::new(state),
            became_busy: Notify::new(),
        });
        tokio::spawn(Arc::clone(&queue).run(Arc::clone(queues)));
        queue
    }

    /// Adds a request. If there is capacity for it, or it cannot wait, the decision is ready at once.
    pub(crate) fn enqueue(self: &Arc<Self>, pool: Option<PoolGauge>, request: Request) -> Waiting {
        let (sender, decision) = oneshot::channel();
        let mut state = self.state.lock();
        state.pool = pool;
        state.used_at = Instant::now();
        self.reconfigure(&mut state);
        let ticket = state.queue.enqueue(request, clock::now());
        state.waiting.insert(ticket, sender);
        self.poll(state, None);
        Waiting { queue: Arc::clone(self), ticket, decision }
    }

    /// Changes the queue, and admits what that allows.
    pub(super) fn update(self: &Arc<Self>, change: impl FnOnce(&mut Queue)) {
        let mut state = self.state.lock();
        self.reconfigure(&mut state);
        change(&mut state.queue);
        self.poll(state, None);
    }

    /// Reads the queue, or makes a change that cannot admit a request. Use `update` for other changes.
    pub(crate) fn with<T>(&self, run: impl FnOnce(&mut Queue) -> T) -> T {
        run(&mut self.state.lock().queue)
    }

    /// Records that a client has left without a response, after its request had waited for this long.
    pub(crate) fn record_departure(&self, flow: &Flow, waited: Duration) {
        self.with(|queue| queue.record_departure(flow, millis(waited), clock::now()));
    }

    /// The queue's Capacity, and the number of requests that wait on this node.
    pub(super) fn capacity_and_waiting(&self) -> (Arc<Capacity>, usize) {
        let state = self.state.lock();
        (Arc::clone(&state.capacity), state.waiting.len())
    }

    /// The time since a request last entered the queue or waited in it.
    pub(super) fn idle_for(&self) -> Duration {
        let state = self.state.lock();
        if state.waiting.is_empty() { state.used_at.elapsed() } else { Duration::ZERO }
    }

    /// Polls the queue while it is busy, and removes it from `queues` once it has been idle for long enough.
    async fn run(self: Arc<Self>, queues: Arc<Queues>) {
        loop {
            if self.with(|queue| queue.is_busy()) {
                tokio::time::sleep(POLL_INTERVAL).await;
                let mut state = self.state.lock();
                self.reconfigure(&mut state);
                self.poll(state, None);
            } else if tokio::time::timeout(IDLE_TIMEOUT, self.became_busy.notified()).await.is_err() {
                let timeout =
                    if self.with(|queue| queue.has_learned()) { LEARNED_IDLE_TIMEOUT } else { IDLE_TIMEOUT };
                let mut by_id = queues.by_id.lock();
                // Two references mean that only `queues` and this task hold the queue, and no request does.
                if Arc::strong_count(&self) == 2 && self.idle_for() >= timeout {
                    by_id.remove(&self.id);
                    return;
                }
            }
        }
    }

    /// Applies the latest version of the Capacity. If it is gone or invalid, the waiting requests are let through.
    fn reconfigure(&self, state: &mut State) {
        let config = self.config.latest();
        match config.snapshot.quota.capacities.iter().find(|latest| latest.name == state.capacity.name) {
            Some(latest) if Arc::ptr_eq(latest, &state.capacity) => {}
            Some(latest) => {
                state.queue.configure(Arc::clone(&latest.settings));
                state.capacity = Arc::clone(latest);
            }
            None => {
                let settings = Settings::clone(&state.capacity.settings);
                state.queue.configure(Arc::new(Settings {
                    per_minute: Default::default(),
                    concurrency: None,
                    ..settings
                }));
                state.pool = None;
            }
        }
    }

    /// Carries out what the queue decides: admits and dismisses requests, and draws on the wallet. `slot` is a
    /// concurrency slot that has just been leased.
    fn poll(self: &Arc<Self>, mut state: MutexGuard<'_, State>, mut slot: Option<WalletReservation>) {
        let wallet = self.member.wallet.global();
        let latency_ms = wallet.map_or(0, |wallet| millis(wallet.latency()));
        let mut decided = Vec::new();
        loop {
            // `Supply` tells the queue what is at hand: one slot or none, the room in the backend's pool, and how long
            // a lease takes.
            let headroom = state.pool.as_ref().and_then(|pool| pool.headroom(state.queue.running()));
            let supply = Supply { slots: slot.is_some().into(), headroom, latency_ms };
            for event in state.queue.poll(supply, clock::now()) {
                match event {
                    Event::Admit(ticket, admission) => {
                        let clearance = Clearance::new(Arc::clone(self), admission, slot.take());
                        decided.push((state.waiting.remove(&ticket), Ok(clearance)));
                    }
                    Event::Dismiss(ticket, why) => {
                        decided.push((state.waiting.remove(&ticket), Err(why)));
                    }
                    Event::Draw(draw) => {
                        tokio::spawn(Arc::clone(self).repay(draw, latency_ms));
                    }
                }
            }

            // A slot that no request took goes back to the wallet. If the queue lacks a slot and the wallet has one at
            // hand, the loop repeats with it. Otherwise `draw_slot` waits for one.
            let had_unused_slot = slot.take().is_some();
            if !had_unused_slot
                && state.queue.lacks_slot()
                && let Some(local_bucket) = self.local_bucket(&mut state, None)
                && let Some(wallet) = wallet
            {
                // The max wait is 0 ms, so this succeeds only if the node's lease already has a slot.
                let lease = wallet.lease(Portion { local_bucket: &local_bucket, amount: 1 }, 0);
                slot = lease.now_or_never().and_then(Result::ok);
            }
            if slot.is_none() {
                break;
            }
        }

        if state.queue.wants_slot() && !state.is_drawing_slot {
            state.is_drawing_slot = true;
            tokio::spawn(Arc::clone(self).draw_slot(latency_ms));
        }
        if state.queue.is_busy() {
            self.became_busy.notify_one();
        }

        // The lock is released first: a clearance whose client is gone is dropped here, and dropping it takes the lock.
        drop(state);
        for (sender, decision) in decided {
            if let Some(sender) = sender {
                let _client_may_be_gone = sender.send(decision);
            }
        }
    }

    /// Pays for requests that are already admitted: leases the amount of `draw` and spends it at once. Then tells the
    /// queue the result.
    async fn repay(self: Arc<Self>, draw: Draw, latency_ms: u64) {
        let result = self.lease(Some(draw.meter), draw.amount, latency_ms).await;
        let outcome = DrawResult::of(&result);
        if let Ok(reservation) = result {
            // An empty list of actual costs spends all that was reserved.
            drop(reservation.spend(&[]));
        }
        self.update(|queue| queue.end_draw(draw, outcome, clock::now()));
    }

    /// Leases one concurrency slot, and offers it to the queue.
    async fn draw_slot(self: Arc<Self>, latency_ms: u64) {
        let result = self.lease(None, 1, latency_ms).await;
        // Report a failure before the pause, because the queue admits requests without slots if the leader is
        // unreachable. Reporting it again below is harmless.
        if result.is_err() {
            self.update(|queue| queue.end_slot_draw(DrawResult::of(&result), clock::now()));
            tokio::time::sleep(POLL_INTERVAL).await; // The wallet would repeat its denial at once.
        }
        let mut state = self.state.lock();
        state.is_drawing_slot = false;
        state.queue.end_slot_draw(DrawResult::of(&result), clock::now());
        self.poll(state, result.ok());
    }

    /// Leases `amount` of a meter, or of the concurrency slots if `meter` is `None`. It always uses the global wallet,
    /// because a regional group would keep a part of the bucket for its own nodes.
    async fn lease(
        &self,
        meter: Option<Meter>,
        amount: u64,
        latency_ms: u64,
    ) -> Result<WalletReservation, Refused> {
        let local_bucket = {
            let mut state = self.state.lock();
            // Drop the cached bucket and look it up again, because the budget may have changed.
            state.local_buckets.retain(|(known, _)| *known != meter);
            self.local_bucket(&mut state, meter)
        };
        let (wallet, local_bucket) =
            self.member.wallet.global().zip(local_bucket.as_ref()).ok_or(UNREACHABLE)?;
        wallet.lease(Portion { local_bucket, amount }, Draw::timeout_ms(latency_ms)).await
    }

    /// The global wallet's bucket for `meter`, or for the concurrency slots if that is `None`.
    fn local_bucket(&self, state: &mut State, meter: Option<Meter>) -> Option<Arc<LocalBucket>> {
        if let Some((_, local_bucket)) = state.local_buckets.iter().find(|(known, _)| *known == meter) {
            return Some(Arc::clone(local_bucket));
        }
        let name = meter.map_or(Source::Slots, Meter::source).budget_name(&state.capacity.name);
        let (budget, terms) = self.member.node.replica().with_state(|replicated| {
            replicated.quota().budget(&name).map(|(id, budget)| (id, Terms::of(budget)))
        })?;
        // All queues of a Capacity use the same budgets, each with buckets of its own.
        let key = Key(format!("{:016x}-{}", self.id, meter.map_or("slots", Meter::name)).into());
        let local_bucket =
            self.member.wallet.global()?.local_bucket(&BucketName { budget, key }, &terms).ok()?;
        state.local_buckets.push((meter, Arc::clone(&local_bucket)));
        Some(local_bucket)
    }
}

impl Waiting {
    /// Returns the decision if it was made at once. Otherwise the caller can await `decision`.
    pub(crate) fn take_decision(&mut self) -> Option<Decision> {
        self.decision.try_recv().ok()
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        if state.waiting.remove(&self.ticket).is_some() {
            state.queue.cancel(self.ticket);
        }
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
