//! Gossip: spreads node liveness and status. This information is only a hint and never authorizes anything. Mutual TLS
//! authenticates peers, and Raft decides what they may do.
//!
//! ```text
//!  announce_* ──▶ run ──▶ chitchat ──▶ codec ──▶ encrypt ──▶ UDP
//!  peers      ◀── run ◀── chitchat ◀── codec ◀── decrypt ◀── UDP      drops invalid and replayed datagrams
//! ```
//!
//! Where UDP does not get through, the same datagrams go through [`tunnels`] over TCP.
//!
//! The protocol comes from the `chitchat` crate. In each *round*, a node sends a few peers a *digest*, which lists the
//! version of every node's state that it has, and they exchange what is newer. Each start of a node is a new
//! *generation* of it.
//!
//! Limitations of chitchat 0.13:
//! - Its wire format is private, so messages pass through [`codec`]. It has no authentication, so encryption is added
//!   outside it.
//! - A message is one datagram of up to 65,507 bytes, with a digest of all nodes (about 20 bytes each, compressed) and
//!   as much node state as fits. This limits state to `MAX_STATE_BYTES` per node, and the cluster to a few thousand
//!   nodes. Encryption adds 65 bytes. There is room for them, because chitchat counts the uncompressed size of a
//!   message's last block against the limit, and then compresses it.
//! - It gossips with three nodes per round, so an update takes several rounds to spread. Urgent updates (serving state,
//!   backend health) are therefore sent to live nodes immediately.
//! - A node becomes visible after its third heartbeat, and the view changes at the end of a round. This takes about
//!   three rounds.
//! - It declares a node dead after a multiple of the mean heartbeat interval, which shrinks when many nodes relay
//!   heartbeats. [`run`] sets the sampling window and the multiple so that detection takes 1 to 2 seconds. Large
//!   clusters take longer: see `throttle`.
//! - After a restart, both generations of a node are live until the old one is declared dead. [`view`] picks the newer
//!   one. The generation is the wall-clock start time, so if the clock went backwards, the old generation hides the new
//!   one for those seconds.
//! - It remembers dead nodes for a day by default, which overflows the digest if nodes change often. Tollgate uses 15
//!   minutes.
//! - It stops permanently when its socket fails, so [`run`] restarts it.
//! - It resolves seed names once a minute. `Gossip::contact` reaches an address immediately.

mod arrivals;
mod codec;
pub mod decrypt;
pub mod encrypt;
mod limit;
pub(crate) mod run;
pub(crate) mod socket;
mod throttle;
pub(crate) mod tunnels;
pub mod view;

use std::collections::BTreeMap;
use std::io;
use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chitchat::transport::Transport;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tollgate_ratelimit::time::NodeTime;

use crate::clock;
pub use arrivals::Protocol;
use decrypt::DropReason;
use encrypt::Keyring;
use run::Runner;
use socket::{EncryptedTransport, SocketStats};
use tunnels::Tunnels;
use view::{InfoTooLarge, NodeId, NodeInfo, NodeStatus, ServingState, View};

/// The calls of `Gossip::contact` that may wait for the gossip task. Further ones are dropped, like datagrams.
const MAX_QUEUED_CONTACTS: usize = 8;

/// The gossip configuration of one node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster ID. It is only a label: the key is what isolates clusters.
    pub cluster: String,
    /// This node's Raft ID.
    pub node: NodeId,
    /// The UDP address to bind.
    pub listen: SocketAddr,
    /// The address that peers use, if it differs from `listen`.
    pub advertise: Option<SocketAddr>,
    /// Initial peers, as `host:port`. Names are resolved periodically.
    pub seeds: Vec<String>,
    /// The cluster's gossip keys.
    pub keys: Keyring,
    /// Static information about this node.
    pub info: NodeInfo,
    /// The duration of a gossip round.
    pub interval: Duration,
}

impl Config {
    /// Four rounds per second: updates spread in half a second, and failures are detected in about two.
    pub const INTERVAL: Duration = Duration::from_millis(250);
}

/// An error from starting gossip.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address could not be bound.
    #[error("gossip cannot bind {0}/UDP: {1}")]
    Bind(SocketAddr, io::Error),
    /// The address is a wildcard, so peers cannot use it.
    #[error("gossip listens on the wildcard address {0}: advertise an address that peers can reach")]
    WildcardAddress(SocketAddr),
    /// The node's information exceeds the size limit.
    #[error("{0}")]
    InfoTooLarge(InfoTooLarge),
}

/// A handle to a node's gossip task. Dropping it stops the task.
#[derive(Debug)]
pub struct Gossip {
    address: watch::Sender<SocketAddr>,
    /// What this node announces about itself.
    local_status: watch::Sender<NodeStatus>,
    /// The index of the last Raft entry that this node has applied.
    applied: Arc<AtomicU64>,
    /// The addresses passed to `contact`.
    contacts: mpsc::Sender<Vec<SocketAddr>>,
    stats: Arc<SocketStats>,
    keys: watch::Sender<Keyring>,
    peers: watch::Receiver<View>,
    stop: watch::Sender<()>,
    task: JoinHandle<()>,
}

/// Binds the socket and starts gossiping.
pub async fn start(config: Config) -> Result<Gossip, StartError> {
    start_with_transport(config, |transport| Box::new(transport)).await
}

/// Like `start`, on a nonblocking socket that is already bound to `config.listen`, and with tunnels.
pub(crate) fn start_on(
    config: Config,
    socket: &std::net::UdpSocket,
    tunnels: Tunnels,
) -> Result<Gossip, StartError> {
    let udp = socket.try_clone().and_then(UdpSocket::from_std);
    start_bound(config, udp, |transport| Box::new(EncryptedTransport { tunnels: Some(tunnels), ..transport }))
}

/// Like `start`, but lets tests wrap the encrypted transport.
async fn start_with_transport(
    config: Config,
    wrap: impl FnOnce(EncryptedTransport) -> Box<dyn Transport>,
) -> Result<Gossip, StartError> {
    let udp = UdpSocket::bind(config.listen).await;
    start_bound(config, udp, wrap)
}

/// Spawns the gossip task. `udp` is the result of binding the socket, so that all callers report its error alike.
fn start_bound(
    config: Config,
    udp: io::Result<UdpSocket>,
    wrap: impl FnOnce(EncryptedTransport) -> Box<dyn Transport>,
) -> Result<Gossip, StartError> {
    config.info.check().map_err(StartError::InfoTooLarge)?;
    let bind_error = |error| StartError::Bind(config.listen, error);
    let udp = Arc::new(udp.map_err(bind_error)?);
    let bound = udp.local_addr().map_err(bind_error)?;
    let address = config.advertise.unwrap_or(bound);
    if address.ip().is_unspecified() {
        return Err(StartError::WildcardAddress(address));
    }

    // Where the first receiver is discarded, the task gets its own from `subscribe` below.
    let (keys, _) = watch::channel(config.keys.clone());
    let (local_status, _) = watch::channel(NodeStatus::default());
    let (peers_tx, peers) = watch::channel(View::new());
    let (stop, stopped) = watch::channel(());
    let (address, _) = watch::channel(address);
    let (contacts, contacts_rx) = mpsc::channel(MAX_QUEUED_CONTACTS);
    let applied = Arc::new(AtomicU64::new(0));
    let throttle = Arc::default();
    let stats = Arc::new(SocketStats::default());
    let transport = EncryptedTransport {
        udp,
        tunnels: None,
        keys: keys.subscribe(),
        node: config.node,
        stats: Arc::clone(&stats),
        throttle: Arc::clone(&throttle),
    };
    let runner = Runner {
        transport: wrap(transport),
        config,
        address: address.subscribe(),
        stats: Arc::clone(&stats),
        status: local_status.subscribe(),
        applied: Arc::clone(&applied),
        peers: peers_tx,
        stopped,
        throttle,
        contacts: contacts_rx,
    };
    let task = crate::critical::spawn("gossip", runner.run());
    Ok(Gossip { address, local_status, applied, contacts, stats, keys, peers, stop, task })
}

impl Gossip {
    /// The address at which peers reach this node.
    pub fn address(&self) -> SocketAddr {
        *self.address.borrow()
    }

    /// Makes peers use another address for this node.
    pub(crate) fn move_to(&self, address: SocketAddr) {
        self.address.send_replace(address);
    }

    /// The live nodes, including this one.
    pub fn peers(&self) -> watch::Receiver<View> {
        self.peers.clone()
    }

    /// Immediately announces what this node has found about the health of backends. A text of more than
    /// [`view::MAX_FINDINGS_BYTES`] is not sent.
    pub fn announce_findings(&self, findings: &str) {
        self.local_status.send_if_modified(|status| {
            let previous = mem::replace(&mut status.findings, findings.to_owned());
            previous != findings
        });
    }

    /// Announces this node's demand for small limits in the next round.
    pub(crate) fn announce_demand(&self, demand: String) {
        self.local_status.send_if_modified(|status| {
            status.demand = demand;
            false // Not urgent.
        });
    }

    /// Immediately announces whether this node accepts requests.
    pub fn announce_serving_state(&self, state: ServingState) {
        self.local_status.send_if_modified(|status| {
            let previous = mem::replace(&mut status.serving_state, state);
            previous != state
        });
    }

    /// Immediately announces this node's regional groups. The map's key is the group's number. Its value is the Raft
    /// term in which this node leads the group, or 0 if it is not the leader.
    pub fn announce_groups(&self, groups: &BTreeMap<u32, u64>) {
        self.local_status.send_if_modified(|status| {
            let previous = mem::replace(&mut status.groups, groups.clone());
            previous != *groups
        });
    }

    /// Immediately announces whether the leader fails to call this node.
    pub(crate) fn announce_unreachable(&self, is_unreachable: bool) {
        self.local_status.send_if_modified(|status| {
            let previous = mem::replace(&mut status.is_unreachable, is_unreachable);
            previous != is_unreachable
        });
    }

    /// The nodes whose gossip arrives only through a tunnel.
    pub(crate) fn tunnelled(&self) -> Vec<NodeId> {
        self.stats.arrivals.lock().tunnelled(clock::now())
    }

    /// Whether a datagram of `node` has arrived over UDP at `since` or later.
    pub(crate) fn has_udp_since(&self, node: NodeId, since: NodeTime) -> bool {
        self.stats.arrivals.lock().has_udp_since(node, since)
    }

    /// Gossips once with each of these addresses.
    pub fn contact(&self, addresses: Vec<SocketAddr>) {
        let _may_be_lost = self.contacts.try_send(addresses);
    }

    /// Total bytes sent.
    pub fn sent_bytes(&self) -> u64 {
        self.stats.sent_bytes.load(Ordering::Relaxed)
    }

    /// Sets the index of the last applied entry. This is cheap, because the value is published only once per round.
    pub fn set_applied_index(&self, index: u64) {
        self.applied.store(index, Ordering::Relaxed);
    }

    /// Switches to new keys. See [`Keyring`] for the order of steps that loses no datagrams.
    pub fn rotate(&self, keys: Keyring) {
        self.keys.send_replace(keys);
    }

    /// Total datagrams dropped, by reason.
    pub fn dropped(&self) -> Vec<(DropReason, u64)> {
        self.stats.dropped()
    }

    /// Stops gossip and waits until the socket is closed.
    pub async fn stop(mut self) {
        self.stop.send_replace(());
        // This fails only if the task panicked, which has already been logged.
        let _ended = (&mut self.task).await;
    }
}

impl Drop for Gossip {
    fn drop(&mut self) {
        self.task.abort();
    }
}
