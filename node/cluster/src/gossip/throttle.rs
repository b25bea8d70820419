//! Throttles gossip in large clusters. Each exchange carries a digest of all nodes, so a node starts fewer exchanges as
//! the cluster grows, which keeps its traffic roughly constant. Heartbeats then arrive too irregularly for chitchat's
//! failure detector, so a node counts as live while its last heartbeat is recent.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use chitchat::{Chitchat, ChitchatId, Heartbeat};

use super::view::{View, build_view};

/// Clusters up to this size are not throttled.
const MAX_UNTHROTTLED_NODES: usize = 32;
/// A node counts as dead after this many rounds without a heartbeat, multiplied by the slowdown factor.
const SILENT_ROUNDS: u32 = 8;

/// Decides which exchanges are started. Shared by the gossip task and the socket.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// One in this many exchanges is started. 0, the initial value, counts as 1.
    slowdown: AtomicU32,
    /// The number of upcoming exchanges that are exempt from throttling.
    urgent: AtomicU32,
}

impl Throttle {
    pub(super) fn set_cluster_size(&self, nodes: usize) {
        let slowdown = u32::try_from(nodes.div_ceil(MAX_UNTHROTTLED_NODES)).unwrap_or(u32::MAX);
        self.slowdown.store(slowdown, Ordering::Relaxed);
    }

    /// The slowdown factor N: one in N exchanges is started.
    pub(super) fn slowdown(&self) -> u32 {
        self.slowdown.load(Ordering::Relaxed).max(1)
    }

    /// Exempts one more exchange from throttling.
    pub(super) fn exempt_next(&self) {
        self.urgent.fetch_add(1, Ordering::Relaxed);
    }

    /// Decides whether to start the next exchange. Uses up an exemption if there is one, and otherwise draws at random.
    pub(super) fn allows_exchange(&self) -> bool {
        if self.urgent.load(Ordering::Relaxed) > 0 {
            self.urgent.fetch_sub(1, Ordering::Relaxed); // Only the socket decrements, so this cannot underflow.
            return true;
        }
        rand::random_ratio(1, self.slowdown())
    }
}

/// The failure detector of a throttled cluster.
#[derive(Debug, Default)]
pub(super) struct HeartbeatTracker {
    nodes: BTreeMap<ChitchatId, LastHeartbeat>,
}

#[derive(Debug)]
struct LastHeartbeat {
    heartbeat: Heartbeat,
    /// The number of rounds since the heartbeat arrived.
    silent_rounds: u32,
}

impl HeartbeatTracker {
    /// Advances by one gossip round. Returns the live nodes if gossip is throttled, and otherwise `None`, because
    /// chitchat's own failure detector then decides.
    pub(super) fn round(&mut self, chitchat: &Chitchat, slowdown: u32) -> Option<View> {
        let states = chitchat.node_states();
        self.nodes.retain(|id, _| states.contains_key(id));
        for (id, state) in states {
            let heartbeat = state.heartbeat();
            match self.nodes.get_mut(id) {
                Some(last) if last.heartbeat == heartbeat => {
                    last.silent_rounds = last.silent_rounds.saturating_add(1);
                }
                Some(last) => *last = LastHeartbeat { heartbeat, silent_rounds: 0 },
                // Peers also gossip about dead nodes, so a new node is not live until its heartbeat changes.
                None => {
                    self.nodes.insert(id.clone(), LastHeartbeat { heartbeat, silent_rounds: u32::MAX });
                }
            }
        }

        if slowdown <= 1 {
            return None;
        }
        let live = states.iter().filter(|(id, _)| self.nodes[*id].silent_rounds < SILENT_ROUNDS * slowdown);
        Some(build_view(live))
    }
}
