//! Starts a node from its data folder: restarts an existing member, bootstraps a new cluster, or joins one.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use super::inquiry::Inquiry;
use super::reception::reception;
use super::settings::{NotReachable, Settings};
use crate::consensus::{Consensus, ConsensusError};
use crate::identity::folder::{Folder, FolderError};
use crate::identity::home::{Found, Home};
use crate::identity::{Admitted, Newcomer};
use crate::planted;
use crate::raft::types::Member;
use crate::state::cluster::{self, FORMAT, Founding, Secrets};
use crate::state::nodes::FIRST_NODE;
use crate::state::sealed::Sealed;
use crate::state::{Applied, Proposal};
use crate::transport::handlers::GroupHandlers;
use crate::transport::join::{JoinError, join};
use crate::transport::{Credentials, Handlers, Keys, Peers, Server, Setup, detour};

/// Timeout for writing a new cluster's first entries, which needs disk syncs but no network.
const FOUND: Duration = Duration::from_secs(30);
/// How long to retry joining. Long enough for nodes that start together to find each other.
const JOIN: Duration = Duration::from_mins(2);
/// Delay between two rounds of join attempts.
const JOIN_PAUSE: Duration = Duration::from_millis(500);

/// A node whose Raft instance and server are running.
pub(super) struct Started {
    pub(super) home: Arc<Mutex<Home>>,
    pub(super) member: Member,
    pub(super) keys: Keys,
    pub(super) world: Consensus,
    pub(super) inquiry: Inquiry,
    pub(super) group_handlers: GroupHandlers,
    pub(super) server: Server,
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data folder cannot be used.
    #[error("{0}")]
    Folder(FolderError),
    /// The global Raft group did not start.
    #[error("{0}")]
    Consensus(ConsensusError),
    /// Joining the cluster failed.
    #[error("{0}")]
    Join(JoinError),
    /// `--join` was given without a join token.
    #[error(
        "--join needs the cluster's join token: set TOLLGATE_JOIN_TOKEN or pass --join-token-file (the \
        cluster's first node wrote it to join-token in its data folder)"
    )]
    NoToken,
    /// The listen address cannot be advertised to peers.
    #[error("{0}")]
    NotReachable(NotReachable),
    /// Gossip did not start.
    #[error("{0}")]
    Gossip(crate::gossip::StartError),
    /// Any other failure, with its message.
    #[error("{0}")]
    Failed(String),
}

pub(super) async fn start(settings: &mut Settings, listener: TcpListener) -> Result<Started, StartError> {
    planted::plant();
    let member = Member {
        name: settings.name.clone(),
        address: settings.door.address().map_err(StartError::NotReachable)?,
        region: settings.region.clone(),
        zone: settings.zone.clone(),
    };
    let folder = Folder::open(&settings.data).map_err(StartError::Folder)?;
    match Home::open(folder).map_err(StartError::Folder)? {
        Found::Known(home) => {
            let founder = home.sealed_authority().is_some();
            let started = run(*home, member, settings, listener).await?;
            // The previous run may have stopped before it wrote the first entry.
            if founder && started.world.replica.look(|state| state.cluster().is_none()) {
                found(&started, settings.voters).await?;
            }
            Ok(started)
        }
        Found::Nobody(folder) if settings.join.is_empty() => {
            let home = Home::found(folder, FIRST_NODE, SystemTime::now()).map_err(StartError::Folder)?;
            let started = run(home, member, settings, listener).await?;
            found(&started, settings.voters).await?;
            Ok(started)
        }
        Found::Nobody(folder) => {
            let admitted = ask_in(settings, &folder, &member).await?;
            let home = Home::joined(folder, admitted, SystemTime::now()).map_err(StartError::Folder)?;
            run(home, member, settings, listener).await
        }
    }
}

/// Joins the cluster. Retries until `JOIN_TIMEOUT`, because the other nodes may be starting too.
async fn ask_in(settings: &Settings, folder: &Folder, member: &Member) -> Result<Admitted, StartError> {
    let token = settings.token.as_ref().ok_or(StartError::NoToken)?;
    let deadline = Instant::now() + JOIN;
    let mut last = String::new();
    loop {
        let newcomer = Newcomer::of(folder).map_err(StartError::Folder)?;
        match join(&settings.join, token, newcomer, member.clone()).await {
            Ok(admitted) => return Ok(admitted),
            Err(error @ JoinError::Nobody { .. }) if Instant::now() + JOIN_PAUSE < deadline => {
                let why = error.to_string();
                if why != last {
                    tracing::info!("waiting to join the cluster: {why}");
                    last = why;
                }
                sleep(JOIN_PAUSE).await;
            }
            Err(error) => return Err(StartError::Join(error)),
        }
    }
}

async fn run(
    home: Home,
    member: Member,
    settings: &Settings,
    listener: TcpListener,
) -> Result<Started, StartError> {
    let name = home.name();
    let failed = |error: &dyn fmt::Display| StartError::Failed(error.to_string());
    let keys = Keys::new(&Credentials::of(&home)).map_err(|error| failed(&error))?;
    let peers = Peers::new(keys.clone());

    let mut handlers = Handlers::default();
    let world = Consensus::open(&settings.data, (name, &member), peers, &mut handlers)
        .await
        .map_err(StartError::Consensus)?;
    let Consensus { peers, replica, forward, .. } = &world;
    let (home, group_handlers) = (Arc::new(Mutex::new(home)), handlers.groups().clone());
    let inquiry = Inquiry::new(peers.clone(), replica.clone());
    inquiry.serve(&mut handlers, settings.max_format());
    detour::serve(&mut handlers, peers);
    let known = replica.clone();
    // Check "not forgotten" instead of "registered": a new node knows no members until the leader has replicated to it.
    let belongs = Arc::new(move |node| known.look(|state| !state.nodes().is_forgotten(node)));
    let reception = Some(reception(replica.clone(), forward.clone(), Arc::clone(&home)));
    let server = Server::start(listener, Setup { keys: keys.clone(), handlers, belongs, reception })
        .map_err(|error| failed(&error))?;
    Ok(Started { home, member, keys, world, inquiry, group_handlers, server })
}

/// Bootstraps a cluster with this node as its only member.
async fn found(started: &Started, voters: Option<u8>) -> Result<(), StartError> {
    let Started { home, member, world: Consensus { raft, forward, .. }, .. } = started;
    let failed = |error: &dyn fmt::Display| StartError::Failed(error.to_string());
    let founding = {
        let home = home.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let token = home.token().map_err(StartError::Folder)?;
        let key = home.sealed_authority().ok_or_else(|| failed(&"the data folder has no CA key"))?;
        let authority =
            cluster::Authority { certificate: home.authority().to_vec(), key: Sealed(key.to_vec()) };
        let join_token = token.map(|token| token.hash().0);
        Founding {
            cluster: home.name().cluster.bytes(),
            format: FORMAT,
            first: member.clone(),
            voters: voters.unwrap_or(WANTED_VOTERS),
            secrets: Secrets { join_token, authority: Some(authority), gossip_keys: Vec::new() },
        }
    };
    let members = BTreeMap::from([(FIRST_NODE, member.clone())]);
    if !raft.is_initialized().await.map_err(|error| failed(&error))? {
        raft.initialize(members).await.map_err(|error| failed(&error))?;
    }
    let founded = forward.write_again(Proposal::Found(Box::new(founding)), FOUND).await;
    let applied = founded.map_err(|error| failed(&error))?.applied;
    if applied == Applied::Founded {
        return Ok(());
    }
    Err(failed(&format!("cannot bootstrap the cluster: unexpected result {applied:?}")))
}

/// With three voters, a cluster survives the loss of one node.
const WANTED_VOTERS: u8 = 3;
