//! The task that owns chitchat. It publishes this node's state, collects the state of its peers, and restarts chitchat
//! if it stops.

use std::collections::BTreeMap;
use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chitchat::transport::Transport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, ProtocolVersion};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::Config;
use super::health::{HealthReports, ReportTracker};
use super::socket::unix_ms;
use super::throttle::{HeartbeatTracker, Throttle};
use super::view::{NodeStatus, View, build_view, encode_state};

/// A node counts as dead after this many mean heartbeat intervals without a heartbeat. In chitchat, the phi threshold
/// is a ratio, not a logarithm.
const PHI: f64 = 5.0;
/// The number of measured heartbeat intervals in the mean. chitchat adds a prior of five intervals of two rounds each.
/// The window is small so that the prior keeps its weight: relayed heartbeats arrive more than once per round, and a
/// short pause on a busy machine would otherwise look like a failure. At four rounds per second, a failure is detected
/// in 1.1 to 2.1 seconds at any heartbeat rate.
const SAMPLING_WINDOW: usize = 8;
/// The failure detector ignores longer intervals.
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// How long dead nodes and deleted keys are remembered.
const GRACE_PERIOD: Duration = Duration::from_mins(15);
/// The number of peers that receive an urgent update immediately. They relay it in the next round.
const BROADCAST_FANOUT: usize = 64;
/// Urgent updates per round. Further updates wait for the next round.
const MAX_URGENT_PER_ROUND: u32 = 4;
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Counter of gossip restarts.
pub(crate) const RESTARTS: &str = "tollgate.gossip.restarts";
/// Gauge of live nodes, including this one.
pub(crate) const PEERS: &str = "tollgate.gossip.peers";

/// The state of the gossip task.
pub(super) struct Runner {
    pub(super) transport: Box<dyn Transport>,
    pub(super) config: Config,
    /// The address at which peers reach this node.
    pub(super) address: SocketAddr,
    pub(super) status: watch::Receiver<NodeStatus>,
    pub(super) applied: Arc<AtomicU64>,
    pub(super) peers: watch::Sender<View>,
    pub(super) health_reports: watch::Sender<HealthReports>,
    pub(super) report_tracker: ReportTracker,
    pub(super) stopped: watch::Receiver<()>,
    pub(super) throttle: Arc<Throttle>,
    pub(super) contacts: watch::Receiver<Vec<SocketAddr>>,
}

impl Runner {
    /// Runs until stopped.
    pub(super) async fn run(mut self) {
        let mut generation = 0;
        loop {
            // Peers use the highest generation of a node, so it must grow even if the clock goes backwards.
            generation = started_at_ns().max(generation + 1);
            let ended = match self.spawn(generation).await {
                Ok(chitchat) => self.serve(chitchat).await,
                Err(error) => Err(error),
            };
            let Err(error) = ended else { return };
            tracing::error!(%error, "gossip stopped, restarting it");
            metrics::counter!(RESTARTS).increment(1);
            if timeout(RESTART_DELAY, self.stopped.changed()).await.is_ok() {
                return;
            }
        }
    }

    async fn spawn(&mut self, generation: u64) -> anyhow::Result<ChitchatHandle> {
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(self.config.node.to_string(), generation, self.address),
            cluster_id: self.config.cluster.clone(),
            gossip_interval: self.config.interval,
            listen_addr: self.config.listen,
            seed_nodes: self.config.seeds.clone(),
            failure_detector_config: FailureDetectorConfig::new(
                PHI,
                SAMPLING_WINDOW,
                MAX_INTERVAL,
                2 * self.config.interval,
                GRACE_PERIOD,
            ),
            marked_for_deletion_grace_period: GRACE_PERIOD,
            catchup_callback: None,
            extra_liveness_predicate: None,
            // V1 compresses the digest. Every Tollgate version supports it.
            protocol_version: ProtocolVersion::V1,
        };
        let entries = self.local_entries().into_iter().collect();
        chitchat::spawn_chitchat(config, entries, self.transport.as_ref()).await
    }

    /// Returns `Ok` when asked to stop, and an error if chitchat stops by itself.
    async fn serve(&mut self, chitchat: ChitchatHandle) -> anyhow::Result<()> {
        let mut live = chitchat.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
        let mut round = interval(self.config.interval);
        round.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The urgent updates that may still be sent in this round.
        let mut urgent = MAX_URGENT_PER_ROUND;
        let mut heartbeats = HeartbeatTracker::default();
        let ended = chitchat.termination_watcher();
        tokio::pin!(ended);
        loop {
            tokio::select! {
                _ = self.stopped.changed() => return chitchat.shutdown().await,
                end = &mut ended => {
                    end?;
                    anyhow::bail!("chitchat stopped unexpectedly");
                }
                changed = live.changed() => {
                    changed?;
                    // In a throttled cluster, `heartbeats` decides below which nodes are live.
                    if self.throttle.slowdown() == 1 {
                        let latest = build_view(&*live.borrow_and_update());
                        self.publish(latest);
                    }
                }
                Ok(()) = self.contacts.changed() => {
                    for address in self.contacts.borrow().iter() {
                        self.start_exchange(&chitchat, *address);
                    }
                }
                Ok(()) = self.status.changed(), if urgent > 0 => {
                    urgent -= 1;
                    self.update_local_state(&chitchat).await;
                    self.broadcast(&chitchat);
                }
                _ = round.tick() => {
                    urgent = MAX_URGENT_PER_ROUND;
                    self.update_local_state(&chitchat).await;
                    let slowdown = self.throttle.slowdown();
                    match chitchat.with_chitchat(|chitchat| heartbeats.round(chitchat, slowdown)).await {
                        Some(latest) => self.publish(latest),
                        None => self.publish_health(),
                    }
                }
            }
        }
    }

    fn publish(&mut self, latest: View) {
        self.throttle.set_cluster_size(latest.len());
        #[expect(clippy::cast_precision_loss, reason = "node counts are small")]
        metrics::gauge!(PEERS).set(latest.len() as f64);
        self.peers.send_if_modified(|known| mem::replace(known, latest) != *known);
        self.publish_health();
    }

    /// Publishes the peers' unexpired backend health reports.
    fn publish_health(&mut self) {
        let latest = self.report_tracker.reports(&self.peers.borrow(), self.config.node, unix_ms());
        self.health_reports.send_if_modified(|known| mem::replace(known, latest) != *known);
    }

    /// Updates this node's state in chitchat, and deletes obsolete keys.
    async fn update_local_state(&mut self, chitchat: &ChitchatHandle) {
        let entries = self.local_entries();
        chitchat
            .with_chitchat(|chitchat| {
                let state = chitchat.self_node_state();
                let obsolete: Vec<String> = state
                    .key_values()
                    .map(|(key, _)| key.to_owned())
                    .filter(|key| !entries.contains_key(key))
                    .collect();
                for key in obsolete {
                    state.delete(&key);
                }
                for (key, value) in &entries {
                    state.set(key, value);
                }
            })
            .await;
    }

    fn local_entries(&mut self) -> BTreeMap<String, String> {
        let mut status = self.status.borrow_and_update().clone();
        let now_ms = unix_ms();
        status.unhealthy.retain(|_, until_ms| *until_ms > now_ms);
        encode_state(&self.config.info, &status, self.applied.load(Ordering::Relaxed))
    }

    /// Gossips with live nodes now instead of in the next round. Nodes in this region come first, because they may be
    /// waiting for a group leader.
    fn broadcast(&self, chitchat: &ChitchatHandle) {
        let peers = self.peers.borrow();
        let region = &self.config.info.member.region;
        let mut others: Vec<_> = peers.values().filter(|peer| peer.gossip != self.address).collect();
        others.sort_by_cached_key(|peer| (peer.info.member.region != *region, rand::random::<u32>()));

        // The leader of a regional group tells more nodes and is not throttled, because its region waits for it.
        let leads = self.status.borrow().groups.values().any(|term| *term > 0);
        let fanout =
            if leads { 2 * BROADCAST_FANOUT } else { BROADCAST_FANOUT / self.throttle.slowdown() as usize };
        for peer in others.iter().take(fanout) {
            self.start_exchange(chitchat, peer.gossip);
        }
    }

    fn start_exchange(&self, chitchat: &ChitchatHandle, address: SocketAddr) {
        if address != self.address {
            self.throttle.exempt_next();
            _ = chitchat.gossip(address); // `serve` handles a failure.
        }
    }
}

fn started_at_ns() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[path = "run_test.rs"]
mod tests;
