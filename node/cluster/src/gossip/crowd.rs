//! Gossip among many. Each exchange carries a digest of all nodes, so a node begins fewer of them as the cluster grows, and sends
//! about as many bytes at any size. Heartbeats then come too unevenly for chitchat's failure detector: a node also counts as there
//! while its last one is recent.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use chitchat::{Chitchat, ChitchatId, Heartbeat};

use super::view::{View, view};

/// Up to so many nodes, no exchange is left out.
const FEW: usize = 32;
/// A node is gone after so many rounds without a heartbeat, times the stretch.
const SILENT_ROUNDS: u32 = 8;

/// Which exchanges are begun. The task and the socket share it.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    stretch: AtomicU32,
    urgent: AtomicU32,
}

impl Throttle {
    pub(super) fn follow(&self, nodes: usize) {
        self.stretch.store(u32::try_from(nodes.div_ceil(FEW)).unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    /// One exchange of so many is begun.
    pub(super) fn stretch(&self) -> u32 {
        self.stretch.load(Ordering::Relaxed).max(1)
    }

    /// One more is begun in any case.
    pub(super) fn hurry(&self) {
        self.urgent.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn admits(&self) -> bool {
        let is_urgent = self.urgent.load(Ordering::Relaxed) > 0;
        self.urgent.fetch_sub(u32::from(is_urgent), Ordering::Relaxed); // Only the socket takes away.
        is_urgent || rand::random_ratio(1, self.stretch())
    }
}

/// Each node's last heartbeat, and the rounds since it came.
#[derive(Debug, Default)]
pub(super) struct Pulses(BTreeMap<ChitchatId, (Heartbeat, u32)>);

impl Pulses {
    /// A round has passed. Who is there, if there are many.
    pub(super) fn round(&mut self, chitchat: &Chitchat, stretch: u32) -> Option<View> {
        let states = chitchat.node_states();
        self.0.retain(|id, _| states.contains_key(id));
        for (id, state) in states {
            let now = state.heartbeat();
            match self.0.get_mut(id) {
                Some((last, rounds)) => {
                    (*rounds, *last) = (if *last == now { rounds.saturating_add(1) } else { 0 }, now);
                }
                // The dead are told of, too.
                None => _ = self.0.insert(id.clone(), (now, u32::MAX)),
            }
        }
        (stretch > 1).then(|| view(states.iter().filter(|(id, _)| self.0[*id].1 < SILENT_ROUNDS * stretch)))
    }
}
