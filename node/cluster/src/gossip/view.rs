//! The state that each node gossips, and its encoding as chitchat keys. It is only a hint: mutual TLS authenticates
//! nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use chitchat::{ChitchatId, NodeState};
use tollgate_ratelimit::home::MAX_ANNOUNCEMENT_BYTES;

use crate::state::nodes::Member;

/// A node's Raft ID.
pub type NodeId = u64;

/// The live nodes, including this one.
pub type View = BTreeMap<NodeId, Peer>;

/// The maximum total size of one node's keys and values. A chitchat datagram may carry those of every node.
pub const MAX_STATE_BYTES: usize = 1_024 + MAX_DEMAND_BYTES;
/// The part of `MAX_STATE_BYTES` that is for the demand for small limits.
const MAX_DEMAND_BYTES: usize = DEMAND.len() + MAX_ANNOUNCEMENT_BYTES;
/// The part that is for backend health.
const MAX_HEALTH_BYTES: usize = 448;
/// The max size of a node's findings about backends.
pub const MAX_FINDINGS_BYTES: usize = MAX_HEALTH_BYTES - FINDINGS.len();
/// The part that is for the serving state, the applied index and groups.
const MAX_STATUS_BYTES: usize = 64;
/// The rest is for static information.
const MAX_INFO_BYTES: usize = MAX_STATE_BYTES - MAX_DEMAND_BYTES - MAX_HEALTH_BYTES - MAX_STATUS_BYTES;

// The chitchat keys. One that ends in a slash is a prefix, followed by a group's number.
const NAME: &str = "name";
const RPC: &str = "rpc";
const ADMIN: &str = "admin";
const REGION: &str = "region";
const ZONE: &str = "zone";
const VERSION: &str = "version";
const LEARNER: &str = "learner";
/// The value of the `learner` key on a permanent learner. It is empty on other nodes.
const PERMANENT: &str = "stays";
/// The key of the node's `ServingState`.
const SERVING_STATE: &str = "duty";
const APPLIED: &str = "applied";
const FINDINGS: &str = "findings";
const DEMAND: &str = "demand";
const GROUP: &str = "group/";
const NO_GROUP: &str = "no-group";
/// This key is present while the node is unreachable.
const UNREACHABLE: &str = "no-calls";

/// Information that does not change while a node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeInfo {
    /// The node's entry in the Raft membership.
    pub member: Member,
    /// The admin API address as `host:port`, or empty.
    pub admin: String,
    /// The Tollgate version.
    pub version: String,
    /// Whether the node serves traffic but must never vote.
    pub stays_learner: bool,
    /// Whether the node disables the regional group of its region.
    pub wants_no_group: bool,
}

/// Whether a node accepts new requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServingState {
    /// The node accepts requests.
    #[default]
    Serving,
    /// The node is finishing in-flight requests and will then stop.
    Draining,
    /// The node is draining and will not return, so it should be removed from the membership.
    Leaving,
}

/// State that changes while a node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// Whether the node accepts new requests.
    pub serving_state: ServingState,
    /// What the node has found about the health of backends. Gossip does not interpret it.
    pub findings: String,
    /// The node's demand for small limits. Gossip does not interpret it.
    pub demand: String,
    /// The node's regional groups, each with the term in which the node leads it, or 0.
    pub groups: BTreeMap<u32, u64>,
    /// Whether the node gets no log entries, because the leader cannot call it.
    pub is_unreachable: bool,
}

/// A live node, as it describes itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Static information.
    pub info: NodeInfo,
    /// The current status.
    pub status: NodeStatus,
    /// The index of the last log entry that the node applied.
    pub applied: u64,
    /// The node's start time. After a restart, only the highest generation counts.
    pub generation: u64,
    /// The node's gossip address.
    pub gossip: SocketAddr,
}

/// A node's static information exceeds the gossip size limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("name, addresses, region, zone and version total {len} bytes; the gossip limit is {MAX_INFO_BYTES}")]
pub struct InfoTooLarge {
    /// The total size of the name, addresses, region, zone and version, including their keys.
    pub len: usize,
}

impl NodeInfo {
    /// Enforces the size limit, because this information takes space in the datagrams of all nodes.
    pub(super) fn check(&self) -> Result<(), InfoTooLarge> {
        let len = self.entries().iter().map(|(key, value)| key.len() + value.len()).sum();
        if len <= MAX_INFO_BYTES { Ok(()) } else { Err(InfoTooLarge { len }) }
    }

    fn entries(&self) -> [(&'static str, &str); 7] {
        [
            (NAME, &self.member.name),
            (RPC, &self.member.address),
            (ADMIN, &self.admin),
            (REGION, &self.member.region),
            (ZONE, &self.member.zone),
            (VERSION, &self.version),
            (LEARNER, if self.stays_learner { PERMANENT } else { "" }),
        ]
    }
}

/// Encodes the keys and values that a node publishes.
pub(super) fn encode_state(info: &NodeInfo, status: &NodeStatus, applied: u64) -> BTreeMap<String, String> {
    let mut entries: BTreeMap<String, String> =
        info.entries().into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    entries.insert(SERVING_STATE.to_owned(), status.serving_state.name().to_owned());
    entries.insert(APPLIED.to_owned(), applied.to_string());
    if info.wants_no_group {
        entries.insert(NO_GROUP.to_owned(), String::new());
    }
    if status.is_unreachable {
        entries.insert(UNREACHABLE.to_owned(), String::new());
    }
    entries.extend(status.groups.iter().map(|(group, term)| (format!("{GROUP}{group}"), term.to_string())));
    if status.findings.len() <= MAX_FINDINGS_BYTES {
        entries.insert(FINDINGS.to_owned(), status.findings.clone());
    }
    if !status.demand.is_empty() {
        entries.insert(DEMAND.to_owned(), status.demand.clone());
    }
    entries
}

/// Builds the view of live nodes. Uses only the newest generation of each node, and skips nodes with incomplete state.
pub(super) fn build_view<'a>(live: impl IntoIterator<Item = (&'a ChitchatId, &'a NodeState)>) -> View {
    let mut view = View::new();
    for (id, state) in live {
        if let Some((node, peer)) = decode_peer(id, state)
            && view.get(&node).is_none_or(|known| peer.generation > known.generation)
        {
            view.insert(node, peer);
        }
    }
    view
}

fn decode_peer(id: &ChitchatId, state: &NodeState) -> Option<(NodeId, Peer)> {
    let node = id.node_id.parse().ok()?;
    let text = |key| state.get(key).map(str::to_owned);
    let member = Member { name: text(NAME)?, address: text(RPC)?, region: text(REGION)?, zone: text(ZONE)? };
    let stays_learner = state.get(LEARNER)? == PERMANENT;
    let info = NodeInfo {
        member,
        admin: text(ADMIN)?,
        version: text(VERSION)?,
        stays_learner,
        wants_no_group: state.get(NO_GROUP).is_some(),
    };
    let serving_state = ServingState::from_name(state.get(SERVING_STATE)?)?;
    let findings = state.get(FINDINGS).unwrap_or_default().to_owned();
    let demand = state.get(DEMAND).unwrap_or_default().to_owned();
    let groups = decode_numbers(state, GROUP);
    let is_unreachable = state.get(UNREACHABLE).is_some();
    let status = NodeStatus { serving_state, findings, demand, groups, is_unreachable };
    let applied = state.get(APPLIED)?.parse().ok()?;
    let peer = Peer { info, status, applied, generation: id.generation_id, gossip: id.gossip_advertise_addr };
    Some((node, peer))
}

/// Decodes the numbers whose keys start with `prefix`, by the rest of the key. Skips malformed entries.
fn decode_numbers<K: Ord + std::str::FromStr>(state: &NodeState, prefix: &str) -> BTreeMap<K, u64> {
    state
        .iter_prefix(prefix)
        .filter_map(|(key, entry)| {
            let name = key.strip_prefix(prefix)?.parse().ok()?;
            let number = entry.value.parse().ok()?;
            Some((name, number))
        })
        .collect()
}

impl ServingState {
    /// The name used in gossip and shown to operators.
    pub fn name(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Draining => "draining",
            Self::Leaving => "leaving",
        }
    }

    fn from_name(name: &str) -> Option<Self> {
        [Self::Serving, Self::Draining, Self::Leaving].into_iter().find(|state| state.name() == name)
    }
}

#[cfg(test)]
#[path = "view_test.rs"]
mod tests;
