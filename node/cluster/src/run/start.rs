//! Starts a node from its data directory: restarts an existing member, bootstraps a new cluster, or joins one.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use super::credentials;
use super::fail_open::FailOpen;
use super::homes::CountService;
use super::join_hooks::join_hooks;
use super::peer_query::PeerQuery;
use super::salvage;
use super::settings::{MissingAdvertiseAddress, Settings};
use crate::backup::prepare_first_start;
use crate::consensus::{Consensus, ConsensusError};
use crate::gossip::tunnels::Tunnels;
use crate::identity::directory::{Directory, DirectoryError};
use crate::identity::node_identity::{NodeIdentity, OpenedDirectory};
use crate::identity::{Admitted, JoiningNode};
use crate::keyring::Keyring;
use crate::planted;
use crate::raft::types::Member;
use crate::state::cluster::{Bootstrap, FORMAT};
use crate::state::nodes::FIRST_NODE;
use crate::state::{Applied, Proposal};
use crate::transport::handlers::GroupHandlers;
use crate::transport::join::{JoinError, join};
use crate::transport::{Credentials, Handlers, Keys, Peers, Server, Setup, peer_relay};
use crate::wallet::SalvageError;

/// Timeout for writing a new cluster's first entries, which needs disk syncs but no network.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay between two rounds of join attempts.
const JOIN_RETRY_DELAY: Duration = Duration::from_millis(500);

/// A node whose Raft instance and server are running.
pub(super) struct Started {
    pub(super) identity: Arc<Mutex<NodeIdentity>>,
    pub(super) keyring: Keyring,
    pub(super) member: Member,
    /// The node's TLS configurations.
    pub(super) keys: Keys,
    /// The cluster-wide Raft group, as opposed to a regional one.
    pub(super) global: Consensus,
    pub(super) peer_query: PeerQuery,
    pub(super) count_service: CountService,
    pub(super) tunnels: Tunnels,
    pub(super) fail_open: Arc<FailOpen>,
    /// The table to which regional groups add their RPC handlers later.
    pub(super) group_handlers: GroupHandlers,
    pub(super) server: Server,
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error("{0}")]
    Directory(DirectoryError),
    /// The global Raft group did not start.
    #[error("{0}")]
    Consensus(ConsensusError),
    /// The node's Raft data is lost, and its journal has usage that the cluster lacks.
    #[error(
        "this node's Raft log is unusable, and its journal could not be reported: {cause}. Keep the data folder, and \
        start the node again when the cluster has a leader. To give up that usage instead: {error}"
    )]
    Unreported {
        /// Why the journal was not reported.
        cause: SalvageError,
        /// What is wrong with the Raft data.
        error: ConsensusError,
    },
    /// Joining the cluster failed.
    #[error("{0}")]
    Join(JoinError),
    /// `--join` was given without a join token.
    #[error(
        "--join needs the cluster's join token: set TOLLGATE_JOIN_TOKEN or pass --join-token-file (the \
        cluster's first node wrote it to join-token in its data folder, and `tollgate rotate join-token` prints \
        a new one)"
    )]
    NoToken,
    /// The listen address cannot be advertised to peers.
    #[error("{0}")]
    MissingAdvertiseAddress(MissingAdvertiseAddress),
    /// Gossip did not start.
    #[error("{0}")]
    Gossip(crate::gossip::StartError),
    /// Any other failure, with its message.
    #[error("{0}")]
    Failed(String),
}

/// Opens the data directory, and restarts, bootstraps or joins, depending on its contents and on `settings.join`.
pub(super) async fn start(settings: &mut Settings, listener: TcpListener) -> Result<Started, StartError> {
    // Lets the fault tests switch on a deliberate bug, to prove that they detect it.
    planted::plant();
    let member = Member {
        name: settings.name.clone(),
        address: settings.listener.address().map_err(StartError::MissingAdvertiseAddress)?,
        region: settings.region.clone(),
        zone: settings.zone.clone(),
    };
    let directory = Directory::open(&settings.data).map_err(StartError::Directory)?;
    let directory = directory.with_wrapping(settings.wrapping.clone());
    // This does nothing unless the directory was just restored from a backup.
    prepare_first_start(&directory, &member).map_err(StartError::Failed)?;
    match NodeIdentity::open(directory).map_err(StartError::Directory)? {
        OpenedDirectory::Existing(identity) => {
            // Only the node that created the cluster has the CA key in its identity.
            let is_bootstrap_node = identity.encrypted_authority_key().is_some();
            let started = start_services(*identity, member, settings, listener).await?;
            // The previous run may have stopped before it wrote the first entry.
            if is_bootstrap_node && started.global.replica.with_state(|state| state.cluster().is_none()) {
                bootstrap(&started, settings.voters).await?;
            }
            Ok(started)
        }
        OpenedDirectory::Empty(directory) if settings.join.is_empty() => {
            let identity = NodeIdentity::bootstrap(directory, FIRST_NODE, SystemTime::now())
                .map_err(StartError::Directory)?;
            let started = start_services(identity, member, settings, listener).await?;
            bootstrap(&started, settings.voters).await?;
            Ok(started)
        }
        OpenedDirectory::Empty(directory) => {
            let admitted = join_cluster(settings, &directory, &member).await?;
            let identity = NodeIdentity::joined(directory, admitted, SystemTime::now())
                .map_err(StartError::Directory)?;
            start_services(identity, member, settings, listener).await
        }
    }
}

/// Joins the cluster. Retries until `join_timeout`, because the other nodes may be starting too.
async fn join_cluster(
    settings: &Settings,
    directory: &Directory,
    member: &Member,
) -> Result<Admitted, StartError> {
    let token = settings.token.as_ref().ok_or(StartError::NoToken)?;
    let deadline = Instant::now() + settings.join_timeout;
    let mut last_message = String::new();
    loop {
        let joining_node = JoiningNode::load_or_create(directory).map_err(StartError::Directory)?;
        match join(&settings.join, token, joining_node, member.clone()).await {
            Ok(admitted) => return Ok(admitted),
            Err(error @ JoinError::Unavailable { .. }) if Instant::now() + JOIN_RETRY_DELAY < deadline => {
                let message = error.to_string();
                if message != last_message {
                    tracing::info!("waiting to join the cluster: {message}");
                    last_message = message;
                }
                sleep(JOIN_RETRY_DELAY).await;
            }
            Err(error) => return Err(StartError::Join(error)),
        }
    }
}

/// Starts Raft and the server on the cluster port.
async fn start_services(
    identity: NodeIdentity,
    member: Member,
    settings: &Settings,
    listener: TcpListener,
) -> Result<Started, StartError> {
    let name = identity.name();
    let failed = |error: &dyn fmt::Display| StartError::Failed(error.to_string());
    let keys = Keys::new(&Credentials::from_identity(&identity)).map_err(|error| failed(&error))?;
    let peers = Peers::new(keys.clone());

    let mut handlers = Handlers::default();
    let global = match Consensus::open(&settings.data, (name, &member), peers.clone(), &mut handlers).await {
        Ok(global) => global,
        Err(error) => {
            return Err(
                match salvage::before_exit(error, &settings.data, (&identity, &member), &peers).await {
                    (error, Some(cause)) => StartError::Unreported { cause, error },
                    (error, None) => StartError::Consensus(error),
                },
            );
        }
    };
    let Consensus { peers, replica, forward, .. } = &global;
    let keyring = Keyring::new(&identity, replica.clone());
    // Now that the replica is loaded, add what it knows about earlier CAs to the TLS credentials.
    keys.replace(&credentials::for_tls(&identity, replica)).map_err(|error| failed(&error))?;
    let identity = Arc::new(Mutex::new(identity));
    let group_handlers = handlers.groups().clone();
    let peer_query = PeerQuery::new(peers.clone(), replica.clone());
    let fail_open = Arc::new(FailOpen::load(&settings.data, &member.name));
    peer_query.serve(&mut handlers, settings.max_format(), Arc::clone(&fail_open));
    let count_service = CountService::serve(replica.clone(), &mut handlers);
    peer_relay::serve(&mut handlers, peers);
    let tunnels = Tunnels::serve(peers.clone(), &mut handlers);
    let known = replica.clone();
    // Check "not forgotten" instead of "registered": a new node knows no members until the leader has replicated to it.
    let is_member = Arc::new(move |node| known.with_state(|state| !state.nodes().is_forgotten(node)));
    let hooks = Some(join_hooks(replica.clone(), forward.clone(), keyring.clone()));
    let server =
        Server::start(listener, Setup { keys: keys.clone(), handlers, is_member, join_hooks: hooks })
            .map_err(|error| failed(&error))?;
    Ok(Started {
        identity,
        keyring,
        member,
        keys,
        global,
        peer_query,
        count_service,
        tunnels,
        fail_open,
        group_handlers,
        server,
    })
}

/// Bootstraps a cluster with this node as its only member.
async fn bootstrap(started: &Started, voters: Option<u8>) -> Result<(), StartError> {
    let Started { identity, member, global: Consensus { raft, forward, .. }, .. } = started;
    let failed = |error: &dyn fmt::Display| StartError::Failed(error.to_string());
    let bootstrap = {
        let identity = identity.lock();
        Bootstrap {
            cluster: identity.name().cluster.bytes(),
            format: FORMAT,
            first: member.clone(),
            voters: voters.unwrap_or(DEFAULT_VOTERS),
            secrets: identity.initial_secrets().map_err(StartError::Directory)?,
        }
    };
    let members = BTreeMap::from([(FIRST_NODE, member.clone())]);
    if !raft.is_initialized().await.map_err(|error| failed(&error))? {
        raft.initialize(members).await.map_err(|error| failed(&error))?;
    }
    let result = forward.write_idempotent(Proposal::Bootstrap(Box::new(bootstrap)), BOOTSTRAP_TIMEOUT).await;
    let applied = result.map_err(|error| failed(&error))?.applied;
    if applied == Applied::Bootstrapped {
        return Ok(());
    }
    Err(failed(&format!("cannot bootstrap the cluster: unexpected result {applied:?}")))
}

/// With three voters, a cluster survives the loss of one node.
const DEFAULT_VOTERS: u8 = 3;
