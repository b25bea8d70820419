//! Gossip: spreads node liveness and status. This information is only a hint and never authorizes anything. Mutual TLS
//! authenticates peers, and Raft decides what they may do.
//!
//! ```text
//!  announce_* ──▶ run ──▶ chitchat ──▶ codec ──▶ encrypt ──▶ UDP
//!  peers      ◀── run ◀── chitchat ◀── codec ◀── decrypt ◀── UDP      drops invalid and replayed datagrams
//! ```
//!
//! Limitations of chitchat 0.13:
//! - Its wire format is private, so messages pass through [`codec`]. It has no authentication, so encryption is added
//!   outside it.
//! - A message is one datagram of up to 65,507 bytes, with a digest of all nodes (about 20 bytes each, compressed) and
//!   as much node state as fits. This limits state to `MAX_STATE_BYTES` per node, and the cluster to a few thousand
//!   nodes. Encryption adds 65 bytes. They fit because chitchat budgets for its last block as if it were
//!   incompressible.
//! - It gossips with three nodes per round, so an update takes several rounds to spread. Urgent updates (serving state,
//!   backend health) are therefore sent to live nodes immediately.
//! - A node becomes visible after its third heartbeat, and the view changes at the end of a round. This takes about
//!   three rounds.
//! - It declares a node dead after a multiple of the mean heartbeat interval, which shrinks when many nodes relay
//!   heartbeats. [`run`] sets the window and the multiple so that this takes 1 to 2 seconds. Large clusters take
//!   longer: see `throttle`.
//! - After a restart, both generations of a node are live until the old one is declared dead. [`view`] picks the newer
//!   one. The generation is the wall-clock start time, so if the clock went backwards, the old generation hides the new
//!   one for those seconds.
//! - It remembers dead nodes for a day by default, which overflows the digest if nodes change often. Tollgate uses 15
//!   minutes.
//! - It stops permanently when its socket fails, so [`run`] restarts it.
//! - It resolves seed names once a minute. `Gossip::contact` reaches an address immediately.

mod codec;
mod crowd;
pub mod health;
mod limit;
pub mod open;
pub(crate) mod run;
pub mod seal;
pub(crate) mod socket;
pub mod view;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chitchat::transport::Transport;
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use health::Verdicts;
use open::Dropped;
use run::{Outlets, Runner};
use seal::Keyring;
use socket::{Sealed, Tally, unix_ms};
use view::{About, Duty, News, NodeId, TooMuch, View};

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
    pub about: About,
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
    NoAddress(SocketAddr),
    /// The node's information exceeds the size limit.
    #[error("{0}")]
    TooMuch(TooMuch),
}

/// A handle to a node's gossip task. Dropping it stops the task.
#[derive(Debug)]
pub struct Gossip {
    address: SocketAddr,
    outlets: Outlets,
    tally: Arc<Tally>,
    keys: watch::Sender<Keyring>,
    peers: watch::Receiver<View>,
    verdicts: watch::Receiver<Verdicts>,
    stop: watch::Sender<()>,
    task: JoinHandle<()>,
}

/// Binds the socket and starts gossiping.
pub async fn start(config: Config) -> Result<Gossip, StartError> {
    start_over(config, |sealed| Box::new(sealed)).await
}

/// Like `start`, but lets the caller wrap the encrypted transport.
async fn start_over(
    config: Config,
    carrier: impl FnOnce(Sealed) -> Box<dyn Transport>,
) -> Result<Gossip, StartError> {
    config.about.check().map_err(StartError::TooMuch)?;
    let failed = |error| StartError::Bind(config.listen, error);
    let outside = Arc::new(UdpSocket::bind(config.listen).await.map_err(failed)?);
    let bound = outside.local_addr().map_err(failed)?;
    let address = config.advertise.unwrap_or(bound);
    if address.ip().is_unspecified() {
        return Err(StartError::NoAddress(address));
    }

    let (keys, _) = watch::channel(config.keys.clone());
    let (news, _) = watch::channel(News::default());
    let (peers_tx, peers) = watch::channel(View::new());
    let (verdicts_tx, verdicts) = watch::channel(Verdicts::new());
    let (stop, stopped) = watch::channel(());
    let outlets = Outlets { news, applied: Arc::new(AtomicU64::new(0)), greetings: watch::Sender::default() };
    let throttle = Arc::default();
    let tally = Arc::new(Tally::default());
    let sealed = Sealed {
        outside,
        keys: keys.subscribe(),
        node: config.node,
        tally: Arc::clone(&tally),
        throttle: Arc::clone(&throttle),
    };
    let runner = Runner {
        transport: carrier(sealed),
        config,
        address,
        news: outlets.news.subscribe(),
        applied: Arc::clone(&outlets.applied),
        peers: peers_tx,
        verdicts: verdicts_tx,
        heard: health::Heard::default(),
        stopped,
        throttle,
        greetings: outlets.greetings.subscribe(),
    };
    let task = tokio::spawn(runner.run());
    Ok(Gossip { address, outlets, tally, keys, peers, verdicts, stop, task })
}

impl Gossip {
    /// The address at which peers reach this node.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The live nodes, including this one.
    pub fn peers(&self) -> watch::Receiver<View> {
        self.peers.clone()
    }

    /// Backends that other nodes report as unhealthy. Entries are removed when they expire.
    pub fn unhealthy(&self) -> watch::Receiver<Verdicts> {
        self.verdicts.clone()
    }

    /// Immediately announces that a backend should be avoided until `until`. Replaces any earlier report for it.
    pub fn say_unhealthy(&self, backend: &str, until: SystemTime) {
        let until = until.duration_since(UNIX_EPOCH).unwrap_or_default();
        let until_ms = u64::try_from(until.as_millis()).unwrap_or(u64::MAX);
        let now_ms = unix_ms();
        self.outlets.news.send_if_modified(|news| {
            news.unhealthy.retain(|_, until_ms| *until_ms > now_ms);
            news.unhealthy.insert(backend.to_owned(), until_ms) != Some(until_ms)
        });
    }

    /// Withdraws a report before it expires.
    pub fn say_healthy(&self, backend: &str) {
        self.outlets.news.send_if_modified(|news| news.unhealthy.remove(backend).is_some());
    }

    /// Immediately announces whether this node accepts requests.
    pub fn say_duty(&self, duty: Duty) {
        self.outlets.news.send_if_modified(|news| std::mem::replace(&mut news.duty, duty) != duty);
    }

    /// Immediately announces this node's regional groups, each with the term in which it leads the group, or 0.
    pub fn say_groups(&self, groups: &BTreeMap<u32, u64>) {
        self.outlets
            .news
            .send_if_modified(|news| std::mem::replace(&mut news.groups, groups.clone()) != *groups);
    }

    /// Gossips once with each of these addresses.
    pub fn greet(&self, addresses: Vec<SocketAddr>) {
        self.outlets.greetings.send_replace(addresses);
    }

    /// Total bytes sent.
    pub fn sent_bytes(&self) -> u64 {
        self.tally.sent_bytes.load(Ordering::Relaxed)
    }

    /// Sets the index of the last applied entry. This is cheap, because the value is published only once per round.
    pub fn say_applied(&self, index: u64) {
        self.outlets.applied.store(index, Ordering::Relaxed);
    }

    /// Switches to new keys. See [`Keyring`] for the order of steps that loses no datagrams.
    pub fn rotate(&self, keys: Keyring) {
        self.keys.send_replace(keys);
    }

    /// Total datagrams dropped, by reason.
    pub fn dropped(&self) -> Vec<(Dropped, u64)> {
        self.tally.dropped()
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
