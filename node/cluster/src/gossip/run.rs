//! The task that owns chitchat. It publishes this node's state, collects the state of its peers, and restarts chitchat
//! if it stops.
//!
//! chitchat is the gossip library. It exchanges state with a few peers in each *round*. An *urgent* update, which is
//! any change of this node's status, is sent at once instead. In a large cluster gossip is *throttled*: only one in
//! `slowdown` exchanges is started. A slowdown of 1 means no throttling.

use std::collections::BTreeMap;
use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chitchat::transport::Transport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, ProtocolVersion};
use rand::seq::IndexedRandom as _;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::Config;
use super::socket::SocketStats;
use super::throttle::{HeartbeatTracker, Throttle};
use super::tunnels;
use super::view::{NodeStatus, View, build_view, encode_state};
use crate::clock;

/// A node counts as dead after this many mean heartbeat intervals without a heartbeat. chitchat calls this ratio the
/// phi threshold.
const PHI: f64 = 5.0;
/// The number of measured heartbeat intervals in the mean. chitchat also mixes in five assumed intervals, which `spawn`
/// sets to two rounds each.
///
/// Peers relay heartbeats, so the measured intervals can be much shorter than a round. In a large window they would
/// outweigh the assumed ones, and a short pause on a busy machine would look like a failure. With this window and four
/// rounds per second, a failure is detected in 1.1 to 2.1 seconds.
const SAMPLING_WINDOW: usize = 8;
/// The failure detector ignores longer intervals.
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// How long dead nodes and deleted keys are remembered.
const GRACE_PERIOD: Duration = Duration::from_mins(15);
/// The number of peers that receive an urgent update immediately. They relay it in the next round.
const BROADCAST_FANOUT: usize = 64;
/// Urgent updates per round. Further updates wait for the next round.
const MAX_URGENT_PER_ROUND: u32 = 4;
/// The number of tunnels that are used in a round, which is as many nodes as chitchat chooses over UDP.
const TUNNEL_FANOUT: usize = 3;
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
    pub(super) address: watch::Receiver<SocketAddr>,
    pub(super) stats: Arc<SocketStats>,
    pub(super) status: watch::Receiver<NodeStatus>,
    /// The index of the last Raft entry that this node has applied.
    pub(super) applied: Arc<AtomicU64>,
    /// Publishes the live nodes and their state to the rest of the node.
    pub(super) peers: watch::Sender<View>,
    /// Any change of this channel, including its closing, stops the task.
    pub(super) stopped: watch::Receiver<()>,
    pub(super) throttle: Arc<Throttle>,
    /// Addresses to gossip with once, immediately.
    pub(super) contacts: mpsc::Receiver<Vec<SocketAddr>>,
}

/// Why chitchat was shut down.
enum Shutdown {
    Stopped,
    /// The node has a new address, which needs a new generation.
    Moved,
}

impl Runner {
    /// Runs until stopped.
    pub(super) async fn run(mut self) {
        let mut generation = 0;
        loop {
            // Each start of chitchat is a new generation of this node. Peers use the highest one, so it must grow even
            // if the clock goes backwards.
            generation = started_at_ns().max(generation + 1);
            let ended = match self.spawn(generation).await {
                Ok(chitchat) => self.serve(chitchat).await,
                Err(error) => Err(error),
            };
            let error = match ended {
                Ok(Shutdown::Stopped) => return,
                Ok(Shutdown::Moved) => continue,
                Err(error) => error,
            };
            tracing::error!(%error, "gossip stopped, restarting it");
            metrics::counter!(RESTARTS).increment(1);
            // Wait before the restart, unless the node is stopped meanwhile.
            if timeout(RESTART_DELAY, self.stopped.changed()).await.is_ok() {
                return;
            }
        }
    }

    async fn spawn(&mut self, generation: u64) -> anyhow::Result<ChitchatHandle> {
        let address = *self.address.borrow_and_update();
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(self.config.node.to_string(), generation, address),
            cluster_id: self.config.cluster.clone(),
            gossip_interval: self.config.interval,
            listen_addr: self.config.listen,
            seed_nodes: self.config.seeds.clone(),
            failure_detector_config: FailureDetectorConfig::new(
                PHI,
                SAMPLING_WINDOW,
                MAX_INTERVAL,
                2 * self.config.interval, // The assumed interval: see `SAMPLING_WINDOW`.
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

    /// Returns an error if chitchat stops by itself.
    async fn serve(&mut self, chitchat: ChitchatHandle) -> anyhow::Result<Shutdown> {
        let mut live = chitchat.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
        let mut round = interval(self.config.interval);
        round.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The urgent updates that may still be sent in this round.
        let mut urgent_left = MAX_URGENT_PER_ROUND;
        let mut heartbeats = HeartbeatTracker::default();
        let ended = chitchat.termination_watcher();
        tokio::pin!(ended);
        loop {
            tokio::select! {
                _ = self.stopped.changed() => return chitchat.shutdown().await.map(|()| Shutdown::Stopped),
                Ok(()) = self.address.changed() => return chitchat.shutdown().await.map(|()| Shutdown::Moved),
                end = &mut ended => {
                    end?;
                    anyhow::bail!("chitchat stopped unexpectedly");
                }
                changed = live.changed() => {
                    changed?;
                    // chitchat's list of live nodes is reliable only without throttling. Otherwise `heartbeats` decides
                    // which nodes are live, once per round.
                    if self.throttle.slowdown() == 1 {
                        let latest = build_view(&*live.borrow_and_update());
                        self.publish(latest);
                    }
                }
                Some(addresses) = self.contacts.recv() => {
                    for address in addresses {
                        self.start_exchange(&chitchat, address);
                    }
                }
                Ok(()) = self.status.changed(), if urgent_left > 0 => {
                    urgent_left -= 1;
                    self.update_local_state(&chitchat).await;
                    self.broadcast(&chitchat);
                }
                _ = round.tick() => {
                    urgent_left = MAX_URGENT_PER_ROUND;
                    self.update_local_state(&chitchat).await;
                    self.gossip_through_tunnels(&chitchat);
                    let slowdown = self.throttle.slowdown();
                    // `round` returns the live nodes only if gossip is throttled.
                    if let Some(latest) = chitchat.with_chitchat(|chitchat| heartbeats.round(chitchat, slowdown)).await {
                        self.publish(latest);
                    }
                }
            }
        }
    }

    /// Gossips with a few of the nodes that only a tunnel reaches. UDP is tried too, to notice when it works again.
    fn gossip_through_tunnels(&self, chitchat: &ChitchatHandle) {
        let tunnelled = {
            let mut arrivals = self.stats.arrivals.lock();
            arrivals.forget_silent(clock::now());
            arrivals.tunnelled(clock::now())
        };
        for node in tunnelled.sample(&mut rand::rng(), TUNNEL_FANOUT) {
            self.start_exchange(chitchat, tunnels::address_of(*node));
            if let Some(peer) = self.peers.borrow().get(node) {
                self.start_exchange(chitchat, peer.gossip);
            }
        }
    }

    /// Publishes the live nodes.
    fn publish(&mut self, latest: View) {
        self.throttle.set_cluster_size(latest.len());
        #[expect(clippy::cast_precision_loss, reason = "node counts are small")]
        metrics::gauge!(PEERS).set(latest.len() as f64);
        // Store the new view, and wake the watchers only if it differs from the old one.
        self.peers.send_if_modified(|known| mem::replace(known, latest) != *known);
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

    /// Encodes this node's current state as chitchat's keys and values.
    fn local_entries(&mut self) -> BTreeMap<String, String> {
        let status = self.status.borrow_and_update().clone();
        encode_state(&self.config.info, &status, self.applied.load(Ordering::Relaxed))
    }

    /// Gossips with live nodes now instead of in the next round. Nodes in this region come first, because they may be
    /// waiting for a group leader.
    fn broadcast(&self, chitchat: &ChitchatHandle) {
        let peers = self.peers.borrow();
        let region = &self.config.info.member.region;
        let own_address = *self.address.borrow();
        let mut others: Vec<_> = peers.values().filter(|peer| peer.gossip != own_address).collect();
        // `false` sorts first, so this region comes first. Within each half, the order is random.
        others.sort_by_cached_key(|peer| (peer.info.member.region != *region, rand::random::<u32>()));

        // The leader of a regional group tells more nodes and is not throttled, because its region waits for it.
        // The term is 0 in a group that this node does not lead.
        let leads = self.status.borrow().groups.values().any(|term| *term > 0);
        let fanout =
            if leads { 2 * BROADCAST_FANOUT } else { BROADCAST_FANOUT / self.throttle.slowdown() as usize };
        for peer in others.iter().take(fanout) {
            self.start_exchange(chitchat, peer.gossip);
        }
    }

    /// Gossips with one node now. The socket drops throttled exchanges, so it is first told to let one more through.
    fn start_exchange(&self, chitchat: &ChitchatHandle, address: SocketAddr) {
        if address != *self.address.borrow() {
            self.throttle.exempt_next();
            _ = chitchat.gossip(address); // This fails only if chitchat has stopped, which `serve` detects.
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
