//! The task that owns chitchat. It publishes this node's state, collects the state of its peers, and restarts chitchat
//! if it stops.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chitchat::transport::Transport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, ProtocolVersion};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::Config;
use super::crowd::{Pulses, Throttle};
use super::health::{Heard, Verdicts};
use super::socket::unix_ms;
use super::view::{News, View, say, view};

/// A node is dead after this many mean heartbeat intervals. In chitchat, phi is a ratio, not a logarithm.
const PHI: f64 = 5.0;
/// The number of intervals in the mean, in addition to chitchat's prior of five intervals of two rounds each. It is
/// small so that the prior keeps its weight: relayed heartbeats arrive more than once per round, and a short pause on a
/// busy machine would otherwise look like a failure. At four rounds per second, a failure is detected in 1.1 to 2.1
/// seconds at any heartbeat rate.
const WINDOW: usize = 8;
/// The failure detector ignores longer intervals.
const INTERVAL_MOST: Duration = Duration::from_secs(10);
/// How long dead nodes and deleted keys are remembered.
const GRACE: Duration = Duration::from_mins(15);
/// The number of peers that receive an urgent update immediately. They relay it in the next round.
const SHOWN_MOST: usize = 64;
/// Urgent updates per round. Further updates wait for the next round.
const URGENT_MOST: u32 = 4;
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// Counter of gossip restarts.
pub(crate) const RESTARTS: &str = "tollgate.gossip.restarts";
/// Gauge of live nodes, including this one.
pub(crate) const PEERS: &str = "tollgate.gossip.peers";

/// The channels from the `Gossip` handle to the task.
#[derive(Debug)]
pub(super) struct Outlets {
    pub(super) news: watch::Sender<News>,
    pub(super) applied: Arc<AtomicU64>,
    pub(super) greetings: watch::Sender<Vec<SocketAddr>>,
}

/// The state of the gossip task.
pub(super) struct Runner {
    pub(super) transport: Box<dyn Transport>,
    pub(super) config: Config,
    /// The address at which peers reach this node.
    pub(super) address: SocketAddr,
    pub(super) news: watch::Receiver<News>,
    pub(super) applied: Arc<AtomicU64>,
    pub(super) peers: watch::Sender<View>,
    pub(super) verdicts: watch::Sender<Verdicts>,
    pub(super) heard: Heard,
    pub(super) stopped: watch::Receiver<()>,
    pub(super) throttle: Arc<Throttle>,
    pub(super) greetings: watch::Receiver<Vec<SocketAddr>>,
}

impl Runner {
    /// Runs until stopped.
    pub(super) async fn run(mut self) {
        let mut generation = 0;
        loop {
            generation = started_at_ns().max(generation + 1);
            let ended = match self.spawn(generation).await {
                Ok(chitchat) => self.serve(chitchat).await,
                Err(error) => Err(error),
            };
            let Err(error) = ended else { return };
            tracing::error!(%error, "gossip stopped, restarting it");
            metrics::counter!(RESTARTS).increment(1);
            if timeout(RESTART_PAUSE, self.stopped.changed()).await.is_ok() {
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
                WINDOW,
                INTERVAL_MOST,
                2 * self.config.interval,
                GRACE,
            ),
            marked_for_deletion_grace_period: GRACE,
            catchup_callback: None,
            extra_liveness_predicate: None,
            // V1 compresses the digest. Every Tollgate version supports it.
            protocol_version: ProtocolVersion::V1,
        };
        let said = self.said().into_iter().collect();
        chitchat::spawn_chitchat(config, said, self.transport.as_ref()).await
    }

    /// Returns `Ok` when asked to stop, and an error if chitchat stops by itself.
    async fn serve(&mut self, chitchat: ChitchatHandle) -> anyhow::Result<()> {
        let mut live = chitchat.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
        let mut round = interval(self.config.interval);
        round.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut urgent, mut pulses) = (URGENT_MOST, Pulses::default());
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
                    if self.throttle.stretch() == 1 {
                        let now = view(&*live.borrow_and_update());
                        self.publish(now);
                    }
                }
                Ok(()) = self.greetings.changed() => {
                    self.greetings.borrow().iter().for_each(|address| self.begin(&chitchat, *address));
                }
                Ok(()) = self.news.changed(), if urgent > 0 => {
                    urgent -= 1;
                    self.pass_on(&chitchat).await;
                    self.show(&chitchat);
                }
                _ = round.tick() => {
                    urgent = URGENT_MOST;
                    self.pass_on(&chitchat).await;
                    let stretch = self.throttle.stretch();
                    match chitchat.with_chitchat(|chitchat| pulses.round(chitchat, stretch)).await {
                        Some(now) => self.publish(now),
                        None => self.judge(),
                    }
                }
            }
        }
    }

    fn publish(&mut self, now: View) {
        self.throttle.follow(now.len());
        #[expect(clippy::cast_precision_loss, reason = "node counts are small")]
        metrics::gauge!(PEERS).set(now.len() as f64);
        self.peers.send_if_modified(|known| {
            let changed = *known != now;
            *known = now;
            changed
        });
        self.judge();
    }

    /// Publishes the peers' unexpired backend health reports.
    fn judge(&mut self) {
        let now = self.heard.verdicts(&self.peers.borrow(), self.config.node, unix_ms());
        self.verdicts.send_if_modified(|known| {
            let changed = *known != now;
            *known = now;
            changed
        });
    }

    /// Updates this node's state in chitchat, and deletes obsolete keys.
    async fn pass_on(&mut self, chitchat: &ChitchatHandle) {
        let said = self.said();
        chitchat
            .with_chitchat(|chitchat| {
                let state = chitchat.self_node_state();
                let over: Vec<String> = state
                    .key_values()
                    .map(|(key, _)| key.to_owned())
                    .filter(|key| !said.contains_key(key))
                    .collect();
                for key in over {
                    state.delete(&key);
                }
                for (key, value) in &said {
                    state.set(key, value);
                }
            })
            .await;
    }

    fn said(&mut self) -> BTreeMap<String, String> {
        let mut news = self.news.borrow_and_update().clone();
        let now_ms = unix_ms();
        news.unhealthy.retain(|_, until_ms| *until_ms > now_ms);
        say(&self.config.about, &news, self.applied.load(Ordering::Relaxed))
    }

    /// Gossips with live nodes now instead of in the next round. Nodes in this region come first, because they may be
    /// waiting for a group leader.
    fn show(&self, chitchat: &ChitchatHandle) {
        let (peers, region) = (self.peers.borrow(), &self.config.about.member.region);
        let mut others: Vec<_> = peers.values().filter(|peer| peer.gossip != self.address).collect();
        others.sort_by_cached_key(|peer| (peer.about.member.region != *region, rand::random::<u32>()));
        let leads = self.news.borrow().groups.values().any(|term| *term > 0);
        let most = if leads { 2 * SHOWN_MOST } else { SHOWN_MOST / self.throttle.stretch() as usize };
        others.iter().take(most).for_each(|peer| self.begin(chitchat, peer.gossip));
    }

    fn begin(&self, chitchat: &ChitchatHandle, address: SocketAddr) {
        if address != self.address {
            self.throttle.hurry();
            let _its_end_is_seen_above = chitchat.gossip(address);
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
