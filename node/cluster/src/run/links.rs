//! Finds the links between nodes that a firewall or a wrong address has broken, for the log and `tollgate doctor`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::Node;
use crate::clock;
use crate::gossip::view::Peer;
use crate::gossip::{Gossip, Protocol};

/// The max number of nodes that one node probes. Voters come first.
const MAX_PROBED: usize = 64;
/// The time for a probe, plus `PROBE_ROUND_TRIPS`. The sum is less than the timeout of the query that asks for it.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
const PROBE_ROUND_TRIPS: u32 = 3;
/// The time between two datagrams of a UDP probe.
const RESEND_INTERVAL: Duration = Duration::from_millis(100);
/// The log mentions UDP after this many checks in a row, one second apart, have found gossip in a tunnel. A node that
/// starts may use one briefly.
const TUNNEL_CHECKS: u32 = 5;

/// A direction in which a protocol does not get through.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokenLink {
    /// The ID of the node that sends.
    pub from: u64,
    /// The ID of the node that it does not reach.
    pub to: u64,
    /// The protocol.
    pub protocol: Protocol,
}

impl Node {
    /// Probes the live nodes: TCP from this node to them, without a peer relay, and UDP from them to this node.
    ///
    /// A node that does not get this one's datagrams does not reply either. So a result for UDP is reliable only if
    /// the other node probes at the same time.
    pub async fn broken_links(&self) -> Vec<BrokenLink> {
        let voters: Vec<u64> = self.metrics().membership_config.voter_ids().collect();
        let mut others: Vec<(u64, Peer)> = self.gossip.peers().borrow().clone().into_iter().collect();
        others.retain(|(node, _)| *node != self.id());
        others.sort_by_key(|(node, _)| !voters.contains(node));
        others.truncate(MAX_PROBED);

        let within = PROBE_TIMEOUT + PROBE_ROUND_TRIPS * self.round_trip();
        let tcp = others.iter().map(async |(node, peer)| {
            let connected = timeout(within, self.peers().connects_directly(*node, &peer.info.member.address));
            let link = BrokenLink { from: self.id(), to: *node, protocol: Protocol::Tcp };
            (connected.await != Ok(true)).then_some(link)
        });
        let (tcp, silent) = tokio::join!(join_all(tcp), self.silent_over_udp(others.clone(), within));
        let udp = silent.into_iter().map(|from| BrokenLink { from, to: self.id(), protocol: Protocol::Udp });
        tcp.into_iter().flatten().chain(udp).collect()
    }

    /// Gossips with `others` over UDP, and returns those from which nothing arrives in time.
    async fn silent_over_udp(&self, mut others: Vec<(u64, Peer)>, within: Duration) -> Vec<u64> {
        let since = clock::now();
        let deadline = Instant::now() + within;
        // Everyone gets a datagram, even a node that has been heard, because its own probe waits for one.
        while !others.is_empty() && Instant::now() < deadline {
            self.gossip.contact(others.iter().map(|(_, peer)| peer.gossip).collect());
            sleep(RESEND_INTERVAL).await;
            others.retain(|(node, _)| !self.gossip.has_udp_since(*node, since));
        }
        others.into_iter().map(|(node, _)| node).collect()
    }
}

/// Logs when gossip has moved to TCP, and when it has moved back. `address` is this node's cluster address.
pub(super) async fn log_closed_udp(gossip: Arc<Gossip>, address: String) {
    let mut checks = 0_u32;
    loop {
        sleep(Duration::from_secs(1)).await;
        let tunnelled = gossip.tunnelled();
        if tunnelled.is_empty() {
            if checks >= TUNNEL_CHECKS {
                tracing::info!("gossip no longer needs TCP");
            }
            checks = 0;
            continue;
        }
        checks = checks.saturating_add(1);
        if checks == TUNNEL_CHECKS {
            let view = gossip.peers().borrow().clone();
            let name = |node: &u64| {
                view.get(node).map_or(format!("node {node}"), |peer| peer.info.member.name.clone())
            };
            let names: Vec<String> = tunnelled.iter().map(name).collect();
            tracing::warn!(
                "no UDP datagram from {} arrives at {address}, so gossip uses TCP: open the cluster port for UDP on all nodes",
                names.join(", ")
            );
        }
    }
}
