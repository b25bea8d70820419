//! Pings the voters of one Raft group, to learn the round-trip times and who can call whom. Only voters are pinged, so
//! the cost per node does not grow with the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::raft::reachability::{PING_INTERVAL, PING_TIMEOUT, Reachability};
use crate::raft::state_machine::StateMachine;
use crate::raft::timing::Links;
use crate::raft::types::Types;
use crate::transport::envelope::{pack, unpack};
use crate::transport::{Handlers, Lane, Method, Peers, Target, rtt};

/// Sends and answers pings. Clones share the results.
#[derive(Clone)]
pub(crate) struct Pings {
    peers: Peers,
    reachability: Arc<Mutex<Reachability>>,
}

impl Pings {
    pub(super) fn new(peers: Peers) -> Self {
        let reachability = Arc::new(Mutex::new(Reachability::new(peers.local_id())));
        Self { peers, reachability }
    }

    /// The results so far.
    pub(crate) fn links(&self) -> Links {
        let reachability = self.reachability.lock().clone();
        Links { round_trip: self.peers.round_trips().farthest(), reachability }
    }

    /// Registers the handler for pings. Releases up to 0.3.0 ignore the content of its response.
    pub(super) fn serve(&self, handlers: &mut Handlers) {
        handlers.unary_with(Method::Ping, self.clone(), |pings, _caller, _empty| async move {
            Ok(pack(&pings.reachability.lock().cannot_call()))
        });
    }

    /// Keeps one task running for each other voter, so that a voter that is down does not delay the pings of the rest.
    pub(super) async fn run(self, raft: Raft<Types, StateMachine>) {
        let mut running: BTreeMap<(u64, String), JoinSet<()>> = BTreeMap::new();
        loop {
            let members = Arc::clone(&raft.metrics().borrow_watched().membership_config);
            let mut voters: BTreeSet<u64> = members.voter_ids().collect();
            voters.remove(&self.peers.local_id());
            let address_of = |node: &u64| Some((*node, members.get_node(node)?.address.clone()));
            let wanted: BTreeSet<(u64, String)> = voters.iter().filter_map(address_of).collect();

            // Dropping a `JoinSet` ends its tasks.
            running.retain(|voter, _| wanted.contains(voter));
            self.reachability.lock().retain(&voters);
            self.peers.round_trips().retain(&voters);
            for voter in wanted {
                running.entry(voter).or_insert_with_key(|(node, address)| {
                    let target = Target { node: *node, address: address.clone(), lane: Lane::Heartbeat };
                    JoinSet::from_iter([self.clone().keep_pinging(target)])
                });
            }
            sleep(PING_INTERVAL).await;
        }
    }

    async fn keep_pinging(self, voter: Target) {
        loop {
            tokio::join!(self.ping(&voter), sleep(PING_INTERVAL));
        }
    }

    async fn ping(&self, voter: &Target) {
        let pong = rtt::ping(&self.peers, voter, PING_TIMEOUT).await;
        if let Some(pong) = &pong {
            self.peers.round_trips().record(voter.node, pong.round_trip);
        }
        // The response of an older release is empty, which counts as being able to call everyone.
        let response = pong.map(|pong| unpack(&pong.body).unwrap_or_default());
        self.reachability.lock().record(voter.node, response);
    }
}
