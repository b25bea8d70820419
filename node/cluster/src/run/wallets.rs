//! Selects the wallet that pays for new requests. A node has a wallet for the global quota state. If its region has a
//! group, it has a second wallet, which is used while the group responds. A request keeps the wallet that it started
//! with.
//!
//! A wallet exchanges *batches* of lease requests and usage with its leader. How long the oldest batch has been
//! waiting (`pending_for`) shows whether that leader responds. To *drain* a wallet is to stop its
//! reservations, report its usage and return its leases.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, timeout};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::wallet::Heartbeats;
use tollgate_runtime::ticks::next_tick;

use super::Node;
use super::fail_open::FailOpen;
use super::homes::Homes;
use super::refusals::{RecentRefusals, Refusing, RequestTotals};
use crate::formats;
use crate::raft::types::LogPosition;
use crate::regional::Groups;
use crate::wallet::{ConfigAge, NodeWallet, NodeWalletStats};
use crate::{clock, critical};

/// Time between two checks of the wallets.
/// Larger: failovers come later. Smaller: idle nodes wake more often.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Once a regional group has been unresponsive for this long, the global wallet starts its heartbeats to prepare for a
/// failover. Larger: the failover waits for a first response. Smaller: every hiccup writes to the global log.
const PREPARE_FAILOVER_AFTER: Duration = Duration::from_millis(500);
/// A wallet whose leader has been silent for this long is replaced by the other one.
/// Larger: requests wait longer for a lost group. Smaller: an election sends them to another region.
const FAILOVER_AFTER: Duration = Duration::from_secs(2);
/// A wallet that is no longer needed is drained after it has been unused for this long.
/// Larger: its leases idle longer. Smaller: it closes under requests that have just chosen it.
const DRAIN_AFTER_IDLE: Duration = Duration::from_secs(1);
/// A regional group writes to the global log every second, so a pause of this length means that the global leader is
/// unreachable.
/// Larger: a partitioned node keeps asking the global leader. Smaller: a late report looks like a partition.
const GLOBAL_LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// A starting node waits this long for the global leader before it serves from its regional group alone.
/// Larger: a partitioned node starts slowly. Smaller: it starts with an outdated configuration.
const GLOBAL_START_WAIT: Duration = Duration::from_secs(3);

/// A node's global and regional wallets.
pub struct Wallets {
    /// Empty while a node that started inside a partitioned region has not reached the cluster.
    global: Arc<OnceLock<io::Result<NodeWallet>>>,
    /// The task that opens the global wallet.
    opening: AbortHandle,
    groups: Arc<Groups>,
    /// The wallet that pays for new requests.
    current: Mutex<NodeWallet>,
    fail_open: Arc<FailOpen>,
    homes: Homes,
    /// How often `current` has changed.
    switches: AtomicU64,
    /// The latency of the current wallet, so that requests need not lock it.
    latency_ms: AtomicU64,
    /// The number of requests that were refused because no leader could be reached.
    unreachable: AtomicU64,
    /// Recent samples of admitted and refused requests, for `refusing`.
    refusals: Mutex<RecentRefusals>,
    global_progress: Mutex<LogProgress>,
}

/// The last global log entry that this node applied, and when that was first seen.
struct LogProgress {
    applied: Option<LogPosition>,
    seen_at: Instant,
}

impl Wallets {
    /// Opens the global wallet. Returns once the global leader has opened a session or, if it does not respond, once
    /// the regional group has. If the whole cluster has no quorum, a node that was a member before returns without a
    /// session. The future is boxed for the same reason as that of [`Node::start`].
    pub fn start<'a>(node: &'a Node, data: &'a Path) -> BoxFuture<'a, io::Result<Arc<Self>>> {
        Box::pin(Self::open(node, data))
    }

    async fn open(node: &Node, data: &Path) -> io::Result<Arc<Self>> {
        let global = Arc::new(OnceLock::new());
        let groups = Arc::clone(&node.groups);
        let handles = node.wallet_handles();
        let directory = data.to_owned();
        let give_up = node.wait_for_outage();
        let open = async move { NodeWallet::open_unless(handles, &directory, give_up).await };
        let opened = Arc::clone(&global);
        let mut opening = tokio::spawn(async move { drop(opened.set(open.await)) });

        let first = wait_for_first_wallet(&global, &mut opening, &groups).await?;

        let wallets = Arc::new(Self {
            global,
            opening: opening.abort_handle(),
            homes: Homes::new(Arc::clone(&groups.setup), node.count_service.clone()),
            groups,
            current: Mutex::new(first),
            fail_open: Arc::clone(&node.fail_open),
            switches: AtomicU64::new(0),
            latency_ms: AtomicU64::new(0),
            unreachable: AtomicU64::new(0),
            refusals: Mutex::default(),
            global_progress: Mutex::new(LogProgress { applied: None, seen_at: Instant::now() }),
        });
        node.count_service.set_wallets(&wallets);
        critical::spawn("wallet selection", run(Arc::downgrade(&wallets)));
        Ok(wallets)
    }

    /// Returns the current time on the monotonic clock that deadlines use.
    pub fn now(&self) -> NodeTime {
        clock::now()
    }

    /// Returns the wallet that pays for new requests.
    pub fn current(&self) -> NodeWallet {
        self.current.lock().clone()
    }

    /// The nodes that count small limits for the others.
    pub const fn homes(&self) -> &Homes {
        &self.homes
    }

    /// Whether an operator's order to serve strict budgets without a quorum applies now. Costs one atomic load.
    pub fn is_failing_open(&self) -> bool {
        self.fail_open.applies()
    }

    /// Returns a number that grows whenever cached local buckets become outdated: another wallet pays, or their
    /// limits must be recomputed because of `is_failing_open`. Costs two atomic loads.
    pub fn changes(&self) -> u64 {
        self.switches.load(Ordering::Acquire) + self.fail_open.changes()
    }

    /// See [`NodeWallet::latency`]. Costs one atomic load.
    pub fn latency(&self) -> Duration {
        Duration::from_millis(self.latency_ms.load(Ordering::Relaxed))
    }

    /// Whether the current wallet is regional and its group is responsive.
    pub fn is_regional(&self) -> bool {
        let current = self.current();
        !self.is_global(&current) && is_responsive(&current, FAILOVER_AFTER)
    }

    /// Whether `wallet` leases from the global quota state.
    pub fn is_global(&self, wallet: &NodeWallet) -> bool {
        self.global().is_some_and(|global| global.ptr_eq(wallet))
    }

    /// Returns the global wallet if the global leader responds. An idle wallet sends no batch that could time out, so
    /// this also requires a recent entry in the global log.
    pub fn responsive_global(&self) -> Option<NodeWallet> {
        let is_advancing = self.global_progress.lock().seen_at.elapsed() < GLOBAL_LOG_TIMEOUT;
        let global = self.global()?;
        let is_responsive = is_advancing && global.has_session() && global.pending_for() < FAILOVER_AFTER;
        is_responsive.then(|| global.clone())
    }

    /// Whether the global leader has responded since this node started.
    pub fn has_reached_leader(&self) -> bool {
        self.global().is_some_and(NodeWallet::has_session)
    }

    /// How long this node has been waiting for a leader. A regional group writes to the global log every second, so its
    /// nodes also count the time since the last global entry.
    pub fn leader_silence(&self) -> Duration {
        let global =
            if self.is_regional() { self.global_progress.lock().seen_at.elapsed() } else { Duration::ZERO };
        self.current().pending_for().max(global)
    }

    /// Whether the node gets leases, but refuses requests under strict budgets because its configuration lags behind.
    pub fn has_outdated_config(&self) -> bool {
        let current = self.current();
        current.config_age() == ConfigAge::Outdated && current.leases().is_valid(clock::now())
    }

    /// Records that a request was refused because no leader could be reached.
    pub fn record_unreachable(&self) {
        self.unreachable.fetch_add(1, Ordering::Relaxed);
    }

    /// Reports whether so many requests were refused for lack of a leader that readiness should reflect it.
    /// `RecentRefusals` defines the threshold.
    pub fn refusing(&self) -> Refusing {
        self.record_refusals();
        self.refusals.lock().status(clock::now())
    }

    /// Returns the error that prevents this node from admitting requests, if any.
    pub fn failure(&self) -> Option<String> {
        let not_opened = self.global.get().and_then(|opened| opened.as_ref().err()).map(io::Error::to_string);
        not_opened.or_else(|| self.all().find_map(|wallet| wallet.failure()))
    }

    /// Returns the sum over all wallets, with the round-trip time of the current one.
    pub fn stats(&self) -> NodeWalletStats {
        let current = self.current();
        let others = self.all().filter(|other| !other.ptr_eq(&current));
        others.fold(current.stats(), |sum, other| sum.plus(&other.stats()))
    }

    /// Drains all wallets. See [`NodeWallet::drain`].
    pub async fn drain(&self, within: Duration) -> bool {
        self.opening.abort();
        let drained = self.all().map(async |wallet| wallet.drain(within).await);
        join_all(drained).await.into_iter().all(|is_drained| is_drained)
    }

    /// Stops all wallets immediately. See [`NodeWallet::abandon`].
    pub async fn abandon(&self) {
        self.opening.abort();
        join_all(self.all().map(async |wallet| wallet.abandon().await)).await;
    }

    fn all(&self) -> impl Iterator<Item = NodeWallet> {
        let local_groups = self.groups.local_groups().into_iter();
        local_groups.filter_map(|local_group| local_group.wallet.get().cloned()).chain(self.global().cloned())
    }

    /// The wallet that leases from the global quota state, once this node has reached it or has stopped waiting.
    pub fn global(&self) -> Option<&NodeWallet> {
        self.global.get()?.as_ref().ok()
    }

    /// Notes the time if this node has applied another global log entry since the last call.
    fn record_global_progress(&self) {
        let (applied, _members) = self.groups.setup.global.position();
        let mut progress = self.global_progress.lock();
        if progress.applied != applied {
            *progress = LogProgress { applied, seen_at: Instant::now() };
        }
    }

    /// Adds a sample of the admitted and refused requests to `refusals`, and records there if the leader is silent.
    fn record_refusals(&self) {
        let silence = self.leader_silence();
        let mut refusals = self.refusals.lock();
        let changes = self.changes();
        let (admitted, _still_open) = self.current().leases().reservations();
        let refused = self.unreachable.load(Ordering::Relaxed);
        // Each wallet counts its own admissions, so samples of different wallets cannot be compared. `changes` serves
        // as the wallet's ID.
        refusals.record(RequestTotals { admitted, refused }, changes, clock::now());
        if silence >= FAILOVER_AFTER {
            refusals.record_silence(clock::now());
        }
    }

    /// Tells the wallets the number of nodes, and whether to keep shares of rate limits, which refill without a request
    /// to the leader. Shares need data format 4, and are useful only if the cluster has more than one region or a
    /// regional group. Also enables *exact leases*, which are taken per request, for limits that are too small to
    /// share.
    fn update_sharing(&self) {
        let setup = &self.groups.setup;

        let (uses_shares, node_count) = setup.global.with_state(|state| {
            let has_other_region =
                || state.nodes().all().any(|(_, node)| node.member.region != setup.member.region);
            let is_distributed = !state.quota().groups().is_empty() || has_other_region();
            // `rules()` is `Some` from data format 4 on, which also introduced shares.
            let supports_shares = state.quota().rules().is_some();
            // The windows of shares follow this node's clock, which must agree with cluster time.
            let uses_shares = supports_shares && is_distributed && !clock::is_far_ahead(state);
            (uses_shares, state.nodes().all().count())
        });
        for wallet in self.all() {
            // Shares need the cluster's time. Passing `None` instead turns them off.
            wallet.leases().use_shares(uses_shares.then(clock::stamp), clock::now());
            wallet.leases().set_node_count(node_count);
        }

        if setup.global.with_state(|state| state.has_format(formats::EXACT_LEASES))
            && let Some(wallet) = self.global()
        {
            wallet.leases().use_exact_leases();
        }
    }

    /// Enables what spares requests the wait for another region: follow-up batches and, if this node is alone in its
    /// region, the stock. A group that keeps the stock instead also counts the requests of small limits.
    fn update_distance(&self) {
        let setup = &self.groups.setup;
        let (has_format, own_region, elsewhere) = setup.global.with_state(|state| {
            let own_region =
                state.nodes().all().filter(|(_, node)| node.member.region == setup.member.region).count();
            let has_format =
                state.has_format(formats::BATCHES_IN_FLIGHT) && state.has_format(formats::REGIONAL_STOCK);
            (has_format, own_region, state.nodes().all().count() - own_region)
        });
        let is_distant = has_format && elsewhere > 0;
        for wallet in self.all() {
            if self.is_global(&wallet) {
                wallet.leases().use_follow_ups(is_distant);
                wallet.leases().keep_stock(is_distant && own_region == 1 && !setup.wants_no_group);
            } else if has_format {
                wallet.leases().use_regional_exact_leases();
            }
        }
    }

    /// Lets the wallet of a pair pay under strict budgets only as long as the global one may, so that a partition keeps
    /// a revoked key alive no longer than on a single node.
    fn renew_pairs(&self) {
        let Some(global) = self.global() else { return };
        for local_group in self.groups.local_groups().iter().filter(|local_group| local_group.is_pair()) {
            if let Some(wallet) = local_group.wallet.get() {
                wallet.renew_like(global);
            }
        }
    }

    /// Tells the wallets whether the ledger has room for their rows. Those of a regional wallet end up there too.
    fn update_ledger_room(&self) {
        let room = self.groups.setup.global.with_state(|state| state.quota().rows().room());
        for wallet in self.all() {
            wallet.leases().set_ledger_room(room);
        }
    }

    /// Whether the current wallet cannot get leases, which is when an order to fail open applies.
    fn is_leader_silent(&self) -> bool {
        self.leader_silence() >= FAILOVER_AFTER || !self.current().leases().is_valid(clock::now())
    }

    /// Selects the current wallet. If neither leader responds, keeps the current one, which holds the leases. Also
    /// turns the global wallet's heartbeats on or off.
    fn select_current(&self) {
        let local_groups = self.groups.local_groups();
        let mut wanted = local_groups.iter().filter(|local_group| local_group.is_wanted());
        let regional = wanted.find_map(|local_group| local_group.wallet.get());

        // While a group of three responds, the global wallet sends heartbeats only if it still holds leases.
        let is_global_idle = regional.is_some_and(|wallet| is_responsive(wallet, PREPARE_FAILOVER_AFTER))
            && !local_groups.iter().any(|local_group| local_group.is_pair());
        if let Some(global) = self.global() {
            let heartbeats = if is_global_idle { Heartbeats::WithLeases } else { Heartbeats::Always };
            global.leases().set_heartbeats(heartbeats);
        }

        // Prefer the regional wallet.
        let mut candidates = regional.into_iter().chain(self.global());
        let best = candidates.find(|wallet| is_responsive(wallet, FAILOVER_AFTER));
        if let Some(best) = best
            && !best.ptr_eq(&self.current())
        {
            let source = if self.is_global(best) { "cluster's leader" } else { "regional group" };
            tracing::info!("leases come from the {source}");
            *self.current.lock() = best.clone();
            self.switches.fetch_add(1, Ordering::Release);
        }
    }
}

/// Keeps the selection and the statistics current, and drains the wallets of groups that are no longer wanted. Runs
/// until the wallets are dropped.
async fn run(wallets: Weak<Wallets>) {
    // When a request last used the wallet of a group that no longer pays for this node's requests. It is reset while
    // there is no such wallet, and after each attempt to drain one.
    let mut used_at = Instant::now();
    while let Some(wallets) = wallets.upgrade() {
        wallets.renew_pairs();
        wallets.select_current();
        wallets.fail_open.observe_leader(wallets.is_leader_silent());
        let latency_ms = wallets.current().latency().as_millis().try_into().unwrap_or(u64::MAX);
        wallets.latency_ms.store(latency_ms, Ordering::Relaxed);
        wallets.update_sharing();
        wallets.update_distance();
        wallets.homes.update();
        wallets.update_ledger_room();
        wallets.record_global_progress();
        wallets.record_refusals();

        let unwanted = unwanted_wallets(&wallets.groups);
        let is_in_use =
            |wallet: &NodeWallet| wallet.ptr_eq(&wallets.current()) || wallet.leases().is_in_use();
        if unwanted.is_empty() || unwanted.iter().any(is_in_use) {
            used_at = Instant::now();
        } else if used_at.elapsed() >= DRAIN_AFTER_IDLE {
            for wallet in unwanted {
                wallet.start_drain();
                if wallet.leases().drained() {
                    wallet.drain(Duration::ZERO).await; // Closes the wallet's session.
                }
            }
            used_at = Instant::now();
        }
        drop(wallets);
        next_tick(POLL_INTERVAL).await;
    }
}

/// The wallets of the groups that no longer pay for this node's requests.
fn unwanted_wallets(groups: &Groups) -> Vec<NodeWallet> {
    groups
        .local_groups()
        .into_iter()
        .filter(|group| !group.is_wanted())
        .filter_map(|group| group.wallet.get().cloned())
        .collect()
}

/// Waits until the task `opening` has stored the global wallet in `global`. After `GLOBAL_START_WAIT`, also settles for
/// a usable regional wallet.
async fn wait_for_first_wallet(
    global: &OnceLock<io::Result<NodeWallet>>,
    opening: &mut JoinHandle<()>,
    groups: &Groups,
) -> io::Result<NodeWallet> {
    let started = Instant::now();
    loop {
        let is_finished = timeout(POLL_INTERVAL, &mut *opening).await.is_ok();
        if let Some(opened) = global.get() {
            let wallet = opened.as_ref().map_err(|error| io::Error::new(error.kind(), error.to_string()))?;
            if !wallet.has_session() {
                tracing::warn!(
                    "the cluster has no quorum: serving what needs no lease, from the stored configuration"
                );
            }
            return Ok(wallet.clone());
        }
        // The task has ended without a result, so it has panicked.
        if is_finished {
            return Err(io::Error::other("internal error: cannot open the wallet"));
        }
        if started.elapsed() >= GLOBAL_START_WAIT
            && let Some(wallet) = usable_regional_wallet(groups)
        {
            tracing::warn!("the cluster's leader does not respond: serving from the regional group");
            return Ok(wallet);
        }
    }
}

/// The wallet of a regional group that may grant leases and responds.
fn usable_regional_wallet(groups: &Groups) -> Option<NodeWallet> {
    groups
        .local_groups()
        .into_iter()
        .filter(|group| group.is_wanted() && group.has_grant_permit())
        .filter_map(|group| group.wallet.get().cloned())
        .find(|wallet| is_responsive(wallet, FAILOVER_AFTER))
}

/// Whether a wallet's leases are valid, and no batch of it has been waiting for `within` or longer.
fn is_responsive(wallet: &NodeWallet, within: Duration) -> bool {
    wallet.leases().is_valid(clock::now()) && wallet.pending_for() < within
}

impl NodeWalletStats {
    /// Adds the counters and gauges of another wallet.
    const fn plus(mut self, other: &Self) -> Self {
        self.wallet.local_buckets += other.wallet.local_buckets;
        self.wallet.leases += other.wallet.leases;
        self.wallet.avail = self.wallet.avail.saturating_add(other.wallet.avail);
        self.wallet.held = self.wallet.held.saturating_add(other.wallet.held);
        self.wallet.waiting += other.wallet.waiting;
        self.wallet.rejected += other.wallet.rejected;
        self.wallet.unsure_rows += other.wallet.unsure_rows;
        self.batches += other.batches;
        self.resends += other.resends;
        self.items += other.items;
        self.waits += other.waits;
        self.refused += other.refused;
        self.reconnects += other.reconnects;
        self.journal_bytes += other.journal_bytes;
        self.journal_flushes += other.journal_flushes;
        self.journal_records += other.journal_records;
        self
    }
}
