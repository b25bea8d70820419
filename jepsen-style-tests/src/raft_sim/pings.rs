//! A node's pings of the other voters, from which the real `Reachability` learns who can call whom.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tollgate_cluster::raft::reachability::{PING_INTERVAL, PING_TIMEOUT, Reachability};

use super::network::NetworkEndpoint;
use super::runtime::SimRuntime;
use super::types::SimRaft;

/// The results of one node's pings. Clones share them.
#[derive(Clone)]
pub(super) struct Pings(Arc<Mutex<PingState>>);

struct PingState {
    reachability: Reachability,
    /// The voters with a ping in flight.
    waiting: BTreeSet<u64>,
}

impl Pings {
    pub(super) fn new(node: u64) -> Self {
        Self(Arc::new(Mutex::new(PingState {
            reachability: Reachability::new(node),
            waiting: BTreeSet::new(),
        })))
    }

    pub(super) fn reachability(&self) -> Reachability {
        self.with(|state| state.reachability.clone())
    }

    /// Pings the other voters until the node crashes.
    pub(super) async fn run(self, endpoint: NetworkEndpoint, raft: SimRaft) {
        while endpoint.world.is_running(endpoint.node, endpoint.run) {
            let mut voters: BTreeSet<u64> =
                raft.metrics().borrow_watched().membership_config.voter_ids().collect();
            voters.remove(&endpoint.node);
            self.with(|state| state.reachability.retain(&voters));
            for voter in voters {
                if self.with(|state| state.waiting.insert(voter)) {
                    SimRuntime::spawn(self.clone().ping(endpoint.clone(), voter));
                }
            }
            SimRuntime::sleep(PING_INTERVAL).await;
        }
    }

    async fn ping(self, endpoint: NetworkEndpoint, voter: u64) {
        let link = endpoint.link_to(voter);
        let response = link.call(PING_TIMEOUT, |target| async move {
            std::io::Result::Ok(target.pings.reachability().cannot_call())
        });
        let response = response.await.ok();
        self.with(|state| {
            state.waiting.remove(&voter);
            state.reachability.record(voter, response);
        });
    }

    fn with<T>(&self, change: impl FnOnce(&mut PingState) -> T) -> T {
        change(&mut self.0.lock())
    }
}
