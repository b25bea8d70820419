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
use super::report::{Due, Reporter};
use super::status::{View, reports};
use super::watch::{Following, Told};
use crate::config::plan::Change;
use crate::config::revision::Known;
use crate::config::store::Unwritten;

/// Capacity of the event queue. A full queue applies backpressure to the watchers.
const MOST_EVENTS: usize = 1_024;
/// Gateway API's limit for `status.addresses`.
const MOST_ADDRESSES: usize = 16;
const BEAT: Duration = Duration::from_millis(20);
/// Events are batched until none has arrived for this long, so that objects applied together are stored together.
const QUIET: Duration = Duration::from_millis(40);
/// Max time to batch events. Raised to `BACKOFF_FACTOR` times the duration of the last diff, so that a steady stream of
/// events does not cause constant diffing.
const MOST_WAIT: Duration = Duration::from_millis(400);
/// Minimum time between status computations. Raised in the same way as `MAX_BATCH_DELAY`.
const REPORTS: Duration = Duration::from_millis(100);
/// Ratio of the wait to the duration of the last diff or status computation.
const SHARE: u32 = 3;
/// After this time, a kind that has not been listed no longer blocks the others.
const GRACE: Duration = Duration::from_secs(10);
/// Timeout of one store operation.
const TRY: Duration = Duration::from_secs(10);
/// Delay before a failed store write is retried.
const AGAIN: Duration = Duration::from_secs(2);

/// The controller's state during one leader term.
struct Session<'s> {
    shared: &'s Arc<Shared>,
    term: u64,
    mirror: Mirror,
    began: Instant,
    /// Arrival times of the first and last event since the last diff.
    unsettled: Option<(Instant, Instant)>,
    /// The earliest time to retry a failed write.
    again: Option<Instant>,
    /// The store revision of the last diff.
    compared: Option<u64>,
    plan: Plan,
    /// Objects have changed since statuses were last computed.
    is_stale: bool,
    /// The configuration revision for which statuses were last computed.
    reported: u64,
    reported_at: Instant,
    /// The node addresses in the last computed statuses.
    addresses: Vec<IpAddr>,
    /// Durations of the last diff and the last status computation.
    compared_in: Duration,
    reported_in: Duration,
}

/// Runs the controller until `term` ends.
pub(super) async fn run(shared: &Arc<Shared>, term: u64) {
    // A new leader may not have applied all writes of the previous leader yet.
    let store = Arc::clone(&shared.store);
    if let Some(Err(error)) = shared.on_member(async move { store.catch_up(TRY).await }).await {
        return tracing::info!("delaying the Kubernetes watch until the store catches up: {error}");
    }
    let (tell, mut told) = mpsc::channel(MOST_EVENTS);
    let following = Following {
        client: shared.client.clone(),
        kinds: Arc::clone(&shared.kinds),
        pulses: shared.pulses.clone(),
        metrics: Arc::clone(&shared.metrics),
        resources: Arc::clone(&shared.resources),
        tell,
    };
    let (reports, due) = watch::channel(Arc::default());
    // Both tasks are aborted when the session ends.
    let mut tasks = JoinSet::new();
    tasks.spawn(following.run());
    tasks.spawn(Reporter::new(Arc::clone(shared), term).run(due));
    let mut session = Session {
        shared,
        term,
        mirror: Mirror::new(&shared.controller, shared.kinds.iter().map(|kind| kind.kind)),
        began: Instant::now(),
        unsettled: None,
        again: None,
        compared: None,
        plan: Plan::default(),
        is_stale: true,
        reported: 0,
        reported_at: Instant::now(),
        addresses: Vec::new(),
        compared_in: Duration::ZERO,
        reported_in: Duration::ZERO,
    };
    tracing::info!(term, "started watching Kubernetes");
    let mut beat = interval(BEAT);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while shared.member.node.leads_in() == Some(term) {
        tokio::select! {
            Some(event) = told.recv() => session.take(event),
            // A task ends only on failure, which is already logged. The caller restarts the session.
            _ = tasks.join_next() => return,
            _ = beat.tick() => {
                session.settle().await;
                if let Some(told) = session.reports() {
                    reports.send_replace(told);
                }
            }
        }
    }
    tracing::info!(term, "stopped watching Kubernetes: this node is no longer the leader");
}

impl Session<'_> {
    fn take(&mut self, (kind, event): Told) {
        self.is_stale = true;
        if self.mirror.take(kind, event) {
            let now = Instant::now();
            let first = self.unsettled.map_or(now, |(first, _)| first);
            self.unsettled = Some((first, now));
        }
    }

    /// Writes the mirror's changes to the store once the current batch of events is complete.
    async fn settle(&mut self) {
        if self.began.elapsed() > GRACE {
            for kind in self.mirror.unknown() {
                tracing::warn!(kind, "cannot list the kind in Kubernetes; keeping its stored objects");
                self.take((kind, Event::Stalled));
            }
        }
        if self.again.is_some_and(|again| Instant::now() < again) {
            return;
        }
        let most_wait = MOST_WAIT.max(self.compared_in * SHARE);
        let is_quiet =
            |(first, last): (Instant, Instant)| last.elapsed() >= QUIET || first.elapsed() >= most_wait;
        let standing = self.shared.store.standing();
        let is_due = self.unsettled.map_or(self.compared != Some(standing.revision), is_quiet);
        if !is_due {
            return;
        }
        let begun = Instant::now();
        let store = &self.shared.store;
        let known = Known { counted: &|kept| store.counted(kept), offered: &store.offered };
        let Some(plan) = self.mirror.plan(&standing.holdings, known) else {
            return;
        };
        self.compared_in = begun.elapsed();
        (self.unsettled, self.again, self.compared) = (None, None, Some(standing.revision));
        for key in &plan.set_back {
            tracing::warn!(%key, "the resource version decreased, as after an etcd restore; using the older version");
        }
        for problem in plan.problems.iter().filter(|problem| !self.plan.problems.contains(problem)) {
            tracing::error!("{problem}");
        }
        if let Err(unwritten) = self.write(&plan.changes).await {
            self.again = Some(Instant::now() + AGAIN);
            self.compared = None;
            if let Unwritten::Conflict(why) = &unwritten {
                tracing::info!("store conflict, syncing Kubernetes resources again: {why}");
                self.again = None;
            } else {
                tracing::error!("cannot store Kubernetes resources, retrying: {unwritten}");
            }
        }
        self.is_stale = true;
        self.plan = plan;
    }

    /// Computes the status updates, or returns `None` if nothing has changed or it is too early.
    fn reports(&mut self) -> Option<Due> {
        let active = self.shared.config.latest();
        let addresses = self.addresses();
        let is_new = self.is_stale || self.reported != active.revision || self.addresses != addresses;
        if self.unsettled.is_some()
            || !is_new
            || self.reported_at.elapsed() < REPORTS.max(self.reported_in * SHARE)
        {
            return None;
        }
        (self.is_stale, self.reported, self.reported_at) = (false, active.revision, Instant::now());
        self.addresses = addresses;
        let view = View {
            mirror: &self.mirror,
            holdings: &active.standing.holdings,
            found: &active.problems,
            refused: &self.plan.problems,
            now: &clock::rfc3339(),
            addresses: &self.addresses,
        };
        let due = reports(&view);
        self.reported_in = self.reported_at.elapsed();
        Some(Arc::new(due))
    }

    /// The IP addresses of all nodes, where clients reach each Gateway's ports.
    fn addresses(&self) -> Vec<IpAddr> {
        let peers = self.shared.member.node.gossip().peers();
        let host =
            |peer: &Peer| peer.about.member.address.parse::<SocketAddr>().ok().map(|address| address.ip());
        let mut all: Vec<IpAddr> = peers.borrow().values().filter_map(host).collect();
        all.sort_unstable();
        all.dedup();
        all.truncate(MOST_ADDRESSES);
        all
    }

    async fn write(&self, changes: &[Change]) -> Result<(), Unwritten> {
        for batch in batches(changes) {
            let (store, batch, term) = (Arc::clone(&self.shared.store), batch.to_vec(), self.term);
            let count = batch.len();
            let written = self
                .shared
                .on_member(async move { store.write_as_leader(&batch, term, TRY).await })
                .await
                .unwrap_or_else(|| Err(Unwritten::Unreachable("this node is shutting down".to_owned())));
            let outcome = match written {
                Ok(_) => &self.shared.metrics.proposed,
                Err(_) => &self.shared.metrics.not_proposed,
            };
            outcome.increment(1);
            let stored = written?;
            tracing::info!(resources = count, stored, "stored changes from Kubernetes");
        }
        Ok(())
    }
}
