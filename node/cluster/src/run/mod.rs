//! Assembles a cluster node from a data folder and a port. The node votes, replicates, gossips and admits joining
//! nodes.
//!
//! ```text
//!  settings ─▶ start: data folder, identity, log, Raft ─▶ Node ─▶ stop: transfer leadership, then shut down
//!                                                          ├─ maintenance  membership, peer addresses, certificate
//!                                                          └─ events       state changes, for the rest of the program
//! ```

mod format_upgrade;
mod inquiry;
mod keep;
mod reception;
mod recovery;
mod search;
mod settings;
mod start;
mod wallets;

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tollgate_ratelimit::ledger::command::NodeId;
use tollgate_ratelimit::ledger::regions::{Group, Phase};

pub use self::inquiry::{Heard, Inquiry, Knows};
pub use self::settings::{Door, NotReachable, Settings};
pub use self::start::StartError;
pub use self::wallets::Wallets;
pub use crate::consensus::{Changes, ConsensusError, Events, Metrics};

use self::format_upgrade::FormatUpgrade;
use self::keep::Controller;
use self::start::Started;
use crate::consensus::Consensus;
use crate::gossip::seal::{Key, Keyring};
use crate::gossip::view::{About, Duty};
use crate::gossip::{self, Gossip};
use crate::identity::home::Home;
use crate::identity::secret::Purpose;
use crate::identity::token::TokenHash;
use crate::identity::{ClusterId, NodeName};
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Member, Types};
use crate::regional::{self, Groups};
use crate::state::Proposal;
use crate::state::cluster::{Change, Setting};
use crate::state::nodes::Arrival;
use crate::transport::{Peers, Server};
use crate::wallet::{Batcher, NodeWallet};

/// Timeout of one attempt to write a startup proposal.
const ARRIVAL: Duration = Duration::from_secs(10);
/// Delay between two such attempts.
const ARRIVAL_PAUSE: Duration = Duration::from_secs(1);

/// A running node.
pub struct Node {
    home: Arc<Mutex<Home>>,
    member: Member,
    inquiry: Inquiry,
    gossip: Arc<Gossip>,
    server: Mutex<Option<Server>>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    groups: Arc<Groups>,
    world: Consensus,
}

impl Node {
    /// Starts the node stored in the data folder, or a new node if the folder is empty. Runs on the current runtime.
    pub async fn start(mut settings: Settings) -> Result<Self, StartError> {
        let listener = settings.door.listener.try_clone().and_then(TcpListener::from_std);
        let listener = listener.map_err(|error| StartError::Failed(error.to_string()))?;
        let started = start::start(&mut settings, listener).await?;
        let gossip = Arc::new(gossip(&settings, &started).await?);
        let Started { home, member, keys, world, inquiry, group_handlers, server } = started;
        let Consensus { peers, raft, forward, replica, events, .. } = &world;
        let groups = Groups::new(regional::Setup {
            data: settings.data.clone(),
            home: Arc::clone(&home),
            member: member.clone(),
            peers: peers.clone(),
            handlers: group_handlers,
            gossip: Arc::clone(&gossip),
            world: replica.clone(),
            to_world: forward.clone(),
        });
        let controller = Controller { raft: raft.clone(), replica: replica.clone(), view: gossip.peers() };
        let upgrade = FormatUpgrade {
            format: settings.max_format(),
            raft: raft.clone(),
            node: peers.here(),
            replica: replica.clone(),
            forward: forward.clone(),
            inquiry: inquiry.clone(),
        };
        let mut tasks = vec![
            tokio::spawn(upgrade.run()),
            tokio::spawn(controller.run()),
            tokio::spawn(Groups::keep(Arc::downgrade(&groups))),
            tokio::spawn(regional::founding::keep(raft.clone(), Arc::clone(&groups.setup))),
            tokio::spawn(search::keep(Arc::clone(&gossip), replica.clone(), settings.join.clone())),
            tokio::spawn(keep::follow_addresses(
                gossip.peers(),
                (replica.clone(), events.changes()),
                peers.clone(),
            )),
            tokio::spawn(keep::renew(Arc::clone(&home), replica.clone(), keys)),
            tokio::spawn(say_applied(raft.clone(), Arc::clone(&gossip))),
            tokio::spawn(rotate(replica.clone(), Arc::clone(&home), events.clone(), Arc::clone(&gossip))),
        ];
        let incarnation = home.lock().unwrap_or_else(PoisonError::into_inner).incarnation();
        let arrival = Arrival { node: peers.here(), incarnation, member: member.clone() };
        tasks.push(tokio::spawn(arrive(forward.clone(), arrival)));
        if let Some(voters) = settings.voters {
            tasks.push(tokio::spawn(want_voters(forward.clone(), replica.clone(), voters)));
        }
        Ok(Self {
            home,
            member,
            inquiry,
            gossip,
            server: Mutex::new(Some(server)),
            tasks: Mutex::new(tasks),
            groups,
            world,
        })
    }

    /// Opens a wallet that leases from the cluster's ledger, with its journal in `data`.
    pub async fn open_wallet(&self, data: &Path) -> io::Result<NodeWallet> {
        self.world.open_wallet(self.shared_home(), data).await
    }

    /// Returns this node's id.
    pub fn id(&self) -> u64 {
        self.world.peers.here()
    }

    /// Returns the node id together with the cluster id.
    pub fn name(&self) -> NodeName {
        self.home().name()
    }

    /// Returns this node's name, address, region and zone.
    pub const fn member(&self) -> &Member {
        &self.member
    }

    /// Locks and returns the identity stored in the data folder.
    pub fn home(&self) -> std::sync::MutexGuard<'_, Home> {
        self.home.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a shared handle to the node's identity.
    pub fn shared_home(&self) -> Arc<Mutex<Home>> {
        Arc::clone(&self.home)
    }

    /// Returns the connections to other nodes.
    pub const fn peers(&self) -> &Peers {
        &self.world.peers
    }

    /// Returns the Raft instance of the global group.
    pub const fn raft(&self) -> &Raft<Types, StateMachine> {
        &self.world.raft
    }

    /// Returns the handle for writes and linearizable reads through the leader.
    pub const fn forward(&self) -> &Forward {
        &self.world.forward
    }

    /// Returns this node's copy of the replicated state.
    pub const fn replica(&self) -> &Replica {
        &self.world.replica
    }

    /// Returns the publisher of state changes.
    pub const fn events(&self) -> &Events {
        &self.world.events
    }

    /// Returns the batcher, which serves wallets while this node is the leader.
    pub const fn batcher(&self) -> &Batcher {
        &self.world.batcher
    }

    /// Returns the handle for sending and serving queries between nodes.
    pub const fn inquiry(&self) -> &Inquiry {
        &self.inquiry
    }

    /// Returns the gossip handle.
    pub const fn gossip(&self) -> &Arc<Gossip> {
        &self.gossip
    }

    /// Returns the Raft metrics of the global group.
    pub fn metrics(&self) -> Metrics {
        self.world.metrics()
    }

    /// Returns the fatal error that stopped a Raft group on this node, if any. Only a restart clears it.
    pub fn failure(&self) -> Option<String> {
        self.world.failure().or_else(|| self.groups.failure())
    }

    /// Returns why this node cannot take part in a quorum, if it cannot. Uses local information only.
    pub fn cut_off(&self) -> Option<String> {
        let (heard, voters) = self.voters_heard();
        if 2 * heard <= voters {
            return Some(format!("no majority: {heard} of {voters} voters are reachable"));
        }
        let missing = self.world.abstention.lacks(&self.world.raft)?;
        Some(format!(
            "the Raft log has lost its last {missing} entries; if no other node has them, see `tollgate node recover`"
        ))
    }

    /// Returns the round-trip time to the farthest voter.
    pub fn round_trip(&self) -> Duration {
        self.world.peers.distances().farthest()
    }

    /// Returns the number of voters that gossip sees, including this node, and the total number of voters.
    fn voters_heard(&self) -> (usize, usize) {
        let voters: Vec<u64> = {
            let metrics = self.world.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().voter_ids().collect()
        };
        let seen = self.gossip.peers();
        let seen = seen.borrow();
        let heard = voters.iter().filter(|voter| **voter == self.id() || seen.contains_key(*voter)).count();
        (heard, voters.len())
    }

    /// Whether this node is a voter in the global group or, according to the global state, in a regional group.
    pub fn votes(&self) -> bool {
        let in_group =
            |group: &Group| group.phase != Phase::Lost && group.voters.contains(&NodeId(self.id()));
        self.metrics().membership_config.voter_ids().any(|voter| voter == self.id())
            || self.replica().look(|state| state.quota().groups().values().any(in_group))
    }

    /// Whether this node is the global leader.
    pub fn leads(&self) -> bool {
        self.world.leads()
    }

    /// Returns the current term if this node is the global leader.
    pub fn leads_in(&self) -> Option<u64> {
        self.world.raft.as_leader().ok().map(|leader| leader.term())
    }

    /// Shuts down gracefully. First transfers leadership if another voter is available.
    pub async fn stop(&self) {
        self.gossip.say_duty(Duty::Draining);
        self.groups.hand_over().await;
        self.hand_over().await;
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        tasks.iter().for_each(JoinHandle::abort);
        for task in tasks {
            let _it_was_aborted = task.await;
        }
        self.groups.stop().await;
        self.world.stop().await;
        let server = self.server.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(server) = server {
            server.stop().await;
        }
    }

    /// If this node is the leader, transfers leadership to the voter with the most up-to-date log.
    pub async fn hand_over(&self) {
        self.world.hand_over().await;
    }
}

async fn gossip(settings: &Settings, started: &Started) -> Result<Gossip, StartError> {
    let name = started.home.lock().unwrap_or_else(PoisonError::into_inner).name();
    // The seeds also include the members' last known addresses.
    let mut seeds = settings.join.clone();
    let known = started.world.replica.position().1;
    seeds.extend(known.membership().nodes().map(|(_, member)| member.address.clone()));
    seeds.retain(|seed| *seed != started.member.address);
    let advertise = settings.door.advertise.as_deref().map(resolve).transpose()?;
    let config = gossip::Config {
        cluster: name.cluster.to_string(),
        node: name.node,
        listen: settings.door.listen,
        advertise,
        seeds,
        keys: keyring(&started.world.replica, &started.home),
        about: About {
            member: started.member.clone(),
            admin: settings.admin.clone(),
            version: settings.version.clone(),
            stays_learner: settings.stays_learner,
            wants_no_group: settings.wants_no_group,
        },
        interval: gossip::Config::INTERVAL,
    };
    gossip::start(config).await.map_err(StartError::Gossip)
}

fn resolve(advertise: &str) -> Result<SocketAddr, StartError> {
    let failed = |why: String| StartError::Failed(format!("--advertise {advertise}: {why}"));
    let mut found = advertise.to_socket_addrs().map_err(|error| failed(error.to_string()))?;
    found.next().ok_or_else(|| failed("the name resolves to no address".to_owned()))
}

/// Returns the active gossip keys from the replicated state; the newest one is used for sending. If none is stored,
/// uses the initial key derived from the cluster secret.
fn keyring(replica: &Replica, home: &Mutex<Home>) -> Keyring {
    let (name, secret) = {
        let home = home.lock().unwrap_or_else(PoisonError::into_inner);
        (home.name(), home.secret().clone())
    };
    let sealed = replica
        .look(|state| state.cluster().map(|cluster| cluster.secrets.gossip_keys.clone()).unwrap_or_default());
    let mut keys: Vec<Key> = Vec::new();
    for one in &sealed {
        match secret.open(name.cluster, Purpose::GossipKeys, &one.0) {
            Ok(bytes) => keys.extend(derived(&bytes, name.cluster)),
            Err(why) => tracing::error!("cannot decrypt a stored gossip key: {why}"),
        }
    }
    let first = secret.key(name.cluster, Purpose::GossipKeys);
    let send = keys.pop().or_else(|| derived(&first, name.cluster)).expect("32 bytes are enough for a key");
    Keyring { send, also: keys.pop() }
}

fn derived(secret: &[u8], cluster: ClusterId) -> Option<Key> {
    Key::derive(secret, &cluster.to_string())
        .inspect_err(|short| tracing::error!("a gossip key is too short: {} bytes", short.len))
        .ok()
}

async fn rotate(replica: Replica, home: Arc<Mutex<Home>>, events: Events, gossip: Arc<Gossip>) {
    let mut changes = events.changes();
    let mut seen = changes.borrow_and_update().cluster;
    while changes.changed().await.is_ok() {
        let now = changes.borrow_and_update().cluster;
        if now != seen {
            seen = now;
            gossip.rotate(keyring(&replica, &home));
            let token = replica.look(|state| state.cluster().and_then(|cluster| cluster.secrets.join_token));
            let home = home.lock().unwrap_or_else(PoisonError::into_inner);
            if let Err(why) = home.drop_old_token(token.map(TokenHash)) {
                tracing::warn!(%why, "cannot remove the obsolete join token from the data folder");
            }
        }
    }
}

async fn say_applied(raft: Raft<Types, StateMachine>, gossip: Arc<Gossip>) {
    let mut beat = tokio::time::interval(gossip::Config::INTERVAL);
    loop {
        beat.tick().await;
        let applied = raft.metrics().borrow_watched().last_applied.as_ref().map_or(0, |at| at.index);
        gossip.say_applied(applied);
    }
}

/// Records this node's start and current address in the cluster. Retries until a leader accepts it.
async fn arrive(forward: Forward, arrival: Arrival) {
    loop {
        match forward.write_again(Proposal::Arrive(Box::new(arrival.clone())), ARRIVAL).await {
            Ok(written) => return tracing::debug!("registered this node's start: {:?}", written.applied),
            Err(error) => tracing::info!("cannot register this node's start yet: {error}"),
        }
        sleep(ARRIVAL_PAUSE).await;
    }
}

/// Sets the desired number of voters if it differs. Retries until the change is applied.
async fn want_voters(forward: Forward, replica: Replica, voters: u8) {
    loop {
        let known = replica.look(|state| state.cluster().map(|cluster| (cluster.revision, cluster.voters)));
        if let Some((expects, now)) = known {
            if now == voters {
                return;
            }
            let change = Change { expects, setting: Setting::Voters(voters) };
            if let Err(error) = forward.write(Proposal::Change(Box::new(change)), ARRIVAL).await {
                tracing::info!("cannot change the desired number of voters yet: {error}");
            }
        }
        sleep(ARRIVAL_PAUSE).await;
    }
}
