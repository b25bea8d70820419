//! Runs the Kubernetes controller for one leader term. No state carries over between terms.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};
use tollgate_cluster::gossip::view::Peer;
use tollgate_runtime::clock;

use super::Shared;
use super::mirror::{Event, Mirror, Plan, batches};
use super::report::{PendingUpdates, StatusWriter};
use super::status::{StatusInputs, status_updates};
use super::watch::{KindEvent, Watchers};
use crate::config::plan::Change;
use crate::config::revision::CompileContext;
use crate::config::store::StoreWriteError;

/// Capacity of the event queue. A full queue applies backpressure to the watchers.
const MAX_QUEUED_EVENTS: usize = 1_024;
/// Gateway API's limit for `status.addresses`.
const MAX_ADDRESSES: usize = 16;
const TICK_INTERVAL: Duration = Duration::from_millis(20);
/// Events are batched until none has arrived for this long, so that objects applied together are stored together.
const DEBOUNCE: Duration = Duration::from_millis(40);
/// Max time to batch events. If `BACKOFF_FACTOR` times the duration of the last diff is longer, that time is used
/// instead, so that a steady stream of events does not cause constant diffing.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(400);
/// Minimum time between status computations. Raised in the same way as `MAX_BATCH_DELAY`.
const STATUS_INTERVAL: Duration = Duration::from_millis(100);
/// Ratio of the wait to the duration of the last diff or status computation.
const BACKOFF_FACTOR: u32 = 3;
/// After this time, a kind that has not been listed no longer blocks the others.
const INITIAL_LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of one store operation.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before a failed store write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The controller's state during one leader term.
struct Session<'s> {
    shared: &'s Arc<Shared>,
    term: u64,
    mirror: Mirror,
    started_at: Instant,
    /// Arrival times of the first and last event since the last diff.
    pending_events: Option<(Instant, Instant)>,
    /// The earliest time to retry a failed write.
    retry_at: Option<Instant>,
    /// The store revision of the last diff.
    diffed_revision: Option<u64>,
    plan: Plan,
    /// Objects have changed since statuses were last computed.
    is_stale: bool,
    /// The configuration revision for which statuses were last computed.
    reported_revision: u64,
    reported_at: Instant,
    /// The node addresses in the last computed statuses.
    addresses: Vec<IpAddr>,
    /// Durations of the last diff and the last status computation.
    diff_duration: Duration,
    status_duration: Duration,
}

/// Runs the controller until `term` ends.
pub(super) async fn run(shared: &Arc<Shared>, term: u64) {
    // A new leader may not have applied all writes of the previous leader yet.
    let store = Arc::clone(&shared.store);
    if let Some(Err(error)) =
        shared.on_cluster_runtime(async move { store.catch_up(STORE_TIMEOUT).await }).await
    {
        return tracing::info!("delaying the Kubernetes watch until the store catches up: {error}");
    }
    let (events, mut received) = mpsc::channel(MAX_QUEUED_EVENTS);
    let watchers = Watchers { shared: Arc::clone(shared), events };
    let (updates_tx, updates_rx) = watch::channel(Arc::default());
    // Both tasks are aborted when the session ends.
    let mut tasks = JoinSet::new();
    tasks.spawn(watchers.run());
    tasks.spawn(StatusWriter::new(Arc::clone(shared), term).run(updates_rx));
    let mut session = Session {
        shared,
        term,
        mirror: Mirror::new(&shared.controller, tollgate_crds::kinds().iter().map(|kind| kind.kind)),
        started_at: Instant::now(),
        pending_events: None,
        retry_at: None,
        diffed_revision: None,
        plan: Plan::default(),
        is_stale: true,
        reported_revision: 0,
        reported_at: Instant::now(),
        addresses: Vec::new(),
        diff_duration: Duration::ZERO,
        status_duration: Duration::ZERO,
    };
    tracing::info!(term, "started watching Kubernetes");
    let mut ticker = interval(TICK_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while shared.member.node.leader_term() == Some(term) {
        tokio::select! {
            Some(event) = received.recv() => session.handle_event(event),
            // A task ends only on failure, which is already logged. The caller restarts the session.
            _ = tasks.join_next() => return,
            _ = ticker.tick() => {
                session.sync_store().await;
                if let Some(received) = session.pending_updates() {
                    updates_tx.send_replace(received);
                }
            }
        }
    }
    tracing::info!(term, "stopped watching Kubernetes: this node is no longer the leader");
}

impl Session<'_> {
    fn handle_event(&mut self, (kind, event): KindEvent) {
        self.is_stale = true;
        if self.mirror.handle_event(kind, event) {
            let now = Instant::now();
            let first = self.pending_events.map_or(now, |(first, _)| first);
            self.pending_events = Some((first, now));
        }
    }

    /// Writes the mirror's changes to the store once the current batch of events is complete.
    async fn sync_store(&mut self) {
        if self.started_at.elapsed() > INITIAL_LIST_TIMEOUT {
            for kind in self.mirror.unknown_kinds() {
                tracing::warn!(kind, "cannot list the kind in Kubernetes; keeping its stored objects");
                self.handle_event((kind, Event::Stalled));
            }
        }
        if self.retry_at.is_some_and(|retry_at| Instant::now() < retry_at) {
            return;
        }
        let max_delay = MAX_BATCH_DELAY.max(self.diff_duration * BACKOFF_FACTOR);
        let is_quiet =
            |(first, last): (Instant, Instant)| last.elapsed() >= DEBOUNCE || first.elapsed() >= max_delay;
        let stored = self.shared.store.view();
        let is_due = self.pending_events.map_or(self.diffed_revision != Some(stored.revision), is_quiet);
        if !is_due {
            return;
        }
        let diff_started = Instant::now();
        let store = &self.shared.store;
        let known =
            CompileContext { check_budget: &|kept| store.check_budget(kept), defaults: &store.defaults };
        let Some(plan) = self.mirror.plan(&stored.resources, known) else {
            return;
        };
        self.diff_duration = diff_started.elapsed();
        (self.pending_events, self.retry_at, self.diffed_revision) = (None, None, Some(stored.revision));
        for key in &plan.rolled_back {
            tracing::warn!(%key, "the resource version decreased, as after an etcd restore; using the older version");
        }
        for problem in plan.problems.iter().filter(|problem| !self.plan.problems.contains(problem)) {
            tracing::error!("{problem}");
        }
        if let Err(error) = self.write(&plan.changes).await {
            self.retry_at = Some(Instant::now() + RETRY_DELAY);
            self.diffed_revision = None;
            if let StoreWriteError::Conflict(reason) = &error {
                tracing::info!("store conflict, syncing Kubernetes resources again: {reason}");
                self.retry_at = None;
            } else {
                tracing::error!("cannot store Kubernetes resources, retrying: {error}");
            }
        }
        self.is_stale = true;
        self.plan = plan;
    }

    /// Computes the status updates, or returns `None` if nothing has changed or it is too early.
    fn pending_updates(&mut self) -> Option<PendingUpdates> {
        let active = self.shared.config.latest();
        let addresses = self.addresses();
        let is_new =
            self.is_stale || self.reported_revision != active.revision || self.addresses != addresses;
        if self.pending_events.is_some()
            || !is_new
            || self.reported_at.elapsed() < STATUS_INTERVAL.max(self.status_duration * BACKOFF_FACTOR)
        {
            return None;
        }
        (self.is_stale, self.reported_revision, self.reported_at) = (false, active.revision, Instant::now());
        self.addresses = addresses;
        let view = StatusInputs {
            mirror: &self.mirror,
            resources: &active.view.resources,
            compile_problems: &active.problems,
            store_problems: &self.plan.problems,
            now: &clock::rfc3339(),
            addresses: &self.addresses,
        };
        let updates = status_updates(&view);
        self.status_duration = self.reported_at.elapsed();
        Some(Arc::new(updates))
    }

    /// The IP addresses of all nodes, where clients reach each Gateway's ports.
    fn addresses(&self) -> Vec<IpAddr> {
        let peers = self.shared.member.node.gossip().peers();
        let host =
            |peer: &Peer| peer.info.member.address.parse::<SocketAddr>().ok().map(|address| address.ip());
        let mut all: Vec<IpAddr> = peers.borrow().values().filter_map(host).collect();
        all.sort_unstable();
        all.dedup();
        all.truncate(MAX_ADDRESSES);
        all
    }

    async fn write(&self, changes: &[Change]) -> Result<(), StoreWriteError> {
        for batch in batches(changes) {
            let (store, batch, term) = (Arc::clone(&self.shared.store), batch.to_vec(), self.term);
            let count = batch.len();
            let task = async move { store.write_as_leader(&batch, term, STORE_TIMEOUT).await };
            let shutting_down = || Err(StoreWriteError::Unreachable("this node is shutting down".to_owned()));
            let written = self.shared.on_cluster_runtime(task).await.unwrap_or_else(shutting_down);
            let outcome = match written {
                Ok(_) => &self.shared.metrics.proposals_written,
                Err(_) => &self.shared.metrics.proposals_failed,
            };
            outcome.increment(1);
            let stored = written?;
            tracing::info!(resources = count, stored, "stored changes from Kubernetes");
        }
        Ok(())
    }
}
