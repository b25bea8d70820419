//! Records when the gossip of each node last arrived, over UDP and through a tunnel. This shows which nodes need a
//! tunnel, and which links drop UDP.

use std::collections::BTreeMap;

use tollgate_ratelimit::time::NodeTime;

use super::view::NodeId;

/// A protocol works if it has carried a datagram within this time. That is several gossip rounds, and a round trip.
const RECENT_MS: u64 = 2_000;
/// A node is forgotten after this time without any datagram.
const FORGET_MS: u64 = 60_000;

/// The protocol over which one node reaches another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Protocol {
    /// Calls, and gossip through a tunnel.
    Tcp,
    /// Gossip.
    Udp,
}

/// The last arrivals, by sender.
#[derive(Debug, Default)]
pub(super) struct Arrivals(BTreeMap<NodeId, LastArrivals>);

#[derive(Debug, Default)]
struct LastArrivals {
    udp: Option<NodeTime>,
    tunnel: Option<NodeTime>,
}

impl Arrivals {
    pub(super) fn record(&mut self, node: NodeId, protocol: Protocol, now: NodeTime) {
        let last = self.0.entry(node).or_default();
        match protocol {
            Protocol::Udp => last.udp = Some(now),
            Protocol::Tcp => last.tunnel = Some(now),
        }
    }

    /// The nodes whose gossip arrives only through a tunnel.
    pub(super) fn tunnelled(&self, now: NodeTime) -> Vec<NodeId> {
        let is_recent = |at: Option<NodeTime>| at.is_some_and(|at| now.since(at) < RECENT_MS);
        let tunnelled = self.0.iter().filter(|(_, last)| is_recent(last.tunnel) && !is_recent(last.udp));
        tunnelled.map(|(node, _)| *node).collect()
    }

    /// Whether a datagram of `node` has arrived over UDP at `since` or later.
    pub(super) fn has_udp_since(&self, node: NodeId, since: NodeTime) -> bool {
        self.0.get(&node).is_some_and(|last| last.udp >= Some(since))
    }

    pub(super) fn forget_silent(&mut self, now: NodeTime) {
        self.0.retain(|_, last| last.udp.max(last.tunnel).is_some_and(|at| now.since(at) < FORGET_MS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tunnel_is_used_only_while_it_works_and_udp_does_not() {
        let mut arrivals = Arrivals::default();
        for (at_ms, protocol, is_tunnelled, why) in [
            (0, Some(Protocol::Udp), false, "all is well"),
            (1_000, Some(Protocol::Tcp), false, "a probe arrives, but UDP works"),
            (2_500, Some(Protocol::Tcp), true, "UDP has stopped"),
            (2_600, Some(Protocol::Udp), false, "it is back"),
            (5_000, Some(Protocol::Tcp), true, "and gone again"),
            (7_000, None, false, "the node is down"),
        ] {
            if let Some(protocol) = protocol {
                arrivals.record(7, protocol, NodeTime(at_ms));
            }
            assert_eq!(arrivals.tunnelled(NodeTime(at_ms)) == [7], is_tunnelled, "{why}");
        }
        arrivals.forget_silent(NodeTime(65_000));
        assert!(arrivals.0.is_empty());
    }
}
