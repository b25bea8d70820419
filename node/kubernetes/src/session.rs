//! Runs the Kubernetes controller for one appointment as watcher. No state carries over between appointments.
//!
//! The *watcher* is the node that is appointed to copy a Kubernetes cluster's objects into the *store*, Tollgate's
//! replicated configuration. Watch events update an in-memory [`Mirror`]. On each tick, the session *diffs* the mirror
//! against the store, writes the resulting plan, and computes the statuses to write back to Kubernetes.
//!
//! One cluster, the *config cluster*, supplies all resources. Any other is a *standby*, and supplies only its *local*
//! objects, such as Services. A session here is unrelated to the glossary's node session.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};
use tollgate_config::batches::split_changes;
use tollgate_config::clusters::is_local_kind;
use tollgate_config::entry::ResourceMap;

use tollgate_config::resource_map::infrastructure;
use tollgate_config::store::{StoreView, StoreWriteError};
use tollgate_crds::Problem;
use tollgate_runtime::clock;

use super::addresses::Exposure;
use super::appointment::Appointment;
use super::mirror::{Event, Mirror};
use super::mirror_plan::Plan;
use super::report::{PendingUpdates, StatusWriter};
use super::services::{self, ServiceChange};
use super::standby::{Difference, DifferenceError};
use super::status::{StatusInputs, status_updates};
use super::status_queue::StatusQueue;
use super::watch::{KindEvent, Watchers};
use super::{STORE_TIMEOUT, Shared, first_sync, service_writer};

/// Capacity of the event queue. A full queue applies backpressure to the tasks that watch each kind.
const MAX_QUEUED_EVENTS: usize = 1_024;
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
/// Delay before a failed store write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The arrival times of the events since the last diff.
#[derive(Clone, Copy)]
struct PendingEvents {
    first_at: Instant,
    last_at: Instant,
}

/// The controller's state during one appointment.
struct Session<'s> {
    shared: &'s Arc<Shared>,
    appointment: Appointment,
    mirror: Mirror,
    started_at: Instant,
    pending_events: Option<PendingEvents>,
    /// The earliest time to retry a failed write.
    retry_at: Option<Instant>,
    /// The store revision of the last diff.
    diffed_revision: Option<u64>,
    /// The problems of the last plan.
    store_problems: Vec<Problem>,
    status_queue: StatusQueue,
    /// Objects have changed since statuses were last computed.
    is_stale: bool,
    /// The configuration revision for which statuses were last computed.
    reported_revision: u64,
    reported_at: Instant,
    /// The addresses in the last computed statuses.
    exposure: Exposure,
    /// Passes the changes to the Gateways' Services to the task that writes them.
    service_changes: watch::Sender<Vec<ServiceChange>>,
    /// Durations of the last diff and the last status computation.
    diff_duration: Duration,
    status_duration: Duration,
}

/// Runs the controller until the appointment ends.
pub(super) async fn run(shared: &Arc<Shared>, appointment: Appointment) {
    // A new watcher may not have applied all writes of the previous one yet.
    let store = Arc::clone(&shared.store);
    if let Some(Err(error)) =
        shared.on_cluster_runtime(async move { store.catch_up(STORE_TIMEOUT).await }).await
    {
        return tracing::info!("delaying the Kubernetes watch until the store catches up: {error}");
    }

    let (events, mut received) = mpsc::channel(MAX_QUEUED_EVENTS);
    let watchers = Watchers { shared: Arc::clone(shared), events };
    let (updates_tx, updates_rx) = watch::channel(Arc::default());
    let (service_changes, changes_rx) = watch::channel(Vec::new());
    // The tasks are aborted when the session ends.
    let mut tasks = JoinSet::new();
    tasks.spawn(watchers.run());
    tasks.spawn(StatusWriter::new(Arc::clone(shared), appointment).run(updates_rx));
    tasks.spawn(service_writer::run(Arc::clone(shared), appointment, changes_rx));

    let mut session = Session {
        shared,
        appointment,
        mirror: Mirror::new(&shared.controller, tollgate_crds::kinds().iter().map(|kind| kind.kind)),
        started_at: Instant::now(),
        pending_events: None,
        retry_at: None,
        diffed_revision: None,
        store_problems: Vec::new(),
        status_queue: StatusQueue::default(),
        is_stale: true,
        reported_revision: 0,
        reported_at: Instant::now(),
        exposure: Exposure::default(),
        service_changes,
        diff_duration: Duration::ZERO,
        status_duration: Duration::ZERO,
    };
    session.mirror.is_standby = appointment.is_standby();
    let term = shared.member.node.leader_term();
    tracing::info!(term, "started watching Kubernetes");
    if appointment.is_standby() {
        let config_cluster = shared.store.view().registry.config_name().to_owned();
        tracing::warn!(
            %config_cluster,
            "this Kubernetes cluster is a standby: it supplies only its endpoints; see `tollgate kubernetes --help`"
        );
    }

    let mut ticker = interval(TICK_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(event) = received.recv() => session.handle_event(event),
            // A task ends only on failure, which is already logged. The caller restarts the session.
            _ = tasks.join_next() => return,
            _ = ticker.tick() => {
                if !appointment.is_current(shared) {
                    break;
                }
                session.sync_store().await;
                // Answer the pending requests for a preview of this cluster's promotion to config cluster.
                for reply in shared.differences.take() {
                    let _request_timed_out = reply.send(session.difference().await);
                }
                if let Some(updates) = session.pending_updates() {
                    updates_tx.send_replace(updates);
                }
            }
        }
    }
    tracing::info!(term, "stopped watching Kubernetes: this node is no longer the watcher");
}

impl Session<'_> {
    fn handle_event(&mut self, (kind, event): KindEvent) {
        self.is_stale = true;
        self.status_queue.add_event(&event);
        if self.mirror.handle_event(kind, event) {
            let now = Instant::now();
            let first_at = self.pending_events.map_or(now, |events| events.first_at);
            self.pending_events = Some(PendingEvents { first_at, last_at: now });
        }
    }

    /// Writes the mirror's changes to the store once the current batch of events is complete.
    async fn sync_store(&mut self) {
        self.mark_stalled_kinds();
        if self.retry_at.is_some_and(|retry_at| Instant::now() < retry_at) {
            return;
        }

        let stored = self.shared.store.view();
        if !self.is_diff_due(&stored) {
            return;
        }

        let diff_started = Instant::now();
        let own = self.own_resources(&stored);
        let Some(plan) = self.shared.store.with_context(&stored, |known| self.mirror.plan(&own, known))
        else {
            return;
        };
        self.diff_duration = diff_started.elapsed();
        self.pending_events = None;
        self.retry_at = None;
        self.diffed_revision = Some(stored.revision);

        for key in &plan.rolled_back {
            tracing::warn!(%key, "the resource version decreased, as after an etcd restore; using the older version");
        }
        for problem in plan.problems.iter().filter(|problem| !self.store_problems.contains(problem)) {
            tracing::error!("{problem}");
        }

        let mut written = self.write(&stored, &plan).await;
        if written.is_ok() && !self.appointment.is_standby() && self.mirror.knows_keys(&plan.after) {
            written = first_sync::record(self.shared, self.appointment).await;
        }
        if let Err(error) = written {
            self.schedule_retry(&error);
        }
        self.is_stale = true;
        self.store_problems = plan.problems;
    }

    /// After `INITIAL_LIST_TIMEOUT`, stops waiting for the kinds that have not been listed.
    fn mark_stalled_kinds(&mut self) {
        if self.started_at.elapsed() <= INITIAL_LIST_TIMEOUT {
            return;
        }
        for kind in self.mirror.unknown_kinds() {
            tracing::warn!(
                kind,
                "Kubernetes has not listed the kind yet; keeping its stored objects until it has"
            );
            self.handle_event((kind, Event::Stalled));
        }
    }

    fn is_diff_due(&self, stored: &StoreView) -> bool {
        let max_delay = MAX_BATCH_DELAY.max(self.diff_duration * BACKOFF_FACTOR);
        match self.pending_events {
            Some(events) => events.last_at.elapsed() >= DEBOUNCE || events.first_at.elapsed() >= max_delay,
            // Without events, a diff is due only if the store has changed, or the last write failed.
            None => self.diffed_revision != Some(stored.revision),
        }
    }

    /// Makes a new diff due after a failed write: at the next tick after a conflict, and otherwise after a delay.
    fn schedule_retry(&mut self, error: &StoreWriteError) {
        self.diffed_revision = None;
        if let StoreWriteError::Conflict(reason) = error {
            tracing::info!("store conflict, syncing Kubernetes resources again: {reason}");
        } else {
            self.retry_at = Some(Instant::now() + RETRY_DELAY);
            tracing::error!("cannot store Kubernetes resources, retrying: {error}");
        }
    }

    /// Returns the global resources and this cluster's local objects, and gives the mirror those of other clusters.
    fn own_resources(&mut self, stored: &StoreView) -> ResourceMap {
        let own = stored.scoped.of_cluster(self.appointment.cluster());
        let foreign = infrastructure(&stored.resources)
            .filter(|(key, _)| is_local_kind(&key.kind) && !own.contains_key(*key));
        self.mirror.foreign = foreign.map(|(key, stored)| (key.clone(), Arc::clone(stored))).collect();
        own
    }

    /// Computes what would change if this cluster became the config cluster.
    async fn difference(&mut self) -> Result<Difference, DifferenceError> {
        let stored = self.shared.store.view();
        self.check_cluster(&stored).await?;
        let own = self.own_resources(&stored);
        let plan = self.shared.store.with_context(&stored, |known| self.mirror.plan_promotion(&own, known));
        let plan = plan.ok_or(DifferenceError::NotListed)?;
        Ok(Difference::new(
            plan.changes,
            &own,
            self.shared.options.platform_namespaces.iter().cloned().collect(),
        ))
    }

    /// Fails unless the API server still belongs to the registered cluster. A rebuilt cluster has empty lists, and
    /// mirroring those would delete the stored resources.
    async fn check_cluster(&self, stored: &StoreView) -> Result<(), DifferenceError> {
        let Some(cluster) = stored.registry.clusters.get(&self.appointment.cluster()) else { return Ok(()) };
        if self.shared.connection.cluster_id().await? != cluster.id {
            return Err(DifferenceError::OtherCluster { name: cluster.name.clone() });
        }
        Ok(())
    }

    /// Computes the status updates, or returns `None` if nothing has changed or it is too early.
    fn pending_updates(&mut self) -> Option<PendingUpdates> {
        let active = self.shared.config.latest();
        if self.pending_events.is_some()
            || self.reported_at.elapsed() < STATUS_INTERVAL.max(self.status_duration * BACKOFF_FACTOR)
        {
            return None;
        }
        let exposure = Exposure::find(self.shared, &self.mirror, &active);
        if !self.is_stale && self.reported_revision == active.revision && self.exposure == exposure {
            self.reported_at = Instant::now();
            return None;
        }
        self.plan_services(&active.view);
        self.is_stale = false;
        self.reported_revision = active.revision;
        self.reported_at = Instant::now();
        self.exposure = exposure;
        let standby_of = self.appointment.is_standby().then(|| active.view.registry.config_name());

        let view = StatusInputs {
            standby_of,
            mirror: &self.mirror,
            resources: &active.view.resources,
            compile_problems: &active.problems,
            listeners: &active.snapshot.listeners,
            store_problems: &self.store_problems,
            now: &clock::rfc3339(),
            exposure: &self.exposure,
        };
        let updates = status_updates(&view, &mut self.status_queue);
        self.is_stale = self.status_queue.has_backlog;
        self.status_duration = self.reported_at.elapsed();
        Some(Arc::new(updates))
    }

    /// With `--service-per-gateway`, passes the needed changes of Services to their writer.
    fn plan_services(&self, view: &StoreView) {
        let options = &self.shared.options;
        let shared_service = options.gateway_service.as_ref().and_then(|name| self.mirror.service(name));
        if let Some(options) = &options.service_per_gateway
            && let Some(shared_service) = shared_service
        {
            let changes = services::changes(options, shared_service, &self.mirror, view);
            self.service_changes.send_if_modified(|pending| {
                let is_new = *pending != changes;
                *pending = changes;
                is_new
            });
        }
    }

    /// Writes changes that were planned against `stored`.
    async fn write(&self, stored: &Arc<StoreView>, plan: &Plan) -> Result<(), StoreWriteError> {
        if plan.changes.is_empty() || Appointment::current(self.shared, stored) != Some(self.appointment) {
            return Ok(());
        }
        self.check_cluster(stored).await.map_err(|error| StoreWriteError::Unreachable(error.to_string()))?;
        for batch in split_changes(&plan.changes, &plan.after) {
            let store = Arc::clone(&self.shared.store);
            let view = Arc::clone(stored);
            let count = batch.len();
            let appointment = self.appointment;
            let task = async move {
                match appointment {
                    // Before data format 5, the Raft leader is the watcher, and there is only one Kubernetes cluster.
                    Appointment::Leader { term } => store.write_as_leader(&batch, term, STORE_TIMEOUT).await,
                    Appointment::Watcher { cluster, .. } => {
                        store.write_as_watcher(&batch, &view, cluster, STORE_TIMEOUT).await
                    }
                }
            };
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
