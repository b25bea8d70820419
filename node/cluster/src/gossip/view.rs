//! The state that each node gossips, and its encoding as chitchat keys. It is only a hint: mutual TLS authenticates
//! nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use chitchat::{ChitchatId, NodeState};

use crate::state::nodes::Member;

/// A node's Raft ID.
pub type NodeId = u64;

/// The live nodes, including this one.
pub type View = BTreeMap<NodeId, Peer>;

/// The maximum total size of one node's keys and values. A chitchat datagram may carry those of every node.
pub const SAID_MOST: usize = 1_024;
/// The share for backend health.
const HEALTH_MOST: usize = 448;
/// The share for the serving state, the applied index and groups.
const STATE_MOST: usize = 64;
/// The rest is for static information.
const ABOUT_MOST: usize = SAID_MOST - HEALTH_MOST - STATE_MOST;

const NAME: &str = "name";
const RPC: &str = "rpc";
const ADMIN: &str = "admin";
const REGION: &str = "region";
const ZONE: &str = "zone";
const VERSION: &str = "version";
const LEARNER: &str = "learner";
/// The value of the `learner` key on a permanent learner. It is empty on other nodes.
const STAYS: &str = "stays";
const DUTY: &str = "duty";
const APPLIED: &str = "applied";
const HEALTH: &str = "health/";
const GROUP: &str = "group/";
const NO_GROUP: &str = "no-group";

/// Information that does not change while a node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct About {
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
pub enum Duty {
    /// The node accepts requests.
    #[default]
    Serving,
    /// The node is finishing in-flight requests and will then stop.
    Draining,
    /// The node is draining and will not return, so it should be removed from the membership.
    Leaving,
}

/// State that changes while a node runs, and is announced immediately.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct News {
    /// Whether the node accepts new requests.
    pub duty: Duty,
    /// Backends whose circuit breaker is open, and until when, in Unix milliseconds.
    pub unhealthy: BTreeMap<String, u64>,
    /// The node's regional groups, each with the term in which the node leads it, or 0.
    pub groups: BTreeMap<u32, u64>,
}

/// A live node, as it describes itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Static information.
    pub about: About,
    /// The current status.
    pub news: News,
    /// The index of the last log entry that the node applied.
    pub applied: u64,
    /// The node's start time. After a restart, only the highest generation counts.
    pub generation: u64,
    /// The node's gossip address.
    pub gossip: SocketAddr,
}

/// A node's static information exceeds the gossip size limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("name, addresses, region, zone and version total {len} bytes; the gossip limit is {ABOUT_MOST}")]
pub struct TooMuch {
    /// The total size of the name, addresses, region, zone and version, including their keys.
    pub len: usize,
}

impl About {
    /// Enforces the size limit, because this information takes space in the datagrams of all nodes.
    pub(super) fn check(&self) -> Result<(), TooMuch> {
        let len = self.entries().iter().map(|(key, value)| key.len() + value.len()).sum();
        if len <= ABOUT_MOST { Ok(()) } else { Err(TooMuch { len }) }
    }

    fn entries(&self) -> [(&'static str, &str); 7] {
        [
            (NAME, &self.member.name),
            (RPC, &self.member.address),
            (ADMIN, &self.admin),
            (REGION, &self.member.region),
            (ZONE, &self.member.zone),
            (VERSION, &self.version),
            (LEARNER, if self.stays_learner { STAYS } else { "" }),
        ]
    }
}

/// Encodes the keys and values that a node publishes.
pub(super) fn say(about: &About, news: &News, applied: u64) -> BTreeMap<String, String> {
    let mut said: BTreeMap<String, String> =
        about.entries().into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    said.insert(DUTY.to_owned(), news.duty.name().to_owned());
    said.insert(APPLIED.to_owned(), applied.to_string());
    said.extend(about.wants_no_group.then(|| (NO_GROUP.to_owned(), String::new())));
    said.extend(news.groups.iter().map(|(group, term)| (format!("{GROUP}{group}"), term.to_string())));
    said.extend(say_health(&news.unhealthy));
    said
}

/// Encodes as many reports as fit, latest expiry first. Other nodes detect the remaining failures themselves.
fn say_health(unhealthy: &BTreeMap<String, u64>) -> Vec<(String, String)> {
    let mut by_end: Vec<_> = unhealthy.iter().collect();
    by_end.sort_by_key(|(_, until_ms)| std::cmp::Reverse(**until_ms));
    let mut room = HEALTH_MOST;
    let mut said = Vec::new();
    for (backend, until_ms) in by_end {
        let (key, value) = (format!("{HEALTH}{backend}"), until_ms.to_string());
        if let Some(rest) = room.checked_sub(key.len() + value.len()) {
            room = rest;
            said.push((key, value));
        }
    }
    said
}

/// Builds the view of live nodes. Uses only the newest generation of each node, and skips nodes with incomplete state.
pub(super) fn view<'a>(live: impl IntoIterator<Item = (&'a ChitchatId, &'a NodeState)>) -> View {
    let mut view = View::new();
    for (id, state) in live {
        if let Some((node, peer)) = peer(id, state) {
            view.entry(node).and_modify(|known| known.supersede(&peer)).or_insert(peer);
        }
    }
    view
}

fn peer(id: &ChitchatId, state: &NodeState) -> Option<(NodeId, Peer)> {
    let node = id.node_id.parse().ok()?;
    let text = |key| state.get(key).map(str::to_owned);
    let member = Member { name: text(NAME)?, address: text(RPC)?, region: text(REGION)?, zone: text(ZONE)? };
    let stays_learner = state.get(LEARNER)? == STAYS;
    let about = About {
        member,
        admin: text(ADMIN)?,
        version: text(VERSION)?,
        stays_learner,
        wants_no_group: state.get(NO_GROUP).is_some(),
    };
    let unhealthy = numbers(state, HEALTH);
    let news = News { duty: Duty::from_name(state.get(DUTY)?)?, unhealthy, groups: numbers(state, GROUP) };
    let applied = state.get(APPLIED)?.parse().ok()?;
    Some((
        node,
        Peer { about, news, applied, generation: id.generation_id, gossip: id.gossip_advertise_addr },
    ))
}

fn numbers<K: Ord + std::str::FromStr>(state: &NodeState, prefix: &str) -> BTreeMap<K, u64> {
    let all = state.iter_prefix(prefix);
    all.filter_map(|(key, said)| Some((key.strip_prefix(prefix)?.parse().ok()?, said.value.parse().ok()?)))
        .collect()
}

impl Peer {
    fn supersede(&mut self, other: &Self) {
        if other.generation > self.generation {
            *self = other.clone();
        }
    }
}

impl Duty {
    /// The name used in gossip and shown to operators.
    pub fn name(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Draining => "draining",
            Self::Leaving => "leaving",
        }
    }

    fn from_name(name: &str) -> Option<Self> {
        [Self::Serving, Self::Draining, Self::Leaving].into_iter().find(|duty| duty.name() == name)
    }
}

#[cfg(test)]
#[path = "view_test.rs"]
mod tests;
